//! A value that was read before, in the Arrow form of the builder's type.

use super::{ColumnBuilder, Values, arrow_interval, limited_interval, limited_timestamp};
use arrow::datatypes::IntervalMonthDayNano;
use proto::{Error, Result};

/// One value as Arrow holds it, neither NULL nor an array.
#[derive(Debug, Clone, Copy)]
pub enum Datum<'a> {
    Bool(bool),
    Int2(i16),
    Int4(i32),
    Int8(i64),
    Oid(u32),
    Float4(f32),
    Float8(f64),
    /// The digits, the precision and the scale.
    Decimal(i128, u8, i8),
    /// The sort key of a `numeric`.
    Numeric(&'a [u8]),
    Text(&'a str),
    Bytes(&'a [u8]),
    Date(i32),
    Time(i64),
    Timestamp(i64),
    Interval(IntervalMonthDayNano),
}

impl ColumnBuilder {
    /// Text is checked and shaped as `append_text` does it.
    ///
    /// # Errors
    /// As `append_text`; internal for a value of another Arrow type.
    pub fn append_datum(&mut self, value: Datum<'_>) -> Result<()> {
        match (&mut self.values, value) {
            (Values::Bool(builder), Datum::Bool(value)) => builder.append_value(value),
            (Values::Int2(builder), Datum::Int2(value)) => builder.append_value(value),
            (Values::Int4(builder), Datum::Int4(value)) => builder.append_value(value),
            (Values::Int8(builder), Datum::Int8(value)) => builder.append_value(value),
            (Values::Oid(builder), Datum::Oid(value)) => builder.append_value(value),
            (Values::Float4(builder), Datum::Float4(value)) => builder.append_value(value),
            (Values::Float8(builder), Datum::Float8(value)) => builder.append_value(value),
            (Values::Decimal(builder, limits), Datum::Decimal(value, precision, scale))
                if (limits.precision, limits.scale) == (precision, scale) =>
            {
                builder.append_value(value);
            }
            (Values::Numeric(builder), Datum::Numeric(key)) => builder.append_key(key),
            (Values::Text(_), Datum::Text(text)) => self.append_text(text.as_bytes())?,
            (Values::Bytes(builder), Datum::Bytes(value)) => builder.append_value(self.ty.fitted(value)?),
            (Values::Date(builder), Datum::Date(value)) => builder.append_value(value),
            (Values::Time(builder), Datum::Time(us)) => builder.append_value(self.limits.time(us)),
            (Values::Timestamp(builder), Datum::Timestamp(us)) => {
                builder.append_value(limited_timestamp(self.limits, us)?);
            }
            (Values::Interval(builder), Datum::Interval(value)) => {
                let parts = (value.months, value.days, value.nanoseconds / 1000);
                builder.append_value(arrow_interval(limited_interval(self.limits, parts)?)?);
            }
            _ => return Err(Error::internal(format!("a value of another type for a column of type {}", self.ty))),
        }
        Ok(())
    }

    /// Appends one array, whose elements `fill` appends to the builder that it is given.
    ///
    /// # Errors
    /// Those of `fill`; internal when the column holds no arrays.
    pub fn append_array(&mut self, fill: impl FnOnce(&mut ColumnBuilder) -> Result<()>) -> Result<()> {
        let Values::List(list) = &mut self.values else {
            return Err(Error::internal(format!("an array for a column of type {}", self.ty)));
        };
        fill(&mut list.elements)?;
        list.end()
    }
}
