//! The lookups and changes for each kind of object in a schema. `expressions` and `dependents` find what refers to an object.

mod continuous;
mod dependents;
mod domains;
mod expressions;
pub(crate) mod extensions;
mod functions;
mod history;
mod job_routines;
mod partitions;
mod renumber;
mod row_types;
mod sequences;
mod user_types;

pub use dependents::{Dependent, Object};
pub use expressions::expressions;
pub(crate) use expressions::expressions_mut;
pub use functions::row_fields;
pub use history::UncountedRows;
pub use partitions::inherited_column;
