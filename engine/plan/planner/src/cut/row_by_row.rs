//! The operators of a cut plan that call the session: they take one row at a time. Rows that are only waited for and locked
//! come in growing batches, so that a small limit locks few and a large statement makes few calls.
//!
//! A pipeline is a chain of operators that hold no rows back. If its calls can see each other's effects, as `nextval` and `currval` do,
//! each row passes all of it before the next one enters.

use super::cutter::one_stream;
use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::physical_expr::expressions::UnKnownColumn;
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use datafusion::physical_plan::execution_plan::replace_children_if_necessary;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::{ExecutionPlanProperties, Partitioning};
use resources::cooperative::{in_growing_batches, is_row_by_row, one_row_at_a_time};
use semantics::host::{Effects, HostFunction};
use semantics::plans::class::{Classified, Property};
use semantics::plans::{Plan, any_physical_expr};
use std::sync::Arc;
use tree::LockWait;

/// # Errors
/// None that a plan which can be executed would cause.
pub(crate) fn row_by_row(plan: Plan) -> Result<Plan> {
    let rewritten = plan.transform_down(in_row_order)?.data.transform_up(|node| {
        if !makes_call(&node, HostFunction::needs_session) {
            return Ok(Transformed::no(node));
        }
        // The last input of a join is the one that is streamed.
        let mut children = node.children().into_iter().cloned().collect::<Vec<_>>();
        let needs_single_rows = makes_call(&node, |function| function.needs_session() && !function.takes_batches());
        let last = children.pop().map(if needs_single_rows { one_row_at_a_time } else { in_growing_batches });
        children.extend(last);
        replace_children_if_necessary(node, children).map(Transformed::yes)
    });
    rewritten.data()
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
