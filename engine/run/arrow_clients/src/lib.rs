//! Columns as Arrow clients get and give them. Inside, several types have forms that no other program knows (`numeric`
//! without a scale, names behind oids); outside, each has the Arrow type that its values read as.
//!
//! Invariants
//! - What a client gets, it can give back, and it means the same.
//! - A value is given as it is, or refused: none is cut to fit.

mod rows;

pub use rows::ClientRows;

use arrow::array::{Array, ArrayRef, AsArray, StringBuilder};
use arrow::compute::{CastOptions, cast_with_options};
use arrow::datatypes::{DataType, Field, Float32Type, TimeUnit, TimestampMicrosecondType, TimestampNanosecondType};
use functions::casts::cast::convert;
use functions::columns::unsigned_nans;
use functions::error::from_datafusion;
use proto::{Error, Result, SqlState};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use types::pg_type::vector;
use types::{ColumnBuilder, ColumnText, Datum, PgType, TimeContext, Zone, numeric};

/// Names the PostgreSQL type of a column, as Flight SQL has it.
const TYPE_NAME: &str = "ARROW:FLIGHT:SQL:TYPE_NAME";

/// What a client's program can read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum Forms {
    #[default]
    Exact,
    /// No decimals, and times in nanoseconds: `numeric` as floats, and only times from 1677 to 2262.
    Charts,
}

/// The column that a client sees.
pub fn client_field(name: &str, ty: &PgType, forms: Forms) -> Field {
    Field::new(name, client_type(ty, forms), true).with_metadata([(TYPE_NAME, ty.internal_name())])
}

fn client_type(ty: &PgType, forms: Forms) -> DataType {
    match ty.unlimited() {
        PgType::Numeric(_) if forms == Forms::Charts => DataType::Float64,
        PgType::Timestamp if forms == Forms::Charts => DataType::Timestamp(TimeUnit::Nanosecond, None),
        PgType::Timestamptz if forms == Forms::Charts => DataType::Timestamp(TimeUnit::Nanosecond, Some("UTC".into())),
        // Each value has a scale of its own; an Arrow decimal column has one for all.
        PgType::Numeric(_) if ty.arrow() == PgType::Numeric(None).arrow() => DataType::Utf8,
        ty if ty.is_object() => DataType::Utf8,
        PgType::Array(element) => DataType::List(Arc::new(Field::new("item", client_type(element, forms), true))),
        PgType::Vector(_) => DataType::new_list(DataType::Float32, true),
        PgType::Box2d => DataType::Utf8,
        PgType::Int2Vector => client_type(&PgType::Array(Box::new(PgType::Int2)), forms),
        PgType::OidVector => client_type(&PgType::Array(Box::new(PgType::Oid)), forms),
        ty => ty.arrow(),
    }
}

/// Kept without the blanks, or the last fields, that it is shown with.
fn is_padded(ty: &PgType) -> bool {
    match ty {
        PgType::Array(element) => is_padded(element),
        ty => matches!(ty, PgType::Bpchar(Some(_)) | PgType::Row(_)),
    }
}

