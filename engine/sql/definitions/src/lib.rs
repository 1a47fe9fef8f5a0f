//! What the catalog keeps of a relation, and what a statement inherits from its session.
//!
//! `table` has columns and keys, `hypertable` the dimensions, and `computed_key` the unique indexes that are partial or over expressions.
//! `constraint` has the kinds of constraints, and `demand` all that a table asks of its writers.
//! `partition` has declarative partitioning, and `trigger` has triggers. `index_keys` says what the nodes build for an index,
//! `index_recipe` how they compute it, and `index_collations` finds the collations of its items.
//! `layout` chooses the sort order. `measurement` recognizes the tables of line protocol.
//! `chunk` has chunks and their replicas, and `placement` says which hash slot a row belongs to. `view`, `policy` and
//! `continuous` describe views, row-level policies and continuous aggregates. `settings` are those of a statement, and `cache`
//! says which of them a cached plan depends on. `chunk_index` finds the chunks of a table, `table_chunks` hands them to a
//! statement, and `shared/` has the maps that versions of the catalog share. `publishing` has a table's part in logical replication.
//!
//! It changes nothing and plans nothing: the catalog decides who may change a definition, and the planner reads it.
//!
//! Invariants
//! - The serialized form of a definition is a disk format. A new field must have a default.
//! - The hash slot of a value never changes.

pub mod cache;
pub mod chunk;
mod chunk_index;
mod chunk_tier;
mod column_domain;
pub mod computed_key;
pub mod constraint;
pub mod continuous;
mod date_parsing;
mod default_names;
mod demand;
mod folded_key;
mod hypertable;
mod index_collations;
mod index_keys;
mod index_recipe;
mod layout;
pub mod measurement;
pub mod partition;
pub mod placement;
pub mod policy;
mod published_table;
pub mod publishing;
pub mod series_key;
mod settings;
mod shared;
pub mod table;
mod table_chunks;
mod trigger;
pub mod view;

pub use cache::{SettingsKey, Stage};
pub use chunk::{ChunkDef, Replica, ReplicaState};
pub use chunk_index::{ChunkIndex, ChunkKey, Slice};
pub use chunk_tier::ChunkTier;
pub use column_domain::{ColumnDomain, inherited_default};
pub use constraint::{CheckDef, Constraint, Deferral, ExclusionOperator, IndexDef, IndexItem, Sorting};
pub use date_parsing::DateParsingContext;
pub use default_names::free_name;
pub use demand::Demand;
pub use hypertable::{Compression, Dimension, DimensionKind, Hypertable, Ordering, SpaceDimension};
pub use index_recipe::{IndexRecipe, RecipeForm};
pub use publishing::{Membership, Publishing, ReplicaIdentity};
pub use settings::{AggregateUse, DEFAULT_COLLATION, Settings, Shuffling};
pub use shared::{SharedMap, SharedSet};
pub use table::{ColumnDef, ColumnSource, ForeignKeyDef, KeyDef, KeyKind, ReferenceAction, TableDef};
pub use table_chunks::{Slices, TableChunks};
pub use trigger::{Firing, TriggerDef, TriggerTiming};
