//! The things that a catalog holds besides tables, which are in `definitions`. They are plain data, and know neither the
//! catalog nor its changes.

mod backups;
mod chunks;
mod databases;
mod functions;
mod gaps;
mod jobs;
mod machines;
mod memberships;
mod privileges;
mod publications;
mod roles;
mod rules;
mod sequences;
mod tier;
mod user_types;
mod view;

pub use backups::{BackupId, Restorer};
pub use chunks::{HintPlace, Hints};
pub use databases::{Database, DefaultGrants, Extension, Schema};
pub use functions::{ArgumentDef, FunctionDef};
pub(crate) use gaps::Gaps;
pub use jobs::{
    Action, Age, BackupPolicy, CHUNKS_MAX_OPTION, Call, CronCommand, FIRST_USER_JOB, Job, JobRun, JobRuns, Span,
};
pub use machines::{NodeDef, ServerDef, Servers, node_of_member};
pub use memberships::HeldRoles;
pub(crate) use memberships::{Reach, Roles};
pub(crate) use privileges::is_granted;
pub use privileges::{DefaultGrant, Grant, Grantee, Grants, Privilege, Right, Rights, Securable, everybody, rights_of};
pub use publications::{Publication, PublishedAction};
pub use roles::{DATABASE_OWNER, Role, predefined};
pub(crate) use roles::{Settings, predefined_role};
pub use rules::{RuleDef, RuleGroup};
pub use sequences::{SequenceDef, SequencePosition, sequence_of};
pub use tier::{BucketState, RetiredSet};
pub use user_types::{DomainDef, TypeDef};
pub use view::{ColumnNames, ViewDef};
