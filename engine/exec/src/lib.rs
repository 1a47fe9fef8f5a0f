//! Fragments at work on a node. [`Executor::start`] decodes one, `bind` puts the store's chunks under its scans, which
//! `cursor` reads; `operators` know how rows lie and take the place of DataFusion's; `shuffle` holds rows for other nodes and
//! fetches theirs. Batches stream back, and `metrics` at the end.
//!
//! It knows no catalog and no other fragment. Chunks are read through [`ChunkStore`].

pub(crate) mod bind;
mod cursor;
mod decoded;
pub(crate) mod executor;
pub(crate) mod metrics;
pub(crate) mod operators;
pub(crate) mod shuffle;
mod store;

pub use executor::{EngineOptions, Executor};
pub use store::{ChunkRequest, ChunkRows, ChunkStore, ScanColumn};
