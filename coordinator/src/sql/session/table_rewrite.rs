//! A table whose rows are written again, in one transaction: into the chunks of a hypertable, with a column of another type,
//! or out of the query of a materialized view.

use super::Session;
use super::parse::{Command, parse};
use super::query;
use super::relations::unchecked_name;
use super::write::{RowCoercion, quoted};
use catalog::CatalogChange;
use cluster::txn::locks::Mode;
use engine::TableDef;
use futures::StreamExt;
use proto::{Error, Result};
use sqlparser::ast::Statement;

impl Session {
    /// `items`: what each column has afterwards, as SQL over those it has now; `changes`: what makes the table another. Nobody
    /// else writes to it meanwhile; readers see it as it was until the transaction commits.
    ///
    /// # Errors
    /// Of the rows, as of an INSERT: `23502` for one without a time; `53200` when they are more than a transaction may have.
    pub(crate) async fn rewrite_table(
        &mut self,
        table: &TableDef,
        items: &str,
        changes: Vec<CatalogChange>,
    ) -> Result<()> {
        let sql = format!("SELECT {items} FROM {} AS {}", unchecked_name(table.id), quoted(&table.name));
        let Some(Command::Sql(statement)) = parse(&sql)?.pop().map(|parsed| parsed.command) else {
            return Err(Error::internal("a SELECT reads back as a statement"));
        };
        self.refill_table(table, &statement, changes).await.map(drop)
    }

    /// Puts the rows of a query in the place of those that the table has. Returns how many there are.
    ///
    /// # Errors
    /// As above.
    pub(crate) async fn refill_table(
        &mut self,
        table: &TableDef,
        statement: &Statement,
        changes: Vec<CatalogChange>,
    ) -> Result<u64> {
        self.exclude_writers(table, Mode::AccessExclusive).await?;
        let would_lose = |aggregate: &std::sync::Arc<engine::continuous::ContinuousDef>| {
            aggregate.materialized_only
                || !aggregate.coverage.archived.is_empty()
                || aggregate.coverage.kept_from.is_some()
        };
        if self.catalog().await.aggregates_over(table.id).any(would_lose) {
            return Err(Error::unsupported(
                "rewriting a hypertable whose continuous aggregates have seen retention or are materialized only",
            ));
        }
        let reading = table.query.as_ref().and_then(|query| query.reading.as_ref());
        // It knows the chunks there are now, whose files stay until nobody reads them.
        let plan = query::prepare_as(self, statement, reading).await?;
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
