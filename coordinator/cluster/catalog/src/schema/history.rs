//! The history of continuous aggregates, as far as the catalog alone decides or reports it. The crate `continuous` makes and removes it.

use crate::{CatalogState, Gate};
use definitions::continuous::{ContinuousDef, Coverage};
use proto::{TableId, TimeRange, TimeRanges};
use serde::{Deserialize, Serialize};
use types::quote_ident;

/// A notice or the status names at most so many forced refreshes of one aggregate. The later ones show when those are done.
const FORCED_WINDOWS_MAX: usize = 5;

/// Buckets of an aggregate that are history, and in which the hypertable has other rows than they count.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct UncountedRows {
    pub database: String,
    pub aggregate: String,
    pub start: String,
    pub end: String,
    /// The refresh that counts the rows.
    pub statement: String,
    /// Whether that refresh also discards what is stored of dropped chunks.
    pub discards_history: bool,
}

impl UncountedRows {
    pub fn remedy(&self) -> String {
        match self.discards_history {
            true => format!("Load the whole period first, because its history is replaced. Then: {}", self.statement),
            false => format!("To count the rows as they are now: {}", self.statement),
        }
    }
}

impl CatalogState {
    /// Whether aggregates record their periods of history. Until an upgrade is finalized, they behave as in the previous release.
    pub fn keeps_history(&self) -> bool {
        self.allows(Gate::AggregateHistory)
    }

    /// The view, and then those that are built on it. Each comes after its source.
    pub fn aggregates_from(&self, view: TableId) -> Vec<TableId> {
        let mut views = vec![view];
        for upper in self.aggregates.get(&view).into_iter().flat_map(|own| self.aggregates_over(own.hypertable)) {
            if views.contains(&upper.source) {
                views.push(upper.view);
            }
        }
        views
    }

    /// The aggregates between this one and its hypertable, from the top down.
    pub fn aggregates_below(&self, aggregate: &ContinuousDef) -> Vec<&ContinuousDef> {
        let below = |upper: &ContinuousDef| self.aggregates.get(&upper.source).map(|lower| &**lower);
        std::iter::successors(below(aggregate), |lower| below(lower)).collect()
    }

    /// The buckets in which the aggregate's hypertable has a chunk.
    pub fn buckets_with_chunks(&self, aggregate: &ContinuousDef) -> TimeRanges {
        aggregate.buckets_of(self.chunks(aggregate.hypertable).times())
    }

    /// Describes the history that the aggregate has at these times of the hypertable. A forced refresh erases all history in its
    /// window, so those that it names have only buckets of these times.
    pub fn uncounted(&self, aggregate: &ContinuousDef, times: &TimeRanges) -> Vec<UncountedRows> {
        let (bucket, times) = (&aggregate.bucket, aggregate.ignored_times().intersection(times));
        let Some(view) = self.views.get(&aggregate.view).filter(|_| !times.is_empty()) else { return Vec::new() };
        let name = format!("{}.{}", quote_ident(&view.schema), quote_ident(&view.name));
        let gone = self.buckets_with_chunks(aggregate).complement().union(&aggregate.coverage.dropped);
        let describe = |buckets: TimeRange, discards_history: bool| {
            let [start, end] = [buckets.start(), buckets.end()].map(|time| aggregate.shown_time(time));
            let (literal, force) = (name.replace('\'', "''"), if discards_history { ", force => true" } else { "" });
            let statement = format!("CALL refresh_continuous_aggregate('{literal}', '{start}', '{end}'{force});");
            UncountedRows {
                database: view.database.clone(),
                aggregate: name.clone(),
                start,
                end,
                statement,
                discards_history,
            }
        };
        let (forced, plain) =
            (bucket.buckets_around(&times.intersection(&gone)), bucket.buckets_around(&times.without(&gone)));
        let forced = forced.iter().take(FORCED_WINDOWS_MAX).map(|buckets| describe(buckets, true));
        forced.chain(plain.coarsened(1).iter().map(|buckets| describe(buckets, false))).collect()
    }

    /// For each aggregate, the periods of history in which its hypertable has chunks.
    pub fn uncounted_rows(&self) -> Vec<UncountedRows> {
        self.aggregates.values().flat_map(|it| self.uncounted(it, self.chunks(it.hypertable).times())).collect()
    }

    /// The aggregate's coverage, with the periods of history that an earlier release has not recorded.
    ///
    /// That release counted late rows of dropped periods. So a period goes on counting if it has chunks again or is stale, and so
    /// does the end of the newest span, which may not have had rows yet.
    pub fn coverage_with_periods(&self, aggregate: &ContinuousDef) -> Coverage {
        let coverage = &aggregate.coverage;
        if !coverage.dropped.is_empty() || !coverage.history.is_empty() {
            return coverage.clone();
        }
        let present = match self.aggregates.get(&aggregate.source) {
            Some(lower) => lower.coverage.kept(),
            None => self.chunks(aggregate.hypertable).times().clone(),
        };
        let newest = aggregate.bucket.spans_around(&coverage.archived.latest(1));
        let end = present.iter().next_back().map(|last| last.end()).max(newest.iter().next().map(|span| span.start()));
        let past = TimeRanges::between(i64::MIN, end.unwrap_or(i64::MIN));
        let gone = coverage.archived.intersection(&past).without(&present).without(&coverage.stale);
        Coverage {
            history: gone.union(&coverage.imported.buckets),
            dropped: coverage.irreplaceable(),
            ..coverage.clone()
        }
    }

    /// Gives all aggregates their periods, before the cluster version is raised or a backup is restored.
    pub(crate) fn record_periods(&mut self, version: u32) {
        if version < Gate::AggregateHistory.version() {
            return;
        }
        let coverages =
            self.aggregates.values().map(|it| (it.view, self.coverage_with_periods(it))).collect::<Vec<_>>();
        for (view, coverage) in coverages {
            if coverage != self.aggregates[&view].coverage {
                self.edit_coverages([view], |_| coverage.clone());
            }
        }
    }
}
