//! Replaces the parameters of a whole logical plan. `parameter::placeholder` does so for an expression.

use datafusion::catalog::Session;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::common::{ParamValues, Result, ScalarValue};
use datafusion::logical_expr::expr::Placeholder;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{Expr, LogicalPlan};
use exec::parameter::placeholder::{opaque, renumbered, valued};
use optimizer::rewrites::subqueries::Apply;
use semantics::plans::{PlanWalk, TreeWalk};
use std::collections::HashMap;
use std::sync::Arc;

/// The values of the run that makes a template, from which scans estimate their rows. It is an extension of that run's config.
pub(crate) struct TemplateValues(pub Vec<ScalarValue>);

impl TemplateValues {
    /// `None` when no template is being made.
    pub fn of(state: &dyn Session) -> Option<Arc<TemplateValues>> {
        state.config().get_extension()
    }
}

/// A lowered plan with the values of the statement's own parameters. DataFusion's function would infer the columns of VALUES anew.
pub(crate) fn with_literals(plan: LogicalPlan, params: &ParamValues) -> Result<LogicalPlan> {
    let literal = |part: Expr| {
        let Expr::Placeholder(Placeholder { id, .. }) = &part else { return Ok(Transformed::no(part)) };
        let (value, metadata) = params.get_placeholders_with_values(id)?.into_inner();
        Ok(Transformed::yes(Expr::Literal(value, metadata)))
    };
    let filled = plan.change_nested_up(&mut |node| {
        map_expressions(node, |expr| expr.transform_up(literal))?.map_data(LogicalPlan::recompute_schema)
    });
    filled.data()
}

/// The plan of one run.
pub(crate) fn filled_in(plan: LogicalPlan, values: &[ScalarValue]) -> Result<LogicalPlan> {
    if values.is_empty() {
        return Ok(plan);
    }
    let filled = plan.change_nested_up(&mut |node| {
        let node = map_inner(node, |inner| filled_in(inner, values))?;
        node.transform_data(|node| map_expressions(node, |expr| valued(expr, values)))
    });
    filled.data()
}

/// The plan that a template is made of. Filters of scans keep their placeholders, for each run to exclude chunks by.
pub(crate) fn with_opaque_calls(plan: LogicalPlan) -> Result<LogicalPlan> {
    let replaced = plan.change_nested_up(&mut |node| match node {
        LogicalPlan::TableScan(_) => Ok(Transformed::no(node)),
        node => map_inner(node, with_opaque_calls)?
            .transform_data(|node| map_expressions(node, |expr| expr.transform_up(opaque))),
    });
    replaced.data()
}

/// For each value, the position of the first that equals it.
pub(crate) fn first_equals(values: &[ScalarValue]) -> Vec<usize> {
    #[allow(clippy::mutable_key_type, reason = "the arrays in a value never change")]
    let mut firsts = HashMap::new();
    values.iter().enumerate().map(|(at, value)| *firsts.entry((value, value.data_type())).or_insert(at)).collect()
}

/// Each copy of a subplan has parameters of its own. With one parameter for equal values, the copies are alike again.
pub(crate) fn with_equals_united(plan: LogicalPlan, values: &[ScalarValue]) -> Result<LogicalPlan> {
    let numbers = first_equals(values);
    plan.change_nested_up(&mut |node| {
        map_expressions(node, |expr| expr.transform_up(|part| renumbered(part, &numbers)))
    })
    .data()
}

/// Changes the expressions of one node. They keep their names, by which the nodes above refer to them.
pub(crate) fn map_expressions(
    node: LogicalPlan,
    mut change: impl FnMut(Expr) -> Result<Transformed<Expr>>,
) -> Result<Transformed<LogicalPlan>> {
    let names = NamePreserver::new(&node);
    node.change_expressions(&mut |expr| {
        let name = names.save(&expr);
        let changed = change(expr)?;
        Ok(if changed.transformed { changed.update_data(|expr| name.restore(expr)) } else { changed })
    })
}

/// Changes the inner plan of an [`Apply`], which no walk over an analyzed plan visits. The result must be optimized.
pub(crate) fn map_inner(
    node: LogicalPlan,
    change: impl FnOnce(LogicalPlan) -> Result<LogicalPlan>,
) -> Result<Transformed<LogicalPlan>> {
    let Some(mut apply) = Apply::of(&node).cloned() else { return Ok(Transformed::no(node)) };
    apply.inner = Arc::new(change(Arc::unwrap_or_clone(apply.inner))?);
    apply.is_optimized = true;
    Ok(Transformed::yes(apply.node()))
}

/// `$1` → 0.
pub(crate) fn position(id: &str) -> Option<usize> {
    id.strip_prefix('$')?.parse::<usize>().ok()?.checked_sub(1)
}
