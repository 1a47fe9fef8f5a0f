//! Arrow Flight SQL as those see it who answer it: log in, prepare, run, read, write. `wire::serve_flight` has the protocol;
//! whoever implements [`FlightServer`] knows SQL and no gRPC.

use crate::Origin;
use crate::Result;
use arrow::array::RecordBatch;
use arrow::datatypes::{Schema, SchemaRef};
use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::BoxStream;

pub type BatchStream = BoxStream<'static, Result<RecordBatch>>;

/// Who calls, as the headers of the call say it.
#[derive(Clone, Default)]
pub struct Caller {
    pub credentials: Option<Credentials>,
    /// Header `database`.
    pub database: Option<String>,
    /// Header `seriatim-idempotency-key`.
    pub idempotency_key: Option<String>,
    /// The client's program.
    pub application: String,
    pub origin: Origin,
    /// The number of the connection that the call came over. No two connections of a server have the same.
    pub connection: u64,
}

#[derive(Clone, PartialEq, Eq, Hash)]
pub enum Credentials {
    Password {
        user: String,
        password: String,
    },
    /// What [`FlightServer::log_in`] gave.
    Token(String),
}

/// What is to run.
#[derive(Debug, Clone)]
pub enum Query {
    Text {
        sql: String,
        /// What [`FlightServer::begin`] gave; `None`: a transaction of its own.
        transaction: Option<Bytes>,
    },
    /// What [`FlightServer::prepare`] gave.
    Prepared(Bytes),
}

#[derive(Debug)]
pub struct PreparedQuery {
    pub handle: Bytes,
    pub parameters: SchemaRef,
    /// Empty for a statement without rows.
    pub columns: SchemaRef,
}

#[derive(Debug)]
pub struct Answer {
    pub columns: SchemaRef,
    /// Together they have all rows; empty when there are none to be had.
    pub parts: Vec<Part>,
    /// Known when the statement has come to its end.
    pub rows_count: Option<u64>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Part {
    /// For [`FlightServer::read`].
    pub ticket: Bytes,
    /// The data node, as `host:port`, where [`TicketServer::redeem`] gives the same rows.
    pub node: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ingest {
    /// The table's database; `None`: the session's.
    pub catalog: Option<String>,
    pub schema: Option<String>,
    pub table: String,
    pub mode: IngestMode,
    pub transaction: Option<Bytes>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IngestMode {
    /// The table must exist.
    Append,
    /// It must not.
    Create,
    CreateOrAppend,
    /// One that exists is dropped first.
    Replace,
}

#[derive(Debug)]
pub struct TableEntry {
    pub schema: String,
    pub name: String,
    /// `TABLE`, `VIEW` or `MATERIALIZED VIEW`.
    pub kind: &'static str,
    /// Where they were asked for.
    pub columns: Schema,
}

/// A column of a key.
#[derive(Debug)]
pub struct KeyEntry {
    pub schema: String,
    pub table: String,
    pub column: String,
    /// From 1.
    pub place: i32,
    pub key: String,
}

/// A column of a foreign key.
#[derive(Debug)]
pub struct ForeignKeyEntry {
    pub referencing: KeyEntry,
    /// The column that it refers to, with the name of the unique key there and the same place.
    pub referenced: KeyEntry,
    pub on_update: KeyAction,
    pub on_delete: KeyAction,
}

/// What happens to the rows that refer to a changed one, with Flight SQL's numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyAction {
    Cascade = 0,
    Restrict = 1,
    SetNull = 2,
    NoAction = 3,
    SetDefault = 4,
}

/// How a transaction or a savepoint ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FlightEnd {
    /// Commit, or release.
    Keep,
    /// Roll back.
    Undo,
}

/// Errors of all calls: `28000` and `28P01` for who may not come in, else those of SQL. A call that is dropped is cancelled;
/// what cannot be interrupted runs to its end all the same.
#[async_trait]
pub trait FlightServer: Send + Sync + 'static {
    /// Checks the password, and gives a token for later calls.
    async fn log_in(&self, caller: &Caller) -> Result<String>;

    /// Whether the caller may call at all.
    async fn admit(&self, caller: &Caller) -> Result<()>;

    /// Ends the caller's session, and rolls back what it left open.
    async fn log_out(&self, caller: &Caller) -> Result<()>;

    /// A connection has closed: ends the sessions of those who called over it without a token.
    fn disconnected(&self, connection: u64);

    /// `catalog` is the database, `schema` the first of the search path, all others are settings.
    async fn set_option(&self, caller: &Caller, name: &str, value: String) -> Result<()>;

    async fn prepare(&self, caller: &Caller, sql: String, transaction: Option<Bytes>) -> Result<PreparedQuery>;

    /// The columns of a prepared statement.
    async fn describe(&self, caller: &Caller, handle: &Bytes) -> Result<SchemaRef>;

    async fn close_prepared(&self, caller: &Caller, handle: &Bytes) -> Result<()>;

    /// Parameters for the next runs: each row is a run.
    async fn bind(&self, caller: &Caller, handle: &Bytes, rows: BatchStream) -> Result<()>;

    /// Runs a statement once. A statement that changes something has done so on return.
    async fn run(&self, caller: &Caller, query: Query) -> Result<Answer>;

    /// As `run` and then `read`. All rows come from this server, and none are kept.
    async fn run_and_read(&self, caller: &Caller, query: Query) -> Result<(SchemaRef, BatchStream)>;

    /// Runs a statement for its effect, once for each row of parameters, all in one transaction. The number of rows changed.
    async fn update(&self, caller: &Caller, query: Query, parameters: Option<BatchStream>) -> Result<u64>;

    /// The rows of a ticket. Small results can be read again for a while, others once.
    async fn read(&self, caller: &Caller, ticket: &Bytes) -> Result<(SchemaRef, BatchStream)>;

    /// Whether there was something to cancel.
    async fn cancel(&self, caller: &Caller, ticket: &Bytes) -> Result<bool>;

    /// Writes columns into a table, in one transaction. The number of rows.
    async fn ingest(&self, caller: &Caller, target: Ingest, rows: BatchStream) -> Result<u64>;

    async fn begin(&self, caller: &Caller) -> Result<Bytes>;

    async fn end(&self, caller: &Caller, transaction: &Bytes, end: FlightEnd) -> Result<()>;

    async fn begin_savepoint(&self, caller: &Caller, transaction: &Bytes, name: String) -> Result<Bytes>;

    async fn end_savepoint(&self, caller: &Caller, savepoint: &Bytes, end: FlightEnd) -> Result<()>;

    /// Databases, and which one the session is in.
    async fn databases(&self, caller: &Caller) -> Result<(Vec<String>, String)>;

    async fn schemas(&self, caller: &Caller) -> Result<Vec<String>>;

    /// All of the session's database, whether or not the caller may read them.
    async fn tables(&self, caller: &Caller, with_columns: bool) -> Result<Vec<TableEntry>>;

    async fn primary_key(&self, caller: &Caller, schema: Option<&str>, table: &str) -> Result<Vec<KeyEntry>>;

    /// All of the session's database.
    async fn foreign_keys(&self, caller: &Caller) -> Result<Vec<ForeignKeyEntry>>;
}

/// A data node as clients see it who were given tickets for it. It knows no roles: whoever has a ticket has its rows.
#[async_trait]
pub trait TicketServer: Send + Sync + 'static {
    /// # Errors
    /// `34000` for a ticket that is not known, or not any more.
    async fn redeem(&self, ticket: &Bytes) -> Result<(SchemaRef, BatchStream)>;
}
