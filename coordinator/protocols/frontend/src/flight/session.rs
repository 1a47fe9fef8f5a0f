//! A client's session: a role in a database, its transactions and prepared statements, and conversations for calls that
//! run at the same time.
//!
//! Calls outside of a transaction share conversations: the one used last is taken first, so a client that does one thing after
//! the other has one session, as over the PostgreSQL wire. All of them have the same `settings`.

use super::settings::SharedSettings;
use super::statement::PreparedStatement;
use crate::worker::Worker;
use arrow_clients::Forms;
use bytes::Bytes;
use parking_lot::Mutex;
use proto::Origin;
use proto::flight::FlightEnd;
use proto::{Error, Result, SqlState};
use service::login::Login;
use service::{Author, Cancels, Connector, OwnSettings, Startup, TransactionStatus, audit};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::{OwnedMutexGuard, Semaphore};
use tokio_util::sync::CancellationToken;

/// SQL sessions of one Flight session at a time.
const CONVERSATIONS_MAX: usize = 16;
/// A conversation that nobody used for so long is closed, with its temporary tables.
const IDLE_MAX: Duration = Duration::from_secs(300);
/// The client of a transaction that has not called for so long is taken for gone.
const ABANDONED_AFTER: Duration = Duration::from_secs(600);
const STATEMENTS_MAX: usize = 10_000;
/// The transaction that was begun by SQL and not by a call.
const BY_SQL: Bytes = Bytes::new();

/// Who is let in, and where.
#[derive(Clone)]
pub(super) struct Access {
    pub front: Arc<dyn Connector>,
    pub cancels: Arc<Cancels>,
    pub seats: Arc<Semaphore>,
    pub login: Login,
    pub database: String,
    pub application: String,
    /// Where the login came from. Later calls may come from elsewhere.
    pub origin: Origin,
    /// Without a token, the session ends with its connection, and the client is not told.
    pub has_token: bool,
}

pub(super) struct Session {
    access: Access,
    places: Arc<Semaphore>,
    idle: Mutex<Vec<Worker>>,
    settings: SharedSettings,
    transactions: Mutex<HashMap<Bytes, Arc<Transaction>>>,
    statements: Mutex<HashMap<Bytes, Arc<PreparedStatement>>>,
    used: Mutex<Duration>,
}

/// A conversation that a call or a transaction has taken.
pub(super) struct Taken {
    worker: Worker,
    /// The settings that it was given then.
    settings: OwnSettings,
}

pub(super) struct Transaction {
    /// `None` before the first statement, and behind the end.
    taken: Arc<tokio::sync::Mutex<Option<Taken>>>,
    begun: AtomicBool,
    /// Whether it may have changed something.
    wrote: AtomicBool,
    /// Ends the rows that are still being read.
    over: CancellationToken,
}

impl Transaction {
    /// Without a worker it begins with its first statement: drivers keep one open all the time.
    fn new(taken: Option<Taken>) -> Transaction {
        Transaction {
            begun: AtomicBool::new(taken.is_some()),
            taken: Arc::new(tokio::sync::Mutex::new(taken)),
            wrote: AtomicBool::new(false),
            over: CancellationToken::new(),
        }
    }

    pub(super) fn over(&self) -> &CancellationToken {
        &self.over
    }

    /// Rolls it back if the client has not called for longer than `idle_in_transaction_session_timeout` or [`ABANDONED_AFTER`],
    /// and after `transaction_timeout`. It stays listed, so that the client's next statement fails instead of committing alone.
    fn time_out(&self, unused_for: Duration) {
        let Ok(mut taken) = self.taken.try_lock() else { return };
        let timeout = taken.as_mut().and_then(|taken| taken.worker.sql_session().idle_timeout());
        let left = taken.as_mut().and_then(|taken| taken.worker.sql_session().transaction_time_left());
        let timeout = timeout.unwrap_or(ABANDONED_AFTER).min(ABANDONED_AFTER);
        if taken.is_some() && (unused_for > timeout || left == Some(Duration::ZERO)) {
            self.close_rows(true);
            *taken = None;
        }
    }

    /// A statement has failed while its rows were read.
    pub(super) async fn fail(&self) {
        if let Some(taken) = &mut *self.taken.lock().await {
            taken.worker.sql_session().fail().await;
        }
    }

    /// Rows that nobody has read yet are at the transaction's snapshot. They stay right behind its end unless it wrote: its
    /// own rows are found as its own only while it is open.
    fn close_rows(&self, undone: bool) {
        if undone || self.wrote.load(Ordering::Relaxed) {
            self.over.cancel();
        }
    }
}

