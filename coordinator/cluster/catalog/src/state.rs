//! One version of the catalog. Cloning is cheap (shared maps), so that every transaction has its own to change.

use crate::objects::{Gaps, Reach, Roles, Settings, predefined_role};
use crate::{
    BackupId, BucketState, ChunkIndex, ColumnNames, Database, DomainDef, Extension, FIRST_USER_JOB, FunctionDef,
    Grantee, Grants, HeldRoles, Hints, Indexed, Job, JobRun, JobRuns, NodeDef, Publication, Restorable, Restorer, Role,
    SequenceDef, Servers, TypeDef, ViewDef, errors,
};
use definitions::{ColumnDef, DEFAULT_COLLATION, SharedMap, TableDef};
use proto::{ClusterId, ColumnId, CommitSeq, NodeName, ReplicaId, Result, TableId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, LazyLock};
use types::Collation;

/// Oids below it belong to PostgreSQL's own objects.
pub const FIRST_USER_OID: u32 = 16384;
/// The oid of a constraint that an index serves is the index's, with these bits set.
pub const KEY_CONSTRAINT_BITS: u32 = 0x5000_0000;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct CatalogState {
    pub(crate) cluster: ClusterId,
    #[serde(default)]
    pub(crate) cluster_version: u32,
    pub(crate) seq: CommitSeq,
    pub(crate) next_oid: u32,
    pub(crate) next_hypertable: u32,
    pub(crate) next_chunk: u32,
    #[serde(default)]
    pub(crate) next_replica: u32,
    /// Of tables that have none of their own, and of new hypertables; `None`: 1.
    #[serde(default)]
    pub(crate) replication_factor: Option<u16>,
    /// It is that of a backup whose rows are not all there yet.
    #[serde(default)]
    pub(crate) restoring: bool,
    /// The session that began the last restore.
    #[serde(default)]
    pub(crate) restorer: Option<Restorer>,
    /// The latest backups that were made of this cluster, the oldest first.
    #[serde(default)]
    pub(crate) backups: Arc<Vec<BackupId>>,
    /// When the last backup with all chunks was completed.
    #[serde(default)]
    pub(crate) last_backup_us: Option<i64>,
    /// By the job of a backup policy.
    #[serde(default, skip_serializing_if = "SharedMap::is_empty")]
    pub(crate) restorable: SharedMap<u32, Restorable>,
    /// From it, all servers derive the same salt for a role that does not exist.
    #[serde(default)]
    pub(crate) mock_secret: Option<[u8; 32]>,
    /// When a chunk last lost commits, by `ReplicaChange::Rewind`.
    #[serde(default)]
    pub(crate) rewound: CommitSeq,
    /// `ALTER SYSTEM SET`.
    pub(crate) settings: Arc<Settings>,
    /// It was founded by release 0.5 or later. A restore takes this from the backup.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) reports_new_versions: bool,
    /// The version of TimescaleDB that its founder has reported, if that was release 0.6 or later.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) timescaledb_version: Option<Arc<str>>,
    pub(crate) databases: SharedMap<String, Arc<Database>>,
    pub(crate) roles: Roles,
    pub(crate) nodes: Arc<BTreeMap<NodeName, Arc<NodeDef>>>,
    pub(crate) tables: Indexed<TableId, Arc<TableDef>>,
    pub(crate) views: Indexed<TableId, Arc<ViewDef>>,
    pub(crate) grants: Indexed<TableId, Arc<Grants>>,
    /// A type without an entry has [`Grants::of_new_type`].
    #[serde(default, skip_serializing_if = "SharedMap::is_empty")]
    pub(crate) type_grants: Indexed<u32, Arc<Grants>>,
    pub(crate) chunks: Indexed<TableId, Arc<ChunkIndex>>,
    #[serde(default, skip_serializing_if = "SharedMap::is_empty")]
    pub(crate) gaps: SharedMap<TableId, Arc<Gaps>>,
    /// How often DDL has computed the values of each column. Chunks that were dropped earlier lack those values.
    #[serde(default, skip_serializing_if = "SharedMap::is_empty")]
    pub(crate) conversions: SharedMap<TableId, SharedMap<ColumnId, u64>>,
    /// Dropped chunks whose files a node still has, with the commit that dropped them.
    pub(crate) garbage: Arc<BTreeMap<NodeName, SharedMap<ReplicaId, CommitSeq>>>,
    /// The oid of the database that each of them was in, where that is known.
    #[serde(default)]
    pub(crate) garbage_databases: SharedMap<ReplicaId, u32>,
    #[serde(default)]
    pub(crate) hints: SharedMap<proto::ChunkId, Hints>,
    #[serde(default, skip_serializing_if = "BucketState::is_unused")]
    pub(crate) bucket: BucketState,
    #[serde(default)]
    pub(crate) sequences: Indexed<TableId, Arc<SequenceDef>>,
    #[serde(default)]
    pub(crate) enums: Indexed<u32, Arc<TypeDef>>,
    #[serde(default)]
    pub(crate) domains: Indexed<u32, Arc<DomainDef>>,
    /// Of what does not keep its own: class, oid and part, with the text.
    #[serde(default)]
    pub(crate) comments: SharedMap<String, String>,
    #[serde(default)]
    pub(crate) functions: Indexed<u32, Arc<FunctionDef>>,
    #[serde(default)]
    pub(crate) jobs: Indexed<u32, Arc<Job>>,
    #[serde(default)]
    pub(crate) next_job: u32,
    /// Of the jobs that ran.
    #[serde(default)]
    pub(crate) job_runs: Indexed<u32, JobRuns>,
    /// Their last runs, the oldest first.
    #[serde(default)]
    pub(crate) job_logs: SharedMap<u32, Arc<Vec<JobRun>>>,
    #[serde(default)]
    pub(crate) aggregates: Indexed<TableId, Arc<definitions::continuous::ContinuousDef>>,
    #[serde(default)]
    pub(crate) rewritten: CommitSeq,
    #[serde(default)]
    pub(crate) servers: Arc<Servers>,
    #[serde(default, skip_serializing_if = "SharedMap::is_empty")]
    pub(crate) publications: Indexed<u32, Arc<Publication>>,
    /// In a catalog of the past: the tables that have got another owner or other row security since.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) secured_since: BTreeSet<TableId>,
    /// After `with_rights_of`: the tables whose later policies read something that this catalog lacks.
    #[serde(skip)]
    pub(crate) outdated_policies: BTreeSet<TableId>,
}

