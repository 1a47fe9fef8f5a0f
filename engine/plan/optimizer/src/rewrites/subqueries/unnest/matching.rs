//! EXISTS, IN and ANY as semi, anti and mark joins.
//!
//! A WHERE drops a row for false and for NULL alike. So there `x IN (S)` is a semi join on `x = s`, and `EXISTS` one on the
//! conditions that left the inner plan. `NOT EXISTS` is the anti join on the same. `NOT IN` is that only when neither
//! side can be NULL; else, over an S that is the same for all rows, an anti join that knows NULL.
//!
//! Elsewhere a mark join tells for each row whether there is a match. That is the answer where NULL counts as false, or
//! cannot be. Else, for an S that is the same for all rows, one look at S tells what is missing: without a match the
//! answer is NULL if S has a NULL, or if x is NULL and S has rows; else false.

use super::{Asking, Pulled, Reach, Wanted, exchanged, has_fixed_rows, pulled};
use crate::rewrites::subqueries::answer::{Question, grouped};
use crate::rewrites::subqueries::columns::MARK;
use crate::rewrites::subqueries::outer::{as_scalar_subquery, from_outside};
use aggregates::Kind;
use arrow::datatypes::DataType;
use datafusion::common::{Column, DFSchema, JoinType, NullEquality, Result, ScalarValue, TableReference};
use datafusion::logical_expr::utils::can_hash;
use datafusion::logical_expr::{
    BinaryExpr, Distinct, Expr, ExprSchemable, Join, JoinConstraint, LogicalPlan, Operator, SubqueryAlias, binary_expr,
    lit, when,
};
use functions::effects::{Rewrite, may};
use semantics::plans::{filtered, projected};
use std::sync::Arc;

/// The side of a join that a sub-query becomes.
struct Side {
    plan: LogicalPlan,
    relation: TableReference,
    /// `x = s`, for each column.
    matches: Vec<Expr>,
    /// Those that left the inner plan.
    conditions: Vec<Expr>,
    /// Neither an x nor an s can be NULL.
    never_null: bool,
}

impl Side {
    /// `None` for a question that is no join.
    fn of(asking: &Asking, question: &Question, inner: &LogicalPlan) -> Result<Option<Side>> {
        let (input, numbers) = (asking.schema(), asking.numbers);
        let (values, op, inner) = match question {
            Question::Exists => (&[][..], Operator::Eq, bare(inner)),
            Question::Any { values, op } => (&values[..], *op, inner),
        };
        if !values.iter().all(|value| may(Rewrite::Repeat, value, input)) {
            return Ok(None);
        }
        let columns = inner.schema().columns();
        let Some(Pulled { plan, conditions }) = pulled(inner.clone(), asking, Wanted::Matches)? else {
            return Ok(None);
        };
        let relation = TableReference::bare(format!("{MARK}{}", numbers.next()));
        let mut passed: Vec<(Column, String)> = Vec::new();
        let mut pass = |column: &Column| {
            let known = passed.iter().find(|(known, _)| known == column).map(|(_, name)| name.clone());
            let name = known.unwrap_or_else(|| {
                let taken = passed.iter().any(|(_, name)| *name == column.name);
                let name = if taken { numbers.name() } else { column.name.clone() };
                passed.push((column.clone(), name.clone()));
                name
            });
            Column::new(Some(relation.clone()), name)
        };
        let outputs = columns[..values.len()].iter().map(|column| Expr::Column(pass(column))).collect::<Vec<_>>();
        let conditions = conditions.into_iter().map(|condition| {
            let condition = exchanged(condition, |column| Ok(pass(column)))?;
            from_outside(condition, input)
        });
        let conditions = conditions.collect::<Result<Vec<_>>>()?;
        let mut exprs = passed.into_iter().map(|(column, name)| Expr::Column(column).alias(name)).collect::<Vec<_>>();
        if exprs.is_empty() {
            exprs.push(lit(true).alias(numbers.name()));
        }
        let plan = projected(plan, exprs)?;
        let plan = LogicalPlan::SubqueryAlias(SubqueryAlias::try_new(Arc::new(plan), relation.clone())?);
        let (mut matches, mut never_null) = (Vec::new(), true);
        for (value, output) in values.iter().zip(outputs) {
            never_null &= !value.nullable(input)? && !output.nullable(plan.schema())?;
            matches.push(binary_expr(value.clone(), op, output));
        }
        Ok(Some(Side { plan, relation, matches, conditions, never_null }))
    }

