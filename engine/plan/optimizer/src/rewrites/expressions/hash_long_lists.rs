//! Turns long lists of constants into sets, before any other rule copies or compares them.
//! ```text
//! SELECT … WHERE id IN (1, 2, …, 5000)
//! Filter id IN (1, 2, …, 5000)   =>   Filter in_set(id)
//! ```
//! It is valid when all items can be folded to constants of one type.

use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::logical_expr::expr::InList;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::simplify::SimplifyContext;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::optimizer::OptimizerConfig;
use datafusion::optimizer::simplify_expressions::ExprSimplifier;
use functions::internal::in_set::{LIST_ITEMS_MAX, in_set};
use semantics::plans::{PlanWalk, TreeWalk, any_expr, has_part};
use std::sync::Arc;

pub fn hash_long_lists(plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
    if !any_expr(&plan, |expr| has_part(expr, is_long)) {
        return Ok(Transformed::no(plan));
    }
    let mut schema = merge_schema(&plan.inputs());
    if let LogicalPlan::TableScan(scan) = &plan {
        schema.merge(&DFSchema::try_from_qualified_schema(scan.table_name.clone(), &scan.source.schema())?);
    }
    let context = SimplifyContext::builder()
        .with_schema(Arc::new(schema))
        .with_config_options(config.options())
        .with_query_execution_start_time(config.query_execution_start_time());
    let (simplifier, names) = (ExprSimplifier::new(context.build()), NamePreserver::new(&plan));
    plan.change_expressions(&mut |expr| {
        let name = names.save(&expr);
        let sets = expr.transform_up(|part| match is_long(&part) {
            // This computes the items, and takes a cast from the operand where the items can have it instead.
            true => as_set(simplifier.simplify(part)?),
            false => Ok(Transformed::no(part)),
        })?;
        Ok(sets.update_data(|expr| name.restore(expr)))
    })
}

fn is_long(expr: &Expr) -> bool {
    matches!(expr, Expr::InList(InList { list, .. }) if list.len() > LIST_ITEMS_MAX)
}

fn as_set(expr: Expr) -> Result<Transformed<Expr>> {
    let Expr::InList(InList { expr: value, list, negated }) = &expr else { return Ok(Transformed::yes(expr)) };
    let values = list.iter().map(|item| item.as_literal().cloned()).collect::<Option<Vec<_>>>();
    match values.map(ScalarValue::iter_to_array) {
        Some(Ok(values)) => in_set(Expr::clone(value), values, *negated).map(Transformed::yes),
        _ => Ok(Transformed::no(expr)),
    }
}
