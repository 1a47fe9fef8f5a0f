//! DataFusion's `ScalarValue`: read from a parameter or a literal, and appended to a column.

use arrow::array::ArrayRef;
use datafusion::scalar::ScalarValue;
use proto::{Error, Result};
use types::{ColumnBuilder, Datum, PgType, TimeContext};

/// # Errors
/// What PostgreSQL gives for a text that is no value of the type.
pub fn parse_scalar(ty: &PgType, text: &str, context: &TimeContext) -> Result<ScalarValue> {
    // Most keys need no column.
    match ty {
        PgType::Int4 if let Ok(value) = text.parse::<i32>() => return Ok(value.into()),
        PgType::Int8 if let Ok(value) = text.parse::<i64>() => return Ok(value.into()),
        _ => {}
    }
    let mut builder = ColumnBuilder::new(ty, *context, 1);
    builder.append_text(text.as_bytes())?;
    only_value(builder)
}

/// # Errors
/// What PostgreSQL gives for bytes that are no value of the type.
pub fn scalar_from_binary(ty: &PgType, bytes: &[u8]) -> Result<ScalarValue> {
    let mut builder = ColumnBuilder::new(ty, TimeContext::UTC, 1);
    builder.append_binary(bytes)?;
    only_value(builder)
}

fn only_value(mut builder: ColumnBuilder) -> Result<ScalarValue> {
    ScalarValue::try_from_array(&builder.finish(), 0).map_err(|error| Error::internal(error.to_string()))
}

/// NULL of any type is taken. Text is checked and shaped as `ColumnBuilder::append_text` does it.
///
/// # Errors
/// As `append_text`; internal for a value of another Arrow type.
pub fn append_scalar(builder: &mut ColumnBuilder, value: &ScalarValue) -> Result<()> {
    if value.is_null() {
        builder.append_null();
        return Ok(());
    }
    let datum = match value {
        ScalarValue::Boolean(Some(value)) => Datum::Bool(*value),
        ScalarValue::Int16(Some(value)) => Datum::Int2(*value),
        ScalarValue::Int32(Some(value)) => Datum::Int4(*value),
        ScalarValue::Int64(Some(value)) => Datum::Int8(*value),
        ScalarValue::UInt32(Some(value)) => Datum::Oid(*value),
        ScalarValue::Float32(Some(value)) => Datum::Float4(*value),
        ScalarValue::Float64(Some(value)) => Datum::Float8(*value),
        ScalarValue::Decimal128(Some(value), precision, scale) => Datum::Decimal(*value, *precision, *scale),
        ScalarValue::BinaryView(Some(key)) => Datum::Numeric(key),
        ScalarValue::Utf8(Some(text)) => Datum::Text(text),
        ScalarValue::Binary(Some(bytes)) => Datum::Bytes(bytes),
        ScalarValue::Date32(Some(days)) => Datum::Date(*days),
        ScalarValue::Time64Microsecond(Some(us)) => Datum::Time(*us),
        ScalarValue::TimestampMicrosecond(Some(us), _) => Datum::Timestamp(*us),
        ScalarValue::IntervalMonthDayNano(Some(value)) => Datum::Interval(*value),
        ScalarValue::List(list) => return builder.append_array(|elements| append_all(elements, &list.value(0))),
        _ => {
            let text = format!("a value of type {} for a column of type {}", value.data_type(), builder.ty());
            return Err(Error::internal(text));
        }
    };
    builder.append_datum(datum)
}

fn append_all(builder: &mut ColumnBuilder, values: &ArrayRef) -> Result<()> {
    for index in 0..values.len() {
        let value = ScalarValue::try_from_array(values, index);
        append_scalar(builder, &value.map_err(|error| Error::internal(error.to_string()))?)?;
    }
    Ok(())
}
