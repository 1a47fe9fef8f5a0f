//! What the catalogs are made from: the objects that exist, and the session that asks. It is synchronous, and blocks where it
//! has to ask the data nodes or the leader.

use crate::privileges::{self, listed, rights_acl};
use catalog::{
    CatalogState, DomainDef, FunctionDef, Grantee, Job, Right, SequenceDef, SequencePosition, Tag, TypeDef, ViewDef,
};
use cluster::admin::ListedReplica;
use cluster::locks::Wanted;
use cluster::slots::ListedSlot;
use definitions::{ChunkDef, TableDef};
use gateway::Cluster;
use jobs::History;
use proto::{ChunkStats, ReplicaId, Result, TableId};
use registry::Activity;
use service::Statements;
use service::access::Line;
use service::statistics::{Consumer, DatabaseStatistics, Entry, Key, SlowQuery, Totals};
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use tree::Stored;
use types::PgType;

#[derive(Debug, Clone, PartialEq)]
pub struct Schema {
    pub oid: u32,
    pub name: String,
    pub owner: String,
    pub acl: Option<Vec<String>>,
}

impl Schema {
    pub fn of(name: &str, schema: &catalog::Schema) -> Schema {
        let for_all = [(&Grantee::Public, 'U'), (&Grantee::Public, 'C')];
        let acl = match &schema.rights {
            None => (name == "public").then(|| listed(&schema.owner, "UC", for_all.into_iter())),
            Some(rights) if rights.is_empty() => None,
            Some(rights) => Some(rights_acl(&schema.owner, rights, &[(Right::Usage, 'U'), (Right::Create, 'C')])),
        };
        Schema { oid: schema.oid, name: name.to_owned(), owner: schema.owner.clone(), acl }
    }
}

#[derive(Debug, Clone, PartialEq)]
pub struct View {
    pub oid: u32,
    /// As `reloptions` shows them.
    pub options: Vec<String>,
    /// `local` or `cascaded`.
    pub check_option: Option<&'static str>,
    pub schema: String,
    pub name: String,
    pub owner: String,
    pub columns: Vec<definitions::ColumnDef>,
    /// The relations it needs.
    pub reads: Vec<TableId>,
    pub dependencies: tree::Dependencies,
    /// Of a continuous aggregate, with the table of its partials.
    pub continuous: Option<(Arc<definitions::continuous::ContinuousDef>, Arc<TableDef>)>,
}

impl View {
    pub fn of(catalog: &CatalogState, view: &ViewDef) -> View {
        let aggregate = catalog.aggregates().get(&view.id);
        // Its copies of types do not follow ALTER TYPE.
        let mut columns = view.columns.clone();
        for column in &mut columns {
            let named = tree::Dependencies::of_types([(&column.ty, None)]).types;
            for def in named.into_iter().filter_map(|oid| catalog.any_type(oid)) {
                tree::replace_type(&mut column.ty, &def.ty);
            }
        }
        View {
            oid: view.id.0,
            continuous: aggregate.map(|own| (Arc::clone(own), Arc::clone(catalog.partials_of(own)))),
            dependencies: view.query.dependencies().clone(),
            reads: view.query.reads().into_iter().collect(),
            options: view.options.clone(),
            check_option: view.check_option.map(|it| if it == tree::CheckOption::Local { "local" } else { "cascaded" }),
            schema: view.schema.clone(),
            name: view.name.clone(),
            owner: view.owner.clone(),
            columns,
        }
    }
}

#[derive(Debug, Clone, PartialEq)]
pub struct Role {
    pub oid: u32,
    pub name: String,
    pub superuser: bool,
    pub inherit: bool,
    pub create_role: bool,
    pub create_db: bool,
    pub login: bool,
    pub connection_limit: i32,
    pub valid_until_us: Option<i64>,
    pub member_of: Vec<String>,
    pub admin_of: Vec<String>,
    pub bypass_rls: bool,
    pub replication: bool,
    /// `name=value`, by the oid of the database that they are for; 0 is all.
    pub settings: Vec<(u32, Vec<String>)>,
}

