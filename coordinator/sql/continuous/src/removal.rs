//! `DELETE` and `TRUNCATE` of a hypertable. The buckets of rows before the start of every refresh policy become history, because
//! whoever set such a policy expects old buckets to outlive their rows.
//!
//! Those buckets are brought up to date before the rows go. From then on their partials are neither dirty nor refreshed, so
//! making history writes no partial if the aggregate is up to date.

use crate::{Cause, Host, Partials, Refresh, finished, policies};
use catalog::{CatalogChange, CatalogState, errors};
use cluster::locks::Mode;
use definitions::continuous::{ContinuousDef, RANGES_MAX};
use proto::{Result, TableId, TimeRange, TimeRanges, boxed};
use service::Notice;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The buckets that one statement is about to turn into history.
#[derive(Default)]
pub struct Removal {
    /// An aggregate comes after the one that it is built on.
    guarded: Vec<Guarded>,
}

/// An aggregate whose policies all have a start.
struct Guarded {
    aggregate: Arc<ContinuousDef>,
    /// The times before that start at which a row still counts in the aggregate.
    old: TimeRanges,
    buckets: TimeRanges,
}

impl Removal {
    /// For a statement that may delete rows of the table.
    ///
    /// # Errors
    /// Of the function that tells the present of an integer time column.
    #[boxed]
    pub async fn of(session: &mut dyn Host, catalog: &CatalogState, table: TableId) -> Result<Removal> {
        let mut guarded = Vec::new();
        for aggregate in catalog.aggregates_over(table).filter(|_| catalog.keeps_history()).collect::<Vec<_>>() {
            let Some(start) = policies::earliest_start(session, catalog, aggregate).await? else { continue };
            let mut old = TimeRanges::between(i64::MIN, start).intersection(&aggregate.coverage.counted());
            for lower in catalog.aggregates_below(aggregate) {
                old = if lower.keeps_refreshes() {
                    TimeRanges::default()
                } else {
                    old.intersection(&lower.coverage.counted())
                };
            }
            guarded.push(Guarded { aggregate: Arc::clone(aggregate), old, buckets: TimeRanges::default() });
        }
        // A bucket that stays in the lower aggregate stays in the upper one too, which can then go on following it.
        for at in 0..guarded.len() {
            let below = catalog
                .aggregates_below(&guarded[at].aggregate)
                .into_iter()
                .map(|lower| lower.view)
                .collect::<Vec<_>>();
            let lower = guarded[..at].iter().filter(|lower| below.contains(&lower.aggregate.view));
            guarded[at].old = lower.fold(guarded[at].old.clone(), |old, lower| old.without(&lower.old));
        }
        guarded.retain(|own| !own.old.is_empty());
        Ok(Removal { guarded })
    }

    /// Whether deleting a row at this time makes history.
    pub fn concerns(&self, time: i64) -> bool {
        self.guarded.iter().any(|own| own.old.contains(time))
    }

    /// Notes that rows at these times are going to be deleted.
    pub fn note(&mut self, times: &[i64]) {
        for own in &mut self.guarded {
            let times = own.new_times(times);
            let (mut found, mut end) = (Vec::new(), i64::MIN);
            for time in times {
                if time >= end {
                    let buckets = own.aggregate.bucket.buckets_around(&TimeRanges::between(time, time + 1));
                    found.extend(buckets.iter());
                    end = found.last().map_or(end, TimeRange::end);
                }
            }
            if !found.is_empty() {
                own.buckets = own.buckets.union(&found.into_iter().collect()).coarsened(RANGES_MAX);
            }
        }
    }

    pub fn makes_history(&self) -> bool {
        self.guarded.iter().any(|own| !own.buckets.is_empty())
    }

    /// Turns the noted buckets into history. The transaction must still see their rows, and it keeps its snapshot.
    ///
    /// # Errors
    /// `40001` if another transaction has changed an aggregate since that snapshot. Those of a refresh.
    #[boxed]
    pub async fn keep_buckets(self, session: &mut dyn Host) -> Result<()> {
        let guarded = self.guarded.into_iter().filter(|own| !own.buckets.is_empty()).collect::<Vec<_>>();
        let locks = guarded.iter().map(|own| (own.aggregate.partials, Mode::Exclusive)).collect::<Vec<_>>();
        session.lock(&locks).await?;
        for Guarded { aggregate, buckets, .. } in guarded {
            let (seen, newest) = (session.catalog().await, session.transaction().lock().await.newest_catalog()?);
            if seen.aggregate(aggregate.view)?.coverage.version != newest.aggregate(aggregate.view)?.coverage.version {
                return Err(errors::changed_meanwhile("the continuous aggregate"));
            }
            let mut partials = Partials::open(session, aggregate.view).await?;
            partials.keep(session, &buckets).await?;
            partials.close(session).await?;
        }
        Ok(())
    }
}

