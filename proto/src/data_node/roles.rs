//! What a coordinator may ask of a node, as one trait for each role.
//!
//! Every call can fail with the node's own error, or with `CONNECTION_FAILURE` when the node cannot be reached. `Reaction` says
//! whether the call may be repeated, and `Reaction::Resolve` that its effect is not known.
//!
//! A method has a default only if it can be made of other methods. So a wrapper cannot drop a call by omitting it.

use crate::copies::{CopyRequest, Publication, PublishRequest};
use crate::health::DiskHealth;
use crate::purge::{PurgeAnswer, PurgeStep};
use crate::statistics::{ChangedSeries, ChangesRequest, Sample, SampleRequest};
use crate::tier::{ReplicaMove, SetAccess, TierStats};
use crate::{
    Changed, ChunkLayout, ChunkStats, ChunkWrite, ClusterId, CommitMode, CommitSeq, Digest, Error, FragmentRequest,
    FragmentStream, FrameStream, IndexList, IndexSize, NodeIdentity, NodeStatus, Offer, ReplicaId, Result, Round,
    SubTxn, TxnId, TxnOutcome, TxnStep, WriteStream,
};
use async_trait::async_trait;
use bytes::Bytes;
use std::ops::Range;

/// A node in all its roles. The node itself and its gRPC client must pass the same contract suite.
pub trait DataNode: NodeControl + NodeTransactions + NodeQueries + NodeChunks + NodeReplicas {}

impl<N: NodeControl + NodeTransactions + NodeQueries + NodeChunks + NodeReplicas> DataNode for N {}

/// Who the node is, whom it obeys, and whether it is well.
#[async_trait]
pub trait NodeControl: Send + Sync + 'static {
    async fn hello(&self) -> Result<NodeStatus>;

    /// Tells this run of the node from those before and after a restart. A client knows it after its first `hello`.
    fn process(&self) -> Option<u64>;

    /// Makes a new handle reach only this `process`. A gateway may use only the run of a node that the leader has checked.
    ///
    /// # Errors
    /// `CONNECTION_FAILURE` when the handle belongs to another.
    fn bind_to(&self, process: u64) -> Result<()> {
        check_process(self.process(), process)
    }

    /// Never waits for the disk or for a lock of the store. `None`: the node does not watch its disk.
    async fn disk_health(&self) -> Result<Option<DiskHealth>>;

    /// Binds an unbound node. Durable on return; repeating it with the same identity does nothing.
    ///
    /// # Errors
    /// `DATA_NODE_ASSIGNMENT` when the node belongs to another cluster or has another name.
    async fn attach(&self, identity: NodeIdentity) -> Result<()>;

    /// From now on only coordinators of this epoch or later ones count: what older ones staged and did not prepare is
    /// forgotten, and their transactions and reads are refused. Durable on return.
    ///
    /// # Errors
    /// `ADMIN_SHUTDOWN` when a newer coordinator was here: who asked does not lead any more.
    async fn fence(&self, cluster: ClusterId, epoch: u64) -> Result<()>;

    /// Has the node compute with the coordinator's time zone rules, in the engine's encoding, until its process ends.
    async fn adopt_time_zones(&self, rules: Bytes) -> Result<()>;

    /// Moves the node's files to the format of this cluster version. Durable on return; the format never goes back.
    async fn adopt_version(&self, cluster_version: u32) -> Result<()>;

    /// Lets the transaction write rows into the room that is kept on a full disk, because it is going to drop chunks.
    async fn grant_reserve(&self, txn: TxnId) -> Result<()>;
}

