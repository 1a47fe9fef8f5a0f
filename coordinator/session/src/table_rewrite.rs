//! A table whose rows are written again, in one transaction: into the chunks of a hypertable, with a column of another type,
//! or out of the query of a materialized view.

use super::Session;
use super::query;
use super::write::RowCoercion;
use binder::BoundQuery;
use catalog::CatalogChange;
use cluster::txn::locks::Mode;
use engine::TableDef;
use engine::plan::Bindable;
use futures::StreamExt;
use proto::{ColumnId, Error, Result};
use std::sync::Arc;
use tree::{Builder, Column, Expr, FromItem, RelationName, Stored, StoredColumn};

/// The value of a definition for a `row` of its table.
///
/// # Errors
/// As [`Stored::over`].
pub(super) fn value_for(stored: &Stored, table: &TableDef, row: &[Column]) -> Result<Expr> {
    stored.over(&|read: StoredColumn| {
        let at = table.columns.iter().position(|column| column.id == read.id);
        row[at.expect("a definition reads the columns of its table")].read()
    })
}

impl Session {
    /// `values` compute some columns anew from the row as it is; `changes` make the table another. Nobody else writes to it
    /// meanwhile; readers see it as it was until the transaction commits.
    ///
    /// # Errors
    /// Of the rows, as of an INSERT: `23502` for one without a time; `53200` when they are more than a transaction may have.
    pub(crate) async fn rewrite_table(
        &mut self,
        table: &TableDef,
        values: &[(ColumnId, Stored)],
        changes: Vec<CatalogChange>,
    ) -> Result<()> {
        let mut builder = Builder::default();
        let row =
            table.columns.iter().map(|column| builder.column(&column.name, column.ty.clone())).collect::<Vec<_>>();
        let new =
            table.columns.iter().zip(&row).map(|(column, old)| match values.iter().find(|(id, _)| *id == column.id) {
                Some((_, stored)) => value_for(stored, table, &row),
                None => Ok(old.read()),
            });
        let new = new.collect::<Result<_>>()?;
        let query =
            builder.select(new, Some(FromItem::relation(&table.name, RelationName::unchecked(table.id), row)), None);
        self.refill_table(table, Arc::new(BoundQuery::of(query)), changes).await.map(drop)
    }

    /// Puts the rows of a query in the place of those that the table has. Returns how many there are.
    ///
    /// # Errors
    /// As above.
    pub(crate) async fn refill_table(
        &mut self,
        table: &TableDef,
        query: Arc<dyn Bindable>,
        changes: Vec<CatalogChange>,
    ) -> Result<u64> {
        self.exclude_writers(table, Mode::AccessExclusive).await?;
        let would_lose = |aggregate: &Arc<engine::continuous::ContinuousDef>| {
            aggregate.materialized_only
                || !aggregate.coverage.archived.is_empty()
                || aggregate.coverage.kept_from.is_some()
        };
        if self.catalog().await.aggregates_over(table.id).any(would_lose) {
            return Err(Error::unsupported(
                "rewriting a hypertable whose continuous aggregates have seen retention or are materialized only",
            ));
        }
        // It knows the chunks there are now, whose files stay until nobody reads them.
        let plan = query::prepare_bindable(self, query, &Vec::new()).await?;
        let (_, mut rows) = query::rows(self, &plan, &[]).await?;
        self.change(CatalogChange::Truncate(table.id)).await?;
        for change in changes {
            self.change(change).await?;
        }
        let catalog = self.catalog().await;
        let hypertable = catalog.table_by_id(table.id).ok_or_else(|| Error::internal("the table was there"))?;
        let (coercion, transaction) = (RowCoercion::new(hypertable, self.times()?), self.transaction());
        let mut count = 0;
        while let Some(batch) = rows.next().await {
            count += transaction.lock().await.write(hypertable, coercion.fit(&batch?)?).await?;
        }
        transaction.lock().await.flush().await?;
        Ok(count)
    }
}
