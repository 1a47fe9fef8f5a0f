//! What the front ends of agents need of a session beyond SQL. A point is a row that is known by its series and its time.

use crate::{OutputColumn, RowStream};
use arrow::array::ArrayRef;
use futures::future::BoxFuture;
use proto::Result;

/// Each call runs in the session's transaction, as a statement does. The server has picked these tables by name, so each is
/// used only if the role trusts its owner.
pub trait PointTables: Send {
    /// The names of a relation's columns, or none if it is no table or a stranger's. Every role may know them.
    fn column_names<'a>(&'a mut self, schema: &'a str, table: &'a str) -> BoxFuture<'a, Result<Vec<String>>>;

    /// For each table, the columns that can be written. Such tables stay locked for writing until the transaction ends. The others
    /// get the error of `check_owner` or of a COPY, or `42809` if they are no tables.
    ///
    /// # Errors
    /// Those of waiting for a lock; `25006` or `55000` if nothing may be written.
    fn writable_columns<'a>(
        &'a mut self,
        schema: &'a str,
        tables: &'a [&'a str],
    ) -> BoxFuture<'a, Result<Vec<Result<Vec<OutputColumn>>>>>;

    /// Comes before a statement of our own that writes to the table.
    ///
    /// # Errors
    /// `42501` if the table exists, and the role does not trust its owner.
    fn check_owner<'a>(&'a mut self, schema: &'a str, table: &'a str) -> BoxFuture<'a, Result<()>>;

    /// Whether the schema exists, and has an owner that the role trusts with its points.
    fn is_trusted_schema<'a>(&'a mut self, schema: &'a str) -> BoxFuture<'a, Result<bool>>;

    /// Nothing keeps tenants apart within a database, so it has at most one. If it has none yet, a transaction that `writes` makes
    /// it this one's.
    ///
    /// # Errors
    /// `42501` if the database belongs to another tenant.
    fn admit_tenant<'a>(&'a mut self, tenant: &'a str, writes: bool) -> BoxFuture<'a, Result<()>>;

    /// Comes before an `ALTER TABLE` of our own that only adds nullable columns. It then waits for other DDL, but not for writers
    /// or a dump, so that one new field cannot stop all agents.
    fn begin_adding_columns(&mut self) -> BoxFuture<'_, Result<()>>;

    /// As `SqlSession::ingest` into all tables at once. Where a table and the role's privileges allow it, a row replaces the stored
    /// row with its key, and keeps the stored value wherever it has none. Returns the positions of the tables that it has left out.
    ///
    /// # Errors
    /// `23505` for a row that it has not replaced. `ON CONFLICT` may still do that.
    fn write_points<'a>(
        &'a mut self,
        schema: &'a str,
        tables: &'a [Points],
        known: KnownPoints,
    ) -> BoxFuture<'a, Result<Vec<usize>>>;

    /// The limit of the login role. `None` if it may add any number of series.
    fn new_series_per_hour(&mut self) -> Option<u32>;

    /// The distinct series of a table, in one column of texts. It takes only the privilege to insert, so the result must not be
    /// shown to the client.
    ///
    /// # Errors
    /// Those of a COPY into the table, and of the nodes.
    fn stored_series(&mut self, wanted: SeriesQuery) -> BoxFuture<'_, Result<RowStream>>;
}

/// What the caller expects of points that are stored already. It decides which tables with a key are left to its `ON CONFLICT`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum KnownPoints {
    /// No table is left out.
    Unlikely,
    /// Tables are left out if their nodes cannot replace rows.
    Likely,
    /// All are left out, because the nodes have failed to replace a row.
    NotReplaced,
}

/// Rows for one table, no two of them with the same key.
pub struct Points {
    pub table: String,
    /// Each array holds numbers, times, booleans, `Utf8` or `Binary`.
    pub columns: Vec<(OutputColumn, ArrayRef)>,
    /// Those of the columns that identify a point.
    pub key: Vec<&'static str>,
    /// A column of `jsonb` that the server itself has printed in the stored form. It is not parsed again.
    pub normalized: Option<&'static str>,
}

pub struct SeriesQuery {
    pub schema: String,
    pub table: String,
    pub series_column: &'static str,
    pub time_column: &'static str,
    /// Earlier rows do not count.
    pub since_us: i64,
    /// `None` asks for all series.
    pub among: Option<Vec<String>>,
}
