//! One client's session: its identity, settings, transaction block, prepared statements and cursors. It runs queries, and hands
//! writes to `write` and definitions to `ddl`.
//!
//! It stores no rows (nodes do, behind `proto::DataNode`) and speaks no protocol: `frontend` does, and reaches it through the
//! traits of `service`. `binder` gives SQL its meaning, and `cluster` routes rows and decides commits.
//!
//! The life of a statement: `server` lets the client in. `sql_session` has the text parsed, or finds its plan in the
//! `statement_cache`. `dispatch` routes it, `block` tracks its transaction, and `ending` commits that.
//!
//! - Queries: `query`, `explain`, `cursor`, `locking`, `locked_keys` and `lock_calls`. `relations`, `past` and `lookups` resolve their names, `restricted`
//!   limits what a role sees by the current `rights`, and `host` answers the calls of their plans.
//! - Writes: `dml/`, `copy` and `points`. Routines: `routines/` calls them, and `procedure/` runs PL/pgSQL.
//! - The session's own state: `control`, `effects`, `savepoint`, `snapshots`,
//!   `setting_statements`, `prepared`, `notifications`, `sequences` and `temporary`.
//! - For the crates below: `ddl_context` answers `ddl`, `system` answers `pgcatalog`, and `job` runs jobs.
//! - Changes of the leader: `leases` prepares the server for each, and `failover` takes a session across.
//! - Maintenance: `continuous/` refreshes aggregates, `backup` reads the past and restores, and `upgrade` binds old definitions.
//!
//! Invariants
//! - Every statement runs inside a transaction, the block's or an implicit one that `sync` ends.
//! - No text of a statement that others may see has a password.
//! - A statement sees all that any server had committed when it arrived.

mod audited;
mod backup;
mod block;
mod chunk_relations;
mod continuous;
mod control;
mod copy;
mod copy_file;
mod copy_parquet;
mod cursor;
mod cursor_sources;
mod cursor_statements;
mod ddl_context;
mod ddl_statements;
mod dispatch;
mod dml;
mod effects;
mod ending;
mod endpoints;
mod explain;
mod failover;
mod functions;
mod gate;
mod host;
mod job;
mod leases;
mod lock_calls;
mod locked_keys;
mod locking;
mod lookups;
mod measure;
mod nodes;
mod notifications;
mod parse_memory;
mod past;
mod points;
mod prepared;
mod procedure;
mod query;
mod relations;
mod restricted;
mod rights;
mod routines;
mod savepoint;
mod schema_elements;
mod scroll;
mod sequences;
mod server;
mod setting_statements;
mod snapshots;
mod sql_session;
mod statement_cache;
mod system;
mod table_locks;
mod table_rewrite;
mod temporary;
#[cfg(test)]
mod tests;
mod text_rows;
mod upgrade;

pub use gate::Gate;
pub use server::{SqlServer, SqlServerOptions};

use block::{Block, Isolation};
use catalog::temporary::with_own;
use catalog::{CatalogChange, CatalogState, Relation};
use cluster::txn::locks::{Owner, Term};
use cluster::txn::{Cluster, Reads, Snapshot, Transaction};
use cursor::Cursors;
use definitions::{AggregateUse, Settings};
use proto::{Error, OwnChanges, Result, Shortcuts, SqlState};
use routines::Reading;
use service::{Configuration, Notice, Statements};
use settings::Variables;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use temporary::Temporary;
use tokio::sync::Mutex;
use types::TimeContext;

/// The open transaction. Shared with a COPY's sink, which outlives the statement's `execute`; never held by two at once.
pub(crate) type SharedTransaction = Arc<Mutex<Transaction>>;

