//! Where and when each chunk was last changed: what tells the readers of a continuous aggregate which partials are dirty.
//!
//! A chunk's time is cut into cells, and its change map has the newest commit of each. Every commit passes the leader, so the maps
//! are in its memory, and no reader asks a node. A new leader learns from the nodes when each chunk was last changed, and takes that
//! for all of its cells. Whatever is not known counts as changed: a doubt costs time, and never a wrong answer.

use catalog::CatalogState;
use cluster::cells::{CELLS_COUNT, Cells, Written, cell_range, set_bits};
use definitions::ChunkDef;
use proto::failpoint::Bug;
use proto::{ChunkId, CommitSeq, Error, Result, SqlState, TableId, TimeRange};
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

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
    /// The chunks whose maps may have something to prune.
    unpruned: BTreeSet<ChunkId>,
    /// All commits of earlier leaders are below it, and all their chunks below that.
    leadership: (CommitSeq, ChunkId),
    /// The catalog whose chunks are ranked: by table, and by the last commit that may have changed them.
    catalog: Arc<CatalogState>,
    ranked: BTreeSet<(TableId, CommitSeq, ChunkId)>,
    ranks: HashMap<ChunkId, (TableId, CommitSeq)>,
    /// The chunks whose maps have changed since they were ranked.
    unranked: BTreeSet<ChunkId>,
    /// `None` until somebody asks for them.
    resized: Option<BTreeSet<ChunkId>>,
}

impl ChangeMaps {
    pub(crate) fn new(epoch: u64, catalog: &CatalogState) -> ChangeMaps {
        ChangeMaps {
            maps: HashMap::new(),
            unpruned: BTreeSet::new(),
            leadership: (CommitSeq::before(epoch), ChunkId(catalog.next_chunk())),
            catalog: Arc::new(CatalogState::new(catalog.cluster())),
            ranked: BTreeSet::new(),
            ranks: HashMap::new(),
            unranked: BTreeSet::new(),
            resized: None,
        }
    }

    /// Under the commit lock, as the commit takes its place.
    pub(crate) fn note(&mut self, written: &Written, seq: CommitSeq, now_us: i64) {
        for (chunk, cells) in written {
            self.unpruned.insert(*chunk);
            self.unranked.insert(*chunk);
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
    pub(crate) fn learn(&mut self, chunk: ChunkId, last: CommitSeq) {
        self.unpruned.insert(chunk);
        self.unranked.insert(chunk);
        let map = self.maps.entry(chunk).or_insert_with(|| ChangeMap { inherited: Some(last), ..ChangeMap::default() });
        map.inherited.get_or_insert(last.min(self.leadership.0));
    }

    /// The chunk's newest commit in this leadership, and when that took its place.
    pub(crate) fn newest(&self, chunk: ChunkId) -> Option<(CommitSeq, i64)> {
        self.maps.get(&chunk).and_then(|map| Some((map.newest, map.newest_us?)))
    }

    pub(crate) fn is_known(&self, chunk: ChunkId) -> bool {
        self.maps.get(&chunk).is_some_and(|map| map.inherited.is_some())
    }

    /// Ranks the chunks whose rows or definitions have changed.
    pub(crate) fn follow(&mut self, catalog: &Arc<CatalogState>) {
        let older = std::mem::replace(&mut self.catalog, Arc::clone(catalog));
        let redefined = catalog.changed_chunks(&older).into_iter().filter_map(|(old, new)| Some(old.or(new)?.id));
        for id in std::mem::take(&mut self.unranked).into_iter().chain(redefined) {
            if let Some((table, last)) = self.ranks.remove(&id) {
                self.ranked.remove(&(table, last, id));
            }
            if let Some(chunk) = catalog.chunk_by_id(id) {
                let map = self.maps.get(&id);
                let last = map.map_or(CommitSeq::MAX, |map| map.inherited.unwrap_or(self.leadership.0).max(map.newest));
                self.ranks.insert(id, (chunk.table, last));
                self.ranked.insert((chunk.table, last, id));
            }
            if let Some(resized) = &mut self.resized {
                resized.insert(id);
            }
        }
    }

    /// The table's chunks that may have changed after this commit, as of the last `follow`.
    pub(crate) fn candidates(&self, table: TableId, after: CommitSeq) -> impl Iterator<Item = ChunkId> {
        let last = ChunkId(u32::MAX);
        self.ranked.range((table, after, last)..=(table, CommitSeq::MAX, last)).map(|(.., id)| *id)
    }

    /// The chunks that `follow` has met since the last call, dropped ones among them.
    pub(crate) fn take_resized(&mut self) -> BTreeSet<ChunkId> {
        self.resized.replace(BTreeSet::new()).unwrap_or_default()
    }

    pub(crate) fn changed(&self, chunk: &ChunkDef, after: CommitSeq) -> Vec<TimeRange> {
        match self.maps.get(&chunk.id).filter(|map| map.inherited.unwrap_or(self.leadership.0).max(map.whole) <= after)
        {
            None if Bug::UnknownChunkIsUnchanged.is_on()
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
    pub(crate) fn prune(&mut self, newest: &CatalogState, dropped: impl Iterator<Item = ChunkId>) {
        self.unpruned.extend(dropped);
        self.unpruned.retain(|id| {
            let (Some(chunk), Some(map)) = (newest.chunk_by_id(*id), self.maps.get_mut(id)) else {
                self.maps.remove(id);
                self.unranked.insert(*id);
                return false;
            };
            let points = newest.aggregates_over(chunk.table).map(|aggregate| aggregate.coverage.refreshed);
            if points.filter(|point| *point > CommitSeq::ZERO).all(|refreshed| map.newest <= refreshed) {
                (map.whole, map.cells) = (map.newest, Vec::new());
            }
            !map.cells.is_empty()
        });
    }

    /// Under the commit lock.
    ///
    /// # Errors
    /// `40001` when a chunk that the transaction drops has rows which its aggregates have not seen.
    pub(crate) fn check_archived(&self, archived: &[(ChunkId, CommitSeq)]) -> Result<()> {
        let is_late = |(chunk, seen): &(ChunkId, CommitSeq)| self.maps.get(chunk).is_some_and(|map| map.newest > *seen);
        if archived.iter().any(is_late) && !Bug::LateRowsDropped.is_on() {
            let text = "could not serialize access: a chunk was written to while its rows became history";
            return Err(Error::new(SqlState::SERIALIZATION_FAILURE, text).hint("Drop the chunks again."));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sequencer::state::inventory::tests::filled;

    #[test]
    fn only_written_and_unknown_chunks_are_candidates_however_long_the_table_is() {
        for chunks_count in [10, 100] {
            let (catalog, refreshed) = (filled(1, chunks_count), CommitSeq::before(1));
            let (mut maps, table) = (ChangeMaps::new(1, &catalog), catalog.tables().next().unwrap().id);
            (2..=chunks_count).for_each(|id| maps.learn(ChunkId(id), refreshed));
            maps.follow(&catalog);
            maps.take_resized();
            maps.note(&Written::from_iter([(ChunkId(7), Cells::All)]), CommitSeq(refreshed.0 + 1), 0);
            maps.follow(&catalog);
            assert_eq!(Vec::from_iter(maps.candidates(table, refreshed)), [ChunkId(7), ChunkId(1)]);
            assert_eq!(Vec::from_iter(maps.take_resized()), [ChunkId(7)]);
        }
    }
}
