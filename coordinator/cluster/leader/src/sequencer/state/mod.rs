//! The tables that a leadership keeps in memory. None of them calls a node, writes to the log or knows the `Sequencer`.

mod barrier;
mod catalog_log;
mod change_map;
mod conflicts;
mod history;
pub(crate) mod inventory;
mod leases;
mod mailboxes;
mod new_chunks;
mod owed;
mod purging;
mod replicas;
mod slot_owners;
mod tiering;
mod write_shares;

pub(crate) use barrier::{Barrier, Passage};
pub(crate) use catalog_log::CatalogLog;
pub(crate) use change_map::ChangeMaps;
pub(crate) use conflicts::Changes;
pub(crate) use history::{History, Moment};
pub(crate) use inventory::{Group, Inventory};
pub(crate) use leases::{Leases, ListedLease, Revocable};
pub(crate) use mailboxes::Mailboxes;
pub(crate) use new_chunks::NewChunks;
pub(crate) use owed::Owed;
pub(crate) use purging::{Ignored, Purging};
pub(crate) use replicas::{Progress, Replication};
pub(crate) use slot_owners::{SlotOwner, SlotOwners};
pub(crate) use tiering::{Moves, PendingMove, Tiering};
pub(crate) use write_shares::WriteShares;