    fn joined(self, asking: &Asking, kind: JoinType) -> Result<LogicalPlan> {
        asking.join(self.plan, self.matches.into_iter().chain(self.conditions).collect(), kind)
    }
}

/// What EXISTS sees of a plan: that there are rows.
fn bare(plan: &LogicalPlan) -> &LogicalPlan {
    match plan {
        LogicalPlan::Projection(projection) => bare(&projection.input),
        LogicalPlan::Sort(sort) if sort.fetch.is_none() => bare(&sort.input),
        LogicalPlan::Distinct(Distinct::All(input)) => bare(input),
        // The first row is as good as all.
        LogicalPlan::Limit(limit) if limit.skip.is_none() => match limit.fetch.as_deref() {
            Some(Expr::Literal(ScalarValue::Int64(Some(1..)), _)) => bare(&limit.input),
            _ => plan,
        },
        _ => plan,
    }
}

/// The outer rows for which the answer is true; `negated`, for which it is false. `None`: not this way.
pub fn semi(asking: &Asking, question: &Question, inner: &LogicalPlan, negated: bool) -> Result<Option<LogicalPlan>> {
    // PostgreSQL makes a join of such an EXISTS too, and promises no order among its conditions.
    let is_flat = matches!((question, bare(inner)), (Question::Exists, LogicalPlan::Filter(_)));
    let (input, asking) = (asking.rows, &asking.reaching(if is_flat { Reach::All } else { Reach::Harmless }));
    let Some(side) = Side::of(asking, question, inner)? else { return Ok(None) };
    if side.matches.is_empty() && side.conditions.is_empty() {
        return Ok(None);
    }
    match negated {
        false => {
            // Its sub-query runs once, so it cannot have outer columns.
            let bound = if side.conditions.is_empty() { not_before(input.schema(), question, inner)? } else { None };
            filtered(side.joined(asking, JoinType::LeftSemi)?, Vec::from_iter(bound)).map(Some)
        }
        true if side.never_null => side.joined(asking, JoinType::LeftAnti).map(Some),
        true => null_aware(input, side),
    }
}

/// `(device, time) IN (SELECT device, max(time) … GROUP BY device)`: no row before the least of these times is wanted, which
/// scans can do something with.
fn not_before(input: &DFSchema, question: &Question, inner: &LogicalPlan) -> Result<Option<Expr>> {
    let Question::Any { values, op: Operator::Eq } = question else { return Ok(None) };
    for (value, output) in values.iter().zip(inner.schema().columns()) {
        let times = matches!(value, Expr::Column(_)) && matches!(value.get_type(input)?, DataType::Timestamp(..));
        if times && is_latest(inner, &output)? && has_fixed_rows(inner) {
            let least = format!("{MARK}least");
            let least = grouped(inner.clone(), vec![Kind::Min.call(Expr::Column(output)).alias(least)])?;
            return Ok(Some(value.clone().gt_eq(as_scalar_subquery(least))));
        }
    }
    Ok(None)
}

