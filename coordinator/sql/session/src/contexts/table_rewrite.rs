//! Fills a table with the rows of a query on behalf of DDL.

use crate::query;
use crate::session::Session;
use crate::state::TransactionState;
use catalog::{CatalogChange, Gate};
use cluster::locks::Mode;
use continuous::{Partials, finished};
use definitions::TableDef;
use futures::StreamExt;
use gateway::ingest::ScatteredRows;
use planner::Bindable;
use proto::{Error, Result};
use std::sync::Arc;
use write::RowCoercion;

/// Puts the rows of a query in the place of those that the table has. Returns how many there are.
///
/// # Errors
/// Of the rows, as of an INSERT.
pub async fn refill(
    session: &mut Session,
    table: &TableDef,
    query: Arc<dyn Bindable>,
    changes: Vec<CatalogChange>,
) -> Result<u64> {
    session.txn.exclude_writers(table, Mode::AccessExclusive).await?;
    let catalog = session.txn.catalog().await;
    management::check_untiered(&catalog, catalog.chunks_in(table.id), "rewrite the table")?;
    let would_lose = |aggregate: &Arc<definitions::continuous::ContinuousDef>| {
        ((aggregate.materialized_only || aggregate.finished.is_some()) && catalog.has_chunks(aggregate.partials))
            || !aggregate.coverage.irreplaceable().is_empty()
            || aggregate.coverage.kept_from.is_some()
    };
    if catalog.aggregates_over(table.id).any(would_lose) {
        catalog.require(Gate::AggregateHistory, "rewriting a hypertable whose continuous aggregates have history")?;
    }
    // The truncation makes all buckets stale, which would give finished rows today's values. They get their coverage back.
    let mut kept = Vec::new();
    for view in finished::lock_over(session, table.id).await?.into_iter().filter(|_| catalog.keeps_history()) {
        kept.push(Box::pin(Partials::open(session, view)).await?);
    }
    // It knows the chunks there are now, whose files stay until nobody reads them.
    let rows = query::rows_of_bindable(session, query, &[]).await?;
    session.txn.handle().lock().await.begin_rewrite(table.id);
    session.txn.change(CatalogChange::Truncate(table.id)).await?;
    for change in changes {
        session.txn.change(change).await?;
    }
    let catalog = session.txn.catalog().await;
    let hypertable = catalog.table_by_id(table.id).ok_or_else(|| Error::internal("the table was there"))?;
    // Nothing that an aggregate reads can change, so the new rows outdate none.
    session.txn.handle().lock().await.set_filling(Some(table.id));
    let count = store_rows(&mut session.txn, hypertable, rows).await;
    session.txn.handle().lock().await.set_filling(None);
    let count = count?;
    session.txn.handle().lock().await.end_rewrite().await?;
    for partials in kept {
        partials.close_for_rewrite(session).await?;
    }
    Ok(count)
}

/// Returns how many there are.
pub async fn store_rows(txn: &mut TransactionState, table: &TableDef, rows: service::RowStream) -> Result<u64> {
    let (coercion, transaction) = (RowCoercion::new(table, txn.times()?), txn.handle());
    let (mut rows, mut count) = (ScatteredRows::new(table).gather(rows), 0);
    while let Some(batch) = rows.next().await {
        count += transaction.lock().await.write(table, coercion.fit(&batch?)?).await?;
    }
    Ok(count)
}
