//! Arrow Flight SQL over `service`: what `proto::wire::serve_flight` unpacked is run by the same conversations as queries of
//! PostgreSQL clients.
//!
//! A client has a token, and behind it a `session::Session`: its role and database, its transactions, and conversations for
//! calls that run at the same time. A statement is run when its `FlightInfo` is asked for, once; its rows wait in `results`
//! until they are read. Small results are complete by then, so a function with effects has had them whether or not anybody
//! reads on.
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
mod statement;

use crate::frontend::quoted;
use crate::service::login::{DEFAULT_USER, Logins};
use crate::service::{Cancels, Frontdoor};
use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use proto::flight::{
    Answer, BatchStream, Caller, Credentials, FlightEnd, FlightServer, Ingest, KeyEntry, PreparedQuery, Query,
    TableEntry,
};
use proto::{Clock, Error, Result, Rng, SqlState};
use results::Results;
use session::{Access, Session};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

/// Tokens that are known. The one that was not used for the longest time goes.
const SESSIONS_MAX: usize = 10_000;
/// After this time without a call a token is not known any more.
const SESSION_AGE_MAX: Duration = Duration::from_secs(24 * 3600);
const SWEEP_INTERVAL: Duration = Duration::from_secs(30);
/// Since its last call, when others want its seats.
const RESTING_AFTER: Duration = Duration::from_secs(1);

pub struct Flight {
    logins: Logins,
    front: Arc<dyn Frontdoor>,
    cancels: Arc<Cancels>,
    rng: Arc<dyn Rng>,
    clock: Arc<dyn Clock>,
    /// Conversations at a time.
    seats: Arc<Semaphore>,
    sessions: Mutex<HashMap<String, Arc<Session>>>,
    /// Tokens of callers that send their password with every call.
    by_password: Mutex<HashMap<(Credentials, Option<String>), String>>,
    results: Arc<Results>,
}

impl Flight {
    pub fn new(
        front: Arc<dyn Frontdoor>,
        cancels: Arc<Cancels>,
        rng: Arc<dyn Rng>,
        clock: Arc<dyn Clock>,
        connections_max: usize,
    ) -> Flight {
        let seats = Arc::new(Semaphore::new(connections_max));
        let results = Arc::new(Results::new(Arc::clone(&clock)));
        let (sessions, by_password) = (Mutex::default(), Mutex::default());
        Flight { logins: Logins::default(), front, cancels, rng, clock, seats, sessions, by_password, results }
    }

    fn random(&self) -> String {
        let mut bytes = [0; 32];
        self.rng.fill(&mut bytes);
        bytes.iter().map(|byte| format!("{byte:02x}")).collect()
    }

    /// Lets a role in that has proved who it is.
    async fn open(&self, caller: &Caller) -> Result<String> {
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
        };
        let session = Arc::new(Session::new(access, self.clock.elapsed()));
        self.make_room();
        // Finds out whether there is such a database before the client believes that it is in.
        session.check().await?;
        let token = self.random();
        let mut sessions = self.sessions.lock();
        let oldest =
            (sessions.len() >= SESSIONS_MAX).then(|| sessions.iter().min_by_key(|(_, session)| session.used()));
        if let Some(oldest) = oldest.flatten().map(|(token, _)| token.clone()) {
            sessions.remove(&oldest);
        }
        sessions.insert(token.clone(), session);
        Ok(token)
    }

    /// The session of a call.
    async fn session(&self, caller: &Caller) -> Result<Arc<Session>> {
        let token = match &caller.credentials {
            Some(Credentials::Token(token)) => token.clone(),
            other => {
                let anyone = || Credentials::Password { user: DEFAULT_USER.to_owned(), password: String::new() };
                let key = (other.clone().unwrap_or_else(anyone), caller.database.clone());
                let known = self.by_password.lock().get(&key).cloned();
                match known.filter(|token| self.sessions.lock().contains_key(token)) {
                    Some(token) => token,
                    None => {
                        let token = self.open(caller).await?;
                        let mut by_password = self.by_password.lock();
                        let sessions = self.sessions.lock();
                        by_password.retain(|_, token| sessions.contains_key(token));
                        by_password.insert(key, token.clone());
                        token
                    }
                }
            }
        };
        let now = self.clock.elapsed();
        let session = self.sessions.lock().get(&token).cloned();
        let session = session.filter(|session| now.saturating_sub(session.used()) < SESSION_AGE_MAX);
        let unknown =
            || Error::new(SqlState::INVALID_AUTHORIZATION, "this token is not known (any more): log in again");
        let session = session.ok_or_else(unknown)?;
        if let Err(error) = session.admit(&caller.origin) {
            // A call from the wrong place does not end the session of the rightful client.
            if session.is_revoked() {
                self.sessions.lock().remove(&token);
            }
            return Err(error);
        }
        session.touch(now);
        self.make_room();
        Ok(session)
    }

    /// Gives back what clients have left behind, again and again.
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
        let done = tokio::spawn(work(gone)).await;
        guard.disarm();
        done.map_err(|_| Error::internal("a statement stopped on an internal error"))?
    }
}

#[async_trait]
impl FlightServer for Flight {
    async fn log_in(&self, caller: &Caller) -> Result<String> {
        self.open(caller).await
    }

    async fn admit(&self, caller: &Caller) -> Result<()> {
        self.session(caller).await.map(drop)
    }

    async fn log_out(&self, caller: &Caller) -> Result<()> {
        if let Some(Credentials::Token(token)) = &caller.credentials {
            let session = self.sessions.lock().get(token).cloned();
            session.map_or(Ok(()), |session| session.admit(&caller.origin))?;
            // What it left open is rolled back when it is dropped.
            self.sessions.lock().remove(token);
        }
        Ok(())
    }

    async fn set_option(&self, caller: &Caller, name: &str, value: String) -> Result<()> {
        let session = self.session(caller).await?;
        if name == "catalog" {
            let Some(Credentials::Token(token)) = &caller.credentials else {
                return Err(Error::unsupported("another database without a token"));
            };
            let moved = Arc::new(session.in_database(value, self.clock.elapsed()));
            moved.admit(&caller.origin)?;
            moved.check().await?;
            self.sessions.lock().insert(token.clone(), moved);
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
        self.carried(move |gone| Box::pin(statement::run(session, results, ticket, query, gone))).await
    }

    async fn update(&self, caller: &Caller, query: Query, parameters: Option<BatchStream>) -> Result<u64> {
        let session = self.session(caller).await?;
        self.carried(move |gone| Box::pin(statement::update(session, query, parameters, gone))).await
    }

    async fn read(&self, caller: &Caller, ticket: &Bytes) -> Result<(arrow::datatypes::SchemaRef, BatchStream)> {
        let session = self.session(caller).await?;
        self.results.read(&session, ticket)
    }

    async fn cancel(&self, caller: &Caller, ticket: &Bytes) -> Result<bool> {
        let session = self.session(caller).await?;
        Ok(self.results.cancel(&session, ticket))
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
        let unknown = || Error::new(SqlState::new("3B001"), "there is no such savepoint");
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

    async fn primary_key(&self, caller: &Caller, schema: Option<&str>, table: &str) -> Result<Vec<KeyEntry>> {
        let (session, schema, table) = (self.session(caller).await?, schema.map(str::to_owned), table.to_owned());
        self.carried(move |gone| Box::pin(metadata::primary_key(session, schema, table, gone))).await
    }
}
