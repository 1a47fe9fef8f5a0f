//! Where and when each chunk was last changed: what tells the readers of a continuous aggregate which partials are dirty.
//!
//! A chunk's time is cut into cells, and its change map has the newest commit of each. Every write passes the leader, so the maps
//! are in its memory, and no reader asks a node. A new leader learns from the nodes when each chunk was last changed, and takes that
//! for all of its cells. Whatever is not known counts as changed: a doubt costs time, and never a wrong answer.

use super::{Cluster, Transaction};
use catalog::{CatalogChange, CatalogState};
use definitions::ChunkDef;
use definitions::continuous::{ContinuousDef, RANGES_MAX};
use futures::future::join_all;
use proto::{ChunkId, CommitSeq, DataNode, Error, NodeName, Result, SqlState, TableId, TimeRange, TimeRanges};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use storage::failpoint::has_bug;

/// Five minutes each, in a chunk of seven days.
const CELLS_COUNT: usize = 2016;
const MINUTE_US: u64 = 60_000_000;
/// For so long after a write, a chunk is expected to get another.
const ACTIVE_US: u64 = 10 * MINUTE_US;

/// Whole minutes where that is fine enough, as buckets are.
fn cell_width(chunk: TimeRange) -> u64 {
    let width = (chunk.length() - 1) / CELLS_COUNT as u64 + 1;
    if width > MINUTE_US / 4 { width.next_multiple_of(MINUTE_US) } else { width }
}

/// `None` beyond the end of the chunk.
fn cell_range(chunk: TimeRange, cell: usize) -> Option<TimeRange> {
    let start = |cell: usize| chunk.start().saturating_add_unsigned(cell_width(chunk).saturating_mul(cell as u64));
    TimeRange::new(start(cell), start(cell + 1).min(chunk.end()))
}

/// What one transaction has changed of a chunk.
#[derive(Clone)]
pub(super) enum Cells {
    All,
    Some(Box<[u64; CELLS_COUNT.div_ceil(64)]>),
}

pub(super) type Written = BTreeMap<ChunkId, Cells>;

fn set_bits(words: &[u64]) -> impl Iterator<Item = usize> {
    let words = words.iter().enumerate().filter(|(_, word)| **word != 0);
    words.flat_map(|(at, word)| (0..64).filter(move |bit| word & (1 << bit) != 0).map(move |bit| at * 64 + bit))
}

#[derive(Default)]
struct ChangeMap {
    /// The last change under earlier leaders; `None` until a node has told.
    inherited: Option<CommitSeq>,
    /// The last change of which the cells are not known.
    whole: CommitSeq,
    /// Empty, or one for each.
    cells: Vec<CommitSeq>,
    newest: CommitSeq,
    /// When that commit took its place.
    newest_us: Option<i64>,
}

pub(super) struct ChangeMaps {
    maps: HashMap<ChunkId, ChangeMap>,
    /// All commits of earlier leaders are below it, and all their chunks below that.
    leadership: (CommitSeq, ChunkId),
}

impl ChangeMaps {
    pub(super) fn new(epoch: u64, catalog: &CatalogState) -> ChangeMaps {
        ChangeMaps { maps: HashMap::new(), leadership: (CommitSeq::before(epoch), ChunkId(catalog.next_chunk())) }
    }

    /// Under the commit lock, as the commit takes its place.
    pub(super) fn note(&mut self, written: &Written, seq: CommitSeq, now_us: i64) {
        for (chunk, cells) in written {
            let inherited = (*chunk >= self.leadership.1).then_some(CommitSeq::ZERO);
            let map = self.maps.entry(*chunk).or_insert_with(|| ChangeMap { inherited, ..ChangeMap::default() });
            (map.newest, map.newest_us) = (seq, Some(now_us));
            match cells {
                Cells::All => (map.whole, map.cells) = (seq, Vec::new()),
                Cells::Some(words) => {
                    map.cells.resize(CELLS_COUNT, CommitSeq::ZERO);
                    set_bits(&words[..]).for_each(|cell| map.cells[cell] = seq);
                }
            }
        }
    }

    /// A node's newest commit on the chunk.
    fn learn(&mut self, chunk: ChunkId, last: CommitSeq) {
        let map = self.maps.entry(chunk).or_insert_with(|| ChangeMap { inherited: Some(last), ..ChangeMap::default() });
        map.inherited.get_or_insert(last.min(self.leadership.0));
    }

