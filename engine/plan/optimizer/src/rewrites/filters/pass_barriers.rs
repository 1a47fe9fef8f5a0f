//! Moves harmless conditions below a security barrier or a fence, so that they still exclude chunks.
//! ```text
//! SELECT * FROM protected WHERE id = 7 AND secret::int = 0
//! Filter id = 7 AND secret::int = 0   =>   Filter secret::int = 0
//!   Barrier                                  Barrier
//!                                              Filter id = 7
//! ```
//! It is valid when the condition is leakproof. A fence also lets pass all else that cannot fail, unless its input has a volatile call.

use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::utils::{conjunction, split_conjunction};
use datafusion::logical_expr::{Expr, Filter, LogicalPlan, Operator};
use datafusion::optimizer::OptimizerConfig;
use functions::effects::Rewrite;
use functions::{ScalarKind, ScalarProperty};
use semantics::plans::effects::may_with_sources;
use semantics::plans::has_part;
use semantics::security::{Barrier, Passing};
use std::sync::Arc;

pub fn pass_barriers(plan: LogicalPlan, _: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
    let LogicalPlan::Filter(filter) = &plan else { return Ok(Transformed::no(plan)) };
    let LogicalPlan::Extension(own) = filter.input.as_ref() else { return Ok(Transformed::no(plan)) };
    let Some(Barrier(hidden, kind)) = own.node.as_any().downcast_ref() else { return Ok(Transformed::no(plan)) };
    let parts = split_conjunction(&filter.predicate).into_iter().cloned();
    let (passing, staying) = parts.partition::<Vec<_>, _>(|part| match kind {
        Passing::Leakproof => is_leakproof(part),
        Passing::Movable => may_with_sources(Rewrite::Move, part, hidden),
        Passing::None => false,
    });
    let Some(passing) = conjunction(passing) else { return Ok(Transformed::no(plan)) };
    let filtered = |condition, input| Filter::try_new(condition, Arc::new(input)).map(LogicalPlan::Filter);
    let barrier = Barrier(filtered(passing, hidden.clone())?, *kind).node();
    Ok(Transformed::yes(match conjunction(staying) {
        Some(staying) => filtered(staying, barrier)?,
        None => barrier,
    }))
}

/// Whether no value of a column makes it fail or has another effect.
fn is_leakproof(condition: &Expr) -> bool {
    use Operator::*;
    let is_harmless = |part: &Expr| match part {
        Expr::BinaryExpr(both) => matches!(both.op, Eq | NotEq | Lt | LtEq | Gt | GtEq | And | Or),
        Expr::Column(_) | Expr::Literal(..) | Expr::Placeholder(_) | Expr::InList(_) | Expr::Between(_) => true,
        Expr::Not(_) | Expr::IsNull(_) | Expr::IsNotNull(_) => true,
        Expr::ScalarFunction(call) => ScalarKind::of(&call.func).has(ScalarProperty::Leakproof),
        _ => false,
    };
    !has_part(condition, |part| !is_harmless(part))
}
