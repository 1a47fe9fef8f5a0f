//! Operators of a logical plan, over expressions whose columns are resolved already.

use super::names::named;
use super::value::Value;
use aggregates::Kind;
use datafusion::common::{Column, DFSchema, JoinConstraint, JoinType, NullEquality, Result, Spans, TableReference};
use datafusion::logical_expr::expr::WindowFunction;
use datafusion::logical_expr::{
    EmptyRelation, Expr, ExprFunctionExt, Filter, Join, LogicalPlan, Sort, SortExpr, Subquery, SubqueryAlias, Window,
    lit,
};
use semantics::plans::{all_columns, projected};
use std::sync::Arc;

/// One row without columns.
pub(super) fn one_row() -> LogicalPlan {
    LogicalPlan::EmptyRelation(EmptyRelation { produce_one_row: true, schema: Arc::clone(DFSchema::empty_ref()) })
}

pub(super) fn values_of(plan: &LogicalPlan) -> Vec<Value> {
    let value =
        |(qualifier, field)| Value { expr: Expr::Column(Column::from((qualifier, field))), field: Arc::clone(field) };
    plan.schema().iter().map(value).collect()
}

/// A plan with these columns; `plan` itself if it has just them.
pub(super) fn renamed(plan: LogicalPlan, exprs: Vec<Expr>, names: &[String]) -> Result<LogicalPlan> {
    let exprs = exprs.into_iter().zip(names).map(|(expr, name)| named(expr, name)).collect::<Vec<_>>();
    if exprs == all_columns(&plan) { Ok(plan) } else { projected(plan, exprs) }
}

/// `plan` with `exprs` in the place of its columns, under their names. Columns beyond them are left out.
pub(super) fn replaced(plan: LogicalPlan, exprs: Vec<Expr>) -> Result<LogicalPlan> {
    let names = plan.schema().fields().iter().map(|field| field.name().clone()).collect::<Vec<_>>();
    renamed(plan, exprs, &names)
}

/// The first `count` columns.
pub(super) fn narrowed(plan: LogicalPlan, count: usize) -> Result<LogicalPlan> {
    let mut columns = all_columns(&plan);
    columns.truncate(count);
    replaced(plan, columns)
}

pub(super) fn filtered(plan: LogicalPlan, condition: Expr) -> Result<LogicalPlan> {
    Filter::try_new(condition, Arc::new(plan)).map(LogicalPlan::Filter)
}

pub(super) fn sorted(plan: LogicalPlan, keys: Vec<SortExpr>) -> LogicalPlan {
    if keys.is_empty() { plan } else { LogicalPlan::Sort(Sort { expr: keys, input: Arc::new(plan), fetch: None }) }
}

pub(super) fn qualified(plan: LogicalPlan, qualifier: TableReference) -> Result<LogicalPlan> {
    SubqueryAlias::try_new(Arc::new(plan), qualifier).map(LogicalPlan::SubqueryAlias)
}

/// `plan` with a further column called `name`, which `function` (`row_number` or `rank`) fills.
pub(super) fn numbered(
    plan: LogicalPlan,
    kind: Kind,
    partition_by: Vec<Expr>,
    order_by: Vec<SortExpr>,
    name: &str,
) -> Result<LogicalPlan> {
    let call = WindowFunction::new(kind.window(), Vec::new());
    let call = Expr::from(call).partition_by(partition_by);
    let call = if order_by.is_empty() { call.build()? } else { call.order_by(order_by).build()? };
    Window::try_new(vec![call.alias(name)], Arc::new(plan)).map(LogicalPlan::Window)
}

pub(super) fn subquery(plan: LogicalPlan) -> Subquery {
    Subquery { outer_ref_columns: plan.all_out_ref_exprs(), subquery: Arc::new(plan), spans: Spans::new() }
}

/// The optimizer finds the equations in `condition`.
pub(super) fn joined(
    left: LogicalPlan,
    right: LogicalPlan,
    kind: JoinType,
    condition: Option<Expr>,
) -> Result<LogicalPlan> {
    let condition = condition.or_else(|| (kind != JoinType::Inner).then(|| lit(true)));
    let (left, right, equality) = (Arc::new(left), Arc::new(right), NullEquality::NullEqualsNothing);
    Join::try_new(left, right, Vec::new(), condition, kind, JoinConstraint::On, equality, false).map(LogicalPlan::Join)
}