/// Whether an output column is `max` over groups.
fn is_latest(plan: &LogicalPlan, output: &Column) -> Result<bool> {
    let at = plan.schema().index_of_column(output)?;
    Ok(match plan {
        LogicalPlan::Projection(projection) => match projection.expr[at].clone().unalias() {
            Expr::Column(below) => is_latest(&projection.input, &below)?,
            _ => false,
        },
        LogicalPlan::SubqueryAlias(alias) => {
            let below = Column::from(alias.input.schema().qualified_field(at));
            is_latest(&alias.input, &below)?
        }
        LogicalPlan::Aggregate(aggregate) if !aggregate.group_expr.is_empty() => {
            let call = at.checked_sub(aggregate.group_expr.len()).and_then(|at| aggregate.aggr_expr.get(at));
            let call = call.cloned().map(Expr::unalias);
            matches!(call, Some(Expr::AggregateFunction(call)) if Kind::of(&call.func) == Kind::Max)
        }
        _ => false,
    })
}

/// The anti join that knows NULL takes its values as keys: an expression over the outer row, and a column of the inner one.
fn null_aware(input: &LogicalPlan, side: Side) -> Result<Option<LogicalPlan>> {
    let ([Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right })], []) =
        (&side.matches[..], &side.conditions[..])
    else {
        return Ok(None);
    };
    let own = |expr: &Expr, schema: &DFSchema| {
        let columns = expr.column_refs();
        !columns.is_empty() && columns.into_iter().all(|column| schema.has_column(column))
    };
    let keys = own(left, input.schema())
        && own(right, side.plan.schema())
        && can_hash(&left.get_type(input.schema())?)
        && can_hash(&right.get_type(side.plan.schema())?);
    if !keys {
        return Ok(None);
    }
    let on = vec![(left.as_ref().clone(), right.as_ref().clone())];
    let (left, right, equality) = (Arc::new(input.clone()), Arc::new(side.plan), NullEquality::NullEqualsNothing);
    let join = Join::try_new(left, right, on, None, JoinType::LeftAnti, JoinConstraint::On, equality, true)?;
    Ok(Some(LogicalPlan::Join(join.with_null_aware_value_keys(1))))
}

/// The outer rows with the answer for each. `truth`: NULL is as good as false. `None`: not this way.
pub fn mark(
    asking: &Asking,
    question: &Question,
    inner: &LogicalPlan,
    truth: bool,
) -> Result<Option<(LogicalPlan, Expr)>> {
    let Some(side) = Side::of(asking, question, inner)? else { return Ok(None) };
    if side.matches.is_empty() && side.conditions.is_empty() {
        return Ok(None);
    }
    let mark = Expr::Column(Column::new(Some(side.relation.clone()), "mark"));
    if truth || side.never_null {
        return Ok(Some((side.joined(asking, JoinType::LeftMark)?, mark)));
    }
    let (Question::Any { values, op: Operator::Eq }, []) = (question, &side.conditions[..]) else { return Ok(None) };
    let ([value], true) = (&values[..], has_fixed_rows(inner)) else { return Ok(None) };
    let (rows, known) = (format!("{MARK}rows"), format!("{MARK}known"));
    let output = Expr::Column(inner.schema().columns().swap_remove(0));
    let counts = vec![Kind::Count.call(lit(1_i64)).alias(&rows), Kind::Count.call(output).alias(&known)];
    let counted = grouped(inner.clone(), counts)?;
    let column = |name: &str| Expr::Column(Column::new_unqualified(name));
    // 0: no rows; 1: none of them NULL; 2: one of them NULL.
    let seen = when(column(&rows).eq(lit(0_i64)), lit(0_i32))
        .when(column(&known).eq(column(&rows)), lit(1_i32))
        .otherwise(lit(2_i32))?;
    let seen = as_scalar_subquery(projected(counted, vec![seen.alias(format!("{MARK}seen"))])?);
    let unknown = seen.clone().eq(lit(2_i32)).or(seen.gt(lit(0_i32)).and(value.clone().is_null()));
    let null = Expr::Literal(ScalarValue::Boolean(None), None);
    let answer = when(mark, lit(true)).when(unknown, null).otherwise(lit(false))?;
    Ok(Some((side.joined(asking, JoinType::LeftMark)?, answer)))
}
