//! TimescaleDB's conversions between times and the microseconds since 1970 that its catalog tables hold.

use super::scalar::{Call, Function, Overload, raise};
use super::types::{INTERVAL, TIMESTAMP, timestamptz};
use arrow::array::{ArrayRef, AsArray};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Int64Type, IntervalMonthDayNano, IntervalMonthDayNanoType, TimestampMicrosecondType};
use datafusion::common::Result;
use datafusion::logical_expr::ScalarUDF;
use proto::{Error, SqlState};
use std::sync::Arc;
use types::calendar::{TIMESTAMP_MIN, US_PER_DAY};

pub fn functions() -> Vec<Arc<ScalarUDF>> {
    vec![
        Function::new("to_unix_microseconds", |_| Some(Overload::new([timestamptz()], DataType::Int64)), numbers).udf(),
        Function::new("from_unix_microseconds", |_| of_number(timestamptz()), times).udf(),
        Function::new("to_timestamp_without_timezone", |_| of_number(TIMESTAMP), times).udf(),
        Function::new("usec_to_interval", |_| of_number(INTERVAL), intervals).udf(),
    ]
}

fn of_number(result: DataType) -> Option<Overload> {
    Some(Overload::new([DataType::Int64], result))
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
