//! Backups, restores and dumps, and the snapshots that they read.

pub mod backup;
pub mod backup_policies;
pub mod changes_since;
pub mod dump;
mod dump_history;
pub mod holds;
pub mod partial_restore;
mod placement;
pub mod publications;
pub mod restore_chunks;
mod revert;
mod segments;
pub mod snapshots;
pub mod undo;
#[cfg(debug_assertions)]
mod workers;
