//! One log on one coordinator or on three: raft, cut so that its rules can be tested without a disk, a network or a clock.
//!
//! It is not the consensus algorithm itself (the `raft` crate is), and knows nothing of what entries mean.
//! `configuration` changes its members one at a time, and a `survivor` gives up all the others at once.
//!
//! `core` decides: messages, ticks and proposals in; what to persist, to send and to apply out, in that order (`step`) →
//! `disk` persists: one record of `wal::Log` per step (`disk::record`), a snapshot now and then, all of it read back at
//! start into `entries`, the log as the algorithm sees it. `driver` owns both in a thread, and gives who leads a `Leadership`,
//! the right to propose. `simulation/` runs a group in one thread, on a disk, a network and a clock that fail.
//! `core::elections` has the rules that keep a member with an old or empty directory from electing a leader that lacks
//! entries. `core::divergence` refuses a member whose committed entries contradict the own ones.
//!
//! Invariants
//! - `Core` has no I/O, no clock and no chance of its own: the same inputs give the same outputs.
//! - What raft wants durable before it is said is behind a [`Durable`], which only `Disk::write` gives out.
//! - Term, vote, commit index and entries of one step are one record: a crash keeps all of them or none.
//! - A member that was told of a failed fsync stops; nothing is retried but a write the full disk refused whole.
//! - Entries are proposed by the leader only, never forwarded, so that an entry's place is known to who proposed it.

mod configuration;
mod core;
mod disk;
mod driver;
mod entries;
#[cfg(test)]
mod golden;
#[cfg(test)]
pub mod simulation;
mod step;
mod survivor;

pub use self::core::{Core, DIVERGENCE_REMEDY, ELECTION_TICKS, Options};
pub use configuration::{Configuration, MemberChange};
pub use disk::{Disk, Durable, FORMAT, Genesis, SNAPSHOT_FILE, read_only};
#[cfg(debug_assertions)]
#[doc(hidden)]
pub use driver::stepped;
pub use driver::{Driver, DriverOptions, Leadership, Outbox, Standing, StateMachine, with_hint};
pub use entries::Entries;
pub use step::{After, Apply, Decided, Input, Persist, Proposal, Refusal, Role, Step};
pub use survivor::SurvivingLog;
