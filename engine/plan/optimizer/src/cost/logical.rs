//! Estimates of logical plans and their expressions.

use crate::cost::formulas::{self, EQUALITY, PATTERN, RANGE, UNKNOWN_ROWS};
use crate::cost::joins::{JoinInputs, Key, passing_share};
use crate::rewrites::subqueries::Apply;
use arrow::datatypes::DataType;
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::logical_expr::utils::{grouping_set_to_exprlist, split_conjunction};
use datafusion::logical_expr::{
    BinaryExpr, Distinct, Expr, ExprSchemable, FetchType, Join, LogicalPlan, Operator, TableScan,
};
use exec::fragment::estimate::{ColumnEstimate, Confidence, Estimate};
use exec::widening::{FirstRows, Widening};
use functions::ScalarKind;
use semantics::security::is_barrier;
use std::cell::RefCell;

/// Gives the rows that a scan's filters leave, if there are statistics.
pub type Scans<'a> = dyn Fn(&TableScan) -> Option<Estimate> + 'a;

/// The cost of sorting a row and computing window functions for it.
const WINDOW_COST: f64 = 6.0;
/// How many rows an array is taken to give.
const ELEMENTS: f64 = 3.0;

pub struct Estimator<'a> {
    scans: &'a Scans<'a>,
    /// Estimating a scan takes a look at each of its chunks.
    known: RefCell<Vec<(TableScan, Option<Estimate>)>>,
}

impl<'a> Estimator<'a> {
    pub fn new(scans: &'a Scans<'a>) -> Estimator<'a> {
        Estimator { scans, known: RefCell::default() }
    }

    pub fn of(&self, plan: &LogicalPlan) -> Estimate {
        let schema = plan.schema().as_arrow();
        match self.derived(plan) {
            Some(estimate) => formulas::fitted(estimate, schema),
            None => Estimate::of_rows(UNKNOWN_ROWS, schema, Confidence::Guessed),
        }
    }

    fn derived(&self, plan: &LogicalPlan) -> Option<Estimate> {
        let counted = |rows: usize| Estimate::of_rows(rows as f64, plan.schema().as_arrow(), Confidence::Counted);
        Some(match plan {
            LogicalPlan::TableScan(scan) => self.scan(scan)?,
            LogicalPlan::Values(values) => counted(values.values.len()),
            LogicalPlan::EmptyRelation(_) => counted(1),
            LogicalPlan::SubqueryAlias(alias) => self.of(&alias.input),
            LogicalPlan::Extension(own) if let Some(first) = own.node.as_any().downcast_ref::<FirstRows>() => {
                self.of(&first.input)
            }
            LogicalPlan::Extension(own) if let Some(widening) = own.node.as_any().downcast_ref::<Widening>() => {
                counted(widening.estimated_rows())
            }
            LogicalPlan::Extension(own) if is_barrier(own.node.as_ref()) => self.of(plan.inputs()[0]),
            // A subquery mostly adds one value to each row.
            LogicalPlan::Extension(own) if own.node.as_any().is::<Apply>() => self.of_many(plan.inputs()[0])?,
            LogicalPlan::Unnest(unnest) => formulas::filtered(self.of_many(&unnest.input)?, ELEMENTS),
            LogicalPlan::Window(window) => {
                let input = self.of(&window.input);
                Estimate { cost: input.cost + input.rows * WINDOW_COST, ..input }
            }
            LogicalPlan::Sort(sort) => formulas::limited(self.of(&sort.input), sort.fetch),
            LogicalPlan::Limit(limit) => match limit.get_fetch_type() {
                Ok(FetchType::Literal(fetch)) => formulas::limited(self.of(&limit.input), fetch),
                _ => self.of(&limit.input),
            },
            LogicalPlan::Filter(filter) => {
                // A scan has the same conditions, except for those with subqueries.
                let is_new = |it: &&Expr| !is_filtered_scan(&filter.input) || it.contains_scalar_subquery();
                let conditions = split_conjunction(&filter.predicate).into_iter().filter(is_new);
                conditions.fold(self.of(&filter.input), |input, condition| filtered(input, condition, plan.schema()))
            }
            LogicalPlan::Projection(projection) => {
                let input = self.of(&projection.input);
                Estimate { columns: columns_of(&projection.expr, projection.input.schema(), &input), ..input }
            }
            LogicalPlan::Aggregate(groups) => {
                let input = self.of(&groups.input);
                let keys = grouping_set_to_exprlist(&groups.group_expr).ok()?;
                let keys = columns_of(&keys.into_iter().cloned().collect::<Vec<_>>(), groups.input.schema(), &input);
                formulas::grouped(input, keys)
            }
            LogicalPlan::Distinct(Distinct::All(input)) => {
                let input = self.of(input);
                formulas::grouped(input.clone(), input.columns)
            }
            LogicalPlan::Union(union) => union.inputs.iter().map(|input| self.of(input)).reduce(formulas::united)?,
            LogicalPlan::Join(join) => {
                let sides = [&self.of(&join.left), &self.of(&join.right)];
                JoinInputs { kind: join.join_type, sides, keys: &keys_of(join, sides), share: share_of(join) }.joined()
            }
            _ => return None,
        })
    }

    /// A few rows may yield any number of others, so they tell nothing.
    fn of_many(&self, input: &LogicalPlan) -> Option<Estimate> {
        Some(self.of(input)).filter(|input| input.rows >= UNKNOWN_ROWS)
    }

    fn scan(&self, scan: &TableScan) -> Option<Estimate> {
        if let Some((_, estimate)) = self.known.borrow().iter().find(|(known, _)| known == scan) {
            return estimate.clone();
        }
        let estimate = (self.scans)(scan);
        self.known.borrow_mut().push((scan.clone(), estimate.clone()));
        estimate
    }
}

