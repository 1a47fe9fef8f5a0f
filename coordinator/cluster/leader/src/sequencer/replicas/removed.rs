//! Replicas that the catalog lists although they were dropped. No commit can bring that about, but the data directories of
//! earlier releases may have them, and their tables can then be neither read nor written.
//!
//! A listed replica that is still garbage keeps its rows, because `drop_garbage` only forgets it. One that its node has removed is
//! copied again from another replica. If there is none, the rows are gone, and the chunk is dropped.

use crate::sequencer::Sequencer;
use catalog::{CatalogChange, ChunkKey, ReplicaChange};
use cluster::runtime::{sleep, timeout};
use proto::statistics::{ChangesRequest, ScalarKind};
use proto::{ColumnId, CommitSeq, NodeChunks, NodeName, ReplicaId, Result, SqlState};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// How long a new leadership waits for the first round before it serves clients.
const FIRST_ROUND_TIMEOUT: Duration = Duration::from_millis(250);
/// Keeps each answer small.
const REPLICAS_PER_CALL: usize = 4096;

impl Sequencer {
    /// Looks at each node once in a leadership, as soon as the node is up.
    pub(crate) async fn repair_removed_replicas(self: &Arc<Self>) {
        let mut left = self.catalog().nodes().map(|node| node.name.clone()).collect::<BTreeSet<_>>();
        let (sequencer, stop, pause) = (Arc::downgrade(self), self.stop.clone(), self.options.check_interval);
        let (first_round, ended) = tokio::sync::oneshot::channel::<()>();
        let rounds = async move {
            let mut first_round = Some(first_round);
            loop {
                let Some(sequencer) = sequencer.upgrade().filter(|it| !it.ended.is_cancelled()) else { return };
                for name in left.clone() {
                    let is_gone = sequencer.catalog().node(&name).is_err();
                    if is_gone || sequencer.repair_node(&name).await.unwrap_or(false) {
                        left.remove(&name);
                    }
                }
                drop((sequencer, first_round.take()));
                if left.is_empty() {
                    return;
                }
                sleep(pause).await;
            }
        };
        self.spawn(async move { stop.run_until_cancelled(rounds).await.unwrap_or(()) });
        // The rounds go on in the background.
        let _ = timeout(FIRST_ROUND_TIMEOUT, ended).await;
    }

    /// Returns whether the node was up, and so has been looked at.
    async fn repair_node(self: &Arc<Self>, name: &NodeName) -> Result<bool> {
        if !self.nodes.is_up(name) {
            return Ok(false);
        }
        let (link, catalog, mut listed) = (self.nodes.link(name)?, self.catalog(), Vec::new());
        for chunk in catalog.all_chunks() {
            listed.extend(chunk.replica_on(name).map(|replica| (ChunkKey::of(chunk), replica.id)));
        }
        for part in listed.chunks(REPLICAS_PER_CALL) {
            let ids = part.iter().map(|own| own.1).collect::<Vec<_>>();
            let stats = link.chunk_stats(ids).await?;
            let held = stats.iter().map(|stats| stats.chunk).collect::<BTreeSet<_>>();
            for &(key, id) in part {
                // The node also lacks a replica that never had a row. Only one that it has removed is refused with 40001.
                if !held.contains(&id)
                    && let Err(error) = link.changed_series(probe(id, self.snapshot())).await
                    && error.code == SqlState::SERIALIZATION_FAILURE
                    && error.message.contains(&format!("chunk {id} was dropped"))
                {
                    self.unlist(key, id).await?;
                }
            }
        }
        Ok(true)
    }

    /// Does nothing if the replica has left the catalog meanwhile, which is the usual reason for its removal.
    async fn unlist(self: &Arc<Self>, key: ChunkKey, id: ReplicaId) -> Result<()> {
        let catalog = self.catalog();
        let Some(chunk) = catalog.chunk(key).filter(|chunk| chunk.replica(id).is_some()) else { return Ok(()) };
        if chunk.in_sync().any(|other| other.id != id) {
            return self.change(vec![ReplicaChange::Renew(self.new_replica_id()).of(chunk, id)]).await;
        }
        proto::mark!("recovery: a chunk without rows is dropped");
        tracing::warn!(table = %key.table, chunk = %key.id, "dropping a chunk whose rows were already removed");
        self.change(vec![CatalogChange::DropChunk { table: key.table, chunk: key.id }]).await
    }
}

/// The cheapest call that reads a replica. Its column means nothing to a node that lacks the replica. It asks for no old
/// rows, because a replica that has just arrived may have them in the bucket.
fn probe(chunk: ReplicaId, after: CommitSeq) -> ChangesRequest {
    ChangesRequest { chunk, series: (ColumnId(1), ScalarKind::Int), after }
}