/// A result's column for a client, in the form of [`client_field`].
///
/// # Errors
/// `XX000` for a column that is not of the type, `22008` for a time that has no such form, and `22003` for such a number.
pub fn outgoing(array: &ArrayRef, ty: &PgType, context: &TimeContext, forms: Forms) -> Result<ArrayRef> {
    let wanted = client_type(ty, forms);
    if *array.data_type() == wanted && !is_padded(ty) {
        return Ok(Arc::clone(array));
    }
    if wanted == DataType::Utf8 && (is_padded(ty) || !array.data_type().is_string()) {
        let (texts, mut builder, mut bytes) =
            (ColumnText::new(array, ty, &context.formatter())?, StringBuilder::new(), Vec::new());
        for row in 0..array.len() {
            if texts.is_null(row) {
                builder.append_null();
                continue;
            }
            bytes.clear();
            texts.write(row, &mut bytes);
            builder.append_value(std::str::from_utf8(&bytes).map_err(|error| Error::internal(error.to_string()))?);
        }
        return Ok(Arc::new(builder.finish()));
    }
    if let (PgType::Vector(_), Some(vectors)) = (ty, array.as_binary_opt::<i32>()) {
        let lists = vectors.iter().map(|own| Some(vector::elements(own?).map(Some)));
        return Ok(Arc::new(arrow::array::ListArray::from_iter_primitive::<Float32Type, _, _>(lists)));
    }
    if wanted == DataType::Float64 {
        return convert(array, &wanted, Zone::UTC, 0).map_err(from_datafusion);
    }
    if let DataType::Timestamp(TimeUnit::Nanosecond, _) = wanted {
        let outside =
            |_| Error::new(SqlState::DATETIME_FIELD_OVERFLOW, "a time before 1677 or after 2262 has no nanoseconds");
        return exact(array, &wanted).map_err(outside);
    }
    if let (DataType::Decimal128(_, scale), false) = (&wanted, matches!(array.data_type(), DataType::Decimal128(..))) {
        return decimals(array, &wanted, *scale);
    }
    if let (DataType::List(field), Some(list), PgType::Array(element)) = (&wanted, array.as_list_opt::<i32>(), ty) {
        let values = outgoing(list.values(), element, context, forms)?;
        let list =
            arrow::array::ListArray::try_new(Arc::clone(field), list.offsets().clone(), values, list.nulls().cloned());
        return Ok(Arc::new(list.map_err(|error| Error::internal(error.to_string()))?));
    }
    exact(array, &wanted).map_err(|error| Error::internal(error.message))
}

/// Exact numbers as decimals of the type `wanted`, which has this `scale`. None is rounded.
fn decimals(array: &ArrayRef, wanted: &DataType, scale: i8) -> Result<ArrayRef> {
    let (numbers, hint) = (numeric::Numbers::new(array)?, "Cast the column to text or to float8.");
    for row in 0..array.len() {
        let number = numbers.get(row)?;
        let has_more = |digits: Option<u32>| digits.is_some_and(|digits| i64::from(digits) > i64::from(scale.max(0)));
        if let Some(number) = number.filter(|number| has_more(number.scale()) && has_more(number.scale_min())) {
            let text = format!("{number} does not fit a decimal of scale {scale}");
            return Err(Error::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, text).hint(hint));
        }
    }
    numeric::to_decimals(array, wanted).map_err(|error| error.hint(hint))
}

/// A client's column as one of `ty`, converted as PostgreSQL converts what is assigned to a column; text is read as the text
/// of a value.
///
/// # Errors
/// `42804` when the types do not fit, and those of values that do not.
pub fn incoming(array: &ArrayRef, ty: &PgType, context: &TimeContext) -> Result<ArrayRef> {
    let (array, wanted) = (&unsigned_nans(Arc::clone(array)), ty.arrow());
    if ty.canonical_bytes().is_some()
        || (ty.innermost().0.canonical_bytes().is_some() && !array.data_type().is_nested())
    {
        return encoded(&canonical(array)?, ty);
    }
    if *array.data_type() == wanted && ty.innermost().0.canonical_bytes().is_none() {
        return Ok(Arc::clone(array));
    }
    if let (DataType::List(field), PgType::Array(element)) = (&wanted, ty)
        && let DataType::List(item) | DataType::LargeList(item) | DataType::FixedSizeList(item, _) = array.data_type()
    {
        let list = exact(array, &DataType::List(Arc::new(Field::new("item", item.data_type().clone(), true))))?;
        let list = list.as_list::<i32>();
        let values = incoming(list.values(), element, context)?;
        let list =
            arrow::array::ListArray::try_new(Arc::clone(field), list.offsets().clone(), values, list.nulls().cloned());
        return Ok(Arc::new(list.map_err(|error| Error::internal(error.to_string()))?));
    }
    let array = &canonical(array)?;
    if *array.data_type() == wanted {
        return Ok(Arc::clone(array));
    }
    check_assignable(array.data_type(), ty)?;
    let zone = Zone::of(context.zone).with_styles(context.styles);
    convert(array, &wanted, zone, context.now_us).map_err(from_datafusion)
}

