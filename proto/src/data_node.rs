//! `trait DataNode`: all that a coordinator may ask of a node. Implemented by the node itself (embedded mode) and by
//! the gRPC client; both must pass the same contract suite.

mod status;

pub use self::status::{NodeIdentity, NodeStatus, NodeUsage};
use crate::health::DiskHealth;
use crate::statistics::{ChangedSeries, ChangesRequest, Sample, SampleRequest};
pub use crate::statistics::{ChunkStats, Digest};
use crate::{
    ClusterId, ColumnId, ColumnPredicate, CommitSeq, Error, OwnChanges, QueryId, ReplicaId, Result, Shuffle, SubTxn,
    TableId, TxnId,
};
use arrow::array::RecordBatch;
use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::BoxStream;
use serde::{Deserialize, Serialize};
use std::ops::Range;
use std::time::Duration;

/// How a chunk's rows are kept: sorted by `sort`, in that order. A plain table has neither sort nor time column.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChunkLayout {
    pub table: TableId,
    /// Space columns first, then time.
    pub sort: Vec<ColumnId>,
    pub time: Option<ColumnId>,
    /// Checked when rows are staged.
    pub keys: Vec<UniqueKey>,
}

/// No two rows of a table are equal in all these columns, NULL being equal to nothing. They contain the table's
/// partitioning columns, so that equal rows meet in one chunk.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct UniqueKey {
    /// The constraint's or index's name, for the error.
    pub name: String,
    pub columns: Vec<ColumnId>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum WriteKind {
    /// The body has the rows. Each Arrow field carries its `ColumnId` as the metadata `PARQUET:field_id`.
    Insert,
    /// The body has the addresses of rows, as a scan of the same transaction gave them: the columns `ColumnId::PART` and
    /// `ColumnId::ROW`, both `bigint` and never NULL. Or it names them as `DataNode::identify` of another replica did.
    Delete,
    /// The body is that of a `Delete`: until the transaction ends nobody else removes or locks these rows.
    Lock,
    /// The same, but others may lock them so too.
    Share,
    /// The body names one row by a unique key and says what becomes of it, in the engine's encoding: see [`DataNode::change`].
    /// Any other call takes it only as its sole write, and answers `SERIALIZATION_FAILURE` unless it changes a row.
    Change,
    /// Rows for a chunk with one unique key, which replace the committed rows that have their keys: see `upsert`. Each replica
    /// finds those rows by itself. Any row that it does not replace causes a `UNIQUE_VIOLATION`, as with an `Insert`.
    Upsert,
}

/// What [`DataNode::change`] has done.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Changed {
    /// The removal and the new row, as far as they were staged. The removal has the replica identity if that was asked for.
    pub writes: Vec<ChunkWrite>,
    /// The row that got no successor, if that was asked for; otherwise empty.
    pub deleted: Bytes,
    /// The node could have done it within `stage_and_commit`.
    pub is_quick: bool,
    /// What [`DataNode::stage`] returns.
    pub predecessor: CommitSeq,
}

/// A change of one chunk.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ChunkWrite {
    pub chunk: ReplicaId,
    pub layout: ChunkLayout,
    pub kind: WriteKind,
    /// See `ipc::encode_body`. Appended to the node's log as it came.
    #[serde(with = "crate::raw_bytes")]
    pub body: Bytes,
}

/// Metadata key under which an Arrow field names its `ColumnId`; Parquet readers know it as the field id.
pub const FIELD_ID: &str = "PARQUET:field_id";
/// What a field of a key is called in the error about a duplicate, if not by its name. Empty: it is left out.
pub const KEY_LABEL: &str = "seriatim:key_label";

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum CommitMode {
    /// The node is the only participant: vote and commit at once, durable on return.
    OnePhase,
    /// As `OnePhase`, but durable only a moment after the return. A crash loses the youngest of these: with one of them
    /// all that the node committed after it.
    Asynchronous,
    /// After a yes vote.
    Prepared,
}

/// A step of a transaction that is being committed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TxnStep {
    /// The vote.
    Prepare,
    Commit(CommitSeq, CommitMode),
}

