//! Bytes on disk: log, delta, segments, manifest, recovery. Synchronous; no SQL, no DataFusion, no sockets, no tokio.
//!
//! What it is: the storage engine of a data node ([`Store`]). What the coordinator uses too is in the crates `vfs` and `wal`.
//! What it is not: it does not know SQL types, who may read, or how transactions are decided. It keeps Arrow columns by
//! `ColumnId` and does what a coordinator tells it.
//!
//! Invariants
//! - All disk access goes through `vfs`; the clock and chance come as `proto::Clock` and `proto::Rng`.
//! - Every byte read back was checksummed; damage is an error that names file and offset, never missing rows.
//! - After a failed fsync nothing is retried: the store stops (`store`).
//! - Only a start walks all chunks. Background work follows what has changed (`agenda`).
//! - Memory is bounded by `StoreOptions::delta_bytes_max`, and a transaction is not: its rows spill (`store::spill`).
//!   Removals of sealed rows are kept in memory beside it: a bit per row of a segment at most, and merging lets them go.
//!
//! A row's way: `Store::stage` appends the write's bytes to the log as they came and keeps an encoded copy of its columns
//! (`store::write`) → `prepare`, `commit`: fsynced records; the arrays move into the chunk's `delta` with their
//! `CommitSeq`, where small writes merge into blocks → `seal`: sorted into a Parquet file (`segment::write`), which the
//! `manifest` then lists → the log before it is removed → `merge`: small files become one. A reader (`store::scan`) takes
//! segments and delta in one critical section and needs no lock after it.
//!
//! A row's end: a scan gives its address → `stage` of a removal checks that nobody else removes it (`store::conflicts`)
//! and that it is still there → with the commit, sets of positions hide it (`manifest::deletes`) → `seal` writes them to a deletes
//! file → `merge` leaves the row out when no snapshot in use can see it. An update is a removal and a new row; that keys
//! stay unique is looked after when rows are staged (`store::uniqueness`).
//!
//! A store knows a chunk by the number of its own replica. What replicas exchange is in `store::replica`, and how
//! they move to a slower disk or a bucket is in `store::replica::tier`.
//!
//! Choices a successor may wonder about
//! - Parquet with a `__seq` column, instead of an own format: any tool reads our files, and delta-packed commit numbers
//!   take almost nothing. Would change: a measurement that decoding is the bottleneck of single-series queries.
//! - The manifest and its edits are JSON, which a human can read in need. Would change: millions of segments on one node, when a
//!   start spends seconds on parsing it.
//! - Keys are searched in segments by time and value ranges: rows in time order read nothing. Only a large transaction builds
//!   an index, for itself. Would change: many small transactions that add rows out of order to a table with a key.
//! - Rows are removed where they are, by position, instead of by key: the writer pays nothing while rows are read, and
//!   a moved row is found out (40001). Would change: many conflicts between updates and sealing.

mod agenda;
mod delta;
pub mod manifest;
pub mod participant;
mod priority;
mod redo;
pub mod store;
mod verify;

pub use priority::set_nice;
pub use segment::dump_segment;
pub use segment::projection::ScanColumn;
pub use store::{BestFirst, ChunkScan, Frames, Import, ScanRequest, Store, StoreOptions};
pub use verify::{Problem, verify};
pub use vfs::{self, Fault, RealVfs, SimVfs, Vfs};
pub use wal::replication::ExportHead;
pub use wal::{DiskSpace, StorageError, error};
