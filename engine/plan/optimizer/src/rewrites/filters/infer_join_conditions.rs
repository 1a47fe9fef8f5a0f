//! Copies a condition on the keys of an outer, semi, anti or mark join to the other side, which DataFusion then pushes it to.
//! ```text
//! SELECT … FROM a LEFT JOIN b ON a.id = b.id WHERE a.id > $1
//! Filter a.id > $1   =>   Filter a.id > $1
//!   Left join a, b          Left join a, b on b.id > $1
//! ```
//! It is valid when the condition reads only keys of the side whose rows the join keeps, and may be computed for further rows. Both keys
//! must be columns but no floats, and the join must not be for `NOT IN`.
//!
//! DataFusion does not get to see the keys of these joins, because it would compute each condition on them for a NULL. It does so without
//! the session's zone, and a user's function may never return for a value that no row has.

use crate::rewrites::rule::LogicalRule;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, JoinType, Result};
use datafusion::logical_expr::expr_rewriter::replace_col;
use datafusion::logical_expr::utils::{conjunction, split_conjunction};
use datafusion::logical_expr::{Expr, ExprSchemable, Join, LogicalPlan};
use datafusion::optimizer::OptimizerConfig;
use functions::effects::{Rewrite, may};
use semantics::plans::TreeWalk;
use std::collections::HashMap;
use std::sync::Arc;

/// Wraps the rule that pushes filters down, because a filter stands right above a join only on its way there.
pub fn infer_join_conditions(
    inner: &LogicalRule,
    mut plan: LogicalPlan,
    config: &dyn OptimizerConfig,
) -> Result<Transformed<LogicalPlan>> {
    let (mut conditions, mut input) = (Vec::new(), &plan);
    while let LogicalPlan::Filter(filter) = input {
        conditions.extend(split_conjunction(&filter.predicate));
        input = &filter.input;
    }
    let copies = match input {
        LogicalPlan::Join(join) if join.join_type != JoinType::Inner => inferred(join, conditions)?,
        _ => return inner.rewrite(plan, config),
    };
    let join = join_below(&mut plan).expect("the filters are above a join");
    join.filter = conjunction(copies.into_iter().chain(join.filter.take()));
    let keys = std::mem::take(&mut join.on);
    let mut pushed = inner.rewrite(plan, config)?;
    // A condition that is false leaves no join.
    if let Some(join) = join_below(&mut pushed.data) {
        join.on = keys;
    }
    Ok(pushed)
}

fn join_below(plan: &mut LogicalPlan) -> Option<&mut Join> {
    match plan {
        LogicalPlan::Filter(filter) => join_below(Arc::make_mut(&mut filter.input)),
        LogicalPlan::Join(join) => Some(join),
        _ => None,
    }
}

/// What follows for the other side from the conditions `above` the join, and from its own.
fn inferred(join: &Join, above: Vec<&Expr>) -> Result<Vec<Expr>> {
    let keeps_left = match join.join_type {
        _ if join.null_aware => return Ok(Vec::new()),
        JoinType::Left | JoinType::LeftSemi | JoinType::LeftAnti | JoinType::LeftMark => true,
        JoinType::Right | JoinType::RightSemi | JoinType::RightAnti | JoinType::RightMark => false,
        JoinType::Inner | JoinType::Full => return Ok(Vec::new()),
    };
    let schema = if keeps_left { join.left.schema() } else { join.right.schema() };
    // Equal floats may differ in their sign.
    let keys = join.on.iter().filter(|(left, _)| left.get_type(join.left.schema()).is_ok_and(|ty| !ty.is_floating()));
    let partners: HashMap<&Column, &Column> = keys
        .filter_map(|(left, right)| left.try_as_col().zip(right.try_as_col()))
        .map(|(left, right)| if keeps_left { (left, right) } else { (right, left) })
        .collect();
    let mut copies = Vec::new();
    for condition in above.into_iter().chain(join.filter.iter().flat_map(split_conjunction)) {
        let columns = condition.column_refs();
        if !columns.is_empty()
            && columns.into_iter().all(|column| partners.contains_key(column))
            && may(Rewrite::Move, condition, schema)
            && !condition.exists(|part| Ok(reads_another_query(part)))?
        {
            copies.push(replace_col(condition.clone(), &partners)?);
        }
    }
    Ok(copies)
}

fn reads_another_query(part: &Expr) -> bool {
    matches!(
        part,
        Expr::ScalarSubquery(_)
            | Expr::Exists(_)
            | Expr::InSubquery(_)
            | Expr::SetComparison(_)
            | Expr::OuterReferenceColumn(..)
    )
}