    fn is_known(&self, chunk: ChunkId) -> bool {
        self.maps.get(&chunk).is_some_and(|map| map.inherited.is_some())
    }

    fn changed(&self, chunk: &ChunkDef, after: CommitSeq) -> Vec<TimeRange> {
        match self.maps.get(&chunk.id).filter(|map| map.inherited.unwrap_or(self.leadership.0).max(map.whole) <= after)
        {
            None if has_bug("unknown-chunk-is-unchanged")
                && self.maps.get(&chunk.id).is_none_or(|map| map.whole <= after) =>
            {
                Vec::new()
            }
            None => vec![chunk.time],
            Some(map) if map.newest <= after => Vec::new(),
            Some(map) => (0..map.cells.len())
                .filter(|cell| map.cells[*cell] > after)
                .filter_map(|cell| cell_range(chunk.time, cell))
                .collect(),
        }
    }

    /// Forgets chunks that are gone, and cells that all aggregates have taken in.
    fn prune(&mut self, newest: &CatalogState) {
        let mut kept = HashMap::with_capacity(self.maps.len());
        for table in newest.tables() {
            let points = newest.aggregates_over(table.id).map(|aggregate| aggregate.coverage.refreshed);
            let refreshed = points.filter(|point| *point > CommitSeq::ZERO).min().unwrap_or(CommitSeq::MAX);
            for (id, mut map) in newest.chunks(table.id).iter().filter_map(|chunk| self.maps.remove_entry(&chunk.id)) {
                if map.newest <= refreshed {
                    (map.whole, map.cells) = (map.newest, Vec::new());
                }
                kept.insert(id, map);
            }
        }
        self.maps = kept;
    }

    /// Under the commit lock.
    ///
    /// # Errors
    /// `40001` when a chunk that the transaction drops has rows which its aggregates have not seen.
    pub(super) fn check_archived(&self, txn: &Transaction) -> Result<()> {
        let is_late = |chunk| {
            txn.archived.get(chunk).zip(self.maps.get(chunk)).is_some_and(|(seen, map)| map.newest > *seen)
                && !has_bug("late-rows-dropped")
        };
        if txn.changes.iter().any(|change| matches!(change, CatalogChange::DropChunk { chunk, .. } if is_late(chunk))) {
            let text = "could not serialize access: a chunk was written to while its rows became history";
            return Err(Error::new(SqlState::SERIALIZATION_FAILURE, text).hint("Drop the chunks again."));
        }
        Ok(())
    }
}

/// What has changed, for the statements of one transaction.
pub struct ChangeView {
    cluster: Arc<Cluster>,
    own: Arc<Written>,
}

impl ChangeView {
    /// The spans whose partials may not be those of the rows that the transaction sees now.
    pub fn dirty(&self, catalog: &CatalogState, aggregate: &ContinuousDef) -> TimeRanges {
        let coverage = &aggregate.coverage;
        if coverage.refreshed == CommitSeq::ZERO || coverage.refreshed < catalog.rewound() {
            return catalog.extent(aggregate).union(&coverage.stale);
        }
        let (maps, mut changed) = (self.cluster.change_maps.read(), Vec::new());
        for chunk in catalog.chunks(aggregate.hypertable).iter() {
            changed.extend(maps.changed(chunk, coverage.refreshed));
            match self.own.get(&chunk.id).filter(|_| !has_bug("own-rows-missed")) {
                None => {}
                Some(Cells::All) => changed.push(chunk.time),
                Some(Cells::Some(words)) => {
                    changed.extend(set_bits(&words[..]).filter_map(|cell| cell_range(chunk.time, cell)))
                }
            }
        }
        drop(maps);
        let changed = changed.into_iter().collect();
        let spans = if has_bug("cells-for-buckets") { changed } else { aggregate.spans_of(&changed) };
        spans.union(&coverage.stale).coarsened(RANGES_MAX)
    }
}

impl Transaction {
    pub fn change_view(&self) -> ChangeView {
        ChangeView { cluster: Arc::clone(&self.cluster), own: Arc::clone(&self.written) }
    }

