//! TimescaleDB's conversions between times and the microseconds since 1970 that its catalog tables hold.

use crate::raise;
use crate::scalar::{Call, Function};
use crate::types::{INT8, INTERVAL, TIMESTAMP, timestamptz};
use arrow::array::{ArrayRef, AsArray};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Int64Type, IntervalMonthDayNano, IntervalMonthDayNanoType, TimestampMicrosecondType};
use datafusion::common::Result;
use proto::{Error, SqlState};
use std::sync::Arc;
use types::calendar::{TIMESTAMP_MIN, US_PER_DAY};

pub fn functions() -> Vec<Function> {
    vec![
        Function::fixed("to_unix_microseconds", [timestamptz()], INT8, numbers),
        Function::fixed("from_unix_microseconds", [INT8], timestamptz(), times),
        Function::fixed("to_timestamp_without_timezone", [INT8], TIMESTAMP, times),
        Function::fixed("usec_to_interval", [INT8], INTERVAL, intervals),
    ]
}

fn numbers(call: &Call) -> Result<ArrayRef> {
    Ok(cast(&call.array(0)?, &DataType::Int64)?)
}

fn times(call: &Call) -> Result<ArrayRef> {
    let numbers = call.array(0)?;
    let numbers = numbers.as_primitive::<Int64Type>();
    if numbers.iter().flatten().any(|us| us != i64::MIN && us < TIMESTAMP_MIN) {
        return Err(raise(Error::new(SqlState::DATETIME_FIELD_OVERFLOW, "timestamp out of range")));
    }
    Ok(Arc::new(numbers.reinterpret_cast::<TimestampMicrosecondType>().with_data_type(call.result.clone())))
}

fn intervals(call: &Call) -> Result<ArrayRef> {
    let interval = |us: i64| IntervalMonthDayNano::new(0, (us / US_PER_DAY) as i32, us % US_PER_DAY * 1000);
    Ok(Arc::new(call.array(0)?.as_primitive::<Int64Type>().unary::<_, IntervalMonthDayNanoType>(interval)))
}