pub struct Session {
    server: Arc<server::Shared>,
    /// That of the lease under which it ran its last statement.
    cluster: Arc<Cluster>,
    failover: failover::Failover,
    presence: gateway::Presence,
    /// Who logged in.
    login_user: String,
    merged_catalog: Option<rights::MergedCatalog>,
    database: String,
    variables: Variables,
    /// What the client was last told of the reported settings.
    told: Option<Variables>,
    block: Block,
    transaction: Option<SharedTransaction>,
    statements: Statements,
    cursors: Cursors,
    /// Rows of statements that are not written yet.
    group: Option<dml::insert_batching::Group>,
    temporary: Temporary,
    /// Whether a statement that may change something ran in the open transaction.
    wrote: AtomicBool,
    autocommit: dml::Autocommit,
    /// Of the last SELECT, until its transaction ends.
    source: Option<endpoints::Source>,
    /// How the protocol takes the texts of results.
    client_texts: planner::TextForm,
    notices: Vec<Notice>,
    /// From plans, which cannot reach the session.
    late_notices: Arc<parking_lot::Mutex<Vec<Notice>>>,
    subscription: gateway::Subscription,
    /// What it got of sequences.
    given: Arc<parking_lot::Mutex<sequences::Given>>,
    writes: write::State,
    /// Of a statement with others in its WITH, while it runs.
    parts: dml::WithParts,
    functions: routines::Running,
    /// How many statements of procedures, functions and triggers are under way, one within the other.
    procedures_depth: u32,
    /// The compiled bodies of the PL/pgSQL functions that it has called.
    bodies: procedure::Bodies,
}

impl Session {
    /// The role whose rights count: SET ROLE's, else the session's user.
    pub(crate) fn current_user(&self) -> &str {
        self.variables.current_user()
    }

    /// Who logged in, unless a superuser has said SET SESSION AUTHORIZATION.
    fn session_user(&self) -> &str {
        self.variables.raw("session_authorization")
    }

    pub(crate) fn notice(&mut self, notice: Notice) {
        if self.variables.sends(notice.severity) {
            self.notices.push(notice);
        }
    }

    /// How long a lock is held that ends with the open transaction, begun now if there is none. What that waits for from
    /// now on, it waits for as long as `lock_timeout` says.
    pub(crate) async fn transaction_term(&mut self) -> Term {
        let (transaction, limit) = (self.transaction(), self.lock_timeout());
        let mut transaction = transaction.lock().await;
        transaction.set_lock_timeout(limit);
        Term::Transaction(transaction.id().number)
    }

    /// The open transaction, begun now if there is none.
    pub(crate) fn transaction(&mut self) -> SharedTransaction {
        let (cluster, owner) = (&self.cluster, self.lock_owner());
        self.transaction
            .get_or_insert_with(|| Arc::new(Mutex::new(cluster.begin_for(owner).confined_to(&self.database))))
            .clone()
    }

    /// Who takes its locks.
    pub(crate) fn lock_owner(&self) -> Owner {
        Owner::session(self.presence.pid())
    }

    /// `lock_timeout`.
    pub(crate) fn lock_timeout(&self) -> Option<Duration> {
        self.variables.lock_timeout()
    }

    /// Before each statement: at READ COMMITTED it sees what others have committed by now.
    ///
    /// # Errors
    /// When another transaction committed what makes this one's definitions impossible.
    pub(crate) async fn refresh(&mut self) -> Result<()> {
        match &self.transaction {
            Some(transaction) if self.block.renews_snapshot() => transaction.lock().await.refresh(),
            _ => Ok(()),
        }
    }

    /// In the middle of a statement or a commit: lets the next `refresh` see all that other servers have committed by now.
    /// Returns whether it had to ask the leader.
    pub(crate) async fn sync_within_statement(&mut self) -> Result<bool> {
        let renews = self.transaction.is_none() || self.block.renews_snapshot();
        if !renews || !self.cluster.is_remote() {
            return Ok(false);
        }
        self.cluster.wait_for_lease().await.map(|()| true)
    }

    /// What exists, as this transaction sees it, with today's rights.
    pub(crate) async fn catalog(&mut self) -> Arc<CatalogState> {
        let transaction = self.transaction();
        let transaction = transaction.lock().await;
        self.catalog_of(&transaction)
    }

    /// What the current statement reads, and the transaction's own rows.
    ///
    /// # Errors
    /// Of rows still on their way to the nodes.
    pub(crate) async fn snapshot(&mut self) -> Result<(Arc<Snapshot>, Option<OwnChanges>)> {
        let transaction = self.transaction();
        let mut transaction = transaction.lock().await;
        transaction.align_snapshot().await?;
        let own = match self.functions.reading {
            Reading::Latest => transaction.own_changes().await?,
            Reading::AsOf(own) => own,
        };
        Ok((self.parts.snapshot(&transaction)?, own))
    }

