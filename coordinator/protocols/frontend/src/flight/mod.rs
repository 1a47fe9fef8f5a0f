//! Arrow Flight SQL over `service`: what `network::wire::serve_flight` unpacked is run by the same conversations as queries of
//! PostgreSQL clients.
//!
//! A client's token, or without one its connection, stands for a `session::Session`: its role and database, its transactions,
//! and conversations for calls that run at the same time, which share their `settings`. A statement is run when its
//! `FlightInfo` is asked for, once; its rows wait in `results` until they are read. Small results are complete by then, so a
//! function with effects has had them whether or not anybody reads on.
//!
//! It is not gRPC, and knows no statement by its meaning.
//!
//! Invariants
//! - The access rules judge every call by its own origin, with or without a token.
//! - A statement that was begun runs to its end or is cancelled and rolled back, also when the caller has gone: each has a
//!   task of its own.
//! - Rows of a transaction that wrote are not read behind its end: they would lack what it wrote.

mod ingest;
mod metadata;
mod placeholders;
mod results;
mod session;
mod settings;
mod statement;
#[cfg(test)]
mod tests;

use crate::quoted;
use arrow::datatypes::SchemaRef;
use async_trait::async_trait;
use bytes::Bytes;
use futures::FutureExt;
use parking_lot::Mutex;
use proto::flight::{
    Answer, BatchStream, Caller, Credentials, FlightEnd, FlightServer, ForeignKeyEntry, Ingest, KeyEntry,
    PreparedQuery, Query, TableEntry,
};
use proto::{Clock, Error, Result, Rng, SqlState, boxed};
use results::Results;
use service::login::{DEFAULT_USER, Logins};
use service::{Cancels, Connector};
use session::{Access, Session};
use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

/// Sessions that are kept. The one that was not used for the longest time goes.
const SESSIONS_MAX: usize = 10_000;
/// After this time without a call a token is not known any more.
const SESSION_AGE_MAX: Duration = Duration::from_secs(24 * 3600);
const SWEEP_INTERVAL: Duration = Duration::from_secs(30);
/// Since its last call, when others want its seats.
const RESTING_AFTER: Duration = Duration::from_secs(1);

pub struct Flight {
    logins: Logins,
    front: Arc<dyn Connector>,
    cancels: Arc<Cancels>,
    rng: Arc<dyn Rng>,
    clock: Arc<dyn Clock>,
    /// SQL sessions at a time.
    seats: Arc<Semaphore>,
    sessions: Arc<Sessions>,
    results: Arc<Results>,
}

type Sessions = Mutex<HashMap<SessionKey, Arc<Session>>>;

/// How a call finds its session.
#[derive(Clone, PartialEq, Eq, Hash)]
enum SessionKey {
    Token(String),
    /// Of a client that sends its password, or no credentials, with every call. Other clients may send the same.
    Connection {
        number: u64,
        credentials: Option<Credentials>,
        database: Option<String>,
    },
}

impl SessionKey {
    fn of(caller: &Caller) -> SessionKey {
        match caller.credentials.clone() {
            Some(Credentials::Token(token)) => SessionKey::Token(token),
            credentials => {
                SessionKey::Connection { number: caller.connection, credentials, database: caller.database.clone() }
            }
        }
    }
}

/// Closes the conversations that rest in those sessions of a role which have had no call of late.
async fn close_resting(sessions: Weak<Sessions>, role: String, now: Duration) {
    let Some(sessions) = sessions.upgrade() else { return };
    let mut resting = Vec::new();
    for session in sessions.lock().values() {
        if session.user() == role && now.saturating_sub(session.used()) > RESTING_AFTER {
            resting.push(Arc::clone(session));
        }
    }
    for session in resting {
        session.close_resting().await;
    }
}

impl Flight {
    pub fn new(
        front: Arc<dyn Connector>,
        cancels: Arc<Cancels>,
        rng: Arc<dyn Rng>,
        clock: Arc<dyn Clock>,
        connections_max: usize,
    ) -> Flight {
        let seats = Arc::new(Semaphore::new(connections_max));
        let results = Arc::new(Results::new(Arc::clone(&clock)));
        let sessions = Arc::new(Sessions::default());
        let (known, own_clock) = (Arc::downgrade(&sessions), Arc::clone(&clock));
        cancels.close_resting_with(Arc::new(move |role: &str| {
            close_resting(Weak::clone(&known), role.to_owned(), own_clock.elapsed()).boxed()
        }));
        Flight { logins: Logins::default(), front, cancels, rng, clock, seats, sessions, results }
    }

