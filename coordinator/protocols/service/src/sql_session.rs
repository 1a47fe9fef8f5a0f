//! What a front end asks of SQL: to let a client in ([`Connector`]), and to run its statements ([`SqlSession`]).
//!
//! Methods return boxed futures by hand. With `async_trait` the compiler would prove for each of them anew that all that a
//! session holds may change threads, plans included: that took most of the time that this crate takes to compile.

use super::scram::Verifier;
use super::{
    BatchSink, Inbox, Notice, OfferRequest, OfferedRows, Outcome, OutputColumn, Prepared, Statement, Statements,
};
use datafusion::scalar::ScalarValue;
use futures::future::BoxFuture;
use proto::Origin;
use proto::{Error, Result, Shortcuts};
use std::any::Any;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;
use types::{PgType, TimeContext};

/// How a session wants a lost client to be noticed. `None` is the system's default.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct TcpSettings {
    pub keepalives_idle: Option<Duration>,
    pub keepalives_interval: Option<Duration>,
    pub keepalives_count: Option<u32>,
    pub user_timeout: Option<Duration>,
    /// `client_connection_check_interval`.
    pub check_interval: Option<Duration>,
}

/// The parameters a client is told at connection and on every change, in PostgreSQL 18's spelling.
pub const REPORTED_PARAMETERS: [&str; 15] = [
    "application_name",
    "client_encoding",
    "DateStyle",
    "default_transaction_read_only",
    "in_hot_standby",
    "integer_datetimes",
    "IntervalStyle",
    "is_superuser",
    "scram_iterations",
    "search_path",
    "server_encoding",
    "server_version",
    "session_authorization",
    "standard_conforming_strings",
    "TimeZone",
];

/// One per server: lets clients in.
pub trait Connector: Send + Sync + 'static {
    /// Must be awaited before `authentication`, which then knows of every change that any server had committed to a role.
    ///
    /// # Errors
    /// `57P03` when no leader is found in time.
    fn refresh(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async { Ok(()) })
    }

    /// Passes a CancelRequest on, if its pid is that of another server's session.
    fn forward_cancel<'a>(&'a self, pid: i32, secret: &'a [u8]) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            let _ = (pid, secret);
        })
    }

    /// That of [`proto::sql_port`]. Anybody may learn it.
    fn token(&self) -> u64 {
        0
    }

    /// How this client proves who it is. Asked before anything about the role may be told: for an unknown role return
    /// `Scram { verifier: Verifier::mock(..), known: false }`.
    fn authentication(&self, user: &str, database: &str, origin: &Origin) -> Authentication;

    /// The role that has this name now. A front end asks before `authentication`, and passes the answer to
    /// [`check_same_role`](crate::login::check_same_role) after `connect`.
    fn role_oid(&self, user: &str) -> Option<u32> {
        let _ = user;
        None
    }

    /// Whether the password was right. The answer to a wrong one waits for this to end.
    fn note_password<'a>(&'a self, user: &'a str, origin: &'a Origin, right: bool) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            let _ = (user, origin, right);
        })
    }

    /// Opens the session of an authenticated client.
    ///
    /// # Errors
    /// Reported as FATAL: `3D000`, `28000`, a bad start-up parameter.
    fn connect(&self, startup: Startup) -> BoxFuture<'_, Result<Box<dyn SqlSession>>>;
}

pub enum Authentication {
    Trust,
    /// `known: false` runs the whole exchange and then fails as a wrong password does.
    Scram {
        verifier: Verifier,
        known: bool,
    },
    /// No rule admits the client.
    Refuse(Error),
}

/// What the client said when it connected.
#[derive(Debug, Clone)]
pub struct Startup {
    pub user: String,
    /// The user's name when the client named none.
    pub database: String,
    /// Every other parameter, `application_name` and those of `options=-c name=value` included; names as sent.
    pub options: BTreeMap<String, String>,
    pub origin: Origin,
    /// The process number the client was given; unique among the open connections of all servers.
    pub pid: i32,
}

/// Values of settings by their names, in the form in which a session keeps them.
pub type OwnSettings = BTreeMap<String, String>;

