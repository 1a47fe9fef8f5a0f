//! Transactions over nodes: the two-phase log, commit sequences, recovery.
//!
//! It is the only writer of the catalog and the only one who tells nodes how a transaction ended; it knows no SQL.
//!
//! A commit, file by file: `transaction` collects changes, `writes` stages its rows (`savepoint` takes some back) → `commit` votes, decides and tells →
//! `record` and `log` hold the decision, in the log `consensus` keeps → `sequence` lets readers see it. What could not
//! be told is `owed`, and is told by `handshake`, the one way by which a node becomes available (`link`, `nodes`), on a
//! watch that `cluster` owns. `acknowledged` remembers what each node must still have when it returns.
//!
//! `replicas` keeps the copies of a chunk equal, and makes, moves and mends them. `history` keeps the recent past readable,
//! `recorded_history` hands it to the next leader, and `exports` shares snapshots between transactions;
//! `backup` gives one snapshot away, and takes the catalog of another cluster.
//!
//! `clocks` compares the wall clocks of the group's members. `health` finds sick disks, and leaders that should make way.
//! `survivor` lets one server go on after the loss of the majority. `status` sums everything up for operators.
//!
//! `sequence_cache` holds the numbers that sequences give, which no transaction takes back. `change_map` notes which times each commit has changed.
//! `key_cache` remembers keys that tables have, for the checks of foreign keys.
//!
//! Whoever meets rows that another transaction changes waits for its end in `locks`, where table and advisory locks are,
//! too. `unchecked` has the rows that exclusion constraints have yet to admit.
//!
//! What comes next is decided without I/O, in `commit::core` and `handshake::core`: inputs in, what is to be done out
//! (`golden/` has scripts of both). The files beside them carry it out. `simulation/` (tests only) runs the same cores with
//! three coordinators and three stores in one thread, on a disk, a network and a clock that fail; `injected` are bugs that
//! it must find.
//!
//! Invariants
//! - A transaction has happened if and only if its `Commit` record is durable or, when it has one participant and
//!   changes no catalog, that participant committed it. No record: it did not happen (presumed abort).
//! - A record is logged only after its changes passed `CatalogState::apply` on the newest state, so that replay never
//!   fails.
//! - Snapshots lie below every commit that a node which is up does not know yet.
//! - Lock order: `tip`, `new_chunks`, `newest`; `owed`, a link. Never across an await.

mod acknowledged;
mod backup;
mod backup_job;
mod change_map;
mod clocks;
mod cluster;
mod commit;
mod coordinator;
mod exports;
#[cfg(test)]
mod golden;
mod handshake;
mod health;
mod history;
mod injected;
mod key_cache;
mod link;
mod listing;
pub mod locks;
mod log;
mod membership;
mod nodes;
mod options;
mod owed;
mod partial_restore;
mod peers;
mod record;
mod recorded_history;
mod repeats;
mod replicas;
mod savepoint;
mod sequence;
mod sequence_cache;
mod serializable;
pub mod status;
mod survivor;
mod tasks;
#[cfg(any(test, feature = "testing"))]
#[doc(hidden)]
pub mod testing;
#[cfg(test)]
mod tests;
mod transaction;
mod unchecked;
mod watch;
mod writes;

pub use backup::CatalogBackup;
pub use backup_job::BackupDestination;
pub use change_map::ChangeView;
pub use cluster::Cluster;
pub use coordinator::{Coordinator, Group, Seat};
pub use exports::{ExportedSnapshot, Exporter};
pub use health::node_of_member;
pub use link::Link;
pub use listing::{ListedTransaction, Phase};
pub(crate) use locks::Waiter;
pub use log::{CATALOG, DecisionLog, Position, RaftLog, verify};
pub use membership::{DEFAULT_NODE_PORT, NewNode};
pub use nodes::{NodeConnector, Nodes};
pub use options::{ClusterOptions, Timeouts};
pub use partial_restore::PartialRestore;
pub use peers::Peers;
pub use record::{Decision, Machine, Record};
pub use recorded_history::RecordedHistory;
pub use repeats::{KEY_BYTES_MAX, KEYS_MAX};
pub use replicas::{
    ListedReplica, ReplicaChoice, ReplicaGoal, ReplicaOptions, ReplicaReport, Verified, describe_chunks,
};
pub use savepoint::Savepoint;
pub use sequence::{Sequence, Snapshot};
pub use serializable::Reads;
pub use survivor::{RecoveryPlan, Survivor};
pub use transaction::Transaction;
pub use watch::{Watch, Watched};
pub use writes::redefined;
