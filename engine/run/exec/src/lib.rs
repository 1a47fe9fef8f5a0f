//! Fragments: what they are, and their execution on a node.
//!
//! `fragment` has what the planner and a node both know of one. [`Executor::start`] decodes it, and `bind` puts the store's chunks
//! under its scans, which `scan_start` prepares and `cursor` reads.
//! `operators` know how rows are stored and take the place of DataFusion's. `shuffle` holds
//! rows for other nodes and fetches theirs. Batches stream back, and `metrics` at the end.
//! `change` finds and changes one row by its key, without a fragment. `light` tells which plans need no thread of their own, and a `pipeline` needs
//! no operators either. `widening` runs on the coordinator, and repeats a plan.
//! The operators' loops are in `joins`, `grouping` and `columns`. `parameter` lets a plan run again with other values.
//! `indexes` computes the keys of rows for the store, and finds what the `conditions` of a filter require of them.
//!
//! It knows no catalog and opens no socket. Chunks are read through [`ChunkStore`].
//!
//! Invariants
//! - No scan ever declares hash partitioning: DataFusion would take it for its own hash and join wrongly.

pub mod bind;
pub mod change;
mod columns;
mod conditions;
mod cursor;
mod decoded;
pub mod executor;
pub mod fragment;
mod grouping;
mod indexes;
mod joins;
pub mod light;
pub mod metrics;
mod nearness;
pub mod operators;
pub mod parameter;
mod pipeline;
mod pool;
mod scan_start;
pub mod shuffle;
mod store;
pub mod widening;

pub use executor::{EngineOptions, Executor};
pub use indexes::{key_maker, serving_keys};
pub use store::{Batches, ChunkPortions, ChunkRequest, ChunkRows, ChunkStore, ScanColumn, ready_rows};
