//! Turns a lowered plan into one that has PostgreSQL's meaning and is cheap to run. It does not cut plans, and knows no nodes.
//!
//! [`rewrites`] change plans, in the order of [`rewrites::stages`]. The other modules only answer questions, also for the planner:
//! [`cost`] estimates rows, [`exclusion`] finds the chunks that conditions leave, [`join`] says what a join allows, and [`lineage`] finds
//! the scans behind a column.
//!
//! Invariants
//! - No answer depends on an estimate, but for the order of rows and the rounding of sums of floats.
//! - No rewrite holds state of a session. The zone and `now()` are in the configuration.

pub mod cost;
pub mod exclusion;
pub mod join;
pub mod lineage;
pub mod rewrites;
