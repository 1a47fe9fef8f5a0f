//! Estimates of physical plans, for the choice of build sides, the cut and EXPLAIN.

use crate::cost::formulas::{self, RANGE, UNKNOWN_ROWS};
use crate::cost::joins::{JoinInputs, Key, passing_share};
use arrow::datatypes::{DataType, Schema};
use datafusion::common::{JoinType, ScalarValue};
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::expressions::{BinaryExpr, CaseExpr, CastExpr, Column, Literal};
use datafusion::physical_expr::scalar_subquery::ScalarSubqueryExpr;
use datafusion::physical_expr::utils::{collect_columns, split_conjunction};
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::utils::JoinFilter;
use datafusion::physical_plan::joins::{CrossJoinExec, HashJoinExec, NestedLoopJoinExec};
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::statistics::{StatisticsArgs, StatisticsContext};
use datafusion::physical_plan::union::UnionExec;
use exec::fragment::estimate::{ColumnEstimate, Confidence, Estimate};
use exec::fragment::scan::ChunkScan;
use exec::shuffle::SpoolScan;
use functions::ScalarKind;
use std::collections::HashSet;
use std::sync::Arc;

/// Gives the estimates of operators that this crate does not know.
pub type OwnOperators<'a> = dyn Fn(&dyn ExecutionPlan) -> Option<Estimate> + 'a;

pub fn estimate(plan: &dyn ExecutionPlan, own: &OwnOperators<'_>) -> Estimate {
    let found = own(plan).unwrap_or_else(|| {
        let mut inputs = plan.children().into_iter().map(|child| estimate(child.as_ref(), own));
        match (inputs.next(), inputs.next()) {
            (None, _) => of_leaf(plan),
            (Some(input), None) => of_unary(plan, input),
            (Some(first), Some(second)) if plan.is::<UnionExec>() => {
                inputs.fold(formulas::united(first, second), formulas::united)
            }
            (Some(left), Some(right)) => of_join(plan, &left, &right).unwrap_or(left),
        }
    });
    formulas::limited(formulas::fitted(found, &plan.schema()), plan.fetch())
}

fn of_leaf(plan: &dyn ExecutionPlan) -> Estimate {
    if let Some(source) = plan.downcast_ref::<ChunkScan>().and_then(|scan| scan.source.as_ref()) {
        let guess = || Estimate::of_rows(source.estimated_rows() as f64, &plan.schema(), Confidence::Guessed);
        return source.estimate.as_deref().map_or_else(guess, Estimate::clone);
    }
    if let Some(scan) = plan.downcast_ref::<SpoolScan>() {
        return scan.estimate.clone();
    }
    let statistics = StatisticsContext::new().compute(plan, &StatisticsArgs::new()).ok();
    match statistics.and_then(|statistics| statistics.num_rows.get_value().copied()) {
        Some(rows) => Estimate::of_rows(rows as f64, &plan.schema(), Confidence::Counted),
        None => Estimate::of_rows(UNKNOWN_ROWS, &plan.schema(), Confidence::Guessed),
    }
}

fn of_unary(plan: &dyn ExecutionPlan, input: Estimate) -> Estimate {
    let below = plan.children()[0];
    let schema = below.schema();
    if let Some(filter) = plan.downcast_ref::<FilterExec>() {
        let conditions = split_conjunction(filter.predicate());
        let fixed = conditions.iter().filter_map(|condition| equal_to_subquery(condition));
        let is_counted = is_filtered_scan(below.as_ref()) || fixed.clone().count() == conditions.len();
        let input = fixed.fold(input, formulas::with_one_value);
        let kept = if is_counted { input } else { formulas::filtered(input, RANGE) };
        return projected(kept, filter.projection().as_ref().map(|columns| &columns[..]));
    }
    if let Some(projection) = plan.downcast_ref::<ProjectionExec>() {
        let columns = projection.expr().iter().map(|output| column_of(&output.expr, &schema, &input)).collect();
        return Estimate { columns, ..input };
    }
    if let Some(aggregate) = plan.downcast_ref::<AggregateExec>() {
        let keys = aggregate.group_expr().expr().iter().map(|(key, _)| column_of(key, &schema, &input)).collect();
        return formulas::grouped(input, keys);
    }
    input
}