impl Role {
    pub fn of(catalog: &CatalogState, role: &catalog::Role) -> Role {
        Role {
            oid: role.oid,
            name: role.name.clone(),
            superuser: role.superuser,
            inherit: role.inherit,
            create_role: role.create_role,
            create_db: role.create_db,
            login: role.login,
            connection_limit: role.connection_limit,
            valid_until_us: role.valid_until_us,
            settings: {
                let of_databases =
                    catalog.databases().filter_map(|of| Some((of.oid, role.database_settings.get(&of.name)?)));
                let all =
                    [(0, &role.settings)].into_iter().chain(of_databases).filter(|(_, settings)| !settings.is_empty());
                all.map(|(oid, settings)| {
                    (oid, settings.iter().map(|(name, value)| format!("{name}={value}")).collect())
                })
                .collect()
            },
            member_of: role.member_of.iter().cloned().collect(),
            admin_of: role.admin_of.iter().cloned().collect(),
            // The first role owns what a fresh cluster has, and may do everything.
            bypass_rls: role.bypass_rls || role.oid == 10,
            replication: role.replication || role.oid == 10,
        }
    }
}

#[derive(Debug, Clone, PartialEq)]
pub struct Database {
    pub oid: u32,
    pub name: String,
    pub owner: String,
    /// Each as `name=value`.
    pub settings: Vec<String>,
    pub acl: Option<Vec<String>>,
}

impl Database {
    pub fn of(database: &catalog::Database) -> Database {
        let usual = catalog::everybody([Right::Connect, Right::Temporary]);
        let letters = [(Right::Create, 'C'), (Right::Temporary, 'T'), (Right::Connect, 'c')];
        let rights = database.rights.as_ref().filter(|rights| **rights != usual);
        let acl = rights.map(|rights| rights_acl(&database.owner, rights, &letters));
        let settings = database.settings.iter().map(|(name, value)| format!("{name}={value}")).collect();
        Database { oid: database.oid, name: database.name.clone(), owner: database.owner.clone(), settings, acl }
    }
}

#[derive(Debug, Clone, PartialEq)]
pub struct DataNodeServer {
    pub oid: u32,
    pub name: String,
    pub owner: String,
    pub host: String,
    pub port: u16,
    pub dbname: String,
    pub available: bool,
    /// The node answered when last asked.
    pub up: bool,
    /// `role=U/grantor` items.
    pub acl: Option<Vec<String>>,
}

/// An open cursor of this session, for `pg_cursors`.
#[derive(Debug, Clone)]
pub struct OpenCursor {
    pub name: String,
    pub text: Arc<str>,
    pub made_us: i64,
    pub holdable: bool,
    pub scrollable: bool,
}

/// For `pg_locks`.
#[derive(Debug, Clone)]
pub struct ListedLock {
    pub wanted: Wanted,
    /// Else it is waited for.
    pub granted: bool,
    /// In which its object is.
    pub database: Option<String>,
}

/// A group of rules.
pub struct ListedGroup {
    pub job: Arc<Job>,
    /// Why it cannot run.
    pub obstacle: Option<String>,
}

impl ListedGroup {
    pub fn visible(catalog: &CatalogState, database: &str, role: &str) -> Vec<ListedGroup> {
        let groups = catalog.rule_groups();
        let visible = groups.filter(|(_, group)| group.database == database && catalog.may_see_rules(role, group));
        let listed = visible.map(|(job, group)| ListedGroup {
            job: Arc::clone(job),
            obstacle: catalog.check_rules_can_run(&group.owner, database).err().map(|error| error.message),
        });
        listed.collect()
    }
}

/// Bytes of a table: heap and index. Zero where nothing is known.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Bytes {
    pub table: u64,
    pub index: u64,
}

impl Bytes {
    pub fn total(self) -> u64 {
        self.table + self.index
    }
}

