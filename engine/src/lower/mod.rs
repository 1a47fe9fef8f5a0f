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
mod arithmetic;
mod array_calls;
mod arrays;
mod calls;
mod casts;
mod comparisons;
mod conditionals;
mod constants;
mod context;
mod from;
mod function_rows;
mod grouping;
mod limit;
mod names;
mod nodes;
mod operators;
mod query;
mod rows;
mod scalar;
mod select;
mod set_returning;
mod sets;
mod subquery;
mod timescale;
mod value;
mod values;
mod windows;
mod with;

pub(crate) use names::{numbered_name, without_numbers};

use crate::Settings;
use context::{Context, Statement};
use datafusion::common::Result;
use datafusion::config::ConfigOptions;
use datafusion::logical_expr::LogicalPlan;
use std::sync::Arc;
use types::PgType;

/// The tables and views that a statement reads.
pub(crate) trait Relations {
    /// A scan, or the plan of a view. Its columns are those that the binder saw, in the same order.
    fn plan(&self, name: &tree::RelationName) -> Result<LogicalPlan>;
}

/// The plan of a query. Rows that are values stay structs.
///
/// # Errors
/// `0A000` for what the engine cannot run, the errors of constant expressions, and `57014` when interrupted.
pub(crate) fn lower(
    query: &tree::Query,
    relations: &dyn Relations,
    settings: &Settings,
    config: &Arc<ConfigOptions>,
) -> Result<LogicalPlan> {
    query::query(query, Statement::new(relations, settings, config).outermost())
}

/// The outermost query's plan, whose rows that are values leave as the texts of records.
///
/// # Errors
/// When the plan lacks these columns.
pub(crate) fn for_client(plan: LogicalPlan, columns: &[tree::Column]) -> Result<LogicalPlan> {
    let has_rows = |column: &tree::Column| matches!(column.ty.innermost().0, PgType::Composite(_));
    if !columns.iter().any(has_rows) {
        return Ok(plan);
    }
    let shown = nodes::values_of(&plan).into_iter().zip(columns);
    let shown = shown.map(|(value, column)| if has_rows(column) { rows::as_record(value).expr } else { value.expr });
    nodes::replaced(plan, shown.collect())
}