/// What a relation's name stands for.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Relation<'a> {
    Table(&'a Arc<TableDef>),
    View(&'a Arc<ViewDef>),
    Sequence(&'a Arc<SequenceDef>),
}

impl<'a> Relation<'a> {
    pub fn id(&self) -> TableId {
        match self {
            Relation::Table(table) => table.id,
            Relation::View(view) => view.id,
            Relation::Sequence(sequence) => sequence.id,
        }
    }

    /// `None` for a sequence, which has no row type.
    pub fn columns(self) -> Option<&'a [ColumnDef]> {
        match self {
            Relation::Table(table) => Some(&table.columns[..]),
            Relation::View(view) => Some(&view.columns[..]),
            Relation::Sequence(_) => None,
        }
    }

    /// `table`, `materialized view`, `view` or `sequence`.
    pub fn kind(&self) -> &'static str {
        match self {
            Relation::Table(table) if table.query.is_some() => "materialized view",
            Relation::Table(_) => "table",
            Relation::View(_) => "view",
            Relation::Sequence(_) => "sequence",
        }
    }

    pub fn name(&self) -> &str {
        match self {
            Relation::Table(table) => &table.name,
            Relation::View(view) => &view.name,
            Relation::Sequence(sequence) => &sequence.name,
        }
    }

    pub fn owner(&self) -> &'a str {
        match self {
            Relation::Table(table) => &table.owner,
            Relation::View(view) => &view.owner,
            Relation::Sequence(sequence) => &sequence.owner,
        }
    }

    /// Database, schema and name.
    pub fn place(&self) -> (&'a str, &'a str, &'a str) {
        match self {
            Relation::Table(table) => (&table.database, &table.schema, &table.name),
            Relation::View(view) => (&view.database, &view.schema, &view.name),
            Relation::Sequence(sequence) => (&sequence.database, &sequence.schema, &sequence.name),
        }
    }

    pub fn column_names(&self) -> ColumnNames {
        let columns = match self {
            Relation::Table(table) => &table.columns,
            Relation::View(view) => &view.columns,
            Relation::Sequence(_) => return ColumnNames::new(),
        };
        columns.iter().map(|column| (column.id, column.name.clone())).collect()
    }

    /// The role with whose rights a view reads its relations. `None` is the current role, even below another view.
    pub fn definer(self) -> Option<&'a str> {
        match self {
            Relation::View(view) if view.is_invoker => None,
            other => Some(other.owner()),
        }
    }
}

