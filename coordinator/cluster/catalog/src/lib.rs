//! What the cluster knows durably: databases, roles, nodes, tables, views, sequences, chunks.
//!
//! `CatalogState` is plain data; `CatalogChange` is the only way it moves, and `CatalogState::apply` is deterministic:
//! the same changes in the same order give the same state on every coordinator and at every restart. A change therefore
//! carries all it needs (ids, times, verifiers): no clock, no chance, no look at a node.
//!
//! It is not a store: `leader::sequencer` makes changes durable and orders them, and the session checks who may make them.
//!
//! From the bottom up:
//! - `objects/` has the definitions, `state` one version of all of them, and `change/` what can happen to that.
//! - `index/` finds objects by name, owner and use, so that no statement walks the catalog.
//! - `schema/`, `access/`, `placement/` and `publications/` have the rules of one subject each. `apply/` routes a change to them.
//! - `claims` and `assumptions` keep concurrent changes apart, and `publish` shows the newest state. `past` has the earlier ones.
//! - `restore` and `extract/` take over the catalog of a backup, or a part of it. `chunk_restore` plans the return of dropped chunks.
//! - `gates` lists the features that wait until an upgrade is finalized.
//! - [`search_path`], [`temporary`] and [`row_security`] say what names and policies mean to a session.
//!
//! Invariants
//! - Oids, hypertable numbers, chunk and replica ids are never given twice.
//! - Two chunks of a table never overlap in both time and slots; time slices of a table are equal or disjoint.
//! - A change that is refused leaves the state as it was.
//! - Every chunk has a replica that is in sync, and no two on one node.
//! - Dropped replicas stay in `garbage` until their nodes have removed the files. No new commit lists one again.
//! - A set in the bucket belongs to one chunk until it is retired, and stays retired until its objects are deleted.
//! - No new commit has a change whose `assumptions` have stopped holding. `claims` says what each change assumes.

mod access;
mod apply;
mod assumptions;
mod change;
mod chunk_restore;
mod claims;
pub mod errors;
mod extract;
mod gates;
mod index;
mod indexed;
mod objects;
mod past;
mod placement;
mod publications;
mod publish;
mod restore;
pub mod row_security;
mod schema;
pub mod search_path;
mod state;
mod stopped_jobs;
pub mod temporary;
#[doc(hidden)]
pub mod testing;
#[cfg(test)]
mod tests;

pub use change::{
    Assumption, CatalogChange, ChunkMove, ColumnAlteration, CommentTarget, NodeAlteration, Part, PartitionChange,
    PublicationChange, Reading, ReplicaChange, Restored, RoleAlteration, ServerChange, SettingScope, Subject,
    TierChange,
};
pub use chunk_restore::{AggregateRepair, ChunkRestore, RestoreStep};
pub use claims::{Access, Claims};
pub use definitions::{ChunkIndex, ChunkKey, Slice};
pub use extract::{Numbers, SelectedTable, Selection};
pub use gates::{Gate, not_finalized};
pub use indexed::{Indexed, Tag};
pub use objects::{
    Action, Age, ArgumentDef, BackupId, BackupPolicy, BucketState, CHUNKS_MAX_OPTION, Call, ColumnNames, CronCommand,
    DATABASE_OWNER, Database, DefaultGrant, DefaultGrants, DomainDef, Extension, FIRST_USER_JOB, FunctionDef, Grant,
    Grantee, Grants, HeldRoles, HintPlace, Hints, Job, JobRun, JobRuns, NodeDef, Privilege, Publication,
    PublishedAction, Restorer, RetiredSet, Right, Rights, Role, RuleDef, RuleGroup, Schema, Securable, SequenceDef,
    SequencePosition, ServerDef, Servers, Span, TypeDef, ViewDef, everybody, node_of_member, predefined, rights_of,
    sequence_of,
};
pub use past::{PastCatalog, Period, Versions};
pub use placement::{Loss, Placement, RingPlace, VACANT, crowding, is_second_copy};
pub use publications::{PublishedRows, PublishedTable};
pub use publish::Catalog;
pub use restore::Restorable;
pub use schema::{Dependent, Object, UncountedRows, expressions, inherited_column, row_fields};
pub use state::{CatalogState, FIRST_USER_OID, KEY_CONSTRAINT_BITS, Relation};
