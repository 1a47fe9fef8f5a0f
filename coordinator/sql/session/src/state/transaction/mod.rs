//! A session's current transaction, with the settings and the role under which it runs. These belong here because a rollback
//! restores them.
//!
//! `block` is the state that the client sees, and has the `effects` that wait for the `commit`. `rights` keeps roles and privileges
//! current, `table_locks` follows the definitions of the tables that it locks, and `temporary` has the session's own schema.

pub mod block;
mod commit;
mod effects;
mod rights;
mod table_locks;
pub mod temporary;

use crate::state::server::ServerState;
use crate::state::speculation::Speculation;
use block::{Block, BlockState, Characteristics, Isolation};
use catalog::temporary::with_own;
use catalog::{CatalogChange, CatalogState, Relation};
use cluster::Reads;
use cluster::locks::{Owner, Term};
use ddl::Caller;
use definitions::{AggregateUse, Settings, TableDef};
use gateway::{Cluster, Transaction};
use proto::{Error, Result, Shortcuts, SqlState};
use resources::Spool;
use rights::MergedCatalog;
use service::{Author, Startup};
use settings::{DEFAULT_COLLATION, Variables};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use temporary::Temporary;
use tokio::sync::Mutex;
use types::{Collation, TimeContext};

/// The open transaction. ServerState with a COPY's sink, which outlives the statement's `execute`; never held by two at once.
pub type SharedTransaction = Arc<Mutex<Transaction>>;

/// It lasts as long as its session, and serves one transaction after another.
pub struct TransactionState {
    pub(crate) server: Arc<ServerState>,
    /// That of the lease under which the last statement ran.
    pub cluster: Arc<Cluster>,
    pub failover: Failover,
    pub pid: i32,
    /// Who logged in.
    pub login_user: String,
    pub database: String,
    pub variables: Variables,
    pub block: Block,
    /// The current query string has several statements.
    pub is_in_script: bool,
    /// `None` until a statement needs it.
    pub open: Option<SharedTransaction>,
    /// Whether a statement that may change something ran in the open transaction.
    pub wrote: AtomicBool,
    /// The session runs statements that nobody has confirmed, so nothing outside of it may change.
    pub forbids_effects: bool,
    /// The open transaction is a group's, and waits for no lock.
    pub is_carrier: bool,
    pub speculation: Speculation,
    /// Who writes the statements that the front end sends. Unlike a setting, no statement or rollback changes it.
    pub author: Author,
    pub temporary: Temporary,
    merged_catalog: Option<MergedCatalog>,
}

/// What decides whether a statement can go on under the next lease.
#[derive(Default)]
pub struct Failover {
    pub freshness: Freshness,
    /// Whether the current statement may run again.
    pub is_repeatable: bool,
    pub is_committing: Arc<AtomicBool>,
    /// For `SqlSession::take_committed`.
    pub may_have_committed: bool,
}

/// Whether the next statement must ask the leader for news.
#[derive(Default, PartialEq)]
pub enum Freshness {
    #[default]
    Stale,
    /// The last call was a `prepare` that has asked.
    Prepared,
    /// It has asked after the next statement had arrived.
    Fresh,
}

impl TransactionState {
    pub(crate) fn new(
        server: &Arc<ServerState>,
        cluster: &Arc<Cluster>,
        startup: Startup,
        variables: Variables,
    ) -> Self {
        TransactionState {
            server: Arc::clone(server),
            cluster: Arc::clone(cluster),
            failover: Failover::default(),
            pid: startup.pid,
            login_user: startup.user,
            database: startup.database,
            variables,
            block: Block::default(),
            is_in_script: false,
            open: None,
            wrote: AtomicBool::new(false),
            forbids_effects: false,
            is_carrier: false,
            speculation: Speculation::default(),
            author: Author::User,
            temporary: Temporary::default(),
            merged_catalog: None,
        }
    }

    /// The open transaction, begun now if there is none.
    pub fn handle(&mut self) -> SharedTransaction {
        let (cluster, owner) = (&self.cluster, self.lock_owner());
        self.open
            .get_or_insert_with(|| Arc::new(Mutex::new(cluster.begin_for(owner).confined_to(&self.database))))
            .clone()
    }

