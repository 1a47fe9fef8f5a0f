//! The session and its cluster as catalog queries see them: one statement's version of the catalog, and sizes asked from
//! the nodes when a query wants them.

use crate::state::{Client, Cursors, Declared, ServerState, TransactionState};
use catalog::temporary::with_own;
use catalog::{CatalogState, DomainDef, Extension, FunctionDef, Job, SequenceDef, SequencePosition, Tag, TypeDef};
use cluster::admin::ListedReplica;
use cluster::leader::wait;
use cluster::locks::Object;
use cluster::slots::ListedSlot;
use definitions::{ChunkDef, TableDef};
use gateway::Cluster;
use jobs::History;
use management::{Statistics, bytes_of};
use parking_lot::Mutex;
use pgcatalog::deparse::PathNames;
use pgcatalog::{
    Activity, Bytes, DataNodeServer, Database, ListedFunction, ListedLock, OpenCursor, Role, Schema, SystemCatalog,
    View, privileges,
};
use proto::metrics::METRICS;
use proto::{ChunkStats, ReplicaId, Shortcut, TableId};
use registry::Collected;
use service::access::Line;
use service::statistics::{Consumer, DatabaseStatistics, Entry, Key, SlowQuery, Totals};
use service::{Notice, Statements};
use settings::{Shown, Variables};
use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, OnceLock};
use tree::Stored;

pub struct System {
    pub catalog: Arc<CatalogState>,
    server: Arc<ServerState>,
    cluster: Arc<Cluster>,
    notices: Arc<Mutex<Vec<Notice>>>,
    /// Of the first request to the leader that has failed.
    failure: OnceLock<proto::Error>,
    /// At the start of the statement. Its privileges decide what the catalogs show.
    current_user: String,
    database: String,
    /// `set_config` changes them while the statement runs.
    variables: Mutex<Variables>,
    pid: i32,
    temporary_schema: Option<String>,
    now_us: i64,
    pub statement_started_us: i64,
    statements: Statements,
    cursors: Vec<Arc<Declared>>,
    pub statistics: Statistics,
    pub is_replication: bool,
}

impl System {
    pub fn new(
        server: &Arc<ServerState>,
        txn: &TransactionState,
        client: &Client,
        cursors: &Cursors,
        catalog: Arc<CatalogState>,
    ) -> System {
        System {
            statistics: Statistics::new(txn.cluster.clone(), catalog.clone(), txn.database.clone()),
            catalog,
            server: server.clone(),
            cluster: txn.cluster.clone(),
            notices: client.late_notices.clone(),
            failure: OnceLock::new(),
            current_user: txn.current_user().to_owned(),
            database: txn.database.clone(),
            variables: Mutex::new(txn.variables_now()),
            pid: txn.pid,
            temporary_schema: txn.temporary.schema().map(str::to_owned),
            now_us: txn.block.now_us,
            statement_started_us: client.statement_started_us,
            statements: client.statements.clone(),
            cursors: cursors.iter().cloned().collect(),
            is_replication: client.is_replication,
        }
    }

    /// A failure is reported by `check_complete`.
    fn asked<T: Default>(&self, request: impl Future<Output = proto::Result<T>>) -> T {
        wait(request).map_err(|error| self.failure.get_or_init(|| error)).unwrap_or_default()
    }

    /// As `asked`, for a question to all servers. The client is warned of each whose `subject` is missing.
    fn collected<T: Default>(&self, subject: &str, request: impl Future<Output = proto::Result<Collected<T>>>) -> T {
        let all = self.asked(request);
        all.warnings(&format!("its {subject} are left out")).into_iter().for_each(|warning| self.notice_once(warning));
        all.value
    }

    pub fn session_times(&self) -> proto::Result<types::TimeContext> {
        self.variables.lock().times(self.now_us)
    }

    /// The rest of the statement sees the session's settings as they are now.
    pub fn reread_settings(&self, txn: &TransactionState) {
        *self.variables.lock() = txn.variables_now();
    }

    /// A statement may be bound more than once.
    pub fn notice_once(&self, notice: Notice) {
        let mut all = self.notices.lock();
        if !all.contains(&notice) {
            all.push(notice);
        }
    }
}

fn counted<T>(objects: impl Iterator<Item = T>) -> Vec<T> {
    let objects = objects.collect::<Vec<_>>();
    METRICS.catalog_reads.add(objects.len() as u64);
    objects
}

fn reads_all_stats(catalog: &CatalogState, user: &str) -> bool {
    catalog.is_superuser(user) || catalog.inherited(user).contains("pg_read_all_stats")
}

/// Whether `user` may see what a role runs.
fn sees_statements(catalog: &CatalogState, user: &str) -> impl Fn(&String) -> bool {
    let memberships = catalog.inherited(user);
    let sees_all = reads_all_stats(catalog, user);
    move |role| sees_all || memberships.contains(role)
}

