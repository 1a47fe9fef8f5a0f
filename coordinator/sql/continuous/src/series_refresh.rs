//! The refresh of spans in which few series have changed: only their partials are computed again.
//!
//! The nodes say which series have changed at which times since the refresh point. That is all that has changed only in a span
//! whose partials were right at that point, so spans that were stale then are left to the ordinary refresh.

use crate::{Host, Partials};
use catalog::CatalogState;
use definitions::continuous::{ContinuousDef, Coverage, RANGES_MAX, range_at, range_of};
use definitions::{ChunkDef, TableDef};
use futures::future::join_all;
use gateway::Cluster;
use planner::{Maintenance, Series, SeriesKey};
use proto::failpoint::Bug;
use proto::statistics::{ChangedSeries, ChangesRequest, ScalarKind};
use proto::{ColumnId, CommitSeq, NodeChunks, Result, Scalar, SqlState, TimeRange, TimeRanges};
use std::cmp::Ordering;
use std::sync::Arc;

/// Spans are refreshed together if about as many series have changed in them: more than the first of these numbers, more than the
/// second, and so on. A month of one device is thus not computed for all devices that have written in the last hour.
const TIERS: [usize; 3] = [32, 2, 0];
/// For one query.
const SERIES_MAX: usize = 2_000;
/// More series times spans are left to the ordinary refresh, which commits as it goes.
const PARTIALS_MAX: u64 = 2_000_000;
/// The memory for the answers of all nodes.
const CHANGES_BYTES_MAX: usize = 32 << 20;
const CALLS_AT_ONCE: usize = 8;

/// What the nodes have said, in times of the hypertable.
#[derive(Default)]
struct Changes {
    /// Where any series may have changed.
    unknown: Vec<TimeRange>,
    known: Vec<(TimeRange, Vec<Scalar>)>,
    bytes: usize,
}

impl Partials {
    /// Refreshes those of the stale spans `due` for which that can be done by series. They are no longer stale afterwards.
    ///
    /// # Errors
    /// Of the definition's query, and of nodes.
    pub async fn refresh_series(&mut self, session: &mut dyn Host, due: &TimeRanges) -> Result<()> {
        // History has ignored changes before the refresh point too, which matters where this refresh has just ended it.
        let ended = self.aggregate.coverage.history.without(&self.coverage.history);
        let unknown = self.aggregate.bucket.spans_around(&ended).union(&self.closed_spans());
        let mut left = due.without(&self.own_spans()).without(&self.coverage.former_rule).without(&unknown);
        if !Bug::StaleSpansBySeries.is_on() {
            left = left.without(&self.aggregate.coverage.stale);
        }
        let Some((key, changes)) = self.changes(session, &left).await? else { return Ok(()) };
        let (passes, done) = changes.passes(&self.aggregate, left);
        let stale = self.coverage.stale.without(&done);
        if stale.iter().len() > 2 * RANGES_MAX {
            return Ok(());
        }
        for (spans, values) in passes {
            let (series, late) = (Series { key, values }, self.coverage.archived.clone());
            self.coverage.split = self.coverage.split.union(&spans.intersection(&late));
            let locate = Maintenance::Locate { live: spans.clone(), history: TimeRanges::default() };
            self.remove(session, Maintenance::Only(series.clone(), Box::new(locate))).await?;
            let compute = Maintenance::Compute { times: spans.without(&self.coverage.history), chunks: None, late };
            self.add(session, Maintenance::Only(series, Box::new(compute))).await?;
        }
        self.coverage.stale = stale;
        Ok(())
    }

    /// Covers at least `spans`. `None` if the aggregate cannot be refreshed by series now.
    async fn changes(&self, session: &mut dyn Host, spans: &TimeRanges) -> Result<Option<(SeriesKey, Changes)>> {
        let (catalog, aggregate) = (session.catalog().await, &*self.aggregate);
        let after = aggregate.coverage.refreshed;
        let is_possible = !spans.is_empty()
            && aggregate.has_states()
            && after != CommitSeq::ZERO
            && after >= catalog.rewound()
            && !aggregate.has_untracked_source(catalog.aggregates())
            && !session.cluster().nodes().have_other_release();
        let table =
            catalog.table_by_id(aggregate.hypertable).filter(|table| is_possible && table.stored_time().is_some());
        let Some(table) = table else { return Ok(None) };
        let Some(key) = SeriesKey::of(aggregate, table, &session.query_context().await?)? else { return Ok(None) };
        let mut chunks = self.changed.clone();
        chunks.retain(|chunk| !aggregate.spans_of(&chunk.time.into()).intersection(spans).is_empty());
        let cluster = Arc::clone(session.cluster());
        Ok(Some((key, Changes::ask(&cluster, aggregate, table, &chunks, key.column).await?)))
    }

    /// The leader knows changes only by cell, and after a failover by chunk, which would give neighbouring buckets today's values.
    /// The nodes know better, so the spans in which they find no change cease to be stale. Where they cannot tell, the partials decide.
    pub(crate) async fn narrow_stale(&mut self, session: &mut dyn Host, catalog: &CatalogState) -> Result<()> {
        let cluster = Arc::clone(session.cluster());
        let Some(spans) = changed_spans(&cluster, catalog, &self.aggregate, &self.changed).await? else {
            return Ok(());
        };
        let certain = spans.certain.union(&self.own_spans()).union(&self.coverage.former_rule);
        let doubtful = spans.doubtful.intersection(&self.coverage.stale).without(&certain);
        let changed = certain.union(&self.changed_among(session, &doubtful).await?);
        self.coverage.stale = self.coverage.stale.intersection(&changed.coarsened(RANGES_MAX));
        self.coverage.doubtful = TimeRanges::default();
        Ok(())
    }
}

