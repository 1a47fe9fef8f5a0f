//! The functions that manage hypertables, jobs and nodes: TimescaleDB's, under their beta and final names, and a few of our own.
//! Its views are relations of `pgcatalog`.
//!
//! A function is declared by its line in `admin.txt` of `tree::signatures`, and `registry` says what runs it. The session calls
//! [`lock_for`], then [`call()`], and [`Afterwards::finish`] at the end of the statement.
//!
//! - A function gets its `arguments`, whose times `value` reads, and a `host`: the session, and the `statistics` of the nodes.
//! - `tables` has the functions of hypertables, and `continuous` those of continuous aggregates.
//! - `chunks` shows and drops chunks, `compress` and `reorder` sort them, `rechunk` merges and splits them, and `tiers` moves them.
//! - `scheduling` has policies, jobs and rules, and `placement` servers, data nodes and replicas. `slots` has replication slots.
//! - `listing` describes all of them for `\df`.
//!
//! Invariants
//! - A function only adds changes to the statement's transaction, so ROLLBACK undoes it. Adding a data node, copies, moves, untiering and
//!   drains are the exceptions, and are refused inside a transaction block. Sealing rows (`compress`) changes no answer.
//!   Slots are outside of transactions altogether.

mod arguments;
mod call;
mod chunks;
mod compress;
mod continuous;
mod host;
mod listing;
mod placement;
mod rechunk;
mod registry;
mod reorder;
mod scheduling;
mod slots;
mod statistics;
mod tables;
mod tiers;
mod value;

pub use arguments::{Argument, Arguments, void};
pub use call::{call, is_resumable, lock_for, make_hypertable};
pub use host::Afterwards;
pub use listing::{functions, listed};
pub use statistics::{Statistics, bytes_of};
pub use tiers::check_untiered;