impl SystemCatalog for System {
    fn state(&self) -> Option<&CatalogState> {
        Some(&*self.catalog)
    }

    fn indexed(&self) -> Option<&CatalogState> {
        self.variables.lock().shortcuts().allows(Shortcut::CatalogLookups).then_some(&*self.catalog)
    }

    fn tables(&self) -> Vec<Arc<TableDef>> {
        let own = self.catalog.tables_with(Tag::Database(&self.database));
        counted(own.filter(|table| self.catalog.aggregate_in(table.id).is_none()).cloned())
    }

    fn table(&self, id: TableId) -> Option<Arc<TableDef>> {
        self.catalog.table_by_id(id).filter(|table| table.database == self.database).cloned()
    }

    fn expression_text(&self, expr: &Stored, table: Option<&TableDef>, pretty: bool) -> String {
        PathNames::new(&self.catalog, &self.database, &self.search_path()).expression_text(expr, table, pretty)
    }

    fn trigger_condition_text(&self, expr: &Stored, table: &TableDef, pretty: bool) -> String {
        PathNames::new(&self.catalog, &self.database, &self.search_path()).trigger_condition_text(expr, table, pretty)
    }

    fn query_text(&self, relation: TableId, pretty: bool) -> Option<String> {
        PathNames::new(&self.catalog, &self.database, &self.search_path()).query_text(relation, pretty)
    }

    fn body_text(&self, def: &catalog::FunctionDef) -> Option<String> {
        PathNames::new(&self.catalog, &self.database, &self.search_path()).body_text(def)
    }

    fn updatable_columns(&self, view: TableId) -> Vec<String> {
        write::updatable_columns(&self.catalog, view)
    }

    fn views(&self) -> Vec<View> {
        counted(self.catalog.views_with(Tag::Database(&self.database)).map(|view| View::of(&self.catalog, view)))
    }

    fn sequences(&self) -> Vec<Arc<SequenceDef>> {
        counted(self.catalog.sequences_with(Tag::Database(&self.database)).cloned())
    }

    fn positions(&self, sequences: &[Arc<SequenceDef>]) -> Vec<SequencePosition> {
        let ids = sequences.iter().map(|sequence| sequence.id).collect();
        let known = self.cluster.positions_for(cluster::locks::Owner::session(self.pid), ids);
        sequences
            .iter()
            .zip(known.unwrap_or_default())
            .map(|(sequence, known)| known.unwrap_or(sequence.position))
            .collect()
    }

    fn functions(&self) -> Vec<ListedFunction> {
        management::listed()
    }

    fn schemas(&self) -> Vec<Schema> {
        let schemas = self.catalog.database(&self.database).into_iter().flat_map(|database| database.schemas.iter());
        schemas.map(|(name, schema)| Schema::of(name, schema)).collect()
    }

    fn schema_oid(&self, name: &str) -> Option<u32> {
        Some(self.catalog.database(&self.database).ok()?.schemas.get(name)?.oid)
    }

    fn chunk_schemas(&self) -> Vec<(String, TableId)> {
        self.catalog.chunk_schemas(&self.database).map(|(name, table)| (name.to_owned(), table)).collect()
    }

    fn roles(&self) -> Vec<Role> {
        let roles = self.catalog.roles().chain(catalog::predefined());
        counted(roles.map(|role| Role::of(&self.catalog, role)))
    }

    fn role_oid(&self, name: &str) -> Option<u32> {
        self.catalog.role(name).ok().map(|role| role.oid)
    }

    fn role_name(&self, oid: u32) -> Option<String> {
        self.catalog.role_by_oid(oid).map(|role| role.name.clone())
    }

    fn databases(&self) -> Vec<Database> {
        self.catalog.databases().map(|database| Database::of(database)).collect()
    }

    fn data_nodes(&self) -> Vec<DataNodeServer> {
        let nodes = self.catalog.nodes();
        nodes
            .map(|node| DataNodeServer {
                oid: node.oid,
                name: node.name.0.clone(),
                owner: node.owner.clone(),
                host: node.host.clone(),
                port: node.port,
                dbname: node.database.clone(),
                available: node.available,
                up: self.cluster.node_up(&node.name),
                acl: (!node.usage.is_empty()).then(|| {
                    let granted =
                        node.usage.iter().map(|grantee| format!("{}=U/{}", privileges::name_of(grantee), node.owner));
                    [format!("{0}=U/{0}", node.owner)].into_iter().chain(granted).collect()
                }),
            })
            .collect()
    }

    fn chunks(&self, table: TableId) -> Vec<Arc<ChunkDef>> {
        counted(self.catalog.chunks(table).iter().cloned())
    }

