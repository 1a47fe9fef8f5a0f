//! Puts the times that a `WITH` query without a table names into the comparisons that use them, so that these exclude chunks.
//! ```text
//! WITH period AS (SELECT date '2025-03-01' AS start) SELECT … FROM sales, period WHERE time >= start
//! Filter time >= start   =>   Filter time >= date '2025-03-01'
//!   Join sales, period          Join sales, period
//! ```
//! It is valid when the column is the same constant in all rows, no outer join can make it NULL, and the query fills no gaps.

use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{Column, JoinType, Result};
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan, Operator};
use functions::ScalarKind;
use semantics::plans::{PlanWalk, TreeWalk, any_expr, any_node, has_part};

/// `plan` has not been analyzed, and its constants have not become parameters.
pub fn inline_named_times(plan: LogicalPlan) -> Result<LogicalPlan> {
    // Gap filling would take the constants for its bounds.
    let fills_gaps = |expr: &Expr| has_part(expr, |part| ScalarKind::called_by(part) == ScalarKind::TimeBucketGapfill);
    if !any_node(&plan, |node| matches!(node, LogicalPlan::EmptyRelation(_)))
        || any_node(&plan, |node| any_expr(node, fills_gaps))
    {
        return Ok(plan);
    }
    let replaced = plan.change_nested_up(&mut |node| match node {
        LogicalPlan::Filter(_) | LogicalPlan::Join(_) => {
            node.clone().change_expressions(&mut |it| in_condition(it, &node.inputs()))
        }
        _ => Ok(Transformed::no(node)),
    });
    Ok(replaced?.data)
}

fn in_condition(condition: Expr, inputs: &[&LogicalPlan]) -> Result<Transformed<Expr>> {
    use Operator::{And, Eq, Gt, GtEq, Lt, LtEq};
    condition.transform_down(|part| {
        let compares = match &part {
            Expr::BinaryExpr(both) if both.op == And => return Ok(Transformed::no(part)),
            Expr::BinaryExpr(both) => matches!(both.op, Eq | Lt | LtEq | Gt | GtEq),
            _ => matches!(part, Expr::Between(_)),
        };
        let replaced = part.map_children(|operand| {
            let time = if compares { constant_time(&operand, inputs) } else { None };
            Ok(time.map_or(Transformed::no(operand), Transformed::yes))
        })?;
        Ok(Transformed::new(replaced.data, replaced.transformed, TreeNodeRecursion::Jump))
    })
}

fn constant_time(operand: &Expr, inputs: &[&LogicalPlan]) -> Option<Expr> {
    let inlined = operand.clone().transform_up(|part| {
        let value = part.try_as_col().and_then(|column| inputs.iter().find_map(|input| value_of(column, input)));
        Ok(value.map_or(Transformed::no(part), Transformed::yes))
    });
    let inlined = inlined.ok().filter(|it| it.transformed && is_constant(&it.data))?.data;
    operand.get_type(&merge_schema(inputs)).ok()?.is_temporal().then_some(inlined)
}

/// What the column is in all rows of `plan`. A text is left out, since another condition may guard its cast.
fn value_of(column: &Column, plan: &LogicalPlan) -> Option<Expr> {
    let at = plan.schema().maybe_index_of_column(column)?;
    let ty = plan.schema().field(at).data_type();
    match plan {
        _ if !ty.is_temporal() && !ty.is_integer() => None,
        LogicalPlan::Projection(own) => match own.expr[at].clone().unalias() {
            Expr::Column(source) => value_of(&source, &own.input),
            value => (matches!(*own.input, LogicalPlan::EmptyRelation(_)) && is_constant(&value)).then_some(value),
        },
        LogicalPlan::SubqueryAlias(own) => value_of(&own.input.schema().qualified_field(at).into(), &own.input),
        LogicalPlan::Join(join) if join.join_type == JoinType::Inner => {
            value_of(column, &join.left).or_else(|| value_of(column, &join.right))
        }
        LogicalPlan::Join(join) if join.join_type == JoinType::Left => value_of(column, &join.left),
        _ => None,
    }
}

fn is_constant(expr: &Expr) -> bool {
    use Expr::{Alias, BinaryExpr, Cast, Literal, Placeholder, ScalarFunction};
    !has_part(expr, |part| {
        part.is_volatile_node()
            || !matches!(part, Alias(_) | BinaryExpr(_) | Cast(_) | Literal(..) | Placeholder(_) | ScalarFunction(_))
    })
}
