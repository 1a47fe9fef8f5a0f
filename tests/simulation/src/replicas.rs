//! A data node's calls on whole replicas: copies, digests, and moves to and from the tier.

use crate::executor::{Host, between, percent, sleep, sleep_ms, spawn};
use crate::network::lost;
use crate::node::Connection;
use crate::tables;
use crate::workload::TIER_KEEP;
use crate::world::{Node, World};
use async_trait::async_trait;
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use proto::bucket::Objects;
use proto::copies::{CopyRequest, Publication, PublishRequest};
use proto::tier::{MoveStep, ReplicaMove, SetAccess, TierStats};
use proto::{CommitSeq, Digest, Error, FrameStream, NodeReplicas, Reaction, ReplicaId, Result, SqlState};
use std::sync::Arc;
use storage::{StorageError, Store};
use tokio::sync::oneshot;

#[async_trait]
impl NodeReplicas for Connection {
    async fn export(
        &self,
        replica: ReplicaId,
        after: CommitSeq,
        until: CommitSeq,
        epoch: u64,
        sets: SetAccess,
    ) -> Result<FrameStream> {
        let export = move |store: &Store| -> Result<Vec<Bytes>, StorageError> {
            store.check_epoch(epoch)?;
            match sets {
                SetAccess::Read => store.export(replica, after, until)?.collect(),
                SetAccess::Refer => store.export_for_replica(replica, after, until)?.collect(),
            }
        };
        Ok(stream::iter(self.critical_call(Reaction::Retry, export).await?).map(Ok).boxed())
    }

    async fn import(&self, replica: ReplicaId, frames: FrameStream) -> Result<()> {
        let frames: Vec<Bytes> = frames.try_collect().await?;
        self.world.count("round of a catch-up");
        let (world, (sender, outcome)) = (Arc::clone(&self.world), oneshot::channel());
        let receive = move |node: &mut Node| {
            node.imports.push((tables::received(&node.store, replica, &frames)?, sender));
            Ok(())
        };
        // Some outlast a barrier. They then never arrive, or are listed late.
        let delay = || sleep_ms(if percent(3) { 400..700 } else { 1..40 });
        delay().await;
        self.call(Reaction::Retry, receive).await?;
        delay().await;
        let finish = move |node: &mut Node| {
            let (imports, senders): (Vec<_>, Vec<_>) = node.imports.drain(..).unzip();
            (1..imports.len()).for_each(|_| world.count("import listed with another"));
            senders
                .into_iter()
                .zip(node.store.finish_imports(imports))
                .for_each(|(to, outcome)| drop(to.send(outcome)));
            Ok(())
        };
        [self.from, Host::Node(self.index)].into_iter().for_each(|host| self.world.note_critical_step(host));
        self.call(Reaction::Retry, finish).await?;
        Ok(outcome.await.map_err(|_| lost(Reaction::Retry))??)
    }

    async fn publish(&self, request: PublishRequest) -> Result<Publication> {
        let PublishRequest { replica, after, until, epoch, .. } = request;
        let frames = self.export(replica, after, until, epoch, SetAccess::Refer).await?.try_collect().await?;
        let ticket = between(0..u64::MAX);
        self.call(Reaction::Retry, move |node| Ok(node.published.insert(ticket, frames))).await?;
        Ok(Publication { ticket, progress: stream::empty().boxed() })
    }

    async fn copy(&self, CopyRequest { replica, source, ticket, .. }: CopyRequest) -> Result<u64> {
        let is_source = |index: &usize| catalog::node_of_member(*index as u64 + 1) == source.identity.name;
        let index = self.world.machines().into_iter().find(is_source).unwrap();
        self.world.note_critical_step(Host::Node(index));
        self.sometimes_delay().await;
        let source = Connection::new(&self.world, Host::Node(self.index), index);
        let fetched = source.call(Reaction::Retry, move |node| Ok(node.published.remove(&ticket))).await;
        let frames = fetched.and_then(|frames| frames.ok_or_else(|| lost(Reaction::Retry)));
        let frames = frames.map_err(|error| Error { names_node: true, ..error })?;
        self.world.count("copy from node to node");
        let bytes = frames.iter().map(|frame| frame.len() as u64).sum();
        self.import(replica, stream::iter(frames).map(Ok).boxed()).await.map(|()| bytes)
    }

    async fn digest(&self, replica: ReplicaId, snapshot: CommitSeq, sets: SetAccess) -> Result<Digest> {
        let digest = move |node: &mut Node| match sets {
            SetAccess::Read => node.store.digest(replica, snapshot),
            SetAccess::Refer => node.store.digest_without_set(replica, snapshot),
        };
        self.call(Reaction::Retry, digest).await
    }

    async fn move_replica(&self, request: ReplicaMove) -> Result<()> {
        self.sometimes_delay().await;
        if self.world.has_faults() && percent(12) {
            spawn(Host::Outside, deliver_late(Arc::clone(&self.world), self.index, request));
            return Err(Error::new(SqlState::QUERY_CANCELED, "the call was given up"));
        }
        self.world.note_critical_step(self.from);
        // Some are cut short after a segment.
        let goes_on = !(self.world.has_faults() && percent(5));
        self.critical_call(Reaction::Retry, move |store| store.move_replica(&request, &mut |_| goes_on)).await?;
        self.world.count(match request.step {
            MoveStep::Upload(_) => "set uploaded",
            MoveStep::Adopt(_) => "set adopted",
            MoveStep::ToDirectory { .. } => "move to a tier directory",
            MoveStep::Download => "move back from the tier",
        });
        Ok(())
    }

    async fn tier_stats(&self, replicas: Vec<ReplicaId>, _: bool) -> Result<Vec<TierStats>> {
        let ask = move |node: &mut Node| Ok(replicas.iter().map(|id| node.store.tier_stats(*id)).collect());
        let stats = self.call(Reaction::Retry, ask).await;
        self.sometimes_delay().await;
        stats
    }
}

/// For a call that its caller has given up. Of an upload, it is the objects that are late. The rules assume that they arrive within
/// twice the time for which sets stay.
async fn deliver_late(world: Arc<World>, index: usize, request: ReplicaMove) {
    let delay = TIER_KEEP * between(0..200) as u32 / 100;
    let deliver = || {
        world.nodes[index].lock().as_ref().is_some_and(|node| node.store.move_replica(&request, &mut |_| true).is_ok())
    };
    let (MoveStep::Upload(set), Some(bucket)) = (request.step, &world.bucket) else {
        sleep(delay).await;
        return world.count(if deliver() { "late move to or from the tier" } else { "late move refused" });
    };
    deliver();
    let mut objects = Vec::new();
    for key in bucket.keys() {
        if key.starts_with(&set.prefix())
            && let Ok(Some(bytes)) = bucket.download(&key)
        {
            bucket.remove(&key);
            objects.push((key, bytes));
        }
    }
    sleep(delay).await;
    for (key, bytes) in objects {
        let _ = bucket.upload(&key, bytes);
    }
}