impl Guarded {
    /// The times in the aggregate's source of those rows that would add a bucket, in order.
    fn new_times(&self, times: &[i64]) -> Vec<i64> {
        let (mut is_old, mut is_known) = (self.old.lookup(), self.buckets.lookup());
        let old = times.iter().copied().filter(|time| is_old(*time)).map(self.aggregate.source_time());
        let mut new = old.filter(|time| !is_known(*time)).collect::<Vec<_>>();
        new.sort_unstable();
        new
    }

    /// The buckets in which the old rows of the hypertable count.
    async fn buckets_of_old_rows(&self, session: &mut dyn Host, catalog: &CatalogState) -> Result<TimeRanges> {
        let aggregate = &self.aggregate;
        // Only the aggregate on the hypertable itself can tell the rows before a policy's start from those after it.
        let lowest = catalog.aggregates_below(aggregate).last().map(|lowest| lowest.view);
        let old = self.old.intersection(catalog.chunks(aggregate.hypertable).times());
        let partials = Partials::open(session, lowest.unwrap_or(aggregate.view)).await?;
        Ok(aggregate.buckets_of(&Box::pin(partials.buckets_of_rows(session, &old)).await?))
    }
}

impl Partials {
    /// Makes history of what the view shows in these buckets.
    async fn keep(&mut self, session: &mut dyn Host, buckets: &TimeRanges) -> Result<()> {
        let (bucket, known) = (self.aggregate.bucket.clone(), self.coverage.history.clone());
        // Where the list would grow too long, the gaps between its periods become history too.
        let mut added = known.union(buckets).coarsened(RANGES_MAX.max(known.iter().len())).without(&known);
        let stale = self.coverage.stale.intersection(&bucket.spans_around(&added));
        if self.aggregate.keeps_refreshes() {
            added = added.without(&self.never_stored(session, &stale).await?);
            // A bucket whose finished rows were erased still has partials, which must not outlive the raw rows.
            let erased = self.never_stored(session, &added).await?;
            if !erased.is_empty() {
                self.clear(session, &erased, &TimeRanges::default()).await?;
            }
        } else {
            self.recompute(session, &stale, &TimeRanges::default()).await?;
        }
        self.coverage.history = known.union(&added);
        Ok(())
    }
}

/// Truncates a table, which the caller has locked, and keeps what its aggregates are to keep.
///
/// # Errors
/// Those of a refresh.
#[boxed]
pub async fn truncate_source(session: &mut dyn Host, table: TableId) -> Result<()> {
    let catalog = session.catalog().await;
    let views = catalog.aggregates_over(table).map(|aggregate| aggregate.view).collect::<Vec<_>>();
    if views.is_empty() || !catalog.keeps_history() {
        return session.change(CatalogChange::Truncate(table)).await;
    }
    Partials::lock(session, &views).await?;
    for &view in &views {
        finished::begin_if_needed(session, view).await?;
    }
    let catalog = session.catalog().await;
    let (mut removal, mut kept) = (Removal::of(session, &catalog, table).await?, BTreeMap::new());
    for own in &mut removal.guarded {
        own.buckets = own.buckets_of_old_rows(session, &catalog).await?.coarsened(RANGES_MAX);
        kept.insert(own.aggregate.view, own.buckets.clone());
    }
    removal.keep_buckets(session).await?;
    // What has changed since the last refresh is known only while the chunks exist.
    for aggregate in catalog.aggregates_over(table).filter(|it| it.finished.is_some()).collect::<Vec<_>>() {
        Partials::open(session, aggregate.view).await?.close(session).await?;
    }
    session.change(CatalogChange::Truncate(table)).await?;
    let catalog = session.catalog().await;
    uncounted_notices(&catalog, &kept).into_iter().for_each(|notice| session.notice(notice));
    // A live aggregate no longer shows the partials of the other rows, and no policy may ever come to remove them.
    for aggregate in catalog.aggregates_over(table).collect::<Vec<_>>() {
        if !aggregate.keeps_refreshes() && catalog.has_chunks(aggregate.partials) {
            Refresh::new(aggregate.view, TimeRanges::all(), Cause::Upkeep).complete(session).await?;
        }
    }
    Ok(())
}

/// Tells a client that has changed rows at these times, by view, that they are in the history of that aggregate.
pub fn uncounted_notices(catalog: &CatalogState, changed: &BTreeMap<TableId, TimeRanges>) -> Vec<Notice> {
    let mut notices = Vec::new();
    for (view, times) in changed {
        let Some((aggregate, view)) = catalog.aggregates().get(view).zip(catalog.relation_by_id(*view)) else {
            continue;
        };
        for rows in catalog.uncounted(aggregate, times) {
            let (name, start, end) = (view.name(), &rows.start, &rows.end);
            let text = format!(
                "continuous aggregate \"{name}\" keeps its history from {start} to {end}, and does not count this change"
            );
            notices.push(Notice::notice(text).hint(rows.remedy()));
        }
    }
    notices
}
