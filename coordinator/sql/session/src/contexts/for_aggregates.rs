//! The session's answers to what the upkeep of continuous aggregates asks of it.

use crate::routines::call_by_name;
use crate::session::Session;
use crate::state::SharedTransaction;
use catalog::{CatalogChange, CatalogState};
use cluster::locks::Mode;
use continuous::{Cause, Commits, Refresh};
use ddl::Context;
use definitions::TableDef;
use futures::future::BoxFuture;
use gateway::Cluster;
use planner::{Bindable, Engine, QueryContext};
use proto::{Error, Result, SqlState, TableId, TimeRanges};
use service::{Notice, RowStream};
use std::sync::Arc;
use std::time::Duration;

impl continuous::Host for Session {
    fn cluster(&self) -> &Arc<Cluster> {
        &self.txn.cluster
    }

    fn engine(&self) -> &Engine {
        &self.server.engine
    }

    fn notice(&mut self, notice: Notice) {
        Context::notice(self, notice);
    }

    fn transaction(&mut self) -> SharedTransaction {
        Context::transaction(self)
    }

    fn catalog(&mut self) -> BoxFuture<'_, Arc<CatalogState>> {
        Context::catalog(self)
    }

    fn change(&mut self, change: CatalogChange) -> BoxFuture<'_, Result<()>> {
        Box::pin((self as &mut dyn Context).change(change))
    }

    fn lock<'a>(&'a mut self, locks: &'a [(TableId, Mode)]) -> BoxFuture<'a, Result<()>> {
        Context::lock(self, locks)
    }

    fn lock_tables<'a>(&'a mut self, tables: &'a [&'a TableDef], mode: Mode) -> BoxFuture<'a, Result<()>> {
        Context::lock_tables(self, tables, mode)
    }

    fn lock_with_backoff(&mut self, table: TableId, mode: Mode, patience: Duration) -> BoxFuture<'_, Result<()>> {
        Box::pin(self.txn.lock_with_backoff(table, mode, patience))
    }

    fn look_anew(&mut self) -> BoxFuture<'_, Result<()>> {
        Context::look_anew(self)
    }

    fn query_context(&mut self) -> BoxFuture<'_, Result<QueryContext>> {
        Context::query_context(self)
    }

    fn rows(&mut self, query: Arc<dyn Bindable>) -> BoxFuture<'_, Result<RowStream>> {
        Context::rows(self, query)
    }

    fn rows_as<'a>(&'a mut self, query: Arc<dyn Bindable>, owner: &'a str) -> BoxFuture<'a, Result<RowStream>> {
        Context::rows_as(self, query, owner)
    }

    fn insert<'a>(&'a mut self, table: &'a TableDef, rows: RowStream) -> BoxFuture<'a, Result<u64>> {
        Context::insert(self, table, rows)
    }

    fn now_of<'a>(&'a mut self, table: &'a TableDef) -> BoxFuture<'a, Result<i64>> {
        Box::pin(async move {
            if !table.time_column().is_some_and(|(_, time)| time.ty.is_integer()) {
                return Ok(self.txn.block.now_us);
            }
            let function = table.hypertable.as_ref().and_then(|own| own.integer_now.as_ref());
            let function =
                function.ok_or_else(|| Error::new(SqlState::UNDEFINED_FUNCTION, "integer_now function not set"))?;
            let invoker = self.nesting.enter_owner(&mut self.txn, &table.owner).await?;
            let columns = Box::pin(call_by_name(self, function, Vec::new())).await;
            self.nesting.leave_owner(&mut self.txn, invoker);
            let now =
                columns?.first().and_then(|values| definitions::continuous::times_of(values).ok()?.iter().next()?);
            now.ok_or_else(|| {
                Error::new(SqlState::INVALID_PARAMETER_VALUE, "the integer_now function returned no time")
            })
        })
    }

    fn refresh(&mut self, view: TableId, window: TimeRanges, commits: Commits) -> BoxFuture<'_, Result<()>> {
        Box::pin(self.refresh_aggregate(Refresh::new(view, window, Cause::Upkeep), commits))
    }
}
