//! The requests that a coordinator makes of a node, and their answers. `roles` has the calls.

mod roles;
mod status;

pub use self::roles::check_process;
pub use self::roles::{DataNode, NodeChunks, NodeControl, NodeQueries, NodeReplicas, NodeTransactions};
pub use self::status::{NodeIdentity, NodeStatus, NodeUsage};
use crate::shortcut::Shortcuts;
pub use crate::statistics::{ChunkStats, Digest};
use crate::{
    ColumnId, ColumnPredicate, CommitSeq, OwnChanges, QueryId, ReplicaId, Result, Shuffle, SubTxn, TableId, TxnId,
};
use arrow::array::RecordBatch;
use bytes::Bytes;
use futures::stream::BoxStream;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// How a chunk's rows are kept: sorted by `sort`, in that order. A plain table has no time column.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChunkLayout {
    pub table: TableId,
    /// The columns of a series and then the time, or a plain table's primary key.
    pub sort: Vec<ColumnId>,
    pub time: Option<ColumnId>,
    /// Checked when rows are staged.
    pub keys: Vec<UniqueKey>,
}

impl ChunkLayout {
    /// Whether the sort columns are those of a plain table's key, whose values need not repeat as those of a series do.
    pub fn is_sorted_by_key(&self) -> bool {
        self.time.is_none() && self.keys.iter().any(|key| key.columns.starts_with(&self.sort))
    }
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
    /// `ColumnId::ROW`, both `bigint` and never NULL. Or it names them as `NodeTransactions::identify` of another replica did.
    Delete,
    /// The body is that of a `Delete`: until the transaction ends nobody else removes or locks these rows.
    Lock,
    /// The same, but others may lock them so too.
    Share,
    /// The body names one row by a unique key and says what becomes of it, in the engine's encoding: see [`NodeTransactions::change`].
    /// Any other call takes it only as its sole write, and answers `SERIALIZATION_FAILURE` unless it changes a row.
    Change,
    /// Rows for a chunk with one unique key, which replace the committed rows that have their keys: see `upsert`. Each replica
    /// finds those rows by itself. Any row that it does not replace causes a `UNIQUE_VIOLATION`, as with an `Insert`.
    Upsert,
}

/// What [`NodeTransactions::change`] has done.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Changed {
    /// The removal and the new row, as far as they were staged. The removal has the replica identity if that was asked for.
    pub writes: Vec<ChunkWrite>,
    /// The row that got no successor, if that was asked for; otherwise empty.
    pub deleted: Bytes,
    /// The node could have done it within `stage_and_commit`.
    pub is_quick: bool,
    /// What [`NodeTransactions::stage`] returns.
    pub predecessor: CommitSeq,
}

/// What the engine makes of a [`WriteKind::Change`].
#[derive(Default)]
pub struct Resolved {
    /// A removal by address, a new row, both or neither.
    pub writes: Vec<ChunkWrite>,
    /// As `Changed::deleted`.
    pub deleted: Bytes,
    pub wants_identity: bool,
    /// The address of the row that an upsert leaves as it is. The change is to be declined if another transaction removes that row.
    /// For DO UPDATE it is a `WriteKind::Lock`, which only a row of the same transaction can do without.
    pub met: Option<ChunkWrite>,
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
    /// Those that the node may take with it. They are not logged, and do not pass through the leader.
    #[serde(skip)]
    pub shortcuts: Shortcuts,
}

impl ChunkWrite {
    pub fn new(chunk: ReplicaId, layout: ChunkLayout, kind: WriteKind, body: Bytes) -> ChunkWrite {
        ChunkWrite { chunk, layout, kind, body, shortcuts: Shortcuts::default() }
    }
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
    /// As `Prepared`, but durable only with the node's next fsync. After a crash, the transaction may be in doubt again.
    Recorded,
}

impl CommitMode {
    pub fn follows_vote(self) -> bool {
        matches!(self, CommitMode::Prepared | CommitMode::Recorded)
    }

    /// Whether the commit is durable on return, with all that the node has committed before.
    pub fn is_synced(self) -> bool {
        matches!(self, CommitMode::OnePhase | CommitMode::Prepared)
    }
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
    /// It reads the changes that have led to its snapshot.
    pub window: Option<crate::ScanWindow>,
}

/// The defaults of the settings of `pg_trgm`, for its operators `%`, `<%` and `<<%`.
pub const SIMILARITY_THRESHOLDS: [f64; 3] = [0.3, 0.6, 0.5];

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
    pub parallelism: u32,
    /// The statement's `now()`.
    pub now_us: i64,
    pub shuffle: Shuffle,
    /// A hint: it is expected to end soon and with few bytes, which may then come in one piece. It may be run twice.
    pub is_brief: bool,
    /// Text columns of the answer may be dictionary-encoded, whatever the plan's schema says.
    pub takes_dictionaries: bool,
    /// No policy or security barrier hides rows from its statement. Otherwise the counts of a scan must not tell where those lie.
    pub sees_all_rows: bool,
    /// As [`SIMILARITY_THRESHOLDS`].
    pub similarity_thresholds: [f64; 3],
    pub shortcuts: Shortcuts,
    pub quota: Option<MemoryQuota>,
    /// It keeps this node's `ctid`s apart from those of the query's other nodes. It counts from 1, and is 0 if it is unknown.
    pub node_number: u32,
}

impl FragmentRequest {
    /// A request without scans that belongs to no session: it runs in UTC, in one stream and outside of any transaction.
    pub fn new(query: QueryId, plan: Bytes, snapshot: CommitSeq) -> FragmentRequest {
        FragmentRequest {
            query,
            plan,
            snapshot,
            values: Bytes::new(),
            scans: Vec::new(),
            txn: None,
            time_zone: "UTC".to_owned(),
            styles: 0,
            time_zones: 0,
            parallelism: 1,
            now_us: 0,
            shuffle: Shuffle::default(),
            is_brief: false,
            takes_dictionaries: false,
            sees_all_rows: false,
            similarity_thresholds: SIMILARITY_THRESHOLDS,
            shortcuts: Shortcuts::default(),
            quota: None,
            node_number: 0,
        }
    }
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
    /// The fragment's query is large, and has come to hold so much on this node. A reader may ignore it.
    Memory(MemoryShare),
}

/// A part of the memory that a coordinator's queries can fill in one process before they spill.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct MemoryShare(pub u32);

impl MemoryShare {
    pub const WHOLE: MemoryShare = MemoryShare(1024);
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

/// The error for a [`FragmentStream`] that ends before its last message.
pub fn cut_short() -> crate::Error {
    crate::Error::new(crate::SqlState::CONNECTION_FAILURE, "the answer ended early").reaction(crate::Reaction::Retry)
}

/// Commits of a replica, in frames of the store's encoding. Each fits into a message; the last says that it is the last.
pub type FrameStream = BoxStream<'static, Result<Bytes>>;

pub type WriteStream = BoxStream<'static, Result<ChunkWrite>>;
