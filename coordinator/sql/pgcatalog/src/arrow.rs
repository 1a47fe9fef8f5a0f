//! Values to Arrow arrays and back.

use super::value::{Interval, Value};
use arrow::array::{
    Array, ArrayRef, AsArray, BinaryArray, BooleanArray, Date32Array, Float32Array, Float64Array, Int64Array,
    IntervalMonthDayNanoArray, ListArray, StringArray, StructArray, Time64MicrosecondArray, TimestampMicrosecondArray,
};
use arrow::buffer::{NullBuffer, OffsetBuffer};
use arrow::compute::{CastOptions, cast, cast_with_options};
use arrow::datatypes::{
    DataType, Date32Type, Decimal128Type, Float64Type, Int64Type, IntervalMonthDayNano, IntervalMonthDayNanoType,
    Time64MicrosecondType, TimestampMicrosecondType,
};
use arrow::error::ArrowError;
use proto::{Error, Result, SqlState};
use std::sync::Arc;
use types::PgType;
use types::numeric::{self, Numeric, NumericBuilder};

/// The values as a column of this type.
///
/// # Errors
/// `22003` for a number that the type cannot hold.
pub fn column<'a>(values: impl IntoIterator<Item = &'a Value>, ty: &PgType) -> Result<ArrayRef> {
    array(&values.into_iter().collect::<Vec<_>>(), &ty.arrow())
}

fn array(values: &[&Value], ty: &DataType) -> Result<ArrayRef> {
    let each = || values.iter().copied();
    let nulls = || Some(each().map(|value| !value.is_null()).collect::<NullBuffer>());
    Ok(match ty {
        DataType::Boolean => {
            Arc::new(each().map(|value| (!value.is_null()).then(|| value.is_true())).collect::<BooleanArray>())
        }
        DataType::Int16 | DataType::Int32 | DataType::Int64 | DataType::UInt32 => {
            let numbers = each().map(Value::as_int).collect::<Int64Array>();
            cast_with_options(&numbers, ty, &CastOptions { safe: false, ..CastOptions::default() })
                .map_err(|_| Error::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "integer out of range"))?
        }
        DataType::Float32 => {
            Arc::new(each().map(|value| value.as_float().map(|number| number as f32)).collect::<Float32Array>())
        }
        DataType::Float64 => Arc::new(each().map(Value::as_float).collect::<Float64Array>()),
        DataType::Decimal128(..) => numeric::to_decimals(&numerics(values), ty)?,
        DataType::BinaryView => numerics(values),
        DataType::Date32 => {
            let days = |value: &Value| {
                if let Value::Date(days) = value { Some(*days) } else { None }
            };
            Arc::new(each().map(days).collect::<Date32Array>())
        }
        DataType::Time64(_) => Arc::new(each().map(microseconds).collect::<Time64MicrosecondArray>()),
        DataType::Timestamp(_, zone) => {
            Arc::new(each().map(microseconds).collect::<TimestampMicrosecondArray>().with_timezone_opt(zone.clone()))
        }
        DataType::Interval(_) => {
            let interval = |value: &Value| {
                let Value::Interval(span) = value else {
                    return None;
                };
                Some(IntervalMonthDayNano::new(span.months, span.days, span.micros.saturating_mul(1000)))
            };
            Arc::new(each().map(interval).collect::<IntervalMonthDayNanoArray>())
        }
        DataType::List(item) => {
            let elements = array(&each().flat_map(Value::elements).collect::<Vec<_>>(), item.data_type())?;
            let offsets = OffsetBuffer::from_lengths(each().map(|value| value.elements().len()));
            Arc::new(ListArray::try_new(Arc::clone(item), offsets, elements, nulls()).map_err(misfit)?)
        }
        DataType::Struct(fields) => {
            let columns = fields.iter().enumerate().map(|(position, field)| {
                let values = each().map(|row| row.elements().get(position).unwrap_or(&Value::Null));
                array(&values.collect::<Vec<_>>(), field.data_type())
            });
            let columns = columns.collect::<Result<_>>()?;
            Arc::new(StructArray::try_new_with_length(fields.clone(), columns, nulls(), values.len()).map_err(misfit)?)
        }
        DataType::Binary => Arc::new(each().map(text).collect::<BinaryArray>()),
        _ => Arc::new(each().map(text).collect::<StringArray>()),
    })
}

