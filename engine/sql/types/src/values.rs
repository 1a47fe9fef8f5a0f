//! A result column in one of few Arrow layouts. Plans produce many (dictionaries, views, other time units); text and
//! binary output know only those below, and the column is brought there as a whole, once.

use super::PgType;
use super::numeric::{Numbers, Numeric, Word};
use arrow::array::{
    Array, ArrayRef, AsArray, BinaryArray, BooleanArray, Date32Array, Decimal128Array, Decimal256Array,
    DurationMicrosecondArray, Float32Array, Float64Array, Int16Array, Int32Array, Int64Array,
    IntervalMonthDayNanoArray, ListArray, StringArray, Time64MicrosecondArray, TimestampMicrosecondArray, UInt32Array,
};
use arrow::compute::{CastOptions, cast_with_options};
use arrow::datatypes::{DataType, IntervalUnit, TimeUnit, UInt32Type};
use proto::{Error, Result, SqlState};
use std::sync::Arc;

pub(super) enum Values {
    /// Every row is null, or the type has no values (`void`).
    Null,
    Bool(BooleanArray),
    Int2(Int16Array),
    Int4(Int32Array),
    Int8(Int64Array),
    /// `oid` and the types that are one.
    Oid(UInt32Array),
    Float4(Float32Array),
    Float8(Float64Array),
    Decimal(Decimal128Array),
    Decimal256(Decimal256Array),
    /// Zero in rows that are null.
    Numeric(Vec<Numeric>),
    /// Numerics that all fit into machine words.
    Words(Vec<Word>),
    Text(Texts),
    Bytes(BinaryArray),
    Date(Date32Array),
    Time(Time64MicrosecondArray),
    Timestamp(TimestampMicrosecondArray),
    Interval(IntervalMonthDayNanoArray),
    /// The difference of two timestamps: whole days are shown as days, as PostgreSQL subtracts.
    Difference(DurationMicrosecondArray),
    List(ListArray, Box<Column>),
}

/// Texts, plain or dictionary-encoded.
pub(super) struct Texts {
    pub(super) entries: StringArray,
    codes: Option<UInt32Array>,
}

impl Texts {
    #[inline(always)]
    pub(super) fn entry_of(&self, row: usize) -> usize {
        self.codes.as_ref().map_or(row, |codes| codes.values()[row] as usize)
    }

    /// The row is not NULL.
    #[inline]
    pub(super) fn value(&self, row: usize) -> &str {
        self.entries.value(self.entry_of(row))
    }
}

/// A column of known Postgres type.
pub(super) struct Column {
    pub(super) ty: PgType,
    pub(super) values: Values,
    nulls: Option<arrow::buffer::NullBuffer>,
}

impl Column {
    /// # Errors
    /// Internal when the Arrow type cannot hold the Postgres type; 22003 when a value does not fit it.
    pub(super) fn new(array: &dyn Array, ty: &PgType) -> Result<Column> {
        let ty = ty.unlimited();
        let wanted = layout(array.data_type(), ty)?;
        if wanted == DataType::Utf8
            && let Some(coded) = array.as_dictionary_opt::<UInt32Type>()
            && let Some(entries) = coded.values().as_string_opt::<i32>()
        {
            let values = Values::Text(Texts { entries: entries.clone(), codes: Some(coded.keys().clone()) });
            return Ok(Column { ty: ty.clone(), values, nulls: array.logical_nulls() });
        }
        let array: ArrayRef = match &wanted {
            same if same == array.data_type() => array.slice(0, array.len()),
            other => convert(array, other, ty)?,
        };
        let values = match array.data_type() {
            DataType::Null => Values::Null,
            DataType::Boolean => Values::Bool(array.as_boolean().clone()),
            DataType::Int16 => Values::Int2(array.as_primitive().clone()),
            DataType::Int32 => Values::Int4(array.as_primitive().clone()),
            DataType::Int64 => Values::Int8(array.as_primitive().clone()),
            DataType::UInt32 => Values::Oid(array.as_primitive().clone()),
            DataType::Float32 => Values::Float4(array.as_primitive().clone()),
            DataType::Float64 => Values::Float8(array.as_primitive().clone()),
            DataType::Decimal128(..) => Values::Decimal(array.as_primitive().clone()),
            DataType::Decimal256(..) => Values::Decimal256(array.as_primitive().clone()),
            DataType::BinaryView => numerics(&array)?,
            DataType::Utf8 => Values::Text(Texts { entries: array.as_string().clone(), codes: None }),
            DataType::Binary => Values::Bytes(array.as_binary().clone()),
            DataType::Date32 => Values::Date(array.as_primitive().clone()),
            DataType::Time64(TimeUnit::Microsecond) => Values::Time(array.as_primitive().clone()),
            DataType::Timestamp(TimeUnit::Microsecond, _) => Values::Timestamp(array.as_primitive().clone()),
            DataType::Interval(IntervalUnit::MonthDayNano) => Values::Interval(array.as_primitive().clone()),
            DataType::Duration(TimeUnit::Microsecond) => Values::Difference(array.as_primitive().clone()),
            DataType::List(_) => {
                let list = array.as_list::<i32>().clone();
                let element = element_type(ty).ok_or_else(|| mismatch(array.data_type(), ty))?;
                let elements = Column::new(list.values(), &element)?;
                Values::List(list, Box::new(elements))
            }
            other => return Err(mismatch(other, ty)),
        };
        Ok(Column { ty: ty.clone(), values, nulls: array.logical_nulls() })
    }

