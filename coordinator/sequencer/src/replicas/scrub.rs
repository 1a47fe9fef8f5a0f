//! Checking the files of a chunk's replicas, and comparing their rows. A damaged file is mended from another replica
//! (`balance`). A difference between sound files is a bug, and nobody knows which side is right: it is reported, and nothing is
//! deleted.

use crate::Sequencer;
use catalog::ChunkKey;
use cluster::admin::Verified;
use cluster::runtime::sleep;
use futures::future::join_all;
use proto::NodeReplicas;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

/// On average, of each replica.
const SCRUB_BYTES_PER_SECOND: f64 = (8 << 20) as f64;
/// Its multiples spread evenly over the interval.
const GOLDEN_RATIO: f64 = 0.618_033_988_749_895;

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
        let interval_us = self.options.replicas.scrub_interval.as_secs_f64() * 1e6;
        let round = |id: u32, time_us: i64| (time_us as f64 / interval_us + f64::from(id) * GOLDEN_RATIO).floor();
        let is_due = |id: u32| round(id, since_last_us.start) < round(id, since_last_us.end);
        let due = self.catalog().all_chunks().filter(|chunk| is_due(chunk.id.0)).cloned().collect::<Vec<_>>();
        for chunk in due {
            self.verify(ChunkKey::of(&chunk)).await;
            let bytes = self.nodes.stats(vec![&chunk]).await.values().map(|stats| stats.disk_bytes).max().unwrap_or(0);
            sleep(Duration::from_secs_f64(bytes as f64 / SCRUB_BYTES_PER_SECOND)).await;
        }
    }
}