/// Who has written a statement.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Author {
    User,
    /// The statement is bound as with `seriatim.builtins_only`, so no user's overload runs in the place of a built-in one.
    Product,
}

/// What locks the rows of a cursor or a portal as they are fetched, and feeds its stream. Only the session knows the type.
pub trait Locker: Any {
    /// Notes what was rolled back to a savepoint.
    fn keep(&mut self, is_alive: &dyn Fn(u64) -> bool);
}

pub type Unlocked = Box<dyn Locker + Send>;

/// One per connection.
///
/// The futures of `prepare` and `execute`, and the streams of an [`Outcome`], are dropped when the client cancels, goes
/// away or runs out of time; `fail` or `close` follows. `sync`, `fail`, `close` and the execution of a statement that is
/// not `interruptible` always run to their end.
pub trait SqlSession: Send {
    /// Splits a query string; empty for one without a statement.
    ///
    /// # Errors
    /// `42601` with its position in `sql`.
    fn parse(&mut self, sql: &str) -> Result<Vec<Statement>>;

    /// Finds the types of parameters and result. `param_types` are OIDs; 0, and those beyond its end, are to be inferred.
    fn prepare<'a>(&'a mut self, statement: &'a Statement, param_types: &'a [u32]) -> BoxFuture<'a, Result<Prepared>>;

    /// Lets `renewed_type` know all that any server has committed by now. For `announce_pipelined`, it counts as a `prepare`.
    fn renew_types(&mut self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async { Ok(()) })
    }

    /// The type with its present labels, if it is an enum or an array of one. They may change after a statement is prepared.
    fn renewed_type(&self, _ty: &PgType) -> Option<PgType> {
        None
    }

    /// The client had asked for the next `execute` before the last `prepare` began. If no statement has run in between, the
    /// session need not ask the leader for news again.
    fn announce_pipelined(&mut self) {}

    /// The statements up to the next `sync` or error are several of one query string.
    fn announce_script(&mut self) {}

    /// The client had asked for the next statement before [`Connector::refresh`](crate::Connector::refresh) was called for its login.
    /// So the session need not ask the leader for news again.
    fn announce_refreshed(&mut self) {}

    /// Says who has written the statements that are parsed, prepared and executed from now on. At first it is the user.
    fn set_author(&mut self, author: Author);

    /// From now on, a text column of a result may be dictionary-encoded in any of its batches.
    fn allow_dictionaries(&mut self) {}

    /// Runs a statement inside the transaction block, or inside an implicit transaction that `sync` ends.
    /// `params` has one value per `prepared.params`, of that type.
    fn execute<'a>(&'a mut self, prepared: &'a Prepared, params: Vec<ScalarValue>) -> BoxFuture<'a, Result<Outcome>>;

    /// Ends a COPY whose sink has finished: stages the rows that it has held back, runs its AFTER triggers, and checks its constraints
    /// other than foreign keys. It may be dropped like `execute`.
    ///
    /// # Errors
    /// Of those.
    fn end_copy(&mut self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move { Ok(()) })
    }

    /// Keeps a write, to run it together with those that follow. `false`: it is to be executed, or gathered again, once those before
    /// it have run. Until then, the caller calls nothing else that concerns the transaction.
    fn gather(&mut self, _prepared: &Prepared, _params: &[ScalarValue]) -> bool {
        false
    }

    /// Whether the statement is like those that were gathered. Only then may it be prepared before they have run.
    fn may_gather(&self, _statement: &Statement) -> bool {
        false
    }

    /// Runs one or more of the statements that were gathered, in their order. It returns no outcome once all have run. The rows of
    /// the outcomes must be read before the next call.
    ///
    /// # Errors
    /// That of the next statement. The others are forgotten.
    fn run_gathered(&mut self) -> BoxFuture<'_, Result<Vec<Outcome>>> {
        Box::pin(async move { Ok(Vec::new()) })
    }

    /// Offers the rows of the SELECT that was executed last, instead of its stream, which is dropped. `None`: they are to be
    /// had from that stream only.
    fn publish_endpoints(&mut self, wanted: OfferRequest) -> BoxFuture<'_, Option<Vec<OfferedRows>>> {
        Box::pin(async move {
            drop(wanted);
            None
        })
    }

    /// Opens a table for columns: inside the transaction block, or inside an implicit transaction that `sync` ends. Without
    /// names, all columns of the table are given.
    ///
    /// # Errors
    /// Those of a COPY into the table.
    fn ingest<'a>(
        &'a mut self,
        schema: Option<&'a str>,
        table: &'a str,
        columns: Vec<String>,
    ) -> BoxFuture<'a, Result<Box<dyn BatchSink>>> {
        Box::pin(async move {
            let _ = (schema, table, columns);
            Err(Error::unsupported("writing columns").hint("Write the rows with INSERT."))
        })
    }

    /// # Errors
    /// `0A000` if this kind of session takes no points.
    fn points(&mut self) -> Result<&mut dyn crate::PointTables> {
        Err(Error::unsupported("writing points").hint("Write the rows with INSERT."))
    }

    /// # Errors
    /// `0A000` if this kind of session does not serve the console.
    fn console(&mut self) -> Result<&mut dyn crate::console::ConsoleSession> {
        Err(Error::unsupported("the console").hint("Use a PostgreSQL client such as psql."))
    }

    /// `None` unless the client has connected for replication.
    fn replication(&mut self) -> Option<&mut dyn crate::ReplicationSession> {
        None
    }

    /// Ends the implicit transaction, if one is open: commits it, or rolls it back after `fail`.
    ///
    /// # Errors
    /// The commit's; the transaction is then over, and the `fail` that follows finds none.
    fn sync(&mut self) -> BoxFuture<'_, Result<()>>;

    /// The statement comes next, and is alone in its transaction. Returns whether `execute_in_group` should be tried first.
    fn has_company(&mut self, _prepared: &Prepared) -> bool {
        false
    }

    /// Runs the statement with those of other sessions, and commits it. `None`: it has had no effect, and is to be executed, unless
    /// the caller has fired `withdrawn`. That ends the call, unless the commit has begun. The future must not be dropped.
    ///
    /// # Errors
    /// `08007`: the outcome is unknown.
    fn execute_in_group<'a>(
        &'a mut self,
        _prepared: &'a Prepared,
        _params: &'a [ScalarValue],
        _withdrawn: &'a CancellationToken,
    ) -> BoxFuture<'a, Result<Option<Outcome>>> {
        Box::pin(async { Ok(None) })
    }

    /// As `execute_in_group`, for a COPY or points that are alone in their transaction, in the place of `end_copy`. `false`: that
    /// is to follow.
    fn commit_load<'a>(&'a mut self, _withdrawn: &'a CancellationToken) -> BoxFuture<'a, Result<bool>> {
        Box::pin(async { Ok(false) })
    }

    /// The statement that is executed next is followed by `sync_alone`, if it is done without rows. Its changes may then
    /// travel with their commit.
    fn announce_sync(&mut self) {}

    /// `sync`, for a statement whose client has been told nothing yet. `false`: it has lost its leader, or was announced and
    /// has lost a race. It has had no effect; execute it again, not announced.
    ///
    /// # Errors
    /// As `sync`.
    fn sync_alone(&mut self) -> BoxFuture<'_, Result<bool>> {
        Box::pin(async move { self.sync().await.map(|()| true) })
    }

    /// A statement failed: a transaction block becomes a failed one, an implicit transaction is rolled back.
    fn fail(&mut self) -> BoxFuture<'_, ()>;

    /// Whether a commit of changes has begun since the last call, and is not known to have failed.
    fn take_committed(&mut self) -> bool;

    fn transaction_status(&self) -> TransactionStatus;

    /// How long the session may wait for the client's next statement, in its present [`TransactionStatus`].
    fn idle_timeout(&self) -> Option<Duration> {
        None
    }

    /// What is left of `transaction_timeout` for the open transaction, or else for the next one.
    fn transaction_time_left(&self) -> Option<Duration> {
        None
    }

    fn tcp_settings(&self) -> TcpSettings {
        TcpSettings::default()
    }

    /// Fires when the session cannot go on: its advisory locks or notifications were lost with a leader.
    fn ended(&self) -> CancellationToken {
        CancellationToken::new()
    }

    /// Changes with every savepoint and way back to one. A portal belongs to the generation in which it is bound.
    fn savepoint_generation(&self) -> u64 {
        0
    }

    /// Whether portals of a generation stay open behind a failed statement, or behind the way back to a savepoint.
    fn is_alive(&self, generation: u64) -> bool {
        let _ = generation;
        false
    }

    /// The statements prepared by name, shared by Parse messages and SQL's PREPARE, EXECUTE and DEALLOCATE.
    fn statements(&mut self) -> &mut Statements;

    /// The statement is executed next, and only `rows_max` of its rows are read at first. So a query need not lock the others
    /// yet. `take_unlocked` must follow the execution, whatever its outcome.
    fn announce_rows_max(&mut self, statement: &Statement, rows_max: u64) {
        let _ = (statement, rows_max);
    }

    /// `Some` if the result of the announced statement may have further rows, which must not be read before `lock_until`.
    fn take_unlocked(&mut self) -> Option<Unlocked> {
        None
    }

    /// Lets that result be read up to this many rows in all. `None` if it has fewer. It may be dropped like `execute`.
    ///
    /// # Errors
    /// As those of a FETCH.
    fn lock_until(&mut self, unlocked: Unlocked, position: u64) -> BoxFuture<'_, Result<Option<Unlocked>>> {
        let _ = position;
        Box::pin(async move { Ok(Some(unlocked)) })
    }

    /// The columns of a cursor made by SQL's DECLARE, for clients that describe it as a portal.
    fn cursor_columns(&self, name: &str) -> Option<Vec<OutputColumn>>;

    /// The next rows of such a cursor, for clients that execute it as a portal. `None` when there is none of that name.
    ///
    /// # Errors
    /// As those of a FETCH.
    fn execute_cursor<'a>(
        &'a mut self,
        name: &'a str,
        rows_max: Option<u64>,
    ) -> BoxFuture<'a, Result<Option<Outcome>>> {
        Box::pin(async move {
            let _ = (name, rows_max);
            Ok(None)
        })
    }

    /// Closes such a cursor, if there is one.
    fn close_cursor(&mut self, name: &str) {
        let _ = name;
    }

    /// Where notifications for the client go. A front end that can pass none on between statements does not call it, and
    /// its clients cannot listen.
    fn deliver_to(&mut self, inbox: Arc<Inbox>) {
        drop(inbox);
    }

    /// Notices since the last call.
    fn take_notices(&mut self) -> Vec<Notice>;

    /// The [`REPORTED_PARAMETERS`] that changed since the last call; all of them at the first.
    fn take_parameter_changes(&mut self) -> Vec<(String, String)>;

    /// Those that `seriatim.disable_shortcuts` allows.
    fn shortcuts(&self) -> Shortcuts;

    /// The zone in which text of `timestamptz` is shown and read, and the `now()` of words such as `today`.
    fn time_context(&self) -> TimeContext;

    /// A place for rows that must wait for the client, however many they are.
    fn spool(&self) -> resources::Spool;

    /// How long a statement may take from its start to its last row.
    fn statement_timeout(&self) -> Option<Duration>;

    /// What the session has set since it was opened, by any means. Asked between transactions.
    fn own_settings(&self) -> OwnSettings {
        OwnSettings::new()
    }

    /// Replaces them, between transactions, by those of another conversation of the same client. Their values are not
    /// checked again, so they must come from `own_settings` and never from the client.
    ///
    /// # Errors
    /// `42501` when the client may no longer take the role or make one of the settings; `22023` when the role is gone.
    fn replace_own_settings(&mut self, settings: &OwnSettings) -> Result<()> {
        let _ = settings;
        Ok(())
    }

    /// The client has gone: roll back and release everything.
    fn close(&mut self) -> BoxFuture<'_, ()>;
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TransactionStatus {
    Idle,
    Block,
    Failed,
}
