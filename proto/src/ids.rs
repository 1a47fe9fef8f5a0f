//! Identifiers. Each is a newtype, so that a chunk cannot be passed where a table is meant.

use serde::{Deserialize, Serialize};
use std::fmt;

macro_rules! id {
    ($(#[$doc:meta])* $name:ident($inner:ty)) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        pub struct $name(pub $inner);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    };
}

id!(
    /// A table, view or other relation; also its `oid` in the Postgres catalogs. Starts at 16384, never reused.
    TableId(u32)
);
id!(
    /// A chunk: one time slice of one group of hash slots. Unique in the cluster, never reused.
    ChunkId(u32)
);
id!(
    /// One node's copy of a chunk: the only number under which a node knows a chunk. Unique in the cluster, never reused.
    ReplicaId(u32)
);
id!(
    /// A column within its table. Survives renames; a dropped column's id is never given again.
    ColumnId(u32)
);
id!(
    /// The order of commits. 0 is "before everything". Never a clock.
    #[derive(Default)]
    CommitSeq(u64)
);
id!(
    /// One running query, for logs and cancellation.
    QueryId(u64)
);

id!(
    /// A part of a transaction that can be taken back by itself: what it does after a savepoint or a read. Numbered as
    /// they are opened, from 0 for the transaction's beginning; never reused, also when taken back.
    SubTxn(u32)
);

impl ReplicaId {
    /// All replicas but the first of each chunk count from here.
    pub const FURTHER: ReplicaId = ReplicaId(1 << 31);

    /// The replica with which a chunk begins has the chunk's number.
    pub fn first_of(chunk: ChunkId) -> ReplicaId {
        ReplicaId(chunk.0)
    }
}

/// A value of PostgreSQL's type `tid`, which is written as `(block,offset)`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Tid {
    pub block: u32,
    pub offset: u16,
}

impl Tid {
    pub fn parse(text: &str) -> Option<Tid> {
        let (block, offset) = text.trim().strip_prefix('(')?.strip_suffix(')')?.split_once(',')?;
        let block = block.trim_start();
        // PostgreSQL also takes a block number with a sign, by its bits.
        let block = block.parse().or_else(|_| block.parse().map(i32::cast_unsigned)).ok()?;
        Some(Tid { block, offset: offset.trim_start().parse().ok()? })
    }
}

impl fmt::Display for Tid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "({},{})", self.block, self.offset)
    }
}

impl SubTxn {
    pub const FIRST: SubTxn = SubTxn(0);
}

impl ColumnId {
    /// Columns that no table stores and every scan can produce: the address of a row, for a later removal
    /// (`data_node::WriteKind::Delete`). The `ReplicaId`, as `bigint`.
    pub const CHUNK: ColumnId = ColumnId(u32::MAX - 2);
    /// The segment or batch that holds the row now: an opaque `bigint`.
    pub const PART: ColumnId = ColumnId(u32::MAX - 1);
    /// The row's position in its part, as `bigint`.
    pub const ROW: ColumnId = ColumnId(u32::MAX);
    /// The text of a [`Tid`] that stands for the whole address. All scans of one query give a row the same one, or fail.
    pub const CTID: ColumnId = ColumnId(u32::MAX - 4);
    /// `tableoid`. No row stores it: the engine gives it as the missing value of each chunk.
    pub const TABLE_OID: ColumnId = ColumnId(u32::MAX - 5);
    /// In the scan of a window: the sequence of the commit that added or removed the row, as `bigint`.
    pub const CHANGED_BY: ColumnId = ColumnId(u32::MAX - 7);
    /// In the scan of a window: whether that commit added the row.
    pub const IS_ADDED: ColumnId = ColumnId(u32::MAX - 8);
}

impl ChunkId {
    /// The oid of a hypertable's chunk. Those of tables never reach this range.
    pub fn oid(self) -> u32 {
        0x4000_0000 | self.0
    }
}

/// A trillion commits per epoch, sixteen million epochs.
const EPOCH_SHIFT: u32 = 40;

impl QueryId {
    /// The bits above these hold the number of the gateway's lease.
    const COUNTER_BITS: u32 = 40;

    /// No other gateway has the same id in this epoch.
    pub fn new(lease: u64, counter: u64) -> QueryId {
        QueryId((lease << Self::COUNTER_BITS) | (counter & ((1 << Self::COUNTER_BITS) - 1)))
    }

    /// That of the gateway which runs the query.
    pub fn lease(self) -> u64 {
        self.0 >> Self::COUNTER_BITS
    }

    /// A number for a shuffle of this query. No other gateway has the same one in this epoch.
    pub fn exchange(self, counter: u64) -> u64 {
        QueryId::new(self.lease(), counter).0
    }
}

impl CommitSeq {
    pub const ZERO: CommitSeq = CommitSeq(0);

    /// Sees everything committed. For maintenance and tests; a query takes a real snapshot.
    pub const MAX: CommitSeq = CommitSeq(u64::MAX);

    /// Above all of earlier epochs, below every commit of this one.
    pub fn before(epoch: u64) -> CommitSeq {
        CommitSeq(epoch << EPOCH_SHIFT)
    }

    /// The epoch of the coordinator that gave it, or took it as its snapshot.
    pub fn epoch(self) -> u64 {
        self.0 >> EPOCH_SHIFT
    }
}

/// The cluster a directory belongs to; drawn once, when the coordinator's directory is made.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ClusterId(pub [u8; 16]);

impl ClusterId {
    /// Of a coordinator whose group has no leader yet.
    pub const NONE: ClusterId = ClusterId([0; 16]);

    /// What PostgreSQL's clients know a cluster by. They read it as a signed number.
    pub fn system_identifier(self) -> i64 {
        (u128::from_be_bytes(self.0) >> 65) as i64
    }
}

impl fmt::Display for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl fmt::Debug for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// A transaction. `epoch` is the leadership of the coordinator that began it: later ones have higher numbers, and a node
/// refuses an epoch older than one it has seen.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct TxnId {
    pub cluster: ClusterId,
    pub epoch: u64,
    pub number: u64,
}

/// The staged changes that a reader sees of its own transaction: those of the sub-transactions before `until`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OwnChanges {
    pub txn: TxnId,
    pub until: SubTxn,
}

impl From<TxnId> for OwnChanges {
    /// All of them.
    fn from(txn: TxnId) -> OwnChanges {
        OwnChanges { txn, until: SubTxn(u32::MAX) }
    }
}

impl fmt::Display for TxnId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.epoch, self.number)
    }
}

/// The name under which a data node was added (`dn1`).
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct NodeName(pub String);

impl NodeName {
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl From<&str> for NodeName {
    fn from(name: &str) -> Self {
        NodeName(name.to_owned())
    }
}

impl fmt::Display for NodeName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}
