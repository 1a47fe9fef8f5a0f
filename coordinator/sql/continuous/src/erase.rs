//! `DELETE` and `TRUNCATE` of an aggregate itself, which remove what it has stored.
//!
//! The session evaluates the condition of a `DELETE`. It gets the keys of the stored rows from [`Erasure::candidates`], and hands
//! the addresses of those that match to [`Erasure::remove`].

use crate::{Cause, Host, Partials, Refresh, finished};
use arrow::array::RecordBatch;
use catalog::{CatalogChange, CatalogState, Gate};
use definitions::continuous::{Coverage, RANGES_MAX};
use futures::StreamExt;
use gateway::ingest::{Addresses, Met};
use planner::Maintenance;
use proto::{Result, TableId, TimeRanges, boxed};
use service::RowStream;
use std::sync::Arc;

/// One `DELETE` of an aggregate.
pub struct Erasure {
    partials: Partials,
    met: Met,
    /// The spans in which rows have been removed.
    changed: TimeRanges,
}

impl Erasure {
    /// Locks the aggregate and those that are built on it. The snapshot must stay until [`Erasure::finish`].
    ///
    /// # Errors
    /// `55000` before the upgrade is finalized. Those of locks and of nodes.
    #[boxed]
    pub async fn begin(session: &mut dyn Host, view: TableId) -> Result<Erasure> {
        let catalog = lock(session, view, "DELETE of a continuous aggregate").await?;
        finished::begin_if_needed(session, view).await?;
        // Its partials must go on standing for the rows that exist, so they can no longer be what it shows.
        if catalog.aggregate(view)?.materialized_only {
            Box::pin(finished::begin_if_possible(session, view)).await?;
        }
        let partials = Partials::open(session, view).await?;
        if partials.aggregate.finished.is_some_and(|it| it.bucket_column.is_some() && it.count_column.is_some()) {
            // The finished rows of these buckets are final. Their partials may belong to a joined row that is gone, so that no
            // condition could find them.
            let closed = partials
                .aggregate
                .bucket
                .buckets_within(&partials.coverage.dropped.intersection(&partials.coverage.history))
                .intersection(&partials.coverage.computed());
            partials.remove(session, Maintenance::Locate { live: closed.clone(), history: closed }).await?;
        }
        Ok(Erasure { partials, met: Met::default(), changed: TimeRanges::default() })
    }

    /// The stored rows that a condition may remove, as `Maintenance::Keys` describes them.
    ///
    /// # Errors
    /// Of planning and of nodes.
    #[boxed]
    pub async fn candidates(&self, session: &mut dyn Host) -> Result<RowStream> {
        let Partials { aggregate, coverage, .. } = &self.partials;
        let mut all = Vec::new();
        if aggregate.has_states() {
            // Live partials stand for rows that exist, but stale ones may still hold what was deleted from the hypertable.
            let (live, shown) = match aggregate.finished {
                None if aggregate.materialized_only => (TimeRanges::all(), TimeRanges::all()),
                None => (self.partials.closed_spans().union(&coverage.stale), self.partials.history_spans()),
                Some(_) => (self.partials.closed_spans().union(&coverage.stale), TimeRanges::default()),
            };
            let partials = Some((live, coverage.archived.clone()));
            all.push(self.partials.query(session, Maintenance::Keys { partials, shown }).await?);
        }
        if aggregate.stored_rows().is_some() {
            all.push(
                self.partials.query(session, Maintenance::Keys { partials: None, shown: TimeRanges::all() }).await?,
            );
        }
        Ok(futures::stream::iter(all).flatten().boxed())
    }

    /// Takes the first four columns of some candidates, which are their addresses and their starts. A join may repeat one.
    ///
    /// # Errors
    /// Of nodes.
    #[boxed]
    pub async fn remove(&mut self, session: &mut dyn Host, rows: &RecordBatch) -> Result<()> {
        let addresses = Addresses::of(rows)?;
        let addresses = addresses.chosen(&self.met.first(&addresses))?;
        let spans = self.partials.spans_at(rows.column(3).as_ref())?;
        self.changed = self.changed.union(&spans).coarsened(RANGES_MAX);
        session.transaction().lock().await.remove(&self.partials.table, &addresses).await
    }

    /// # Errors
    /// Those of a refresh.
    #[boxed]
    pub async fn finish(self, session: &mut dyn Host) -> Result<()> {
        let Erasure { mut partials, changed, .. } = self;
        let (view, buckets) = (partials.aggregate.view, partials.aggregate.bucket.buckets_around(&changed));
        // This view shows its partials, so those of rows that exist have gone too.
        if partials.aggregate.materialized_only && partials.aggregate.finished.is_none() {
            partials.coverage.stale = partials.coverage.stale.union(&changed);
        }
        partials.close(session).await?;
        follow(session, view, buckets).await
    }
}

/// Leaves the aggregate as if it had just been created `WITH NO DATA`.
///
/// # Errors
/// As [`Erasure::begin`].
#[boxed]
pub async fn truncate(session: &mut dyn Host, view: TableId) -> Result<()> {
    let catalog = lock(session, view, "TRUNCATE of a continuous aggregate").await?;
    let aggregate = catalog.aggregate(view)?;
    let stored = aggregate.bucket.buckets_around(catalog.chunks(aggregate.partials).times());
    session.change(CatalogChange::Truncate(aggregate.partials)).await?;
    let version = session.catalog().await.aggregate(view)?.coverage.version;
    session.change(CatalogChange::SetCoverage { view, coverage: Coverage { version, ..Coverage::default() } }).await?;
    follow(session, view, stored.union(&catalog.extent(aggregate))).await
}

async fn lock(session: &mut dyn Host, view: TableId, what: &str) -> Result<Arc<CatalogState>> {
    let catalog = session.catalog().await;
    catalog.require(Gate::AggregateHistory, what)?;
    Partials::lock(session, &catalog.aggregates_from(view)).await
}

/// A live aggregate above this one is refreshed at once, so that its partials do not keep what has been erased. One that keeps its
/// refreshes follows at its next one.
async fn follow(session: &mut dyn Host, view: TableId, buckets: TimeRanges) -> Result<()> {
    for (upper, spans) in finished::outdate_upper(session, view, buckets).await? {
        let catalog = session.catalog().await;
        let aggregate = catalog.aggregate(upper)?;
        if !aggregate.keeps_refreshes() && catalog.has_chunks(aggregate.partials) {
            Refresh::new(upper, aggregate.bucket.buckets_around(&spans), Cause::Upkeep).complete(session).await?;
        }
    }
    Ok(())
}
