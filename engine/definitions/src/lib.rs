//! What the catalog keeps of a relation, and what a statement inherits from its session.
//!
//! `table` has columns, keys and partitioning, and `computed_key` the unique indexes that are partial or over expressions.
//! `partition` has declarative partitioning, and `trigger` has triggers. `index_keys` says what the nodes build for an index.
//! `chunk` has chunks and their replicas, and `placement` says which hash slot a row belongs to. `view`, `policy` and
//! `continuous` describe views, row-level policies and continuous aggregates. `settings` are those of a statement.
//!
//! It changes nothing and plans nothing: the catalog decides who may change a definition, and the planner reads it.
//!
//! Invariants
//! - The serialized form of a definition is a disk format. A new field must have a default.
//! - The hash slot of a value never changes.

pub mod chunk;
mod column_domain;
pub mod computed_key;
pub mod continuous;
mod date_parsing;
mod exclusion;
mod index_keys;
pub mod partition;
pub mod placement;
pub mod policy;
pub mod series_key;
mod settings;
pub mod table;
mod trigger;
pub mod view;

pub use chunk::{ChunkDef, Replica, ReplicaState};
pub use column_domain::ColumnDomain;
pub use date_parsing::DateParsingContext;
pub use exclusion::ExclusionOperator;
pub use settings::{AggregateUse, Settings, Shuffling};
pub use table::{
    CheckDef, ColumnDef, ColumnSource, Compression, Dimension, ForeignKeyDef, Hypertable, IndexDef, IndexItem, KeyDef,
    KeyKind, Ordering, Partitioning, ReferenceAction, SpaceDimension, TableDef,
};
pub use trigger::{Firing, TriggerDef};