    fn chunks_count(&self, table: TableId) -> usize {
        self.catalog.chunks(table).len()
    }

    fn jobs(&self, only: Option<&BTreeSet<u32>>) -> Vec<(Arc<Job>, Option<History>)> {
        let own = |job: &&Arc<Job>| self.catalog.job_owner(job).is_some_and(|(database, _)| *database == self.database);
        let all = only.is_none().then(|| self.catalog.jobs()).into_iter().flatten();
        let jobs = all.chain(only.into_iter().flatten().filter_map(|id| self.catalog.job(*id))).filter(own);
        let user = self.current_user();
        let (held, is_superuser) = (self.catalog.memberships(&user), self.catalog.is_superuser(&user));
        // Errors may tell of rows: only who may act as its owner sees a job's runs.
        let shown = |job: &Job, history: History| match is_superuser
            || self.catalog.job_owner(job).is_some_and(|(_, owner)| held.contains(owner))
        {
            true => history,
            false => History { log: Arc::default(), ..history },
        };
        jobs.map(|job| (job.clone(), History::of(&self.catalog, job.id).map(|history| shown(job, history)))).collect()
    }

    fn timescaledb(&self) -> bool {
        self.catalog.has_extension(&self.database, "timescaledb")
    }

    fn routines(&self) -> Vec<Arc<FunctionDef>> {
        counted(self.catalog.functions(&self.database).cloned())
    }

    fn domains(&self) -> Vec<Arc<DomainDef>> {
        counted(self.catalog.domains(&self.database).cloned())
    }

    fn user_types(&self) -> Vec<Arc<TypeDef>> {
        counted(self.catalog.user_types(&self.database).cloned())
    }

    fn other_extensions(&self) -> Vec<(String, u32, String, String)> {
        let created = self.catalog.extensions(&self.database).filter(|(name, _)| *name != "timescaledb");
        let shown = |(name, extension): (&String, &Extension)| {
            (name.clone(), extension.oid, extension.schema.clone(), extension.version.clone())
        };
        created.map(shown).collect()
    }

    fn extension_owner(&self, name: &str) -> Option<String> {
        self.catalog.database(&self.database).ok()?.extensions.get(name)?.owner.clone()
    }

    fn session_user(&self) -> String {
        self.variables.lock().raw("session_authorization").to_owned()
    }

    fn current_user(&self) -> String {
        self.variables.lock().current_user().to_owned()
    }

    fn current_database(&self) -> String {
        self.database.clone()
    }

    fn search_path(&self) -> Vec<String> {
        let variables = self.variables.lock();
        let role = variables.current_user();
        self.catalog.usable_path(
            role,
            &self.database,
            with_own(variables.search_path(role), self.temporary_schema.as_deref()),
        )
    }

    fn temporary_schema(&self) -> Option<String> {
        self.temporary_schema.clone()
    }

    fn settings(&self) -> Vec<Shown> {
        self.variables.lock().all()
    }

    fn setting(&self, name: &str) -> Option<String> {
        self.variables.lock().show(name).ok()
    }

    fn formatter(&self) -> types::Formatter {
        self.variables.lock().times(self.now_us).map_or(types::Formatter::UTC, |times| times.formatter())
    }

    fn backend_pid(&self) -> i32 {
        self.pid
    }

    fn server_version(&self) -> String {
        format!("{} (Seriatim {})", self.setting("server_version").unwrap_or_default(), env!("CARGO_PKG_VERSION"))
    }

    fn now_us(&self) -> i64 {
        self.now_us
    }

    fn started_us(&self) -> i64 {
        self.server.started_us
    }

    fn table_bytes(&self, table: TableId) -> Bytes {
        self.catalog.chunks(table).iter().map(|chunk| self.chunk_bytes(chunk)).sum()
    }

    fn index_bytes(&self, table: TableId, oid: u32) -> u64 {
        self.catalog.chunks(table).iter().map(|chunk| self.statistics.chunk_index_bytes(chunk, Some(oid))).sum()
    }

    fn index_scans(&self, table: TableId, index: Option<&str>) -> Option<u64> {
        self.statistics.index_scans(table, index)
    }

    fn chunk_bytes(&self, chunk: &ChunkDef) -> Bytes {
        Bytes {
            table: self.statistics.chunk_stats(chunk).as_ref().map_or(0, bytes_of),
            index: self.statistics.chunk_index_bytes(chunk, None),
        }
    }

    fn row_counts(&self, oids: &[u32]) -> HashMap<u32, u64> {
        self.statistics.row_counts(oids)
    }

    fn database_bytes(&self, name: &str) -> u64 {
        if name == self.database { self.statistics.database_bytes() } else { 0 }
    }

