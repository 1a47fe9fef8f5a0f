//! What the upkeep of aggregates asks of the session that runs it.

use catalog::{CatalogChange, CatalogState, ChunkKey};
use cluster::locks::Mode;
use definitions::TableDef;
use definitions::continuous::ContinuousDef;
use futures::future::BoxFuture;
use gateway::{Cluster, Transaction};
use planner::{Bindable, Engine, QueryContext};
use proto::{Result, TableId, TimeRanges, boxed};
use service::{Notice, RowStream};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;

/// The session. Queries and writes run in its transaction, and fail as those of a client do.
pub trait Host: Send + 'static {
    fn cluster(&self) -> &Arc<Cluster>;

    fn engine(&self) -> &Engine;

    fn notice(&mut self, notice: Notice);

    /// The open transaction, which begins now if there is none.
    fn transaction(&mut self) -> Arc<Mutex<Transaction>>;

    /// The catalog as the transaction sees it.
    fn catalog(&mut self) -> BoxFuture<'_, Arc<CatalogState>>;

    /// Adds a change to the transaction, under the locks that it needs.
    fn change(&mut self, change: CatalogChange) -> BoxFuture<'_, Result<()>>;

    /// Locks relations in this order until the transaction ends. The snapshot stays.
    fn lock<'a>(&'a mut self, locks: &'a [(TableId, Mode)]) -> BoxFuture<'a, Result<()>>;

    /// Locks the tables until the transaction ends. At READ COMMITTED it then takes a new snapshot.
    fn lock_tables<'a>(&'a mut self, tables: &'a [&'a TableDef], mode: Mode) -> BoxFuture<'a, Result<()>>;

    /// Locks one table. Others queue behind the request for at most `patience`, and then pass it for a while.
    fn lock_with_backoff(&mut self, table: TableId, mode: Mode, patience: Duration) -> BoxFuture<'_, Result<()>>;

    /// Takes a new snapshot and catalog after a lock, if the isolation level allows that.
    fn look_anew(&mut self) -> BoxFuture<'_, Result<()>>;

    /// The relations, settings and snapshot with which the engine plans.
    fn query_context(&mut self) -> BoxFuture<'_, Result<QueryContext>>;

    fn rows(&mut self, query: Arc<dyn Bindable>) -> BoxFuture<'_, Result<RowStream>>;

    /// As `rows`. The functions that the query calls run as the role `owner`.
    fn rows_as<'a>(&'a mut self, query: Arc<dyn Bindable>, owner: &'a str) -> BoxFuture<'a, Result<RowStream>>;

    /// Stores the rows, and returns their number. No trigger or policy applies.
    fn insert<'a>(&'a mut self, table: &'a TableDef, rows: RowStream) -> BoxFuture<'a, Result<u64>>;

    /// The present in the units of the table's time column. An integer column has a function for that, which runs as the table's owner.
    fn now_of<'a>(&'a mut self, table: &'a TableDef) -> BoxFuture<'a, Result<i64>>;

    /// Refreshes the window for the sake of other work. Each step has a new snapshot, and runs again if it loses a node.
    fn refresh(&mut self, view: TableId, window: TimeRanges, commits: Commits) -> BoxFuture<'_, Result<()>>;
}

/// Whether long work may commit what it has done so far.
#[derive(Clone, Copy, PartialEq)]
pub enum Commits {
    AsItGoes,
    Never,
}

/// Creates or replaces the aggregate and the definition of its table.
///
/// # Errors
/// `40001` if another transaction has changed the aggregate or has dropped chunks of its hypertable.
#[boxed]
pub async fn put(session: &mut dyn Host, aggregate: ContinuousDef, partials: TableDef) -> Result<()> {
    let chunks = session.catalog().await.chunks(aggregate.hypertable).iter().map(|chunk| ChunkKey::of(chunk)).collect();
    session.change(CatalogChange::PutAggregate { aggregate: Box::new(aggregate), partials, chunks }).await
}
