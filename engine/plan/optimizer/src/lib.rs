//! Turns a lowered plan into one that is cheaper to run. It does not cut plans, and knows no nodes.
//!
//! Invariants
//! - No answer depends on an estimate, but for the order of rows and the rounding of sums of floats.

pub mod cost;
pub mod exclusion;
pub mod join;
pub mod lineage;
pub mod rewrites;
