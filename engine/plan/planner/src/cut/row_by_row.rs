//! The operators of a cut plan that call the session: they take one row at a time. Rows that are only waited for and locked
//! come in growing batches, so that a small limit locks few and a large statement makes few calls.
//!
//! A plan whose only call is of a stable routine gets small batches, if that call is made for all rows in any case. The same calls
//! come in the same order then, but the other expressions and the switch to the session's task are not paid for each row.
//!
//! A pipeline is a chain of operators that hold no rows back. If its calls can see each other's effects, as `nextval` and `currval` do,
//! each row passes all of it before the next one enters.

use super::cutter::one_stream;
use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNodeRecursion};
use datafusion::physical_expr::expressions::UnKnownColumn;
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::execution_plan::replace_children_if_necessary;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::scalar_subquery::ScalarSubqueryExec;
use datafusion::physical_plan::unnest::UnnestExec;
use datafusion::physical_plan::windows::{BoundedWindowAggExec, WindowAggExec};
use datafusion::physical_plan::{ExecutionPlanProperties, Partitioning};
use resources::cooperative::{in_growing_batches, in_small_batches, is_row_by_row, one_row_at_a_time};
use semantics::host::{Effects, HostFunction};
use semantics::plans::class::{Classified, Property};
use semantics::plans::{Plan, TreeWalk, any_physical_expr};
use std::sync::Arc;
use tree::LockWait;

/// Routines get batches only with `may_batch`, for which the plan must be read to its end.
///
/// # Errors
/// None that a plan which can be executed would cause.
pub(crate) fn row_by_row(plan: Plan, may_batch: bool) -> Result<Plan> {
    let is_batched = may_batch && calls_for_all_rows(&plan) && calls_count(&plan)? == 1;
    let in_order: fn(Plan) -> Plan = if is_batched { in_small_batches } else { one_row_at_a_time };
    let rewritten = plan.transform_down(in_row_order)?.data.transform_up(|node| {
        if !makes_call(&node, HostFunction::needs_session) {
            return Ok(Transformed::no(node));
        }
        // The last input of a join is the one that is streamed.
        let mut children = node.children().into_iter().cloned().collect::<Vec<_>>();
        let needs_single_rows = makes_call(&node, |function| function.needs_session() && !function.takes_batches());
        let last = children.pop().map(if needs_single_rows { in_order } else { in_growing_batches });
        children.extend(last);
        replace_children_if_necessary(node, children).map(Transformed::yes)
    });
    rewritten.data()
}

/// Whether an operator calls a stable routine, and neither it nor one above it may stop before the end of its input.
fn calls_for_all_rows(node: &Plan) -> bool {
    let reads_all = node.has(Property::KeepsRows)
        || node.is::<ProjectionExec>()
        || node.is::<FilterExec>()
        || node.is::<UnnestExec>()
        || node.is::<AggregateExec>()
        || node.is::<WindowAggExec>()
        || node.is::<BoundedWindowAggExec>()
        || node.is::<ScalarSubqueryExec>();
    reads_all
        && node.fetch().is_none()
        && (any_physical_expr(node, calls_stable_routine) || node.children().into_iter().any(calls_for_all_rows))
}

/// A call that reads no column does not count, because a batch would make it only once.
fn calls_stable_routine(expr: &Arc<dyn PhysicalExpr>) -> bool {
    match expr.downcast_ref::<ScalarFunctionExpr>().and_then(|call| HostFunction::of(call.fun())) {
        Some(function) => function.is_stable_routine() && !collect_columns(expr).is_empty(),
        None => expr.children().into_iter().any(calls_stable_routine),
    }
}

/// How many calls of the host and of sequences the plan has.
fn calls_count(plan: &Plan) -> Result<usize> {
    let mut effects = Effects::default();
    plan.apply(|node| {
        node.apply_expressions(&mut |expr| {
            effects.add(expr);
            Ok(TreeNodeRecursion::Continue)
        })
    })?;
    Ok(effects.calls_count())
}

