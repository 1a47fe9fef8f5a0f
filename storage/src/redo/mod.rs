//! The redo records in a data node's log: a `record` for each step of a transaction, and the sets of addresses of a `removal`.
//!
//! It only encodes and decodes. `wal` frames and syncs the bytes, and `store` writes and replays them.
//!
//! Invariants
//! - The bytes are part of the node format: a record that any release has written stays readable.

mod record;
mod removal;

pub use record::{Kind, Record, decode, encode, stage_parts};
pub use removal::{Removal, RowSet, unite};