/// Where a statement runs.
pub(super) enum Place {
    Own(Taken),
    Inside(Arc<Transaction>, OwnedMutexGuard<Option<Taken>>),
}

impl Place {
    pub(super) fn worker(&mut self) -> &mut Worker {
        match self {
            Place::Own(taken) => &mut taken.worker,
            Place::Inside(_, taken) => &mut taken.as_mut().expect("checked when it was locked").worker,
        }
    }
}

fn no_transaction() -> Error {
    Error::new(SqlState::NO_ACTIVE_SQL_TRANSACTION, "there is no such transaction (any more)")
}

impl Session {
    pub(super) fn new(access: Access, now: Duration) -> Session {
        Session {
            access,
            places: Arc::new(Semaphore::new(CONVERSATIONS_MAX)),
            idle: Mutex::default(),
            settings: SharedSettings::default(),
            transactions: Mutex::default(),
            statements: Mutex::default(),
            used: Mutex::new(now),
        }
    }

    /// A new one with the same role and settings, and with the transactions that have not run a statement yet.
    ///
    /// # Errors
    /// `25001` while a transaction is under way.
    pub(super) fn in_database(&self, database: String, now: Duration) -> Result<Session> {
        let moved = Session::new(Access { database, ..self.access.clone() }, now);
        for (id, open) in self.transactions.lock().iter() {
            if open.begun.load(Ordering::Relaxed) {
                return Err(Error::new(
                    SqlState::ACTIVE_SQL_TRANSACTION,
                    "cannot change the database inside a transaction",
                ));
            }
            moved.begin(id.clone());
        }
        Ok(Session { settings: self.settings.copy(), ..moved })
    }

    pub(super) fn user(&self) -> &str {
        self.access.login.user()
    }

    pub(super) fn role_oid(&self) -> u32 {
        self.access.login.role_oid()
    }

    /// Grafana's plugin names the library alone that it is written with, and draws neither decimals nor microseconds.
    pub(super) fn forms(&self) -> Forms {
        if self.access.application.starts_with("grpc-go/") { Forms::Charts } else { Forms::Exact }
    }

    /// Whether its program is known to read a result that comes in parts. Others take the first for the whole.
    pub(super) fn reads_all_parts(&self) -> bool {
        self.access.application.starts_with("ADBC Flight SQL Driver")
    }

    pub(super) fn database(&self) -> &str {
        &self.access.database
    }

    pub(super) fn used(&self) -> Duration {
        *self.used.lock()
    }

    pub(super) fn touch(&self, now: Duration) {
        *self.used.lock() = now;
    }

    /// Whether a client of this kind gets in at all, with the session's settings.
    pub(super) async fn check(&self) -> Result<()> {
        let taken = self.take().await?;
        self.give_back(taken);
        Ok(())
    }

    /// Applies the access rules to a call from `origin`.
    pub(super) fn admit(&self, origin: &Origin) -> Result<()> {
        let Access { front, login, database, .. } = &self.access;
        let checked = login.check(&**front, database, origin);
        checked.inspect_err(|error| audit::turned_away(login.user(), database, origin, &error.message))
    }

    /// Whether the client would be refused even where it logged in: the rules or its password have changed.
    pub(super) fn is_revoked(&self) -> bool {
        let Access { front, login, database, origin, .. } = &self.access;
        login.check(&**front, database, origin).is_err()
    }

    async fn connect(&self) -> Result<Worker> {
        let Access { front, cancels, seats, login, database, application, origin, .. } = &self.access;
        let full = || Error::new(SqlState::TOO_MANY_CONNECTIONS, "sorry, too many clients already");
        let seat = Arc::clone(seats).try_acquire_owned().map_err(|_| full())?;
        let place = Arc::clone(&self.places).try_acquire_owned().map_err(|_| {
            full().detail(format!("A client can run {CONVERSATIONS_MAX} statements and transactions at a time."))
        })?;
        let terminated = CancellationToken::new();
        let registration = cancels.register(4, terminated.clone());
        let startup = Startup {
            user: login.user().to_owned(),
            database: database.clone(),
            options: BTreeMap::from([
                ("application_name".to_owned(), application.chars().take(63).collect()),
                ("seriatim.decimal_extract".to_owned(), "on".to_owned()),
            ]),
            origin: origin.clone(),
            pid: registration.pid,
        };
        let sql_session = front.connect(startup).await?;
        login.check_role(&**front)?;
        Ok(Worker::new(sql_session, registration, terminated, vec![seat, place]))
    }