    pub(super) fn has_nulls(&self) -> bool {
        self.nulls.as_ref().is_some_and(|nulls| nulls.null_count() > 0)
    }

    #[inline(always)]
    pub(super) fn is_null(&self, row: usize) -> bool {
        self.nulls.as_ref().is_some_and(|nulls| nulls.is_null(row))
    }
}

fn numerics(array: &ArrayRef) -> Result<Values> {
    let (numbers, nulls) = (Numbers::new(array)?, array.nulls());
    let mut words = vec![Word { digits: 0, scale: 0 }; array.len()];
    for (row, word) in words.iter_mut().enumerate() {
        match numbers.word(row) {
            Some(found) => *word = found,
            None if nulls.is_some_and(|nulls| nulls.is_null(row)) => {}
            None => {
                let all = (0..array.len()).map(|row| Ok(numbers.get(row)?.unwrap_or(Numeric::ZERO)));
                return all.collect::<Result<Vec<_>>>().map(Values::Numeric);
            }
        }
    }
    Ok(Values::Words(words))
}

pub(super) fn element_type(ty: &PgType) -> Option<PgType> {
    match ty {
        PgType::Array(element) => Some((**element).clone()),
        other => other.vector_element().cloned(),
    }
}

/// The layout to bring a column of this Arrow type into.
fn layout(arrow: &DataType, ty: &PgType) -> Result<DataType> {
    if let DataType::Dictionary(_, value) = arrow {
        return layout(value, ty);
    }
    Ok(match (ty, arrow) {
        (_, DataType::Null) => DataType::Null,
        (PgType::Numeric(_), DataType::Decimal128(..) | DataType::Decimal256(..) | DataType::BinaryView) => {
            arrow.clone()
        }
        (PgType::Numeric(_), DataType::Decimal32(p, s) | DataType::Decimal64(p, s)) => DataType::Decimal128(*p, *s),
        // The plan has looked the names up.
        (ty, DataType::Utf8 | DataType::LargeUtf8 | DataType::Utf8View) if ty.is_object() => DataType::Utf8,
        (PgType::Timestamp | PgType::Timestamptz, DataType::Timestamp(_, zone)) => {
            DataType::Timestamp(TimeUnit::Microsecond, zone.clone())
        }
        (PgType::Interval, DataType::Duration(_)) => DataType::Duration(TimeUnit::Microsecond),
        (PgType::Array(_) | PgType::Int2Vector | PgType::OidVector, list) => match list {
            DataType::List(item)
            | DataType::LargeList(item)
            | DataType::ListView(item)
            | DataType::LargeListView(item)
            | DataType::FixedSizeList(item, _) => DataType::List(Arc::clone(item)),
            // A vector or an array that is already text.
            DataType::Utf8 | DataType::LargeUtf8 | DataType::Utf8View => DataType::Utf8,
            other => return Err(mismatch(other, ty)),
        },
        _ => ty.arrow(),
    })
}

fn convert(array: &dyn Array, wanted: &DataType, ty: &PgType) -> Result<ArrayRef> {
    let strict = CastOptions { safe: false, ..CastOptions::default() };
    cast_with_options(array, wanted, &strict).map_err(|error| match error {
        arrow::error::ArrowError::CastError(_) | arrow::error::ArrowError::ComputeError(_) => {
            Error::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, format!("{ty} out of range")).detail(error.to_string())
        }
        other => Error::internal(other.to_string()),
    })
}

fn mismatch(arrow: &DataType, ty: &PgType) -> Error {
    Error::internal(format!("a column of {arrow} cannot be shown as {ty}"))
}
