//! The estimate of an operator from those of its inputs. Values are taken to be spread evenly, and of two joined columns, the one
//! with fewer values to have only values of the other.

use arrow::datatypes::{DataType, Schema};
use datafusion::common::{JoinType, ScalarValue};
use exec::fragment::estimate::{ColumnEstimate, Confidence, Estimate};
use types::calendar::US_PER_DAY;

/// The shares of rows that pass a condition about which statistics say nothing.
pub(crate) const RANGE: f64 = 1.0 / 3.0;
pub(crate) const PATTERN: f64 = 0.05;
pub(crate) const EQUALITY: f64 = 0.01;
/// The least share of rows without a match. Whoever asks for them expects some.
const UNMATCHED_MIN: f64 = 0.05;
/// Keeps products of many inputs finite.
const ROWS_MAX: f64 = 1e18;
/// The size of an input about which nothing is known.
pub(crate) const UNKNOWN_ROWS: f64 = 1_000.0;

pub(crate) fn filtered(input: Estimate, share: f64) -> Estimate {
    Estimate { rows: (input.rows * share).max(1.0), confidence: input.confidence.min(Confidence::Estimated), ..input }
}

pub(crate) fn limited(input: Estimate, fetch: Option<usize>) -> Estimate {
    Estimate { rows: fetch.map_or(input.rows, |fetch| input.rows.min(fetch.max(1) as f64)), ..input }
}

/// With one column for each field. The known ones come first.
pub(crate) fn fitted(mut input: Estimate, schema: &Schema) -> Estimate {
    input.columns.truncate(schema.fields().len());
    for field in &schema.fields()[input.columns.len()..] {
        input.columns.push(ColumnEstimate::of_type(field.data_type(), input.rows));
    }
    input
}

/// A function of these columns. `bucket_width` is the first argument of one that rounds times down.
pub(crate) fn computed(
    ty: &DataType,
    columns: &[ColumnEstimate],
    bucket_width: Option<&ScalarValue>,
) -> ColumnEstimate {
    let distinct = columns.iter().map(|column| column.distinct).product::<f64>().min(ROWS_MAX);
    let buckets = columns.first().and_then(|time| Some((time.span? / width_of(bucket_width?)?.max(1.0)).floor() + 1.0));
    ColumnEstimate::of_type(ty, buckets.map_or(distinct, |buckets| buckets.min(distinct)))
}

pub(crate) fn is_bucket(function: &str) -> bool {
    matches!(function, "time_bucket" | "date_trunc" | "date_bin")
}

fn width_of(width: &ScalarValue) -> Option<f64> {
    let days = match width {
        ScalarValue::Int32(width) => return width.map(f64::from),
        ScalarValue::Int64(width) => return width.map(|width| width as f64),
        ScalarValue::IntervalMonthDayNano(Some(width)) => {
            f64::from(width.months) * 30.0 + f64::from(width.days) + width.nanoseconds as f64 / 86_400e9
        }
        unit => match unit.try_as_str()??.to_ascii_lowercase().as_str() {
            "second" => 1.0 / 86_400.0,
            "minute" => 1.0 / 1_440.0,
            "hour" => 1.0 / 24.0,
            "day" => 1.0,
            "week" => 7.0,
            "month" => 30.0,
            "quarter" => 91.0,
            "year" => 365.0,
            _ => return None,
        },
    };
    Some(days * US_PER_DAY as f64)
}

/// It has only the keys as columns.
pub(crate) fn grouped(input: Estimate, keys: Vec<ColumnEstimate>) -> Estimate {
    let rows = keys.iter().map(|key| key.distinct).product::<f64>().min(input.rows);
    let confidence = input.confidence.min(Confidence::Estimated);
    Estimate {
        rows,
        cost: input.cost + input.rows,
        confidence,
        is_spread: input.is_spread && !keys.is_empty(),
        columns: keys,
    }
}

pub(crate) fn united(mut all: Estimate, more: Estimate) -> Estimate {
    for (own, other) in all.columns.iter_mut().zip(&more.columns) {
        own.distinct = own.distinct.max(other.distinct);
    }
    let (confidence, is_spread) = (all.confidence.min(more.confidence), all.is_spread || more.is_spread);
    Estimate { rows: all.rows + more.rows, cost: all.cost + more.cost, confidence, is_spread, ..all }
}

/// `keys` are the pairs that must be equal. `is_filtered`: the join has further conditions. It lacks the column of a mark join.
pub(crate) fn joined(
    kind: JoinType,
    (left, right): (&Estimate, &Estimate),
    keys: &[(ColumnEstimate, ColumnEstimate)],
    is_filtered: bool,
) -> Estimate {
    let confidence = left.confidence.min(right.confidence).min(Confidence::Estimated);
    let domains = || keys.iter().map(|(own, other)| own.distinct.max(other.distinct));
    let domain = match confidence {
        Confidence::Guessed if !keys.is_empty() => left.rows.min(right.rows),
        // Several keys mostly name one row together, and are far from independent.
        _ => domains().product::<f64>().min(domains().fold(left.rows.min(right.rows), f64::max)),
    };
    let share = if is_filtered { RANGE } else { 1.0 };
    let pairs = left.rows * right.rows / domain * share;
    let matched_by = |other: &Estimate, distinct: f64| (distinct.min(other.rows) / domain).min(1.0) * share;
    let of_left = matched_by(right, keys.iter().map(|(_, key)| key.distinct).product());
    let of_right = matched_by(left, keys.iter().map(|(key, _)| key.distinct).product());
    let both = || [&left.columns[..], &right.columns[..]].concat();
    let (rows, columns) = match kind {
        JoinType::Inner => (pairs, both()),
        JoinType::Left => (pairs.max(left.rows), both()),
        JoinType::Right => (pairs.max(right.rows), both()),
        JoinType::Full => (pairs.max(left.rows).max(right.rows), both()),
        JoinType::LeftSemi => (left.rows * of_left, left.columns.clone()),
        JoinType::RightSemi => (right.rows * of_right, right.columns.clone()),
        JoinType::LeftAnti => (left.rows * (1.0 - of_left).max(UNMATCHED_MIN), left.columns.clone()),
        JoinType::RightAnti => (right.rows * (1.0 - of_right).max(UNMATCHED_MIN), right.columns.clone()),
        JoinType::LeftMark => (left.rows, left.columns.clone()),
        JoinType::RightMark => (right.rows, right.columns.clone()),
    };
    let rows = rows.clamp(1.0, ROWS_MAX);
    // The smaller input is also sent to the nodes of the other, and put into a hash table.
    let work =
        if keys.is_empty() { left.rows * right.rows } else { left.rows + right.rows + 2.0 * left.rows.min(right.rows) };
    Estimate {
        rows,
        cost: left.cost + right.cost + work + rows,
        confidence,
        is_spread: left.is_spread || right.is_spread,
        columns,
    }
}
