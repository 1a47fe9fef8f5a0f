//! The store's own work: its threads, compaction, reordering, vacuum and purges.

pub(super) mod background;
mod expiry;
pub(super) mod finishing;
mod install;
mod last_merge;
pub(super) mod merge;
mod plan;
mod purge;
mod remains;
pub(super) mod reorder;
mod schedule;
pub(super) mod seal_queue;
pub(super) mod vacuum;
mod windows;