    fn random(&self) -> String {
        let mut bytes = [[0; 16]; 2];
        self.rng.fill(bytes.as_flattened_mut());
        let [first, second] = bytes.map(u128::from_be_bytes);
        format!("{first:032x}{second:032x}")
    }

    /// Logs the caller in, and keeps its new session under `key`.
    async fn open(&self, caller: &Caller, key: SessionKey) -> Result<Arc<Session>> {
        let named = match &caller.credentials {
            Some(Credentials::Password { user, password }) => Some((user.clone(), password.clone())),
            _ => None,
        };
        let user = named.as_ref().map_or(DEFAULT_USER, |(user, _)| user).to_owned();
        let database = caller.database.clone().unwrap_or_else(|| user.clone());
        let password = named.map(|(_, password)| password);
        let login = self.logins.check(&*self.front, &user, password, &database, &caller.origin).await?;
        let access = Access {
            front: Arc::clone(&self.front),
            cancels: Arc::clone(&self.cancels),
            seats: Arc::clone(&self.seats),
            login,
            database,
            application: caller.application.clone(),
            origin: caller.origin.clone(),
            has_token: matches!(key, SessionKey::Token(_)),
        };
        let session = Arc::new(Session::new(access, self.clock.elapsed()));
        self.make_room();
        // Finds out whether there is such a database before the client believes that it is in.
        session.check().await?;
        let mut sessions = self.sessions.lock();
        let oldest =
            (sessions.len() >= SESSIONS_MAX).then(|| sessions.iter().min_by_key(|(_, session)| session.used()));
        if let Some(oldest) = oldest.flatten().map(|(key, _)| key.clone()) {
            sessions.remove(&oldest);
        }
        // Of a connection's first calls, which may come at the same time, one opens the session for all.
        Ok(Arc::clone(sessions.entry(key).or_insert(session)))
    }

    /// The session of a call.
    async fn session(&self, caller: &Caller) -> Result<Arc<Session>> {
        self.front.refresh().await?;
        let (key, now) = (SessionKey::of(caller), self.clock.elapsed());
        let known = self.sessions.lock().get(&key).cloned();
        let session = match (known, &key) {
            (Some(session), SessionKey::Connection { .. }) => session,
            (None, SessionKey::Connection { .. }) => self.open(caller, key.clone()).await?,
            (Some(session), SessionKey::Token(_)) if now.saturating_sub(session.used()) < SESSION_AGE_MAX => session,
            (_, SessionKey::Token(_)) => {
                let text = "this token is not known (any more): log in again";
                return Err(Error::new(SqlState::INVALID_AUTHORIZATION_SPECIFICATION, text));
            }
        };
        if let Err(error) = session.admit(&caller.origin) {
            // A call from the wrong place does not end the session of the rightful client.
            if session.is_revoked() {
                self.sessions.lock().remove(&key);
            }
            return Err(error);
        }
        session.touch(now);
        self.make_room();
        Ok(session)
    }

    /// Gives back what clients have left behind, again and again.
    #[boxed]
    pub async fn sweep(&self) {
        loop {
            tokio::time::sleep(SWEEP_INTERVAL).await;
            let now = self.clock.elapsed();
            self.results.forget_old(now);
            let mut sessions = self.sessions.lock();
            sessions.retain(|_, session| now.saturating_sub(session.used()) < SESSION_AGE_MAX);
            sessions.values().for_each(|session| session.sweep(now));
        }
    }

    /// Few clients say that they leave: when all seats are taken, those that rest are given up.
    fn make_room(&self) {
        if self.seats.available_permits() == 0 {
            let now = self.clock.elapsed();
            self.sessions.lock().values().for_each(|session| session.close_idle(now, RESTING_AFTER));
        }
    }

