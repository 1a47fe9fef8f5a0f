//! Finds what an optimized inner plan reads of its outer row. Each such value becomes a reference to a position among the outer values.

use super::Stage;
use super::numbered::{Rewriter, named};
use arrow::datatypes::Field;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::common::{Column, DFSchema, Result};
use datafusion::logical_expr::utils::{split_binary, split_conjunction};
use datafusion::logical_expr::{Expr, LogicalPlan, Operator, ScalarUDF};
use functions::effects::Rewrite;
use optimizer::rewrites::subqueries::node::Apply;
use optimizer::rewrites::subqueries::outer::{outer_position, reads_row};
use semantics::host::{HostFunction, calls};
use semantics::plans::effects::{all_nodes, node_may};
use semantics::plans::{PlanWalk, TreeWalk, any_expr, filtered, replace_columns, replace_up};
use std::sync::Arc;

impl Rewriter<'_> {
    /// `plan` with references. Its operators keep their schemas, although their expressions may have other names now.
    pub(super) fn with_references(&mut self, plan: LogicalPlan) -> Result<LogicalPlan> {
        let plan = plan.transform_up(|mut node| {
            if let LogicalPlan::TableScan(scan) = &mut node {
                // They are hints, and the filter above has them too.
                scan.filters.retain(|filter| !filter.contains_scalar_subquery());
            }
            if let LogicalPlan::Projection(list) = &mut node {
                // Its schema is derived again from its expressions.
                list.expr = list.expr.drain(..).zip(list.schema.columns()).map(named).collect();
            }
            let node = node.change_expressions(&mut |expr| expr.transform_up(|part| self.referred(part)))?;
            Ok(Transformed::yes(match node.data {
                LogicalPlan::Filter(filter) => sunk(filter.predicate, Arc::unwrap_or_clone(filter.input))?,
                node => node,
            }))
        });
        plan.data()
    }

    fn referred(&mut self, expr: Expr) -> Result<Transformed<Expr>> {
        let inner = match &expr {
            Expr::ScalarSubquery(nested) if reads_row(&nested.subquery, self.apply) => nested.subquery.as_ref(),
            _ => return Ok(Transformed::no(expr)),
        };
        let position = match outer_position(inner) {
            Some(position) => position,
            None => self.value_stage(inner.clone())?,
        };
        Ok(Transformed::yes(reference(&self.values[position], position)))
    }

    /// Makes an outer value of a scalar sub-query, and returns its position.
    pub(super) fn value_stage(&mut self, plan: LogicalPlan) -> Result<usize> {
        let query = self.query(plan, true)?;
        let position = self.add_value(query.plan.schema().field(0));
        self.stages.push(Stage::Value(query, position));
        Ok(position)
    }

    /// Whether the rows of a plan with references depend on the outer row.
    pub(super) fn is_correlated(&self, plan: &LogicalPlan) -> bool {
        let is_it = |node: &LogicalPlan| {
            any_expr(node, Expr::contains_outer)
                || self.shared_rows(node).is_some()
                || Apply::of(node).is_some_and(|it| reads_row(&it.inner, self.apply))
        };
        plan.exists(|node| Ok(is_it(node))).expect("looking does not fail")
    }
}

pub(super) fn reference(field: &Field, position: usize) -> Expr {
    Expr::OuterReferenceColumn(Arc::new(field.clone()), Column::new_unqualified(position.to_string()))
}

pub(super) fn position_of(expr: &Expr) -> Option<usize> {
    if let Expr::OuterReferenceColumn(_, column) = expr { column.name.parse().ok() } else { None }
}

/// `expr` with the columns of `values` in the place of its references.
pub(super) fn resolved(expr: Expr, values: &[Column]) -> Result<Expr> {
    replace_up(expr, |part| Ok(position_of(part).map(|position| Expr::Column(values[position].clone()))))
}

/// `expr` with `sources` in the place of the first columns of `schema`.
///
/// # Errors
/// When it reads another column.
pub(super) fn substituted(expr: Expr, schema: &DFSchema, sources: &[Expr]) -> Result<Expr> {
    replace_columns(expr, |column| {
        let source = sources.get(schema.index_of_column(column)?).ok_or_else(|| super::declined("this column"))?;
        Ok(source.clone().unalias())
    })
}

/// The optimizer computes an outer value that a condition names twice below its filter. That would join all rows with all outer rows.
fn sunk(condition: Expr, input: LogicalPlan) -> Result<LogicalPlan> {
    match input {
        LogicalPlan::Projection(mut list) if list.expr.iter().any(Expr::contains_outer) => {
            let condition = substituted(condition, &list.schema, &list.expr)?;
            list.input = Arc::new(sunk(condition, LogicalPlan::clone(&list.input))?);
            Ok(LogicalPlan::Projection(list))
        }
        LogicalPlan::Filter(below) if below.predicate.contains_outer() => {
            sunk(below.predicate.and(condition), Arc::unwrap_or_clone(below.input))
        }
        input => {
            let bounds = Vec::from_iter(split_conjunction(&condition).into_iter().filter_map(leading_bound));
            filtered(input, [bounds, vec![condition]].concat())
        }
    }
}

/// `(a, b) < (x, y)` is `a < x OR a = x AND b < y`. It implies `a <= x`, by which a join can search.
fn leading_bound(condition: &Expr) -> Option<Expr> {
    let [Expr::BinaryExpr(first), ties] = split_binary(condition, Operator::Or)[..] else { return None };
    let (left, right) = (Expr::clone(&first.left), Expr::clone(&first.right));
    let (equal, bound) = match first.op {
        Operator::Lt => (left.clone().eq(right.clone()), left.lt_eq(right)),
        Operator::Gt => (left.clone().eq(right.clone()), left.gt_eq(right)),
        _ => return None,
    };
    (bound.contains_outer() && split_conjunction(ties).contains(&&equal)).then_some(bound)
}

/// `plan` with speculative calls of the routines that allow them, also in its sub-queries and sealed plans.
pub(super) fn speculative(plan: LogicalPlan) -> Result<LogicalPlan> {
    let called = |part: Expr| match (HostFunction::called_by(&part).and_then(HostFunction::speculative), part) {
        (Some(function), Expr::ScalarFunction(call)) => Ok(Transformed::yes(ScalarUDF::from(function).call(call.args))),
        (_, part) => Ok(Transformed::no(part)),
    };
    let plan = plan.change_nested_up(&mut |node| match Apply::of(&node).cloned() {
        Some(mut nested) => {
            nested.inner = Arc::new(speculative(Arc::unwrap_or_clone(nested.inner))?);
            Ok(Transformed::yes(nested.node()))
        }
        None => node.change_expressions(&mut |expr| expr.transform_up(called)),
    });
    plan.data()
}

/// Whether nobody can tell how often, and for which rows, the plan has run.
pub(super) fn is_pure(plan: &LogicalPlan) -> bool {
    all_nodes(plan, |node| {
        node_may(Rewrite::Repeat, node)
            && !any_expr(node, |expr| calls(expr, |function| function.needs_session() && !function.is_speculative()))
            && Apply::of(node).is_none_or(|nested| is_pure(&nested.inner))
    })
}
