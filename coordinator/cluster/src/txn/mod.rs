//! Transactions over nodes: the two-phase log, commit sequences, recovery.
//!
//! It is the only writer of the catalog and the only one who tells nodes how a transaction ended; it knows no SQL.
//!
//! It has two sides, which meet in [`leader::Leader`]:
//! - `gateway` ([`Cluster`], [`Transaction`]) runs on every server. It routes and stages rows, and collects votes.
//! - `sequencer` ([`Sequencer`]) runs on the leader. It orders commits, tells the nodes and keeps the `locks`.
//!
//! Both read a `mirror`, which has the snapshot (`sequence`), the catalog, a `link` to each of the `nodes`, the last
//! `removals` of keys, the `running` transactions and the process's `tasks`. `cells` and `serializable` are what a
//! gateway notes and the leader checks. `admin` has the requests of operators, and the mail between gateways.
//!
//! `record` and `log` hold the decisions, with `repeats` and `recorded_history`, in the log that `consensus` keeps.
//! `coordinator` is one member of that group. `clocks` compares their wall clocks, and `health` finds sick disks and
//! leaders that should make way. `survivor` lets one server go on after the loss of the majority. `status` sums
//! everything up for operators.
//!
//! What comes next is decided without I/O, in each side's `commit::core` and in `handshake::core` (`golden/` has
//! scripts). `injected` are bugs that the simulation must find.
//!
//! Invariants
//! - A transaction has happened if and only if its `Commit` record is durable or, when it has one participant and
//!   changes no catalog, that participant committed it. No record: it did not happen (presumed abort).
//! - A record is logged only after its changes passed `CatalogState::apply` on the newest state, so that replay never
//!   fails.
//! - Snapshots lie below every commit that a node which is up does not know yet.
//! - A statement's snapshot comes from a request that left after the statement arrived, and that was answered by a
//!   leader who was certain to lead after that.
//! - Only the leader opens and closes sequences, and it waits for no gateway in between.
//! - While a lease lives, no snapshot of its gateway is below the horizon.
//! - A client hears "committed" only of what is visible everywhere, and "aborted" only of what can never commit.
//! - Lock order: `tip`, `new_chunks`, `newest`; `owed`, a link; `running`, then `deciding` or a lease's holdings.
//!   None is held across an await.

pub mod admin;
mod admission;
mod cells;
mod clocks;
mod coordinator;
mod gateway;
#[cfg(test)]
mod golden;
mod health;
mod injected;
pub mod leader;
mod link;
pub mod locks;
mod log;
mod mirror;
mod nodes;
mod options;
mod peers;
mod record;
mod recorded_history;
mod removals;
mod repeats;
mod running;
mod sequence;
mod sequencer;
mod serializable;
mod servers;
pub mod status;
mod survivor;
mod tasks;
#[cfg(any(test, feature = "testing"))]
#[doc(hidden)]
pub mod testing;
#[cfg(test)]
mod tests;

pub use coordinator::{Coordinator, Group, Seat};
pub use gateway::backup::CatalogBackup;
pub use gateway::backup_job::BackupDestination;
pub use gateway::changes::ChangeView;
pub use gateway::choice::{ReplicaChoice, StatementLinks};
pub use gateway::cluster::Cluster;
pub use gateway::commit::outcome::Succession;
pub use gateway::keyed::KeyedChange;
pub use gateway::numbers::SequenceUser;
pub use gateway::partial_restore::PartialRestore;
pub use gateway::savepoint::Savepoint;
pub use gateway::snapshots::{ExportedSnapshot, Exporter};
pub use gateway::transaction::Transaction;
pub(crate) use gateway::waiter::Waiter;
pub use gateway::watch::{Watch, Watched};
pub use gateway::writes::redefined;
#[doc(hidden)]
pub use injected::InjectedBug;
pub use link::Link;
pub use log::{CATALOG, DecisionLog, Position, RaftLog, verify};
pub use mirror::Mirror;
pub use nodes::{NodeConnector, Nodes};
pub use options::{ClusterOptions, Timeouts};
pub use peers::Peers;
pub use record::{Decision, Logged, Machine, Record};
pub use recorded_history::RecordedHistory;
pub use repeats::{KEY_BYTES_MAX, KEYS_MAX};
pub use running::{ListedTransaction, Phase};
pub use sequence::{Sequence, Snapshot};
pub use sequencer::leadership::Sequencer;
pub use sequencer::leases::Lease;
pub use sequencer::membership::{DEFAULT_NODE_PORT, NewNode};
pub use sequencer::replicas::{ListedReplica, ReplicaGoal, ReplicaOptions, ReplicaReport, Verified, describe_chunks};
pub use serializable::Reads;
pub use servers::{JoinRequest, PeerConnection, PeerConnector, PeerMessages, ServerIdentity, ServerSeat};
pub use survivor::{RecoveryPlan, SurvivingStore, Survivor};
