//! The numerics in a column of VALUES. DataFusion would bring them to one scale, with zeros that nobody wrote; cast to
//! `numeric`, each keeps its own.

use super::syntax::{cast, take};
use crate::functions::planned;
use sqlparser::ast::{
    BinaryOperator, DataType, DateTimeField, ExactNumberInfo, Expr, FunctionArg, FunctionArgExpr, FunctionArguments,
    SetExpr, UnaryOperator, Value, ValueWithSpan, Values,
};

/// `digits` as PostgreSQL's `numeric` reads them.
pub fn numeric(digits: &str) -> Expr {
    as_numeric(Expr::Value(ValueWithSpan::from(Value::SingleQuotedString(digits.to_owned()))))
}

fn as_numeric(expr: Expr) -> Expr {
    cast(expr, DataType::Numeric(ExactNumberInfo::None))
}

/// What an expression without columns is, as far as its text tells.
#[derive(Clone, Copy, PartialEq)]
enum Kind {
    /// NULL or a quoted literal: what the others are.
    Untyped,
    Integer,
    /// A literal with so many digits after the point.
    Decimal(usize),
    Numeric,
    /// Beside it, all are `double precision`.
    Float,
    Other,
}

pub fn values(body: &mut SetExpr) {
    let SetExpr::Values(Values { rows, .. }) = body else { return };
    if rows.len() < 2 {
        return;
    }
    for column in 0..rows.first().map_or(0, |row| row.content.len()) {
        let kinds = rows.iter().map(|row| row.content.get(column).map_or(Kind::Other, kind)).collect::<Vec<_>>();
        if kinds.contains(&Kind::Float) && !kinds.contains(&Kind::Other) {
            for cell in rows.iter_mut().filter_map(|row| row.content.get_mut(column)) {
                *cell = cast(take(cell), DataType::DoublePrecision);
            }
            continue;
        }
        let has_numeric = kinds.iter().any(|kind| matches!(kind, Kind::Decimal(_) | Kind::Numeric));
        let is_even = matches!(kinds[0], Kind::Decimal(_)) && kinds.iter().all(|kind| *kind == kinds[0]);
        if !has_numeric || is_even || kinds.contains(&Kind::Other) {
            continue;
        }
        for cell in rows.iter_mut().filter_map(|row| row.content.get_mut(column)) {
            *cell = as_numeric(take(cell));
        }
    }
}

fn kind(expr: &Expr) -> Kind {
    match expr {
        Expr::Value(ValueWithSpan { value, .. }) => match value {
            Value::Null | Value::SingleQuotedString(_) => Kind::Untyped,
            Value::Number(digits, _) => match digits.split_once('.') {
                Some((_, fraction)) => Kind::Decimal(fraction.len()),
                None if digits.parse::<i64>().is_ok() => Kind::Integer,
                None => Kind::Numeric,
            },
            _ => Kind::Other,
        },
        Expr::Nested(inner) => kind(inner),
        Expr::UnaryOp { op: UnaryOperator::Minus | UnaryOperator::Plus, expr } => kind(expr),
        // A small whole number, marked.
        Expr::Extract { field: DateTimeField::Custom(mark), .. } if mark.value == super::INTEGER_LITERAL => {
            Kind::Integer
        }
        Expr::Cast { data_type, .. } => match data_type {
            DataType::Numeric(_) | DataType::Decimal(_) | DataType::Dec(_) => Kind::Numeric,
            DataType::Double(_) | DataType::DoublePrecision | DataType::Float(_) | DataType::Float8 => Kind::Float,
            DataType::Int(_) | DataType::Integer(_) | DataType::BigInt(_) | DataType::SmallInt(_) => Kind::Integer,
            _ => Kind::Other,
        },
        Expr::BinaryOp { left, op, right } => match op {
            BinaryOperator::Plus
            | BinaryOperator::Minus
            | BinaryOperator::Multiply
            | BinaryOperator::Divide
            | BinaryOperator::Modulo => both(kind(left), kind(right)),
            BinaryOperator::PGExp => of_numeric(both(kind(left), kind(right))),
            _ => Kind::Other,
        },
        Expr::Function(function) if function.over.is_none() => {
            let FunctionArguments::List(list) = &function.args else { return Kind::Other };
            let kinds = list.args.iter().map(|arg| match arg {
                FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) => kind(expr),
                _ => Kind::Other,
            });
            let all = kinds.reduce(both).unwrap_or(Kind::Other);
            match function.name.to_string().to_ascii_lowercase().as_str() {
                planned::MINUS | planned::PLUS | "abs" | "coalesce" | "greatest" | "least" | "mod" | "nullif" => all,
                "ceil" | "ceiling" | "div" | "exp" | "floor" | "ln" | "log" | "log10" | "pow" | "power" | "round"
                | "sign" | "sqrt" | "trim_scale" | "trunc" => of_numeric(all),
                _ => Kind::Other,
            }
        }
        _ => Kind::Other,
    }
}

fn both(left: Kind, right: Kind) -> Kind {
    match (left, right) {
        (Kind::Other, _) | (_, Kind::Other) => Kind::Other,
        (Kind::Untyped, other) | (other, Kind::Untyped) => other,
        (Kind::Integer, Kind::Integer) => Kind::Integer,
        (Kind::Float, _) | (_, Kind::Float) => Kind::Float,
        _ => Kind::Numeric,
    }
}

/// Of integers these are `double precision`.
fn of_numeric(kind: Kind) -> Kind {
    match kind {
        Kind::Decimal(_) | Kind::Numeric => Kind::Numeric,
        _ => Kind::Other,
    }
}
