//! Values as PostgreSQL 15 prints them in a session's zone and styles.

use super::array_text::write_element;
use super::calendar::US_PER_DAY;
use super::datetime::{ByteaOutput, write_date, write_time, write_timestamp, write_timestamptz};
use super::decimal::{write_decimal, write_decimal256};
use super::digits::push_integer;
use super::float::{FLOAT4_DIGITS, FLOAT8_DIGITS, write_float4, write_float8, write_rounded};
use super::interval::write_interval;
use super::plain::{write_bytea, write_escaped};
use super::values::{Column, Values};
use super::{Formatter, PgType, TimeContext};
use arrow::array::Array;
use proto::Result;

impl Formatter {
    /// One value; the caller has seen that it is not null. For more than one row use `ColumnText`.
    ///
    /// # Errors
    /// As `ColumnText::new`.
    pub fn format(&self, array: &dyn Array, row: usize, ty: &PgType, out: &mut Vec<u8>) -> Result<()> {
        ColumnText::new(&array.slice(row, 1), ty, self)?.write(0, out);
        Ok(())
    }
}

/// A column made ready to be written as text, row by row.
pub struct ColumnText {
    pub(super) column: Column,
    pub(super) formatter: Formatter,
}

impl ColumnText {
    /// # Errors
    /// Internal when the Arrow type cannot hold the Postgres type; 22003 when a value does not fit it.
    pub fn new(array: &dyn Array, ty: &PgType, formatter: &Formatter) -> Result<ColumnText> {
        Ok(ColumnText { column: Column::new(array, ty)?, formatter: *formatter })
    }

    #[inline]
    pub fn is_null(&self, row: usize) -> bool {
        self.column.is_null(row)
    }

    /// Appends the text of a row that is not null.
    #[inline]
    pub fn write(&self, row: usize, out: &mut Vec<u8>) {
        write(&self.column, row, &self.formatter, out);
    }
}

fn write(column: &Column, row: usize, formatter: &Formatter, out: &mut Vec<u8>) {
    match &column.values {
        Values::Null => {}
        Values::Bool(values) => out.push(if values.value(row) { b't' } else { b'f' }),
        Values::Int2(values) => push_integer(i64::from(values.value(row)), out),
        Values::Int4(values) => push_integer(i64::from(values.value(row)), out),
        Values::Int8(values) => push_integer(values.value(row), out),
        Values::Oid(values) => match column.ty {
            PgType::Regtype if let Some(built_in) = PgType::from_oid(values.value(row)) => {
                out.extend_from_slice(built_in.to_string().as_bytes());
            }
            _ => push_integer(i64::from(values.value(row)), out),
        },
        Values::Float4(values) => match formatter.styles.float_digits {
            None => write_float4(values.value(row), out),
            Some(more) => write_rounded(f64::from(values.value(row)), FLOAT4_DIGITS + more, out),
        },
        Values::Float8(values) => match formatter.styles.float_digits {
            None => write_float8(values.value(row), out),
            Some(more) => write_rounded(values.value(row), FLOAT8_DIGITS + more, out),
        },
        Values::Decimal(values) => write_decimal(values.value(row), values.scale(), out),
        Values::Decimal256(values) => write_decimal256(values.value(row), values.scale(), out),
        Values::Words(words) => write_decimal(i128::from(words[row].digits), words[row].scale as i8, out),
        Values::Numeric(values) => values[row].write(out),
        Values::Text(values) => {
            let text = values.value(row);
            if let PgType::Row(own) = &column.ty
                && let Ok(shown) = own.reformat(text, &TimeContext::UTC, formatter)
            {
                out.extend_from_slice(shown.as_bytes());
                return;
            }
            if let Some(ty) = column.ty.ranges()
                && ty.has_times()
                && *formatter != Formatter::UTC
                && let Ok(shown) = ty.rewritten(&column.ty, text, &TimeContext::UTC, formatter)
            {
                out.extend_from_slice(shown.as_bytes());
                return;
            }
            out.extend_from_slice(text.as_bytes());
            if let PgType::Bpchar(Some(n)) = column.ty {
                let padding = (n as usize).saturating_sub(text.chars().count());
                out.extend(std::iter::repeat_n(b' ', padding));
            }
        }
        Values::Bytes(values) if let Some(forms) = column.ty.canonical_bytes() => {
            (forms.write_text)(values.value(row), out)
        }
        Values::Bytes(values) => match formatter.styles.bytea {
            ByteaOutput::Hex => write_bytea(values.value(row), out),
            ByteaOutput::Escape => write_escaped(values.value(row), out),
        },
        Values::Date(values) => write_date(values.value(row), &formatter.styles, out),
        Values::Time(values) => write_time(values.value(row), out),
        Values::Timestamp(values) => match column.ty {
            PgType::Timestamptz => write_timestamptz(values.value(row), formatter, out),
            _ => write_timestamp(values.value(row), &formatter.styles, out),
        },
        Values::Interval(values) => {
            let value = values.value(row);
            write_interval(value.months, value.days, value.nanoseconds / 1_000, formatter.styles.interval, out);
        }
        Values::Difference(values) => {
            let us = values.value(row);
            write_interval(0, (us / US_PER_DAY) as i32, us % US_PER_DAY, formatter.styles.interval, out);
        }
        Values::List(lists, elements) => {
            let offsets = lists.value_offsets();
            let range = offsets[row] as usize..offsets[row + 1] as usize;
            match column.ty {
                PgType::Int2Vector | PgType::OidVector => write_vector(elements, range, formatter, out),
                _ => write_array(elements, range, formatter, out),
            }
        }
    }
}

fn write_array(elements: &Column, range: std::ops::Range<usize>, formatter: &Formatter, out: &mut Vec<u8>) {
    let mut text = Vec::new();
    out.push(b'{');
    for index in range.clone() {
        if index > range.start {
            out.push(elements.ty.delimiter());
        }
        if elements.is_null(index) {
            out.extend_from_slice(b"NULL");
            continue;
        }
        text.clear();
        write(elements, index, formatter, &mut text);
        match elements.values {
            // An array inside an array keeps its braces.
            Values::List(..) => out.extend_from_slice(&text),
            _ => write_element(&text, out),
        }
    }
    out.push(b'}');
}

/// `int2vector`: elements with blanks between.
fn write_vector(elements: &Column, range: std::ops::Range<usize>, formatter: &Formatter, out: &mut Vec<u8>) {
    for index in range.clone() {
        if index > range.start {
            out.push(b' ');
        }
        write(elements, index, formatter, out);
    }
}
