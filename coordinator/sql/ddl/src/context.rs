//! What DDL asks of the session that runs it, and the operations that are built on that.

use crate::Caller;
use crate::caller::Name;
use crate::errors::{no_privilege, no_schema};
use crate::hypertable::new_hypertable::NewHypertable;
use binder::BoundQuery;
use catalog::{Access, CatalogChange, CatalogState, Job, Relation, Right};
use cluster::locks::Mode;
use continuous::{Commits, ImportBuckets, Refresh};
use definitions::{ChunkDef, Constraint, TableDef};
use futures::future::BoxFuture;
use gateway::{Cluster, Transaction};
use planner::{Bindable, Engine, QueryContext};
use proto::{ColumnId, Error, Lsn, Result, Rng, SqlState, TableId, TimeRanges};
use service::{Notice, Outcome, OutputColumn, RowStream};
use std::sync::Arc;
use syntax::ast::{OnCommitAction, SelectStmt, Statement};
use tokio::sync::Mutex;
use types::{PgType, TimeContext};

/// The columns of a query, and its rows if they were asked for.
type Selected = (Arc<[OutputColumn]>, Option<RowStream>);

/// The session, as DDL sees it. Queries and writes run in its transaction and fail as those of a client do.
// The futures are boxed by hand. With the lifetime bounds that `async_trait` adds, the compiler proves anew for each method that
// the whole session is `Send`, which takes over a minute.
pub trait Context: Send + 'static {
    fn caller(&self) -> Caller<'_>;

    fn server(&self) -> Server<'_>;

    /// The same session, for the upkeep of continuous aggregates.
    fn host(&mut self) -> &mut dyn continuous::Host;

    /// How many sessions are connected to the database.
    fn sessions_count<'a>(&'a mut self, database: &'a str) -> BoxFuture<'a, Result<usize>>;

    /// Asks them to end, as `pg_terminate_backend` does and with its privileges.
    fn end_sessions<'a>(&'a mut self, database: &'a str) -> BoxFuture<'a, Result<()>>;

    fn notice(&mut self, notice: Notice);

    /// The open transaction, begun now if there is none.
    fn transaction(&mut self) -> Arc<Mutex<Transaction>>;

    /// # Errors
    /// `25006` in a read-only transaction, `55000` during a restore.
    fn check_writable(&self, what: &str) -> Result<()>;

    /// What exists, as the transaction sees it, with today's rights.
    fn catalog(&mut self) -> BoxFuture<'_, Arc<CatalogState>>;

    /// Locks the tables until the transaction ends. At READ COMMITTED it then takes a new snapshot.
    fn lock_tables<'a>(&'a mut self, tables: &'a [&'a TableDef], mode: Mode) -> BoxFuture<'a, Result<()>>;

    /// Locks objects of any kind by their `CatalogState::lock_key`, in this order, until the transaction ends.
    fn lock<'a>(&'a mut self, locks: &'a [(TableId, Mode)]) -> BoxFuture<'a, Result<()>>;

    /// After a lock: takes a new snapshot and catalog, if the isolation level allows that.
    fn look_anew(&mut self) -> BoxFuture<'_, Result<()>>;

    /// Locks a table whose rows are about to be checked or rewritten, and sees what its writers wrote.
    fn exclude_writers<'a>(&'a mut self, table: &'a TableDef, mode: Mode) -> BoxFuture<'a, Result<()>>;

    /// The schema for temporary objects, created if there is none yet.
    fn temporary_schema(&mut self) -> BoxFuture<'_, Result<String>>;

    /// Notes the `ON COMMIT` of a temporary table.
    fn on_commit(&mut self, table: TableId, action: OnCommitAction);

    /// The relations, settings and snapshot with which the engine binds and plans.
    fn query_context(&mut self) -> BoxFuture<'_, Result<QueryContext>>;

    /// Refuses a query that cannot be prepared or may not be read, and with `physical` one that has no physical plan.
    fn check_query(&mut self, query: Arc<dyn Bindable>, physical: bool) -> BoxFuture<'_, Result<()>>;

    /// Binds a query with the settings that a new session of the current role would have, and checks that it may read the relations.
    fn bind_as_after_login<'a>(
        &'a mut self,
        query: &'a SelectStmt,
        parameters: &'a [Option<PgType>],
    ) -> BoxFuture<'a, Result<BoundQuery>>;

    /// Runs another definition as a part of this one, with its locks.
    fn define<'a>(&'a mut self, statement: &'a syntax::ast::DdlStmt) -> BoxFuture<'a, Result<()>>;

    /// Runs the script of an extension as a superuser. It finds no user's function, operator, cast or type unless it names one.
    fn run_own_script<'a>(&'a mut self, script: &'a [Statement]) -> BoxFuture<'a, Result<()>>;

    /// Runs a query that is already bound.
    fn rows(&mut self, query: Arc<dyn Bindable>) -> BoxFuture<'_, Result<RowStream>>;

    /// As `rows`. The functions that it calls run as the role `owner`.
    fn rows_as<'a>(&'a mut self, query: Arc<dyn Bindable>, owner: &'a str) -> BoxFuture<'a, Result<RowStream>>;

    /// The columns of a query as it was written, and `with_data` its rows. It may write and return them.
    fn select<'a>(&'a mut self, query: &'a Statement, with_data: bool) -> BoxFuture<'a, Result<Selected>>;

    /// Stores the rows, and returns their number. No trigger or policy applies.
    fn insert<'a>(&'a mut self, table: &'a TableDef, rows: RowStream) -> BoxFuture<'a, Result<u64>>;

    /// Checks all rows of the table against a constraint of a kind that is checked after staging.
    fn validate<'a>(&'a mut self, table: &'a TableDef, constraint: Constraint<'a>) -> BoxFuture<'a, Result<()>>;

    /// Gives each row the default or the generated value of a column that was just added.
    fn fill_column<'a>(&'a mut self, table: &'a TableDef, column: ColumnId) -> BoxFuture<'a, Result<()>>;

    /// Runs the tables' triggers BEFORE or `after` TRUNCATE.
    fn fire_truncate<'a>(&'a mut self, tables: &'a [TableId], after: bool) -> BoxFuture<'a, Result<()>>;

    /// Whether a deferred trigger has yet to fire for a row of the table.
    fn has_deferred_triggers(&mut self, table: TableId) -> BoxFuture<'_, bool>;

    /// Applies the changes, and replaces the table's rows by those of the query. Returns their number. With an `owner`, the query
    /// runs as that role.
    fn refill_table<'a>(
        &'a mut self,
        table: &'a TableDef,
        query: Arc<dyn Bindable>,
        changes: Vec<CatalogChange>,
        owner: Option<&'a str>,
    ) -> BoxFuture<'a, Result<u64>>;

    /// Calls the management functions that make the table a hypertable.
    fn make_hypertable<'a>(&'a mut self, table: &'a TableDef, wanted: &'a NewHypertable) -> BoxFuture<'a, Result<()>>;

    /// Whether a statement that begins now could commit as it goes.
    fn commits(&mut self) -> BoxFuture<'_, Commits>;

    fn keep_up(&mut self, work: Upkeep, commits: Commits) -> BoxFuture<'_, Result<()>>;
}