/// The node as a participant of transactions.
#[async_trait]
pub trait NodeTransactions: Send + Sync + 'static {
    /// Adds changes to a transaction, which starts with its first `stage`. Not durable, not visible to others. The first
    /// one says `continues: false` and is waited for; later ones, of which several may be under way, say `true`: a node
    /// that lost the transaction in a restart must refuse them, or the rest would commit without the beginning. A first one
    /// that comes again is refused too, and changes nothing. Numbers of
    /// sub-transactions only grow from call to call.
    ///
    /// Returns the last commit that may have held rows or keys which the transaction has taken. The transaction must not go on
    /// before snapshots show that commit.
    ///
    /// # Errors
    /// After one, the sub-transaction is to be discarded, or the transaction aborted: till then the node neither takes
    /// more of it nor votes for it. A node out of memory for staged rows waits before it answers.
    /// `UNIQUE_VIOLATION` names the key and the values; `SERIALIZATION_FAILURE` says that a row to be removed was
    /// changed, or moved by sealing, since it was read.
    async fn stage(&self, txn: TxnId, sub: SubTxn, continues: bool, writes: Vec<ChunkWrite>) -> Result<CommitSeq>;

    /// Looks up the row of a small `WriteKind::Change`, and stages its removal and its successor. `None`: the node declines,
    /// for example because an expression or a constraint fails. The caller then runs a query instead, which gives the error.
    /// A call that stages nothing does not start the transaction.
    ///
    /// # Errors
    /// As `stage`.
    async fn change(&self, txn: TxnId, sub: SubTxn, continues: bool, write: ChunkWrite) -> Result<Option<Changed>>;

    /// For each write of addresses, a body that names the same rows on every replica of the chunk: by replica identity.
    ///
    /// # Errors
    /// `SERIALIZATION_FAILURE` when a row was moved since it was read.
    async fn identify(&self, txn: TxnId, claims: Vec<ChunkWrite>) -> Result<Vec<Bytes>>;

    /// Checks that no other transaction removes or has removed the rows at these addresses. It does not start the transaction.
    ///
    /// # Errors
    /// As `stage` of their removal, except that locks are ignored. An open remover is reported before a row that has changed.
    async fn check_unremoved(&self, txn: TxnId, rows: Vec<ChunkWrite>) -> Result<()>;

    /// The replica, part and row of those addresses for which `stage` would refuse these locks because of an open transaction.
    /// It takes nothing, and does not start the transaction. It may miss rows, and a node of version 24 names none.
    async fn held(&self, txn: TxnId, locks: Vec<ChunkWrite>) -> Result<Vec<(i64, i64, i64)>>;

    /// What an open transaction has done to these replicas so far, as writes that do the same to others, in their order.
    async fn staged(&self, txn: TxnId, replicas: Vec<ReplicaId>) -> Result<WriteStream>;

    /// Takes back what the transaction staged under these numbers, as if it had never been: its rows, its removals, its
    /// keys. The transaction goes on with higher numbers, also when one of these had failed. Idempotent. Not to be called
    /// while a `stage` of the transaction is under way.
    ///
    /// # Errors
    /// For a transaction the node does not know, as it may have lost it in a restart, or that has voted or ended.
    async fn discard(&self, txn: TxnId, subs: Range<SubTxn>) -> Result<()>;

    /// The yes vote: on `Ok` the transaction's rows are durable and the node can only be told how it ended.
    async fn prepare(&self, txn: TxnId) -> Result<()>;

    /// `stage` of all that the transaction writes here, and `prepare`.
    async fn stage_and_prepare(&self, txn: TxnId, sub: SubTxn, writes: Vec<ChunkWrite>) -> Result<()> {
        self.stage(txn, sub, false, writes).await?;
        self.prepare(txn).await
    }

    /// `stage` of all that the transaction writes anywhere, and `commit` in one round. `false`: the node would have to wait
    /// before it can take the rows, or a later commit may have freed their keys. It has done nothing.
    ///
    /// # Errors
    /// As `commit`. One that is lost may still arrive: abort the transaction before it counts as one that never was.
    async fn stage_and_commit(
        &self,
        txn: TxnId,
        sub: SubTxn,
        writes: Vec<ChunkWrite>,
        seq: CommitSeq,
        mode: CommitMode,
    ) -> Result<bool> {
        self.stage(txn, sub, false, writes).await?;
        self.commit(txn, seq, mode).await.map(|()| true)
    }

    /// Makes the rows visible to snapshots from `seq` on. Idempotent. Durable on return, and with it everything that was
    /// committed here before, if the mode [`is_synced`](CommitMode::is_synced).
    async fn commit(&self, txn: TxnId, seq: CommitSeq, mode: CommitMode) -> Result<()>;

    /// A step of each of several transactions that have nothing to do with each other, and the answers in the same order.
    /// `false`: the node would have to wait before it can take the rows, and has done nothing.
    async fn step_all(&self, rounds: Vec<Round>) -> Vec<Result<bool>> {
        let mut outcomes = Vec::with_capacity(rounds.len());
        for Round { txn, stage, step } in rounds {
            outcomes.push(match (stage, step) {
                (Some((sub, writes)), TxnStep::Prepare) => {
                    self.stage_and_prepare(txn, sub, writes).await.map(|()| true)
                }
                (Some((sub, writes)), TxnStep::Commit(seq, mode)) => {
                    self.stage_and_commit(txn, sub, writes, seq, mode).await
                }
                (None, TxnStep::Prepare) => self.prepare(txn).await.map(|()| true),
                (None, TxnStep::Commit(seq, mode)) => self.commit(txn, seq, mode).await.map(|()| true),
            });
        }
        outcomes
    }

    /// Forgets the transaction. Idempotent; fine for one that was never staged.
    async fn abort(&self, txn: TxnId) -> Result<()>;

    async fn outcome(&self, txn: TxnId) -> Result<TxnOutcome>;
}

/// All that the engine asks of a node.
#[async_trait]
pub trait NodeQueries: Send + Sync + 'static {
    /// Runs a fragment. One that publishes its rows answers with its metrics only, when all were taken; they can be
    /// fetched as soon as this returns.
    ///
    /// # Errors
    /// `ADMIN_SHUTDOWN` for a snapshot of an older coordinator than one that was here; `CONNECTION_FAILURE` while the node
    /// has other time zone rules than the coordinator.
    async fn execute(&self, fragment: FragmentRequest) -> Result<FragmentStream>;

    /// Keeps an offer. Its rows can be fetched again and again till its time is over.
    ///
    /// # Errors
    /// Of a node where clients cannot come, or that keeps too many.
    async fn offer(&self, offer: Offer) -> Result<()>;

    /// Counts and samples rows for the planner. The work is bounded, however many rows there are.
    async fn sample(&self, request: SampleRequest) -> Result<Sample>;
}

