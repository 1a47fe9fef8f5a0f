//! The words the processes share: identifiers, time, hash slots, errors, and `trait DataNode`,
//! the one door between a coordinator and a node, and `trait Publisher`, the one between nodes. The crate `network` carries
//! them over gRPC.
//!
//! Nothing here opens a socket, touches a disk, plans a query or decides a commit.
//!
//! Invariants
//! - `DataNode` means the same in process and over gRPC: the contract suite in `tests/` runs on both.
//! - Everything sent is bounded: `MESSAGE_BYTES_MAX` for one message, one block of rows per `stage`, `BATCH_BYTES_MAX` for
//!   one batch of a result.
//! - Ranges are half-open; times are i64 microseconds since 1970-01-01 UTC.
//!
//! A write, seen from here: the coordinator calls `NodeTransactions::stage` with Arrow IPC bodies, then either
//! `commit(.., CommitMode::OnePhase)` or `prepare` followed by `commit(.., CommitMode::Prepared)`. In between, `discard`
//! takes back what came behind a savepoint.
//! A read is one `NodeQueries::execute` per node, whose stream the caller may drop at any time; of a join whose rows go from
//! node to node, some of these publish rows, and other nodes take them by `Publisher::fetch`.

mod batch;
pub mod bucket;
pub mod budget;
pub mod copies;
pub mod cost;
pub mod data_node;
pub mod eager;
pub mod env;
pub mod error;
pub mod failpoint;
pub mod flight;
pub mod footprint;
pub mod frames;
pub mod health;
pub mod ids;
pub mod in_place;
pub mod index;
pub mod ipc;
pub mod json;
pub mod jsonb;
pub mod letter_case;
pub mod lsn;
pub mod metrics;
mod origin;
pub mod peer;
pub mod protobuf;
pub mod purge;
pub mod raw_bytes;
pub mod scan;
pub mod series_key;
pub mod serving;
pub mod shortcut;
pub mod shuffle;
pub mod shutdown;
pub mod slots;
pub mod sql_port;
mod sql_state;
pub mod statistics;
pub mod test_mode;
pub mod thrift;
pub mod tier;
pub mod time;
pub mod time_ranges;
pub mod upsert;
pub mod version;

/// Makes an `async fn` return a boxed future. Put it on those that other crates await: the body of an unboxed one is compiled again in
/// each such crate, together with all that it awaits.
pub use async_recursion::async_recursion as boxed;
pub use batch::batch_of;
pub use data_node::{
    Changed, ChunkLayout, ChunkStats, ChunkWrite, CommitMode, DataNode, Digest, FragmentMessage, FragmentRequest,
    FragmentStream, FrameStream, MemoryQuota, MemoryShare, NodeChunks, NodeControl, NodeIdentity, NodeQueries,
    NodeReplicas, NodeStatus, NodeTransactions, NodeUsage, Offer, Resolved, Round, ScanChunks, Traffic, TxnOutcome,
    TxnStep, UniqueKey, WriteKind, WriteStream,
};
pub use env::{Clock, ManualClock, Rng, SystemClock, SystemRng};
pub use error::{Error, Obstacle, Reaction, Result};
pub use ids::{
    ChunkId, ClusterId, ColumnId, CommitSeq, NodeName, OwnChanges, QueryId, ReplicaId, SubTxn, TableId, Tid, TxnId,
};
pub use index::{IndexCondition, IndexKey, IndexList, IndexSize, KeyMaker, KeyMakers, KeyPart};
pub use lsn::{CommitTimes, Lsn, Positions};
pub use origin::{Origin, Protection};
pub use peer::{Peer, PeerIdentity};
pub use scan::bound::{MovingBound, Portion, Rank, RankedParts, SortKey};
pub use scan::key_list::KeyList;
pub use scan::predicate::{ColumnPredicate, LabelCondition, LastPoint, PredicateKind, SeriesSelector, ValueTest};
pub use scan::scalar::{Scalar, ScalarRef};
pub use scan::shared::{ColumnMetadata, FilterRange, MetadataSink, NumberBounds, PartsMetadata, SharedScan};
pub use scan::tally::{ScanTally, ScanTotals};
pub use scan::window::ScanWindow;
pub use shortcut::{Shortcut, Shortcuts};
pub use shuffle::{FetchRequest, NodeAddress, Publisher, Publishers, PublishingNode, Shuffle, ShuffledInput};
pub use slots::{SLOTS_COUNT, Slot, SlotSet};
pub use sql_state::SqlState;
pub use time::{TimeRange, TimeSlicing};
pub use time_ranges::TimeRanges;

/// The wire version of this release. Processes introduce themselves with `version::protocol`.
pub const PROTOCOL: u32 = version::WIRE.current;

/// Largest gRPC message either side accepts. Writers cut their blocks well below it.
pub const MESSAGE_BYTES_MAX: usize = 64 << 20;

/// Largest batch of a result: it travels in parts. PostgreSQL has no larger values either.
pub const BATCH_BYTES_MAX: usize = 1 << 30;

/// Largest message between coordinators, the snapshot of a log: it travels in parts.
pub const PEER_MESSAGE_BYTES_MAX: usize = 1 << 30;
