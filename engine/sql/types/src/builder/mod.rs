//! Text and binary input, one value at a time, into an Arrow column of the type's own layout.
//!
//! After a failed append the builder is good for nothing but dropping. Columns of text are bounded by their caller: Arrow's offsets end at
//! 2 GiB, and no batch is meant to come near that.

use super::array_text::{other_dimensions, split_array, split_nested};
use super::datetime::{parse_date, parse_time, parse_timestamp, parse_timestamptz};
use super::decimal::{DecimalLimits, decimal_from_binary, parse_decimal};
use super::float::{parse_float4, parse_float8};
use super::interval::parse_interval_as;
use super::json::{check_json, normalize_jsonb};
use super::numeric::{Numeric, NumericBuilder};
use super::pg_type::{CanonicalText, TimeLimits, bits};
use super::plain::{bpchar, name, one_char, parse_bool, parse_bytea, parse_integer, parse_oid, utf8, varchar};
use super::values::element_type;
use super::{Formatter, PgType, TimeContext};
use arrow::array::{
    Array, ArrayRef, BinaryBuilder, BooleanBuilder, Date32Builder, Decimal128Builder, Float32Builder, Float64Builder,
    Int16Builder, Int32Builder, Int64Builder, IntervalMonthDayNanoBuilder, ListArray, NullBufferBuilder, StringBuilder,
    Time64MicrosecondBuilder, TimestampMicrosecondBuilder, UInt32Builder,
};
use arrow::buffer::OffsetBuffer;
use arrow::datatypes::{DataType, IntervalMonthDayNano};
use proto::{Error, Result, SqlState};
use std::sync::Arc;

mod common;
mod from_binary;
mod from_datum;

pub use from_datum::Datum;

pub struct ColumnBuilder {
    ty: PgType,
    /// Of a type about time.
    limits: TimeLimits,
    canonical_text: Option<&'static CanonicalText>,
    context: TimeContext,
    values: Values,
}

enum Values {
    Bool(BooleanBuilder),
    Int2(Int16Builder),
    Int4(Int32Builder),
    Int8(Int64Builder),
    Oid(UInt32Builder),
    Float4(Float32Builder),
    Float8(Float64Builder),
    Decimal(Decimal128Builder, DecimalLimits),
    Numeric(NumericBuilder),
    Text(StringBuilder),
    Bytes(BinaryBuilder),
    Date(Date32Builder),
    Time(Time64MicrosecondBuilder),
    /// Both kinds; the type says which.
    Timestamp(TimestampMicrosecondBuilder),
    Interval(IntervalMonthDayNanoBuilder),
    List(Box<ListBuilder>),
}

/// A `match` on [`Values`] whose first arm stands for each of Arrow's own builders.
macro_rules! match_values {
    ($values:expr, { $builder:ident => $plain:expr, $($others:tt)* }) => {
        match $values {
            Values::Bool($builder) => $plain,
            Values::Int2($builder) => $plain,
            Values::Int4($builder) => $plain,
            Values::Int8($builder) => $plain,
            Values::Oid($builder) => $plain,
            Values::Float4($builder) => $plain,
            Values::Float8($builder) => $plain,
            Values::Decimal($builder, _) => $plain,
            Values::Text($builder) => $plain,
            Values::Bytes($builder) => $plain,
            Values::Date($builder) => $plain,
            Values::Time($builder) => $plain,
            Values::Timestamp($builder) => $plain,
            Values::Interval($builder) => $plain,
            $($others)*
        }
    };
}

struct ListBuilder {
    elements: ColumnBuilder,
    /// Ends of the lists so far, with a zero in front.
    offsets: Vec<i32>,
    nulls: NullBufferBuilder,
}

/// Bytes set aside per text value.
const TEXT_BYTES_GUESS: usize = 16;

