//! Turns a lowered plan into one that is cheaper to run. It does not cut plans, and knows no nodes.
//!
//! Invariants
//! - No answer depends on an estimate, but for the order of rows and the rounding of sums of floats.

pub mod catalog_lookups;
pub mod cost;
pub mod exclusion;
pub mod sharing;
pub mod subqueries;
