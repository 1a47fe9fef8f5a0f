//! Checking the files of a chunk's replicas, and comparing their rows. A damaged file is mended from another replica
//! (`balance`). A difference between sound files is a bug, and nobody knows which side is right: it is reported, and nothing is
//! deleted.
//!
//! The replicas of a chunk share its set in the bucket. A scrub checks only the sizes of those objects, and one replica reads them far
//! less often.

use crate::sequencer::Sequencer;
use catalog::ChunkKey;
use cluster::admin::Verified;
use cluster::runtime::sleep;
use futures::future::join_all;
use proto::tier::SetAccess;
use proto::{ChunkId, NodeName, NodeReplicas};
use std::collections::BTreeMap;
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;
use std::time::Duration;

/// On average, of each node.
const SCRUB_BYTES_PER_SECOND: f64 = (8 << 20) as f64;
/// A set is read once in so many intervals, which is 90 days by default.
const SET_INTERVALS: f64 = 90.0 / 7.0;

impl Sequencer {
    /// Nothing for a chunk that was dropped.
    pub async fn verify(&self, chunk: ChunkKey) -> Verified {
        self.compare_replicas(chunk, SetAccess::Read).await
    }

    async fn compare_replicas(&self, chunk: ChunkKey, access: SetAccess) -> Verified {
        // In this order: what is in sync in the catalog has the snapshot.
        let snapshot = self.sequence.read();
        let (catalog, seq) = (self.catalog(), snapshot.seq());
        // A restore does not fill the replicas of a chunk at the same moment.
        let Some(chunk) = catalog.chunk(chunk).filter(|_| !catalog.is_restoring()) else { return Verified::default() };
        let replicas = chunk.in_sync().cloned().collect::<Vec<_>>();
        let ignored = self.purging.ignored_in(chunk.id);
        let digests = replicas.into_iter().map(|replica| async move {
            let digest = async { self.nodes.link(&replica.node)?.digest(replica.id, seq, access).await }.await;
            (replica.node, digest)
        });
        let digests = join_all(digests).await;
        // While a chunk moves, its replicas leave out the rows of different sets.
        let has_rested =
            !chunk.is_moving() && self.catalog().chunk_by_id(chunk.id).is_some_and(|now| now.tier == chunk.tier);
        // While a purge begins, they leave out different columns.
        let have_same_columns =
            ignored == self.purging.ignored_in(chunk.id) && ignored.is_none_or(|ignored| ignored.since.is_some());
        if (access == SetAccess::Refer && !has_rested) || !have_same_columns {
            return Verified { digests, differ: false };
        }
        let read = digests.iter().filter_map(|(_, digest)| digest.as_ref().ok()).collect::<Vec<_>>();
        let differ = read.windows(2).any(|pair| pair[0] != pair[1]);
        if differ {
            tracing::error!(chunk = %chunk.id, snapshot = %seq, ?digests, "the replicas of a chunk have different rows");
            self.replication.diverged.lock().insert(chunk.id);
        } else if read.len() == digests.len() && (access == SetAccess::Read || chunk.sets().next().is_none()) {
            self.replication.diverged.lock().remove(&chunk.id);
        }
        Verified { digests, differ }
    }

    /// Each chunk has its moment in the interval, so that nobody needs to remember how far the scrub has come.
    pub(super) async fn scrub(self: Arc<Self>, since_last_us: Range<i64>) {
        let interval = self.options.replicas.scrub_interval;
        let due = self.chunks_due(since_last_us.clone(), interval);
        join_all(self.by_node(due).into_values().map(|chunks| self.compare_all(chunks))).await;
        let interval = Duration::try_from_secs_f64(interval.as_secs_f64() * SET_INTERVALS).unwrap_or(Duration::MAX);
        let due = self.chunks_due(since_last_us, interval);
        join_all(self.by_node(due).into_values().map(|chunks| self.read_sets(chunks))).await;
    }

    /// Each node works through the chunks that prefer it, beside the others.
    fn by_node(&self, chunks: Vec<ChunkId>) -> BTreeMap<NodeName, Vec<ChunkId>> {
        let (catalog, mut by_node) = (self.catalog(), BTreeMap::<_, Vec<_>>::new());
        for chunk in chunks.into_iter().filter_map(|id| catalog.chunk_by_id(id)) {
            by_node.entry(chunk.preferred().node.clone()).or_default().push(chunk.id);
        }
        by_node
    }

    async fn compare_all(&self, chunks: Vec<ChunkId>) {
        for id in chunks {
            let Some(chunk) = self.catalog().chunk_by_id(id).cloned() else { continue };
            self.compare_replicas(ChunkKey::of(&chunk), SetAccess::Refer).await;
            // A node also reads for the chunks that prefer others, so it rests for all replicas of its own.
            let stats = self.nodes.stats(vec![&chunk]).await;
            rest_after(stats.values().map(|stats| stats.disk_bytes - stats.bucket_bytes).sum()).await;
        }
    }

    async fn read_sets(&self, chunks: Vec<ChunkId>) {
        for id in chunks {
            self.read_set(id).await;
        }
    }

    fn chunks_due(&self, times_us: Range<i64>, interval: Duration) -> Vec<ChunkId> {
        let inventory = self.inventory();
        phases_between(times_us, interval).into_iter().flat_map(|phases| inventory.in_phases(phases)).collect()
    }

    /// The node remembers any damage, and reports it with its status.
    async fn read_set(&self, id: ChunkId) {
        let snapshot = self.sequence.read();
        let Some(chunk) = self.catalog().chunk_by_id(id).filter(|chunk| chunk.has_settled_set()).cloned() else {
            return;
        };
        let replica = chunk.in_sync().find(|replica| self.nodes.is_sound(replica)).unwrap_or(chunk.preferred());
        let read = async { self.nodes.link(&replica.node)?.digest(replica.id, snapshot.seq(), SetAccess::Read).await };
        if let Err(error) = read.await {
            tracing::warn!(chunk = %id, %error, "the scrub could not read a tiered chunk");
        }
        drop(snapshot);
        let bytes = self.nodes.stats(vec![&chunk]).await.get(&replica.id).map_or(0, |stats| stats.disk_bytes);
        rest_after(bytes).await;
    }
}

async fn rest_after(read_bytes: u64) {
    sleep(Duration::from_secs_f64(read_bytes as f64 / SCRUB_BYTES_PER_SECOND)).await;
}

/// The phases that pass in this time, if all of them pass once in each interval.
fn phases_between(times_us: Range<i64>, interval: Duration) -> Vec<RangeInclusive<u32>> {
    let phase = |time_us: i64| (i128::from(time_us) << u32::BITS) / interval.as_micros().max(1) as i128;
    let (start, end) = (phase(times_us.start), phase(times_us.end));
    let (first, last) = (start as u32, (end.min(start + (1 << u32::BITS)) - 1) as u32);
    match first <= last {
        _ if end <= start => Vec::new(),
        true => vec![first..=last],
        false => vec![first..=u32::MAX, 0..=last],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_phase_passes_once_in_an_interval_and_once_in_a_jump_of_the_clock() {
        for (times_us, count) in
            [(&[30, 31, 99, 100, 100, 130][..], 1), (&[30, 120, 210, 230], 2), (&[7, 950], 1), (&[9, 3], 0)]
        {
            let steps = times_us.windows(2).flat_map(|it| phases_between(it[0]..it[1], Duration::from_micros(100)));
            for phase in [0, 1 << 30, 3 << 30, u32::MAX] {
                assert_eq!(steps.clone().filter(|phases| phases.contains(&phase)).count(), count, "{times_us:?}");
            }
        }
    }
}