impl CatalogState {
    /// What the log of every release starts from: three open databases, and the superuser `postgres`, who has no password.
    pub fn new(cluster: ClusterId) -> CatalogState {
        let database = |oid, name: &str, is_template, allow_connections, comment: &str| {
            let plain = Database::new(oid, name, "postgres").with_open(true);
            Arc::new(Database { is_template, allow_connections, comment: Some(comment.to_owned()), ..plain })
        };
        let databases = [
            database(1, "template1", true, true, "default template for new databases"),
            database(4, "template0", true, false, "unmodifiable empty database"),
            database(5, "postgres", false, true, "default administrative connection database"),
        ];
        let superuser =
            Role { login: true, superuser: true, create_db: true, create_role: true, ..Role::new(10, "postgres") };
        let mut roles = Roles::default();
        roles.edit().insert(superuser.name.clone(), Arc::new(superuser));
        CatalogState {
            cluster,
            cluster_version: 0,
            seq: CommitSeq::ZERO,
            next_oid: FIRST_USER_OID,
            next_hypertable: 1,
            next_chunk: 1,
            next_replica: 0,
            replication_factor: None,
            restoring: false,
            restorer: None,
            backups: Arc::default(),
            last_backup_us: None,
            restorable: SharedMap::default(),
            gaps: SharedMap::default(),
            conversions: SharedMap::default(),
            mock_secret: None,
            rewound: CommitSeq::ZERO,
            settings: Arc::default(),
            reports_new_versions: false,
            timescaledb_version: None,
            databases: databases.into_iter().map(|database| (database.name.clone(), database)).collect(),
            roles,
            nodes: Arc::default(),
            tables: Indexed::default(),
            views: Indexed::default(),
            grants: Indexed::default(),
            type_grants: Indexed::default(),
            chunks: Indexed::default(),
            secured_since: BTreeSet::new(),
            garbage: Arc::default(),
            garbage_databases: SharedMap::default(),
            hints: SharedMap::default(),
            bucket: BucketState::default(),
            sequences: Indexed::default(),
            enums: Indexed::default(),
            domains: Indexed::default(),
            comments: SharedMap::default(),
            functions: Indexed::default(),
            jobs: Indexed::default(),
            next_job: FIRST_USER_JOB,
            job_runs: Indexed::default(),
            job_logs: SharedMap::default(),
            aggregates: Indexed::default(),
            rewritten: CommitSeq::ZERO,
            servers: Arc::default(),
            publications: Indexed::default(),
            outdated_policies: BTreeSet::new(),
        }
    }

    /// `None` until a leader has chosen one.
    pub fn mock_secret(&self) -> Option<[u8; 32]> {
        self.mock_secret
    }

    /// Gives a cluster that has none its identity.
    pub fn found(&mut self, cluster: ClusterId) {
        self.cluster = cluster;
    }

