//! Rows on their way in: columns to chunks, chunks to nodes.
//!
//! It decides nothing about commits (the transaction does) and never looks at a row as an object: batches are checked, routed and
//! sent as columns.
//!
//! A batch's way: `check` (NOT NULL, the table's schema) → `blanks` → `computed_keys` → `route` (one pass: time slice × hash slot → chunk) →
//! `blocks` (Arrow IPC bodies, bounded, by node) → `Staging` (to the nodes, a bounded number at a time).
//! Before that, a load gathers rows that are `scattered` over many chunks into larger batches.
//! Rows to be removed come as the addresses a scan gave them and go the same way (`removal`).
//! Where a row's chunk does not exist yet, the leader makes it: one for all transactions that need it at once.

mod blanks;
mod blocks;
mod check;
mod computed_keys;
mod partitions;
mod removal;
mod route;
mod scattered;

pub(crate) use blanks::without_key_blanks;
pub(crate) use blocks::{Block, Blocks};
pub use check::{check, check_nulls};
pub use computed_keys::ComputedKeys;
pub use partitions::{Router, reordered};
pub use removal::{Addresses, Met, RowSet};
pub(crate) use route::missing_chunks;
pub use route::route;
pub(crate) use scattered::NODE_BYTES;
pub use scattered::ScatteredRows;
