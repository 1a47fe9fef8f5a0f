//! The node's calls on whole replicas: copies, digests, and moves to and from the tier.

use crate::copies::Receipt;
use crate::node::{Node, blocking, streamed};
use async_trait::async_trait;
use futures::TryStreamExt;
use proto::copies::{CopyRequest, Publication, PublishRequest};
use proto::tier::{ReplicaMove, SetAccess, TierStats};
use proto::{CommitSeq, Digest, FrameStream, NodeReplicas, ReplicaId, Result};
use std::sync::Arc;
use std::sync::mpsc::{RecvTimeoutError, sync_channel};
use std::time::Duration;

#[async_trait]
impl NodeReplicas for Node {
    async fn export(
        &self,
        replica: ReplicaId,
        after: CommitSeq,
        until: CommitSeq,
        epoch: u64,
        sets: SetAccess,
    ) -> Result<FrameStream> {
        self.store.check_epoch(epoch)?;
        self.stored(move |store| match sets {
            SetAccess::Read => store.export(replica, after, until).map(streamed),
            SetAccess::Refer => store.export_for_replica(replica, after, until).map(streamed),
        })
        .await
    }

    async fn import(&self, replica: ReplicaId, mut frames: FrameStream) -> Result<()> {
        let mut import = self.store.import(replica, &frames.try_next().await?.unwrap_or_default())?;
        while let Some(frame) = frames.try_next().await? {
            import = blocking(move || import.push(&frame).map(|()| import)).await?;
        }
        let imports = Arc::clone(&self.imports);
        self.stored(move |store| imports.finish(store, import)).await
    }

    async fn publish(&self, request: PublishRequest) -> Result<Publication> {
        let PublishRequest { replica, after, until, epoch, bytes_per_second } = request;
        let frames = self.export(replica, after, until, epoch, SetAccess::Refer).await?;
        Ok(self.copies.publish(frames, bytes_per_second))
    }

    async fn copy(&self, request: CopyRequest) -> Result<u64> {
        let receipt = Arc::<Receipt>::default();
        let frames = self.copies.fetch(&request, Arc::clone(&receipt)).await?;
        self.import(request.replica, frames).await.map(|()| receipt.bytes())
    }

    async fn digest(&self, replica: ReplicaId, snapshot: CommitSeq, sets: SetAccess) -> Result<Digest> {
        self.store.check_epoch(snapshot.epoch())?;
        self.stored(move |store| match sets {
            SetAccess::Read => store.digest(replica, snapshot),
            SetAccess::Refer => store.digest_without_set(replica, snapshot),
        })
        .await
    }

    async fn move_replica(&self, request: ReplicaMove) -> Result<()> {
        // Nothing is sent. The move ends when the sender is dropped with this call.
        let (_caller, cancelled) = sync_channel::<()>(0);
        let (clock, mut paid_until) = (Arc::clone(&self.clock), self.clock.elapsed());
        let mut pace = move |bytes: u64| {
            let (now, price) = (clock.elapsed(), bytes as f64 / request.bytes_per_second.max(1) as f64);
            paid_until = now.max(paid_until + Duration::from_secs_f64(price));
            cancelled.recv_timeout(paid_until.saturating_sub(now)) == Err(RecvTimeoutError::Timeout)
        };
        self.stored(move |store| store.move_replica(&request, &mut pace)).await
    }

    async fn tier_stats(&self, replicas: Vec<ReplicaId>, with_files: bool) -> Result<Vec<TierStats>> {
        let shown = move |stats: TierStats| if with_files { stats } else { TierStats { files: Vec::new(), ..stats } };
        self.stored(move |store| Ok(replicas.into_iter().map(|id| shown(store.tier_stats(id))).collect())).await
    }
}
