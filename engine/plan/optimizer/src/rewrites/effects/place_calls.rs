//! Moves calls of the session and of sequences to where they are made as often as they should be.
//! ```text
//! SELECT … WHERE time > cutoff();  VALUES (nextval('s'))
//! Filter time > cutoff()   =>   Filter time > (SELECT cutoff())
//! Values (nextval('s'))         Projection nextval('s') over Values
//! ```
//! It is valid when the call in a condition is stable, reads no row, and has no guard such as CASE or OR. Calls in VALUES always move.

use arrow::datatypes::{DataType, Field};
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNodeRecursion};
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::logical_expr::{
    Case, Expr, LogicalPlan, LogicalPlanBuilder, Operator, Projection, Values, Volatility, ident, lit, scalar_subquery,
};
use functions::internal::column_type::typed_like;
use functions::{ScalarKind, ScalarProperty};
use semantics::host::{HostFunction, calls_session, is_called};
use semantics::plans::{PlanWalk, TreeWalk, any_expr, any_node, has_part};
use std::collections::HashMap;
use std::sync::Arc;

/// It comes before sub-queries are lifted.
pub fn place_calls(plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
    if !has_call(&plan, needs_turn) {
        return Ok(plan);
    }
    let placed = plan.change_nested_up(&mut |node| match node {
        LogicalPlan::Filter(_) => node.change_expressions(&mut hoisted),
        LogicalPlan::Values(values) if values.values.iter().flatten().any(needs_turn) => {
            computed_by_row(values).map(Transformed::yes)
        }
        node => Ok(Transformed::no(node)),
    });
    placed.data()
}

pub(super) fn uses_sequence(expr: &Expr) -> bool {
    has_part(expr, |part| ScalarKind::called_by(part).has(ScalarProperty::UsesSequence))
}

/// Whether it must not be computed while the statement is planned.
fn needs_turn(expr: &Expr) -> bool {
    uses_sequence(expr) || calls_session(expr)
}

pub(super) fn has_call(plan: &LogicalPlan, is_one: fn(&Expr) -> bool) -> bool {
    any_node(plan, |node| any_expr(node, is_one))
}

/// The condition with a sub-query for each stable call that reads no row, unless the call may not be needed.
fn hoisted(condition: Expr) -> Result<Transformed<Expr>> {
    condition.transform_down(|part| {
        let is_conditional = match &part {
            Expr::Case(_) => true,
            Expr::BinaryExpr(binary) => binary.op == Operator::Or,
            Expr::ScalarFunction(call) => call.func.short_circuits(),
            _ => false,
        };
        if is_conditional {
            return Ok(Transformed::new(part, false, TreeNodeRecursion::Jump));
        }
        if !HostFunction::called_by(&part).is_some_and(HostFunction::needs_session) || part.exists(varies)? {
            return Ok(Transformed::no(part));
        }
        let once = LogicalPlanBuilder::empty(true).project([part])?.build()?;
        Ok(Transformed::new(scalar_subquery(Arc::new(once)), true, TreeNodeRecursion::Jump))
    })
}

/// Whether this part of an expression may differ from row to row.
fn varies(part: &Expr) -> Result<bool> {
    Ok(match part {
        Expr::ScalarFunction(call) => match HostFunction::of(&call.func) {
            Some(function) => function.has_effects(),
            None => call.func.signature().volatility == Volatility::Volatile,
        },
        Expr::Literal(..) | Expr::Placeholder(_) | Expr::Cast(_) | Expr::BinaryExpr(_) | Expr::Negative(_) => false,
        _ => true,
    })
}

/// DataFusion computes VALUES while it plans, column by column. So a projection computes the cells that call the host or use
/// sequences. Each row tells by a number which one it wants. Equal cells share a call, so the DEFAULTs of a serial column take only one.
fn computed_by_row(values: Values) -> Result<LogicalPlan> {
    let Values { schema, values: mut rows } = values;
    let mut fields: Vec<_> = schema.fields().iter().map(|field| field.as_ref().clone().with_nullable(true)).collect();
    let mut exprs = Vec::with_capacity(fields.len());
    let is_moved = |cell: &Expr| uses_sequence(cell) || is_called(cell);
    for (position, field) in schema.fields().iter().enumerate() {
        let mut cells = vec![ident(field.name())];
        if !rows.iter().any(|row| is_moved(&row[position])) {
            exprs.append(&mut cells);
            continue;
        }
        let null = Expr::Literal(ScalarValue::try_from(field.data_type())?, None);
        for row in &mut rows {
            let cell = is_moved(&row[position]).then(|| std::mem::replace(&mut row[position], null.clone()));
            let is_computed = cell.is_some();
            cells.extend(cell.filter(|cell| cells.last() != Some(cell)));
            row.push(lit(if is_computed { cells.len() as u64 - 1 } else { 0 }));
        }
        let number = format!("\u{2063}cell{position}");
        exprs.push(typed_like(chosen(&ident(&number), &cells), field).alias(field.name()));
        fields.push(Field::new(number, DataType::UInt64, false));
    }
    let schema = Arc::new(DFSchema::from_unqualified_fields(fields.into(), HashMap::new())?);
    let numbered = LogicalPlan::Values(Values { schema, values: rows });
    Projection::try_new(exprs, Arc::new(numbered)).map(LogicalPlan::Projection)
}

/// The cell at the position `number`. CASE tries its branches one by one, so there are two levels of them.
fn chosen(number: &Expr, cells: &[Expr]) -> Expr {
    let case = |operand: Expr, results: Vec<Expr>| {
        let branches = (0_u64..).zip(results).map(|(at, result)| (Box::new(lit(at)), Box::new(result)));
        Expr::Case(Case::new(Some(Box::new(operand)), branches.collect(), None))
    };
    let width = cells.len().isqrt() + 1;
    let groups = cells.chunks(width).map(|group| case(number.clone() % lit(width as u64), group.to_vec()));
    case(number.clone() / lit(width as u64), groups.collect())
}