impl ColumnBuilder {
    /// Room is made for `capacity` values. Times without a zone are read in the context's.
    pub fn new(ty: &PgType, context: TimeContext, capacity: usize) -> ColumnBuilder {
        let limits = if let PgType::Limited(_, limits) = ty { *limits } else { TimeLimits::default() };
        let values = match ty.unlimited() {
            PgType::Bool => Values::Bool(BooleanBuilder::with_capacity(capacity)),
            PgType::Int2 => Values::Int2(Int16Builder::with_capacity(capacity)),
            PgType::Int4 => Values::Int4(Int32Builder::with_capacity(capacity)),
            PgType::Int8 => Values::Int8(Int64Builder::with_capacity(capacity)),
            PgType::Float4 => Values::Float4(Float32Builder::with_capacity(capacity)),
            PgType::Float8 => Values::Float8(Float64Builder::with_capacity(capacity)),
            PgType::Numeric(None) => Values::Numeric(NumericBuilder::with_capacity(capacity)),
            ty if ty.is_wide() => Values::Numeric(NumericBuilder::with_capacity(capacity)),
            PgType::Numeric(Some((precision, scale))) => {
                let builder = Decimal128Builder::with_capacity(capacity).with_data_type(ty.arrow());
                Values::Decimal(builder, DecimalLimits { precision: *precision as u8, scale: *scale as i8 })
            }
            ty if *ty == PgType::Bytea || ty.canonical_bytes().is_some() => {
                Values::Bytes(BinaryBuilder::with_capacity(capacity, capacity * TEXT_BYTES_GUESS))
            }
            PgType::Date => Values::Date(Date32Builder::with_capacity(capacity)),
            PgType::Time => Values::Time(Time64MicrosecondBuilder::with_capacity(capacity)),
            PgType::Timestamp | PgType::Timestamptz => {
                let builder = TimestampMicrosecondBuilder::with_capacity(capacity).with_data_type(ty.arrow());
                Values::Timestamp(builder)
            }
            PgType::Interval => Values::Interval(IntervalMonthDayNanoBuilder::with_capacity(capacity)),
            ty if ty.is_object() || matches!(ty, PgType::Oid | PgType::Xid) => {
                Values::Oid(UInt32Builder::with_capacity(capacity))
            }
            PgType::Array(_) | PgType::Int2Vector | PgType::OidVector => {
                let element = element_type(ty).expect("the three types above have elements");
                Values::List(Box::new(ListBuilder {
                    elements: ColumnBuilder::new(&element, context, capacity),
                    offsets: vec![0],
                    nulls: NullBufferBuilder::new(capacity),
                }))
            }
            PgType::Composite(_) | PgType::State(_) => return ColumnBuilder::new(&ty.external(), context, capacity),
            _ => Values::Text(StringBuilder::with_capacity(capacity, capacity * TEXT_BYTES_GUESS)),
        };
        ColumnBuilder { ty: ty.clone(), limits, canonical_text: ty.unlimited().canonical_text(), context, values }
    }

    pub fn ty(&self) -> &PgType {
        &self.ty
    }

