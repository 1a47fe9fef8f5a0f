//! A data node: the real store, behind calls that may be late or lost. A task does the work of the store's threads.

use crate::executor::{Host, Simulated, between, now, percent, sleep, sleep_ms, spawn};
use crate::network::{Trouble, lost};
use crate::world::{Node, World};
use crate::{by_key, tables};
use async_trait::async_trait;
use bytes::Bytes;
use cluster::runtime::timeout;
use futures::{StreamExt, stream};
use proto::failpoint::Bug;
use proto::health::DiskHealth;
use proto::statistics::{ChangedSeries, ChangesRequest, Sample, SampleRequest};
use proto::{
    Changed, ChunkLayout, ChunkStats, ChunkWrite, ClusterId, CommitMode, CommitSeq, Error, FragmentMessage,
    FragmentRequest, FragmentStream, IndexList, IndexSize, NodeChunks, NodeControl, NodeIdentity, NodeQueries,
    NodeStatus, NodeTransactions, Offer, Reaction, ReplicaId, Result, Round, SqlState, SubTxn, TxnId, TxnOutcome,
    TxnStep, WriteStream,
};
use std::ops::Range;
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use storage::{StorageError, Store, participant};
use tokio::sync::oneshot;

/// A connection breaks when its packets are lost for so long.
const SILENCE_MAX: Duration = Duration::from_millis(1000);

pub fn start(world: &Arc<World>, index: usize) {
    let options = crate::store_options::draw(world, index);
    let (host, sync_delay) = (Host::Node(index), options.sync_delay);
    let (disk, own) = (Arc::new(world.disk(host)), Arc::new(Simulated(host)));
    let store = match Store::open(disk, own.clone(), own, Path::new("/node"), options) {
        Ok(store) => store,
        Err(error) => return world.check_disk_has_failed(host, &error.into()),
    };
    for txn in store.status().in_doubt {
        world.count("vote in doubt after a restart");
        if Bug::ForgetPrepared.is_on() {
            let _ = store.abort(txn);
        }
    }
    *world.nodes[index].lock() = Some(Node {
        store,
        imports: Vec::new(),
        published: Default::default(),
        horizon: CommitSeq::ZERO,
        process: between(0..u64::MAX),
    });
    world.history.lock().note_synced(index);
    spawn(host, keep_up(Arc::clone(world), index, sync_delay));
}

/// A failure here is no caller's.
async fn keep_up(world: Arc<World>, index: usize, interval: Duration) {
    loop {
        sleep(interval).await;
        let node = world.nodes[index].lock();
        let store = &node.as_ref().unwrap().store;
        if store.sync().is_ok() {
            world.history.lock().note_synced(index);
        }
        (0..store.seal_due().unwrap_or(0)).for_each(|_| world.count("seal"));
        let (windows_count, finished_count) = (store.windows_count(), store.finished_count());
        (0..store.merge_due().unwrap_or(0)).for_each(|_| world.count("compaction"));
        (windows_count..store.windows_count()).for_each(|_| world.count(&format!("window in {:?}", world.workload)));
        (finished_count..store.finished_count()).for_each(|_| world.count("finished chunk"));
        (0..crate::indexes::build(store)).for_each(|_| world.count("index"));
    }
}

fn resolver(store: &Store) -> impl Fn(TxnId, &ChunkWrite) -> Option<proto::Resolved> {
    |txn, write| by_key::resolve(store, txn, write)
}

/// A server's handle to a node. As over gRPC, it reaches only the run that answered first.
pub struct Connection {
    pub world: Arc<World>,
    pub from: Host,
    pub index: usize,
    process: OnceLock<u64>,
}

impl Connection {
    pub fn new(world: &Arc<World>, from: Host, index: usize) -> Connection {
        Connection { world: Arc::clone(world), from, index, process: OnceLock::new() }
    }

    pub async fn call<T: Send + 'static>(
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

    /// As `call`, for one that faults wait for.
    pub async fn critical_call<T: Send + 'static>(
        &self,
        on_loss: Reaction,
        work: impl FnOnce(&Store) -> Result<T, StorageError> + Send + 'static,
    ) -> Result<T> {
        self.world.note_critical_step(Host::Node(self.index));
        self.call(on_loss, |node| work(&node.store)).await
    }

    /// Long enough for a copy of a replica, or for another goal.
    pub async fn sometimes_delay(&self) {
        if self.world.has_faults() && percent(12) {
            sleep_ms(100..600).await;
        }
    }

    async fn commit_with(
        &self,
        txn: TxnId,
        stage: Option<(SubTxn, Vec<ChunkWrite>)>,
        seq: CommitSeq,
        mode: CommitMode,
    ) -> Result<bool> {
        let (world, index) = (Arc::clone(&self.world), self.index);
        world.history.lock().sequences.insert(txn, seq);
        world.history.lock().decisions.insert((txn, index));
        world.count(match mode {
            CommitMode::Prepared => "decision told",
            CommitMode::Recorded => "decision applied without an fsync",
            CommitMode::OnePhase => "one-round commit",
            CommitMode::Asynchronous => "asynchronous commit",
        });
        let commit = move |store: &Store| {
            // It is short of memory.
            if stage.as_ref().is_some_and(|(_, writes)| !writes.is_empty()) && percent(15) {
                return Ok(false);
            }
            let is_repeated = matches!(store.outcome(txn)?, TxnOutcome::Committed(_));
            let round = Round { txn, stage, step: TxnStep::Commit(seq, mode) };
            let is_done = participant::step_all(store, &resolver(store), vec![round]).remove(0)?;
            match mode {
                _ if !is_done || is_repeated => {}
                CommitMode::Asynchronous => world.history.lock().note_unsynced(index, txn),
                CommitMode::Recorded => {}
                _ => world.history.lock().note_synced(index),
            }
            Ok(is_done)
        };
        let is_done = self.critical_call(Reaction::Resolve, commit).await?;
        // A declined commit gives its sequence back, and may go on in two phases.
        if !is_done {
            self.world.history.lock().decisions.remove(&(txn, index));
        }
        Ok(is_done)
    }
}