impl std::iter::Sum for Bytes {
    fn sum<I: Iterator<Item = Bytes>>(parts: I) -> Bytes {
        parts.fold(Bytes::default(), |sum, part| Bytes { table: sum.table + part.table, index: sum.index + part.index })
    }
}

/// What exists in the session's database and cluster, and who asks.
pub trait SystemCatalog: Send + Sync {
    /// The statement's version of the catalog. With `None`, there are no publications, rules or grants on relations.
    fn state(&self) -> Option<&CatalogState> {
        None
    }
    /// The catalog in whose indexes objects are looked up. With `None`, all objects are listed instead.
    fn indexed(&self) -> Option<&CatalogState> {
        None
    }
    fn tables(&self) -> Vec<Arc<TableDef>>;
    fn table(&self, id: TableId) -> Option<Arc<TableDef>> {
        self.tables().into_iter().find(|table| table.id == id)
    }
    fn views(&self) -> Vec<View>;

    /// The columns and triggers of a view, if it has any triggers.
    fn triggered_view(&self, oid: u32) -> Option<Arc<TableDef>> {
        let catalog::Relation::View(view) = self.state()?.relation_by_id(TableId(oid))? else { return None };
        (!view.triggers.is_empty()).then(|| view.as_table())
    }

    /// As `pg_get_expr` prints it. The expressions of a domain have no `table`.
    fn expression_text(&self, expr: &Stored, table: Option<&TableDef>, pretty: bool) -> String;
    fn trigger_condition_text(&self, expr: &Stored, table: &TableDef, pretty: bool) -> String;
    /// The query of a view, a materialized view or a continuous aggregate, without a `;`.
    fn query_text(&self, relation: TableId, pretty: bool) -> Option<String>;
    /// The body of a routine, if it was written with `BEGIN ATOMIC` or `RETURN`.
    fn body_text(&self, def: &catalog::FunctionDef) -> Option<String>;
    /// The columns of a view that statements may change.
    fn updatable_columns(&self, view: TableId) -> Vec<String>;
    /// All but `pg_catalog`, `information_schema`, `pg_toast` and TimescaleDB's own.
    fn schemas(&self) -> Vec<Schema>;
    /// Of one of these.
    fn schema_oid(&self, name: &str) -> Option<u32>;
    /// Each schema that hypertables name for their chunks, with the first of these tables.
    fn chunk_schemas(&self) -> Vec<(String, TableId)>;
    fn roles(&self) -> Vec<Role>;
    fn role_oid(&self, name: &str) -> Option<u32>;
    fn role_name(&self, oid: u32) -> Option<String>;
    fn databases(&self) -> Vec<Database>;
    fn data_nodes(&self) -> Vec<DataNodeServer>;
    fn chunks(&self, table: TableId) -> Vec<Arc<ChunkDef>>;
    fn chunks_count(&self, table: TableId) -> usize;
    /// Of this database, by number, with what became of their runs.
    fn jobs(&self, only: Option<&BTreeSet<u32>>) -> Vec<(Arc<Job>, Option<History>)>;
    /// Whether `CREATE EXTENSION timescaledb` was run in this database.
    fn timescaledb(&self) -> bool;
    fn user_types(&self) -> Vec<Arc<TypeDef>>;
    /// Class, oid and part of what has a comment that no other method tells, and the comment.
    fn comments(&self, only: Option<&BTreeSet<u32>>) -> Vec<(String, u32, u32, String)> {
        let Some(state) = self.state() else { return Vec::new() };
        let owned = |(class, oid, part, text): (&str, u32, u32, &str)| (class.to_owned(), oid, part, text.to_owned());
        match only {
            Some(oids) => oids.iter().flat_map(|oid| state.comments_about(*oid)).map(owned).collect(),
            None => state.comments().map(owned).collect(),
        }
    }
    fn domains(&self) -> Vec<Arc<DomainDef>> {
        Vec::new()
    }
    /// Name, oid, schema and version of the other extensions that were created.
    fn other_extensions(&self) -> Vec<(String, u32, String, String)>;
    /// `None` for an extension that belongs to the superusers.
    fn extension_owner(&self, _name: &str) -> Option<String> {
        None
    }

