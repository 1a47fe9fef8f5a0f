//! What keeps one query from hurting the others.
//!
//! `memory` is what all queries of a process share, `unread` counts the rows that wait for their reader, and `spill` says where
//! the rest goes. The `queue` decides which queries run, and `admission` which of their fragments computes next.
//! `cooperative` lets joins be stopped in their middle, and `interrupt` and
//! `abandon` let planning and loops be. `workers` are the threads that queries run on, and long ones continue at a lower `priority`.
//! A `spool` keeps the rows that a statement needs later, in memory or on disk, and a `memo` those that it can compute again.
//! An operator reads `blocks` that fit into memory, and its streams await `shared` work.
//! `quota` limits one role's part of the memory. `huge_pages` are used while queries hold much of it.
//!
//! It knows no SQL and no tables.
//!
//! Invariants
//! - Only the first milliseconds of a small query share threads with the work that keeps the cluster alive.
//! - Spill files are never read after a crash.

pub mod abandon;
pub mod admission;
pub mod blocks;
pub mod cooperative;
pub mod huge_pages;
pub mod interrupt;
pub mod memo;
pub mod memory;
mod priority;
pub mod queue;
pub mod quota;
pub mod shared;
pub mod spill;
pub mod spool;
pub mod unread;
pub mod workers;

pub use admission::{Admission, AdmissionControl};
pub use priority::thread_time;
pub use spill::Spill;
pub use spool::Spool;
pub use unread::{Unread, bytes_of};
pub use workers::{Task, Workers};
