//! Sorts before a function returns its sets, as PostgreSQL does, so that each set keeps its own order, also for LIMIT.
//! ```text
//! SELECT x, generate_series(1, 3) FROM t ORDER BY x
//! Sort x     =>   Unnest
//!   Unnest          InOrder (Sort x)
//! ```
//! It is valid when no sort key is volatile or reads the rows that the function returns.

use datafusion::common::Result;
use datafusion::config::ConfigOptions;
use datafusion::logical_expr::{Expr, LogicalPlan, Projection, Sort, SortExpr, SubqueryAlias, Unnest};
use proto::budget::allowance;
use semantics::plans::in_order::in_order;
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
        match input.as_ref() {
            LogicalPlan::Projection(Projection { input: below, .. })
            | LogicalPlan::SubqueryAlias(SubqueryAlias { input: below, .. }) => {
                keys = keys.into_iter().map(|key| through(key, input)).collect::<Result<_>>()?;
                above.push(input);
                input = below;
            }
            LogicalPlan::Unnest(unnest) => break unnest,
            _ => return Ok(None),
        }
    };
    if keys.iter().any(|key| key.expr.is_volatile() || !is_plain(&key.expr, unnest)) {
        return Ok(None);
    }
    let sorted = LogicalPlan::Sort(Sort { expr: keys, input: Arc::clone(&unnest.input), fetch: None });
    let input = Arc::new(in_order(sorted));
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

/// The key as it reads below the operator.
fn through(key: SortExpr, node: &LogicalPlan) -> Result<SortExpr> {
    let computed = replace_columns(key.expr, |column| {
        let place = node.schema().index_of_column(column)?;
        Ok(match node {
            LogicalPlan::Projection(projection) => {
                allowance::count(expr_bytes(&projection.expr[place])?);
                projection.expr[place].clone().unalias()
            }
            node => Expr::Column(node.inputs()[0].schema().columns().swap_remove(place)),
        })
    });
    Ok(SortExpr { expr: computed?, ..key })
}

/// Whether all its columns are there before the sets are made.
fn is_plain(expr: &Expr, unnest: &Unnest) -> bool {
    let schema = unnest.input.schema();
    expr.column_refs().into_iter().all(|column| match schema.maybe_index_of_column(column) {
        Some(place) => {
            !unnest.struct_type_columns.contains(&place)
                && !unnest.list_type_columns.iter().any(|(list, _)| *list == place)
        }
        None => false,
    })
}
