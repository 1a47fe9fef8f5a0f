//! As-of joins: each left row meets the right row of its keys that is nearest in time, on one side.
//!
//! `lower` makes `ASOF JOIN` a left join whose condition has a *marker*, and `subqueries::unnest::nearest` does so for the LATERAL
//! form. The rewrite `join_as_of` turns such a join into DataFusion's node, which its optimizer knows. `planner` puts our operator, `exec`, in the
//! place of DataFusion's, which would hold the right side in memory; `merge` is what it does.
//!
//! Invariants
//! - No join with a marker outlives `lift_subqueries`.
//! - NULL as a key or as a time matches nothing.

mod exec;
mod logical;
mod merge;
mod planner;

pub use exec::{AsOfMergeExec, Columns, Matching};
pub use logical::{is_marked, marker, within_marker};
pub use planner::{physical, with_own_nodes};
