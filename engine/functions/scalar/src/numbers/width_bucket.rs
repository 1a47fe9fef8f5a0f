//! `width_bucket`: the number of the bucket a value falls into, among equal ones between two bounds or between given
//! thresholds. Exact numbers are compared exactly, all others as `double precision`. Thresholds arrive as keys if they need any.

use super::arithmetic::out_of_range;
use crate::raise;
use crate::scalar::{Call, Overload};
use crate::types::{Class, NUMERIC, class, is_exact};
use arrow::array::{Array, ArrayRef, AsArray, Int32Array, make_comparator};
use arrow::compute::SortOptions;
use arrow::datatypes::{DataType, Float64Type, Int32Type};
use datafusion::common::Result;
use proto::{Error, SqlState};
use std::cmp::Ordering;
use std::sync::Arc;
use types::numeric::{Numbers, Numeric};

pub fn types(types: &[DataType]) -> Option<Overload> {
    match types {
        [value, low, high, _] => {
            let numbers = [value, low, high];
            let exact = numbers.iter().all(|ty| is_exact(ty) || class(ty) == Class::Unknown);
            let read = |ty: &&DataType| match class(ty) {
                _ if !exact => DataType::Float64,
                Class::Unknown => NUMERIC,
                _ => (*ty).clone(),
            };
            let args = numbers.iter().map(read).chain([DataType::Int32]);
            Some(Overload::new(args.collect::<Vec<_>>(), DataType::Int32))
        }
        [value, list @ DataType::List(element)]
            if [Class::Unknown, class(element.data_type())].contains(&class(value)) =>
        {
            Some(Overload::new([element.data_type().clone(), list.clone()], DataType::Int32))
        }
        _ => None,
    }
}

fn invalid(message: &str) -> Error {
    Error::new(SqlState::INVALID_ARGUMENT_FOR_WIDTH_BUCKET_FUNCTION, message)
}

pub fn evaluate(call: &Call) -> Result<ArrayRef> {
    if call.args.len() == 2 {
        return between_thresholds(call);
    }
    let counts = call.array(3)?;
    let counts = counts.as_primitive::<Int32Type>();
    let arrays = [call.array(0)?, call.array(1)?, call.array(2)?];
    let is_null = |row: usize| counts.is_null(row) || arrays.iter().any(|array| array.is_null(row));
    let numbered = |row: usize, bucket: Result<Bucket, Error>| {
        let count = counts.value(row);
        match bucket {
            _ if count <= 0 => Err(invalid("count must be greater than zero")),
            Ok(Bucket::Below) => Ok(Some(0)),
            Ok(Bucket::Inner(bucket)) => Ok(Some(bucket + 1)),
            Ok(Bucket::Above) => count.checked_add(1).map(Some).ok_or_else(|| out_of_range(&DataType::Int32)),
            Err(error) => Err(error),
        }
    };
    let buckets = if arrays.iter().all(|array| *array.data_type() == DataType::Float64) {
        let [values, lows, highs] = arrays.each_ref().map(|array| array.as_primitive::<Float64Type>());
        let bucket = |row| match is_null(row) {
            true => Ok(None),
            false => numbered(row, of_float(values.value(row), lows.value(row), highs.value(row), counts.value(row))),
        };
        (0..call.rows).map(bucket).collect::<Result<Int32Array, Error>>()
    } else {
        let [values, lows, highs] = arrays.each_ref().map(Numbers::new);
        let (values, lows, highs) = (values.map_err(raise)?, lows.map_err(raise)?, highs.map_err(raise)?);
        let bucket = |row| match (values.get(row)?, lows.get(row)?, highs.get(row)?) {
            (Some(value), Some(low), Some(high)) if !is_null(row) => {
                numbered(row, of_numeric(&value, &low, &high, counts.value(row)))
            }
            _ => Ok(None),
        };
        (0..call.rows).map(bucket).collect::<Result<Int32Array, Error>>()
    };
    Ok(Arc::new(buckets.map_err(raise)?))
}

enum Bucket {
    Below,
    /// Counted from 0.
    Inner(i32),
    Above,
}

/// Bounds may go down; then so do the buckets.
fn position<T: PartialOrd>(value: &T, low: &T, high: &T) -> Result<Option<Bucket>, Error> {
    let before = match low.partial_cmp(high) {
        Some(Ordering::Less) => value < low,
        Some(Ordering::Greater) => value > low,
        _ => return Err(invalid("lower bound cannot equal upper bound")),
    };
    let beyond = if low < high { value >= high } else { value <= high };
    Ok(if before { Some(Bucket::Below) } else { beyond.then_some(Bucket::Above) })
}

fn of_float(value: f64, low: f64, high: f64, count: i32) -> Result<Bucket, Error> {
    if value.is_nan() || low.is_nan() || high.is_nan() {
        return Err(invalid("operand, lower bound, and upper bound cannot be NaN"));
    }
    if low.is_infinite() || high.is_infinite() {
        return Err(invalid("lower and upper bounds must be finite"));
    }
    if let Some(outside) = position(&value, &low, &high)? {
        return Ok(outside);
    }
    let share = match high - low {
        width if width.is_finite() => (value - low) / width,
        _ => (value / 2.0 - low / 2.0) / (high / 2.0 - low / 2.0),
    };
    // The share may have been rounded to 1.
    Ok(Bucket::Inner(((share * f64::from(count)) as i32).min(count - 1)))
}

fn of_numeric(value: &Numeric, low: &Numeric, high: &Numeric, count: i32) -> Result<Bucket, Error> {
    if [value, low, high].contains(&&Numeric::NaN) {
        return Err(invalid("operand, lower bound, and upper bound cannot be NaN"));
    }
    if !low.is_finite() || !high.is_finite() {
        return Err(invalid("lower and upper bounds must be finite"));
    }
    if let Some(outside) = position(value, low, high)? {
        return Ok(outside);
    }
    let part = value.minus(low)?.times(&Numeric::from_integer(count))?;
    let bucket = part.whole_quotient(&high.minus(low)?)?.to_i128();
    Ok(Bucket::Inner(bucket.and_then(|bucket| i32::try_from(bucket).ok()).unwrap_or(count - 1)))
}

/// How many of the thresholds, which rise, the value has reached.
fn between_thresholds(call: &Call) -> Result<ArrayRef> {
    let (values, lists) = (call.array(0)?, call.array(1)?);
    let lists = lists.as_list::<i32>();
    let thresholds = lists.values();
    let compare = make_comparator(&values, thresholds, SortOptions::default())?;
    let bucket = |row: usize| -> Result<Option<i32>, Error> {
        if values.is_null(row) || lists.is_null(row) {
            return Ok(None);
        }
        let start = lists.value_offsets()[row] as usize;
        let (mut low, mut high) = (start, lists.value_offsets()[row + 1] as usize);
        if thresholds.null_count() > 0 && (low..high).any(|at| thresholds.is_null(at)) {
            return Err(Error::new(SqlState::NULL_VALUE_NOT_ALLOWED, "thresholds array must not contain NULLs"));
        }
        while low < high {
            let middle = low.midpoint(high);
            if compare(row, middle).is_ge() { low = middle + 1 } else { high = middle }
        }
        Ok(i32::try_from(low - start).ok())
    };
    Ok(Arc::new((0..call.rows).map(bucket).collect::<Result<Int32Array, Error>>().map_err(raise)?))
}
