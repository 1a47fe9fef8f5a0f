//! `'2024-01-02 07:00'` in a default or a constraint is read once, in the zone and the date style of whoever defines it, and kept
//! in a form that means the same to everybody.

use super::columns::column_type;
use super::object_name;
use crate::sql::session::parse::fold;
use crate::sql::session::write::parsed_expr;
use datafusion::scalar::ScalarValue;
use engine::functions::scalar_value::parse_scalar;
use engine::{ColumnSource, PgType, TableDef};
use proto::{Error, Result};
use sqlparser::ast::{
    BinaryOperator as Op, DataType, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, Ident, Value,
};
use std::ops::ControlFlow;
use syntax::print;
use syntax::walk::visit_expressions_mut;
use types::{Formatter, TimeContext};

/// Functions whose arguments and result have one type.
const UNIFORM: &[&str] = &["coalesce", "greatest", "least", "nullif"];

/// Functions that return the current time as a `timestamptz`.
const CLOCKS: &[&str] =
    &["now", "current_timestamp", "transaction_timestamp", "statement_timestamp", "clock_timestamp"];

/// Of the value of a column of this type.
pub fn bind_value(value: &mut Expr, ty: &PgType, context: &TimeContext) {
    bind_text(value, ty, context);
    bind(value, None, context);
}

/// Binds the expressions of the table's generated columns.
///
/// # Errors
/// For a stored expression that does not parse.
pub fn bind_generated(table: &mut TableDef, context: &TimeContext) -> Result<()> {
    let known = table.clone();
    for column in &mut table.columns {
        let ColumnSource::Computed(text) = &mut column.source else { continue };
        let mut expression = parsed_expr(text)?;
        bind_text(&mut expression, &column.ty, context);
        bind(&mut expression, Some(&known), context);
        *text = print(&expression);
    }
    Ok(())
}

/// Texts that are cast to a date or a timestamp, or take that type from an expression beside them.
pub fn bind(expr: &mut Expr, table: Option<&TableDef>, context: &TimeContext) {
    let _ = visit_expressions_mut(expr, |part| {
        match part {
            Expr::Cast { expr, data_type, .. } => bind_text(expr, &named(data_type), context),
            Expr::TypedString(typed) => bind_literal(&mut typed.value.value, &named(&typed.data_type), context),
            Expr::BinaryOp {
                left,
                op: Op::Eq | Op::NotEq | Op::Lt | Op::LtEq | Op::Gt | Op::GtEq | Op::Minus,
                right,
            }
            | Expr::IsDistinctFrom(left, right)
            | Expr::IsNotDistinctFrom(left, right) => {
                bind_text(right, &type_of(left, table), context);
                bind_text(left, &type_of(right, table), context);
            }
            Expr::AnyOp { left, right, .. } | Expr::AllOp { left, right, .. } => {
                bind_text(right, &PgType::Array(Box::new(type_of(left, table))), context);
            }
            Expr::Between { expr, low, high, .. } => {
                let ty = type_of(expr, table);
                [low, high].into_iter().for_each(|bound| bind_text(bound, &ty, context));
            }
            Expr::InList { expr, list, .. } => {
                let ty = type_of(expr, table);
                list.iter_mut().for_each(|item| bind_text(item, &ty, context));
            }
            Expr::Case { operand, conditions, else_result, .. } => {
                let compared = operand.as_deref().map_or(PgType::Text, |operand| type_of(operand, table));
                let ty = common_type(conditions.iter().map(|when| &when.result).chain(else_result.as_deref()), table);
                for when in conditions {
                    bind_text(&mut when.condition, &compared, context);
                    bind_text(&mut when.result, &ty, context);
                }
                else_result.iter_mut().for_each(|result| bind_text(result, &ty, context));
            }
            Expr::Function(call) if UNIFORM.contains(&object_name(&call.name).1.as_str()) => {
                let ty = common_type(arguments(call), table);
                if let FunctionArguments::List(list) = &mut call.args {
                    for argument in &mut list.args {
                        if let FunctionArg::Unnamed(FunctionArgExpr::Expr(value)) = argument {
                            bind_text(value, &ty, context);
                        }
                    }
                }
            }
            _ => {}
        }
        ControlFlow::<()>::Continue(())
    });
}

