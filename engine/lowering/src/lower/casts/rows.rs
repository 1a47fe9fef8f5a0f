//! Lowers rows as values. A row is an Arrow struct until it is cast to text or to a named type, or leaves for the client.

use super::cast;
use crate::lower::context::Context;
use crate::lower::value::Value;
use arrow::datatypes::DataType;
use datafusion::common::Result;
use functions::json::rows::POPULATED;
use functions::rows::{CAST_ROWS, MAKE_ROW, OF_STRUCT, PACK_ROWS, PACKED_FIELD, READ_ROWS, ROW_FIELD, UNPACK_ROWS};
use functions::types::{as_records, described};
use functions::{call, raise};
use proto::{Error, SqlState};
use std::sync::Arc;
use tree::Coercion;
use types::{PgType, UserType};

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

fn named(ty: &PgType) -> Value {
    Value::literal(described(ty))
}

/// A field of the type `ty` in a value of the named type `of`.
pub(crate) fn packed_field(row: Value, of: &PgType, position: usize, ty: &PgType) -> Result<Value> {
    Value::call(PACKED_FIELD, vec![row, named(ty), named(of), Value::literal(position as i64)])
}

/// A value of the named type `ty`, or an array of them, as structs.
pub(crate) fn unpacked(value: Value, ty: &PgType) -> Result<Value> {
    Value::call(UNPACK_ROWS, vec![value, named(&ty.unpacked()), named(ty)])
}

/// Refuses a stored cast of rows that lack columns which their table has gained, because these would wrongly be NULL. For a row
/// constructor, NULL is right.
pub(crate) fn check_complete(rows: &tree::Expr, to: &PgType) -> Result<()> {
    let (PgType::Composite(given), PgType::Row(own)) = (rows.ty.innermost().0, to.innermost().0) else { return Ok(()) };
    let is_constructor = matches!(rows.kind, tree::ExprKind::Row { presence: None, .. });
    if is_constructor || !own.is_of_relation() || own.fields_min.is_none() || given.len() >= own.attributes().len() {
        return Ok(());
    }
    let what = format!("this cast to {} in a definition that is older than a column of that table", own.name);
    Err(raise(Error::unsupported(what).hint("Create the view or the expression again.")))
}

/// Casts to a named type, or to an array of one. A stored cast may lack the fields that the type has gained.
pub(super) fn packed(value: Value, from: &PgType, to: &PgType, coercion: Coercion, context: &Context) -> Result<Value> {
    let rows = match (from, to) {
        (PgType::Composite(given), PgType::Row(own)) => {
            let wanted = PgType::Composite(own.attributes().iter().take(given.len()).cloned().collect());
            if from.same_as(&wanted) { value } else { cast(value, from, &wanted, coercion, context)? }
        }
        _ if from.same_as(&to.unpacked()) => value,
        _ => return Value::call(READ_ROWS, vec![value, named(to)]),
    };
    Value::call(PACK_ROWS, vec![rows, named(to)])
}

/// `json_populate_record` and its relatives. For those that return a set, `result` is an array.
pub(crate) fn populated(function: &str, mut args: Vec<Value>, result: &PgType, context: &Context) -> Result<Value> {
    let (given, dimensions) = result.innermost();
    let own = match given {
        _ if dimensions != usize::from(function.ends_with("set")) => None,
        PgType::Row(own) => Some(UserType::clone(own)),
        PgType::Composite(fields) => {
            Some(UserType { name: given.to_string(), fields: Some(fields.clone()), ..UserType::default() })
        }
        _ => None,
    };
    let message = || format!("first argument of {function} must be a row type");
    let own = own.ok_or_else(|| raise(Error::new(SqlState::DATATYPE_MISMATCH, message())))?;
    own.check_fields().map_err(raise)?;
    let ty = PgType::from(own);
    let base = cast::cast(args.remove(0), given, &ty, Coercion::Implicit, context)?;
    let ty = if dimensions == 0 { ty } else { PgType::Array(Box::new(ty)) };
    let rows = Value::call(POPULATED, vec![base, named(&ty), args.remove(0), Value::literal(function)])?;
    cast::cast(rows, &ty, result, Coercion::Implicit, context)
}