#[async_trait]
impl NodeControl for Connection {
    async fn hello(&self) -> Result<NodeStatus> {
        let hello = |node: &mut Node| Ok((node.store.status(), node.store.usage().tier, node.process));
        let (mut status, tier, process) = self.call(Reaction::Retry, hello).await?;
        status.usage.tier = tier;
        if let Some((_, free)) = self.world.short_disk.lock().filter(|(index, _)| *index == self.index) {
            (status.usage.disk_bytes, status.usage.disk_free_bytes) = (100 << 26, free << 26);
            *self.world.last_shortage.lock() = Some(now());
        }
        self.bind_to(process)?;
        Ok(status)
    }

    fn process(&self) -> Option<u64> {
        self.process.get().copied()
    }

    fn bind_to(&self, process: u64) -> Result<()> {
        if *self.process.get_or_init(|| process) == process { Ok(()) } else { Err(lost(Reaction::Retry)) }
    }

    async fn disk_health(&self) -> Result<Option<DiskHealth>> {
        self.call(Reaction::Retry, |_| Ok(Some(DiskHealth::default()))).await
    }

    async fn attach(&self, identity: NodeIdentity) -> Result<()> {
        self.call(Reaction::Retry, move |node| node.store.attach(identity)).await
    }

    async fn fence(&self, cluster: ClusterId, epoch: u64) -> Result<()> {
        self.call(Reaction::Retry, move |node| node.store.fence(cluster, epoch)).await
    }

    async fn adopt_time_zones(&self, _: Bytes) -> Result<()> {
        Ok(())
    }

    async fn grant_reserve(&self, txn: TxnId) -> Result<()> {
        self.call(Reaction::Retry, move |node| {
            node.store.grant_reserve(txn);
            Ok(())
        })
        .await
    }

    async fn adopt_version(&self, version: u32) -> Result<()> {
        self.call(Reaction::Retry, move |node| node.store.adopt_version(version)).await
    }
}

#[async_trait]
impl NodeTransactions for Connection {
    async fn stage(&self, txn: TxnId, sub: SubTxn, continues: bool, writes: Vec<ChunkWrite>) -> Result<CommitSeq> {
        let stage = move |Node { store, .. }: &mut Node| {
            participant::stage(store, &resolver(store), txn, sub, continues, writes)?;
            // The sealing thread spills at once.
            let _ = store.seal_due();
            Ok(store.predecessor(txn))
        };
        self.call(Reaction::Abort, stage).await
    }

    async fn change(&self, txn: TxnId, sub: SubTxn, continues: bool, write: ChunkWrite) -> Result<Option<Changed>> {
        let change = move |store: &Store| participant::change(store, &resolver(store), txn, sub, continues, &write);
        self.critical_call(Reaction::Abort, change).await
    }

    async fn identify(&self, txn: TxnId, claims: Vec<ChunkWrite>) -> Result<Vec<Bytes>> {
        self.call(Reaction::Retry, move |node| claims.iter().map(|claim| node.store.identify(txn, claim)).collect())
            .await
    }

    async fn check_unremoved(&self, txn: TxnId, rows: Vec<ChunkWrite>) -> Result<()> {
        self.call(Reaction::Retry, move |node| node.store.check_unremoved(txn, &rows)).await
    }

    async fn held(&self, txn: TxnId, locks: Vec<ChunkWrite>) -> Result<Vec<(i64, i64, i64)>> {
        self.call(Reaction::Retry, move |node| node.store.held(txn, &locks)).await
    }

    async fn staged(&self, txn: TxnId, replicas: Vec<ReplicaId>) -> Result<WriteStream> {
        let writes: Vec<ChunkWrite> = self
            .call(Reaction::Retry, move |node| {
                storage::participant::staged(&node.store, txn, replicas.clone()).collect()
            })
            .await?;
        Ok(stream::iter(writes).map(Ok).boxed())
    }