/// The upkeep of chunks, and facts about their committed rows.
#[async_trait]
pub trait NodeChunks: Send + Sync + 'static {
    /// No snapshot older than `horizon` is read any more: rows that were removed before it may go for good. Those from there to
    /// `oldest_read` are kept only for reads of the past.
    async fn advance_horizon(&self, horizon: CommitSeq, oldest_read: CommitSeq) -> Result<()>;

    /// Chunks the node does not have are left out.
    async fn chunk_stats(&self, chunks: Vec<ReplicaId>) -> Result<Vec<ChunkStats>>;

    /// The node builds and removes index files in the background until it has these, and rewrites segments of another order.
    /// It forgets the list when it restarts.
    async fn set_indexes(&self, list: IndexList) -> Result<()>;

    /// An empty list asks for all chunks.
    async fn index_sizes(&self, chunks: Vec<ReplicaId>) -> Result<Vec<IndexSize>>;

    /// The answer covers every row that a later commit than `after` has added or removed.
    async fn changed_series(&self, request: ChangesRequest) -> Result<Vec<ChangedSeries>>;

    /// For each chunk, a commit after which none has added or removed a row. On return all commits so far are durable,
    /// asynchronous ones too.
    async fn last_commits(&self, chunks: Vec<ReplicaId>) -> Result<Vec<CommitSeq>>;

    /// Brings all committed rows of the chunks, which belong to one table, into segments of the layout's order now, and
    /// rewrites those of another order. Chunks the node does not have are left out.
    async fn seal_chunks(&self, chunks: Vec<ReplicaId>, layout: ChunkLayout) -> Result<()>;

    /// Removes chunks and their files. Idempotent; durable on return.
    async fn drop_chunks(&self, chunks: Vec<ReplicaId>) -> Result<()>;

    /// Takes one step of a purge. It must not be called before the upgrade to this release is finalized.
    async fn purge(&self, step: PurgeStep) -> Result<PurgeAnswer>;
}

/// Copies of whole replicas, for catch-ups, moves and backups, and their moves to and from the tier.
#[async_trait]
pub trait NodeReplicas: Send + Sync + 'static {
    /// The commits of a replica behind `after`, up to and with `until`; all up to `until` when rows that were removed in
    /// between are gone for good. The node must have been told of all of them.
    /// A caller whose `epoch` is over is refused.
    async fn export(
        &self,
        replica: ReplicaId,
        after: CommitSeq,
        until: CommitSeq,
        epoch: u64,
        sets: SetAccess,
    ) -> Result<FrameStream>;

    /// Adds what another replica exported, all or nothing; an export from the beginning replaces what is there. Durable on
    /// return. Open transactions that wrote to the replica are lost.
    ///
    /// # Errors
    /// `OBJECT_NOT_IN_PREREQUISITE_STATE` when the replica has later commits, or a vote for one.
    async fn import(&self, replica: ReplicaId, frames: FrameStream) -> Result<()>;

    /// As `export`, but another node fetches the frames. Neither this nor `copy` may be called before the upgrade to this release
    /// is finalized.
    async fn publish(&self, request: PublishRequest) -> Result<Publication>;

    /// As `import`, of the frames that another node has published. Returns their size.
    ///
    /// # Errors
    /// Those of `import`, and those of the source, which name that node.
    async fn copy(&self, request: CopyRequest) -> Result<u64>;

    /// Reads every byte of the replica's files from the disk.
    ///
    /// # Errors
    /// `DATA_CORRUPTED`; `hello` lists the replica as damaged from then on.
    async fn digest(&self, replica: ReplicaId, snapshot: CommitSeq, sets: SetAccess) -> Result<Digest>;

    /// Durable on return. It does nothing if the replica has reached that goal. A dropped call ends after its current segment.
    ///
    /// # Errors
    /// `SNAPSHOT_TOO_OLD` if only a new set can help; 55006 while a transaction writes to the replica; 55000 if the replica has
    /// reached a later goal; the bucket's.
    async fn move_replica(&self, request: ReplicaMove) -> Result<()>;

    /// In the order of the replicas. It reads no file.
    async fn tier_stats(&self, replicas: Vec<ReplicaId>, with_files: bool) -> Result<Vec<TierStats>>;
}

pub fn check_process(known: Option<u64>, wanted: u64) -> Result<()> {
    if known.is_some_and(|known| known != wanted) {
        return Err(Error::new(crate::SqlState::CONNECTION_FAILURE, "the data node has been restarted"));
    }
    Ok(())
}
