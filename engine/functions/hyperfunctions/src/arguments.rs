//! The parameters of hyperfunctions, and their values in one row.

use crate::outcome::{Outcome, Stop, invalid, known};
use crate::summary::Summary;
use crate::values::{Item, turned};
use arrow::array::{Array, ArrayRef, AsArray};
use arrow::datatypes::{DataType, Float64Type, Int64Type, IntervalMonthDayNanoType, TimestampMicrosecondType};
use functions::raise;
use functions::scalar::no_function;
use functions::time::date_arithmetic::shift;
use functions::types::{Class, INTERVAL, class, timestamptz};
use proto::{Error, SqlState};
use types::Zone;

#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Type {
    Blob,
    Bool,
    Float,
    Floats,
    Int,
    Interval,
    Text,
    Time,
    /// An `Item`. As a result: of the type of the last argument.
    Any,
    /// As a result: of the type of the second argument.
    Data,
}

impl Type {
    pub fn arrow(self) -> DataType {
        match self {
            Type::Blob => DataType::Binary,
            Type::Bool => DataType::Boolean,
            Type::Float => DataType::Float64,
            Type::Floats => DataType::new_list(DataType::Float64, true),
            Type::Int => DataType::Int64,
            Type::Interval => INTERVAL,
            Type::Text | Type::Any | Type::Data => DataType::Utf8,
            Type::Time => timestamptz(),
        }
    }

    /// What an argument is cast to.
    pub fn coerced(self, given: &DataType) -> Option<DataType> {
        let own = match class(given) {
            Class::Integer => Type::Int,
            Class::Float | Class::Numeric => Type::Float,
            Class::Date | Class::Timestamp | Class::Timestamptz => Type::Time,
            Class::Text | Class::Unknown => return Some(self.arrow()),
            Class::Interval if self != Type::Any => Type::Interval,
            _ if self == Type::Any => Type::Text,
            _ if given.is_nested() => Type::Floats,
            _ => (*given == DataType::Binary).then_some(Type::Blob)?,
        };
        if self == Type::Any {
            Some(own.arrow())
        } else {
            (own == self || (own, self) == (Type::Int, Type::Float)).then(|| self.arrow())
        }
    }
}

/// Those that must be given, and those that may follow.
#[derive(Debug, Clone, Copy)]
pub struct Parameters(pub &'static [Type], pub &'static [Type]);

impl Parameters {
    pub fn coerced(self, name: &str, given: &[DataType]) -> datafusion::common::Result<Vec<DataType>> {
        let types =
            self.0.iter().chain(self.1).zip(given).map(|(own, given)| own.coerced(given)).collect::<Option<Vec<_>>>();
        types
            .filter(|types| types.len() == given.len() && given.len() >= self.0.len())
            .ok_or_else(|| raise(no_function(name, given)))
    }
}

#[derive(Clone, Copy)]
pub struct Row<'a> {
    pub function: &'a str,
    pub columns: &'a [ArrayRef],
    pub row: usize,
    pub zone: Zone,
}

impl<'a> Row<'a> {
    fn column(&self, at: usize) -> Outcome<&'a ArrayRef> {
        known(self.columns.get(at).filter(|column| column.is_valid(self.row)))
    }

    pub fn float(&self, at: usize) -> Outcome<f64> {
        Ok(self.column(at)?.as_primitive::<Float64Type>().value(self.row))
    }

    pub fn floats(&self, at: usize) -> Outcome<Vec<f64>> {
        self.column(at)?.as_list::<i32>().value(self.row).as_primitive::<Float64Type>().iter().map(known).collect()
    }

    pub fn int(&self, at: usize) -> Outcome<i64> {
        Ok(self.column(at)?.as_primitive::<Int64Type>().value(self.row))
    }

    /// A size, within its limits.
    pub fn size(&self, at: usize, what: &str, limits: std::ops::RangeInclusive<u32>) -> Outcome<u32> {
        let size = u32::try_from(self.int(at)?).ok().filter(|size| limits.contains(size));
        size.ok_or_else(|| {
            invalid(format!("{what} of {} must be between {} and {}", self.function, limits.start(), limits.end()))
        })
    }

    pub fn time(&self, at: usize) -> Outcome<i64> {
        Ok(self.column(at)?.as_primitive::<TimestampMicrosecondType>().value(self.row))
    }

    /// The time that is the interval at `at` later than `start`.
    pub fn after(&self, start: i64, at: usize) -> Outcome<i64> {
        let end =
            shift(start, self.column(at)?.as_primitive::<IntervalMonthDayNanoType>().value(self.row), 1, self.zone);
        end.filter(|end| *end > start).ok_or_else(|| {
            invalid(format!("an interval of {} must be positive, and end in the range of times", self.function))
        })
    }

    /// A start, and an interval behind it.
    pub fn period(&self, at: usize) -> Outcome<(i64, i64)> {
        Ok((self.time(at)?, self.after(self.time(at)?, at + 1)?))
    }

    pub fn text(&self, at: usize) -> Outcome<&'a str> {
        Ok(self.column(at)?.as_string::<i32>().value(self.row))
    }

    pub fn item(&self, at: usize) -> Outcome<Item> {
        Ok(match self.column(at)?.data_type() {
            DataType::Int64 => Item::Int(self.int(at)?),
            // One NaN and one zero.
            DataType::Float64 => self
                .float(at)
                .map(|value| if value.is_nan() { f64::NAN } else { value + 0.0 })
                .map(|value| Item::Float(turned(value.to_bits().cast_signed())))?,
            DataType::Utf8 => Item::Text(self.text(at)?.to_owned()),
            _ => Item::Time(self.time(at)?),
        })
    }

    pub fn any_summary(&self, at: usize) -> Outcome<Summary> {
        Summary::decode(self.column(at)?.as_binary::<i32>().value(self.row))
    }

    /// One of a certain kind.
    pub fn summary<T: TryFrom<Summary, Error = Summary>>(&self, at: usize) -> Outcome<T> {
        T::try_from(self.any_summary(at)?).or_else(|other| self.refuse(&other))
    }

    pub fn refuse<T>(&self, summary: &Summary) -> Outcome<T> {
        let text = format!("function {}({}) does not exist", shown_name(self.function), summary.type_name());
        Err(Stop::Failed(Error::new(SqlState::UNDEFINED_FUNCTION, text)))
    }
}

/// The name of an accessor in SQL.
pub fn shown_name(name: &str) -> &str {
    name.split_once("_of_").map_or(name, |(name, _)| name)
}