    pub fn len(&self) -> usize {
        use arrow::array::ArrayBuilder;
        match_values!(&self.values, {
            builder => builder.len(),
            Values::Numeric(builder) => builder.len(),
            Values::List(list) => list.offsets.len() - 1,
        })
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub fn append_null(&mut self) {
        match_values!(&mut self.values, {
            builder => builder.append_null(),
            Values::Numeric(builder) => builder.append_null(),
            Values::List(list) => {
                list.offsets.push(list.elements.len() as i32);
                list.nulls.append_null();
            }
        })
    }

    /// Reads a value as its `typinput` would.
    ///
    /// # Errors
    /// 22021 for bytes that are no text, otherwise what PostgreSQL gives for the type.
    pub fn append_text(&mut self, bytes: &[u8]) -> Result<()> {
        self.append_str(utf8(bytes)?)
    }

    /// As `append_text`, for what is known to be text without zero bytes.
    ///
    /// # Errors
    /// As `append_text`.
    pub fn append_str(&mut self, text: &str) -> Result<()> {
        match &mut self.values {
            Values::Bool(builder) => builder.append_value(match text {
                "t" => true,
                "f" => false,
                other => parse_bool(other)?,
            }),
            Values::Int2(builder) => builder.append_value(parse_integer(text, "smallint")?),
            Values::Int4(builder) => builder.append_value(parse_integer(text, "integer")?),
            Values::Int8(builder) => builder.append_value(parse_integer(text, "bigint")?),
            Values::Oid(builder) => builder.append_value(match self.ty {
                // `regproc` of nothing.
                _ if text == "-" && self.ty != PgType::Oid => 0,
                PgType::Regtype if let Some(built_in) = PgType::parse(text) => built_in.oid(),
                // As in PostgreSQL 15, the full number of a transaction loses its upper half.
                PgType::Xid if let Ok(number) = text.parse::<u64>() => number as u32,
                _ => parse_oid(text, "oid")?,
            }),
            Values::Float4(builder) => builder.append_value(parse_float4(text)?),
            Values::Float8(builder) => builder.append_value(parse_float8(text)?),
            Values::Decimal(builder, limits) => builder.append_value(parse_decimal(text, *limits)?),
            Values::Numeric(builder) => builder.append(&Numeric::parse(text)?.within(&self.ty)?),
            Values::Text(builder) if let Some(forms) = self.canonical_text => {
                builder.append_value(bits::checked((forms.from_text)(text, &self.context, self.limits)?, &self.ty)?)
            }
            Values::Text(builder) if let Some(ty) = self.ty.ranges() => {
                builder.append_value(ty.rewritten(&self.ty, text, &self.context, &Formatter::UTC)?);
            }
            Values::Text(builder) if let PgType::Row(own) = &self.ty => {
                builder.append_value(own.reformat(text, &self.context, &Formatter::UTC)?);
            }
            Values::Text(builder) => append_string(&self.ty, text, builder)?,
            Values::Bytes(builder) if let Some(forms) = self.ty.canonical_bytes() => {
                builder.append_value(self.ty.fitted(&(forms.from_text)(text)?)?)
            }
            Values::Bytes(builder) => builder.append_value(parse_bytea(text)?),
            Values::Date(builder) => builder.append_value(parse_date(text, &self.context)?),
            Values::Time(builder) => builder.append_value(self.limits.time(parse_time(text, &self.context)?)),
            Values::Timestamp(builder) => {
                let us = match self.ty.unlimited() {
                    PgType::Timestamptz => parse_timestamptz(text, &self.context)?,
                    _ => parse_timestamp(text, &self.context)?,
                };
                builder.append_value(limited_timestamp(self.limits, us)?);
            }
            Values::Interval(builder) => {
                let interval = parse_interval_as(text, self.limits.fields, self.context.styles.interval)?;
                builder.append_value(arrow_interval(limited_interval(self.limits, interval)?)?);
            }
            Values::List(list) if list.dimensions() > 1 => {
                let (lengths, elements) = split_nested(text, self.ty.delimiter())?;
                list.append_nested(&lengths, &mut elements.into_iter(), &|builder, element| {
                    builder.append_str(&element)
                })?;
            }
            Values::List(list) => {
                let elements = match self.ty {
                    PgType::Int2Vector | PgType::OidVector => text
                        .split_ascii_whitespace()
                        .map(|element| Some(element.to_owned()))
                        .collect::<Vec<Option<String>>>(),
                    _ => split_array(text, &self.ty)?,
                };
                list.append(elements, |builder, element| builder.append_str(&element))?;
            }
        }
        Ok(())
    }

    /// The column; the builder is empty afterwards. Its Arrow type is `ty.arrow()`.
    pub fn finish(&mut self) -> ArrayRef {
        let array: ArrayRef = match_values!(&mut self.values, {
            builder => Arc::new(builder.finish()),
            Values::Numeric(builder) => builder.finish(),
            Values::List(list) => list.finish(&self.ty),
        });
        debug_assert_eq!(*array.data_type(), self.ty.arrow());
        array
    }
}

impl ListBuilder {
    fn append<T>(
        &mut self,
        elements: impl IntoIterator<Item = Option<T>>,
        append: impl Fn(&mut ColumnBuilder, T) -> Result<()>,
    ) -> Result<()> {
        for element in elements {
            match element {
                Some(element) => append(&mut self.elements, element)?,
                None => self.elements.append_null(),
            }
        }
        self.end()
    }

