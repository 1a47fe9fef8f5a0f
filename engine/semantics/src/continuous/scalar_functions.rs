//! The scalar functions of plans over partials. No statement can call them, and they travel with their constants.

use super::state_functions::Aggregation;
use super::times::column_of;
use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, Int64Array, ListArray};
use arrow::buffer::{BooleanBuffer, OffsetBuffer};
use arrow::compute::{max, min};
use arrow::datatypes::{DataType, Field};
use datafusion::common::Result;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility, lit,
};
use definitions::continuous::{Bucket, times_of};
use functions::error::raise;
use proto::{TimeRange, TimeRanges};
use serde::{Deserialize, Serialize};
use std::sync::{Arc, LazyLock};

/// Arguments are of the right types when a call is made.
pub(super) static ANY_ARGUMENTS: LazyLock<Signature> = LazyLock::new(|| Signature::variadic_any(Volatility::Immutable));

#[derive(Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum PartialsScalar {
    InRanges(TimeRanges),
    SpanStart(Bucket),
    /// `Bucket::time_in_bucket`.
    TimeInBucket(Bucket),
    /// The result of an aggregate, from the states of one partial.
    Finish(Aggregation),
    /// A list of just its argument.
    Singleton,
    /// For lists of one length, a list of as many `true`. If one of them is NULL it is `{false}`, so that unnesting keeps the row.
    Presence,
    /// `Bucket::time_of_label`.
    TimeOfLabel(Bucket),
}

/// A condition on a time that is never NULL.
pub fn in_ranges(time: Expr, ranges: &TimeRanges) -> Expr {
    match ranges {
        none if none.is_empty() => lit(false),
        all if *all == TimeRanges::all() => lit(true),
        some => ScalarUDF::from(PartialsScalar::InRanges(some.clone())).call(vec![time]),
    }
}

/// The condition that a result of `time_bucket` is that of one of these whole `buckets`.
pub fn labels_in(label: Expr, bucket: &Bucket, buckets: &TimeRanges) -> Expr {
    if bucket.calendar.is_none() {
        return in_ranges(label, buckets);
    }
    // The first condition only excludes chunks.
    in_ranges(label.clone(), &bucket.starts_of(buckets)).and(in_ranges(time_of_label(label, bucket), buckets))
}

/// A time in the bucket for which `time_bucket` gives this `label`.
pub fn time_of_label(label: Expr, bucket: &Bucket) -> Expr {
    match bucket.calendar {
        Some(_) => ScalarUDF::from(PartialsScalar::TimeOfLabel(bucket.clone())).call(vec![label]),
        None => label,
    }
}

/// What `in_ranges` was given.
pub fn ranges_of(condition: &Expr) -> Option<(&Expr, &TimeRanges)> {
    let Expr::ScalarFunction(call) = condition else { return None };
    let PartialsScalar::InRanges(ranges) = PartialsScalar::of(&call.func)? else { return None };
    Some((call.args.first()?, ranges))
}

pub fn span_start(time: Expr, bucket: &Bucket) -> Expr {
    ScalarUDF::from(PartialsScalar::SpanStart(bucket.clone())).call(vec![time])
}

/// A time that lies in the bucket of the partial that has this `start`.
pub fn time_in_bucket(start: Expr, bucket: &Bucket) -> Expr {
    match bucket.has_moved_starts() {
        true => ScalarUDF::from(PartialsScalar::TimeInBucket(bucket.clone())).call(vec![start]),
        false => start,
    }
}

impl PartialsScalar {
    pub fn of(function: &ScalarUDF) -> Option<&PartialsScalar> {
        (function.inner().as_ref() as &dyn std::any::Any).downcast_ref()
    }
}

impl ScalarUDFImpl for PartialsScalar {
    fn name(&self) -> &str {
        match self {
            PartialsScalar::InRanges(_) => "in_time_ranges",
            PartialsScalar::SpanStart(_) => "span_start",
            PartialsScalar::TimeInBucket(_) => "time_in_bucket",
            PartialsScalar::Finish(_) => "finish_states",
            PartialsScalar::Singleton => "singleton",
            PartialsScalar::Presence => "presence",
            PartialsScalar::TimeOfLabel(_) => "time_of_label",
        }
    }

