//! `x BETWEEN SYMMETRIC a AND b`, whose bounds come in either order.

use sqlparser::ast::{BinaryOperator, Expr, UnaryOperator, Value};
use std::mem;

/// Spells out both orders where `tokens` has marked the lower bound.
pub fn rewrite(expr: &mut Expr) {
    let Expr::Between { expr: value, negated, low, high } = expr else { return };
    let mut first = low.as_mut();
    while let Expr::BinaryOp { left, .. } = first {
        first = left;
    }
    let Expr::UnaryOp { op: UnaryOperator::PGPrefixFactorial, expr: unmarked } = first else { return };
    *first = mem::replace(unmarked.as_mut(), Expr::value(Value::Null));
    let between = |low: &Expr, high: &Expr| Expr::Between {
        expr: value.clone(),
        negated: false,
        low: Box::new(low.clone()),
        high: Box::new(high.clone()),
    };
    let (left, right) = (Box::new(between(low, high)), Box::new(between(high, low)));
    let either = Expr::Nested(Box::new(Expr::BinaryOp { left, op: BinaryOperator::Or, right }));
    *expr = if *negated { Expr::UnaryOp { op: UnaryOperator::Not, expr: Box::new(either) } } else { either };
}