    async fn discard(&self, txn: TxnId, subs: Range<SubTxn>) -> Result<()> {
        self.critical_call(Reaction::Abort, move |store| store.discard(txn, subs)).await
    }

    async fn prepare(&self, txn: TxnId) -> Result<()> {
        self.critical_call(Reaction::Abort, move |store| store.prepare(txn)).await
    }

    async fn stage_and_commit(
        &self,
        txn: TxnId,
        sub: SubTxn,
        writes: Vec<ChunkWrite>,
        seq: CommitSeq,
        mode: CommitMode,
    ) -> Result<bool> {
        self.commit_with(txn, Some((sub, writes)), seq, mode).await
    }

    async fn commit(&self, txn: TxnId, seq: CommitSeq, mode: CommitMode) -> Result<()> {
        let entry = self.world.committed_entry(txn.epoch).filter(|_| mode == CommitMode::Recorded);
        self.world.history.lock().records_needed.remove(&(txn, self.index));
        self.commit_with(txn, None, seq, mode).await?;
        self.world.history.lock().records_needed.extend(entry.map(|entry| ((txn, self.index), entry)));
        Ok(())
    }

    async fn abort(&self, txn: TxnId) -> Result<()> {
        self.world.history.lock().aborted.insert(txn);
        self.call(Reaction::Retry, move |node| node.store.abort(txn)).await
    }

    async fn outcome(&self, txn: TxnId) -> Result<TxnOutcome> {
        self.call(Reaction::Retry, move |node| node.store.outcome(txn)).await
    }
}

#[async_trait]
impl NodeQueries for Connection {
    /// Scans one replica. It refuses every snapshot below the horizon, which the store does only after a vacuum.
    async fn execute(&self, fragment: FragmentRequest) -> Result<FragmentStream> {
        let (replica, snapshot) = (fragment.scans[0].chunks[0], fragment.snapshot);
        let scan = move |node: &mut Node| {
            if let Some(window) = &fragment.scans[0].window {
                let scan = || tables::scan_window(&node.store, replica, window.after, snapshot);
                return (window.after >= node.horizon).then(scan).transpose();
            }
            node.store.check_epoch(snapshot.epoch())?;
            (snapshot >= node.horizon).then(|| tables::scan(&node.store, replica, snapshot, fragment.txn)).transpose()
        };
        let batches = self.call(Reaction::Retry, scan).await?;
        let batches = batches.ok_or_else(|| Error::new(SqlState::SNAPSHOT_TOO_OLD, "snapshot too old"))?;
        Ok(stream::iter(batches).map(FragmentMessage::Batch).map(Ok).boxed())
    }

    async fn offer(&self, _: Offer) -> Result<()> {
        unreachable!("only SQL asks for it")
    }

    async fn sample(&self, _: SampleRequest) -> Result<Sample> {
        unreachable!("only SQL asks for it")
    }
}

#[async_trait]
impl NodeChunks for Connection {
    async fn advance_horizon(&self, horizon: CommitSeq, oldest_read: CommitSeq) -> Result<()> {
        let held = *self.world.held.lock();
        assert!(held.is_none_or(|held| horizon <= held), "the horizon {horizon} has passed a hold at {held:?}");
        let advance = move |node: &mut Node| {
            node.horizon = node.horizon.max(horizon);
            node.store.advance_horizon(horizon, oldest_read)
        };
        self.call(Reaction::Retry, advance).await
    }

    async fn chunk_stats(&self, chunks: Vec<ReplicaId>) -> Result<Vec<ChunkStats>> {
        self.call(Reaction::Retry, move |node| node.store.chunk_stats(&chunks)).await
    }

    async fn set_indexes(&self, _: IndexList) -> Result<()> {
        Ok(())
    }

    async fn index_sizes(&self, _: Vec<ReplicaId>) -> Result<Vec<IndexSize>> {
        unreachable!("only SQL asks for it")
    }

    async fn changed_series(&self, request: ChangesRequest) -> Result<Vec<ChangedSeries>> {
        self.call(Reaction::Retry, move |node| node.store.changed_series(&request)).await
    }

    async fn last_commits(&self, chunks: Vec<ReplicaId>) -> Result<Vec<CommitSeq>> {
        self.call(Reaction::Retry, move |node| node.store.last_commits(&chunks)).await
    }

    async fn seal_chunks(&self, chunks: Vec<ReplicaId>, layout: ChunkLayout) -> Result<()> {
        let seal =
            move |node: &mut Node| chunks.into_iter().try_for_each(|chunk| node.store.seal_sorted(chunk, &layout));
        self.call(Reaction::Retry, seal).await
    }

    async fn purge(&self, step: proto::purge::PurgeStep) -> Result<proto::purge::PurgeAnswer> {
        self.call(Reaction::Retry, move |node| node.store.purge(step)).await
    }

    async fn drop_chunks(&self, chunks: Vec<ReplicaId>) -> Result<()> {
        self.call(Reaction::Retry, move |node| node.store.drop_chunks(&chunks)).await
    }
}
