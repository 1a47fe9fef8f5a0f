//! A data node: the real store, behind calls that may be late or lost. `node::Node` has threads, so its few lines between
//! a call and the store are repeated here.

use crate::executor::{Host, Simulated, between, percent, sleep_ms, spawn};
use crate::network::{Trouble, lost};
use crate::tables::{self, NODES};
use crate::world::World;
use async_trait::async_trait;
use bytes::Bytes;
use cluster::runtime::timeout;
use cluster::txn::InjectedBug;
use futures::{StreamExt, TryStreamExt, stream};
use proto::{
    ChunkLayout, ChunkStats, ChunkWrite, ClusterId, CommitMode, CommitSeq, DataNode, Digest, Error, FragmentMessage,
    FragmentRequest, FragmentStream, FrameStream, NodeIdentity, NodeName, NodeStatus, Reaction, ReplicaId, Result,
    SqlState, SubTxn, TxnId, TxnOutcome, WriteStream,
};
use std::ops::Range;
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use storage::{StorageError, Store, StoreOptions};
use tokio::sync::oneshot;

/// A connection breaks when its packets are lost for so long.
const SILENCE_MAX: Duration = Duration::from_millis(1000);

/// One run of a node.
pub struct Node {
    pub store: Store,
    pub horizon: CommitSeq,
    process: u64,
}

pub fn start(world: &World, index: usize) {
    let options = StoreOptions {
        background: false,
        reserve_bytes: 0,
        log_segment_bytes_max: 64 << 10,
        // In some runs of a node, every transaction spills.
        spill_bytes: if world.has_faults() && percent(10) { 64 } else { 1 << 20 },
        stage_wait_max: Duration::ZERO,
        lock_wait_max: Duration::ZERO,
        ..StoreOptions::default()
    };
    let disk = Arc::new(world.disk(Host::Node(index)));
    let store = match Store::open(disk, Arc::new(Simulated), Arc::new(Simulated), Path::new("/node"), options) {
        Ok(store) => store,
        Err(error) => return world.check_disk_has_failed(Host::Node(index), &error.into()),
    };
    for txn in store.status().in_doubt {
        world.count("vote in doubt after a restart");
        if InjectedBug::ForgetPrepared.is_on() {
            let _ = store.abort(txn);
        }
    }
    *world.nodes[index].lock() = Some(Node { store, horizon: CommitSeq::ZERO, process: between(0..u64::MAX) });
}

impl Node {
    fn stage(&self, txn: TxnId, sub: SubTxn, continues: bool, writes: Vec<ChunkWrite>) -> Result<(), StorageError> {
        if continues && self.store.outcome(txn)? == TxnOutcome::Unknown {
            return Err(StorageError::TxnLost(txn));
        }
        if !continues && self.store.holds_rows_of(txn) {
            return Err(StorageError::Txn { txn, reason: "its first rows came twice".to_owned() });
        }
        self.store.stage(txn, sub, writes)?;
        // The work of the sealing thread, whose failure is not the caller's.
        let _ = self.store.seal_due();
        Ok(())
    }
}

/// A server's handle to a node. As over gRPC, it reaches only the run that answered first.
pub struct Connection {
    world: Arc<World>,
    from: Host,
    index: usize,
    process: OnceLock<u64>,
}

impl Connection {
    pub fn new(world: &Arc<World>, from: Host, name: &NodeName) -> Connection {
        Connection { world: Arc::clone(world), from, index: index_of(name), process: OnceLock::new() }
    }

