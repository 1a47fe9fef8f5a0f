//! Puts dropped or lost chunks back, `from_history` or `from_backup`. `catalog::ChunkRestore` plans that, and `run` carries it out.
//!
//! The rows are routed as new ones are, so ingest goes on meanwhile, and they get today's nodes, replicas and chunk interval. The price
//! is the time of a load, and new names for the chunks.
//!
//! Invariants
//! - Rows, aggregates, the table's gaps and the pause of its retention policy change in one transaction.
//! - No row that the table has is changed or removed.

pub(super) mod from_backup;
mod from_history;
mod run;

pub use from_backup::Upload;
pub use from_history::{undo_drops, undo_drops_of};