    /// A conversation that rests, or a new one, with the session's current settings.
    ///
    /// # Errors
    /// When the client has lost the right to a setting. It is not dropped: without its role, a client might have more rights.
    async fn take(&self) -> Result<Taken> {
        let mut worker = loop {
            let idle = self.idle.lock().pop();
            let Some(mut worker) = idle else { break self.connect().await? };
            if !worker.is_over() {
                break worker;
            }
        };
        let settings = self.settings.lend();
        worker.sql_session().replace_own_settings(&settings).map_err(|error| {
            error.hint("This session has a role or a setting that it may no longer have. Open a new session.")
        })?;
        Ok(Taken { worker, settings })
    }

    /// Lets a conversation rest whose transaction has ended. The settings that it has changed hold for later calls. One
    /// that is still in a transaction, because its ROLLBACK was cancelled, is closed instead.
    fn give_back(&self, Taken { mut worker, settings }: Taken) {
        if worker.sql_session().transaction_status() == TransactionStatus::Idle {
            self.settings.merge(&settings, worker.sql_session().own_settings());
            self.idle.lock().push(worker);
        }
    }

    /// Where a statement runs that was prepared in a transaction. Drivers keep it when that one has ended, and mean the one
    /// that they have begun since; without one it has a transaction of its own.
    pub(super) fn successor_of(&self, transaction: Option<&Bytes>) -> Option<Bytes> {
        let (transaction, transactions) = (transaction?, self.transactions.lock());
        let mut others = transactions.keys().filter(|id| **id != BY_SQL);
        match (transactions.contains_key(transaction), others.next(), others.next()) {
            (false, only, None) => only.cloned(),
            _ => Some(transaction.clone()),
        }
    }

    /// The transaction of an ingest that names none. ADBC never does, although its user expects a rollback to undo the ingest.
    ///
    /// # Errors
    /// `25001` if several are open.
    pub(super) fn only_transaction(&self) -> Result<Option<Bytes>> {
        let transactions = self.transactions.lock();
        if transactions.len() > 1 {
            let text = "the ingest names no transaction, and the session has several that are open";
            let hint = "Name the transaction, or give each connection a login of its own.";
            return Err(Error::new(SqlState::ACTIVE_SQL_TRANSACTION, text).hint(hint));
        }
        Ok(transactions.keys().next().cloned())
    }

    /// Where statements of this author can run.
    ///
    /// # Errors
    /// `25P01` for a transaction that is not open, `53300` when too much runs already.
    pub(super) async fn place(&self, transaction: Option<&Bytes>, author: Author) -> Result<Place> {
        let mut place = self.find_place(transaction).await?;
        place.worker().sql_session().set_author(author);
        Ok(place)
    }

    async fn find_place(&self, transaction: Option<&Bytes>) -> Result<Place> {
        let open = self.transactions.lock().get(transaction.unwrap_or(&BY_SQL)).cloned();
        match (open, transaction) {
            (Some(open), _) => {
                let mut taken = Arc::clone(&open.taken).lock_owned().await;
                if taken.is_none() {
                    if open.begun.load(Ordering::Relaxed) {
                        // The client of a transaction that has timed out is told once, and may then begin another.
                        self.transactions.lock().retain(|id, other| *id != BY_SQL || !Arc::ptr_eq(other, &open));
                        return Err(no_transaction());
                    }
                    let mut begun = self.take().await?;
                    begun.worker.command("BEGIN", &CancellationToken::new()).await?;
                    open.begun.store(true, Ordering::Relaxed);
                    *taken = Some(begun);
                }
                Ok(Place::Inside(open, taken))
            }
            (None, Some(_)) => Err(no_transaction()),
            (None, None) => Ok(Place::Own(self.take().await?)),
        }
    }

    /// A statement has come to its end.
    ///
    /// # Errors
    /// Of the commit; `0A000` if a client without a token has begun a transaction by SQL or changed a setting, which is then undone.
    pub(super) async fn done(&self, mut place: Place, wrote: bool, tag: &str) -> Result<()> {
        let synced = place.worker().sql_session().sync().await;
        if let Err(error) = synced {
            self.failed(place).await;
            return Err(error);
        }
        // Within a transaction, a local setting cannot be told from one that would outlast the commit.
        if !self.access.has_token && place.worker().sql_session().own_settings().values().any(|value| !value.is_empty())
        {
            place.worker().sql_session().fail().await;
            return self.check_token("changing a setting");
        }
        let status = place.worker().sql_session().transaction_status();
        match place {
            Place::Own(taken) if status == TransactionStatus::Idle => self.give_back(taken),
            Place::Own(taken) => {
                self.check_token("BEGIN")?;
                self.transactions.lock().insert(BY_SQL, Arc::new(Transaction::new(Some(taken))));
            }
            Place::Inside(transaction, mut taken) => {
                transaction.wrote.fetch_or(wrote, Ordering::Relaxed);
                let mut transactions = self.transactions.lock();
                let by_sql = transactions.get(&BY_SQL).is_some_and(|open| Arc::ptr_eq(open, &transaction));
                if by_sql && status == TransactionStatus::Idle {
                    transactions.remove(&BY_SQL);
                    drop(transactions);
                    transaction.close_rows(tag != "COMMIT");
                    if let Some(taken) = taken.take() {
                        self.give_back(taken);
                    }
                }
            }
        }
        Ok(())
    }

