//! Number literals. DataFusion reads every whole number as `bigint`; PostgreSQL takes `integer` where it fits, and the
//! difference shows in the type of every expression above. DataFusion has no hook for literals, but one for EXTRACT, which
//! is free (real EXTRACTs have become function calls): a small whole number travels as `EXTRACT(int4_literal FROM 5)` and
//! `operators` makes it a literal again.

use super::decimals::numeric;
use sqlparser::ast::{
    CastKind, DataType, DateTimeField, Distinct, ExactNumberInfo, Expr, ExtractSyntax, Function, GroupByExpr, Ident,
    Interval, LimitClause, OrderByKind, Query, Select, UnaryOperator, Value, ValueWithSpan, WindowFrameBound,
    WindowType,
};

/// The field name that marks an integer literal.
pub const MARK: &str = "int4_literal";

/// Without its sign.
const LEAST_INTEGER: &str = "2147483648";

/// Digits that a decimal can hold for sure; a point may be among them.
const DIGITS_MAX: usize = 38;

/// Marks a whole number, negative or not, and makes a `numeric` of what DataFusion could not hold or would take for a float.
pub fn expression(expr: &mut Expr) {
    match expr {
        Expr::Value(ValueWithSpan { value: Value::Number(digits, _), .. }) => {
            if digits.parse::<i32>().is_ok() {
                mark(expr);
            } else if digits.parse::<i64>().is_err() && digits.parse::<u64>().is_ok() {
                *expr = whole_numeric(digits);
            } else if digits.contains(['e', 'E']) || digits.len() > DIGITS_MAX {
                *expr = numeric(digits);
            }
        }
        Expr::UnaryOp { op: UnaryOperator::Minus, expr: inner } if is_marked(inner) => {
            unmark(inner);
            // `- -1` is 1 again: a marked number has one sign at most.
            if let Expr::UnaryOp { op: UnaryOperator::Minus, expr: number } = inner.as_mut() {
                *expr = std::mem::replace(number, Expr::Value(ValueWithSpan::from(Value::Null)));
            }
            mark(expr);
        }
        // -2147483648 is an integer, although it is not without the sign; without both signs it is none again.
        Expr::UnaryOp { op: UnaryOperator::Minus, expr: inner } if is_digits(inner, LEAST_INTEGER) => mark(expr),
        Expr::UnaryOp { op: UnaryOperator::Minus, expr: inner } if is_least_integer(inner) => {
            *expr = Expr::Value(ValueWithSpan::from(Value::Number(LEAST_INTEGER.to_owned(), false)));
        }
        // -9223372036854775808 is a bigint, although it is not without the sign.
        Expr::UnaryOp { op: UnaryOperator::Minus, expr: inner } => {
            if let Expr::Cast { expr: number, data_type: DataType::Numeric(_), .. } = inner.as_mut()
                && let Expr::Value(ValueWithSpan { value: Value::SingleQuotedString(digits), .. }) = number.as_ref()
                && digits == "9223372036854775808"
            {
                **inner = Expr::Value(ValueWithSpan::from(Value::Number(digits.clone(), false)));
            }
        }
        Expr::Function(function) => frames(function),
        _ => {}
    }
}

/// Places where a bare number is a position or a count and not a value.
pub fn query(query: &mut Query) {
    if let Some(order_by) = &mut query.order_by
        && let OrderByKind::Expressions(items) = &mut order_by.kind
    {
        items.iter_mut().for_each(|item| unmark(&mut item.expr));
    }
    match &mut query.limit_clause {
        Some(LimitClause::LimitOffset { limit, offset, .. }) => {
            limit.iter_mut().for_each(unmark);
            offset.iter_mut().for_each(|offset| unmark(&mut offset.value));
        }
        Some(LimitClause::OffsetCommaLimit { offset, limit }) => {
            unmark(offset);
            unmark(limit);
        }
        None => {}
    }
    if let Some(fetch) = &mut query.fetch {
        fetch.quantity.iter_mut().for_each(unmark);
    }
}

