//! Answers from the change maps, and fills them with what only the nodes know.

use crate::sequencer::Sequencer;
use catalog::CatalogState;
use cluster::Link;
use cluster::cells::MINUTE_US;
use definitions::ChunkDef;
use futures::future::join_all;
use parking_lot::RwLockWriteGuard;
use proto::failpoint::Bug;
use proto::{ChunkId, CommitSeq, NodeChunks, NodeName, Result, TableId, TimeRanges};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// For so long after a write, a chunk is expected to get another.
const ACTIVE_US: u64 = 10 * MINUTE_US;
/// With no more chunks, a debug build checks the changes of a table against a walk of them all.
const CHECKED_CHUNKS_MAX: usize = 64;

impl Sequencer {
    /// The times of each of the table's chunks that may have changed after this commit. Unchanged chunks are left out.
    pub(crate) fn changed(&self, table: TableId, after: CommitSeq) -> BTreeMap<ChunkId, TimeRanges> {
        let (catalog, mut maps) = (self.catalog(), self.change_maps.write());
        maps.follow(&catalog);
        let (maps, chunks) = (RwLockWriteGuard::downgrade(maps), catalog.chunks(table));
        let is_found = |chunk: &Arc<ChunkDef>| {
            maps.changed(chunk, after).is_empty() || maps.candidates(table, after).any(|id| id == chunk.id)
        };
        debug_assert!(chunks.len() > CHECKED_CHUNKS_MAX || chunks.iter().all(is_found));
        let candidates = maps.candidates(table, after).filter_map(|id| chunks.get(id));
        let changed = candidates.map(|chunk| (chunk.id, TimeRanges::from_iter(maps.changed(chunk, after))));
        let is_missed = |chunk: &ChunkId| {
            Bug::StaleChangeMaps.is_on() && maps.newest(*chunk).is_some_and(|(seq, _)| seq >= self.snapshot())
        };
        changed.filter(|(chunk, times)| !times.is_empty() && !is_missed(chunk)).collect()
    }

    /// Whether rows of the chunk have changed in the last minutes.
    pub fn is_being_written(&self, chunk: ChunkId) -> bool {
        let newest = self.change_maps.read().newest(chunk);
        newest.is_some_and(|(_, then)| self.clock.now_us().abs_diff(then) < ACTIVE_US) && !Bug::LateRowsDropped.is_on()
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
        // The chunks below aggregates that no node has been asked about, as of the catalog that was `seen`.
        let (mut seen, mut unknown) = (Arc::new(CatalogState::new(self.id)), BTreeSet::new());
        // How the catalog and the nodes were when none of them could be asked about.
        let mut stuck = None;
        self.repeat(self.options.check_interval, move |sequencer| {
            let catalog = sequencer.catalog();
            sequencer.change_maps.write().follow(&catalog);
            let older = std::mem::replace(&mut seen, Arc::clone(&catalog));
            if older.seq() != catalog.seq() {
                let (former, current): (Vec<_>, Vec<_>) = catalog.changed_chunks(&older).into_iter().unzip();
                let tip = sequencer.tip.lock();
                sequencer.change_maps.write().prune(&tip.catalog, former.iter().flatten().map(|chunk| chunk.id));
                drop(tip);
                let is_source = |catalog: &CatalogState, table| catalog.aggregates_over(table).next().is_some();
                let aggregates = catalog.aggregates().differences(older.aggregates()).into_iter();
                let sources = aggregates.filter_map(|(_, new, _)| Some(new?.hypertable));
                let chunks = sources.filter(|id| !is_source(&older, *id)).flat_map(|id| catalog.chunks(id).iter());
                let added = current.iter().flatten().filter(|chunk| is_source(&catalog, chunk.table));
                unknown.extend(chunks.chain(added).map(|chunk| chunk.id));
            }
            let at_sound = |chunk: &Arc<ChunkDef>| {
                Some(Arc::new(
                    chunk.with(vec![chunk.in_sync().find(|replica| sequencer.nodes.is_sound(replica))?.clone()]),
                ))
            };
            let nodes = sequencer.nodes.all().iter().map(Link::generation).collect::<Vec<_>>();
            let (now, mut asked) = (Some((catalog.seq(), nodes)), Vec::new());
            if now != stuck {
                unknown.retain(|id| catalog.chunk_by_id(*id).is_some() && !sequencer.change_maps.read().is_known(*id));
                asked.extend(unknown.iter().filter_map(|id| at_sound(catalog.chunk_by_id(*id)?)));
                stuck = now.filter(|_| asked.is_empty());
            }
            // A node that does not answer is asked again.
            async move { drop(sequencer.ask_last_commits(&asked).await) }
        });
    }
}
