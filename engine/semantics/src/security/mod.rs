//! Relations of which a role may see only some rows or some columns. The session says what is hidden; the plan
//! then gives nothing of it away, not in an error either.
//!
//! `barrier` keeps a query's conditions away from hidden rows, and `columns` finds a query's uses of hidden columns.
//!
//! It does not know roles, and decides nothing.

mod barrier;
mod columns;

pub use barrier::{Barrier, Passing, fenced, is_barrier, physical, with_barrier, without_barriers};
pub use columns::{HiddenColumns, check_columns, with_nulls};
