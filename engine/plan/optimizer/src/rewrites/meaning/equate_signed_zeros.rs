//! Equates the canonical forms of floats in a plan that can tell `0` from `-0`.
//! ```text
//! SELECT … FROM a JOIN b ON a.f = b.f WHERE a.f::text = '0'
//! Join on a.f = b.f   =>   Join on canonical_form(a.f) = canonical_form(b.f)
//! ```
//! It is valid when the floats are equated or grouped, since equal floats have one canonical form. DataFusion takes equal values for
//! interchangeable: it would copy the condition to `b`, and drop keys of sorts and groups that follow from other keys.

use datafusion::common::float_semantics::has_float_leaf;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{Column, Result, ScalarValue};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{BinaryExpr, Expr, LogicalPlan, Operator};
use datafusion::optimizer::OptimizerConfig;
use functions::keys::canonical::CANONICAL;
use functions::{ScalarKind, ScalarProperty, call};
use semantics::plans::{PlanWalk, TreeWalk, any_expr};

/// Whether the expression may have unequal results for `0` and `-0` in one of its columns.
pub fn may_show_sign(expr: &Expr, is_float: impl Fn(&Column) -> bool) -> bool {
    let visit = expr.apply(|part| {
        Ok(match part {
            Expr::ScalarFunction(call) if ScalarKind::of(&call.func).has(ScalarProperty::KeepsEquality) => {
                TreeNodeRecursion::Continue
            }
            Expr::ScalarFunction(_) if part.column_refs().into_iter().any(&is_float) => TreeNodeRecursion::Stop,
            Expr::ScalarFunction(_) => TreeNodeRecursion::Jump,
            _ => TreeNodeRecursion::Continue,
        })
    });
    matches!(visit, Ok(TreeNodeRecursion::Stop))
}

/// It must come after expressions are simplified, and before conditions are moved or keys are dropped.
pub fn equate_signed_zeros(plan: LogicalPlan, _: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
    let shows_sign =
        plan.exists(|node| Ok(any_expr(node, |expr| may_show_sign(expr, |column| is_float(node, column)))))?;
    if shows_sign { plan.transform_up(with_canonical_forms) } else { Ok(Transformed::no(plan)) }
}

fn is_float(node: &LogicalPlan, column: &Column) -> bool {
    node.inputs().iter().any(|input| {
        input
            .schema()
            .index_of_column_by_name(column.relation.as_ref(), &column.name)
            .is_some_and(|at| has_float_leaf(input.schema().field(at).data_type()))
    })
}

fn with_canonical_forms(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let canonical = |expr: Expr| -> Result<Transformed<Expr>> {
        Ok(match &expr {
            Expr::Column(column) if is_float(&node, column) => Transformed::yes(call(CANONICAL, vec![expr])),
            _ => Transformed::no(expr),
        })
    };
    match &node {
        // A float that is a whole expression here is a key of the join.
        LogicalPlan::Filter(_) | LogicalPlan::Join(_) => node.clone().change_expressions(&mut |expr| {
            let equated = expr.transform_up(|part| {
                if may_equate_zeros(&part) { part.map_children(canonical) } else { Ok(Transformed::no(part)) }
            });
            equated?.transform_data(canonical)
        }),
        LogicalPlan::Aggregate(groups)
            if groups.group_expr.iter().any(|key| may_show_sign(key, |column| is_float(&node, column))) =>
        {
            let names = NamePreserver::new(&node);
            node.clone().change_expressions(&mut |expr| {
                let name = names.save(&expr);
                Ok(canonical(expr)?.update_data(|expr| name.restore(expr)))
            })
        }
        _ => Ok(Transformed::no(node)),
    }
}

fn may_equate_zeros(expr: &Expr) -> bool {
    let Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq | Operator::IsNotDistinctFrom, right }) = expr else {
        return false;
    };
    [left, right].into_iter().all(|side| match side.as_literal() {
        Some(ScalarValue::Float32(value)) => *value == Some(0.0),
        Some(ScalarValue::Float64(value)) => *value == Some(0.0),
        _ => true,
    })
}