    async fn call<T: Send + 'static>(
        &self,
        on_loss: Reaction,
        work: impl FnOnce(&mut Node) -> Result<T, StorageError> + Send + 'static,
    ) -> Result<T> {
        let (world, index, wanted) = (Arc::clone(&self.world), self.index, self.process.get().copied());
        let (from, to) = (self.from, Host::Node(index));
        let breaks = on_loss != Reaction::Retry && world.network.has(Trouble::BrokenCalls(to)) && percent(25);
        let (answer, answered) = oneshot::channel();
        spawn(to, async move {
            if breaks {
                sleep_ms(if percent(50) { 0..1 } else { 1..600 }).await;
            }
            if timeout(SILENCE_MAX, world.network.carry(from, to)).await.is_err() {
                return;
            }
            let result =
                world.nodes[index].lock().as_mut().filter(|node| wanted.is_none_or(|it| it == node.process)).map(work);
            if let Some(result) = result.filter(|_| !world.disk(to).crashed())
                && timeout(SILENCE_MAX, world.network.carry(to, from)).await.is_ok()
            {
                let _ = answer.send(result);
            }
        });
        if breaks {
            sleep_ms(1..10).await;
            return Err(lost(on_loss));
        }
        Ok(answered.await.map_err(|_| lost(on_loss))??)
    }

    fn note_commit(&self, txn: TxnId, seq: CommitSeq, mode: CommitMode) {
        self.world.history.lock().sequences.insert(txn, seq);
        self.world.history.lock().decisions.insert((txn, self.index));
        self.world.count(if mode == CommitMode::Prepared { "decision told" } else { "one-round commit" });
        self.world.note_commit_at(Host::Node(self.index));
    }
}

pub fn index_of(name: &NodeName) -> usize {
    NODES.iter().position(|known| *name == NodeName::from(*known)).unwrap()
}

#[async_trait]
impl DataNode for Connection {
    async fn hello(&self) -> Result<NodeStatus> {
        let (status, process) = self.call(Reaction::Retry, |node| Ok((node.store.status(), node.process))).await?;
        self.bind_to(process)?;
        Ok(status)
    }

    fn process(&self) -> Option<u64> {
        self.process.get().copied()
    }

    fn bind_to(&self, process: u64) -> Result<()> {
        if *self.process.get_or_init(|| process) == process { Ok(()) } else { Err(lost(Reaction::Retry)) }
    }

    async fn attach(&self, identity: NodeIdentity) -> Result<()> {
        self.call(Reaction::Retry, move |node| node.store.attach(identity)).await
    }

    async fn fence(&self, cluster: ClusterId, epoch: u64) -> Result<()> {
        self.call(Reaction::Retry, move |node| node.store.fence(cluster, epoch)).await
    }

    async fn stage(&self, txn: TxnId, sub: SubTxn, continues: bool, writes: Vec<ChunkWrite>) -> Result<CommitSeq> {
        let stage =
            move |node: &mut Node| node.stage(txn, sub, continues, writes).map(|()| node.store.predecessor(txn));
        self.call(Reaction::Abort, stage).await
    }

    async fn discard(&self, txn: TxnId, subs: Range<SubTxn>) -> Result<()> {
        self.call(Reaction::Abort, move |node| node.store.discard(txn, subs)).await
    }

    async fn prepare(&self, txn: TxnId) -> Result<()> {
        self.world.note_commit_at(Host::Node(self.index));
        self.call(Reaction::Abort, move |node| node.store.prepare(txn)).await
    }

    async fn stage_and_commit(
        &self,
        txn: TxnId,
        sub: SubTxn,
        writes: Vec<ChunkWrite>,
        seq: CommitSeq,
        mode: CommitMode,
    ) -> Result<bool> {
        self.note_commit(txn, seq, mode);
        let commit = move |node: &mut Node| {
            if !writes.is_empty() && percent(15) {
                return Ok(false);
            }
            node.stage(txn, sub, false, writes)?;
            node.store.commit(txn, seq, mode).map(|()| true)
        };
        self.call(Reaction::Resolve, commit).await
    }

    async fn commit(&self, txn: TxnId, seq: CommitSeq, mode: CommitMode) -> Result<()> {
        self.note_commit(txn, seq, mode);
        self.call(Reaction::Resolve, move |node| node.store.commit(txn, seq, mode)).await
    }

