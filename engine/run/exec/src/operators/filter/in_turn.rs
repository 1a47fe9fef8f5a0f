//! Conditions are computed from left to right, as in PostgreSQL: with `kind = 'number' AND value::integer > 5` no row of another kind
//! is an error. DataFusion computes an operand for all rows while most of them are undecided.
//!
//! This is done for filters, joins and projections. Aggregates, windows and sorts get such operands from a projection.

use super::sieve::Sieve;
use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::physical_expr::{PhysicalExpr, conjunction, split_conjunction};
use datafusion::physical_plan::filter::{FilterExec, FilterExecBuilder};
use datafusion::physical_plan::joins::utils::JoinFilter;
use datafusion::physical_plan::joins::{HashJoinExec, NestedLoopJoinExec, NestedLoopJoinExecBuilder};
use datafusion::physical_plan::projection::{ProjectionExec, ProjectionExpr};
pub(crate) use lowering::in_turn::{in_turn, ordered_parts};
use lowering::lazy;
use semantics::plans::{Plan, TreeWalk};
use std::sync::Arc;

type Expr = Arc<dyn PhysicalExpr>;

/// For a plan that the coordinator runs.
pub fn conditions_in_turn(plan: Plan) -> Result<Plan> {
    let guarded = plan.transform_up(|node| {
        let Some(filter) = node.downcast_ref::<FilterExec>() else { return guarded(node) };
        let predicate = of_condition(filter.predicate(), in_turn)?;
        let sieve = predicate.map(|it| Sieve::in_place_of(filter, Arc::clone(node.children()[0]), it));
        Ok(sieve.map_or(Transformed::no(node), Transformed::yes))
    });
    guarded.data()
}

/// For a fragment. Its filters get [`in_turn`] later, when their parts have been passed to the scans.
pub(crate) fn operands_in_turn(plan: Plan) -> Result<Plan> {
    plan.transform_up(guarded).data()
}

fn guarded(node: Plan) -> Result<Transformed<Plan>> {
    let other: Plan = if let Some(filter) = node.downcast_ref::<FilterExec>()
        && let Some(predicate) = of_condition(filter.predicate(), Arc::clone)?
    {
        Arc::new(FilterExecBuilder::from(filter).with_predicate(predicate).build()?)
    } else if let Some(join) = node.downcast_ref::<HashJoinExec>()
        && let Some(filter) = of_join(join.filter())?
    {
        join.builder().with_filter(Some(filter)).build_exec()?
    } else if let Some(join) = node.downcast_ref::<NestedLoopJoinExec>()
        && let Some(filter) = of_join(join.filter())?
    {
        Arc::new(NestedLoopJoinExecBuilder::from(join).with_filter(Some(filter)).build()?)
    } else if let Some(projection) = node.downcast_ref::<ProjectionExec>()
        && let Some(exprs) = of_each(projection.expr().iter().map(|column| &column.expr))?
    {
        let columns = exprs.into_iter().zip(projection.expr());
        let columns: Vec<_> =
            columns.map(|(expr, column)| ProjectionExpr { expr, alias: column.alias.clone() }).collect();
        Arc::new(ProjectionExec::try_new_with_schema_metadata(columns, Arc::clone(projection.input()), &node.schema())?)
    } else {
        return Ok(Transformed::no(node));
    };
    Ok(Transformed::yes(other))
}

/// This and the next two return `None` if nothing changes.
fn of_each<'a>(exprs: impl IntoIterator<Item = &'a Expr>) -> Result<Option<Vec<Expr>>> {
    let exprs = exprs.into_iter().cloned().map(lazy::rewritten).collect::<Result<Vec<_>>>()?;
    Ok(exprs.iter().any(|expr| expr.transformed).then(|| exprs.into_iter().map(|expr| expr.data).collect()))
}

fn of_condition(condition: &Expr, finish: fn(&Expr) -> Expr) -> Result<Option<Expr>> {
    let other = finish(&of_each(split_conjunction(condition))?.map_or_else(|| Arc::clone(condition), conjunction));
    Ok((!Arc::ptr_eq(&other, condition)).then_some(other))
}

pub(crate) fn of_join(filter: Option<&JoinFilter>) -> Result<Option<JoinFilter>> {
    let Some(filter) = filter else { return Ok(None) };
    let condition = of_condition(filter.expression(), in_turn)?;
    Ok(condition.map(|it| JoinFilter::new(it, filter.column_indices().to_vec(), Arc::clone(filter.schema()))))
}
