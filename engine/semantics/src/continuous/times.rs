//! Values of time columns in the units of chunks: microseconds, for dates too, or what an integer column counts.

use arrow::array::{ArrayRef, Int64Array};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Date32Type};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::Operator;
use definitions::continuous::times_of;
use proto::TimeRanges;
use std::sync::Arc;
use types::calendar::US_PER_DAY;

/// `None` for NULL, and for what is no time.
pub fn time_of(value: &ScalarValue) -> Option<i64> {
    times_of(&value.to_array().ok()?).ok()?.iter().next()?
}

/// The inverse of `times_of`.
pub(super) fn column_of(times: &Int64Array, ty: &DataType) -> datafusion::common::Result<ArrayRef> {
    let day = |us: i64| match us {
        i64::MIN => i32::MIN,
        i64::MAX => i32::MAX,
        us => us.div_euclid(US_PER_DAY) as i32,
    };
    Ok(if *ty == DataType::Date32 { Arc::new(times.unary::<_, Date32Type>(day)) } else { cast(times, ty)? })
}

/// Exactly the times for which `time <op> value` holds. `None` where ranges cannot say it.
pub fn compared_times(op: Operator, value: &ScalarValue) -> Option<TimeRanges> {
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