    /// How long a lock is held that ends with the open transaction, begun now if there is none. What that waits for from
    /// now on, it waits for as long as `lock_timeout` says, and its writes take the shortcuts that are allowed now.
    pub async fn term(&mut self) -> Term {
        let (transaction, limit) = (self.handle(), self.lock_timeout());
        let mut transaction = transaction.lock().await;
        transaction.set_lock_timeout(limit);
        transaction.set_shortcuts(self.variables.shortcuts());
        let is_serializable = self.block.characteristics.isolation == Isolation::Serializable;
        transaction.set_serializable_savepoint(is_serializable && self.block.has_savepoints());
        Term::Transaction(transaction.id().number)
    }

    /// Who takes its locks.
    pub fn lock_owner(&self) -> Owner {
        Owner::session(self.pid)
    }

    /// `lock_timeout`.
    pub fn lock_timeout(&self) -> Option<Duration> {
        if self.is_carrier { Some(Duration::ZERO) } else { self.variables.lock_timeout() }
    }

    /// Whether the session's settings ask nothing of a commit that a group does not give.
    pub fn may_commit_with_others(&self) -> bool {
        let Characteristics { isolation, read_only, .. } = Characteristics::of_session(&self.variables);
        let has_own_commit = self.variables.has_idempotency_key() || self.variables.commits_asynchronously();
        isolation == Isolation::ReadCommitted && !(read_only || self.forbids_effects || has_own_commit)
    }

    /// Lets the rows that come next wait for a group, if they may be all that the transaction writes. The tables are locked.
    pub async fn begin_load(&mut self, tables: &[&TableDef]) {
        let applies = self.block.state == BlockState::Implicit
            && !self.is_in_script
            && self.may_commit_with_others()
            && tables.iter().all(|table| write::loads_apart(table));
        if applies {
            self.handle().lock().await.begin_load(self.current_user(), tables);
        }
    }

    /// Before each statement: at READ COMMITTED it sees what others have committed by now.
    ///
    /// # Errors
    /// When another transaction committed what makes this one's definitions impossible.
    pub async fn refresh(&mut self) -> Result<()> {
        match &self.open {
            Some(transaction) if self.block.renews_snapshot() => transaction.lock().await.refresh(),
            _ => Ok(()),
        }
    }

    /// In the middle of a statement or a commit: lets the next `refresh` see all that other servers have committed by now.
    /// Returns whether it had to ask the leader.
    pub async fn sync_within_statement(&mut self) -> Result<bool> {
        let renews = self.open.is_none() || self.block.renews_snapshot();
        if !renews || !self.cluster.is_remote() {
            return Ok(false);
        }
        self.cluster.sync().await.map(|()| true)
    }

    /// Where to note what a SERIALIZABLE transaction reads.
    pub async fn reads(&mut self) -> Option<Arc<Reads>> {
        if self.block.characteristics.isolation != Isolation::Serializable {
            return None;
        }
        Some(self.handle().lock().await.reads())
    }

    /// Adds a change to the open transaction.
    pub async fn change(&mut self, change: CatalogChange) -> Result<()> {
        self.handle().lock().await.change(change)
    }

    /// The role whose rights count: SET ROLE's, else the session's user.
    pub fn current_user(&self) -> &str {
        self.variables.current_user()
    }

    /// Who logged in, unless a superuser has said SET SESSION AUTHORIZATION.
    pub fn session_user(&self) -> &str {
        self.variables.raw("session_authorization")
    }

    /// As `Block::check_open`, for a statement whose effect ends with the transaction. As in PostgreSQL, the statements of one
    /// query string count as a block for it.
    pub fn check_outlasts(&self, statement: &str) -> Result<()> {
        if self.is_in_script { Ok(()) } else { self.block.check_open(statement) }
    }

