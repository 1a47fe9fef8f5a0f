//! Sub-queries, and rows beside them, in forms that DataFusion's planner does not know.

use super::syntax::function;
use crate::functions::identity::CELL;
use crate::functions::subquery::ARRAY_OF_ROWS;
use proto::Error;
use sqlparser::ast::{BinaryOperator, Expr, FunctionArguments, SelectItem, SetExpr, TableFactor, Value, ValueWithSpan};
use std::ops::ControlFlow;
use syntax::walk::visit_expressions;

/// # Errors
/// None that a user could cause.
pub fn expression(expr: &mut Expr) -> Result<(), Error> {
    let taken = std::mem::replace(expr, Expr::Value(ValueWithSpan::from(Value::Null)));
    *expr = match taken {
        // `ARRAY(SELECT …)`
        Expr::Function(call) if matches!(call.args, FunctionArguments::Subquery(_)) => {
            let FunctionArguments::Subquery(rows) = call.args else { unreachable!("it was looked at") };
            let internal = |error: sqlparser::parser::ParserError| Error::internal(error.to_string());
            let mut parser =
                syntax::parser("SELECT array_agg(value) FROM (SELECT 1) AS rows (value)").map_err(internal)?;
            let mut collected = parser.parse_query().map_err(internal)?;
            if let SetExpr::Select(select) = collected.body.as_mut()
                && let TableFactor::Derived { subquery, .. } = &mut select.from[0].relation
            {
                *subquery = rows;
            }
            function(ARRAY_OF_ROWS, vec![Expr::Subquery(collected)])
        }
        // `(a, b) = ANY (SELECT …)` is IN, `(a, b) <> ALL (SELECT …)` is NOT IN.
        Expr::AnyOp { left, compare_op: BinaryOperator::Eq, right, is_some } => match *right {
            Expr::Subquery(subquery) if is_row(&left) => Expr::InSubquery { expr: left, subquery, negated: false },
            right => Expr::AnyOp { left, compare_op: BinaryOperator::Eq, right: Box::new(right), is_some },
        },
        Expr::AllOp { left, compare_op: BinaryOperator::NotEq, right } => match *right {
            Expr::Subquery(subquery) if is_row(&left) => Expr::InSubquery { expr: left, subquery, negated: true },
            right => Expr::AllOp { left, compare_op: BinaryOperator::NotEq, right: Box::new(right) },
        },
        other => other,
    };
    Ok(())
}

fn is_row(expr: &Expr) -> bool {
    matches!(expr, Expr::Tuple(_))
}

/// The planner wants the cells of a column of VALUES to be alike in what their fields tell beside the type. A call tells
/// nothing, where a column or a sub-query tells which column of which table it is.
pub fn values(body: &mut SetExpr) {
    let SetExpr::Values(values) = body else { return };
    if values.rows.len() < 2 {
        return;
    }
    for cell in values.rows.iter_mut().flat_map(|row| &mut row.content) {
        if reads_column(cell) {
            let value = std::mem::replace(cell, Expr::Value(ValueWithSpan::from(Value::Null)));
            *cell = function(CELL, vec![value]);
        }
    }
}

fn reads_column(cell: &Expr) -> bool {
    let found = visit_expressions(cell, |part| match part {
        Expr::Subquery(_) | Expr::CompoundIdentifier(_) => ControlFlow::Break(()),
        _ => ControlFlow::Continue(()),
    });
    found.is_break()
}

/// A column of the query around it that a LATERAL side hands on has the column's name.
pub fn table_factor(factor: &mut TableFactor) {
    let TableFactor::Derived { lateral: true, subquery, .. } = factor else { return };
    let SetExpr::Select(select) = subquery.body.as_mut() else { return };
    for item in &mut select.projection {
        let SelectItem::UnnamedExpr(expr) = item else { continue };
        let alias = match expr {
            Expr::Identifier(name) => name.clone(),
            Expr::CompoundIdentifier(parts) if !parts.is_empty() => parts[parts.len() - 1].clone(),
            _ => continue,
        };
        *item = SelectItem::ExprWithAlias { expr: expr.clone(), alias };
    }
}
