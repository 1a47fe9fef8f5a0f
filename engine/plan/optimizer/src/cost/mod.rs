//! Statistics, and the decisions that the planner takes by them. It does not cut plans and does not run them.
//!
//! 1. The `cache` of each server asks the nodes for row counts and samples, and keeps a summary of each `table` and `column`.
//! 2. That gives the estimate of a scan. `formulas` and `joins` derive those of other operators, for `logical` and for `physical` plans.
//! 3. [`optimized`] rewrites an optimized logical plan. `join_order` finds the cheapest order, `restrictions` take the keys of a join
//!    below the aggregates of its other side, and `eager` groups the rows of a large input before they are joined. `windows` over whole
//!    partitions may become joins. Before all that, [`widened`] finds the parts that need only their first rows.
//! 4. [`choose_build_sides`] chooses the input of each join that becomes its hash table.
//!
//! `lookups` is asked earlier, while subqueries are turned into joins.
//!
//! Invariants
//! - No answer depends on an estimate, but for the order of rows and the rounding of sums of floats.
//! - No aggregate's argument that can fail is computed for a row that a join would have dropped.
//! - The joins of small tables, and of tables without statistics, keep the order in which they were written.

mod cache;
mod column;
pub(crate) mod formulas;
pub(crate) mod joins;
pub(crate) mod logical;
mod lookups;
pub(crate) mod physical;
mod table;

pub use cache::{Connect, Demand, Freshness, StatisticsCache};
pub use joins::build_weight;
pub use logical::{Estimator, Scans};
pub use lookups::join_is_cheaper;
pub use physical::{OwnOperators, estimate};
pub use table::TableStatistics;
