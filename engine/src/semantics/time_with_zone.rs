//! Operators and functions of `time with time zone`.

use super::arithmetic::{divide, minus, modulo};
use super::comparison::{own_text, read_as};
use super::operands::{Pair, Planned};
use crate::PgType;
use crate::functions::call;
use crate::functions::types::{Class, NUMERIC, class};
use arrow::datatypes::DataType;
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::logical_expr::expr_fn::cast;
use datafusion::logical_expr::{Expr, ExprSchemable, lit};
use sqlparser::ast::BinaryOperator;

fn is_one(expr: &Expr, schema: &DFSchema) -> bool {
    own_text(expr, schema) == Some(PgType::Timetz)
}

/// `None`: it is no arithmetic that the type has.
pub(super) fn plan(op: &BinaryOperator, pair: &Pair, schema: &DFSchema) -> Option<Expr> {
    let (time, other, other_type) = match (op, pair.classes()) {
        (BinaryOperator::Plus | BinaryOperator::Minus, (Class::Text, _)) => (&pair.left, &pair.right, &pair.right_type),
        (BinaryOperator::Plus, (_, Class::Text)) => (&pair.right, &pair.left, &pair.left_type),
        _ => return None,
    };
    let interval = || read_as(other.clone(), &PgType::Interval);
    let (function, other) = match (op, class(other_type)) {
        _ if !is_one(time, schema) => return None,
        (BinaryOperator::Plus, Class::Date) => ("timetz_on_day", other.clone()),
        (BinaryOperator::Plus, Class::Interval | Class::Unknown) => ("timetz_plus", interval()),
        (_, Class::Interval | Class::Unknown) => ("timetz_plus", call("interval_neg", vec![interval()])),
        _ => return None,
    };
    Some(call(function, vec![time.clone(), other]))
}

/// What takes the place of a call with such a time; `None` for other calls.
pub(super) fn called(function: &str, args: &[Expr], schema: &DFSchema) -> Result<Option<Expr>> {
    let ("timezone" | "extract" | "date_part", [first, time]) = (function, args) else { return Ok(None) };
    if function == "timezone" && class(&time.get_type(schema)?) == Class::Time {
        return Ok(Some(call("timetz_in_zone", vec![first.clone(), call("timetz_of", vec![time.clone()])])));
    }
    if !is_one(time, schema) {
        return Ok(None);
    }
    if function == "timezone" {
        return Ok(Some(call("timetz_in_zone", args.to_vec())));
    }
    let Expr::Literal(ScalarValue::Utf8(Some(unit)), _) = first else { return Ok(None) };
    let apply = |operator: fn(Pair) -> Result<Planned>, left: Expr, right: Expr| {
        let (left_type, right_type) = (left.get_type(schema)?, right.get_type(schema)?);
        Ok::<_, datafusion::error::DataFusionError>(match operator(Pair { left, right, left_type, right_type })? {
            Planned::Expr(expr) => expr,
            Planned::AsBefore(_) => unreachable!("numbers have all arithmetic"),
        })
    };
    let (east, local) = (
        call("timetz_east", vec![time.clone()]),
        call(function, vec![first.clone(), read_as(time.clone(), &PgType::Time)]),
    );
    let whole = match unit.to_ascii_lowercase().as_str() {
        "timezone" => east,
        "timezone_h" | "timezone_hour" => apply(divide, east, lit(3600_i64))?,
        "timezone_m" | "timezone_minute" => apply(modulo, apply(divide, east, lit(60_i64))?, lit(60_i64))?,
        "epoch" => return apply(minus, local, east).map(Some),
        _ => return Ok(Some(local)),
    };
    Ok(Some(cast(whole, if function == "extract" { NUMERIC } else { DataType::Float64 })))
}
