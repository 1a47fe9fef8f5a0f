//! Keeps the optimizer from dropping or reordering calls that have effects.
//! ```text
//! SELECT x FROM (SELECT x, nextval('s') AS n FROM t) q
//! Projection x, nextval('s') AS n   =>   Filter computed(n)
//!                                          Projection x, nextval('s') AS n
//! ```
//! It is valid when PostgreSQL makes the call too, as it does for unread columns and for rows that OFFSET skips. The filter passes all
//! rows.

use super::place_calls::{has_call, uses_sequence};
use arrow::array::BooleanArray;
use arrow::datatypes::DataType;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNodeRecursion};
use datafusion::common::{Column, Result};
use datafusion::logical_expr::{Expr, Filter, LogicalPlan, Operator, Projection, ScalarUDF};
use functions::scalar::{Function, Overload};
use semantics::host::{HostFunction, calls};
use semantics::plans::in_order::in_order;
use semantics::plans::{PlanWalk, TreeWalk};
use std::sync::Arc;

pub fn keep_effects(plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
    if !has_effects(&plan) {
        return Ok(plan);
    }
    let needs_order = has_call(&plan, |expr| calls(expr, changes_session));
    let ordered = plan.change_nested_up(&mut |node| match node {
        LogicalPlan::Projection(projection) if needs_order => in_turn(projection).map(Transformed::yes),
        LogicalPlan::Filter(filter) if needs_order => {
            let is_set_below = has_call(&filter.input, sets_config);
            LogicalPlan::Filter(filter).change_expressions(&mut |condition| after_set_config(condition, is_set_below))
        }
        node => Ok(Transformed::no(node)),
    });
    // Only the columns of a query in FROM can go unread.
    let unread = ordered.data()?.change_nested_down(&mut |node| match node {
        LogicalPlan::SubqueryAlias(_) => {
            Ok(Transformed::new(node.transform_up(kept).data()?, true, TreeNodeRecursion::Jump))
        }
        node => Ok(Transformed::no(node)),
    });
    // The rows that OFFSET skips are computed too.
    let skipped = unread.data()?.change_nested_up(&mut |node| match &node {
        LogicalPlan::Limit(limit) if limit.skip.is_some() && limit.fetch.is_some() => node.map_children(kept),
        _ => Ok(Transformed::no(node)),
    });
    skipped.data()
}

/// Whether the plan or one of its subqueries makes a call that others can notice.
pub fn has_effects(plan: &LogicalPlan) -> bool {
    has_call(plan, must_be_computed)
}

fn changes_session(function: &HostFunction) -> bool {
    function.needs_session() && function.has_effects()
}

fn must_be_computed(expr: &Expr) -> bool {
    uses_sequence(expr) || calls(expr, changes_session)
}

/// A select list sees the settings that the calls before it have changed. If it has effects itself, it reads one stream.
fn in_turn(projection: Projection) -> Result<LogicalPlan> {
    let Projection { expr, mut input, schema, .. } = projection;
    let exprs = expr.into_iter().map(|expr| expr.transform_up(unfolded).data()).collect::<Result<Vec<_>>>()?;
    if exprs.iter().any(|expr| calls(expr, changes_session)) && !matches!(*input, LogicalPlan::EmptyRelation(_)) {
        input = Arc::new(in_order(Arc::unwrap_or_clone(input)));
    }
    Projection::try_new_with_schema(exprs, input, schema).map(LogicalPlan::Projection)
}

fn sets_config(expr: &Expr) -> bool {
    calls(expr, HostFunction::is_set_config)
}

/// The parts of a condition see a `set_config` of their own or of their input. The others keep their constants, by which they exclude
/// chunks and go to the nodes. PostgreSQL orders the parts by their costs, so none can rely on another.
fn after_set_config(condition: Expr, is_set_below: bool) -> Result<Transformed<Expr>> {
    condition.transform_down(|part| {
        if matches!(&part, Expr::BinaryExpr(both) if both.op == Operator::And) {
            return Ok(Transformed::no(part));
        }
        let seen =
            if is_set_below || sets_config(&part) { part.transform_up(unfolded)? } else { Transformed::no(part) };
        Ok(Transformed::new(seen.data, seen.transformed, TreeNodeRecursion::Jump))
    })
}

fn unfolded(part: Expr) -> Result<Transformed<Expr>> {
    Ok(match (HostFunction::called_by(&part).map(HostFunction::unfolded), part) {
        (Some(function), Expr::ScalarFunction(call)) => Transformed::yes(ScalarUDF::from(function).call(call.args)),
        (_, part) => Transformed::no(part),
    })
}

/// The optimizer drops the columns that nobody reads. So a filter that passes all rows reads those with effects.
fn kept(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let LogicalPlan::Projection(projection) = &node else { return Ok(Transformed::no(node)) };
    let columns = projection.expr.iter().zip(projection.schema.columns());
    let columns: Vec<Column> = columns.filter(|(expr, _)| must_be_computed(expr)).map(|(_, it)| it).collect();
    if columns.is_empty() {
        return Ok(Transformed::no(node));
    }
    let computed = Function::new(
        "computed",
        |types| Some(Overload::new(types, DataType::Boolean)),
        |call| Ok(Arc::new(BooleanArray::from(vec![true; call.rows]))),
    );
    let condition = computed.volatile().udf().call(columns.into_iter().map(Expr::Column).collect());
    Ok(Transformed::yes(LogicalPlan::Filter(Filter::try_new(condition, Arc::new(node))?)))
}
