//! Where and when each chunk was last changed: what tells the readers of a continuous aggregate which partials are dirty.
//!
//! A chunk's time is cut into cells, and its change map has the newest commit of each. Every commit passes the leader, so the maps
//! are in its memory, and no reader asks a node. A new leader learns from the nodes when each chunk was last changed, and takes that
//! for all of its cells. Whatever is not known counts as changed: a doubt costs time, and never a wrong answer.

use crate::txn::InjectedBug;
use crate::txn::Sequencer;
use crate::txn::cells::{CELLS_COUNT, Cells, MINUTE_US, Written, cell_range, set_bits};
use catalog::CatalogState;
use definitions::ChunkDef;
use futures::future::join_all;
use proto::failpoint::has_bug;
use proto::{ChunkId, CommitSeq, Error, NodeChunks, NodeName, Result, SqlState, TableId, TimeRange, TimeRanges};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

/// For so long after a write, a chunk is expected to get another.
const ACTIVE_US: u64 = 10 * MINUTE_US;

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

pub(crate) struct ChangeMaps {
    maps: HashMap<ChunkId, ChangeMap>,
    /// All commits of earlier leaders are below it, and all their chunks below that.
    leadership: (CommitSeq, ChunkId),
}

impl ChangeMaps {
    pub(crate) fn new(epoch: u64, catalog: &CatalogState) -> ChangeMaps {
        ChangeMaps { maps: HashMap::new(), leadership: (CommitSeq::before(epoch), ChunkId(catalog.next_chunk())) }
    }

    /// Under the commit lock, as the commit takes its place.
    pub(crate) fn note(&mut self, written: &Written, seq: CommitSeq, now_us: i64) {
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
    pub(crate) fn check_archived(&self, archived: &[(ChunkId, CommitSeq)]) -> Result<()> {
        let is_late = |(chunk, seen): &(ChunkId, CommitSeq)| self.maps.get(chunk).is_some_and(|map| map.newest > *seen);
        if archived.iter().any(is_late) && !has_bug("late-rows-dropped") {
            let text = "could not serialize access: a chunk was written to while its rows became history";
            return Err(Error::new(SqlState::SERIALIZATION_FAILURE, text).hint("Drop the chunks again."));
        }
        Ok(())
    }
}

impl Sequencer {
    /// The times of each of the table's chunks that may have changed after this commit. Unchanged chunks are left out.
    pub(crate) fn changed(&self, table: TableId, after: CommitSeq) -> BTreeMap<ChunkId, TimeRanges> {
        let (catalog, maps) = (self.catalog(), self.change_maps.read());
        let changed =
            catalog.chunks(table).iter().map(|chunk| (chunk.id, TimeRanges::from_iter(maps.changed(chunk, after))));
        let is_missed = |chunk: &ChunkId| {
            InjectedBug::StaleChangeMaps.is_on()
                && maps.maps.get(chunk).is_some_and(|map| map.newest >= self.snapshot())
        };
        changed.filter(|(chunk, times)| !times.is_empty() && !is_missed(chunk)).collect()
    }

    /// Whether rows of the chunk have changed in the last minutes.
    pub fn is_being_written(&self, chunk: ChunkId) -> bool {
        let newest_us = self.change_maps.read().maps.get(&chunk).and_then(|map| map.newest_us);
        newest_us.is_some_and(|then| self.clock.now_us().abs_diff(then) < ACTIVE_US) && !has_bug("late-rows-dropped")
    }

    /// Of the replicas that the chunks prefer.
    pub(crate) async fn ask_last_commits(&self, chunks: &[Arc<ChunkDef>]) -> Result<()> {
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
    pub(crate) fn keep_change_maps(self: &Arc<Self>) {
        let mut pruned = CommitSeq::ZERO;
        self.repeat(self.options.check_interval, move |sequencer| {
            let tip = sequencer.tip.lock();
            if std::mem::replace(&mut pruned, tip.catalog.seq()) < tip.catalog.seq() {
                sequencer.change_maps.write().prune(&tip.catalog);
            }
            drop(tip);
            let catalog = sequencer.catalog();
            let tables = catalog.tables().filter(|table| catalog.aggregates_over(table.id).next().is_some());
            let unknown = tables
                .flat_map(|table| catalog.chunks(table.id).iter())
                .filter(|chunk| !sequencer.change_maps.read().is_known(chunk.id));
            let at_sound = |chunk: &Arc<ChunkDef>| {
                Some(Arc::new(
                    chunk.with(vec![chunk.in_sync().find(|replica| sequencer.nodes.is_sound(replica))?.clone()]),
                ))
            };
            let unknown = unknown.filter_map(at_sound).collect::<Vec<_>>();
            // A node that does not answer is asked again.
            async move { drop(sequencer.ask_last_commits(&unknown).await) }
        });
    }
}