    async fn abort(&self, txn: TxnId) -> Result<()> {
        self.world.history.lock().aborted.insert(txn);
        self.call(Reaction::Retry, move |node| node.store.abort(txn)).await
    }

    async fn outcome(&self, txn: TxnId) -> Result<TxnOutcome> {
        self.call(Reaction::Retry, move |node| node.store.outcome(txn)).await
    }

    /// Scans one replica. It refuses every snapshot below the horizon, which the store does only after a vacuum.
    async fn execute(&self, fragment: FragmentRequest) -> Result<FragmentStream> {
        let (replica, snapshot) = (fragment.scans[0].chunks[0], fragment.snapshot);
        let scan = move |node: &mut Node| {
            node.store.check_epoch(snapshot.epoch())?;
            (snapshot >= node.horizon).then(|| tables::scan(&node.store, replica, snapshot)).transpose()
        };
        let batches = self.call(Reaction::Retry, scan).await?;
        let batches = batches.ok_or_else(|| Error::new(SqlState::SNAPSHOT_TOO_OLD, "snapshot too old"))?;
        Ok(stream::iter(batches).map(FragmentMessage::Batch).map(Ok).boxed())
    }

    async fn advance_horizon(&self, horizon: CommitSeq) -> Result<()> {
        let advance = move |node: &mut Node| {
            node.horizon = node.horizon.max(horizon);
            node.store.advance_horizon(horizon)
        };
        self.call(Reaction::Retry, advance).await
    }

    async fn chunk_stats(&self, chunks: Vec<ReplicaId>) -> Result<Vec<ChunkStats>> {
        self.call(Reaction::Retry, move |node| node.store.chunk_stats(&chunks)).await
    }

    async fn seal_chunks(&self, chunks: Vec<ReplicaId>, layout: ChunkLayout) -> Result<()> {
        let seal =
            move |node: &mut Node| chunks.into_iter().try_for_each(|chunk| node.store.seal_sorted(chunk, &layout));
        self.call(Reaction::Retry, seal).await
    }

    async fn drop_chunks(&self, chunks: Vec<ReplicaId>) -> Result<()> {
        self.call(Reaction::Retry, move |node| node.store.drop_chunks(&chunks)).await
    }

    async fn identify(&self, txn: TxnId, claims: Vec<ChunkWrite>) -> Result<Vec<Bytes>> {
        self.call(Reaction::Retry, move |node| claims.iter().map(|claim| node.store.identify(txn, claim)).collect())
            .await
    }

    async fn staged(&self, txn: TxnId, replica: ReplicaId) -> Result<WriteStream> {
        let writes: Vec<ChunkWrite> =
            self.call(Reaction::Retry, move |node| node.store.staged(txn, replica)?.collect()).await?;
        Ok(stream::iter(writes).map(Ok).boxed())
    }

    async fn export(&self, replica: ReplicaId, after: CommitSeq, until: CommitSeq, epoch: u64) -> Result<FrameStream> {
        let export = move |node: &mut Node| -> Result<Vec<Bytes>, StorageError> {
            node.store.check_epoch(epoch)?;
            node.store.export(replica, after, until)?.collect()
        };
        Ok(stream::iter(self.call(Reaction::Retry, export).await?).map(Ok).boxed())
    }

    async fn import(&self, replica: ReplicaId, frames: FrameStream) -> Result<()> {
        let frames: Vec<Bytes> = frames.try_collect().await?;
        self.world.count("round of a catch-up");
        sleep_ms(1..80).await;
        let import = move |node: &mut Node| {
            let mut import = node.store.import(replica, &frames[0])?;
            frames[1..].iter().try_for_each(|frame| import.push(frame))?;
            import.finish()
        };
        self.call(Reaction::Retry, import).await
    }

    async fn digest(&self, replica: ReplicaId, snapshot: CommitSeq) -> Result<Digest> {
        self.call(Reaction::Retry, move |node| node.store.digest(replica, snapshot)).await
    }
}