fn filtered(input: Estimate, condition: &Expr, schema: &DFSchema) -> Estimate {
    if let Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) = condition
        && let Some(at) = left.try_as_col().and_then(|column| schema.maybe_index_of_column(column))
        && matches!(**right, Expr::ScalarSubquery(_))
    {
        return formulas::with_one_value(input, at);
    }
    let share = selectivity(condition, schema, &input);
    formulas::filtered(input, share)
}

fn is_filtered_scan(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Projection(projection) => is_filtered_scan(&projection.input),
        LogicalPlan::TableScan(scan) => !scan.filters.is_empty(),
        _ => false,
    }
}

pub(crate) fn keys_of(join: &Join, [left, right]: [&Estimate; 2]) -> Vec<[Key; 2]> {
    let key = |expr: &Expr, plan: &LogicalPlan, input: &Estimate| Key {
        at: expr.try_as_col().and_then(|column| plan.schema().maybe_index_of_column(column)),
        values: column_of(expr, plan.schema(), input),
    };
    join.on.iter().map(|(own, other)| [key(own, &join.left, left), key(other, &join.right, right)]).collect()
}

pub(crate) fn share_of(join: &Join) -> f64 {
    share_under(join.filter.iter().flat_map(split_conjunction))
}

/// The share of a join's pairs that pass these conditions.
pub(crate) fn share_under<'a>(conditions: impl Iterator<Item = &'a Expr>) -> f64 {
    let operator = |condition: &Expr| if let Expr::BinaryExpr(both) = condition { Some(both.op) } else { None };
    passing_share(conditions.map(|condition| (condition, operator(condition))), Expr::column_refs)
}

pub(crate) fn columns_of(exprs: &[Expr], schema: &DFSchema, input: &Estimate) -> Vec<ColumnEstimate> {
    exprs.iter().map(|expr| column_of(expr, schema, input)).collect()
}

pub(crate) fn column_of(expr: &Expr, schema: &DFSchema, input: &Estimate) -> ColumnEstimate {
    let read = expr.column_refs().into_iter().filter_map(|column| {
        // The columns of a scan have no qualifier, and those in its filters may have one.
        let index = schema.maybe_index_of_column(column).or_else(|| schema.index_of_column_by_name(None, &column.name));
        input.columns.get(index?).copied()
    });
    let read = read.collect::<Vec<_>>();
    let call = match (expr, &read[..]) {
        (Expr::Column(_), [column]) => return *column,
        (Expr::Alias(alias), _) => return column_of(&alias.expr, schema, input),
        _ => call_of_time(expr),
    };
    let computed = formulas::computed(&expr.get_type(schema).unwrap_or(DataType::Null), &read, call);
    let Expr::Case(case) = expr else { return computed };
    let results = case.when_then_expr.iter().map(|(_, result)| result).chain(&case.else_expr);
    formulas::one_of(computed, results.map(|result| column_of(result, schema, input)))
}

/// It may be within others, as in `date_trunc('week', time)::date`.
fn call_of_time(expr: &Expr) -> Option<(ScalarKind, &ScalarValue)> {
    match expr {
        Expr::ScalarFunction(call) if formulas::divides_time(ScalarKind::of(&call.func)) => {
            Some((ScalarKind::of(&call.func), call.args.first()?.as_literal()?))
        }
        Expr::ScalarFunction(call) => call_of_time(call.args.first()?),
        Expr::Cast(cast) => call_of_time(&cast.expr),
        _ => None,
    }
}

/// The share of rows that pass a condition, by its form.
pub(crate) fn selectivity(condition: &Expr, schema: &DFSchema, input: &Estimate) -> f64 {
    let of = |part: &Expr| selectivity(part, schema, input);
    let one_value = |expr: &Expr| match column_of(expr, schema, input) {
        // Its values have been sampled.
        ColumnEstimate { distinct, range: Some(_), .. } => 1.0 / distinct,
        ColumnEstimate { distinct, .. } => (1.0 / distinct).max(EQUALITY),
    };
    let unless = |negated: bool, share: f64| if negated { (1.0 - share).max(EQUALITY) } else { share };
    match condition {
        Expr::BinaryExpr(BinaryExpr { left, op, right }) => match op {
            Operator::And => of(left) * of(right),
            Operator::Or => 1.0 - (1.0 - of(left)) * (1.0 - of(right)),
            Operator::Eq | Operator::IsNotDistinctFrom => one_value(left).min(one_value(right)),
            Operator::NotEq | Operator::IsDistinctFrom => unless(true, one_value(left).min(one_value(right))),
            _ => RANGE,
        },
        Expr::InList(list) => unless(list.negated, (one_value(&list.expr) * list.list.len() as f64).min(1.0)),
        Expr::Like(like) | Expr::SimilarTo(like) => unless(like.negated, PATTERN),
        Expr::Not(inner) => unless(true, of(inner)),
        Expr::IsNull(_) => PATTERN,
        Expr::IsNotNull(_) => 1.0,
        Expr::Column(_) => 0.5,
        _ => RANGE,
    }
}