/// Reads texts, binary forms, or the elements of vectors. A client's bytes are never stored unchecked.
fn encoded(array: &ArrayRef, ty: &PgType) -> Result<ArrayRef> {
    let is_floats = matches!(ty, PgType::Vector(_)) && array.data_type().is_nested();
    let array = if is_floats { exact(array, &DataType::new_list(DataType::Float32, true))? } else { Arc::clone(array) };
    let mut builder = ColumnBuilder::new(ty, TimeContext::UTC, array.len());
    for row in 0..array.len() {
        match array.data_type() {
            _ if array.is_null(row) => builder.append_null(),
            DataType::Utf8 => builder.append_text(array.as_string::<i32>().value(row).as_bytes())?,
            DataType::Binary => builder.append_binary(array.as_binary::<i32>().value(row))?,
            _ if is_floats => {
                let stored = vector::stored(array.as_list::<i32>().value(row).as_primitive::<Float32Type>().iter())?;
                builder.append_datum(Datum::Bytes(&stored))?;
            }
            other => return Err(mismatch(&format!("Arrow's {other}"), &ty.to_string())),
        }
    }
    Ok(builder.finish())
}

/// The type of a table's column that is to hold a client's column.
///
/// # Errors
/// `42804` for what has no form here.
pub fn column_type(ty: &DataType) -> Result<PgType> {
    Ok(match ty {
        DataType::Dictionary(_, value) => column_type(value)?,
        DataType::RunEndEncoded(_, value) => column_type(value.data_type())?,
        DataType::List(item) | DataType::LargeList(item) | DataType::FixedSizeList(item, _) => {
            PgType::Array(Box::new(column_type(item.data_type())?))
        }
        DataType::UInt32 => PgType::Int8,
        DataType::UInt64 => PgType::Numeric(Some((20, 0))),
        DataType::BinaryView => PgType::Bytea,
        DataType::Decimal32(precision, scale) | DataType::Decimal64(precision, scale) => {
            PgType::Numeric(Some(((*precision).into(), (*scale).into())))
        }
        DataType::Decimal256(..) => PgType::Numeric(None),
        other => {
            let ty = PgType::from_arrow(other).filter(|ty| !ty.has_fields());
            ty.ok_or_else(|| mismatch(&format!("Arrow's {other}"), "the type of a column"))?
        }
    })
}

fn mismatch(given: &str, wanted: &str) -> Error {
    Error::new(SqlState::DATATYPE_MISMATCH, format!("cannot convert {given} to {wanted}"))
}

/// PostgreSQL assigns no boolean to a number, and no number to a time.
fn check_assignable(given: &DataType, ty: &PgType) -> Result<()> {
    let is_time = |ty: &PgType| {
        matches!(ty, PgType::Date | PgType::Time | PgType::Timestamp | PgType::Timestamptz | PgType::Interval)
    };
    let wanted = ty.unlimited();
    let from = PgType::from_arrow(given).filter(|ty| !ty.has_fields());
    let from = from.ok_or_else(|| mismatch(&format!("Arrow's {given}"), &ty.to_string()))?;
    let fits = match &from {
        PgType::Text => true,
        _ if PgType::from_arrow(&wanted.arrow()) == Some(PgType::Text) => true,
        PgType::Bool | PgType::Bytea => from == *wanted,
        from if is_time(from) => is_time(wanted),
        _ => !is_time(wanted) && !matches!(wanted, PgType::Bool | PgType::Bytea | PgType::Array(_)),
    };
    if fits { Ok(()) } else { Err(mismatch(&from.to_string(), &ty.to_string())) }
}