fn numerics(values: &[&Value]) -> ArrayRef {
    let mut numerics = NumericBuilder::with_capacity(values.len());
    for value in values {
        let number = match value {
            Value::Numeric(digits, scale) => Some(Numeric::new(*digits, *scale as i8)),
            Value::Int(number) => Some(Numeric::from_integer(*number)),
            other => other.as_float().map(Numeric::from_f64),
        };
        numerics.append_option(number.as_ref());
    }
    numerics.finish()
}

fn microseconds(value: &Value) -> Option<i64> {
    if let Value::Time(us) | Value::Timestamp(us) = value { Some(*us) } else { None }
}

fn text(value: &Value) -> Option<&str> {
    (!value.is_null()).then(|| value.as_str())
}

/// The value of each row.
///
/// # Errors
/// `0A000` for a type that no value holds.
pub fn values(array: &dyn Array) -> Result<Vec<Value>> {
    fn each<T>(values: impl IntoIterator<Item = Option<T>>, value: impl Fn(T) -> Value) -> Vec<Value> {
        values.into_iter().map(|own| own.map_or(Value::Null, &value)).collect()
    }
    let converted = |ty: &DataType| cast(array, ty).map_err(misfit);
    Ok(match array.data_type() {
        DataType::Null => vec![Value::Null; array.len()],
        DataType::Boolean => each(array.as_boolean(), Value::Bool),
        ty if ty.is_integer() => each(converted(&DataType::Int64)?.as_primitive::<Int64Type>(), Value::Int),
        ty if ty.is_floating() => each(converted(&DataType::Float64)?.as_primitive::<Float64Type>(), Value::Float),
        ty if ty.is_string() => each(converted(&DataType::Utf8)?.as_string::<i32>(), Value::text),
        DataType::Decimal128(_, scale @ 0..) => {
            each(array.as_primitive::<Decimal128Type>(), |digits| Value::Numeric(digits, scale.unsigned_abs()))
        }
        DataType::BinaryView => each(array.as_binary_view(), |key| match numeric_bytes::read(key) {
            Some((digits, scale)) if scale <= u8::MAX.into() => Value::Numeric(digits, scale as u8),
            _ => Value::text(numeric_bytes::text(key)),
        }),
        DataType::Date32 => each(array.as_primitive::<Date32Type>(), Value::Date),
        DataType::Time64(_) => each(array.as_primitive::<Time64MicrosecondType>(), Value::Time),
        DataType::Timestamp(..) => each(array.as_primitive::<TimestampMicrosecondType>(), Value::Timestamp),
        DataType::Interval(_) => each(array.as_primitive::<IntervalMonthDayNanoType>(), |span| {
            Value::Interval(Arc::new(Interval {
                months: span.months,
                days: span.days,
                micros: span.nanoseconds / 1000,
            }))
        }),
        DataType::List(_) => {
            let lists = array.as_list::<i32>().iter().map(|list| list.map(|list| values(&list)).transpose());
            each(lists.collect::<Result<Vec<_>>>()?, Value::array)
        }
        DataType::Dictionary(_, ty) => values(&converted(ty)?)?,
        other => {
            let ty = functions::scalar::type_name(other);
            return Err(Error::unsupported(format_args!("an argument of type {ty} for this function"))
                .hint("Cast the argument to text."));
        }
    })
}

fn misfit(error: ArrowError) -> Error {
    Error::internal(format!("values do not fit their type: {error}"))
}
