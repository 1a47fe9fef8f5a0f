//! Queries from a typed tree to rows: lowering to DataFusion, functions, and the distribution of a plan over nodes.
//!
//! It is not a server and not a store: it opens no socket (nodes are reached through `proto::DataNode`), reads no file
//! (chunks are read through `ChunkStore`), and keeps no catalog (relations are looked up through `Relations`).
//!
//! The crates `types`, `syntax`, `tree` and `binder` lie below it.
//!
//! Folders: `lower` (from the binder's tree to a logical plan) · `functions` (what DataFusion lacks) · `semantics` (the rules
//! that make DataFusion answer as PostgreSQL does) · `gapfill` (rows for empty buckets) · `subquery` (sub-queries with
//! PostgreSQL's meaning) · `host` (calls that the coordinator or the session answers) ·
//! `client` (results as Arrow clients get them). `continuous` has what continuous aggregates store, and
//! `hyperfunctions` the two-step aggregates and their accessors. `computed_key` has the unique indexes that are partial or over
//! expressions.
//!
//! A query is planned by `plan` on the coordinator and cut into a `fragment` for each node, which runs it by `exec`. Both use
//! `resources` (memory, spill, admission control). Each of these four imports only those named after it.
//!
//! Invariants
//! - No scan ever declares hash partitioning: DataFusion would take it for its own hash and join wrongly.
//! - Every query returns the same rows with push-down on and off.
//! - Arrow times are microseconds; `timestamptz` columns are `Timestamp(Microsecond, "UTC")`; text is `Utf8`.

mod as_of;
pub mod chunk;
pub mod client;
pub mod computed_key;
pub mod continuous;
mod error;
mod evaluator;
pub mod exec;
mod fragment;
pub mod functions;
mod gapfill;
pub mod host;
mod hyperfunctions;
mod lower;
pub mod placement;
pub mod plan;
pub mod resources;
pub mod routine;
pub mod security;
pub mod semantics;
pub mod settings;
mod subquery;
pub mod table;
pub mod view;

pub use chunk::{ChunkDef, Replica, ReplicaState};
pub use evaluator::{Evaluator, Surroundings};
pub use hyperfunctions::is_hyperfunction;
pub use settings::{AggregateUse, Settings, Shuffling};
pub use table::{
    CheckDef, ColumnDef, ColumnSource, Compression, Dimension, ForeignKeyDef, Hypertable, IndexDef, IndexItem, KeyDef,
    KeyKind, Ordering, Partitioning, ReferenceAction, SpaceDimension, TableDef, TriggerDef,
};
pub use tree::RelationName;
pub use types::PgType;