    /// Runs `work` to its end, whatever becomes of the caller; who has gone cancels it.
    async fn carried<T: Send + 'static>(
        &self,
        work: impl FnOnce(CancellationToken) -> futures::future::BoxFuture<'static, Result<T>>,
    ) -> Result<T> {
        let gone = CancellationToken::new();
        let guard = gone.clone().drop_guard();
        let done = tokio::spawn(proto::cost::Account::default().charging(work(gone))).await;
        guard.disarm();
        done.map_err(|_| Error::internal("a statement stopped on an internal error"))?
    }
}

#[async_trait]
impl FlightServer for Flight {
    async fn log_in(&self, caller: &Caller) -> Result<String> {
        let token = self.random();
        self.open(caller, SessionKey::Token(token.clone())).await?;
        Ok(token)
    }

    async fn admit(&self, caller: &Caller) -> Result<()> {
        self.session(caller).await.map(drop)
    }

    async fn log_out(&self, caller: &Caller) -> Result<()> {
        let key = SessionKey::of(caller);
        let session = self.sessions.lock().get(&key).cloned();
        let Some(session) = session else { return Ok(()) };
        session.admit(&caller.origin)?;
        // What it left open is rolled back when it is dropped.
        self.sessions.lock().remove(&key);
        session.close_resting().await;
        Ok(())
    }

    fn disconnected(&self, connection: u64) {
        self.sessions
            .lock()
            .retain(|key, _| !matches!(key, SessionKey::Connection { number, .. } if *number == connection));
    }

    async fn set_option(&self, caller: &Caller, name: &str, value: String) -> Result<()> {
        let session = self.session(caller).await?;
        if name == "catalog" {
            if value == session.database() {
                return Ok(());
            }
            session.check_token("a change of the database")?;
            let moved = Arc::new(session.in_database(value, self.clock.elapsed())?);
            moved.admit(&caller.origin)?;
            match moved.check().await {
                // The session that is replaced may hold the last place.
                Err(error) if error.code == SqlState::TOO_MANY_CONNECTIONS => {
                    session.close_resting().await;
                    moved.check().await?;
                }
                checked => checked?,
            }
            self.sessions.lock().insert(SessionKey::of(caller), moved);
            return Ok(());
        }
        let name = if name == "schema" { "search_path".to_owned() } else { quoted(name) };
        let sql = format!("SET {name} = '{}'", value.replace('\'', "''"));
        let query = Query::Text { sql, transaction: None };
        self.carried(move |gone| Box::pin(statement::update(session, query, None, gone))).await.map(drop)
    }

    async fn prepare(&self, caller: &Caller, sql: String, transaction: Option<Bytes>) -> Result<PreparedQuery> {
        let (session, handle) = (self.session(caller).await?, Bytes::from(self.random().into_bytes()));
        self.carried(move |gone| Box::pin(statement::prepare(session, handle, sql, transaction, gone))).await
    }

    async fn describe(&self, caller: &Caller, handle: &Bytes) -> Result<SchemaRef> {
        let statement = self.session(caller).await?.statement(handle)?;
        Ok(Arc::clone(&statement.columns))
    }

    async fn close_prepared(&self, caller: &Caller, handle: &Bytes) -> Result<()> {
        self.session(caller).await?.forget_statement(handle);
        Ok(())
    }

    async fn bind(&self, caller: &Caller, handle: &Bytes, rows: BatchStream) -> Result<()> {
        self.session(caller).await?.statement(handle)?.bind(rows).await
    }

    async fn run(&self, caller: &Caller, query: Query) -> Result<Answer> {
        let (session, results) = (self.session(caller).await?, Arc::clone(&self.results));
        let ticket = Bytes::from(self.random().into_bytes());
        self.carried(move |gone| Box::pin(statement::run(session, results, ticket, query, true, gone))).await
    }

    async fn run_and_read(&self, caller: &Caller, query: Query) -> Result<(SchemaRef, BatchStream)> {
        let (session, results) = (self.session(caller).await?, Arc::clone(&self.results));
        let ticket = Bytes::from(self.random().into_bytes());
        self.carried(move |gone| Box::pin(statement::run_and_read(session, results, ticket, query, gone))).await
    }

    async fn update(&self, caller: &Caller, query: Query, parameters: Option<BatchStream>) -> Result<u64> {
        let session = self.session(caller).await?;
        self.carried(move |gone| Box::pin(statement::update(session, query, parameters, gone))).await
    }

