//! Rows as values: Arrow structs are made, taken apart, converted and printed as `(1,"two words",)`.
//!
//! Fields count by position, because their names may repeat. DataFusion's functions for structs go by name.
//! A value of a named composite type is *packed*: it is held as its canonical text.

use crate::casts::cast::convert;
use crate::casts::literal::parse_array;
use crate::casts::text_form::{structs_as_texts, to_text};
use crate::raise;
use crate::scalar::{Call, Function, Overload, session_now};
use crate::types::{as_records, described_type};
use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, Int32Array, ListArray, StructArray, new_null_array};
use arrow::buffer::{NullBuffer, OffsetBuffer};
use arrow::compute::{cast, nullif};
use arrow::datatypes::{DataType, FieldRef, Fields};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::ReturnFieldArgs;
use proto::Error;
use std::sync::Arc;
use types::{PgType, Zone};

/// `make_row(presence, its type as described, field, …)`. The row is NULL where `presence` is.
pub const MAKE_ROW: &str = "make_row";
/// `row_field(row, position from 0)`.
pub const ROW_FIELD: &str = "row_field";
/// `cast_rows(row or array of rows, a type as described)`. The types differ only in names and in how values are held.
pub const CAST_ROWS: &str = "cast_rows";
/// The record text of a row, or of each in an array.
pub const OF_STRUCT: &str = "struct_text";
/// `pack_rows(row or array of rows, the result's type)`. The fields differ from those of the type only in their modifiers.
pub const PACK_ROWS: &str = "pack_rows";
/// The same for texts, which are read in the session's zone and styles.
pub const READ_ROWS: &str = "read_rows";
/// `unpack_rows(packed row or array of them, the result's type, the composite type)`.
pub const UNPACK_ROWS: &str = "unpack_rows";
/// `packed_field(packed row, the result's type, the composite type, position from 0)`.
pub const PACKED_FIELD: &str = "packed_field";

pub fn functions() -> Vec<Function> {
    // The result's type depends on the value of an argument, so the field tells it.
    let as_given = |types: &[DataType]| (types.len() >= 2).then(|| Overload::new(types, DataType::Null));
    vec![
        Function::new(MAKE_ROW, as_given, make_row).field(described_field),
        Function::new("null_fields_count", |types| Some(Overload::new(types, DataType::Int32)), null_fields_count),
        Function::new(ROW_FIELD, as_given, row_field).field(field_of_row),
        Function::new(PACK_ROWS, as_given, |call| {
            packed(&call.array(0)?, &described_type(call.scalar(1))?, Zone::UTC, 0)
        })
        .field(described_field),
        Function::new(READ_ROWS, as_given, read_rows).field(described_field).stable(),
        Function::new(UNPACK_ROWS, as_given, |call| unpacked(&call.array(0)?, &described_type(call.scalar(2))?))
            .field(described_field),
        Function::new(PACKED_FIELD, as_given, packed_field).field(described_field),
        Function::new(CAST_ROWS, as_given, |call| reshaped(&call.array(0)?, call.result)).field(described_field),
        Function::new(OF_STRUCT, of_struct_types, |call| structs_as_texts(&call.array(0)?, call.zone()?))
            .field(of_struct_field)
            .stable(),
    ]
}

pub(crate) fn described_field(args: &ReturnFieldArgs) -> Result<Option<FieldRef>> {
    let ty = described_type(args.scalar_arguments.get(1).copied().flatten())?;
    Ok(Some(Arc::new(ty.field("row", true))))
}

fn make_row(call: &Call) -> Result<ArrayRef> {
    let DataType::Struct(fields) = call.result else { return Err(no_row()) };
    let columns = (2..call.args.len()).map(|index| call.array(index)).collect::<Result<Vec<_>>>()?;
    rows(fields, &columns, call.array(0)?.logical_nulls(), call.rows)
}

fn rows(fields: &Fields, columns: &[ArrayRef], nulls: Option<NullBuffer>, rows_count: usize) -> Result<ArrayRef> {
    let columns = columns.iter().zip(fields).map(|(column, field)| reshaped(column, field.data_type()));
    let columns = columns.collect::<Result<_>>()?;
    Ok(Arc::new(StructArray::try_new_with_length(fields.clone(), columns, nulls, rows_count)?))
}

/// The same values in another Arrow type that holds their PostgreSQL type.
pub fn reshaped(values: &ArrayRef, to: &DataType) -> Result<ArrayRef> {
    match (values.data_type(), to) {
        (from, to) if from == to => Ok(Arc::clone(values)),
        (DataType::Null, to) => Ok(new_null_array(to, values.len())),
        (DataType::Struct(_), DataType::Struct(fields)) => {
            rows(fields, values.as_struct().columns(), values.nulls().cloned(), values.len())
        }
        (DataType::List(_), DataType::List(item)) => {
            let (_, offsets, elements, nulls) = values.as_list::<i32>().clone().into_parts();
            // Arrow would wrap each element in an array of its own.
            let [given, declared] = [values.data_type(), to].map(|ty| crate::lists::innermost(ty).1);
            if given != declared && offsets[0] != offsets[values.len()] && !elements.data_type().is_null() {
                return Err(crate::error::raise(types::other_dimensions(given, declared)));
            }
            Ok(Arc::new(ListArray::try_new(Arc::clone(item), offsets, reshaped(&elements, item.data_type())?, nulls)?))
        }
        _ => Ok(cast(&convert(values, to, Zone::UTC, 0)?, to)?),
    }
}

