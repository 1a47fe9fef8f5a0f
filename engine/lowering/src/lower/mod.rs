//! Lowering: from the binder's typed tree to DataFusion's logical plan.
//!
//! Queries: `query` puts `with`, the body (`select`, `values` or `sets`), ORDER BY and the `limit` together. A SELECT has
//! its `from`, its `grouping` and its `function_rows`. A sub-query within an expression is left for the analyzer
//! (`subquery`). `context` tells an expression where its columns are, `names` keeps them apart, and `nodes` makes operators.
//!
//! Expressions: `scalar` lowers one to a `value`, with the help of the other modules.
//!
//! It resolves no names and chooses no types, functions or operators: the binder has done that.
//!
//! Invariants
//! - The field of each value tells the binder's type, apart from modifiers and from how a `numeric` is held.
//! - The columns of a query's plan have different names, also without their qualifiers.
//! - No operator of a sub-query has a column that could be mistaken for one of a query around it.
//! - The plan names a relation's column only if the query reads it, unless the relation's columns are renamed.

mod aggregates;
pub(crate) mod alone;
mod arithmetic;
mod array_calls;
mod arrays;
mod calls;
mod casts;
mod comparisons;
mod conditionals;
mod constants;
mod context;
mod domains;
mod from;
mod function_rows;
mod grouping;
mod host;
mod limit;
mod names;
mod nodes;
mod objects;
mod once;
mod operators;
mod prometheus;
mod query;
mod ranges;
mod routines;
mod rows;
mod scalar;
mod select;
mod set_returning;
mod sets;
mod subquery;
mod timescale;
mod value;
mod values;
mod vectors;
mod windows;
mod with;

pub use names::{numbered_name, without_numbers};
pub use prometheus::PROMQL_REQUEST;

use context::{Context, Statement};
use datafusion::common::Result;
use datafusion::config::ConfigOptions;
use datafusion::logical_expr::LogicalPlan;
use std::sync::Arc;
use types::PgType;

/// The tables and views that a statement reads.
pub trait Relations {
    /// A scan, or the plan of a view. Its columns are those that the binder saw, in the same order.
    fn plan(&self, name: &tree::RelationName) -> Result<LogicalPlan>;

    /// The rows of a function that evaluates PromQL, given the one row of its arguments.
    fn promql(&self, _function: &str, _arguments: LogicalPlan) -> Result<LogicalPlan> {
        Err(prometheus::misplaced())
    }

    /// Whether the query defines a continuous aggregate. The Arrow types of its expressions are then a format on disk.
    fn defines_aggregate(&self) -> bool {
        false
    }

    /// Whether the client wants decimals from `extract`, although they cannot be infinite.
    fn extracts_decimals(&self) -> bool {
        false
    }

    /// The value of `$1` or another parameter, if the plan is made for one run.
    fn parameter(&self, _id: &str) -> Option<datafusion::common::ScalarValue> {
        None
    }
}

/// The plan of a query. Rows that are values stay structs.
///
/// # Errors
/// `0A000` for what the engine cannot run, the errors of constant expressions, and `57014` when interrupted.
pub fn lower(query: &tree::Query, relations: &dyn Relations, config: &Arc<ConfigOptions>) -> Result<LogicalPlan> {
    query::query(query, Statement::new(relations, config).of_query(query).outermost())
}

/// The plan of the outermost `query` as a client gets its rows: objects as their names, and rows that are values as the texts of
/// records.
///
/// # Errors
/// `0A000` for values that cannot be shown.
pub fn for_client(
    plan: LogicalPlan,
    query: &tree::Query,
    relations: &dyn Relations,

    config: &Arc<ConfigOptions>,
) -> Result<LogicalPlan> {
    let named = |(position, column): (usize, &tree::Column)| {
        objects::named_type(&column.ty).filter(|_| !objects::is_built_in_type(query, position))
    };
    let named = query.columns.iter().enumerate().map(named).collect::<Vec<Option<PgType>>>();
    if named.iter().all(Option::is_none) && !query.columns.iter().any(|column| column.ty.has_fields()) {
        return Ok(plan);
    }
    let (statement, input) = (Statement::new(relations, config), context::Input::new(plan, &query.columns));
    let context = statement.outermost().over(&input);
    let shown =
        nodes::values_of(&input.plan).into_iter().zip(&query.columns).zip(named).map(|((value, column), named)| {
            let value = match named {
                Some(named) => objects::names(value, &column.ty, &named, &context)?,
                None => value,
            };
            Ok(rows::as_record(value).expr)
        });
    let shown = shown.collect::<Result<_>>()?;
    nodes::replaced(input.plan, shown)
}