/// As [`query`], for what belongs to a SELECT.
pub fn select(select: &mut Select) {
    if let GroupByExpr::Expressions(items, _) = &mut select.group_by {
        items.iter_mut().for_each(unmark);
    }
    if let Some(Distinct::On(items)) = &mut select.distinct {
        items.iter_mut().for_each(unmark);
    }
}

fn frames(function: &mut Function) {
    let Some(WindowType::WindowSpec(window)) = &mut function.over else { return };
    let Some(frame) = &mut window.window_frame else { return };
    for bound in std::iter::once(&mut frame.start_bound).chain(&mut frame.end_bound) {
        if let WindowFrameBound::Preceding(Some(expr)) | WindowFrameBound::Following(Some(expr)) = bound {
            unmark(expr);
            interval_bound(expr);
        }
    }
}

/// A bound that became a cast is INTERVAL syntax again, the only form that the planner reads here.
fn interval_bound(bound: &mut Expr) {
    if let Expr::Cast { expr: text, data_type: DataType::Interval { .. }, .. } = bound {
        *bound = Expr::Interval(Interval {
            value: std::mem::replace(text, Box::new(Expr::Value(ValueWithSpan::from(Value::Null)))),
            leading_field: None,
            leading_precision: None,
            last_field: None,
            fractional_seconds_precision: None,
        });
    }
}

/// The value of a marked literal, if it is not below zero.
pub fn small_number(expr: &Expr) -> Option<i32> {
    let Expr::Extract { expr: number, .. } = expr else { return None };
    match number.as_ref() {
        Expr::Value(ValueWithSpan { value: Value::Number(digits, _), .. }) if is_marked(expr) => digits.parse().ok(),
        _ => None,
    }
}

fn is_digits(expr: &Expr, wanted: &str) -> bool {
    matches!(expr, Expr::Value(ValueWithSpan { value: Value::Number(digits, _), .. }) if digits == wanted)
}

fn is_least_integer(expr: &Expr) -> bool {
    match expr {
        Expr::Nested(inner) => is_least_integer(inner),
        Expr::Extract { expr: number, .. } if is_marked(expr) => match number.as_ref() {
            Expr::UnaryOp { expr: digits, .. } => is_digits(digits, LEAST_INTEGER),
            _ => false,
        },
        _ => false,
    }
}

fn is_marked(expr: &Expr) -> bool {
    matches!(expr, Expr::Extract { field: DateTimeField::Custom(name), .. } if name.value == MARK)
}

/// The value of a whole number, marked or not.
pub fn whole(expr: &Expr) -> Option<u64> {
    match expr {
        Expr::Extract { expr: number, .. } if is_marked(expr) => whole(number),
        Expr::Value(ValueWithSpan { value: Value::Number(digits, _), .. }) => digits.parse().ok(),
        _ => None,
    }
}

fn mark(expr: &mut Expr) {
    let number = std::mem::replace(expr, Expr::Value(ValueWithSpan::from(Value::Null)));
    let field = DateTimeField::Custom(Ident::new(MARK));
    *expr = Expr::Extract { field, syntax: ExtractSyntax::From, expr: Box::new(number) };
}

fn unmark(expr: &mut Expr) {
    if is_marked(expr)
        && let Expr::Extract { expr: number, .. } = expr
    {
        *expr = std::mem::replace(number, Expr::Value(ValueWithSpan::from(Value::Null)));
    }
}

/// Beyond `bigint`, where DataFusion would still find an unsigned integer.
fn whole_numeric(digits: &str) -> Expr {
    Expr::Cast {
        kind: CastKind::Cast,
        expr: Box::new(Expr::Value(ValueWithSpan::from(Value::SingleQuotedString(digits.to_owned())))),
        data_type: DataType::Numeric(ExactNumberInfo::PrecisionAndScale(digits.len() as u64, 0)),
        format: None,
    }
}