    /// The wire version that all processes use, which also decides the formats of their files. A cluster that is older than
    /// what this build can write was upgraded in a full stop.
    pub fn cluster_version(&self) -> u32 {
        self.cluster_version.max(proto::version::WIRE.oldest())
    }

    /// # Errors
    /// 55000 if this build is too old for the version.
    pub fn raise_cluster_version(&mut self, version: u32) -> Result<()> {
        if version > self.cluster_version() {
            proto::version::check("this server", proto::version::protocol(), Some(version))?;
        }
        self.forget_former_partials(version);
        self.record_periods(version);
        self.cluster_version = self.cluster_version.max(version);
        Ok(())
    }

    /// For a cluster that is being founded.
    pub fn set_first_version(
        &mut self,
        version: u32,
        reports_new_versions: bool,
        timescaledb: Option<&str>,
    ) -> Result<()> {
        (self.reports_new_versions, self.timescaledb_version) = (reports_new_versions, timescaledb.map(Arc::from));
        self.raise_cluster_version(version)
    }

    /// The versions of PostgreSQL and TimescaleDB that its sessions report by default.
    pub fn reported_versions(&self) -> (&str, &str) {
        match self.reports_new_versions {
            true => ("18", self.timescaledb_version.as_deref().unwrap_or("2.28.3")),
            false => ("15", "2.13.1"),
        }
    }

    /// Those of `ALTER SYSTEM`.
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// The collation that `ALTER DATABASE` or `ALTER SYSTEM` has given the texts of a database.
    pub fn default_collation(&self, database: &str) -> Option<Collation> {
        let mut stored = self.databases.get(database)?.settings.iter().chain(self.settings.iter());
        Collation::named(stored.find(|(name, _)| name.eq_ignore_ascii_case(DEFAULT_COLLATION))?.1)
    }

    pub fn cluster(&self) -> ClusterId {
        self.cluster
    }

    /// The last commit that changed the catalog: its version.
    pub fn seq(&self) -> CommitSeq {
        self.seq
    }

    /// Lowest oid that was never given; likewise the following three.
    pub fn next_oid(&self) -> u32 {
        self.next_oid
    }

    pub fn next_hypertable(&self) -> u32 {
        self.next_hypertable
    }

    pub fn next_chunk(&self) -> u32 {
        self.next_chunk
    }

    pub fn next_job(&self) -> u32 {
        self.next_job.max(FIRST_USER_JOB)
    }

    pub fn databases(&self) -> impl Iterator<Item = &Arc<Database>> {
        self.databases.values()
    }

    /// # Errors
    /// 3D000, as `schema` 3F000 and so on: PostgreSQL's error for a name that is not there.
    pub fn database(&self, name: &str) -> Result<&Arc<Database>> {
        self.databases.get(name).ok_or_else(|| errors::no_database(name))
    }

    pub fn extensions(&self, database: &str) -> impl Iterator<Item = (&String, &Extension)> {
        self.databases.get(database).into_iter().flat_map(|database| &database.extensions)
    }

    pub fn has_extension(&self, database: &str, extension: &str) -> bool {
        self.databases.get(database).is_some_and(|database| database.extensions.contains_key(extension))
    }

    pub fn roles(&self) -> impl Iterator<Item = &Arc<Role>> {
        self.roles.values()
    }

    pub fn role(&self, name: &str) -> Result<&Arc<Role>> {
        self.roles.get(name).or_else(|| predefined_role(name)).ok_or_else(|| errors::no_role(name))
    }

    /// `role` itself, and all roles it is directly or indirectly a member of.
    pub fn memberships(&self, role: &str) -> HeldRoles {
        self.roles.held_by(role, Reach::Memberships)
    }

    /// Those of them whose privileges it has without SET ROLE.
    pub fn inherited(&self, role: &str) -> HeldRoles {
        self.roles.held_by(role, Reach::Inheritance)
    }

    pub fn nodes(&self) -> impl Iterator<Item = &Arc<NodeDef>> {
        self.nodes.values()
    }

