//! Values of time columns in the units of chunks: microseconds, for dates too, or what an integer column counts.

use arrow::array::{Array, ArrayRef, AsArray, Int64Array};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Date32Type, Int64Type, TimeUnit};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::Operator;
use proto::{Error, Result, TimeRanges};
use std::sync::Arc;

pub(super) const DAY_US: i64 = 86_400_000_000;

/// # Errors
/// `0A000` for a type that no time column can have.
pub fn times_of(column: &dyn Array) -> Result<Int64Array> {
    match column.data_type() {
        DataType::Date32 => {
            Ok(column.as_primitive::<Date32Type>().unary(|days| i64::from(days).saturating_mul(DAY_US)))
        }
        DataType::Timestamp(TimeUnit::Microsecond, _) | DataType::Int16 | DataType::Int32 | DataType::Int64 => {
            let integers = cast(column, &DataType::Int64).map_err(|error| Error::internal(error.to_string()))?;
            Ok(integers.as_primitive::<Int64Type>().clone())
        }
        other => Err(Error::unsupported(format!("a time column of type {other}"))),
    }
}

/// `None` for NULL, and for what is no time.
pub fn time_of(value: &ScalarValue) -> Option<i64> {
    times_of(&value.to_array().ok()?).ok()?.iter().next()?
}

/// The inverse of `times_of`.
pub(super) fn column_of(times: &Int64Array, ty: &DataType) -> datafusion::common::Result<ArrayRef> {
    let day = |us: i64| match us {
        i64::MIN => i32::MIN,
        i64::MAX => i32::MAX,
        us => us.div_euclid(DAY_US) as i32,
    };
    Ok(if *ty == DataType::Date32 { Arc::new(times.unary::<_, Date32Type>(day)) } else { cast(times, ty)? })
}

/// Exactly the times for which `time <op> value` holds. `None` where ranges cannot say it.
pub(crate) fn compared_times(op: Operator, value: &ScalarValue) -> Option<TimeRanges> {
    let time = time_of(value).filter(|time| (i64::MIN + 1..i64::MAX - 1).contains(time))?;
    let (start, end) = match op {
        Operator::Eq => (time, time + 1),
        Operator::Gt => (time + 1, i64::MAX),
        Operator::GtEq => (time, i64::MAX),
        Operator::Lt => (i64::MIN, time),
        Operator::LtEq => (i64::MIN, time + 1),
        _ => return None,
    };
    Some(TimeRanges::between(start, end))
}
