//! Which replicas catch up next, and which of them together. A whole copy is a catch-up from commit 0.

use super::batch::Batch;
use crate::sequencer::Sequencer;
use cluster::Link;
use definitions::{ChunkDef, Replica, ReplicaState};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use proto::{CommitSeq, NodeName};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const BATCH_REPLICAS_MAX: usize = 256;
/// No replica of a batch is in sync before all are copied, so a batch is what takes about a second.
const BATCH_BYTES_MAX: u64 = 64 << 20;

type Due = Vec<(Arc<ChunkDef>, Replica)>;

/// Each has a queue of its own, so that a node that was away for a moment does not wait for gigabytes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Lack {
    LatestCommits,
    Everything,
}

impl Lack {
    fn of(replica: &Replica) -> Option<Lack> {
        match replica.state {
            ReplicaState::InSync { .. } => None,
            ReplicaState::EMPTY => Some(Lack::Everything),
            ReplicaState::Behind { .. } => Some(Lack::LatestCommits),
        }
    }
}

impl Sequencer {
    /// All nodes catch up side by side, each with one batch after the other.
    pub(super) async fn catch_up_all(self: Arc<Self>, lack: Lack) {
        let (mut batches, mut busy) = (FuturesUnordered::new(), BTreeSet::new());
        while self.check().is_ok() {
            for (node, due) in self.due(lack) {
                if let Ok(target) = self.nodes.link(&node)
                    && busy.insert(node)
                {
                    batches.push(Arc::clone(&self).run_batch(target, due));
                }
            }
            let Some(node) = batches.next().await else { return };
            busy.remove(&node);
        }
    }

    /// Brings the first of these replicas in sync. Returns their node.
    async fn run_batch(self: Arc<Self>, target: Link, mut due: Due) -> NodeName {
        let node = target.name().clone();
        due.truncate(self.batch_length(&due[..due.len().min(BATCH_REPLICAS_MAX)]).await);
        Batch::new(&self, target, due).run().await;
        node
    }

    /// For each node: chunks with the fewest replicas in sync first, and of these the newest.
    fn due(&self, lack: Lack) -> BTreeMap<NodeName, Due> {
        let (inventory, now) = (self.inventory(), self.clock.elapsed());
        let (progress, mut due) = (self.replication.progress.lock(), Vec::new());
        for group in inventory.groups() {
            let sources_count = group.sample().nodes().filter(|node| self.node_up(node)).count();
            let targets = group.sample().replicas.iter().enumerate().filter(|(_, replica)| {
                Lack::of(replica) == Some(lack)
                    && self.node_up(&replica.node)
                    && !self.nodes.is_avoided(&replica.node)
                    && (sources_count > 0 || self.hints_for(&inventory.catalog, group.sample(), replica).is_some())
            });
            due.extend(targets.flat_map(|(at, _)| group.chunks().map(move |it| (sources_count, it, &it.replicas[at]))));
        }
        due.retain(|(.., replica)| progress.get(&replica.id).is_none_or(|it| !it.is_running && it.retry_at <= now));
        due.sort_by_key(|(sources_count, chunk, _)| (*sources_count, Reverse(chunk.time.end())));
        let mut by_node = BTreeMap::<NodeName, Due>::new();
        for (_, chunk, replica) in due {
            by_node.entry(replica.node.clone()).or_default().push((Arc::clone(chunk), replica.clone()));
        }
        by_node
    }

    /// How many of these make a batch, by an estimate of what they lack.
    async fn batch_length(&self, due: &[(Arc<ChunkDef>, Replica)]) -> usize {
        if due.len() == 1 {
            return 1;
        }
        let stats = self.nodes.stats(due.iter().map(|(chunk, _)| chunk).collect()).await;
        let bytes_of =
            |replica: &Replica| stats.get(&replica.id).map_or(0, |it| it.disk_bytes - it.bucket_bytes + it.delta_bytes);
        let mut bytes = 0;
        let fitting = due.iter().take_while(|(chunk, replica)| {
            let kept = if replica.state == ReplicaState::EMPTY { 0 } else { bytes_of(replica) };
            bytes += chunk.in_sync().map(bytes_of).max().unwrap_or(0).abs_diff(kept);
            bytes <= self.options.replicas.copy_bytes_per_second.min(BATCH_BYTES_MAX)
        });
        fitting.count().max(1)
    }

    /// Above every commit so far, below all that follow.
    pub(crate) fn unused_sequence(&self) -> CommitSeq {
        let seq = self.sequence.open();
        self.sequence.close(seq);
        seq
    }
}