    pub fn node(&self, name: &NodeName) -> Result<&Arc<NodeDef>> {
        self.nodes.get(name).ok_or_else(|| errors::no_node(name))
    }

    /// Whether `role` may place chunks on the node.
    pub fn may_use_node(&self, role: &str, node: &NodeDef) -> bool {
        let held = self.inherited(role);
        let superuser = self.roles.get(role).is_some_and(|role| role.superuser);
        superuser
            || held.contains(&node.owner)
            || node.usage.iter().any(|grantee| match grantee {
                Grantee::Public => true,
                Grantee::Role(name) => held.contains(name),
            })
    }

    /// `None` when the name means nothing; so also for an unknown database or schema.
    pub fn relation(&self, database: &str, schema: &str, name: &str) -> Option<Relation<'_>> {
        let id = self.databases.get(database)?.schemas.get(schema)?.relations.get(name)?;
        self.relation_by_id(*id)
    }

    pub fn relation_by_id(&self, id: TableId) -> Option<Relation<'_>> {
        let table = self.tables.get(&id).map(Relation::Table);
        let view = || self.views.get(&id).map(Relation::View);
        table.or_else(view).or_else(|| self.sequences.get(&id).map(Relation::Sequence))
    }

    pub fn table(&self, database: &str, schema: &str, name: &str) -> Option<&Arc<TableDef>> {
        match self.relation(database, schema, name)? {
            Relation::Table(table) => Some(table),
            Relation::View(_) | Relation::Sequence(_) => None,
        }
    }

    pub fn table_by_id(&self, id: TableId) -> Option<&Arc<TableDef>> {
        self.tables.get(&id)
    }

    /// Of all databases, by oid; as `views`.
    pub fn tables(&self) -> impl Iterator<Item = &Arc<TableDef>> {
        self.tables.values()
    }

    pub fn views(&self) -> impl Iterator<Item = &Arc<ViewDef>> {
        self.views.values()
    }

    /// Empty for a table without chunks, and for a table that is not there.
    pub fn chunks(&self, table: TableId) -> &Arc<ChunkIndex> {
        static NONE: LazyLock<Arc<ChunkIndex>> = LazyLock::new(Arc::default);
        self.chunks.get(&table).unwrap_or(&NONE)
    }

    /// Class, oid and part of what has a comment, and the comment; also of what is gone.
    pub fn comments(&self) -> impl Iterator<Item = (&str, u32, u32, &str)> {
        self.comments.iter().filter_map(|(key, text)| {
            let mut parts = key.split(' ');
            Some((parts.next()?, parts.next()?.parse().ok()?, parts.next()?.parse().ok()?, text.as_str()))
        })
    }

    /// Of all databases, by number.
    pub fn jobs(&self) -> impl Iterator<Item = &Arc<Job>> {
        self.jobs.values()
    }

    pub fn job(&self, id: u32) -> Option<&Arc<Job>> {
        self.jobs.get(&id)
    }

    /// In which database it runs, and as whom.
    pub fn job_owner<'a>(&'a self, job: &'a Job) -> Option<(&'a String, &'a String)> {
        job.own_place().or_else(|| self.table_by_id(job.table?).map(|table| (&table.database, &table.owner)))
    }

    /// By the job's number.
    pub fn job_runs(&self) -> &SharedMap<u32, JobRuns> {
        &self.job_runs
    }

    pub fn job_log(&self, job: u32) -> Arc<Vec<JobRun>> {
        self.job_logs.get(&job).cloned().unwrap_or_default()
    }

    /// Per node: chunks to remove, each with the commit that dropped it.
    pub fn garbage(&self) -> &BTreeMap<NodeName, SharedMap<ReplicaId, CommitSeq>> {
        &self.garbage
    }

    /// The oid of the only database whose sessions may still read this garbage. `None`: those of any.
    ///
    /// It is known for the chunks that a permanent table has lost, which are the only garbage that the history needs.
    pub fn garbage_database(&self, replica: ReplicaId) -> Option<u32> {
        self.garbage_databases.get(&replica).copied()
    }
}
