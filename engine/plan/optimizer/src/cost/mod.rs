//! Statistics and estimates. Nothing here changes a plan.
//!
//! 1. The `cache` of each server asks the nodes for row counts and samples, and keeps a summary of each `table` and `column`.
//! 2. That gives the estimate of a scan. `formulas` and `joins` derive those of other operators, for `logical` and for `physical` plans.
//! 3. `lookups` compares the cost of a join with that of running a subquery for its outer rows.

mod cache;
mod column;
pub(crate) mod formulas;
pub(crate) mod joins;
pub(crate) mod logical;
mod lookups;
pub(crate) mod physical;
mod table;

pub use cache::{Connect, Demand, Freshness, NEWEST_CHUNKS, StatisticsCache};
pub use column::ColumnStatistics;
pub use joins::build_weight;
pub use logical::{Estimator, Scans};
pub use lookups::join_is_cheaper;
pub use physical::{OwnOperators, estimate};
pub use table::TableStatistics;
