//! From a statement to running fragments: the coordinator's side of a query.
//!
//! The life of a SELECT:
//! 1. `Engine::prepare`: `prepare::Planner` has a [`Bindable`] bound and lowered to a logical plan. Relations are looked up
//!    by name in the session's [`Relations`], and views are planned in place. `statement_memory` first reserves what a long
//!    statement needs, by the size that `expansion` estimates.
//! 2. `Engine::run`: values replace parameters; DataFusion optimises, with the rules that `state` lists, and makes a physical
//!    plan. On the way `provider::HypertableProvider::scan` excludes chunks (`bounds`, `calendar_bounds`) and leaves a `ChunkScan`.
//!    `last_point` tells scans of which only the last rows are wanted, `time_limit` those of which only the first in time,
//!    and `ranked_rows` nodes which rows of a group come first.
//!    A plan with joins gets `statistics`, by which the crate `cost` orders them.
//!    A statement that runs again takes its plan from the `plan_cache`, unless its `dependencies` have changed. One that reads
//!    little runs in one partition (`small_query`).
//! 3. `cut` divides the plan: what can run where the rows are is encoded and replaced by an `exchange::RemoteExec`. Joins
//!    are cut by `join_cut`, as `join` allows, or by `shuffle`, when nodes are to send each other rows; `check` refuses what
//!    would join wrongly.
//! 4. Executing the rest on the coordinator makes each `RemoteExec` call `NodeQueries::execute` on its nodes. Some wait for
//!    rows (`build_side`, put into the plan where `broadcast` stood) or results (`subquery_results`) that go along, or that tell
//!    which values a scan can skip (`runtime_filter`): `runtime_inputs` puts them in.
//! 5. There, `exec` runs the fragment, and batches stream back; or to a client, where nothing is left to do here (`direct`).
//!
//! `subquery` makes joins of sub-queries, or runs them for each outer row. `restricted` stands for a relation with hidden rows or
//! columns, and `row_by_row` feeds the operators that call the session. `union_in_turn` orders branches that have effects.
//!
//! A GROUP BY may be answered from a `continuous` aggregate. `prometheus` evaluates PromQL.
//!
//! Memory plays no part in a plan: an operator that finds none spills where it runs (`exec::operators`).
//!
//! UPDATE, DELETE and ON CONFLICT are SELECTs too, which yield the addresses of rows ([`target`]).
//!
//! It is not a catalog, not a store, and takes no snapshot: all of these come in through [`QueryContext`].
//!
//! Invariants
//! - Every query returns the same rows with push-down on and off.
//! - No statement can reach a file or an address from here. Nodes are reached through `proto::NodeQueries`.

mod bindable;
mod bounds;
mod broadcast;
mod build_side;
mod calendar_bounds;
mod catalog_table;
mod check;
pub mod constant_exchange;
mod context;
mod continuous;
mod cut;
mod dependencies;
mod direct;
mod engine;
mod exchange;
mod expansion;
mod explain;
mod guarded_joins;
mod inner_plan;
mod join;
mod join_cut;
mod last_point;
mod lookups;
mod missed_order;
mod output;
mod plan_cache;
mod prepare;
mod prometheus;
mod provider;
mod ranked_rows;
mod references;
mod restricted;
mod row_by_row;
mod rows_scan;
mod runtime_filter;
mod runtime_inputs;
mod shuffle;
mod small_query;
mod state;
mod statement_memory;
mod statistics;
mod subquery;
mod subquery_results;
pub mod target;
mod time_limit;
mod union_in_turn;

#[cfg(test)]
mod tests;

pub use bindable::{Bindable, ForClient};
pub use catalog_table::{CatalogTable, Key};
pub use context::{Nodes, QueryContext, Relation, Relations};
pub use continuous::{Aggregates, Layout, Maintenance, Series, SeriesKey};
pub use dependencies::Dependencies;
pub use direct::{Direct, TextForm};
pub use engine::{Engine, Prepared, QueryResult};
pub use explain::{ExplainOptions, Explained, PlanNode, Title, Value};
pub(crate) use inner_plan::{is_reusable, planned_inner};
pub use output::OutputColumn;
pub(crate) use provider::{is_of_hypertable, unique_keys};
pub use restricted::Restricted;
pub use statement_memory::Memory;