/// The column of `column = (SELECT …)`.
fn equal_to_subquery(condition: &Arc<dyn PhysicalExpr>) -> Option<usize> {
    let equation = condition.downcast_ref::<BinaryExpr>().filter(|both| *both.op() == Operator::Eq)?;
    equation.left().downcast_ref::<Column>().filter(|_| equation.right().is::<ScalarSubqueryExpr>()).map(Column::index)
}

/// Whether it is a scan whose estimate already counts the filter above it.
fn is_filtered_scan(plan: &dyn ExecutionPlan) -> bool {
    match (plan.downcast_ref::<ChunkScan>(), &plan.children()[..]) {
        (Some(scan), _) => {
            scan.source.as_ref().is_some_and(|source| source.estimate.is_some() && !source.filters.is_empty())
        }
        (None, [input]) => !plan.is::<AggregateExec>() && !plan.is::<FilterExec>() && is_filtered_scan(input.as_ref()),
        _ => false,
    }
}

fn of_join(plan: &dyn ExecutionPlan, left: &Estimate, right: &Estimate) -> Option<Estimate> {
    let joined = |kind: JoinType, keys: &[[Key; 2]], filter: Option<&JoinFilter>| {
        let conditions = filter.into_iter().flat_map(|filter| split_conjunction(filter.expression()));
        let conditions = conditions.map(|it| (it, it.downcast_ref::<BinaryExpr>().map(|both| *both.op())));
        let share = passing_share(conditions, |condition| HashSet::from_iter(collect_columns(condition)));
        JoinInputs { kind, sides: [left, right], keys, share }.joined()
    };
    if let Some(join) = plan.downcast_ref::<HashJoinExec>() {
        let key = |expr: &Arc<dyn PhysicalExpr>, side: usize| Key {
            at: expr.downcast_ref::<Column>().map(Column::index),
            values: column_of(expr, &[&join.left, &join.right][side].schema(), [left, right][side]),
        };
        let keys = join.on.iter().map(|(own, other)| [key(own, 0), key(other, 1)]).collect::<Vec<_>>();
        let all = joined(join.join_type, &keys, join.filter.as_ref());
        return Some(projected(all, join.projection.as_deref()));
    }
    if let Some(join) = plan.downcast_ref::<NestedLoopJoinExec>() {
        let all = joined(*join.join_type(), &[], join.filter());
        return Some(projected(all, join.projection().as_ref().map(|columns| &columns[..])));
    }
    plan.is::<CrossJoinExec>().then(|| joined(JoinType::Inner, &[], None))
}

fn projected(input: Estimate, projection: Option<&[usize]>) -> Estimate {
    let Some(projection) = projection else { return input };
    let mark = ColumnEstimate::of_type(&DataType::Boolean, input.rows);
    Estimate {
        columns: projection.iter().map(|index| input.columns.get(*index).copied().unwrap_or(mark)).collect(),
        ..input
    }
}

fn column_of(expr: &Arc<dyn PhysicalExpr>, schema: &Schema, input: &Estimate) -> ColumnEstimate {
    if let Some(column) = expr.downcast_ref::<Column>().and_then(|column| input.columns.get(column.index())) {
        return *column;
    }
    let read = collect_columns(expr).into_iter().filter_map(|column| input.columns.get(column.index()).copied());
    let computed = formulas::computed(
        &expr.data_type(schema).unwrap_or(DataType::Null),
        &read.collect::<Vec<_>>(),
        call_of_time(expr),
    );
    let Some(case) = expr.downcast_ref::<CaseExpr>() else { return computed };
    let results = case.when_then_expr().iter().map(|(_, result)| result).chain(case.else_expr());
    formulas::one_of(computed, results.map(|result| column_of(result, schema, input)))
}

fn call_of_time(expr: &Arc<dyn PhysicalExpr>) -> Option<(ScalarKind, &ScalarValue)> {
    match expr.downcast_ref::<ScalarFunctionExpr>() {
        Some(call) if formulas::divides_time(ScalarKind::of(call.fun())) => {
            Some((ScalarKind::of(call.fun()), call.args().first()?.downcast_ref::<Literal>()?.value()))
        }
        Some(call) => call_of_time(call.args().first()?),
        None => call_of_time(expr.downcast_ref::<CastExpr>()?.expr()),
    }
}