/// The spans whose finished rows are out of date, and those of which that is not known.
pub(crate) struct ChangedSpans {
    pub certain: TimeRanges,
    pub doubtful: TimeRanges,
}

/// The stale spans, and those in which the nodes find a change of these chunks since the refresh point. `None` if the aggregate keeps
/// no such point.
pub(crate) async fn changed_spans(
    cluster: &Cluster,
    catalog: &CatalogState,
    aggregate: &ContinuousDef,
    chunks: &[Arc<ChunkDef>],
) -> Result<Option<ChangedSpans>> {
    let table = catalog.table_by_id(aggregate.hypertable).filter(|_| aggregate.keeps_refresh_point());
    let Some(table) = table else { return Ok(None) };
    let changes = match table.stored_time() {
        Some(time) => Changes::ask(cluster, aggregate, table, chunks, (time, ScalarKind::Int)).await?,
        None => Changes { unknown: vec![TimeRange::ALL], ..Changes::default() },
    };
    let times: TimeRanges =
        changes.known.iter().flat_map(|(_, times)| times).filter_map(|time| range_at(table, time)).collect();
    let Coverage { stale, doubtful, .. } = &aggregate.coverage;
    let certain = aggregate.spans_of(&times.coarsened(8 * RANGES_MAX)).union(&stale.without(doubtful));
    let doubtful = aggregate.spans_of(&changes.unknown.into_iter().collect()).union(doubtful).without(&certain);
    Ok(Some(ChangedSpans { certain, doubtful }))
}

impl Changes {
    /// What has changed in these chunks of the hypertable since the aggregate's refresh point.
    async fn ask(
        cluster: &Cluster,
        aggregate: &ContinuousDef,
        table: &TableDef,
        chunks: &[Arc<ChunkDef>],
        series: (ColumnId, ScalarKind),
    ) -> Result<Changes> {
        let (mut changes, after) = (Changes::default(), aggregate.coverage.refreshed);
        for chunks in chunks.chunks(CALLS_AT_ONCE) {
            let mut calls = Vec::new();
            for chunk in chunks {
                let link = cluster.nodes().link(&chunk.preferred().node)?;
                let request = ChangesRequest { chunk: chunk.preferred().id, series, after };
                calls.push(async move { link.changed_series(request).await });
            }
            let answers = join_all(calls).await;
            for (chunk, answer) in chunks.iter().zip(answers) {
                let cells = match answer {
                    Ok(cells) => cells,
                    // A fault that passes must not give finished rows today's values.
                    Err(error) if aggregate.finished.is_some() && error.code != SqlState::DATA_CORRUPTED => {
                        return Err(error);
                    }
                    // The ordinary refresh meets the same fault, and knows what to do about it.
                    Err(_) => ChangedSeries::unknown(),
                };
                changes.add(table, chunk, cells);
            }
        }
        Ok(changes)
    }

    fn add(&mut self, table: &TableDef, chunk: &ChunkDef, cells: Vec<ChangedSeries>) {
        let bytes_of =
            |value: &Scalar| size_of::<Scalar>() + if let Scalar::Text(text) = value { text.len() } else { 0 };
        for ChangedSeries { time, series } in cells {
            let time = range_of(table, chunk, time);
            self.bytes += series.iter().flatten().map(bytes_of).sum::<usize>();
            match series.filter(|_| self.bytes <= CHANGES_BYTES_MAX) {
                Some(series) => self.known.push((time, series)),
                None => self.unknown.push(time),
            }
        }
    }

    /// Disjoint spans, each with all series that have changed in them, and the part of `due` that is up to date after these passes.
    fn passes(self, aggregate: &ContinuousDef, due: TimeRanges) -> (Vec<(TimeRanges, Vec<Scalar>)>, TimeRanges) {
        let mut done = due.without(&aggregate.spans_of(&self.unknown.into_iter().collect()));
        let known = self.known.into_iter().map(|(time, series)| (aggregate.spans_of(&time.into()), series));
        let (known, mut left, mut passes) = (known.collect::<Vec<_>>(), done.clone(), Vec::new());
        for tier in TIERS {
            let cells = known.iter().filter(|(_, series)| series.len() > tier);
            let spans = cells.flat_map(|(spans, _)| spans.iter()).collect::<TimeRanges>();
            let spans = spans.coarsened(RANGES_MAX).intersection(&left);
            left = left.without(&spans);
            let cells =
                known.iter().filter(|(own, _)| own.iter().any(|span| spans.has_any_of(span.start(), span.end() - 1)));
            let mut series = cells.flat_map(|(_, series)| series).collect::<Vec<_>>();
            series.sort_unstable_by(|a, b| a.partial_cmp(b).unwrap_or(Ordering::Equal));
            series.dedup();
            let buckets_count = spans.length() / aggregate.bucket.length().unsigned_abs();
            if series.len() > SERIES_MAX || buckets_count.saturating_mul(series.len() as u64) > PARTIALS_MAX {
                done = done.without(&spans);
            } else if !series.is_empty() {
                passes.push((spans, series.into_iter().cloned().collect()));
            }
        }
        (passes, done)
    }
}
