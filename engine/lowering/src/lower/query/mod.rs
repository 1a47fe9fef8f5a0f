//! The recursion over a query. `clauses` puts `with`, the body (`select`, `values` or `sets`), ORDER BY and the `limit` together.
//! A SELECT has its `from`, its `grouping`, its `windows`, its `function_rows`, its `distinct_on` and its `select_list`. A sub-query
//! within an expression is left for the analyzer (`subquery`).

mod aggregates;
pub(super) mod clauses;
mod distinct_on;
mod from;
mod function_rows;
mod grouping;
mod limit;
mod operands;
pub(super) mod prometheus;
mod select;
mod select_list;
mod set_returning;
mod sets;
pub(super) mod subquery;
mod user_aggregates;
mod values;
mod windows;
mod with;
