//! The leader's side of transactions. It orders commits, keeps the locks, and looks after nodes and replicas. It runs no
//! sessions, and does not know how it was elected: that is up to `membership`.
//!
//! A [`Sequencer`] has the [`log`], the `locks/` and the tables in `state/`. `leadership` opens and closes them together.
//!
//! 1. A gateway gets one of the `leases/`. `holdings` is what the end of a transaction or of a lease releases.
//! 2. The gateway asks for `ids`, for numbers from the `sequence_cache`, for `changed_times` and for the `status`.
//! 3. `commit/` decides, logs and tells the participants.
//! 4. `decisions` that could not be told are owed, and are told by `handshake/`, the one way by which a node becomes
//!    available. It also sweeps the transactions that are over by the `census`.
//! 5. In the background, `nodes/` watches the data nodes, and `replicas/` makes, moves and mends the copies of chunks. `past`
//!    decides which earlier snapshots stay readable, `purge/` takes all older ones out of the files, and `tier/` moves old chunks
//!    to a slower place.
//! 6. Replication `slots` keep a part of that past for their clients, which name commits by their `positions`.
//!
//! `commit::core` and `handshake::core` decide what comes next without I/O. `golden/` has their scripts, and `lease`
//! tests whole transactions.
//!
//! Invariants
//! - Only the sequencer changes the catalog, and only it tells a node to commit.
//! - A commit is answered only after its record is committed, or its only participant has committed it.
//! - A record is logged only after its changes passed `CatalogState::apply` on the newest state, so that replay never fails.
//! - Only the leader opens and closes sequences, and it waits for no gateway in between.
//! - Lock order: `tip`, `new_chunks`, `newest`; `owed`, `inventory` or `moves`, a link; `running`, then `deciding` or a lease's holdings.
//!   `slot_owners` comes before `history`. None is held across an await.

mod census;
mod changed_times;
mod commit;
mod decisions;
#[cfg(test)]
mod golden;
mod handshake;
mod holdings;
mod ids;
mod leadership;
mod leases;
mod locks;
pub mod log;
mod nodes;
mod past;
mod positions;
mod purge;
mod replicas;
mod sequence_cache;
mod shared;
mod slots;
mod state;
mod status;
mod tier;

pub use leases::Lease;
pub use nodes::{ANSWER_TIMEOUT, RECOVERED_AFTER};
pub use replicas::describe_chunks;
pub use shared::{Met, Sequencer};
