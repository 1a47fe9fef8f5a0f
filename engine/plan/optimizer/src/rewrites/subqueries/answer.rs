//! EXISTS and ANY as one value: a plan of one row that says true, false or NULL as SQL does.
//!
//! `x = ANY (S)` is true when one comparison is, else NULL when one is NULL, else false; over no rows it is false. That comes
//! out of counts and `bool_or`, which data nodes can add up. `x = ALL (S)` is `NOT (x <> ANY (S))`.

use crate::rewrites::subqueries::columns::MARK;
use crate::rewrites::subqueries::outer::used;
use aggregates::{Kind, Property};
use datafusion::common::{Column, DFSchema, Result, ScalarValue};
use datafusion::logical_expr::{Aggregate, Expr, Limit, LogicalPlan, Operator, binary_expr, lit, when};
use functions::effects::{Rewrite, may};
use semantics::plans::projected;
use std::sync::Arc;

/// What is asked of a sub-query's rows.
#[derive(Debug, Clone)]
pub enum Question {
    /// Is there one?
    Exists,
    /// Is there one that is such, column by column?
    Any { values: Vec<Expr>, op: Operator },
}

impl Question {
    /// Whether the answer is the same for all rows of `outer`.
    pub fn is_asked_once(&self, inner: &LogicalPlan, outer: &DFSchema) -> Result<bool> {
        let constant = |value: &Expr| value.column_refs().is_empty() && may(Rewrite::Drop, value, outer);
        let same = match self {
            Question::Exists => true,
            Question::Any { values, .. } => values.iter().all(constant),
        };
        Ok(same && used(inner, outer)?.is_empty())
    }

    /// The answer as a plan. Values are spelled as an inner plan spells them.
    ///
    /// # Errors
    /// When the values cannot be compared with the columns.
    pub fn answered(self, inner: LogicalPlan) -> Result<LogicalPlan> {
        let Question::Any { values, op } = self else {
            let (skip, fetch) = (None, Some(Box::new(lit(1_i64))));
            let one = LogicalPlan::Limit(Limit { skip, fetch, input: Arc::new(inner) });
            let counted = grouped(one, vec![Kind::Count.call(lit(1_i64)).alias(name("rows"))])?;
            return projected(counted, vec![column("rows").gt(lit(0_i64)).alias(name("answer"))]);
        };
        let hit = hit(values, op, inner.schema());
        let compared = projected(inner, vec![hit.alias(name("hit"))])?;
        let aggregates = vec![
            Kind::BoolOr.call(column("hit")).alias(name("any")),
            Kind::Count.call(lit(1_i64)).alias(name("rows")),
            Kind::Count.call(column("hit")).alias(name("known")),
        ];
        let counted = grouped(compared, aggregates)?;
        let answer = when(column("any").is_true(), lit(true))
            .when(column("known").lt(column("rows")), Expr::Literal(ScalarValue::Boolean(None), None))
            .otherwise(lit(false))?;
        projected(counted, vec![answer.alias(name("answer"))])
    }
}

/// Whether an inner row is such.
fn hit(values: Vec<Expr>, op: Operator, inner: &DFSchema) -> Expr {
    let columns = inner.columns().into_iter().map(Expr::Column);
    let parts = values.into_iter().zip(columns).map(|(value, column)| binary_expr(value, op, column));
    parts.reduce(Expr::and).unwrap_or_else(|| lit(true))
}

fn name(of: &str) -> String {
    format!("{MARK}{of}")
}

fn column(of: &str) -> Expr {
    Expr::Column(Column::new_unqualified(name(of)))
}

/// What a common aggregate is over no rows, where the inner `None` is NULL. Other aggregates have to be asked.
pub fn over_no_rows(call: &Expr) -> Option<Option<Expr>> {
    let Expr::AggregateFunction(call) = call.clone().unalias() else { return None };
    match Kind::of(&call.func) {
        Kind::Count => Some(Some(lit(0_i64))),
        kind => kind.has(Property::NullIfEmpty).then_some(None),
    }
}

/// Aggregates over all rows.
pub fn grouped(plan: LogicalPlan, aggregates: Vec<Expr>) -> Result<LogicalPlan> {
    Ok(LogicalPlan::Aggregate(Aggregate::try_new(Arc::new(plan), Vec::new(), aggregates)?))
}
