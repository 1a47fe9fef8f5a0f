//! TimescaleDB's functions over our catalog, in their beta and final names. Its views are relations of `pgcatalog`.
//!
//! `signature` which functions there are and how their arguments bind · `listing` the same for `\df` · `nodes` data nodes
//! and distributed_exec · `attachment` which tables use which of them · `replicas` their factor, copies and moves ·
//! `hypertable` making and changing hypertables · `chunks` showing and dropping chunks · `sizes`
//! what they weigh · `compression` its table options · `compress` compressing chunks · `policies` adding and removing
//! them · `jobs` changing and running jobs · `server` the few functions of PostgreSQL itself that change or ask the
//! session · `advisory` its locks · `continuous` refreshing continuous aggregates · `options` the names of options ·
//! `new_table` a hypertable from CREATE TABLE · `columnstore` newer names of functions.
//!
//! Invariants
//! - A function only adds changes to the statement's transaction; whatever it did is undone by ROLLBACK. Adding a data
//!   node, copies, moves and drains are the exceptions, and refused inside a transaction block. Sealing rows (`compress`) changes no answer.

mod advisory;
mod attachment;
mod chunks;
mod columnstore;
mod compress;
mod compression;
mod continuous;
mod dimensions;
mod host;
mod hypertable;
mod jobs;
mod label;
mod listing;
mod new_table;
mod nodes;
mod options;
mod policies;
mod replicas;
mod server;
mod signature;
mod sizes;
mod value;

pub(crate) use compression::CompressionOptions;
pub(crate) use host::{Host, Known, with_host};
pub(crate) use label::{AggregateLabel, HypertableLabel};
pub(crate) use listing::listed;
pub(crate) use new_table::NewHypertable;
pub(crate) use options::{OptionKey, TimescaleOptions};
pub use signature::{Function, Param, functions};
