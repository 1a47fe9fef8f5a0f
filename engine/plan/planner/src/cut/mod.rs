//! Divides a physical plan between the data nodes and the coordinator.
//!
//! The `cutter` encodes what `placement` allows to run where the rows are, and replaces it with a `RemoteExec`. `joins` and `shuffles`
//! bring the sides of a join together. Then `check` refuses what would join wrongly, and `row_by_row` feeds the operators that call the
//! session. `recursion` lets the steps of a recursive query keep what they are joined with. A `shared` subplan is cut once.

pub(crate) mod check;
mod cutter;
mod joins;
pub(crate) mod placement;
pub(crate) mod recursion;
mod row_by_row;
mod shared;
mod shuffles;

pub(crate) use cutter::{Cutter, fragment, ids_on, recut};
pub(crate) use joins::SENT_ROWS_MAX;
pub(crate) use row_by_row::makes_call;
