//! `dispatch` makes the `plan` of any statement and routes its execution, and `cache` shares plans between sessions. The other files
//! are the statements that run queries, triggers or further statements, and the `upgrade` that a restore may need.

mod backup;
pub mod cache;
mod control;
pub mod copy;
mod cursor_statements;
mod ddl_statements;
pub mod dispatch;
mod explain;
pub mod gathered;
mod job_update;
pub mod members;
pub mod plan;
pub mod prepared;
pub mod restore_chunks;
mod schema_elements;
pub mod undo;
pub mod upgrade;
