//! What the leader and the nodes report about the tier.

use crate::nodes::Nodes;
use definitions::ChunkDef;
use proto::tier::TierStats;
use proto::{ChunkId, NodeName, NodeReplicas, ReplicaId, Result};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Their answer fits into a message, even with a thousand files for each.
const REPLICAS_PER_CALL: usize = 256;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TierStatus {
    pub tiered_count: usize,
    /// Chunks on their way to the tier or back.
    pub moving_count: usize,
    /// Sets that wait to be deleted.
    pub retired_count: usize,
    /// Claims of another cluster with the same id. Nothing is deleted while there is one.
    pub unknown_claims_count: usize,
    /// Why the leader could not write its claim or delete objects.
    pub bucket_error: Option<String>,
    /// Chunks whose moves keep failing.
    pub failing_count: usize,
    /// One of them, with the reason.
    pub move_error: Option<(ChunkId, String)>,
}

impl Nodes {
    /// Asks one replica of each chunk. Chunks that were never queued for the tier are left out.
    ///
    /// # Errors
    /// The nodes'; 08006 if no replica of a chunk is available.
    pub async fn tier_stats(&self, chunks: &[Arc<ChunkDef>], with_files: bool) -> Result<BTreeMap<ChunkId, TierStats>> {
        let (mut by_node, mut stats) = (BTreeMap::<&NodeName, Vec<(ChunkId, ReplicaId)>>::new(), BTreeMap::new());
        for chunk in chunks.iter().filter(|chunk| chunk.tier.is_some()) {
            let replica = chunk.in_sync().find(|replica| self.is_sound(replica)).unwrap_or(chunk.preferred());
            by_node.entry(&replica.node).or_default().push((chunk.id, replica.id));
        }
        for (node, all) in by_node {
            for asked in all.chunks(REPLICAS_PER_CALL) {
                let (ids, replicas): (Vec<_>, Vec<_>) = asked.iter().copied().unzip();
                stats.extend(ids.into_iter().zip(self.link(node)?.tier_stats(replicas, with_files).await?));
            }
        }
        Ok(stats)
    }
}