    fn locks(&self) -> Vec<ListedLock> {
        let listed = self.cluster.locks().everything().unwrap_or_default().into_iter().map(|(wanted, granted)| {
            let database = match &wanted.object {
                Object::Transaction(_) | Object::Row(_) | Object::RowQueue(..) => None,
                Object::Table(id) => self.catalog.relation_by_id(*id).map(|found| found.place().0.to_owned()),
                Object::Job(job) => self.catalog.job(*job).and_then(|job| Some(self.catalog.job_owner(job)?.0.clone())),
                Object::Advisory { database, .. } => Some(database.clone()),
            };
            ListedLock { wanted, granted, database }
        });
        listed.collect()
    }

    fn replicas(&self, tables: &[TableId]) -> HashMap<ReplicaId, (ListedReplica, Option<ChunkStats>)> {
        let (mut committed, mut all) = (self.asked(self.cluster.replicas(&self.database, tables)), HashMap::new());
        for chunk in tables.iter().flat_map(|table| self.catalog.chunks(*table).iter()) {
            for replica in &chunk.replicas {
                let listed = committed.remove(&replica.id).unwrap_or_else(|| ListedReplica {
                    state: if replica.is_in_sync() { "in sync" } else { "behind" }.to_owned(),
                    node_up: self.cluster.node_up(&replica.node),
                    ..ListedReplica::default()
                });
                all.insert(replica.id, (listed, self.statistics.replica_stats(chunk, replica.id)));
            }
        }
        all
    }

    fn fail(&self, error: proto::Error) {
        self.failure.get_or_init(|| error);
    }

    fn slots(&self) -> Vec<ListedSlot> {
        self.asked(self.cluster.slots())
    }

    fn cluster(&self) -> Option<&Cluster> {
        Some(&*self.cluster)
    }

    fn database_statistics(&self) -> Option<&DatabaseStatistics> {
        Some(&self.server.statistics.databases)
    }

    fn statements(&self) -> Vec<(Key, Entry)> {
        self.collected("statements", self.server.registry.statements(&self.cluster))
    }

    fn evictions(&self) -> Option<(u64, i64)> {
        Some(self.collected("statements", self.server.registry.evictions(&self.cluster)))
    }

    fn consumers(&self) -> Vec<(Consumer, Totals)> {
        let mut all = self.collected("statements", self.server.registry.consumers(&self.cluster));
        let sees = sees_statements(&self.catalog, &self.current_user);
        all.retain(|(consumer, _)| sees(&self.role_name(consumer.role_oid).unwrap_or_default()));
        all
    }

    fn reads_all_stats(&self) -> bool {
        reads_all_stats(&self.catalog, &self.current_user)
    }

    fn access_lines(&self) -> Vec<Line> {
        self.server.options.configuration.access_lines()
    }

    fn may_read(&self, owner: Option<&str>, relation: &str) -> bool {
        !privileges::SUPERUSERS_ONLY.contains(&relation)
            || self.catalog.is_superuser(owner.unwrap_or(&self.current_user))
    }

    fn slow_queries(&self) -> Vec<SlowQuery> {
        let all = self.collected("statements", self.server.registry.slow_queries(&self.cluster));
        let sees = sees_statements(&self.catalog, &self.current_user);
        let named = |query: SlowQuery| SlowQuery {
            user: self.catalog.name_of_held(&query.user, query.user_oid).into_owned(),
            ..query
        };
        all.into_iter().map(named).filter(|query| sees(&query.user)).collect()
    }

    fn activity(&self) -> Vec<Activity> {
        let mut all = self.collected("sessions", self.server.registry.activity(&self.cluster));
        let sees = sees_statements(&self.catalog, &self.current_user);
        all.iter_mut().filter(|session| !sees(&session.user)).for_each(|session| session.details = None);
        all
    }

    fn client_address(&self) -> Option<std::net::SocketAddr> {
        self.server.registry.with_session(self.pid, |session| session.origin.peer)?
    }

    fn check_complete(&self) -> proto::Result<()> {
        let lost = self.cluster.has_ended().then(registry::failover::lease_lost);
        lost.or_else(|| self.failure.get().cloned()).map_or(Ok(()), Err)
    }

    fn prepared_statements(&self) -> Option<&Statements> {
        Some(&self.statements)
    }

    fn cursors(&self) -> Vec<OpenCursor> {
        let cursors = self.cursors.iter().map(|cursor| OpenCursor {
            name: cursor.name.clone(),
            text: cursor.text.clone(),
            made_us: cursor.made_us,
            holdable: cursor.holdable,
            scrollable: cursor.scrollable == Some(true),
        });
        cursors.collect()
    }

    fn has_privilege(&self, role: &str, object: &str, name: &str, privilege: &str, to_grant: bool) -> bool {
        privileges::has(&self.catalog, &self.database, role, (object, name), (privilege, to_grant))
    }
}
