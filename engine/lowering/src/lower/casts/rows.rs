//! Lowers rows as values. A row is an Arrow struct until it is cast to text or leaves for the client.

use super::cast;
use crate::lower::context::Context;
use crate::lower::value::Value;
use arrow::datatypes::DataType;
use datafusion::common::Result;
use functions::rows::{CAST_ROWS, MAKE_ROW, OF_STRUCT, ROW_FIELD};
use functions::types::{as_records, described};
use functions::{call, raise};
use proto::Error;
use std::sync::Arc;
use tree::Coercion;
use types::PgType;

/// A row of the composite type `ty`, which is NULL where `presence` is.
pub(crate) fn row(fields: Vec<Value>, presence: Option<Value>, ty: &PgType) -> Result<Value> {
    let mut ty = ty.clone();
    if let PgType::Composite(types) = &mut ty {
        // A `regtype` that is held as a name has no oid to store.
        for ((_, ty), _) in types.iter_mut().zip(&fields).filter(|(_, field)| field.data_type().is_string()) {
            if *ty == PgType::Regtype {
                *ty = PgType::Text;
            }
        }
    }
    let head = [presence.unwrap_or_else(|| Value::literal(true)), Value::literal(described(&ty))];
    Value::call(MAKE_ROW, head.into_iter().chain(fields).collect())
}

pub(crate) fn field(row: Value, position: usize) -> Result<Value> {
    Value::call(ROW_FIELD, vec![row, Value::literal(position as i64)])
}

/// The record text of a row, or of each row in an array. Other values stay as they are.
pub(crate) fn as_record(value: Value) -> Value {
    match as_records(value.data_type()) {
        Some(ty) => Value { expr: call(OF_STRUCT, vec![value.expr]), field: Arc::new(ty.field("", true)) },
        None => value,
    }
}

/// Casts a row field by field. The rows in an array can only change their fields' names and how they are held.
pub(super) fn cast(value: Value, from: &PgType, to: &PgType, coercion: Coercion, context: &Context) -> Result<Value> {
    match (from, to) {
        _ if from.same_as(to) => cast::convert(value, &to.arrow(), context),
        (PgType::Composite(given), PgType::Composite(wanted)) if given.len() == wanted.len() => {
            let fields = given.iter().zip(wanted).enumerate().map(|(position, ((_, from), (_, to)))| {
                cast::cast(field(value.clone(), position)?, from, to, coercion, context)
            });
            row(fields.collect::<Result<_>>()?, Some(value), to)
        }
        _ => Err(raise(
            Error::unsupported("a cast between records of different fields")
                .hint("Build the new record from the fields with ROW(…)."),
        )),
    }
}

/// Brings rows, or arrays of them, to another Arrow type. Fields are matched by position; DataFusion would use their names.
pub(super) fn convert(value: Value, to: &DataType) -> Result<Value> {
    let ty =
        PgType::from_arrow(to).ok_or_else(|| raise(Error::internal(format!("a row cannot be of the type {to}"))))?;
    Value::call(CAST_ROWS, vec![value, Value::literal(described(&ty))])
}
