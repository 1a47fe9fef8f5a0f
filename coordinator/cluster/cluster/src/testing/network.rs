//! Nodes in memory, reached by their addresses, that fail on demand.

use crate::NodeConnector;
use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use proto::copies::{CopyRequest, Publication, PublishRequest};
use proto::health::DiskHealth;
use proto::ipc::decode_body;
use proto::statistics::{ChangedSeries, ChangesRequest, Sample, SampleRequest};
use proto::tier::{ReplicaMove, SetAccess, TierStats};
use proto::{
    Changed, ChunkLayout, ChunkStats, ChunkWrite, ClusterId, CommitMode, CommitSeq, DataNode, Digest, Error,
    FragmentRequest, FragmentStream, FrameStream, IndexList, IndexSize, NodeChunks, NodeControl, NodeIdentity,
    NodeName, NodeQueries, NodeReplicas, NodeStatus, NodeTransactions, Offer, PROTOCOL, Reaction, ReplicaId, Result,
    SqlState, SubTxn, TxnId, TxnOutcome, WriteStream,
};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use tokio::sync::Semaphore;

/// Whether a node dies before a request arrives, or after it has had its effect.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Death {
    Before,
    After,
}

/// All nodes by address, and the next death.
#[derive(Default)]
pub struct Network {
    nodes: Mutex<BTreeMap<String, Arc<FakeNode>>>,
    faults: Arc<Mutex<Faults>>,
}

#[derive(Default)]
struct Faults {
    /// Calls that change a transaction, over all nodes.
    calls: u64,
    death: Option<(u64, Death)>,
}

impl NodeConnector for Network {
    fn connect(&self, _: &NodeName, address: &str) -> Result<Arc<dyn DataNode>> {
        let node = self.nodes.lock().get(address).cloned();
        node.map(|node| node as Arc<dyn DataNode>).ok_or_else(|| lost(Reaction::Retry))
    }
}

impl Network {
    pub fn add(&self, address: &str, incarnation: u64) -> Arc<FakeNode> {
        let disk = Disk { incarnation, ..Disk::default() };
        let state = State { disk, ..State::default() };
        let node =
            Arc::new(FakeNode { state: Mutex::new(state), gate: Mutex::default(), faults: Arc::clone(&self.faults) });
        self.nodes.lock().insert(address.to_owned(), Arc::clone(&node));
        node
    }

    /// The node that gets call number `at` from now dies of it.
    pub fn kill_at(&self, at: u64, death: Death) {
        *self.faults.lock() = Faults { calls: 0, death: Some((at, death)) };
    }

    pub fn calls(&self) -> u64 {
        self.faults.lock().calls
    }

    pub fn restart_all(&self) {
        self.faults.lock().death = None;
        self.nodes.lock().values().for_each(|node| node.restart());
    }
}

fn not_modelled() -> Error {
    Error::unsupported("this call on a node that only counts rows").hint("Test it with a real store.")
}

fn lost(reaction: Reaction) -> Error {
    Error::new(SqlState::CONNECTION_FAILURE, "connection refused").reaction(reaction)
}

#[derive(Default, Clone)]
pub struct Disk {
    incarnation: u64,
    identity: Option<NodeIdentity>,
    epoch_max: u64,
    prepared: BTreeMap<TxnId, Rows>,
    committed: BTreeMap<TxnId, (CommitSeq, Rows)>,
    dropped: BTreeSet<ReplicaId>,
}

type Rows = Vec<(ReplicaId, usize)>;

#[derive(Default)]
struct Staged {
    rows: Vec<(SubTxn, ReplicaId, usize)>,
    /// The first sub-transaction some rows of which were refused.
    broken: Option<SubTxn>,
}

impl Staged {
    /// What can be voted for.
    fn whole(self) -> Result<Rows> {
        match self.broken {
            None => Ok(self.rows.into_iter().map(|(_, chunk, rows)| (chunk, rows)).collect()),
            Some(_) => Err(Error::new(SqlState::SERIALIZATION_FAILURE, "lacks rows")),
        }
    }
}

#[derive(Default)]
struct State {
    disk: Disk,
    staged: BTreeMap<TxnId, Staged>,
    dead: bool,
    silent: bool,
    votes_no: bool,
    refuses_rows: Option<Error>,
    blocks_count: usize,
    predecessor: CommitSeq,
}

