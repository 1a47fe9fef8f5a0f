//! Linear interpolation between two samples, for the gaps that `interpolate` fills.

use crate::numbers::arithmetic::{division_by_zero, out_of_range};
use crate::raise;
use crate::scalar::{Call, Function, Overload};
use arrow::array::{Array, ArrayRef, ArrowPrimitiveType, AsArray, Int64Array, PrimitiveArray};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Float32Type, Float64Type, Int16Type, Int32Type, Int64Type};
use datafusion::common::Result;
use proto::Error;
use std::sync::Arc;

/// `(time, time before, value before, time after, value after)`: see [`on_line`].
pub const ON_LINE: &str = "interpolate_between";

pub fn function() -> Function {
    Function::new(ON_LINE, |types| Some(Overload::new(types, types.get(2)?.clone())), evaluate)
}

/// One for each row.
pub struct Samples {
    pub times: Int64Array,
    pub values: ArrayRef,
}

fn evaluate(call: &Call) -> Result<ArrayRef> {
    let samples = |at: usize| -> Result<Samples> {
        Ok(Samples { times: as_numbers(&call.array(at)?)?, values: call.array(at + 1)? })
    };
    on_line(&as_numbers(&call.array(0)?)?, &samples(1)?, &samples(3)?)
}

/// Times in the units of their type.
///
/// # Errors
/// For another type.
pub fn as_numbers(times: &ArrayRef) -> Result<Int64Array> {
    let numbers = match times.data_type() {
        DataType::Date32 => cast(&cast(times, &DataType::Int32)?, &DataType::Int64)?,
        _ => cast(times, &DataType::Int64)?,
    };
    Ok(Int64Array::from(numbers.to_data()))
}

/// For each time, the value on the line through its two samples. A row that is both of its samples keeps its value.
///
/// # Errors
/// `22012` for two other samples of one time; `22003` where the line leaves the range of an integer.
pub fn on_line(times: &Int64Array, before: &Samples, after: &Samples) -> Result<ArrayRef> {
    let lines = Lines { times, before, after };
    let values = match before.values.data_type() {
        DataType::Int16 => lines.values::<Int16Type>(whole),
        DataType::Int32 => lines.values::<Int32Type>(whole),
        DataType::Int64 => lines.values::<Int64Type>(whole),
        DataType::Float32 => lines.values::<Float32Type>(|y0, y1, place| {
            let (done, left) = (place.done as f32, place.left as f32);
            Some((y0 * left + y1 * done) / (done + left))
        }),
        DataType::Float64 => lines.values::<Float64Type>(|y0, y1, place| {
            let (done, left) = (place.done as f64, place.left as f64);
            Some((y0 * left + y1 * done) / (done + left))
        }),
        other => Err(raise(Error::internal(format!("interpolation of {other}")))),
    };
    values.map(crate::columns::unsigned_nans)
}

/// Where a time is on the way from one sample to the other. The sum of both distances is positive.
#[derive(Clone, Copy)]
struct Place {
    done: i128,
    left: i128,
}

/// Integers are rounded as PostgreSQL rounds `numeric`: halves away from zero.
fn whole<N: Into<i64> + TryFrom<i128>>(y0: N, y1: N, place: Place) -> Option<N> {
    let (y0, y1): (i64, i64) = (y0.into(), y1.into());
    let length = place.done + place.left;
    let sum = (i128::from(y0) * place.left).checked_add(i128::from(y1) * place.done)?;
    let rounds_away = 2 * (sum % length).abs() >= length;
    N::try_from(sum / length + i128::from(rounds_away) * sum.signum()).ok()
}

struct Lines<'a> {
    times: &'a Int64Array,
    before: &'a Samples,
    after: &'a Samples,
}

impl Lines<'_> {
    fn values<T: ArrowPrimitiveType>(
        &self,
        value_at: impl Fn(T::Native, T::Native, Place) -> Option<T::Native>,
    ) -> Result<ArrayRef> {
        let before = self.before.times.iter().zip(self.before.values.as_primitive::<T>());
        let after = self.after.times.iter().zip(self.after.values.as_primitive::<T>());
        let values = self.times.iter().zip(before.zip(after)).map(|row| match row {
            (time, ((x0, y0), (x1, _))) if time == x0 && time == x1 => Ok(y0),
            (Some(time), ((Some(x0), Some(y0)), (Some(x1), Some(y1)))) => {
                let [time, x0, x1] = [time, x0, x1].map(i128::from);
                let direction = (x1 - x0).signum();
                if direction == 0 {
                    return Err(raise(division_by_zero()));
                }
                let place = Place { done: (time - x0) * direction, left: (x1 - time) * direction };
                value_at(y0, y1, place).map(Some).ok_or_else(|| raise(out_of_range(&T::DATA_TYPE)))
            }
            _ => Ok(None),
        });
        Ok(Arc::new(values.collect::<Result<PrimitiveArray<T>>>()?))
    }
}
