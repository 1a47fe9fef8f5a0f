//! The store's own work: its threads, compaction, reordering and vacuum.

pub(super) mod background;
mod expiry;
pub(super) mod merge;
pub(super) mod reorder;
pub(super) mod seal_queue;
pub(super) mod vacuum;