pub struct FakeNode {
    state: Mutex<State>,
    /// Where there is one, rows wait for a permit each time.
    gate: Mutex<Option<Arc<Semaphore>>>,
    faults: Arc<Mutex<Faults>>,
}

impl FakeNode {
    pub fn restart(&self) {
        let mut state = self.state.lock();
        state.dead = false;
        state.staged.clear();
    }

    pub fn kill(&self) {
        self.state.lock().dead = true;
    }

    /// It takes calls for its status, and does not answer them.
    pub fn set_silent(&self, silent: bool) {
        self.state.lock().silent = silent;
    }

    pub fn epoch_max(&self) -> u64 {
        self.state.lock().disk.epoch_max
    }

    pub fn forget_epoch(&self) {
        self.state.lock().disk.epoch_max = 0;
    }

    pub fn copy_disk(&self) -> Disk {
        self.state.lock().disk.clone()
    }

    /// Restarts it from a copy.
    pub fn put_back(&self, disk: &Disk) {
        self.state.lock().disk = disk.clone();
        self.restart();
    }

    pub fn vote_no(&self) {
        self.state.lock().votes_no = true;
    }

    /// Rows are answered with this from now on.
    pub fn refuse_rows(&self, error: Error) {
        self.state.lock().refuses_rows = Some(error);
    }

    pub fn take_rows_again(&self) {
        self.state.lock().refuses_rows = None;
    }

    /// From now on rows are taken when the gate has a permit.
    pub fn wait_at(&self, gate: &Arc<Semaphore>) {
        *self.gate.lock() = Some(Arc::clone(gate));
    }

    /// It names this commit as the previous holder of whatever is staged.
    pub fn set_predecessor(&self, seq: CommitSeq) {
        self.state.lock().predecessor = seq;
    }

    /// How often rows came.
    pub fn blocks_count(&self) -> usize {
        self.state.lock().blocks_count
    }

    pub fn set_incarnation(&self, incarnation: u64) {
        self.state.lock().disk.incarnation = incarnation;
    }

    pub fn committed(&self, txn: TxnId) -> Option<CommitSeq> {
        self.state.lock().disk.committed.get(&txn).map(|(seq, _)| *seq)
    }

    pub fn rows(&self) -> usize {
        self.state.lock().disk.committed.values().flat_map(|(_, rows)| rows).map(|(_, rows)| rows).sum()
    }

    pub fn in_doubt(&self) -> usize {
        self.state.lock().disk.prepared.len()
    }

    pub fn is_idle(&self) -> bool {
        let state = self.state.lock();
        state.staged.is_empty() && state.disk.prepared.is_empty()
    }

    pub fn dropped(&self) -> BTreeSet<ReplicaId> {
        self.state.lock().disk.dropped.clone()
    }

    fn call<T>(&self, on_loss: Reaction, effect: impl FnOnce(&mut State) -> Result<T>) -> Result<T> {
        let mut state = self.state.lock();
        if state.dead {
            return Err(lost(on_loss));
        }
        let death = {
            let mut faults = self.faults.lock();
            let number = faults.calls;
            faults.calls += 1;
            faults.death.filter(|(at, _)| *at == number).map(|(_, death)| death)
        };
        state.dead = death.is_some();
        match death {
            None => effect(&mut state),
            Some(Death::Before) => Err(lost(on_loss)),
            Some(Death::After) => {
                let _ = effect(&mut state);
                Err(lost(on_loss))
            }
        }
    }
}

#[async_trait]
impl NodeControl for FakeNode {
    async fn hello(&self) -> Result<NodeStatus> {
        let silent = self.state.lock().silent;
        if silent {
            std::future::pending::<()>().await;
        }
        let state = self.state.lock();
        if state.dead {
            return Err(lost(Reaction::Retry));
        }
        let seqs = state.disk.committed.values().map(|(seq, _)| *seq);
        Ok(NodeStatus {
            protocol: PROTOCOL,
            build: "test".to_owned(),
            identity: state.disk.identity.clone(),
            incarnation: state.disk.incarnation,
            in_doubt: state.disk.prepared.keys().copied().collect(),
            staged: state.staged.keys().copied().collect(),
            commit_seq_max: seqs.max().unwrap_or(CommitSeq::ZERO),
            epoch_max: state.disk.epoch_max,
            ..NodeStatus::default()
        })
    }

    fn process(&self) -> Option<u64> {
        None
    }

