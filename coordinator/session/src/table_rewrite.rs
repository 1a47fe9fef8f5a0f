//! Fills a table with the rows of a query on behalf of DDL.

use super::{Session, query};
use catalog::CatalogChange;
use cluster::ingest::ScatteredRows;
use cluster::txn::locks::Mode;
use definitions::TableDef;
use futures::StreamExt;
use planner::Bindable;
use proto::{Error, Result};
use std::sync::Arc;
use write::RowCoercion;

impl Session {
    /// Puts the rows of a query in the place of those that the table has. Returns how many there are.
    ///
    /// # Errors
    /// Of the rows, as of an INSERT.
    pub(crate) async fn refill_table(
        &mut self,
        table: &TableDef,
        query: Arc<dyn Bindable>,
        changes: Vec<CatalogChange>,
    ) -> Result<u64> {
        self.exclude_writers(table, Mode::AccessExclusive).await?;
        let would_lose = |aggregate: &Arc<definitions::continuous::ContinuousDef>| {
            aggregate.materialized_only
                || !aggregate.coverage.archived.is_empty()
                || aggregate.coverage.kept_from.is_some()
        };
        if self.catalog().await.aggregates_over(table.id).any(would_lose) {
            return Err(Error::unsupported(
                "rewriting a hypertable whose continuous aggregates have seen retention or are materialized only",
            )
            .hint("Create a new hypertable with the definition that you need, and fill it with INSERT … SELECT."));
        }
        // It knows the chunks there are now, whose files stay until nobody reads them.
        let plan = query::prepare_bindable(self, query, &Vec::new()).await?;
        let (_, rows) = query::rows(self, &plan, &[]).await?;
        self.change(CatalogChange::Truncate(table.id)).await?;
        for change in changes {
            self.change(change).await?;
        }
        let catalog = self.catalog().await;
        let hypertable = catalog.table_by_id(table.id).ok_or_else(|| Error::internal("the table was there"))?;
        let count = self.store_rows(hypertable, rows).await?;
        self.transaction().lock().await.flush().await?;
        Ok(count)
    }

    /// Returns how many there are.
    pub(crate) async fn store_rows(&mut self, table: &TableDef, rows: service::RowStream) -> Result<u64> {
        let (coercion, transaction) = (RowCoercion::new(table, self.times()?), self.transaction());
        let (mut rows, mut count) = (ScatteredRows::new(table).gather(rows), 0);
        while let Some(batch) = rows.next().await {
            count += transaction.lock().await.write(table, coercion.fit(&batch?)?).await?;
        }
        Ok(count)
    }
}
