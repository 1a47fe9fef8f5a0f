//! The estimate of an operator from that of its input. Values are taken to be spread evenly.

use arrow::datatypes::{DataType, Schema};
use datafusion::common::ScalarValue;
use exec::fragment::estimate::{ColumnEstimate, Confidence, Estimate, Origin};
use functions::{ScalarKind, ScalarProperty};
use types::calendar::US_PER_DAY;

/// The shares of rows that pass a condition about which statistics say nothing.
pub(crate) const RANGE: f64 = 1.0 / 3.0;
pub(crate) const PATTERN: f64 = 0.05;
pub(crate) const EQUALITY: f64 = 0.01;
/// Keeps products of many inputs finite.
pub(crate) const ROWS_MAX: f64 = 1e18;
/// The size of an input about which nothing is known.
pub(crate) const UNKNOWN_ROWS: f64 = 1_000.0;
/// The costs of an aggregation for each row and for each group.
const GROUPED_ROW_COST: f64 = 2.0;
const GROUP_COST: f64 = 6.0;

pub(crate) fn filtered(input: Estimate, share: f64) -> Estimate {
    Estimate { rows: (input.rows * share).max(1.0), confidence: input.confidence.min(Confidence::Estimated), ..input }
}

/// The rows in which the column at `at` has one value that is not known yet.
pub(crate) fn with_one_value(mut input: Estimate, at: usize) -> Estimate {
    let column = input.columns[at];
    let share = if input.is_guessed() { RANGE } else { 1.0 / column.distinct };
    narrow_along(&mut input.columns, &column, share);
    input.columns[at].narrow(0.0);
    filtered(input, share)
}

/// The columns that rise with `column` keep the same share of their values.
pub(crate) fn narrow_along(columns: &mut [ColumnEstimate], column: &ColumnEstimate, share: f64) {
    let along = columns.iter_mut().filter(|it| it.is_rising && it.origin.number == column.origin.number);
    along.filter(|_| column.is_rising).for_each(|it| it.narrow(share));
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

/// A function of these columns. `call` has the kind and the first argument of the function of time in it.
pub(crate) fn computed(
    ty: &DataType,
    columns: &[ColumnEstimate],
    call: Option<(ScalarKind, &ScalarValue)>,
) -> ColumnEstimate {
    let span = columns.first().and_then(|time| time.range).map(|(min, max)| max - min);
    let call = call.filter(|_| columns.len() == 1);
    let buckets = span.and_then(|span| Some((span / width_of(call?.1)?.max(1.0)).floor() + 1.0));
    let cycle = call.filter(|(kind, _)| kind.has(ScalarProperty::ExtractsField)).and_then(|(_, field)| cycle_of(field));
    let buckets = buckets.into_iter().chain(cycle).reduce(f64::min);
    let days = span.map(|span| span / US_PER_DAY as f64 + 1.0);
    let buckets = buckets.or(days.filter(|days| *ty == DataType::Date32 && columns.len() == 1 && *days >= 2.0));
    let new = ColumnEstimate::of_type(ty, combinations(columns.iter()).min(buckets.unwrap_or(ROWS_MAX)));
    match columns {
        [only] => ColumnEstimate { origin: only.origin, is_rising: only.is_rising && cycle.is_none(), ..new },
        _ => new,
    }
}

/// A `CASE` with these results. Constants differ from each other, and columns are taken to have the same values.
pub(crate) fn one_of(any_function: ColumnEstimate, results: impl Iterator<Item = ColumnEstimate>) -> ColumnEstimate {
    let (count, most) = results.fold((0.0, 1.0), |(count, most), result| (count + 1.0, result.distinct.max(most)));
    ColumnEstimate { distinct: any_function.distinct.min(f64::max(count, most)), ..any_function }
}

/// How many values the columns draw from together. Those of one table have no more than it has rows, and those that rise with each
/// other no more than the finest of them.
pub(crate) fn combinations<'a>(columns: impl Iterator<Item = &'a ColumnEstimate> + Clone) -> f64 {
    let mut all = 1.0;
    for (at, first) in columns.clone().enumerate() {
        let is_sibling = |other: &&ColumnEstimate| other.origin.number == first.origin.number;
        if columns.clone().take(at).any(|earlier| is_sibling(&earlier)) {
            continue;
        }
        let (mut rising, mut others, mut rows) = (1.0, 1.0, 1.0);
        for column in columns.clone().filter(is_sibling) {
            match column.is_rising {
                true => rising = column.distinct.max(rising),
                false => others *= column.distinct,
            }
            rows = column.origin.rows.max(column.distinct).max(rows);
        }
        all *= f64::min(rising * others, rows);
    }
    f64::min(all, ROWS_MAX)
}

/// Whether the function's first argument says how many distinct values it makes of a range of times.
pub(crate) fn divides_time(function: ScalarKind) -> bool {
    function.has(ScalarProperty::BucketsTime) || function.has(ScalarProperty::ExtractsField)
}

/// After so many values, a field of a time repeats.
fn cycle_of(field: &ScalarValue) -> Option<f64> {
    Some(match field.try_as_str()??.to_ascii_lowercase().as_str() {
        "minute" => 60.0,
        "hour" => 24.0,
        "dow" | "isodow" => 7.0,
        "day" => 31.0,
        "doy" => 366.0,
        "week" => 53.0,
        "month" => 12.0,
        "quarter" => 4.0,
        _ => return None,
    })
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
pub(crate) fn grouped(input: Estimate, mut keys: Vec<ColumnEstimate>) -> Estimate {
    let rows = combinations(keys.iter()).min(input.rows);
    for key in &mut keys {
        (key.origin, key.is_rising) = (Origin::of(rows), false);
    }
    let confidence = input.confidence.min(Confidence::Estimated);
    Estimate {
        rows,
        cost: input.cost + input.rows * GROUPED_ROW_COST + rows * GROUP_COST,
        confidence,
        is_spread: input.is_spread && !keys.is_empty(),
        columns: keys,
    }
}

pub(crate) fn united(mut all: Estimate, more: Estimate) -> Estimate {
    for (own, other) in all.columns.iter_mut().zip(&more.columns) {
        own.distinct = own.distinct.max(other.distinct);
        own.range = own.range.zip(other.range).map(|(own, other)| (own.0.min(other.0), own.1.max(other.1)));
        own.origin.rows += other.origin.rows;
        own.is_even &= other.is_even;
        own.is_rising &= other.is_rising;
    }
    let (confidence, is_spread) = (all.confidence.min(more.confidence), all.is_spread || more.is_spread);
    Estimate { rows: all.rows + more.rows, cost: all.cost + more.cost, confidence, is_spread, ..all }
}