    async fn disk_health(&self) -> Result<Option<DiskHealth>> {
        Ok(None)
    }

    async fn attach(&self, identity: NodeIdentity) -> Result<()> {
        let mut state = self.state.lock();
        assert!(state.disk.identity.is_none() || state.disk.identity == Some(identity.clone()));
        state.disk.identity = Some(identity);
        Ok(())
    }

    async fn fence(&self, cluster: ClusterId, epoch: u64) -> Result<()> {
        self.call(Reaction::Retry, |state| {
            assert_eq!(state.disk.identity.as_ref().map(|identity| identity.cluster), Some(cluster));
            assert!(epoch >= state.disk.epoch_max, "an older coordinator than one that was here");
            state.disk.epoch_max = epoch;
            state.staged.retain(|txn, _| txn.epoch >= epoch);
            Ok(())
        })
    }

    async fn adopt_time_zones(&self, _: Bytes) -> Result<()> {
        Ok(())
    }

    async fn grant_reserve(&self, _: TxnId) -> Result<()> {
        Ok(())
    }

    async fn adopt_version(&self, _: u32) -> Result<()> {
        Ok(())
    }
}

#[async_trait]
impl NodeTransactions for FakeNode {
    async fn stage(&self, txn: TxnId, sub: SubTxn, continues: bool, writes: Vec<ChunkWrite>) -> Result<CommitSeq> {
        let gate = self.gate.lock().clone();
        if let Some(gate) = gate {
            gate.acquire().await.unwrap().forget();
        }
        self.call(Reaction::Abort, |state| {
            if continues && !state.staged.contains_key(&txn) {
                return Err(Error::new(SqlState::SERIALIZATION_FAILURE, "unknown transaction"));
            }
            state.blocks_count += 1;
            state.disk.epoch_max = state.disk.epoch_max.max(txn.epoch);
            let staged = state.staged.entry(txn).or_default();
            if let Some(error) = &state.refuses_rows {
                staged.broken.get_or_insert(sub);
                return Err(error.clone());
            }
            assert!(staged.broken.is_none(), "rows are sent to a transaction that lacks some");
            assert!(staged.rows.last().is_none_or(|(before, ..)| *before <= sub), "numbers only grow");
            for write in writes {
                staged.rows.push((sub, write.chunk, decode_body(write.body)?.num_rows()));
            }
            Ok(state.predecessor)
        })
    }

    async fn change(&self, _: TxnId, _: SubTxn, _: bool, _: ChunkWrite) -> Result<Option<Changed>> {
        Ok(None)
    }

    async fn identify(&self, _: TxnId, _: Vec<ChunkWrite>) -> Result<Vec<Bytes>> {
        Err(not_modelled())
    }

    async fn check_unremoved(&self, _: TxnId, _: Vec<ChunkWrite>) -> Result<()> {
        Ok(())
    }

    async fn held(&self, _: TxnId, _: Vec<ChunkWrite>) -> Result<Vec<(i64, i64, i64)>> {
        Ok(Vec::new())
    }

    async fn staged(&self, _: TxnId, _: Vec<ReplicaId>) -> Result<WriteStream> {
        Err(not_modelled())
    }

    async fn discard(&self, txn: TxnId, subs: Range<SubTxn>) -> Result<()> {
        self.call(Reaction::Abort, |state| {
            let staged = state.staged.get_mut(&txn);
            let staged = staged.ok_or_else(|| Error::new(SqlState::SERIALIZATION_FAILURE, "unknown transaction"))?;
            staged.rows.retain(|(sub, ..)| !subs.contains(sub));
            staged.broken = staged.broken.filter(|sub| !subs.contains(sub));
            Ok(())
        })
    }

    async fn prepare(&self, txn: TxnId) -> Result<()> {
        self.call(Reaction::Abort, |state| {
            if state.votes_no {
                return Err(Error::new(SqlState::DISK_FULL, "no space left on device").reaction(Reaction::Abort));
            }
            let staged = state.staged.remove(&txn);
            let staged = staged.ok_or_else(|| Error::new(SqlState::SERIALIZATION_FAILURE, "unknown transaction"))?;
            state.disk.prepared.insert(txn, staged.whole()?);
            Ok(())
        })
    }

