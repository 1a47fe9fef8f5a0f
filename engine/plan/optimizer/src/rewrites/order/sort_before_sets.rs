//! Sorts before a function returns its sets, as PostgreSQL does, so that each set keeps its own order, also for LIMIT.
//! ```text
//! SELECT x, generate_series(1, 3) FROM t ORDER BY x
//! Sort x     =>   Unnest
//!   Unnest          Sort x
//! ```
//! It is valid when no sort key is volatile or reads the rows that the function returns. `keep_visible_order` keeps the sort there.

use crate::rewrites::subqueries::used;
use datafusion::common::{Column, Result};
use datafusion::config::ConfigOptions;
use datafusion::logical_expr::{Expr, LogicalPlan, Projection, Sort, SortExpr, SubqueryAlias, Unnest};
use functions::effects::Rewrite;
use proto::budget::allowance;
use semantics::plans::effects::plan_may;
use semantics::plans::size::expr_bytes;
use semantics::plans::{any_node, replace_columns, replace_nodes};
use std::sync::Arc;

pub fn sort_before_sets(plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
    if !any_node(&plan, |node| matches!(node, LogicalPlan::Unnest(_))) {
        return Ok(plan);
    }
    replace_nodes(plan, |node| match node {
        LogicalPlan::Sort(sort) if sort.fetch.is_none() => below(sort),
        _ => Ok(None),
    })
}

/// `None` when a key looks at the sets, or there are none.
fn below(sort: &Sort) -> Result<Option<LogicalPlan>> {
    let (mut keys, mut above, mut input) = (sort.expr.clone(), Vec::new(), &sort.input);
    let unnest = loop {
        let nested = used(&alone(&keys), input.schema())?;
        match input.as_ref() {
            LogicalPlan::Projection(Projection { input: below, .. })
            | LogicalPlan::SubqueryAlias(SubqueryAlias { input: below, .. }) => {
                // The columns that the subqueries of a key read must keep their names.
                for column in nested.into_iter().map(Expr::Column) {
                    if through(column.clone(), input)? != column {
                        return Ok(None);
                    }
                }
                for key in &mut keys {
                    key.expr = through(std::mem::take(&mut key.expr), input)?;
                }
                above.push(input);
                input = below;
            }
            LogicalPlan::Unnest(unnest) if nested.iter().all(|column| is_plain(column, unnest)) => break unnest,
            _ => return Ok(None),
        }
    };
    let reads_sets = keys.iter().flat_map(|key| key.expr.column_refs()).any(|column| !is_plain(column, unnest));
    if reads_sets || !plan_may(Rewrite::Repeat, &alone(&keys)) {
        return Ok(None);
    }
    let sorted = Sort { expr: keys, input: Arc::clone(&unnest.input), fetch: None };
    let input = Arc::new(below(&sorted)?.unwrap_or(LogicalPlan::Sort(sorted)));
    let sets = Unnest::try_new(input, unnest.exec_columns.clone(), unnest.options.clone())?;
    let rebuilt = above.into_iter().rev().try_fold(LogicalPlan::Unnest(sets), |input, node| match node.as_ref() {
        LogicalPlan::SubqueryAlias(named) => {
            SubqueryAlias::try_new(Arc::new(input), named.alias.clone()).map(LogicalPlan::SubqueryAlias)
        }
        node => {
            let schema = Arc::clone(node.schema());
            Projection::try_new_with_schema(node.expressions(), Arc::new(input), schema).map(LogicalPlan::Projection)
        }
    })?;
    Ok(Some(rebuilt))
}

/// A plan that has nothing but the keys and their subqueries.
fn alone(keys: &[SortExpr]) -> LogicalPlan {
    LogicalPlan::Sort(Sort { expr: keys.to_vec(), input: Arc::default(), fetch: None })
}

/// The key as it reads below the operator.
fn through(key: Expr, node: &LogicalPlan) -> Result<Expr> {
    replace_columns(key, |column| {
        let place = node.schema().index_of_column(column)?;
        Ok(match node {
            LogicalPlan::Projection(projection) => {
                allowance::count(expr_bytes(&projection.expr[place])?);
                projection.expr[place].clone().unalias()
            }
            node => Expr::Column(node.inputs()[0].schema().columns().swap_remove(place)),
        })
    })
}

/// Whether the column is there before the sets are made.
fn is_plain(column: &Column, unnest: &Unnest) -> bool {
    unnest.input.schema().maybe_index_of_column(column).is_some_and(|place| {
        !unnest.struct_type_columns.contains(&place) && !unnest.list_type_columns.iter().any(|(list, _)| *list == place)
    })
}
