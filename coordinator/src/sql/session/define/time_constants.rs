//! `'2024-01-02 07:00'` in a default or a constraint is read once, in the zone of whoever defines it, and kept with its offset.

use crate::sql::session::parse::fold;
use datafusion::sql::sqlparser::ast::{BinaryOperator as Op, DataType, Expr, TimezoneInfo, Value};
use engine::ast::visit_expressions_mut;
use engine::types::{Formatter, TimeContext, parse_scalar};
use engine::{ColumnDef, PgType};
use std::ops::ControlFlow;

/// Of the value of a column of this type.
pub fn bind_value(value: &mut Expr, ty: &PgType, context: &TimeContext) {
    if *ty.unlimited() == PgType::Timestamptz {
        bind_text(value, context);
    }
    bind(value, &[], context);
}

/// Texts that are cast to `timestamptz`, or compared with such a column.
pub fn bind(expr: &mut Expr, columns: &[ColumnDef], context: &TimeContext) {
    let is_type = |ty: &DataType| matches!(ty, DataType::Timestamp(_, TimezoneInfo::Tz | TimezoneInfo::WithTimeZone));
    let is_column = |expr: &Expr| {
        let Expr::Identifier(name) = expr else { return false };
        columns.iter().any(|column| column.name == fold(name) && *column.ty.unlimited() == PgType::Timestamptz)
    };
    let compares = |op: &Op| matches!(op, Op::Eq | Op::NotEq | Op::Lt | Op::LtEq | Op::Gt | Op::GtEq);
    let _ = visit_expressions_mut(expr, |part| {
        match part {
            Expr::Cast { expr, data_type, .. } if is_type(data_type) => bind_text(expr, context),
            Expr::TypedString(typed) if is_type(&typed.data_type) => bind_literal(&mut typed.value.value, context),
            Expr::BinaryOp { left, op, right } if compares(op) && is_column(left) => bind_text(right, context),
            Expr::BinaryOp { left, op, right } if compares(op) && is_column(right) => bind_text(left, context),
            Expr::Between { expr, low, high, .. } if is_column(expr) => {
                [low, high].into_iter().for_each(|bound| bind_text(bound, context));
            }
            _ => {}
        }
        ControlFlow::<()>::Continue(())
    });
}

fn bind_text(expr: &mut Expr, context: &TimeContext) {
    match expr {
        Expr::Nested(inner) => bind_text(inner, context),
        Expr::Value(value) => bind_literal(&mut value.value, context),
        _ => {}
    }
}

/// What is no time stays: it is refused where it is used.
fn bind_literal(value: &mut Value, context: &TimeContext) {
    let Value::SingleQuotedString(text) = value else { return };
    let time = parse_scalar(&PgType::Timestamptz, text, context).ok().and_then(|time| time.to_array().ok());
    let mut shown = Vec::new();
    if time.is_some_and(|time| Formatter::UTC.format(&time, 0, &PgType::Timestamptz, &mut shown).is_ok()) {
        *text = String::from_utf8_lossy(&shown).into_owned();
    }
}