    /// Where to note what a SERIALIZABLE transaction reads.
    async fn reads(&mut self) -> Option<Arc<Reads>> {
        if self.block.characteristics.isolation != Isolation::Serializable {
            return None;
        }
        Some(self.transaction().lock().await.reads())
    }

    pub(crate) fn cluster(&self) -> &Arc<Cluster> {
        &self.cluster
    }

    pub(crate) fn configuration(&self) -> &Configuration {
        &self.server.options.configuration
    }

    pub(crate) fn shown(&self, name: &str) -> Result<String> {
        self.variables_now().show(name)
    }

    /// The settings, and those that are the transaction's.
    fn variables_now(&self) -> Variables {
        let mut now = self.variables.clone();
        let block::Characteristics { isolation, read_only, deferrable } = self.block.characteristics;
        for (name, value) in [
            ("transaction_isolation", isolation.name()),
            ("transaction_read_only", if read_only { "on" } else { "off" }),
            ("transaction_deferrable", if deferrable { "on" } else { "off" }),
        ] {
            // A change copies all settings.
            if now.raw(name) != value {
                now.set_base(name, value);
            }
        }
        now
    }

    /// The role may have changed.
    fn note_superuser(&mut self, catalog: &CatalogState) {
        let superuser = catalog.role(self.current_user()).is_ok_and(|role| role.superuser);
        self.variables.set_base("is_superuser", if superuser { "on" } else { "off" });
    }

    /// A new object's oid.
    pub(crate) fn new_oid(&self) -> u32 {
        self.cluster.new_oid()
    }

    /// The table or view that a name means in this session.
    fn find<'a>(&self, catalog: &'a CatalogState, name: &(Option<String>, String)) -> Option<Relation<'a>> {
        self.caller().find(catalog, name)
    }

    /// Adds a change to the open transaction.
    async fn change(&mut self, change: CatalogChange) -> Result<()> {
        self.transaction().lock().await.change(change)
    }

    async fn is_superuser(&mut self) -> bool {
        self.catalog().await.role(self.current_user()).is_ok_and(|role| role.superuser)
    }

    /// How this transaction reads and writes times.
    ///
    /// # Errors
    /// 22023 when the session's zone is not known.
    pub(crate) fn times(&self) -> Result<TimeContext> {
        self.variables.times(self.block.now_us)
    }

    pub(crate) fn settings(&self) -> Settings {
        let mut settings = Settings {
            now_us: self.block.now_us,
            shortcuts: self.shortcuts(),
            partitions: self.server.partitions,
            ..self.variables.settings().clone()
        };
        settings.database.clone_from(&self.database);
        settings.search_path = with_own(settings.search_path, self.caller().temporary_schema);
        if self.block.characteristics.isolation == Isolation::Serializable {
            // Any change of the hypertable would keep it from committing.
            settings.aggregates = AggregateUse::Off;
        }
        settings
    }

    pub(crate) fn shortcuts(&self) -> Shortcuts {
        self.variables.shortcuts().with_push_down(!self.cluster.nodes().have_other_release())
    }

    /// For rows that the session itself keeps: they count against its role's limit.
    pub(crate) fn engine(&self) -> planner::Engine {
        self.server.engine.limited(self.variables.settings().quota.as_ref())
    }

    /// # Errors
    /// `25006` in a read-only transaction; `55000` during a restore, because running it again would undo the write.
    pub(crate) fn check_writable(&self, what: &str) -> Result<()> {
        self.check_not_read_only(what)?;
        self.cluster.catalog().check_not_restoring()?;
        self.wrote.store(true, Ordering::Relaxed);
        Ok(())
    }

    fn check_not_read_only(&self, what: &str) -> Result<()> {
        if self.block.characteristics.read_only { Err(read_only(what)) } else { Ok(()) }
    }
}

fn read_only(what: &str) -> Error {
    Error::new(SqlState::new("25006"), format!("cannot execute {what} in a read-only transaction"))
}