/// What all sessions of a server share.
pub struct Server<'a> {
    pub cluster: &'a Arc<Cluster>,
    pub engine: &'a Engine,
    pub rng: &'a dyn Rng,
}

/// Work that runs queries or users' code, and may take long.
pub enum Upkeep {
    /// Rebuilds the [`crate::former_keys`], and adds the missing multirange types, in all databases.
    CompleteUpgrade,
    Job(Arc<Job>),
    Refresh(Refresh),
    ImportBuckets(ImportBuckets),
    DropChunks(TableId, Vec<Arc<ChunkDef>>),
    UndoDrops(UndoDrops),
    /// Undoes what the commit at this position did to the rows of the table.
    Revert(TableId, Lsn),
    /// Has a job's check function look at its configuration, as the job's owner.
    CheckConfig {
        owner: String,
        check: (String, String),
        config: Option<String>,
    },
}

/// Puts chunks back from the history.
pub struct UndoDrops {
    /// For a continuous aggregate, its partials.
    pub table: TableId,
    pub since_us: i64,
    /// Only the chunks within it return.
    pub window: TimeRanges,
    /// Whether slots send the rows, if the user has said so.
    pub publish: Option<bool>,
}

impl dyn Context {
    /// The role whose rights count.
    pub fn current_user(&self) -> &str {
        self.caller().variables.current_user()
    }

    pub(crate) fn session_user(&self) -> &str {
        self.caller().variables.raw("session_authorization")
    }

    pub fn database(&self) -> &str {
        self.caller().database
    }

    pub(crate) fn search_path(&self) -> Vec<String> {
        self.caller().search_path()
    }