    async fn commit(&self, txn: TxnId, seq: CommitSeq, mode: CommitMode) -> Result<()> {
        self.call(Reaction::Resolve, |state| {
            if let Some((earlier, _)) = state.disk.committed.get(&txn) {
                assert_eq!(*earlier, seq, "a transaction has one sequence");
                return Ok(());
            }
            let rows = match mode {
                CommitMode::OnePhase | CommitMode::Asynchronous => {
                    state.staged.remove(&txn).map(Staged::whole).transpose()?
                }
                CommitMode::Prepared | CommitMode::Recorded => state.disk.prepared.remove(&txn),
            };
            let rows = rows.ok_or_else(|| Error::new(SqlState::SERIALIZATION_FAILURE, "unknown transaction"))?;
            state.disk.committed.insert(txn, (seq, rows));
            Ok(())
        })
    }

    async fn abort(&self, txn: TxnId) -> Result<()> {
        self.call(Reaction::Retry, |state| {
            if state.disk.committed.contains_key(&txn) {
                return Err(Error::new(SqlState::SERIALIZATION_FAILURE, "was committed"));
            }
            state.staged.remove(&txn);
            state.disk.prepared.remove(&txn);
            Ok(())
        })
    }

    async fn outcome(&self, txn: TxnId) -> Result<TxnOutcome> {
        self.call(Reaction::Retry, |state| {
            Ok(match state.disk.committed.get(&txn) {
                Some((seq, _)) => TxnOutcome::Committed(*seq),
                None if state.disk.prepared.contains_key(&txn) => TxnOutcome::Prepared,
                None if state.staged.contains_key(&txn) => TxnOutcome::Staged,
                None => TxnOutcome::Unknown,
            })
        })
    }
}

#[async_trait]
impl NodeQueries for FakeNode {
    /// It computes nothing: every query loses its connection.
    async fn execute(&self, _: FragmentRequest) -> Result<FragmentStream> {
        Err(lost(Reaction::Retry))
    }

    async fn offer(&self, _: Offer) -> Result<()> {
        Err(not_modelled())
    }

    async fn sample(&self, _: SampleRequest) -> Result<Sample> {
        Ok(Sample::default())
    }
}

#[async_trait]
impl NodeChunks for FakeNode {
    async fn advance_horizon(&self, _: CommitSeq, _: CommitSeq) -> Result<()> {
        Ok(())
    }

    async fn chunk_stats(&self, _: Vec<ReplicaId>) -> Result<Vec<ChunkStats>> {
        Ok(Vec::new())
    }

    async fn set_indexes(&self, _: IndexList) -> Result<()> {
        Ok(())
    }

    async fn index_sizes(&self, _: Vec<ReplicaId>) -> Result<Vec<IndexSize>> {
        Ok(Vec::new())
    }

    async fn changed_series(&self, _: ChangesRequest) -> Result<Vec<ChangedSeries>> {
        Ok(ChangedSeries::unknown())
    }

    async fn last_commits(&self, _: Vec<ReplicaId>) -> Result<Vec<CommitSeq>> {
        Err(not_modelled())
    }

    async fn seal_chunks(&self, _: Vec<ReplicaId>, _: ChunkLayout) -> Result<()> {
        Ok(())
    }

    async fn purge(&self, _: proto::purge::PurgeStep) -> Result<proto::purge::PurgeAnswer> {
        Err(not_modelled())
    }

    async fn drop_chunks(&self, chunks: Vec<ReplicaId>) -> Result<()> {
        self.state.lock().disk.dropped.extend(chunks);
        Ok(())
    }
}

#[async_trait]
impl NodeReplicas for FakeNode {
    async fn export(&self, _: ReplicaId, _: CommitSeq, _: CommitSeq, _: u64, _: SetAccess) -> Result<FrameStream> {
        Err(not_modelled())
    }

    async fn import(&self, _: ReplicaId, _: FrameStream) -> Result<()> {
        Err(not_modelled())
    }

    async fn publish(&self, _: PublishRequest) -> Result<Publication> {
        Err(not_modelled())
    }

    async fn copy(&self, _: CopyRequest) -> Result<u64> {
        Err(not_modelled())
    }

    async fn digest(&self, _: ReplicaId, _: CommitSeq, _: SetAccess) -> Result<Digest> {
        Err(not_modelled())
    }

    async fn move_replica(&self, _: ReplicaMove) -> Result<()> {
        Err(not_modelled())
    }

    async fn tier_stats(&self, _: Vec<ReplicaId>, _: bool) -> Result<Vec<TierStats>> {
        Err(not_modelled())
    }
}