/// Arrow's many forms of one thing, as the one that is used inside.
fn canonical(array: &ArrayRef) -> Result<ArrayRef> {
    let to = match array.data_type() {
        DataType::Dictionary(_, value) => return canonical(&exact(array, value)?),
        DataType::RunEndEncoded(_, value) => return canonical(&exact(array, value.data_type())?),
        DataType::Null | DataType::LargeUtf8 | DataType::Utf8View => DataType::Utf8,
        DataType::LargeBinary | DataType::FixedSizeBinary(_) => DataType::Binary,
        DataType::BinaryView => DataType::Binary,
        DataType::Int8 | DataType::UInt8 => DataType::Int16,
        DataType::UInt16 => DataType::Int32,
        DataType::UInt32 => DataType::Int64,
        DataType::UInt64 => DataType::Decimal128(20, 0),
        DataType::Float16 => DataType::Float32,
        DataType::Decimal32(precision, scale) | DataType::Decimal64(precision, scale) => {
            DataType::Decimal128(*precision, *scale)
        }
        DataType::Decimal256(_, scale) => DataType::Decimal128(38, *scale),
        DataType::Date64 => DataType::Date32,
        DataType::Time32(_) | DataType::Time64(TimeUnit::Nanosecond) => DataType::Time64(TimeUnit::Microsecond),
        DataType::Timestamp(TimeUnit::Nanosecond, zone) => {
            // PostgreSQL rounds what it cannot keep.
            let micros = array.as_primitive::<TimestampNanosecondType>();
            let micros = micros.unary::<_, TimestampMicrosecondType>(|nanos| {
                nanos.div_euclid(1000) + i64::from(nanos.rem_euclid(1000) >= 500)
            });
            return Ok(Arc::new(micros.with_timezone_opt(zone.as_ref().map(|_| "UTC"))));
        }
        DataType::Timestamp(_, zone) => {
            DataType::Timestamp(TimeUnit::Microsecond, zone.as_ref().map(|_| Arc::from("UTC")))
        }
        _ => return Ok(Arc::clone(array)),
    };
    exact(array, &to)
}