    pub fn caller(&self) -> Caller<'_> {
        Caller {
            pid: self.pid,
            login_user: &self.login_user,
            database: &self.database,
            variables: &self.variables,
            temporary_schema: self.temporary.schema(),
            now_us: self.block.now_us,
            is_in_block: self.block.state == BlockState::Open,
        }
    }

    /// The table or view that a name means in this session.
    pub fn find<'a>(&self, catalog: &'a CatalogState, name: &(Option<String>, String)) -> Option<Relation<'a>> {
        self.caller().find(catalog, name)
    }

    /// The settings, and those that are the transaction's.
    pub fn variables_now(&self) -> Variables {
        let mut now = self.variables.clone();
        let Characteristics { isolation, read_only, deferrable } = self.block.characteristics;
        let shown = self.variables.shown_modes();
        // A change copies all settings.
        if (&*shown.0, shown.1, shown.2) != (isolation.name(), read_only, deferrable) {
            now.set_base("transaction_isolation", isolation.name());
            now.set_base("transaction_read_only", if read_only { "on" } else { "off" });
            now.set_base("transaction_deferrable", if deferrable { "on" } else { "off" });
        }
        now
    }

    /// How this transaction reads and writes times.
    ///
    /// # Errors
    /// 22023 when the session's zone is not known.
    pub fn times(&self) -> Result<TimeContext> {
        self.variables.times(self.block.now_us)
    }

    pub fn settings(&self) -> Settings {
        let mut settings = Settings {
            now_us: self.block.now_us,
            shortcuts: self.shortcuts(),
            parallelism: self.server.options.parallelism,
            ..self.variables.settings().clone()
        };
        settings.database.clone_from(&self.database);
        settings.builtins_only |= self.author == Author::Product;
        settings.search_path = with_own(settings.search_path, self.caller().temporary_schema);
        if self.block.characteristics.isolation == Isolation::Serializable {
            // Any change of the hypertable would keep it from committing.
            settings.aggregates = AggregateUse::Off;
        }
        settings
    }

    /// Before a statement. A session that kept the former default collation would sort otherwise than the later ones.
    pub fn follow_default_collation(&mut self) {
        let catalog = self.cluster.catalog();
        let collation = match catalog.default_collation(&self.database) {
            Some(stored) => Some(stored),
            None if self.variables.settings().default_collation.is_none() => return,
            None if catalog.database(&self.database).is_err() => return,
            None => self.server.options.configuration.setting(DEFAULT_COLLATION).as_deref().and_then(Collation::named),
        };
        self.variables.set_base(DEFAULT_COLLATION, collation.map_or("default", Collation::name));
    }

    pub fn shortcuts(&self) -> Shortcuts {
        self.variables.shortcuts().with_push_down(!self.cluster.nodes().have_other_release())
    }

    /// For rows that the session itself keeps: they count against its role's limit.
    pub fn engine(&self) -> planner::Engine {
        self.server.engine.limited(self.variables.settings().quota.as_ref())
    }

    /// A place for rows that the statement needs later.
    pub fn spool(&self) -> Spool {
        self.engine().spool()
    }

    /// # Errors
    /// `25006` in a read-only transaction; `55000` during a restore, because running it again would undo the write.
    pub fn check_writable(&self, what: &str) -> Result<()> {
        self.speculation.check()?;
        self.check_not_read_only(what)?;
        self.cluster.catalog().check_not_restoring()?;
        self.wrote.store(true, Ordering::Relaxed);
        Ok(())
    }

    pub fn check_not_read_only(&self, what: &str) -> Result<()> {
        if self.is_read_only() { Err(read_only(what)) } else { Ok(()) }
    }

    pub(crate) fn is_read_only(&self) -> bool {
        self.block.characteristics.read_only || self.forbids_effects
    }

    /// # Errors
    /// `25006` if the session forbids effects.
    pub fn check_effects_allowed(&self, what: &str) -> Result<()> {
        if self.forbids_effects { Err(read_only(what)) } else { Ok(()) }
    }
}

pub(crate) fn read_only(what: &str) -> Error {
    Error::new(SqlState::READ_ONLY_SQL_TRANSACTION, format!("cannot execute {what} in a read-only transaction"))
}
