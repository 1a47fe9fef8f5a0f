//! From a statement to running fragments: the coordinator's side of a query.
//!
//! The `engine` leads a SELECT through these steps:
//! 1. `prepare` has a [`Bindable`] bound and lowered to a logical plan. Relations are looked up by name in the statement's `context`,
//!    and views are planned in place. What these steps make counts against the statement's allowance. `nesting` limits its subqueries.
//! 2. Values replace `parameters`, and the plan enters `optimizer::rewrites::stages`. A GROUP BY may be answered from a
//!    `continuous` aggregate. A statement that runs again takes its plan from the `plan_cache`, and [`constant_exchange`] says which
//!    statements can share one. Statistics make some `choices` before the optimizer runs.
//! 3. The `physical_planner` gathers statistics for the later stages, and makes operators. `scans` exclude chunks, and the last stage
//!    tells them which rows they may leave out.
//! 4. `cut` divides the plan, as its joins allow. What can run where the rows are becomes a fragment.
//! 5. Executing the rest makes each `exchange` call `NodeQueries::execute`. On the nodes, `exec` runs the fragment, and batches stream
//!    back. `explain` shows such a plan, with the `titles` that PostgreSQL's users know.
//!
//! Three kinds of operators have further plans made while they run: those of `prometheus`, those of subqueries
//! (`apply`, `inner_plan`), and those of `exec::widening` (`engine/attempts`).
//!
//! Memory plays no part in a plan: an operator that finds none spills where it runs (`exec::operators`).
//!
//! UPDATE, DELETE and ON CONFLICT are SELECTs too, which yield the addresses of rows ([`target`]). A write's lists of constants become
//! relations first (`constant_rows`), so that statements with other rows share its plans.
//!
//! It is not a catalog, not a store, and takes no snapshot: all of these come in through [`QueryContext`].
//!
//! Invariants
//! - Every query returns the same rows with push-down on and off.
//! - No statement can reach a file or an address from here. Nodes are reached through `proto::NodeQueries`.

mod apply;
mod bindable;
mod choices;
pub mod constant_exchange;
mod constant_rows;
mod context;
mod continuous;
mod cut;
mod engine;
mod exchange;
mod explain;
mod inner_plan;
mod nesting;
mod parameters;
mod physical_planner;
mod plan_cache;
mod prepare;
mod prometheus;
mod scans;
mod state;
pub mod target;
mod titles;

#[cfg(test)]
mod tests;

pub use bindable::{Bindable, ForClient};
pub use context::{
    Aggregates, Allowed, CatalogTable, Dependencies, Effort, Key, Nodes, QueryContext, Relation, Relations, Restricted,
};
pub use continuous::{Layout, Maintenance, Series, SeriesKey};
pub use engine::{Analysis, Engine, Memory, Prepared, QueryResult};
pub use exchange::direct::{Direct, TextForm};
pub use explain::{ExplainOptions, Explained, PlanNode, Value};
pub use prepare::OutputColumn;
pub use titles::Title;
