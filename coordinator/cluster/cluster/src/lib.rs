//! What the two sides of a transaction share. The crate `gateway` runs on every server, stages rows and collects votes.
//! `leader::sequencer` runs on the leader and decides commits. Neither uses the other.
//!
//! It knows no SQL and stores no rows: nodes do, behind `proto::DataNode`.
//!
//! - The two sides meet in [`leader::Leader`]. Its requests speak of [`locks`], of the [`cells`] and `reads` that a gateway
//!   notes and the leader checks, of replication [`slots`], and of the [`admin`] work and the [`status`] that operators ask for.
//! - [`tier`] has what the leader and the nodes report about old chunks in a slower place.
//! - Both read a [`Mirror`]. It has the snapshot (`sequence`), the catalog, a `link` to each of the `nodes`, the last
//!   `removals` of keys, the [`running`] transactions, the [`clocks`] of the group, the [`tasks`] of the process and the
//!   leader's `overdue_jobs`.
//! - Both plan new chunks by [`placement`], run with the same `options`, and give the same [`errors`].
//! - The simulation takes over the [`runtime`].
//!
//! Invariants
//! - A transaction has happened if and only if its `Commit` record is durable or, when it has one participant and
//!   changes no catalog, that participant committed it. No record: it did not happen (presumed abort).
//! - Snapshots lie below every commit that a node which is up does not know yet.
//! - A statement's snapshot comes from a request that left after the statement arrived, and that was answered by a
//!   leader who was certain to lead after that.
//! - While a lease lives, no snapshot of its gateway is below the horizon.

pub mod admin;
pub mod cells;
pub mod clocks;
pub mod errors;
pub mod leader;
mod link;
pub mod locks;
mod mirror;
mod nodes;
mod options;
mod overdue_jobs;
pub mod placement;
mod reads;
mod removals;
pub mod running;
pub mod runtime;
mod sequence;
pub mod slots;
pub mod status;
pub mod tasks;
#[doc(hidden)]
pub mod testing;
pub mod tier;

pub use link::{Acknowledged, DISK_CHECK_INTERVAL, DISK_REMEDY, DISK_STALL_TIMEOUTS, Link, within};
pub use mirror::Mirror;
pub use nodes::{NodeConnector, Nodes};
pub use options::{ClusterOptions, ReplicaOptions, TierOptions, Timeouts};
pub use overdue_jobs::{OverdueJob, OverdueJobs};
pub use reads::{ReadSet, Reads};
pub use sequence::{Sequence, Snapshot};
