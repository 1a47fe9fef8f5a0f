//! The calls of a link, each with its timeout and with what silence means for it.

use super::Link;
use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::StreamExt;
use proto::copies::{CopyRequest, Publication, PublishRequest};
use proto::health::DiskHealth;
use proto::statistics::{ChangedSeries, ChangesRequest, Sample, SampleRequest};
use proto::tier::{ReplicaMove, SetAccess, TierStats};
use proto::{
    ChunkLayout, ChunkStats, ChunkWrite, ClusterId, CommitMode, CommitSeq, DataNode, Digest, FragmentRequest,
    FragmentStream, FrameStream, NodeChunks, NodeControl, NodeIdentity, NodeQueries, NodeReplicas, NodeStatus,
    NodeTransactions, Offer, Reaction, ReplicaId, Result, SubTxn, TxnId, TxnOutcome, WriteStream,
};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

/// For the copy of a whole replica, however slow its throttle.
const IMPORT_TIMEOUT: Duration = Duration::from_hours(24);

#[async_trait]
impl NodeControl for Link {
    async fn hello(&self) -> Result<NodeStatus> {
        let status =
            self.call(self.timeouts().hello, Reaction::Retry, |node| async move { node.hello().await }).await?;
        self.shared.state.write().damaged = status.damaged.iter().copied().collect();
        self.note_report(&status);
        Ok(status)
    }

    fn process(&self) -> Option<u64> {
        self.shared.state.read().node.as_ref()?.process()
    }

    async fn disk_health(&self) -> Result<Option<DiskHealth>> {
        self.ask(|node| async move { node.disk_health().await }).await
    }

    async fn attach(&self, identity: NodeIdentity) -> Result<()> {
        self.ask(|node| async move { node.attach(identity).await }).await
    }

    async fn fence(&self, cluster: ClusterId, epoch: u64) -> Result<()> {
        self.ask(|node| async move { node.fence(cluster, epoch).await }).await
    }

    async fn adopt_time_zones(&self, rules: Bytes) -> Result<()> {
        self.ask(|node| async move { node.adopt_time_zones(rules).await }).await
    }

    async fn grant_reserve(&self, txn: TxnId) -> Result<()> {
        self.ask(|node| async move { node.grant_reserve(txn).await }).await
    }

    async fn adopt_version(&self, version: u32) -> Result<()> {
        self.ask(|node| async move { node.adopt_version(version).await }).await
    }
}

#[async_trait]
impl NodeTransactions for Link {
    async fn stage(&self, txn: TxnId, sub: SubTxn, continues: bool, writes: Vec<ChunkWrite>) -> Result<CommitSeq> {
        let limit = self.timeouts().stage;
        self.call_with_rows(limit, |node| async move { node.stage(txn, sub, continues, writes).await }).await
    }

    async fn change(
        &self,
        txn: TxnId,
        sub: SubTxn,
        continues: bool,
        write: ChunkWrite,
    ) -> Result<Option<proto::Changed>> {
        let limit = self.timeouts().stage;
        self.call_with_rows(limit, |node| async move { node.change(txn, sub, continues, write).await }).await
    }

    async fn identify(&self, txn: TxnId, claims: Vec<ChunkWrite>) -> Result<Vec<Bytes>> {
        self.call(self.timeouts().stage, Reaction::Retry, |node| async move { node.identify(txn, claims).await }).await
    }

    async fn check_unremoved(&self, txn: TxnId, rows: Vec<ChunkWrite>) -> Result<()> {
        let limit = self.timeouts().stage;
        self.call(limit, Reaction::Retry, |node| async move { node.check_unremoved(txn, rows).await }).await
    }

    async fn held(&self, txn: TxnId, locks: Vec<ChunkWrite>) -> Result<Vec<(i64, i64, i64)>> {
        self.call(self.timeouts().stage, Reaction::Retry, |node| async move { node.held(txn, locks).await }).await
    }

    async fn staged(&self, txn: TxnId, replicas: Vec<ReplicaId>) -> Result<WriteStream> {
        self.stream(|node| async move { node.staged(txn, replicas).await }).await
    }

    async fn discard(&self, txn: TxnId, subs: Range<SubTxn>) -> Result<()> {
        self.call(self.timeouts().call, Reaction::Abort, |node| async move { node.discard(txn, subs).await }).await
    }

    async fn prepare(&self, txn: TxnId) -> Result<()> {
        self.call_with_rows(self.timeouts().commit, |node| async move { node.prepare(txn).await }).await
    }

    async fn stage_and_prepare(&self, txn: TxnId, sub: SubTxn, writes: Vec<ChunkWrite>) -> Result<()> {
        let limit = self.timeouts().stage;
        self.call_with_rows(limit, |node| async move { node.stage_and_prepare(txn, sub, writes).await }).await
    }

    async fn stage_and_commit(
        &self,
        txn: TxnId,
        sub: SubTxn,
        writes: Vec<ChunkWrite>,
        seq: CommitSeq,
        mode: CommitMode,
    ) -> Result<bool> {
        let call = |node: Arc<dyn DataNode>| async move { node.stage_and_commit(txn, sub, writes, seq, mode).await };
        let outcome = self.call(self.timeouts().commit, Reaction::Resolve, call).await;
        self.acknowledged().lock().note_commit(seq, mode, matches!(outcome, Ok(true)));
        outcome
    }

    async fn commit(&self, txn: TxnId, seq: CommitSeq, mode: CommitMode) -> Result<()> {
        let limit = self.timeouts().commit;
        let outcome =
            self.call(limit, Reaction::Resolve, |node| async move { node.commit(txn, seq, mode).await }).await;
        self.acknowledged().lock().note_commit(seq, mode, outcome.is_ok());
        outcome
    }

