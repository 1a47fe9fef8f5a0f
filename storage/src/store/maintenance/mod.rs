//! The store's own work: its threads, compaction, reordering and vacuum.

pub(super) mod background;
mod expiry;
mod install;
pub(super) mod merge;
mod plan;
pub(super) mod reorder;
mod schedule;
pub(super) mod seal_queue;
pub(super) mod vacuum;
