//! `'2024-01-02 07:00'` in a default or a constraint is read once, in the zone and the date style of whoever defines it, and kept
//! in a form that means the same to everybody.

use super::columns::column_type;
use crate::sql::session::parse::fold;
use datafusion::scalar::ScalarValue;
use datafusion::sql::sqlparser::ast::{BinaryOperator as Op, Expr, Value};
use engine::ast::visit_expressions_mut;
use engine::types::{Formatter, TimeContext, parse_scalar};
use engine::{ColumnDef, PgType};
use proto::{Error, Result};
use std::ops::ControlFlow;

/// Of the value of a column of this type.
pub fn bind_value(value: &mut Expr, ty: &PgType, context: &TimeContext) {
    bind_text(value, ty, context);
    bind(value, &[], context);
}

/// Texts that are cast to a date or a timestamp, or compared with such a column.
pub fn bind(expr: &mut Expr, columns: &[ColumnDef], context: &TimeContext) {
    let type_of = |expr: &Expr| {
        let Expr::Identifier(name) = expr else { return PgType::Text };
        columns.iter().find(|column| column.name == fold(name)).map_or(PgType::Text, |column| column.ty.clone())
    };
    let named = |ty| column_type(&ty).unwrap_or(PgType::Text);
    let _ = visit_expressions_mut(expr, |part| {
        match part {
            Expr::Cast { expr, data_type, .. } => bind_text(expr, &named(data_type.clone()), context),
            Expr::TypedString(typed) => bind_literal(&mut typed.value.value, &named(typed.data_type.clone()), context),
            Expr::BinaryOp { left, op: Op::Eq | Op::NotEq | Op::Lt | Op::LtEq | Op::Gt | Op::GtEq, right } => {
                bind_text(right, &type_of(left), context);
                bind_text(left, &type_of(right), context);
            }
            Expr::Between { expr, low, high, .. } => {
                [low, high].into_iter().for_each(|bound| bind_text(bound, &type_of(expr), context));
            }
            Expr::InList { expr, list, .. } => {
                list.iter_mut().for_each(|item| bind_text(item, &type_of(expr), context))
            }
            _ => {}
        }
        ControlFlow::<()>::Continue(())
    });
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
        _ => {}
    }
}

/// What is no time stays: it is refused where it is used.
fn bind_literal(value: &mut Value, ty: &PgType, context: &TimeContext) {
    let ty = ty.unlimited();
    if let (Value::SingleQuotedString(text), PgType::Date | PgType::Timestamp | PgType::Timestamptz) = (value, ty)
        && let Ok(plain) = parse_scalar(ty, text, context).and_then(|time| plain_text(&time, ty))
    {
        *text = plain;
    }
}
