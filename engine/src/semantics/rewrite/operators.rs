//! Operators that DataFusion's planner would refuse over a `numeric` of any scale become calls, which `semantics::operators`
//! plans.

use super::syntax::function;
use crate::functions::planned;
use sqlparser::ast::{Expr, OrderBy, OrderByKind, OrderBySort, Query, UnaryOperator, Value, ValueWithSpan};

pub fn expression(expr: &mut Expr) {
    let take = |expr: &mut Box<Expr>| std::mem::replace(expr.as_mut(), Expr::value(Value::Null));
    match expr {
        Expr::IsDistinctFrom(left, right) => *expr = distinct(take(left), take(right)),
        Expr::IsNotDistinctFrom(left, right) => *expr = not_distinct(take(left), take(right)),
        Expr::UnaryOp { op: UnaryOperator::Plus, expr: inner } => *expr = function(planned::PLUS, vec![take(inner)]),
        // A literal has its sign itself.
        Expr::UnaryOp { op: UnaryOperator::Minus, expr: inner }
            if !matches!(**inner, Expr::Value(ValueWithSpan { value: Value::Number(..), .. })) =>
        {
            *expr = function(planned::MINUS, vec![take(inner)]);
        }
        _ => {}
    }
}

pub fn distinct(left: Expr, right: Expr) -> Expr {
    function(planned::DISTINCT, vec![left, right])
}

pub fn not_distinct(left: Expr, right: Expr) -> Expr {
    function(planned::NOT_DISTINCT, vec![left, right])
}

/// `ORDER BY x USING <` is ascending.
pub fn sorted(query: &mut Query) {
    let Some(OrderBy { kind: OrderByKind::Expressions(keys), .. }) = &mut query.order_by else { return };
    for key in keys {
        let by = match &key.options.sort {
            Some(OrderBySort::Using(operator)) => operator.to_string(),
            _ => continue,
        };
        match by.rsplit('.').next() {
            Some("<") => key.options.sort = Some(OrderBySort::Asc),
            Some(">") => key.options.sort = Some(OrderBySort::Desc),
            _ => {}
        }
    }
}