/// A step, and all that the transaction still has to write before it.
#[derive(Debug, Clone, PartialEq)]
pub struct Round {
    pub txn: TxnId,
    /// All that the transaction writes on the node; `None` when the node has it.
    pub stage: Option<(SubTxn, Vec<ChunkWrite>)>,
    pub step: TxnStep,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum TxnOutcome {
    /// Never staged here, aborted, or lost in a crash before it was prepared: it can never commit here.
    Unknown,
    Staged,
    Prepared,
    Committed(CommitSeq),
}

/// The chunks one `ChunkScan` of a fragment reads on this node. `scan` is the leaf's number in the plan.
#[derive(Debug, Clone, PartialEq)]
pub struct ScanChunks {
    pub scan: u32,
    pub chunks: Vec<ReplicaId>,
    /// What it may skip of them.
    pub predicates: Vec<ColumnPredicate>,
    /// It reads at this snapshot instead of the fragment's, and sees no rows of an open transaction.
    pub as_of: Option<CommitSeq>,
}

/// The part of a plan one node runs.
#[derive(Debug, Clone, PartialEq)]
pub struct FragmentRequest {
    pub query: QueryId,
    /// A DataFusion physical plan with `ChunkScan` leaves; the same bytes for every node, and every time a statement of
    /// this shape is run.
    pub plan: Bytes,
    /// The constants that differ from run to run, in the engine's encoding; empty when there are none.
    pub values: Bytes,
    pub scans: Vec<ScanChunks>,
    pub snapshot: CommitSeq,
    pub txn: Option<OwnChanges>,
    /// The session's time zone, as its setting has it.
    pub time_zone: String,
    /// How the session writes and reads times, in the engine's encoding; 0 is ISO.
    pub styles: u32,
    /// The time zone rules of the coordinator, as in `NodeStatus`; 0: any will do.
    pub time_zones: u64,
    /// Parallel streams inside the node; at least 1.
    pub partitions: u32,
    /// The statement's `now()`.
    pub now_us: i64,
    pub shuffle: Shuffle,
    /// A hint: it is expected to end soon and with few bytes, which may then come in one piece. It may be run twice.
    pub is_brief: bool,
    /// Text columns of the answer may be dictionary-encoded, whatever the plan's schema says.
    pub takes_dictionaries: bool,
    pub quota: Option<MemoryQuota>,
}

/// How much query memory the sessions of a role may use together in each process.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct MemoryQuota {
    pub role: String,
    pub bytes_max: u64,
}

/// Rows that a client fetches from the node itself, by a ticket that nobody else was told.
#[derive(Debug, Clone, PartialEq)]
pub struct Offer {
    pub ticket: Bytes,
    pub fragment: FragmentRequest,
    /// How its rows become those of the client, in the engine's encoding.
    pub columns: Bytes,
    pub lifetime: Duration,
}

#[derive(Debug, Clone)]
pub enum FragmentMessage {
    Batch(RecordBatch),
    /// Last message: the fragment's metrics, in the engine's encoding, and what came over the network for it; `None`
    /// from a node in the same process.
    Metrics(Bytes, Option<Traffic>),
}

/// Messages of one fragment as they were encoded, without what the connection adds.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Traffic {
    pub request_bytes: u64,
    pub messages: u64,
    pub answer_bytes: u64,
}

/// Dropping it cancels the fragment.
pub type FragmentStream = BoxStream<'static, Result<FragmentMessage>>;

/// Commits of a replica, in frames of the store's encoding. Each fits into a message; the last says that it is the last.
pub type FrameStream = BoxStream<'static, Result<Bytes>>;

pub type WriteStream = BoxStream<'static, Result<ChunkWrite>>;

pub(crate) fn check_process(known: Option<u64>, wanted: u64) -> Result<()> {
    if known.is_some_and(|known| known != wanted) {
        return Err(Error::new(crate::SqlState::CONNECTION_FAILURE, "the data node has been restarted"));
    }
    Ok(())
}

fn no_replicas<T>() -> Result<T> {
    Err(Error::unsupported("replicas on this data node").hint("Run the same version of Seriatim on all data nodes."))
}