    fn dimensions(&self) -> usize {
        self.elements.ty.innermost().1 + 1
    }

    /// An array with these lengths, none for an empty one, out of its elements in their order.
    fn append_nested<T>(
        &mut self,
        lengths: &[usize],
        elements: &mut dyn Iterator<Item = Option<T>>,
        append: &dyn Fn(&mut ColumnBuilder, T) -> Result<()>,
    ) -> Result<()> {
        let dimensions = self.dimensions();
        match (lengths, &mut self.elements.values) {
            ([], _) => self.end(),
            _ if lengths.len() != dimensions => Err(other_dimensions(lengths.len(), dimensions)),
            ([count, inner @ ..], Values::List(rows)) if !inner.is_empty() => {
                (0..*count).try_for_each(|_| rows.append_nested(inner, elements, append))?;
                self.end()
            }
            _ => self.append(elements.take(lengths[0]), append),
        }
    }

    fn end(&mut self) -> Result<()> {
        let too_large =
            |_| Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "array size exceeds the maximum allowed (134217727)");
        self.offsets.push(i32::try_from(self.elements.len()).map_err(too_large)?);
        self.nulls.append_non_null();
        Ok(())
    }

    fn finish(&mut self, ty: &PgType) -> ArrayRef {
        let offsets = std::mem::replace(&mut self.offsets, vec![0]);
        let DataType::List(field) = ty.arrow() else { unreachable!("only types with elements have a list builder") };
        let offsets = OffsetBuffer::new(offsets.into());
        Arc::new(ListArray::new(field, offsets, self.elements.finish(), self.nulls.finish()))
    }
}

fn append_string(ty: &PgType, text: &str, builder: &mut StringBuilder) -> Result<()> {
    match ty {
        PgType::Varchar(Some(n)) => builder.append_value(varchar(text, *n)?),
        PgType::Bpchar(Some(n)) => builder.append_value(bpchar(text, *n)?),
        PgType::Name => builder.append_value(name(text)),
        PgType::Char => builder.append_value(one_char(text)),
        PgType::Enum(ty) => builder.append_value(&ty.labels[ty.place(text)?]),
        PgType::Json => {
            check_json(text)?;
            builder.append_value(text);
        }
        PgType::Jsonb => builder.append_value(normalize_jsonb(text)?),
        PgType::Record => {
            return Err(
                Error::unsupported("input of type record").hint("Build the value with ROW(…), or pass it as jsonb.")
            );
        }
        _ => builder.append_value(text),
    }
    Ok(())
}

/// # Errors
/// 22008 when rounding leaves the range of timestamps.
pub(super) fn limited_timestamp(limits: TimeLimits, us: i64) -> Result<i64> {
    limits.timestamp(us).ok_or_else(|| Error::new(SqlState::DATETIME_FIELD_OVERFLOW, "timestamp out of range"))
}

/// # Errors
/// 22008 when rounding leaves the range of intervals.
pub(super) fn limited_interval(limits: TimeLimits, interval: (i32, i32, i64)) -> Result<(i32, i32, i64)> {
    limits.interval(interval).ok_or_else(|| Error::new(SqlState::DATETIME_FIELD_OVERFLOW, "interval out of range"))
}

/// # Errors
/// 22008 when the time part is beyond ±292 years, where Arrow's nanoseconds end.
pub(super) fn arrow_interval((months, days, us): (i32, i32, i64)) -> Result<IntervalMonthDayNano> {
    match us.checked_mul(1_000) {
        Some(nanoseconds) => Ok(IntervalMonthDayNano::new(months, days, nanoseconds)),
        None => Err(Error::new(SqlState::DATETIME_FIELD_OVERFLOW, "interval out of range")),
    }
}