    /// Rows of the chunk come or go at these times; `None`: at any.
    pub(super) fn note_written(&mut self, chunk: &ChunkDef, times: Option<&[i64]>) {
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

    /// The rows that these chunks have at its snapshot become history: it must not drop them if they get others.
    pub fn note_archived(&mut self, chunks: impl Iterator<Item = ChunkId>) {
        let seen = self.snapshot().seq();
        self.archived.extend(chunks.map(|chunk| (chunk, seen)));
    }

    /// Whether a chunk that it drops has got rows since they became history, so that it could not commit.
    pub fn has_missed_late_rows(&self) -> bool {
        self.cluster.change_maps.read().check_archived(self).is_err()
    }

    /// Whether another transaction has merged, split, truncated or dropped chunks of the table that this one still sees.
    pub fn sees_replaced_chunks(&self, table: TableId) -> bool {
        let newest = self.cluster.catalog();
        !Arc::ptr_eq(&newest, &self.base)
            && self.base.chunks_in(table).any(|chunk| !newest.chunks(chunk.table).contains(chunk))
    }

    /// Before a refresh: its snapshot's commits become durable, for a crash must not take back rows that partials count.
    ///
    /// # Errors
    /// Of the nodes that have changed chunks.
    pub async fn secure_changes(&mut self, aggregate: &ContinuousDef) -> Result<()> {
        let has_changed = |chunk: &&Arc<ChunkDef>| {
            !self.cluster.change_maps.read().changed(chunk, aggregate.coverage.refreshed).is_empty()
        };
        let mut changed =
            Arc::new(self.base.chunks(aggregate.hypertable).iter().filter(has_changed).cloned().collect::<Vec<_>>());
        self.replica_choice().await?.apply(None, &mut changed);
        self.cluster.ask_last_commits(&changed).await
    }
}

impl Cluster {
    /// Whether rows of the chunk have changed in the last minutes.
    pub fn is_being_written(&self, chunk: ChunkId) -> bool {
        let newest_us = self.change_maps.read().maps.get(&chunk).and_then(|map| map.newest_us);
        newest_us.is_some_and(|then| self.clock.now_us().abs_diff(then) < ACTIVE_US) && !has_bug("late-rows-dropped")
    }

    /// Of the replicas that the chunks prefer.
    async fn ask_last_commits(&self, chunks: &[Arc<ChunkDef>]) -> Result<()> {
        let mut by_node = BTreeMap::<&NodeName, Vec<&ChunkDef>>::new();
        chunks.iter().for_each(|chunk| by_node.entry(&chunk.preferred().node).or_default().push(chunk));
        let mut calls = Vec::new();
        for (node, chunks) in by_node {
            calls.push(async move {
                let replicas = chunks.iter().map(|chunk| chunk.preferred().id).collect();
                let lasts = self.nodes.link(node)?.last_commits(replicas).await?;
                let mut maps = self.change_maps.write();
                chunks.iter().zip(lasts).for_each(|(chunk, last)| maps.learn(chunk.id, last));
                Ok(())
            });
        }
        join_all(calls).await.into_iter().collect()
    }

    /// As long as the cluster is there.
    pub(super) fn keep_change_maps(self: &Arc<Self>) {
        let mut pruned = CommitSeq::ZERO;
        self.repeat(self.options.check_interval, move |cluster| {
            let tip = cluster.tip.lock();
            if std::mem::replace(&mut pruned, tip.catalog.seq()) < tip.catalog.seq() {
                cluster.change_maps.write().prune(&tip.catalog);
            }
            drop(tip);
            let catalog = cluster.catalog();
            let tables = catalog.tables().filter(|table| catalog.aggregates_over(table.id).next().is_some());
            let unknown = tables
                .flat_map(|table| catalog.chunks(table.id).iter())
                .filter(|chunk| !cluster.change_maps.read().is_known(chunk.id));
            let at_sound = |chunk: &Arc<ChunkDef>| {
                Some(Arc::new(
                    chunk.with(vec![chunk.in_sync().find(|replica| cluster.nodes.is_sound(replica))?.clone()]),
                ))
            };
            let unknown = unknown.filter_map(at_sound).collect::<Vec<_>>();
            // A node that does not answer is asked again.
            async move { drop(cluster.ask_last_commits(&unknown).await) }
        });
    }
}
