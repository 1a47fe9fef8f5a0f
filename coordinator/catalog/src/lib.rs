//! What the cluster knows durably: databases, roles, nodes, tables, views, sequences, chunks.
//!
//! `CatalogState` is plain data; `CatalogChange` is the only way it moves, and `CatalogState::apply` is deterministic:
//! the same changes in the same order give the same state on every coordinator and at every restart. A change therefore
//! carries all it needs (ids, times, verifiers): no clock, no chance, no look at a node.
//!
//! It is not a store: `cluster::txn` makes changes durable and orders them, and the session checks who may make them.
//!
//! Invariants
//! - Oids, hypertable numbers, chunk and replica ids are never given twice.
//! - Two chunks of a table never overlap in both time and slots; time slices of a table are equal or disjoint.
//! - A change that is refused leaves the state as it was.
//! - Every chunk has a replica that is in sync, and no two on one node.
//! - Dropped replicas stay in `garbage` until their nodes have removed the files. No new commit lists one again.
//! - No new commit has a change whose `assumptions` have stopped holding. `claims` says what each change assumes.

mod alterations;
mod apply;
mod apply_constraints;
mod apply_jobs;
mod apply_tables;
mod assumptions;
mod change;
mod chunks;
mod claims;
mod continuous;
mod dependents;
mod domains;
pub mod errors;
mod expressions;
mod extract;
mod functions;
mod grants;
mod hints;
mod job_routines;
mod jobs;
mod later_rights;
mod loss;
mod objects;
mod partitions;
mod policies;
mod publish;
mod renumber;
mod replicas;
mod restore;
mod rights;
pub mod row_security;
pub mod search_path;
mod sequences;
mod servers;
mod state;
pub mod temporary;
#[cfg(any(test, feature = "testing"))]
#[doc(hidden)]
pub mod testing;
#[cfg(test)]
mod tests;
mod trust;
mod user_types;
mod view;

pub use alterations::{ColumnAlteration, CommentTarget, NodeAlteration, RoleAlteration, SettingScope};
pub use assumptions::Assumption;
pub use change::CatalogChange;
pub use chunks::{ChunkIndex, ChunkKey, Slice};
pub use claims::{Access, Claims, Subject};
pub use continuous::SIMPLE_CASE_VERSION;
pub use dependents::{Dependent, Object};
pub use domains::DomainDef;
pub use expressions::{Part, expressions};
pub use extract::{Numbers, Restored, SelectedTable, Selection};
pub use functions::{ArgumentDef, FunctionDef, row_fields};
pub use grants::{Grant, Grants, Securable};
pub use hints::{HintPlace, Hints};
pub use jobs::{Action, Age, BackupPolicy, Call, FIRST_USER_JOB, Job, JobRun, JobRuns, Span};
pub use loss::{Loss, VACANT};
pub use objects::{ColumnNames, Database, Extension, Grantee, NodeDef, Privilege, Role, Schema};
pub use partitions::{PartitionChange, inherited_column};
pub use publish::Catalog;
pub use replicas::{Placement, ReplicaChange, is_second_copy};
pub use restore::{BackupId, Restorer};
pub use rights::{DATABASE_OWNER, DefaultGrant, Right, Rights, everybody, predefined};
pub use sequences::{SequenceDef, SequencePosition, sequence_of};
pub use servers::{ServerChange, ServerDef, Servers, node_of_member};
pub use state::{CatalogState, FIRST_USER_OID, KEY_CONSTRAINT_BITS, Relation};
pub use user_types::TypeDef;
pub use view::ViewDef;