/// The type of an expression as far as times are concerned; `text` where it is not known.
fn type_of(expr: &Expr, table: Option<&TableDef>) -> PgType {
    let of_column = |name: &Ident| {
        let column = table.and_then(|table| table.columns.iter().find(|column| column.name == fold(name)));
        column.map_or(PgType::Text, |column| column.ty.unlimited().clone())
    };
    match expr {
        Expr::Identifier(name) => of_column(name),
        Expr::CompoundIdentifier(names) => match names.as_slice() {
            [.., owner, name] if table.is_some_and(|table| table.name == fold(owner)) => of_column(name),
            _ => PgType::Text,
        },
        Expr::Nested(inner) => type_of(inner, table),
        Expr::Cast { data_type, .. } => named(data_type),
        Expr::TypedString(typed) => named(&typed.data_type),
        Expr::Interval(_) => PgType::Interval,
        Expr::AtTimeZone { timestamp, .. } => match type_of(timestamp, table) {
            PgType::Timestamp => PgType::Timestamptz,
            PgType::Timestamptz => PgType::Timestamp,
            _ => PgType::Text,
        },
        Expr::BinaryOp { left, op, right } => match (type_of(left, table), op, type_of(right, table)) {
            (time @ (PgType::Timestamp | PgType::Timestamptz), Op::Plus, _)
            | (_, Op::Plus, time @ (PgType::Timestamp | PgType::Timestamptz))
            | (time @ (PgType::Timestamp | PgType::Timestamptz), Op::Minus, PgType::Interval) => time,
            (PgType::Interval, Op::Multiply | Op::Divide, _) | (_, Op::Multiply, PgType::Interval) => PgType::Interval,
            _ => PgType::Text,
        },
        Expr::Case { conditions, else_result, .. } => {
            common_type(conditions.iter().map(|when| &when.result).chain(else_result.as_deref()), table)
        }
        Expr::Function(call) => match object_name(&call.name).1.as_str() {
            name if UNIFORM.contains(&name) => common_type(arguments(call), table),
            name if CLOCKS.contains(&name) => PgType::Timestamptz,
            "date_trunc" | "date_bin" | "time_bucket" => {
                let time = arguments(call).get(1).map(|time| type_of(time, table));
                time.filter(|ty| *ty == PgType::Timestamptz).unwrap_or(PgType::Text)
            }
            _ => PgType::Text,
        },
        _ => PgType::Text,
    }
}

/// The type that the literals among `exprs` take from the others; `text` where it is not known.
fn common_type<'a>(exprs: impl IntoIterator<Item = &'a Expr>, table: Option<&TableDef>) -> PgType {
    let types = exprs.into_iter().filter(|expr| !matches!(expr, Expr::Value(_))).map(|expr| type_of(expr, table));
    let common = types.reduce(|a, b| match (a, b) {
        (PgType::Timestamptz, _) | (_, PgType::Timestamptz) => PgType::Timestamptz,
        (a, b) if a == b => a,
        _ => PgType::Text,
    });
    common.unwrap_or(PgType::Text)
}

fn named(ty: &DataType) -> PgType {
    column_type(ty).map_or(PgType::Text, |ty| ty.unlimited().clone())
}

/// The positional arguments of a call.
fn arguments(call: &Function) -> Vec<&Expr> {
    let FunctionArguments::List(list) = &call.args else { return Vec::new() };
    let values = list.args.iter().filter_map(|argument| match argument {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(value)) => Some(value),
        _ => None,
    });
    values.collect()
}

/// Of a value that is not NULL, whatever the session's settings are.
///
/// # Errors
/// For a value of another type.
pub fn plain_text(value: &ScalarValue, ty: &PgType) -> Result<String> {
    let (array, mut text) = (value.to_array().map_err(|error| Error::internal(error.to_string()))?, Vec::new());
    Formatter::UTC.format(&array, 0, ty, &mut text)?;
    Ok(String::from_utf8_lossy(&text).into_owned())
}

fn bind_text(expr: &mut Expr, ty: &PgType, context: &TimeContext) {
    match expr {
        Expr::Nested(inner) => bind_text(inner, ty, context),
        Expr::Value(value) => bind_literal(&mut value.value, ty, context),
        Expr::Array(array) => {
            if let PgType::Array(element) = ty {
                array.elem.iter_mut().for_each(|item| bind_text(item, element, context));
            }
        }
        _ => {}
    }
}

/// What is no time stays: it is refused where it is used.
fn bind_literal(value: &mut Value, ty: &PgType, context: &TimeContext) {
    let ty = ty.unlimited();
    let element = if let PgType::Array(element) = ty { element.unlimited() } else { ty };
    if let (Value::SingleQuotedString(text), PgType::Date | PgType::Timestamp | PgType::Timestamptz) = (value, element)
        && let Ok(plain) = parse_scalar(ty, text, context).and_then(|time| plain_text(&time, ty))
    {
        *text = plain;
    }
}
