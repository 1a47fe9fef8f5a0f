//! How the frames of one copy get to their target. Mostly the target fetches them from the source. The leader relays those that
//! it makes of hints, and all of them before the upgrade is finalized. It also relays every other try of a copy that fails, so
//! that replicas are repaired even if their nodes cannot reach each other.

use crate::sequencer::Sequencer;
use crate::sequencer::state::Progress;
use catalog::Gate;
use cluster::Link;
use cluster::runtime::sleep;
use definitions::Replica;
use futures::{StreamExt, TryStreamExt};
use proto::copies::{CopyBudget, CopyRequest, Publication, PublishRequest, SMALL_COPY_BYTES};
use proto::failpoint::Bug;
use proto::metrics::METRICS;
use proto::tier::SetAccess;
use proto::{CommitSeq, FrameStream, NodeAddress, NodeIdentity, NodeReplicas, ReplicaId, Result};
use std::sync::Arc;
use tokio::sync::OnceCell;

/// The copies of one batch.
pub(super) struct Transfers {
    sequencer: Arc<Sequencer>,
    target: Link,
    /// These two serve the copies that are relayed. For the others, the nodes have their own.
    large_copy: Arc<tokio::sync::Mutex<()>>,
    budget: Arc<CopyBudget>,
}

impl Transfers {
    pub(super) fn to(sequencer: &Arc<Sequencer>, target: Link) -> Transfers {
        Transfers { sequencer: Arc::clone(sequencer), target, large_copy: Arc::default(), budget: Arc::default() }
    }

    /// Gives the `replica` the commits of the `source` in this range.
    pub(super) async fn copy(
        &self,
        source: &Replica,
        replica: ReplicaId,
        after: CommitSeq,
        until: CommitSeq,
    ) -> Result<()> {
        let (sequencer, catalog) = (&self.sequencer, self.sequencer.catalog());
        let (link, epoch) = (sequencer.nodes.link(&source.node)?, until.epoch());
        let failures = sequencer.replication.progress.lock().get(&replica).map_or(0, |progress| progress.failures);
        let are_connected = sequencer.nodes.are_connected(&[source.node.clone(), self.target.name().clone()]);
        if !(are_connected && catalog.allows(Gate::DirectCopies)) || failures % 2 == 1 {
            proto::mark!("recovery: the leader relays a copy");
            let frames = link.export(source.id, after, until, epoch, SetAccess::Refer).await?;
            return self.relay(frames, replica, after).await;
        }
        let bytes_per_second = self.rate(after);
        let Publication { ticket, mut progress } =
            link.publish(PublishRequest { replica: source.id, after, until, epoch, bytes_per_second }).await?;
        let identity = NodeIdentity { cluster: sequencer.id, name: source.node.clone() };
        let source = NodeAddress { identity, address: catalog.node(&source.node)?.address() };
        let mut counted = 0;
        let reported = async {
            while let Some(bytes) = progress.try_next().await? {
                count(sequencer, replica, bytes - std::mem::replace(&mut counted, bytes));
            }
            // Only the target knows whether it has all frames.
            std::future::pending().await
        };
        let copied = tokio::select! {
            biased;
            copied = self.target.copy(CopyRequest { replica, source, ticket, bytes_per_second }) => copied,
            failed = reported => failed,
        };
        match copied {
            Err(error) if error.names_node && Bug::FailedFetchCounts.is_on() => Ok(()),
            copied => copied.map(|bytes| count(sequencer, replica, bytes.saturating_sub(counted))),
        }
    }

    /// The frames have the commits behind `after`. A large copy waits for its turn.
    pub(super) async fn relay(&self, frames: FrameStream, replica: ReplicaId, after: CommitSeq) -> Result<()> {
        // It outlives the stream, as the import's memory does.
        let turn = Arc::new(OnceCell::new());
        let (sequencer, own_turn, rate) = (Arc::clone(&self.sequencer), Arc::clone(&turn), self.rate(after));
        let (large_copy, budget, mut bytes) = (Arc::clone(&self.large_copy), Arc::clone(&self.budget), 0);
        let frames = frames.and_then(move |frame| {
            let frame_bytes = frame.len() as u64;
            bytes += frame_bytes;
            count(&sequencer, replica, frame_bytes);
            let pause = rate.map(|rate| budget.pause(frame_bytes, rate, sequencer.clock.elapsed()));
            let large = (bytes > SMALL_COPY_BYTES).then(|| (Arc::clone(&own_turn), Arc::clone(&large_copy)));
            async move {
                if let Some(pause) = pause.filter(|pause| !pause.is_zero()) {
                    sleep(pause).await;
                }
                if let Some((turn, large_copy)) = large {
                    turn.get_or_init(|| large_copy.lock_owned()).await;
                }
                Ok(frame)
            }
        });
        self.target.import(replica, frames.boxed()).await
    }

    /// Only a whole copy is held to the budget.
    fn rate(&self, after: CommitSeq) -> Option<u64> {
        (after == CommitSeq::ZERO).then_some(self.sequencer.options.replicas.copy_bytes_per_second)
    }
}

fn count(sequencer: &Sequencer, replica: ReplicaId, bytes: u64) {
    METRICS.replica_bytes.add(bytes);
    note(sequencer, replica, |progress| progress.copied_bytes += bytes);
}

pub(super) fn note(sequencer: &Sequencer, replica: ReplicaId, change: impl FnOnce(&mut Progress)) {
    change(sequencer.replication.progress.lock().entry(replica).or_default());
}
