//! Which times of a hypertable have changed, for continuous aggregates: by the leader's change maps, and by the
//! transaction's own writes. If the leader does not answer, everything counts as changed.

use super::state::Transaction;
use crate::Cluster;
use catalog::{CatalogChange, CatalogState};
use cluster::cells::{Cells, Written, cell_range, cell_width, set_bits};
use cluster::leader::{Answer, Request, wait};
use definitions::ChunkDef;
use definitions::continuous::{ContinuousDef, RANGES_MAX};
use proto::failpoint::Bug;
use proto::{ChunkId, CommitSeq, Result, TableId, TimeRanges, boxed};
use std::collections::BTreeMap;
use std::sync::Arc;

/// What has changed, for the statements of one transaction.
pub struct ChangeView {
    cluster: Arc<Cluster>,
    own: Arc<Written>,
}

impl ChangeView {
    /// The spans whose partials may not be those of the rows that the transaction sees now.
    pub fn dirty(&self, catalog: &CatalogState, aggregate: &ContinuousDef) -> TimeRanges {
        self.cluster.dirty(catalog, aggregate, &self.own_times(catalog, aggregate))
    }

    /// The times at which the transaction itself has changed the aggregate's hypertable.
    pub fn own_times(&self, catalog: &CatalogState, aggregate: &ContinuousDef) -> TimeRanges {
        let mut changed = Vec::new();
        for chunk in catalog.chunks(aggregate.hypertable).only(self.own.keys()) {
            match self.own.get(&chunk.id).filter(|_| !Bug::OwnRowsMissed.is_on()) {
                None => {}
                Some(Cells::All) => changed.push(chunk.time),
                Some(Cells::Some(words)) => {
                    changed.extend(set_bits(&words[..]).filter_map(|cell| cell_range(chunk.time, cell)))
                }
            }
        }
        changed.into_iter().collect()
    }
}

impl Transaction {
    pub fn change_view(&self) -> ChangeView {
        ChangeView { cluster: Arc::clone(&self.cluster), own: Arc::clone(&self.written) }
    }

    /// Rows of the chunk come or go at these times; `None`: at any.
    ///
    /// Filling a new column changes nothing that an aggregate reads. Nor does moving rows to a successor, whose times the catalog
    /// has made stale when it retired the former chunk.
    pub(crate) fn note_written(&mut self, chunk: &ChunkDef, times: Option<&[i64]>) {
        let keeps_values = self.is_filling(chunk.table) || self.rewrites.successors.contains(&chunk.id);
        let times = if keeps_values { Some(&[][..]) } else { times };
        self.note_uncounted(chunk, times.unwrap_or_default());
        let written = Arc::make_mut(&mut self.written);
        let Some(times) = times else { return drop(written.insert(chunk.id, Cells::All)) };
        let Cells::Some(words) = written.entry(chunk.id).or_insert_with(|| Cells::Some(Box::default())) else { return };
        let (width, mut last) = (cell_width(chunk.time), 0..0);
        for time in times {
            let offset = time.abs_diff(chunk.time.start()).min(chunk.time.length() - 1);
            if !last.contains(&offset) {
                let cell = offset / width;
                words[cell as usize / 64] |= 1 << (cell % 64);
                last = cell * width..(cell + 1).saturating_mul(width);
            }
        }
    }

    fn note_uncounted(&mut self, chunk: &ChunkDef, times: &[i64]) {
        if times.is_empty() || self.is_rewriting(chunk.table) {
            return;
        }
        let has_history =
            |it: &&Arc<ContinuousDef>| it.coverage.history.has_any_of(chunk.time.start(), chunk.time.end() - 1);
        for aggregate in self.view.aggregates_over(chunk.table).filter(has_history) {
            let mut is_history = aggregate.coverage.history.lookup();
            let found = times.iter().filter(|time| is_history(**time));
            let (first, last) =
                found.fold((i64::MAX, i64::MIN), |(first, last), time| (first.min(*time), last.max(*time)));
            let known = self.uncounted.entry(aggregate.view).or_default();
            *known = known.union(&TimeRanges::between(first, last.saturating_add(1))).coarsened(RANGES_MAX);
        }
    }

    /// For each aggregate, the times of its history at which the transaction has changed rows since this was last asked.
    pub fn take_uncounted(&mut self) -> BTreeMap<TableId, TimeRanges> {
        std::mem::take(&mut self.uncounted)
    }

    /// The rows that these chunks have at its snapshot become history: it must not drop them if they get others.
    pub fn note_archived(&mut self, chunks: impl Iterator<Item = ChunkId>) {
        let seen = self.snapshot().seq();
        self.archived.extend(chunks.map(|chunk| (chunk, seen)));
    }