/// # Errors
/// Every method: the node's own error, or `CONNECTION_FAILURE` when it cannot be reached. `Reaction` says whether the
/// call may be repeated, and `Reaction::Resolve` that its effect is not known.
#[async_trait]
pub trait DataNode: Send + Sync + 'static {
    async fn hello(&self) -> Result<NodeStatus>;

    /// Tells this run of the node from those before and after a restart. A client knows it after its first `hello`.
    fn process(&self) -> Option<u64> {
        None
    }

    /// Makes a new handle reach only this `process`. A gateway may use only the run of a node that the leader has checked.
    ///
    /// # Errors
    /// `CONNECTION_FAILURE` when the handle belongs to another.
    fn bind_to(&self, process: u64) -> Result<()> {
        check_process(self.process(), process)
    }

    /// Never waits for the disk or for a lock of the store. `None`: the node does not watch its disk.
    async fn disk_health(&self) -> Result<Option<DiskHealth>> {
        Ok(None)
    }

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

    /// Has the node compute with the coordinator's time zone rules, in the engine's encoding, until its process ends. One
    /// that computes nothing has no use for them.
    async fn adopt_time_zones(&self, _rules: Bytes) -> Result<()> {
        Ok(())
    }

    /// Moves the node's files to the format of this cluster version. Durable on return; the format never goes back.
    async fn adopt_version(&self, _cluster_version: u32) -> Result<()> {
        Ok(())
    }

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

    /// Looks up the row of a small [`WriteKind::Change`], and stages its removal and its successor. `None`: the node declines,
    /// for example because an expression or a constraint fails. The caller then runs a query instead, which gives the error.
    /// A call that stages nothing does not start the transaction.
    ///
    /// # Errors
    /// As `stage`.
    async fn change(&self, _txn: TxnId, _sub: SubTxn, _continues: bool, _write: ChunkWrite) -> Result<Option<Changed>> {
        Ok(None)
    }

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
    /// before it can take the rows, and has done nothing.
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
    /// committed here before; except under `CommitMode::Asynchronous`.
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
    async fn offer(&self, offer: Offer) -> Result<()> {
        let _ = offer;
        Err(Error::unsupported("rows for clients at this data node")
            .hint("Run the same version of Seriatim on all data nodes."))
    }

    /// No older snapshot than this one is read any more: rows that were removed before it may go for good. One that keeps
    /// no versions has no use for it.
    async fn advance_horizon(&self, _horizon: CommitSeq) -> Result<()> {
        Ok(())
    }

    /// Chunks the node does not have are left out.
    async fn chunk_stats(&self, chunks: Vec<ReplicaId>) -> Result<Vec<ChunkStats>>;

    /// The node builds and removes index files in the background until it has these. It forgets the list when it restarts.
    async fn set_indexes(&self, _list: crate::IndexList) -> Result<()> {
        Ok(())
    }

    async fn index_sizes(&self) -> Result<Vec<crate::IndexSize>> {
        Ok(Vec::new())
    }

    /// Counts and samples rows for the planner. The work is bounded, however many rows there are.
    async fn sample(&self, _request: SampleRequest) -> Result<Sample> {
        Ok(Sample::default())
    }

    /// The answer covers every row that a later commit than `after` has added or removed.
    async fn changed_series(&self, _request: ChangesRequest) -> Result<Vec<ChangedSeries>> {
        Ok(ChangedSeries::unknown())
    }

    /// For each chunk, a commit after which none has added or removed a row. On return all commits so far are durable,
    /// asynchronous ones too.
    async fn last_commits(&self, _chunks: Vec<ReplicaId>) -> Result<Vec<CommitSeq>> {
        Err(Error::unsupported("continuous aggregates on this data node")
            .hint("Run the same version of Seriatim on all data nodes."))
    }

    /// Brings all committed rows of the chunks, which belong to one table, into segments of the layout's order now, and
    /// rewrites those of another order. Chunks the node does not have are left out.
    async fn seal_chunks(&self, chunks: Vec<ReplicaId>, layout: ChunkLayout) -> Result<()>;

    /// Removes chunks and their files. Idempotent; durable on return.
    async fn drop_chunks(&self, chunks: Vec<ReplicaId>) -> Result<()>;

    /// For each write of addresses, a body that names the same rows on every replica of the chunk: by replica identity.
    ///
    /// # Errors
    /// `SERIALIZATION_FAILURE` when a row was moved since it was read.
    async fn identify(&self, _txn: TxnId, _claims: Vec<ChunkWrite>) -> Result<Vec<Bytes>> {
        no_replicas()
    }

    /// Checks that no other transaction removes or has removed the rows at these addresses. It does not start the transaction.
    ///
    /// # Errors
    /// As `stage` of their removal, except that locks are ignored. An open remover is reported before a row that has changed.
    async fn check_unremoved(&self, _txn: TxnId, _rows: Vec<ChunkWrite>) -> Result<()> {
        Ok(())
    }

    /// What an open transaction has done to a replica so far, as writes that do the same to another, in their order.
    async fn staged(&self, _txn: TxnId, _replica: ReplicaId) -> Result<WriteStream> {
        no_replicas()
    }

    /// The commits of a replica behind `after`, up to and with `until`; all up to `until` when rows that were removed in
    /// between are gone for good. The node must have been told of all of them.
    /// A caller whose `epoch` is over is refused.
    async fn export(
        &self,
        _replica: ReplicaId,
        _after: CommitSeq,
        _until: CommitSeq,
        _epoch: u64,
    ) -> Result<FrameStream> {
        no_replicas()
    }

    /// Adds what another replica exported, all or nothing; an export from the beginning replaces what is there. Durable on
    /// return. Open transactions that wrote to the replica are lost.
    ///
    /// # Errors
    /// `OBJECT_NOT_IN_PREREQUISITE_STATE` when the replica has later commits, or a vote for one.
    async fn import(&self, _replica: ReplicaId, _frames: FrameStream) -> Result<()> {
        no_replicas()
    }

    /// Reads every byte of the replica's files from the disk.
    ///
    /// # Errors
    /// `DATA_CORRUPTED`; `hello` lists the replica as damaged from then on.
    async fn digest(&self, _replica: ReplicaId, _snapshot: CommitSeq) -> Result<Digest> {
        no_replicas()
    }
}