/// All fields of a row that is NULL count.
fn null_fields_count(call: &Call) -> Result<ArrayRef> {
    let values = call.array(0)?;
    let rows = values.as_struct_opt().ok_or_else(no_row)?;
    let nulls = rows.columns().iter().map(|field| field.logical_nulls()).collect::<Vec<_>>();
    let count = |row: usize| {
        nulls.iter().filter(|field| rows.is_null(row) || field.as_ref().is_some_and(|nulls| nulls.is_null(row))).count()
    };
    Ok(Arc::new(Int32Array::from_iter_values((0..rows.len()).map(|row| count(row) as i32))))
}

fn position(argument: Option<&ScalarValue>) -> Option<usize> {
    let Some(ScalarValue::Int64(Some(position))) = argument else { return None };
    usize::try_from(*position).ok()
}

fn field_of_row(args: &ReturnFieldArgs) -> Result<Option<FieldRef>> {
    let DataType::Struct(fields) = args.arg_fields[0].data_type() else { return Err(no_row()) };
    let field = position(args.scalar_arguments[1]).and_then(|position| fields.get(position)).ok_or_else(no_row)?;
    Ok(Some(Arc::new(field.as_ref().clone().with_nullable(true))))
}

/// A field of a NULL row is NULL, whatever the struct holds below it.
fn row_field(call: &Call) -> Result<ArrayRef> {
    let rows = call.array(0)?;
    let column = rows.as_struct_opt().and_then(|rows| rows.columns().get(position(call.scalar(1))?));
    let column = column.ok_or_else(no_row)?;
    match rows.nulls() {
        Some(nulls) => Ok(nullif(column, &BooleanArray::new(!nulls.inner(), None))?),
        None => Ok(Arc::clone(column)),
    }
}

fn read_rows(call: &Call) -> Result<ArrayRef> {
    packed(&call.array(0)?, &described_type(call.scalar(1))?, call.zone()?, session_now(call.config))
}

/// Reads rows or texts, or arrays of them, as values of `ty`.
pub(crate) fn packed(values: &ArrayRef, ty: &PgType, zone: Zone, now_us: i64) -> Result<ArrayRef> {
    if let (Some(lists), PgType::Array(element)) = (values.as_list_opt::<i32>(), ty) {
        return each_element(lists, element, |elements| packed(elements, element, zone, now_us));
    }
    let texts = if values.data_type().is_nested() { to_text(values, zone)? } else { cast(values, &DataType::Utf8)? };
    parse_array(texts.as_string(), ty, zone, now_us).map_err(raise)
}

/// Packed rows of the type `ty`, or arrays of them, as structs.
pub(crate) fn unpacked(values: &ArrayRef, ty: &PgType) -> Result<ArrayRef> {
    match (ty, ty.unpacked().arrow()) {
        (_, wanted) if values.data_type().is_null() => Ok(new_null_array(&wanted, values.len())),
        (PgType::Array(element), _) if let Some(lists) = values.as_list_opt::<i32>() => {
            each_element(lists, &element.unpacked(), |elements| unpacked(elements, element))
        }
        (PgType::Row(own), DataType::Struct(fields)) => {
            let columns = own.unpack(cast(values, &DataType::Utf8)?.as_string(), 0..fields.len()).map_err(raise)?;
            rows(&fields, &columns, values.logical_nulls(), values.len())
        }
        _ => Err(no_row()),
    }
}

/// `convert` gets only the elements that the lists cover, and gives values of the type `result`.
fn each_element(
    lists: &ListArray,
    result: &PgType,
    convert: impl Fn(&ArrayRef) -> Result<ArrayRef>,
) -> Result<ArrayRef> {
    let (start, end) = (lists.value_offsets()[0] as usize, lists.value_offsets()[lists.len()] as usize);
    let (elements, offsets) =
        (convert(&lists.values().slice(start, end - start))?, OffsetBuffer::from_lengths(lists.offsets().lengths()));
    Ok(Arc::new(ListArray::try_new(Arc::new(result.field("item", true)), offsets, elements, lists.nulls().cloned())?))
}

fn packed_field(call: &Call) -> Result<ArrayRef> {
    let (PgType::Row(own), Some(at)) = (described_type(call.scalar(2))?, position(call.scalar(3))) else {
        return Err(no_row());
    };
    own.unpack(cast(&call.array(0)?, &DataType::Utf8)?.as_string(), at..at + 1).map_err(raise)?.pop().ok_or_else(no_row)
}

fn no_row() -> datafusion::error::DataFusionError {
    raise(Error::internal("a value is no row with the expected fields"))
}

fn of_struct_types(types: &[DataType]) -> Option<Overload> {
    let [ty] = types else { return None };
    Some(Overload::new(types, as_records(ty)?.arrow()))
}

fn of_struct_field(args: &ReturnFieldArgs) -> Result<Option<FieldRef>> {
    Ok(as_records(args.arg_fields[0].data_type()).map(|ty| Arc::new(ty.field(OF_STRUCT, true))))
}