/// Rewrites the pipeline that ends in `top`, if it needs that.
fn in_row_order(top: Plan) -> Result<Transformed<Plan>> {
    let (mut effects, mut pipeline, mut length) = (Effects::default(), Vec::new(), 0);
    // Other limits have been moved below the calls, except for a computed one above SKIP LOCKED.
    let is_limited = top.is::<FilterExec>()
        && (top.fetch().is_some() || makes_call(&top, |function| function.lock_wait() == Some(LockWait::Skip)));
    let mut node = &top;
    while let ([input], true) = (&node.children()[..], is_pipelined(node)) {
        let before = effects.calls_count();
        node.apply_expressions(&mut |expr| {
            effects.add(expr);
            Ok(TreeNodeRecursion::Continue)
        })?;
        if effects.calls_count() == 0 && !is_limited {
            break;
        }
        pipeline.push(node);
        length = if effects.calls_count() > before { pipeline.len() } else { length };
        node = *input;
    }
    pipeline.truncate(length);
    let is_needed = effects.need_row_order() || (is_limited && effects.have_write());
    let source = pipeline.last().map(|first| first.children()[0]);
    let Some(source) = source.filter(|source| !is_row_by_row(source) && is_needed) else {
        return Ok(Transformed::no(top));
    };
    let mut plan = one_row_at_a_time(one_stream(Arc::clone(source), true));
    for node in pipeline.into_iter().rev().filter(|node| !node.is::<RepartitionExec>()) {
        let node: Plan = match node.downcast_ref::<FilterExec>() {
            Some(filter) => Arc::new(filter.with_batch_size(1)?),
            None => Arc::clone(node),
        };
        plan = replace_children_if_necessary(node, vec![plan])?;
    }
    // A join above may rely on the streams.
    if let partitioning @ Partitioning::Hash(keys, _) = top.output_partitioning()
        && !keys.iter().any(|key| key.is::<UnKnownColumn>())
    {
        plan = Arc::new(RepartitionExec::try_new(plan, partitioning.clone())?);
    }
    Ok(Transformed::yes(plan))
}

fn is_pipelined(node: &Plan) -> bool {
    node.has(Property::Streams) && !node.children().is_empty()
}

pub(crate) fn makes_call(node: &Plan, is_one: fn(&HostFunction) -> bool) -> bool {
    any_physical_expr(node, |expr| calls(expr, is_one))
}

fn calls(expr: &Arc<dyn PhysicalExpr>, is_one: fn(&HostFunction) -> bool) -> bool {
    let function = expr.downcast_ref::<ScalarFunctionExpr>().and_then(|call| HostFunction::of(call.fun()));
    function.is_some_and(is_one) || expr.children().into_iter().any(|child| calls(child, is_one))
}

#[cfg(test)]
mod tests {
    use super::*;
    use arrow::datatypes::Schema;
    use datafusion::logical_expr::ScalarUDF;
    use datafusion::physical_expr::expressions::col;
    use datafusion::physical_plan::displayable;
    use datafusion::physical_plan::empty::EmptyExec;
    use datafusion::physical_plan::limit::LocalLimitExec;
    use datafusion::physical_plan::projection::ProjectionExpr;
    use semantics::host::{Callee, Target};
    use tree::Volatility;
    use types::PgType;

    /// A select list with so many calls of a routine.
    fn calling(volatility: Volatility, count: usize) -> Plan {
        let schema = Arc::new(Schema::new(vec![PgType::Int4.field("n", true)]));
        let (callee, name, types) = (Callee::Routine(1), "f".to_owned(), vec![PgType::Int4]);
        let target = Target { callee, name, volatility, strict: false, returns_rows: false, types };
        let function = Arc::new(ScalarUDF::from(HostFunction::new(target, vec![PgType::Int4], &PgType::Int4, false)));
        let arguments = vec![col("n", &schema).unwrap()];
        let call = ScalarFunctionExpr::try_new(function, arguments, &schema, Arc::default()).unwrap();
        let call: Arc<dyn PhysicalExpr> = Arc::new(call);
        let columns = (0..count).map(|at| ProjectionExpr { expr: Arc::clone(&call), alias: format!("c{at}") });
        Arc::new(ProjectionExec::try_new(columns, Arc::new(EmptyExec::new(schema))).unwrap())
    }

    fn takes_single_rows(plan: Plan, may_batch: bool) -> bool {
        let plan = row_by_row(plan, may_batch).unwrap();
        displayable(plan.as_ref()).indent(false).to_string().contains("Calling { rows_max: 1 }")
    }

    #[test]
    fn only_a_lone_stable_call_for_all_rows_gets_batches() {
        assert!(!takes_single_rows(calling(Volatility::Stable, 1), true));
        assert!(takes_single_rows(calling(Volatility::Stable, 1), false));
        assert!(takes_single_rows(calling(Volatility::Stable, 2), true));
        assert!(takes_single_rows(calling(Volatility::Volatile, 1), true));
        assert!(takes_single_rows(Arc::new(LocalLimitExec::new(calling(Volatility::Stable, 1), 2)), true));
    }
}
