//! Checking the files of a chunk's replicas, and comparing their rows. A damaged file is mended from another replica
//! (`balance`). A difference between sound files is a bug, and nobody knows which side is right: it is reported, and nothing is
//! deleted.

use crate::Sequencer;
use catalog::ChunkKey;
use cluster::admin::Verified;
use cluster::runtime::sleep;
use futures::future::join_all;
use proto::NodeReplicas;
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;
use std::time::Duration;

/// On average, of each replica.
const SCRUB_BYTES_PER_SECOND: f64 = (8 << 20) as f64;

impl Sequencer {
    /// Nothing for a chunk that was dropped.
    pub async fn verify(&self, chunk: ChunkKey) -> Verified {
        // In this order: what is in sync in the catalog has the snapshot.
        let snapshot = self.sequence.read();
        let (catalog, seq) = (self.catalog(), snapshot.seq());
        let Some(chunk) = catalog.chunk(chunk) else { return Verified::default() };
        let replicas = chunk.in_sync().cloned().collect::<Vec<_>>();
        let digests = replicas.into_iter().map(|replica| async move {
            let digest = async { self.nodes.link(&replica.node)?.digest(replica.id, seq).await }.await;
            (replica.node, digest)
        });
        let digests = join_all(digests).await;
        let read = digests.iter().filter_map(|(_, digest)| digest.as_ref().ok()).collect::<Vec<_>>();
        let differ = read.windows(2).any(|pair| pair[0] != pair[1]);
        if differ {
            tracing::error!(chunk = %chunk.id, snapshot = %seq, ?digests, "the replicas of a chunk have different rows");
            self.replication.diverged.lock().insert(chunk.id);
        } else if read.len() == digests.len() {
            self.replication.diverged.lock().remove(&chunk.id);
        }
        Verified { digests, differ }
    }

    /// Each chunk has its moment in the interval, so that nobody needs to remember how far the scrub has come.
    pub(super) async fn scrub(self: Arc<Self>, since_last_us: Range<i64>) {
        let phases = phases_between(since_last_us, self.options.replicas.scrub_interval);
        let mut due = Vec::new();
        phases.into_iter().for_each(|phases| due.extend(self.inventory().in_phases(phases)));
        for id in due {
            let Some(chunk) = self.catalog().chunk_by_id(id).cloned() else { continue };
            self.verify(ChunkKey::of(&chunk)).await;
            let bytes = self.nodes.stats(vec![&chunk]).await.values().map(|stats| stats.disk_bytes).max().unwrap_or(0);
            sleep(Duration::from_secs_f64(bytes as f64 / SCRUB_BYTES_PER_SECOND)).await;
        }
    }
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