    /// Whether a chunk that it drops has got rows since they became history, so that it could not commit.
    pub fn has_missed_late_rows(&self) -> bool {
        !matches!(wait(self.cluster.leader.call(Request::HasLateRows(self.archived_drops()))), Ok(Answer::Flag(false)))
    }

    /// The chunks that it drops and whose rows it has made history, each with the snapshot that showed those rows.
    pub(crate) fn archived_drops(&self) -> Vec<(ChunkId, CommitSeq)> {
        let drops = self.changes.iter().filter_map(|change| match change {
            CatalogChange::DropChunk { chunk, .. } => Some((*chunk, *self.archived.get(chunk)?)),
            _ => None,
        });
        drops.collect()
    }

    /// Whether another transaction has merged, split, truncated or dropped chunks of the table that this one still sees.
    pub fn sees_replaced_chunks(&self, table: TableId) -> bool {
        let newest = self.cluster.catalog();
        if Arc::ptr_eq(&newest, &self.base) {
            return false;
        }
        if self.base.table_by_id(table).is_some_and(|table| table.is_partitioned()) {
            let mut changed = newest.changed_chunks(&self.base).into_iter();
            return changed.any(|chunk| matches!(chunk, (Some(old), None) if self.base.is_within(old.table, table)));
        }
        self.base.chunks(table).missing_in(newest.chunks(table)).next().is_some()
    }

    /// Before a refresh: its snapshot's commits become durable, for a crash must not take back rows that partials count.
    /// Returns the chunks that have changed, each preferring the replica to read.
    ///
    /// # Errors
    /// Of the nodes that have changed chunks.
    #[boxed]
    pub async fn secure_changes(&mut self, aggregate: &ContinuousDef) -> Result<Vec<Arc<ChunkDef>>> {
        let times = self.cluster.changed(&self.base, aggregate).await;
        let choice = self.replica_choice().await?;
        let changed = self
            .base
            .chunks(aggregate.hypertable)
            .only(times.keys())
            .into_iter()
            .map(|chunk| choice.of(chunk))
            .collect::<Vec<_>>();
        self.cluster.leader.call(Request::SecureChanges(changed.clone())).await?;
        Ok(changed)
    }
}

impl Cluster {
    /// The spans whose partials may not be those of the committed rows, or that have one of a transaction's `own` times.
    pub fn dirty(&self, catalog: &CatalogState, aggregate: &ContinuousDef, own: &TimeRanges) -> TimeRanges {
        let coverage = &aggregate.coverage;
        let is_rewound = coverage.refreshed < catalog.rewound() && !aggregate.keeps_refresh_point();
        if coverage.refreshed == CommitSeq::ZERO || is_rewound {
            return catalog.extent(aggregate).union(&coverage.stale);
        }
        let committed = wait(self.changed(catalog, aggregate));
        let changed: TimeRanges = committed.values().flat_map(TimeRanges::iter).chain(own.iter()).collect();
        let changed = changed.without(&aggregate.ignored_times());
        let spans = if Bug::CellsForBuckets.is_on() { changed } else { aggregate.spans_of(&changed) };
        spans.union(&coverage.stale).coarsened(RANGES_MAX)
    }

    /// Whether rows of the chunk have changed in the last minutes.
    pub fn is_being_written(&self, chunk: ChunkId) -> bool {
        !matches!(wait(self.leader.call(Request::IsBeingWritten(chunk))), Ok(Answer::Flag(false)))
    }

    /// The times that may have changed since the aggregate's refresh, for those chunks of `catalog` that have any.
    #[boxed]
    pub async fn changed(&self, catalog: &CatalogState, aggregate: &ContinuousDef) -> BTreeMap<ChunkId, TimeRanges> {
        let (table, before) = (aggregate.hypertable, self.catalog());
        let answer = self.leader.call(Request::Changed { table, after: aggregate.coverage.refreshed }).await;
        let (chunks, whole) = (catalog.chunks(table), |chunk: &Arc<ChunkDef>| (chunk.id, TimeRanges::from(chunk.time)));
        let Ok(Answer::Changed(mut changed)) = answer else { return chunks.iter().map(whole).collect() };
        changed.retain(|id, _| chunks.get(*id).is_some());
        // The leader has answered for the chunks of some catalog between these two.
        for bound in [before, self.catalog()] {
            changed.extend(chunks.missing_in(bound.chunks(table)).map(whole));
        }
        changed
    }
}
