//! Lowering: from the binder's typed tree to DataFusion's logical plan.
//!
//! From the top down: `query` lowers queries and `expression` expressions. They call each other, as SQL nests them. `calls`
//! makes calls of lowered values, and `casts` converts them.
//!
//! The files beside these folders are shared. A `value` is a lowered expression, which `conditions` and `host` combine. `context`
//! tells an expression where its columns are, `names` keeps them apart, and `nodes` makes operators.
//!
//! It resolves no names and chooses no types, functions or operators: the binder has done that.
//!
//! Invariants
//! - The field of each value tells the binder's type, apart from modifiers and from how a `numeric` is held.
//! - The columns of a query's plan have different names, also without their qualifiers.
//! - No operator of a sub-query has a column that could be mistaken for one of a query around it.
//! - The plan names a relation's column only if the query reads it, unless the relation's columns are renamed.

pub mod alone;
mod calls;
mod casts;
mod conditions;
mod context;
mod expression;
mod host;
mod names;
mod nodes;
mod query;
mod relations;
mod value;

pub use names::{numbered_name, without_numbers};
pub use query::prometheus::PROMQL_REQUEST;
pub use relations::Relations;

use casts::{objects, rows};
use context::Statement;
use datafusion::common::Result;
use datafusion::config::ConfigOptions;
use datafusion::logical_expr::LogicalPlan;
use proto::budget::allowance;
use semantics::plans::size::plan_bytes;
use std::sync::Arc;
use types::PgType;

/// The plan of a query. Rows that are values stay structs.
///
/// # Errors
/// `0A000` for what the engine cannot run, the errors of constant expressions, and `57014` when interrupted.
pub fn lower(query: &tree::Query, relations: &dyn Relations, config: &Arc<ConfigOptions>) -> Result<LogicalPlan> {
    let statement = Statement::new(relations, config).of_query(query);
    // A view counts in each place that reads it, so nothing stays counted here.
    let plan = allowance::nested(|| query::clauses::query(query, statement.outermost()))?;
    allowance::require(plan_bytes(&plan)?);
    Ok(plan)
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