/// The same values in another form.
fn exact(array: &ArrayRef, to: &DataType) -> Result<ArrayRef> {
    let options = CastOptions { safe: false, ..CastOptions::default() };
    cast_with_options(array, to, &options).map_err(|error| Error::new(SqlState::DATATYPE_MISMATCH, error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use arrow::array::{
        BooleanArray, DictionaryArray, Float64Array, Int64Array, LargeStringArray, ListArray, StringArray,
        TimestampNanosecondArray, UInt64Array,
    };
    use arrow::datatypes::{Float64Type, Int32Type};

    fn text_of(array: &ArrayRef, ty: &PgType) -> Vec<String> {
        let texts = ColumnText::new(array, ty, &TimeContext::UTC.formatter()).unwrap();
        let text = |row| {
            let mut bytes = Vec::new();
            texts.write(row, &mut bytes);
            String::from_utf8(bytes).unwrap()
        };
        (0..array.len()).map(|row| if texts.is_null(row) { "NULL".to_owned() } else { text(row) }).collect()
    }

    fn given(array: impl Array + 'static, ty: PgType) -> Result<Vec<String>> {
        let array: ArrayRef = Arc::new(array);
        Ok(text_of(&incoming(&array, &ty, &TimeContext::UTC)?, &ty))
    }

    #[test]
    fn columns_of_other_programs_become_those_of_a_table() {
        let nanos = || TimestampNanosecondArray::from(vec![1_700_000_000_123_456_789]);
        let cases = [
            (given(Int64Array::from(vec![Some(5), None]), PgType::Int4), ["5", "NULL"].as_slice()),
            (given(UInt64Array::from(vec![u64::MAX]), PgType::Numeric(None)), &["18446744073709551615"]),
            (given(Float64Array::from(vec![2.5, 3.5]), PgType::Int4), &["2", "4"]),
            (given(nanos(), PgType::Timestamp), &["2023-11-14 22:13:20.123457"]),
            (given(nanos().with_timezone("Europe/Berlin"), PgType::Timestamptz), &["2023-11-14 22:13:20.123457+00"]),
            (given(LargeStringArray::from(vec!["2024-02-29"]), PgType::Date), &["2024-02-29"]),
            (given(StringArray::from(vec!["1.50"]), PgType::Numeric(None)), &["1.50"]),
            (
                given(vec!["a", "b", "a"].into_iter().collect::<DictionaryArray<Int32Type>>(), PgType::Text),
                &["a", "b", "a"],
            ),
        ];
        for (given, wanted) in cases {
            assert_eq!(given.unwrap(), wanted);
        }
    }

    #[test]
    fn text_is_read_as_an_array() {
        let integers = PgType::Array(Box::new(PgType::Int4));
        assert_eq!(given(StringArray::from(vec!["{1, NULL}"]), integers.clone()).unwrap(), ["{1,NULL}"]);
        assert_eq!(given(Int64Array::from(vec![1]), integers).unwrap_err().code, SqlState::DATATYPE_MISMATCH);
    }

    #[test]
    fn a_value_that_does_not_fit_is_refused() {
        let code = |given: Result<Vec<String>>| given.unwrap_err().code;
        assert_eq!(code(given(Int64Array::from(vec![1 << 40]), PgType::Int4)), SqlState::NUMERIC_VALUE_OUT_OF_RANGE);
        assert_eq!(code(given(BooleanArray::from(vec![true]), PgType::Int4)), SqlState::DATATYPE_MISMATCH);
        assert_eq!(code(given(Int64Array::from(vec![1]), PgType::Timestamptz)), SqlState::DATATYPE_MISMATCH);
        assert_eq!(code(given(StringArray::from(vec!["x"]), PgType::Int4)), SqlState::INVALID_TEXT_REPRESENTATION);
    }

    #[test]
    fn what_a_client_gets_it_can_give_back() {
        let list = ListArray::from_iter_primitive::<Int32Type, _, _>([Some(vec![Some(1), None]), None]);
        let numerics = given_array(StringArray::from(vec!["1.50", "NaN"]), &PgType::Numeric(None));
        let cases =
            [(Arc::new(list) as ArrayRef, PgType::Array(Box::new(PgType::Int4))), (numerics, PgType::Numeric(None))];
        for (inside, ty) in cases {
            let outside = outgoing(&inside, &ty, &TimeContext::UTC, Forms::Exact).unwrap();
            assert_eq!(*outside.data_type(), client_type(&ty, Forms::Exact));
            let back = incoming(&outside, &ty, &TimeContext::UTC).unwrap();
            assert_eq!(text_of(&back, &ty), text_of(&inside, &ty));
        }
    }

    #[test]
    fn charts_get_floats_and_nanoseconds() {
        let charted = |array: ArrayRef, ty: PgType| outgoing(&array, &ty, &TimeContext::UTC, Forms::Charts);
        let numeric = given_array(StringArray::from(vec!["1.50"]), &PgType::Numeric(None));
        assert_eq!(charted(numeric, PgType::Numeric(None)).unwrap().as_primitive::<Float64Type>().value(0), 1.5);
        let time = |text: &str| given_array(StringArray::from(vec![text]), &PgType::Timestamptz);
        let nanos = charted(time("1970-01-01 00:00:01+00"), PgType::Timestamptz).unwrap();
        assert_eq!(nanos.as_primitive::<TimestampNanosecondType>().value(0), 1_000_000_000);
        assert_eq!(charted(time("2500-01-01 00:00+00"), PgType::Timestamptz).unwrap_err().code.as_str(), "22008");
    }

    fn given_array(array: impl Array + 'static, ty: &PgType) -> ArrayRef {
        incoming(&(Arc::new(array) as ArrayRef), ty, &TimeContext::UTC).unwrap()
    }
}