    async fn abort(&self, txn: TxnId) -> Result<()> {
        self.ask(|node| async move { node.abort(txn).await }).await
    }

    async fn outcome(&self, txn: TxnId) -> Result<TxnOutcome> {
        self.ask(|node| async move { node.outcome(txn).await }).await
    }
}

#[async_trait]
impl NodeQueries for Link {
    async fn execute(&self, mut fragment: FragmentRequest) -> Result<FragmentStream> {
        fragment.txn.take_if(|_| self.hides_own_changes);
        if let Some(reads) = &self.reads {
            // No commit can change the past. A read of changes has noted its whole table.
            let of_present = fragment.scans.iter().filter(|scan| scan.as_of.is_none());
            reads.note_replicas(of_present.flat_map(|scan| scan.chunks.iter().copied()));
        }
        self.stream(|node| async move { node.execute(fragment).await }).await
    }

    async fn offer(&self, offer: Offer) -> Result<()> {
        self.ask(|node| async move { node.offer(offer).await }).await
    }

    async fn sample(&self, request: SampleRequest) -> Result<Sample> {
        self.ask(|node| async move { node.sample(request).await }).await
    }
}

#[async_trait]
impl NodeChunks for Link {
    async fn advance_horizon(&self, horizon: CommitSeq, oldest_read: CommitSeq) -> Result<()> {
        self.ask(|node| async move { node.advance_horizon(horizon, oldest_read).await }).await
    }

    async fn chunk_stats(&self, chunks: Vec<ReplicaId>) -> Result<Vec<ChunkStats>> {
        self.ask(|node| async move { node.chunk_stats(chunks).await }).await
    }

    async fn set_indexes(&self, list: proto::IndexList) -> Result<()> {
        self.ask(|node| async move { node.set_indexes(list).await }).await
    }

    async fn index_sizes(&self, chunks: Vec<ReplicaId>) -> Result<Vec<proto::IndexSize>> {
        self.ask(|node| async move { node.index_sizes(chunks).await }).await
    }

    async fn changed_series(&self, request: ChangesRequest) -> Result<Vec<ChangedSeries>> {
        self.ask(|node| async move { node.changed_series(request).await }).await
    }

    async fn last_commits(&self, chunks: Vec<ReplicaId>) -> Result<Vec<CommitSeq>> {
        self.ask(|node| async move { node.last_commits(chunks).await }).await
    }

    async fn seal_chunks(&self, chunks: Vec<ReplicaId>, layout: ChunkLayout) -> Result<()> {
        self.call(self.timeouts().seal, Reaction::Retry, |node| async move { node.seal_chunks(chunks, layout).await })
            .await
    }

    async fn purge(&self, step: proto::purge::PurgeStep) -> Result<proto::purge::PurgeAnswer> {
        // It waits for compactions and for the bucket, which says nothing about the node.
        self.call(IMPORT_TIMEOUT, Reaction::Retry, |node| async move { node.purge(step).await }).await
    }

    async fn drop_chunks(&self, chunks: Vec<ReplicaId>) -> Result<()> {
        self.ask(|node| async move { node.drop_chunks(chunks).await }).await
    }
}

#[async_trait]
impl NodeReplicas for Link {
    async fn export(
        &self,
        replica: ReplicaId,
        after: CommitSeq,
        until: CommitSeq,
        epoch: u64,
        sets: SetAccess,
    ) -> Result<FrameStream> {
        self.stream(|node| async move { node.export(replica, after, until, epoch, sets).await }).await
    }

    async fn import(&self, replica: ReplicaId, frames: FrameStream) -> Result<()> {
        // What goes wrong where the frames come from says nothing about this node.
        let frames = frames.map(|frame| {
            frame.map_err(|mut error| {
                error.names_node = true;
                error
            })
        });
        self.call(IMPORT_TIMEOUT, Reaction::Retry, |node| async move { node.import(replica, frames.boxed()).await })
            .await?;
        self.acknowledged().lock().needs_marker = true;
        Ok(())
    }

    async fn publish(&self, request: PublishRequest) -> Result<Publication> {
        let mut ticket = 0;
        let given = &mut ticket;
        let progress = self
            .stream(|node| async move {
                let publication = node.publish(request).await?;
                *given = publication.ticket;
                Ok(publication.progress)
            })
            .await?;
        Ok(Publication { ticket, progress })
    }

    async fn copy(&self, request: CopyRequest) -> Result<u64> {
        let bytes = self.call(IMPORT_TIMEOUT, Reaction::Retry, |node| async move { node.copy(request).await }).await?;
        self.acknowledged().lock().needs_marker = true;
        Ok(bytes)
    }

    async fn digest(&self, replica: ReplicaId, snapshot: CommitSeq, sets: SetAccess) -> Result<Digest> {
        let limit = self.timeouts().seal;
        self.call(limit, Reaction::Retry, |node| async move { node.digest(replica, snapshot, sets).await }).await
    }

    async fn move_replica(&self, request: ReplicaMove) -> Result<()> {
        // A slow bucket says nothing about the node, so the caller sets the limit.
        self.call(IMPORT_TIMEOUT, Reaction::Retry, |node| async move { node.move_replica(request).await }).await
    }

    async fn tier_stats(&self, replicas: Vec<ReplicaId>, with_files: bool) -> Result<Vec<TierStats>> {
        self.ask(|node| async move { node.tier_stats(replicas, with_files).await }).await
    }
}