    /// Refuses a state that a client without a token would lose without being told. The protocol's own transactions are safe,
    /// because each of their statements names them.
    pub(super) fn check_token(&self, state: &str) -> Result<()> {
        if self.access.has_token {
            return Ok(());
        }
        Err(Error::unsupported(format!("{state} in a Flight session without a token"))
            .detail("gRPC reconnects silently, and the later statements would then run in a new session.")
            .hint("Log in with a handshake and send its token. For a transaction, the action BeginTransaction also works."))
    }

    /// A statement has failed, and what it did is taken back.
    pub(super) async fn failed(&self, mut place: Place) {
        place.worker().sql_session().fail().await;
        if let Place::Own(taken) = place {
            self.give_back(taken);
        }
    }

    /// Closes conversations that rest, if the client has not called for so long.
    pub(super) fn close_idle(&self, now: Duration, unused_for: Duration) {
        if now.saturating_sub(self.used()) > unused_for {
            self.idle.lock().clear();
        }
    }

    /// Closes the conversations that rest, and returns when they no longer count against any limit.
    pub(super) async fn close_resting(&self) {
        let resting = std::mem::take(&mut *self.idle.lock());
        for worker in resting {
            worker.close().await;
        }
    }

    /// Gives back what a client holds that seems to be gone. Whoever runs or reads something is not.
    pub(super) fn sweep(&self, now: Duration) {
        self.close_idle(now, IDLE_MAX);
        let unused_for = now.saturating_sub(self.used());
        for open in self.transactions.lock().values().filter(|open| Arc::strong_count(open) == 1) {
            open.time_out(unused_for);
        }
    }

    pub(super) fn begin(&self, id: Bytes) -> Bytes {
        self.transactions.lock().insert(id.clone(), Arc::new(Transaction::new(None)));
        id
    }

    /// # Errors
    /// Of the commit; `25P02` when there was nothing left to commit because a statement had failed.
    pub(super) async fn end(&self, id: &Bytes, end: FlightEnd, gone: &CancellationToken) -> Result<()> {
        let transaction = self.transactions.lock().remove(id).ok_or_else(no_transaction)?;
        let taken = transaction.taken.lock().await.take();
        let Some(mut taken) = taken else {
            return if transaction.begun.load(Ordering::Relaxed) { Err(no_transaction()) } else { Ok(()) };
        };
        transaction.close_rows(end == FlightEnd::Undo);
        let command = if end == FlightEnd::Keep { "COMMIT" } else { "ROLLBACK" };
        let tag = taken.worker.command(command, gone).await;
        self.give_back(taken);
        match tag?.as_str() {
            "ROLLBACK" if end == FlightEnd::Keep => {
                let text = "the transaction was rolled back: one of its statements had failed";
                Err(Error::new(SqlState::IN_FAILED_SQL_TRANSACTION, text))
            }
            _ => Ok(()),
        }
    }

    pub(super) fn keep_statement(&self, handle: Bytes, statement: PreparedStatement) -> Result<()> {
        let mut statements = self.statements.lock();
        if statements.len() >= STATEMENTS_MAX {
            let text = format!("a client cannot keep more than {STATEMENTS_MAX} prepared statements");
            return Err(Error::new(SqlState::CONFIGURATION_LIMIT_EXCEEDED, text));
        }
        statements.insert(handle, Arc::new(statement));
        Ok(())
    }

    pub(super) fn statement(&self, handle: &Bytes) -> Result<Arc<PreparedStatement>> {
        let unknown = || Error::new(SqlState::INVALID_SQL_STATEMENT_NAME, "this prepared statement does not exist");
        self.statements.lock().get(handle).cloned().ok_or_else(unknown)
    }

    pub(super) fn forget_statement(&self, handle: &Bytes) {
        self.statements.lock().remove(handle);
    }
}