    fn session_user(&self) -> String;
    fn current_user(&self) -> String;
    fn current_database(&self) -> String;
    /// Without the implicit `pg_catalog`, and without the schemas that the user may not use; `"$user"` is already replaced.
    fn search_path(&self) -> Vec<String>;
    /// Where this session's temporary relations are, which is in its search path.
    fn temporary_schema(&self) -> Option<String>;
    fn settings(&self) -> Vec<settings::Shown>;
    /// One setting by its lower-case name; also those `settings` does not list.
    fn setting(&self, name: &str) -> Option<String>;
    /// The session's zone and styles.
    fn formatter(&self) -> types::Formatter {
        types::Formatter::UTC
    }
    fn backend_pid(&self) -> i32;
    /// `15.18 (Seriatim 0.1.0)`: what `server_version` shows.
    fn server_version(&self) -> String;
    /// The transaction's `now()`.
    fn now_us(&self) -> i64;
    fn started_us(&self) -> i64;

    fn table_bytes(&self, table: TableId) -> Bytes;
    fn chunk_bytes(&self, chunk: &ChunkDef) -> Bytes;
    fn index_bytes(&self, _table: TableId, _oid: u32) -> u64 {
        0
    }
    /// The scans that the index of this name, or any index, has served. `None` if the table has no index.
    fn index_scans(&self, _table: TableId, _index: Option<&str>) -> Option<u64> {
        None
    }
    /// The rows of the tables and chunks with these oids. Those that a node fails to count are left out.
    fn row_counts(&self, _oids: &[u32]) -> HashMap<u32, u64> {
        HashMap::new()
    }
    fn database_bytes(&self, name: &str) -> u64;
    /// The sessions of all servers.
    fn activity(&self) -> Vec<Activity>;
    /// Where the session's own client is.
    fn client_address(&self) -> Option<std::net::SocketAddr> {
        None
    }
    /// Notes that a request has failed, so that `check_complete` ends the statement.
    fn fail(&self, _error: proto::Error) {}
    /// # Errors
    /// When a request to the leader has failed, so that earlier answers may be incomplete.
    fn check_complete(&self) -> Result<()> {
        Ok(())
    }
    /// Of a relation, of its column at a place, or of a function; `None` when nothing was granted.
    fn acl(&self, oid: u32, column: Option<usize>) -> Option<Vec<String>> {
        privileges::granted_acl(self.state()?, oid, column)
    }
    /// Of a type or a domain; `None` when nothing was granted or revoked.
    fn type_acl(&self, oid: u32) -> Option<Vec<String>> {
        privileges::type_acl(self.state()?, oid)
    }
    /// The lines of `pg_hba.conf`, as they are now.
    fn access_lines(&self) -> Vec<Line> {
        Vec::new()
    }
    /// Whether the owner of a view, or else the current user, may read a relation of `pg_catalog`.
    fn may_read(&self, owner: Option<&str>, relation: &str) -> bool {
        let _ = (owner, relation);
        true
    }
    fn prepared_statements(&self) -> Option<&Statements> {
        None
    }
    fn cursors(&self) -> Vec<OpenCursor> {
        Vec::new()
    }
    fn locks(&self) -> Vec<ListedLock> {
        Vec::new()
    }
    fn sequences(&self) -> Vec<Arc<SequenceDef>> {
        Vec::new()
    }
    fn owned_sequences(&self, table: TableId) -> Vec<Arc<SequenceDef>> {
        self.state().into_iter().flat_map(|state| state.sequences_with(Tag::Uses(table.0))).cloned().collect()
    }
    /// The last number that each has given.
    fn positions(&self, sequences: &[Arc<SequenceDef>]) -> Vec<SequencePosition> {
        sequences.iter().map(|sequence| sequence.position).collect()
    }
    /// The state of each replica of these tables, and what its node says of it.
    fn replicas(&self, _tables: &[TableId]) -> HashMap<ReplicaId, (ListedReplica, Option<ChunkStats>)> {
        HashMap::new()
    }
    /// Those of all servers that the user may see.
    fn consumers(&self) -> Vec<(Consumer, Totals)> {
        Vec::new()
    }
    /// Those of all servers that the user may see.
    fn slow_queries(&self) -> Vec<SlowQuery> {
        Vec::new()
    }
    /// The replication slots of all databases.
    fn slots(&self) -> Vec<ListedSlot> {
        Vec::new()
    }
    /// For its transactions, locks and status.
    fn cluster(&self) -> Option<&Cluster> {
        None
    }
    /// Those of this server.
    fn database_statistics(&self) -> Option<&DatabaseStatistics> {
        None
    }
    /// The statistics of all roles on all servers.
    fn statements(&self) -> Vec<(Key, Entry)> {
        Vec::new()
    }
    /// The row of `pg_stat_statements_info`.
    fn evictions(&self) -> Option<(u64, i64)> {
        None
    }
    /// Whether the user is a superuser or has the privileges of `pg_read_all_stats`.
    fn reads_all_stats(&self) -> bool {
        false
    }
    /// The user's.
    fn routines(&self) -> Vec<Arc<FunctionDef>> {
        Vec::new()
    }
    /// What `pg_proc` lists besides these and PostgreSQL's own; their oids follow from their order.
    fn functions(&self) -> Vec<ListedFunction> {
        Vec::new()
    }