    async fn read(&self, caller: &Caller, ticket: &Bytes) -> Result<(SchemaRef, BatchStream)> {
        let session = self.session(caller).await?;
        self.results.read(session.role_oid(), ticket)
    }

    async fn cancel(&self, caller: &Caller, ticket: &Bytes) -> Result<bool> {
        let session = self.session(caller).await?;
        Ok(self.results.cancel(session.role_oid(), ticket))
    }

    async fn ingest(&self, caller: &Caller, target: Ingest, rows: BatchStream) -> Result<u64> {
        let (session, key) = (self.session(caller).await?, caller.idempotency_key.clone());
        self.carried(move |gone| Box::pin(ingest::run(session, target, rows, key, gone))).await
    }

    async fn begin(&self, caller: &Caller) -> Result<Bytes> {
        let (session, id) = (self.session(caller).await?, Bytes::from(self.random().into_bytes()));
        Ok(session.begin(id))
    }

    async fn end(&self, caller: &Caller, transaction: &Bytes, end: FlightEnd) -> Result<()> {
        let (session, id) = (self.session(caller).await?, transaction.clone());
        self.carried(move |gone| Box::pin(async move { session.end(&id, end, &gone).await })).await
    }

    async fn begin_savepoint(&self, caller: &Caller, transaction: &Bytes, name: String) -> Result<Bytes> {
        let (session, transaction) = (self.session(caller).await?, transaction.clone());
        // The transaction's length, the transaction, the name.
        let id = [&[transaction.len() as u8][..], &transaction, name.as_bytes()].concat();
        let sql = format!("SAVEPOINT {}", quoted(&name));
        let query = Query::Text { sql, transaction: Some(transaction) };
        self.carried(move |gone| Box::pin(statement::update(session, query, None, gone))).await?;
        Ok(id.into())
    }

    async fn end_savepoint(&self, caller: &Caller, savepoint: &Bytes, end: FlightEnd) -> Result<()> {
        let session = self.session(caller).await?;
        let unknown = || Error::new(SqlState::INVALID_SAVEPOINT_SPECIFICATION, "there is no such savepoint");
        let (length, rest) = savepoint.split_first().ok_or_else(unknown)?;
        let (transaction, name) = rest.split_at_checked(usize::from(*length)).ok_or_else(unknown)?;
        let name = quoted(std::str::from_utf8(name).map_err(|_| unknown())?);
        let sql = match end {
            FlightEnd::Keep => format!("RELEASE SAVEPOINT {name}"),
            FlightEnd::Undo => format!("ROLLBACK TO SAVEPOINT {name}"),
        };
        let query = Query::Text { sql, transaction: Some(Bytes::copy_from_slice(transaction)) };
        self.carried(move |gone| Box::pin(statement::update(session, query, None, gone))).await.map(drop)
    }

    async fn databases(&self, caller: &Caller) -> Result<(Vec<String>, String)> {
        let session = self.session(caller).await?;
        let database = session.database().to_owned();
        let names = self.carried(move |gone| Box::pin(metadata::databases(session, gone))).await?;
        Ok((names, database))
    }

    async fn schemas(&self, caller: &Caller) -> Result<Vec<String>> {
        let session = self.session(caller).await?;
        self.carried(move |gone| Box::pin(metadata::schemas(session, gone))).await
    }

    async fn tables(&self, caller: &Caller, with_columns: bool) -> Result<Vec<TableEntry>> {
        let session = self.session(caller).await?;
        self.carried(move |gone| Box::pin(metadata::tables(session, with_columns, gone))).await
    }

    async fn foreign_keys(&self, caller: &Caller) -> Result<Vec<ForeignKeyEntry>> {
        let session = self.session(caller).await?;
        self.carried(move |gone| Box::pin(metadata::foreign_keys(session, gone))).await
    }

    async fn primary_key(&self, caller: &Caller, schema: Option<&str>, table: &str) -> Result<Vec<KeyEntry>> {
        let (session, schema, table) = (self.session(caller).await?, schema.map(str::to_owned), table.to_owned());
        self.carried(move |gone| Box::pin(metadata::primary_key(session, schema, table, gone))).await
    }
}
