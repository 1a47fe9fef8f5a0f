//! Converts between Arrow columns and ranges or their bounds. NULL is `None`.

use super::forms::parse_brackets;
use super::{Multirange, Point, Range, RangeType, float_of_rank, rank_of_float};
use crate::TimeContext;
use crate::numeric::{Numbers, NumericBuilder};
use arrow::array::{ArrayRef, AsArray, Int64Array, StringArray};
use arrow::compute::cast;
use arrow::datatypes::{
    DataType, Date32Type, Float64Type, Int32Type, Int64Type, Time64MicrosecondType, TimestampMicrosecondType,
};
use proto::{Error, Result};
use std::sync::Arc;

impl RangeType {
    /// Reads a column of this type. A multirange is read as the smallest range that contains it.
    ///
    /// # Errors
    /// For a column that holds anything else.
    pub fn ranges(self, column: &ArrayRef) -> Result<Vec<Option<Range>>> {
        let texts = held_as(column, &DataType::Utf8)?;
        let parsed = |text: &str| match text.starts_with('{') {
            true => self.parse_multirange(text, &TimeContext::UTC).map(|value| value.hull()),
            false => self.parse(text, &TimeContext::UTC),
        };
        texts.as_string::<i32>().iter().map(|text| text.map(parsed).transpose()).collect()
    }

    /// Reads a column of multiranges, or of ranges.
    ///
    /// # Errors
    /// For a column that holds anything else.
    pub fn multiranges(self, column: &ArrayRef) -> Result<Vec<Option<Multirange>>> {
        let texts = held_as(column, &DataType::Utf8)?;
        let parsed = |text: &str| match text.starts_with('{') {
            true => self.parse_multirange(text, &TimeContext::UTC),
            false => self.parse(text, &TimeContext::UTC).map(|range| Multirange::from_iter([range])),
        };
        texts.as_string::<i32>().iter().map(|text| text.map(parsed).transpose()).collect()
    }

    /// Reads a column of the subtype.
    ///
    /// # Errors
    /// For a column that holds anything else.
    pub fn points(self, column: &ArrayRef) -> Result<Vec<Option<Point>>> {
        match self {
            RangeType::Numeric => {
                let numbers = Numbers::new(column)?;
                (0..column.len()).map(|row| Ok(numbers.get(row)?.map(Point::Numeric))).collect()
            }
            RangeType::Uuid | RangeType::Text => {
                let texts = held_as(column, &DataType::Utf8)?;
                Ok(texts.as_string::<i32>().iter().map(|text| text.map(str::to_owned).map(Point::Text)).collect())
            }
            RangeType::Float8 => {
                let floats = held_as(column, &DataType::Float64)?;
                let point = |value: Option<f64>| value.map(rank_of_float).map(Point::Integer);
                Ok(floats.as_primitive::<Float64Type>().iter().map(point).collect())
            }
            _ => {
                let integers = held_as(column, &DataType::Int64)?;
                Ok(integers.as_primitive::<Int64Type>().iter().map(|value| value.map(Point::Integer)).collect())
            }
        }
    }

    /// Makes a column of the subtype.
    pub fn point_column(self, points: &[Option<Point>]) -> ArrayRef {
        let integer = |point: &Option<Point>| if let Some(Point::Integer(value)) = point { Some(*value) } else { None };
        let integers = || points.iter().map(integer).collect::<Int64Array>();
        match self {
            RangeType::Int4 | RangeType::ContinuousInt4 => {
                Arc::new(integers().unary::<_, Int32Type>(|value| value as i32))
            }
            RangeType::Int8 | RangeType::ContinuousInt8 => Arc::new(integers()),
            RangeType::Date | RangeType::ContinuousDate => {
                Arc::new(integers().unary::<_, Date32Type>(|days| days as i32))
            }
            RangeType::Float8 => Arc::new(integers().unary::<_, Float64Type>(float_of_rank)),
            RangeType::Time => Arc::new(integers().reinterpret_cast::<Time64MicrosecondType>()),
            RangeType::Uuid | RangeType::Text => {
                let texts = points.iter().map(|point| match point {
                    Some(Point::Text(text)) => Some(text.as_str()),
                    _ => None,
                });
                Arc::new(texts.collect::<StringArray>())
            }
            RangeType::Timestamp | RangeType::Timestamptz => Arc::new(
                integers().reinterpret_cast::<TimestampMicrosecondType>().with_data_type(self.subtype().arrow()),
            ),
            RangeType::Numeric => {
                let mut numbers = NumericBuilder::with_capacity(points.len());
                for point in points {
                    numbers.append_option(if let Some(Point::Numeric(value)) = point { Some(value) } else { None });
                }
                numbers.finish()
            }
        }
    }

    /// Applies the constructor to each row. `brackets` has texts such as `[)`.
    ///
    /// # Errors
    /// As [`RangeType::between`]; `42601` for other brackets, and `22000` for NULL in their place.
    pub fn constructed(self, lower: &ArrayRef, upper: &ArrayRef, brackets: &ArrayRef) -> Result<Vec<Range>> {
        let brackets = held_as(brackets, &DataType::Utf8)?;
        let rows = self.points(lower)?.into_iter().zip(self.points(upper)?).zip(brackets.as_string::<i32>());
        rows.map(|((lower, upper), brackets)| self.between(lower, upper, parse_brackets(brackets)?)).collect()
    }
}

fn held_as(column: &ArrayRef, ty: &DataType) -> Result<ArrayRef> {
    cast(column, ty).map_err(|error| Error::internal(error.to_string()))
}