    /// Privileges: `has_table_privilege` and its family. `object` is `table`, `schema`, `database`, `server`, …; relations of
    /// users are named by their oid. `to_grant`: to give it to others.
    fn has_privilege(&self, role: &str, object: &str, name: &str, privilege: &str, to_grant: bool) -> bool {
        let _ = (role, object, name, privilege, to_grant);
        true
    }
}

/// A function as `\df` shows it; types are spelled as `format_type` does.
#[derive(Debug, Clone)]
pub struct ListedFunction {
    pub name: &'static str,
    /// `f` function, `a` aggregate, `p` procedure.
    pub kind: char,
    pub arguments: Vec<ListedArgument>,
    /// `SETOF text`, `TABLE(a integer, …)`; empty for a procedure.
    pub result: String,
    pub set: bool,
}

#[derive(Debug, Clone)]
pub struct ListedArgument {
    /// Empty when it has none.
    pub name: &'static str,
    pub ty: &'static str,
    /// Empty when it must be given.
    pub default: &'static str,
}

impl ListedFunction {
    pub fn argument_list(&self, with_defaults: bool) -> String {
        let spelled = self.arguments.iter().map(|argument| {
            let name = match argument.name {
                "" => String::new(),
                name => format!("{} ", super::quote_ident(name)),
            };
            let default = match argument.default {
                default if with_defaults && !default.is_empty() => format!(" DEFAULT {default}"),
                _ => String::new(),
            };
            format!("{name}{}{default}", argument.ty)
        });
        spelled.collect::<Vec<_>>().join(", ")
    }

    pub fn argument_oids(&self) -> Vec<u32> {
        self.arguments.iter().map(|argument| type_oid(argument.ty)).collect()
    }

    pub fn result_oid(&self) -> u32 {
        type_oid(self.result.trim_start_matches("SETOF "))
    }
}

/// Records for tables; 0 for a name that means nothing.
fn type_oid(ty: &str) -> u32 {
    match ty {
        "\"any\"" => 2276,
        "anyelement" => 2283,
        "" => PgType::Void.oid(),
        table if table.starts_with("TABLE(") => PgType::Record.oid(),
        other => PgType::parse(other).map_or(0, |ty| ty.oid()),
    }
}