    pub(crate) fn find<'a>(&self, catalog: &'a CatalogState, name: &Name) -> Option<Relation<'a>> {
        self.caller().find(catalog, name)
    }

    pub fn times(&self) -> Result<TimeContext> {
        self.caller().variables.times(self.caller().now_us)
    }

    pub fn cluster(&self) -> &Arc<Cluster> {
        self.server().cluster
    }

    pub(crate) fn new_oid(&self) -> u32 {
        self.cluster().new_oid()
    }

    /// Takes the locks that a change needs.
    ///
    /// # Errors
    /// Of the locks; `40001` if another transaction has changed what the change relies on.
    pub(crate) async fn claim(&mut self, change: &CatalogChange) -> Result<()> {
        lock_claims(self, change).await?;
        let catalog = self.catalog().await;
        catalog.check_interference(self.current_user(), change)?;
        let transaction = self.transaction();
        let transaction = transaction.lock().await;
        transaction.check_change(change)
    }

    /// Adds a change to the open transaction.
    ///
    /// # Errors
    /// As `claim`, and the catalog's own.
    pub async fn change(&mut self, change: CatalogChange) -> Result<()> {
        match change {
            CatalogChange::Truncate(table) => Box::pin(self.check_no_deferred_triggers("TRUNCATE", table)).await?,
            CatalogChange::DropTable(table) => Box::pin(self.check_no_deferred_triggers("DROP TABLE", table)).await?,
            _ => {}
        }
        // Every statement of DDL has this future within its own, many times over.
        Box::pin(self.claim(&change)).await?;
        let transaction = self.transaction();
        let mut transaction = transaction.lock().await;
        transaction.change(change)
    }

    /// A deferred trigger would get rows that the table no longer has in that form, and so check the wrong thing.
    ///
    /// # Errors
    /// `55006` if one waits.
    pub(crate) async fn check_no_deferred_triggers(&mut self, command: &str, table: TableId) -> Result<()> {
        if !self.has_deferred_triggers(table).await {
            return Ok(());
        }
        let catalog = self.catalog().await;
        let name = catalog.table_by_id(table).map_or("", |found| found.name.as_str());
        let text = format!("cannot {command} \"{name}\" because it has pending trigger events");
        Err(Error::new(SqlState::OBJECT_IN_USE, text).hint("Run SET CONSTRAINTS ALL IMMEDIATE first."))
    }

    /// Before something is given to a role: views and functions act with the rights of their owners.
    ///
    /// # Errors
    /// `42704` for an unknown role, `42501` for one that the current role is no member of.
    pub(crate) async fn check_member_of(&mut self, role: &str) -> Result<()> {
        let catalog = self.catalog().await;
        catalog.role(role)?;
        match self.is_superuser().await || catalog.memberships(self.current_user()).contains(role) {
            true => Ok(()),
            false => Err(no_privilege(format!("must be member of role \"{role}\""))),
        }
    }

    /// As `change`, of a relation that the current role owns.
    pub(crate) async fn change_relation(&mut self, change: CatalogChange) -> Result<()> {
        if let CatalogChange::SetOwner { relation, owner } = &change {
            self.check_member_of(owner).await?;
            let catalog = self.catalog().await;
            let is_new = catalog.relation_by_id(*relation).is_some_and(|found| found.owner() != owner.as_str());
            if is_new && !catalog.is_superuser(self.current_user()) {
                catalog.check_relation_in(owner, *relation, None)?;
            }
        }
        self.change(change).await
    }

    /// The schema new relations go to: the named one, else the first of the search path that exists.
    pub(crate) async fn target_schema(&mut self, named: Option<&str>) -> Result<String> {
        let catalog = self.catalog().await;
        let database = catalog.database(self.database())?;

        let found = match named {
            Some("pg_catalog") => {
                return Err(no_privilege("permission denied for schema pg_catalog"));
            }
            Some(name) if !database.schemas.contains_key(name) => return Err(no_schema(name)),
            Some(name) => name.to_owned(),
            None => {
                let path = self.caller().variables.search_path(self.current_user());
                let found = path.into_iter().find(|name| database.schemas.contains_key(name));
                let none = "no schema has been selected to create in";
                found.ok_or_else(|| Error::new(SqlState::INVALID_SCHEMA_NAME, none))?
            }
        };
        match catalog.may_in_schema(self.current_user(), self.database(), &found, Right::Create) {
            true => Ok(found),
            false => Err(no_privilege(format!("permission denied for schema {found}"))),
        }
    }

    /// # Errors
    /// `42501 must be owner of table t`.
    pub(crate) async fn check_owner(&mut self, table: &TableDef) -> Result<()> {
        self.check_owner_of("table", &table.name, &table.owner).await
    }

    pub async fn check_owner_of(&mut self, kind: &str, name: &str, owner: &str) -> Result<()> {
        match self.catalog().await.acts_as(self.current_user(), owner) {
            true => Ok(()),
            false => Err(no_privilege(format!("must be owner of {kind} {name}"))),
        }
    }

    pub async fn is_superuser(&mut self) -> bool {
        let catalog = self.catalog().await;
        catalog.role(self.current_user()).is_ok_and(|role| role.superuser)
    }
}

pub fn done(tag: impl Into<String>) -> Result<Outcome> {
    Ok(Outcome::Done { tag: tag.into() })
}

/// Locks what the change alters and what it depends on. The transaction keeps its snapshot.
///
/// # Errors
/// `55P03` after `lock_timeout`, `40P01` for a deadlock.
async fn lock_claims(session: &mut dyn Context, change: &CatalogChange) -> Result<()> {
    let claims = session.catalog().await.claims(std::slice::from_ref(change));
    let (newest, mut wanted) = (session.cluster().catalog(), Vec::new());
    // The strongest lock on an object comes first. Two transactions that each held a weaker one would deadlock.
    for (subject, access) in claims.accesses.iter().rev() {
        wanted.extend(newest.lock_key(subject).map(|key| (key, of_access(*access))));
    }
    session.lock(&wanted).await
}

fn of_access(access: Access) -> Mode {
    match access {
        Access::Use => Mode::AccessShare,
        Access::Materialize => Mode::Share,
        Access::Amend => Mode::ShareUpdateExclusive,
        Access::Redefine => Mode::AccessExclusive,
    }
}