    fn signature(&self) -> &Signature {
        &ANY_ARGUMENTS
    }

    fn return_type(&self, arguments: &[DataType]) -> Result<DataType> {
        match self {
            PartialsScalar::InRanges(_) => Ok(DataType::Boolean),
            PartialsScalar::SpanStart(_) | PartialsScalar::TimeInBucket(_) | PartialsScalar::TimeOfLabel(_) => {
                Ok(arguments[0].clone())
            }
            PartialsScalar::Finish(aggregation) => Ok(aggregation.result.arrow()),
            PartialsScalar::Singleton => Ok(DataType::new_list(arguments[0].clone(), true)),
            PartialsScalar::Presence => Ok(DataType::new_list(DataType::Boolean, true)),
        }
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let arguments =
            call.args.iter().map(|argument| argument.to_array(call.number_rows)).collect::<Result<Vec<_>>>()?;
        let times = || times_of(&arguments[0]).map_err(raise);
        Ok(ColumnarValue::Array(match self {
            PartialsScalar::InRanges(ranges) => contained(&times()?, ranges),
            PartialsScalar::SpanStart(bucket) => column_of(&span_starts(&times()?, bucket), arguments[0].data_type())?,
            PartialsScalar::TimeInBucket(bucket) => {
                let moved: Int64Array = times()?.unary(bucket.time_in_bucket());
                column_of(&moved, arguments[0].data_type())?
            }
            PartialsScalar::TimeOfLabel(bucket) => {
                column_of(&times_of_labels(&times()?, bucket), arguments[0].data_type())?
            }
            PartialsScalar::Finish(aggregation) => aggregation.finish_each(&arguments)?,
            PartialsScalar::Singleton => lists_of(Arc::clone(&arguments[0]), vec![1; call.number_rows])?,
            PartialsScalar::Presence => presence(&arguments)?,
        }))
    }
}

fn lists_of(values: ArrayRef, lengths: Vec<usize>) -> Result<ArrayRef> {
    let item = Arc::new(Field::new_list_field(values.data_type().clone(), true));
    Ok(Arc::new(ListArray::try_new(item, OffsetBuffer::from_lengths(lengths), values, None)?))
}

fn presence(lists: &[ArrayRef]) -> Result<ArrayRef> {
    let (mut values, mut lengths) = (Vec::new(), Vec::new());
    for (row, length) in lists[0].as_list::<i32>().offsets().lengths().enumerate() {
        let is_present = length > 0 && lists.iter().all(|list| list.is_valid(row));
        lengths.push(if is_present { length } else { 1 });
        values.resize(values.len() + lengths[row], is_present);
    }
    lists_of(Arc::new(BooleanArray::from(values)), lengths)
}

fn contained(times: &Int64Array, ranges: &TimeRanges) -> ArrayRef {
    // Scans have left most others out.
    let found = match min(times).zip(max(times)).is_none_or(|(min, max)| ranges.has_all_of(min, max)) {
        true => BooleanBuffer::new_set(times.len()),
        false => {
            let mut contains = ranges.lookup();
            BooleanBuffer::collect_bool(times.len(), |row| contains(times.value(row)))
        }
    };
    Arc::new(BooleanArray::from(found))
}

fn times_of_labels(labels: &Int64Array, bucket: &Bucket) -> Int64Array {
    Int64Array::from_iter_values(labels.values().iter().copied().map(bucket.time_of_label()))
}

fn span_starts(times: &Int64Array, bucket: &Bucket) -> Int64Array {
    let (spans, mut last) = (bucket.spans(), None::<TimeRange>);
    Int64Array::from_iter_values(times.values().iter().map(|time| {
        last = last.filter(|span| span.contains(*time)).or_else(|| spans(*time));
        last.map_or(*time, |span| span.start())
    }))
}
