//! Estimates the peak of memory for optimizing a plan. A part counts each time that it is read, because the optimizer copies it.

use crate::plans::{PlanWalk, TreeWalk};
use datafusion::common::Result;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::logical_expr::{Expr, LogicalPlan};
use functions::ScalarKind;

/// This was measured on long lists.
const PART_BYTES: usize = 1500;
/// A column or an alias gives the optimizer little to do.
const NAME_BYTES: usize = 500;
const OPERATOR_BYTES: usize = 4000;
const FIELD_BYTES: usize = 50;
const CASES_DEPTH_MAX: usize = 3;

pub fn plan_bytes(plan: &LogicalPlan) -> Result<usize> {
    let mut bytes = 0_usize;
    plan.apply(|node| {
        bytes = bytes.saturating_add(OPERATOR_BYTES + node.schema().fields().len() * FIELD_BYTES);
        node.visit_expressions(&mut |expr| {
            bytes = bytes.saturating_add(expr_bytes(expr)?);
            Ok(TreeNodeRecursion::Continue)
        })
    })?;
    Ok(bytes)
}

pub fn expr_bytes(expr: &Expr) -> Result<usize> {
    let mut bytes = 0_usize;
    expr.apply(|part| {
        bytes = bytes.saturating_add(match part {
            Expr::Column(_) | Expr::Alias(_) => NAME_BYTES,
            Expr::Literal(value, _) => PART_BYTES.max(value.size()),
            Expr::ScalarSubquery(rows) => plan_bytes(&rows.subquery)?,
            Expr::Exists(test) => plan_bytes(&test.subquery.subquery)?,
            Expr::InSubquery(test) => plan_bytes(&test.subquery.subquery)?,
            Expr::SetComparison(test) => plan_bytes(&test.subquery.subquery)?,
            _ => PART_BYTES,
        });
        match part {
            // It becomes a CASE that tests each value but the last, and then returns it. DataFusion analyzes each test twice.
            Expr::ScalarFunction(call) if ScalarKind::of(&call.func) == ScalarKind::Coalesce => {
                for (at, arg) in call.args.iter().rev().enumerate() {
                    bytes = bytes.saturating_add(expr_bytes(arg)?.saturating_mul(if at == 0 { 1 } else { 3 }));
                }
                Ok(TreeNodeRecursion::Jump)
            }
            _ => Ok(TreeNodeRecursion::Continue),
        }
    })?;
    Ok(bytes)
}

/// Whether it must not become the condition of yet another CASE. DataFusion's time to learn whether a CASE can be NULL at least
/// doubles with each one in its conditions, and cannot be interrupted. It skips the conditions of a CASE with an operand.
pub fn has_deep_cases(expr: &Expr) -> bool {
    cases_depth(expr) > CASES_DEPTH_MAX
}

fn cases_depth(expr: &Expr) -> usize {
    let mut depth = 0;
    let walked = expr.apply(|part| {
        let Expr::Case(case) = part else { return Ok(TreeNodeRecursion::Continue) };
        for (when, then) in &case.when_then_expr {
            depth = cases_depth(then).max(depth).max(if case.expr.is_none() { 1 + cases_depth(when) } else { 0 });
        }
        depth = case.else_expr.as_deref().map_or(0, cases_depth).max(depth);
        Ok(TreeNodeRecursion::Jump)
    });
    walked.expect("no step fails");
    depth
}
