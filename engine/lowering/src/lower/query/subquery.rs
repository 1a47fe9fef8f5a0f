//! Sub-queries within expressions, in the forms that the analyzer's first rule takes out again (`subqueries`). That rule
//! compares as Arrow does, so both sides of IN, ANY and ALL are made comparable here.

use super::{aggregates, clauses};
use crate::lower::casts::common_type;
use crate::lower::context::{Context, Input};
use crate::lower::expression::scalar;
use crate::lower::names::numbered_name;
use crate::lower::value::Value;
use crate::lower::{conditions, nodes};
use ::aggregates::Kind;
use datafusion::common::{Result, TableReference};
use datafusion::functions::core::expr_fn::r#struct;
use datafusion::logical_expr::expr::{Exists, InSubquery, SetComparison, SetQuantifier};
use datafusion::logical_expr::{Aggregate, Expr, LogicalPlan};
use functions::effects::Rewrite;
use functions::internal::subquery::ARRAY_OF_ROWS;
use functions::{call, raise};
use proto::Error;
use semantics::plans::effects::plan_may;
use semantics::plans::projected;
use std::sync::Arc;
use tree::signatures::{Argument, CallForm, resolve_function};
use tree::{Comparison, SubqueryKind};

pub(crate) fn value(subquery: &tree::Subquery, context: &Context) -> Result<Value> {
    let mut plan = clauses::query(&subquery.query, context.inside())?;
    if let Some(first) = subquery.query.columns.first()
        && !matches!(subquery.kind, SubqueryKind::Exists)
        && !plan_may(Rewrite::Drop, &plan)
    {
        // DataFusion runs equal sub-queries only once.
        plan = nodes::qualified(plan, TableReference::bare(numbered_name("subquery", first.id.0 as usize)))?;
    }
    let expr = match &subquery.kind {
        SubqueryKind::Scalar => Expr::ScalarSubquery(nodes::subquery(plan)),
        SubqueryKind::Exists => Expr::Exists(Exists::new(nodes::subquery(plan), false)),
        SubqueryKind::Array => {
            let array = collected(plan, &subquery.query.columns[0], context)?;
            call(ARRAY_OF_ROWS, vec![Expr::ScalarSubquery(nodes::subquery(array))])
        }
        SubqueryKind::Quantified { values, op, all } => quantified(values, *op, *all, plan, context)?,
    };
    Value::new(expr, context.schema())
}

/// `array_agg` of the one column. The analyzer keeps the order that it sees (`semantics::plans::in_order`).
fn collected(plan: LogicalPlan, column: &tree::Column, context: &Context) -> Result<LogicalPlan> {
    let resolved =
        resolve_function(Kind::ArrayAgg.name(), &[Argument { name: None, ty: &column.ty }], CallForm::default());
    let resolved = resolved.map_err(|_| {
        raise(
            Error::unsupported(format!("ARRAY(SELECT …) of type {}", column.ty))
                .hint("Collect the values with jsonb_agg, or cast them to text."),
        )
    })?;
    let aggregate = tree::Aggregate {
        function: resolved.function.into(),
        args: vec![column.read()],
        distinct: false,
        order_by: Vec::new(),
        filter: None,
        ignore_nulls: false,
    };
    let (around, rows) = (context.inside(), Input::new(plan, [column]));
    let lowered = aggregates::aggregate(&aggregate, &resolved.result, &around.over(&rows))?;
    let grouped = Aggregate::try_new(Arc::new(rows.plan), Vec::new(), vec![lowered.call])?;
    let row = Input::new(LogicalPlan::Aggregate(grouped), []);
    let array = (lowered.finish)(nodes::values_of(&row.plan).swap_remove(0), &around.over(&row))?;
    projected(row.plan, vec![array.expr.alias("array")])
}

fn quantified(values: &[tree::Expr], op: Comparison, all: bool, plan: LogicalPlan, context: &Context) -> Result<Expr> {
    let ordered = !matches!(op, Comparison::Eq | Comparison::NotEq);
    let (mut outer, mut inner) = (Vec::new(), Vec::new());
    for (value, column) in values.iter().zip(nodes::values_of(&plan)) {
        let mut pair = common_type::comparable(vec![scalar::expression(value, context)?, column], &value.ty, ordered)?;
        outer.push(pair.swap_remove(0).expr);
        inner.push(pair.swap_remove(0).expr);
    }
    let rows = nodes::subquery(nodes::replaced(plan, inner)?);
    let value = Box::new(if outer.len() == 1 { outer.swap_remove(0) } else { r#struct(outer) });
    if let (Comparison::Eq, false) | (Comparison::NotEq, true) = (op, all) {
        return Ok(Expr::InSubquery(InSubquery::new(value, rows, all)));
    }
    let quantifier = if all { SetQuantifier::All } else { SetQuantifier::Any };
    Ok(Expr::SetComparison(SetComparison::new(value, rows, conditions::operator(op), quantifier)))
}
