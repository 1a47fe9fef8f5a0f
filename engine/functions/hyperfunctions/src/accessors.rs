//! The functions that read summaries. Where SQL has several functions of one name, the accessor is `<name>_of_<kind>`.

use crate::arguments::Type::{self, Any, Blob, Bool, Data, Float, Floats, Int, Interval, Text, Time};
use crate::arguments::{Parameters, Row};
use crate::families::candlestick::Candlestick;
use crate::families::counter::Counter;
use crate::families::counts::{Distinct, Extremes, Frequent};
use crate::families::downsampling::Timevector;
use crate::families::percentiles::{Digest, UddSketch};
use crate::families::statistics::{Method, Moments, PairMoments};
use crate::families::time_weight::TimeWeight;
use crate::families::timeline::{Heartbeats, Timeline};
use crate::outcome::{Outcome, known, nonzero, optional};
use crate::summary::Summary;
use crate::values::{Item, Point, interval, time};
use datafusion::common::ScalarValue;
use proto::TimeRanges;

type Rows = Vec<Vec<ScalarValue>>;
type Columns = &'static [(&'static str, Type)];

#[derive(Debug)]
pub enum Reader {
    Float(fn(&Row<'_>) -> Outcome<f64>),
    Value(Type, fn(&Row<'_>) -> Outcome<ScalarValue>),
    /// Of the one column of these rows.
    Array(Type, fn(&Row<'_>) -> Outcome<Rows>),
    /// A column without a name is called as the function is.
    Rows(Columns, fn(&Row<'_>) -> Outcome<Rows>),
}

#[derive(Debug)]
pub struct Accessor {
    pub name: &'static str,
    pub parameters: Parameters,
    pub reader: Reader,
}

const fn float(name: &'static str, parameters: Parameters, read: fn(&Row<'_>) -> Outcome<f64>) -> Accessor {
    Accessor { name, parameters, reader: Reader::Float(read) }
}

const fn value(
    name: &'static str,
    parameters: Parameters,
    ty: Type,
    read: fn(&Row<'_>) -> Outcome<ScalarValue>,
) -> Accessor {
    Accessor { name, parameters, reader: Reader::Value(ty, read) }
}

const fn array(name: &'static str, parameters: Parameters, ty: Type, read: fn(&Row<'_>) -> Outcome<Rows>) -> Accessor {
    Accessor { name, parameters, reader: Reader::Array(ty, read) }
}

const fn rows(
    name: &'static str,
    parameters: Parameters,
    columns: Columns,
    read: fn(&Row<'_>) -> Outcome<Rows>,
) -> Accessor {
    Accessor { name, parameters, reader: Reader::Rows(columns, read) }
}

const ONE: Parameters = Parameters(&[Blob], &[]);
const TWO: Parameters = Parameters(&[Blob, Blob], &[]);
const WITH_TEXT: Parameters = Parameters(&[Blob], &[Text]);
const WITH_ITEM: Parameters = Parameters(&[Blob, Any], &[]);
const WITH_TIME: Parameters = Parameters(&[Blob, Time], &[]);
const OF_FLOAT: Parameters = Parameters(&[Float, Blob], &[]);
const NEIGHBOURS: Parameters = Parameters(&[Blob, Time, Interval], &[Blob, Blob]);
const PREVIOUS: Parameters = Parameters(&[Blob, Time, Interval], &[Blob]);
const STATE_AND_PREVIOUS: Parameters = Parameters(&[Blob, Any, Time, Interval], &[Blob]);

const TIMELINE: Columns = &[("state", Text), ("start_time", Time), ("end_time", Time)];
const INT_TIMELINE: Columns = &[("state", Int), ("start_time", Time), ("end_time", Time)];
const PERIODS: Columns = &[("start_time", Time), ("end_time", Time)];
const RANGES: Columns = &[("start", Time), ("end", Time)];
const ALL_TIME: (i64, i64) = (i64::MIN, i64::MAX);

pub static ACCESSORS: &[Accessor] = &[
    // Statistics. A name's ending says of which variable.
    float("average", ONE, |row| match row.any_summary(0)? {
        Summary::TimeWeight(weighted) => weighted.average(),
        _ => Ok(variable(row)?.average()),
    }),
    float("average_x", ONE, |row| Ok(variable(row)?.average())),
    float("average_y", ONE, |row| Ok(variable(row)?.average())),
    float("sum_of_summary", ONE, |row| Ok(variable(row)?.sum)),
    float("sum_x", ONE, |row| Ok(variable(row)?.sum)),
    float("sum_y", ONE, |row| Ok(variable(row)?.sum)),
    float("variance_of_summary", WITH_TEXT, variance),
    float("variance_x", WITH_TEXT, variance),
    float("variance_y", WITH_TEXT, variance),
    float("stddev_of_summary", WITH_TEXT, |row| variance(row).map(f64::sqrt)),
    float("stddev_x", WITH_TEXT, |row| variance(row).map(f64::sqrt)),
    float("stddev_y", WITH_TEXT, |row| variance(row).map(f64::sqrt)),
    float("skewness", WITH_TEXT, |row| variable(row)?.skewness(method(row)?)),
    float("skewness_x", WITH_TEXT, |row| variable(row)?.skewness(method(row)?)),
    float("skewness_y", WITH_TEXT, |row| variable(row)?.skewness(method(row)?)),
    float("kurtosis", WITH_TEXT, |row| variable(row)?.kurtosis(method(row)?)),
    float("kurtosis_x", WITH_TEXT, |row| variable(row)?.kurtosis(method(row)?)),
    float("kurtosis_y", WITH_TEXT, |row| variable(row)?.kurtosis(method(row)?)),
    float("covariance", WITH_TEXT, |row| row.summary::<PairMoments>(0)?.covariance(method(row)?)),
    float("determination_coeff", ONE, |row| row.summary::<PairMoments>(0)?.determination()),
    float("x_intercept", ONE, |row| row.summary::<PairMoments>(0)?.x_intercept()),
    float("corr_of_summary", ONE, |row| regression(row)?.correlation()),
    float("slope", ONE, |row| regression(row)?.slope()),
    float("intercept", ONE, |row| regression(row)?.intercept()),
    value("num_vals", ONE, Int, |row| match row.any_summary(0)? {
        Summary::Moments(x) | Summary::PairMoments(PairMoments { x, .. }) => Ok((x.count as i64).into()),
        _ => Ok((sum_and_count(row)?.1 as i64).into()),
    }),
    // Percentiles.
    float("approx_percentile", OF_FLOAT, |row| percentile(row, &mut row.any_summary(1)?, row.float(0)?)),
    array("approx_percentile_array", Parameters(&[Floats, Blob], &[]), Float, |row| {
        let mut sketch = row.any_summary(1)?;
        row.floats(0)?.into_iter().map(|wanted| Ok(vec![percentile(row, &mut sketch, wanted)?.into()])).collect()
    }),
    float("approx_percentile_rank", OF_FLOAT, |row| match row.any_summary(1)? {
        Summary::UddSketch(sketch) => sketch.rank(row.float(0)?),
        Summary::Digest(mut digest) => digest.rank(row.float(0)?),
        other => row.refuse(&other),
    }),
    float("mean", ONE, |row| sum_and_count(row).map(|(sum, count)| sum / count)),
    float("error", ONE, |row| Ok(row.summary::<UddSketch>(0)?.error())),
    float("min_val", ONE, |row| known(row.summary::<Digest>(0)?.centroids.0.min_value())),
    float("max_val", ONE, |row| known(row.summary::<Digest>(0)?.centroids.0.max_value())),
    // Counts.
    value("distinct_count", ONE, Int, |row| Ok(row.summary::<Distinct>(0)?.count().into())),
    float("stderror", ONE, |row| Ok(row.summary::<Distinct>(0)?.standard_error())),
    float("min_frequency", WITH_ITEM, |row| Ok(row.summary::<Frequent>(0)?.frequency(&row.item(1)?).0)),
    float("max_frequency", WITH_ITEM, |row| Ok(row.summary::<Frequent>(0)?.frequency(&row.item(1)?).1)),
    rows("topn", Parameters(&[Blob, Int, Any], &[]), &[("", Any)], |row| {
        let top = row.summary::<Frequent>(0)?.top(optional(row.size(1, "n", 1..=u32::MAX))?)?;
        Ok(top.iter().map(|item| vec![item.value()]).collect())
    }),
    rows("into_values_of_frequencies", WITH_ITEM, &[("value", Any), ("min_freq", Float), ("max_freq", Float)], |row| {
        let sketch = row.summary::<Frequent>(0)?;
        Ok(sketch
            .items()
            .iter()
            .map(|item| vec![item.value(), sketch.frequency(item).0.into(), sketch.frequency(item).1.into()])
            .collect())
    }),
    array("into_array", WITH_ITEM, Any, extremes),
    rows("into_values_of_extremes", WITH_ITEM, &[("", Any)], extremes),
    rows("into_values_of_rows", Parameters(&[Blob, Any, Any], &[]), &[("value", Any), ("data", Data)], extremes),
    // Counters and gauges.
    float("delta", ONE, |row| Ok(counter(row)?.delta())),
    float("rate", ONE, |row| counter(row)?.rate()),
    float("time_delta", ONE, |row| Ok(counter(row)?.seconds())),
    float("idelta_left", ONE, |row| Ok(counter(row)?.left().delta())),
    float("idelta_right", ONE, |row| Ok(counter(row)?.right().delta())),
    float("irate_left", ONE, |row| counter(row)?.left().rate()),
    float("irate_right", ONE, |row| counter(row)?.right().rate()),
    value("num_resets", ONE, Int, |row| Ok(counter(row)?.resets.into())),
    value("num_changes", ONE, Int, |row| Ok(counter(row)?.changes.into())),
    value("num_elements", ONE, Int, |row| Ok((counter(row)?.regression.x.count as i64).into())),
    value("counter_zero_time", ONE, Time, |row| counter(row)?.zero_time().map(time)),
    value("gauge_zero_time", ONE, Time, |row| counter(row)?.zero_time().map(time)),
    value("with_bounds", Parameters(&[Blob, Time, Time], &[]), Blob, |row| {
        counter(row)?.with_bounds(Some((row.time(1)?, row.time(2)?))).map(blob)
    }),
    float("extrapolated_delta", WITH_TEXT, |row| Ok(extrapolated(row)?.0)),
    float("extrapolated_rate", WITH_TEXT, |row| extrapolated(row).map(|(delta, seconds)| delta / seconds)),
    float("interpolated_delta", NEIGHBOURS, |row| Ok(interpolated_counter(row)?.delta())),
    float("interpolated_rate", NEIGHBOURS, |row| interpolated_counter(row)?.rate()),
    float("first_val", ONE, |row| Ok(ends(row)?.0.value)),
    float("last_val", ONE, |row| Ok(ends(row)?.1.value)),
    value("first_time", ONE, Time, |row| Ok(time(ends(row)?.0.time))),
    value("last_time", ONE, Time, |row| Ok(time(ends(row)?.1.time))),
    // Time weights.
    float("integral", WITH_TEXT, |row| row.summary::<TimeWeight>(0)?.integral(optional(row.text(1))?)),
    float("interpolated_average", NEIGHBOURS, |row| interpolated_weight(row)?.average()),
    float("interpolated_integral", Parameters(NEIGHBOURS.0, &[Blob, Blob, Text]), |row| {
        interpolated_weight(row)?.integral(optional(row.text(5))?)
    }),
    // Candlesticks.
    value("candlestick", Parameters(&[Time, Float, Float, Float, Float, Float], &[]), Blob, |row| {
        let prices @ [_, high, low, close] = [row.float(1)?, row.float(2)?, row.float(3)?, row.float(4)?];
        Ok(blob(Candlestick::of(row.time(0)?, prices, (high + low + close) / 3.0, optional(row.float(5))?)))
    }),
    float("open", ONE, |row| Ok(candlestick(row)?.open.value)),
    float("high", ONE, |row| Ok(candlestick(row)?.high.value)),
    float("low", ONE, |row| Ok(candlestick(row)?.low.value)),
    float("close", ONE, |row| Ok(candlestick(row)?.close.value)),
    value("open_time", ONE, Time, |row| Ok(time(candlestick(row)?.open.time))),
    value("high_time", ONE, Time, |row| Ok(time(candlestick(row)?.high.time))),
    value("low_time", ONE, Time, |row| Ok(time(candlestick(row)?.low.time))),
    value("close_time", ONE, Time, |row| Ok(time(candlestick(row)?.close.time))),
    float("volume", ONE, |row| Ok(known(candlestick(row)?.volume)?.0)),
    float("vwap", ONE, |row| {
        known(candlestick(row)?.volume).and_then(|(volume, turnover)| Ok(turnover / nonzero(volume)?))
    }),
    // States.
    value("duration_in", Parameters(&[Blob, Any], &[Time, Interval]), Interval, |row| {
        let start = optional(row.time(2))?.unwrap_or(i64::MIN);
        duration_in(row, &row.summary(0)?, (start, optional(row.after(start, 3))?.unwrap_or(i64::MAX)))
    }),
    value("interpolated_duration_in", STATE_AND_PREVIOUS, Interval, |row| {
        duration_in(row, &interpolated_timeline(row, 2)?, ALL_TIME)
    }),
    value("state_at", WITH_TIME, Text, |row| row.summary::<Timeline>(0)?.state_at(row.time(1)?).map(Item::value)),
    value("state_at_int", WITH_TIME, Int, |row| row.summary::<Timeline>(0)?.state_at(row.time(1)?).map(Item::value)),
    rows("into_values_of_states", ONE, &[("state", Text), ("duration", Interval)], durations),
    rows("into_int_values", ONE, &[("state", Int), ("duration", Interval)], durations),
    rows("state_timeline", ONE, TIMELINE, |row| row.summary(0).map(timeline)),
    rows("state_int_timeline", ONE, INT_TIMELINE, |row| row.summary(0).map(timeline)),
    rows("interpolated_state_timeline", PREVIOUS, TIMELINE, |row| interpolated_timeline(row, 1).map(timeline)),
    rows("interpolated_state_int_timeline", PREVIOUS, INT_TIMELINE, |row| interpolated_timeline(row, 1).map(timeline)),
    rows("state_periods", WITH_ITEM, PERIODS, |row| periods(row, &row.summary(0)?)),
    rows("interpolated_state_periods", STATE_AND_PREVIOUS, PERIODS, |row| {
        periods(row, &interpolated_timeline(row, 2)?)
    }),
    // Heartbeats.
    value("uptime", ONE, Interval, |row| Ok(interval(heartbeats(row)?.live().length()))),
    value("downtime", ONE, Interval, |row| Ok(interval(heartbeats(row)?.dead().length()))),
    value("interpolated_uptime", TWO, Interval, |row| Ok(interval(heartbeats(row)?.live().length()))),
    value("interpolated_downtime", TWO, Interval, |row| Ok(interval(heartbeats(row)?.dead().length()))),
    value("interpolate_of_summary", TWO, Blob, |row| heartbeats(row).map(blob)),
    value("num_live_ranges", ONE, Int, |row| Ok((heartbeats(row)?.live().iter().len() as i64).into())),
    value("num_gaps", ONE, Int, |row| Ok((heartbeats(row)?.dead().iter().len() as i64).into())),
    value("live_at", WITH_TIME, Bool, |row| {
        let from_then = row.summary::<Heartbeats>(0)?.trimmed(Some(row.time(1)?), |_| Ok(None))?;
        Ok(from_then.live().contains(row.time(1)?).into())
    }),
    value("trim_to", Parameters(&[Blob], &[Time, Interval]), Blob, |row| {
        row.summary::<Heartbeats>(0)?.trimmed(optional(row.time(1))?, |start| optional(row.after(start, 2))).map(blob)
    }),
    rows("live_ranges", ONE, RANGES, |row| Ok(ranges(&heartbeats(row)?.live()))),
    rows("dead_ranges", ONE, RANGES, |row| Ok(ranges(&heartbeats(row)?.dead()))),
    // Downsampling.
    rows("unnest_of_summary", ONE, &[("time", Time), ("value", Float)], |row| {
        Ok(row.summary::<Timevector>(0)?.0.iter().map(|point| vec![time(point.time), point.value.into()]).collect())
    }),
];

pub fn find(name: &str) -> Option<&'static Accessor> {
    ACCESSORS.iter().find(|accessor| accessor.name == name)
}

/// The second argument.
fn method(row: &Row<'_>) -> Outcome<Method> {
    Method::named(optional(row.text(1))?.unwrap_or("sample"))
}

fn blob(summary: impl Into<Summary>) -> ScalarValue {
    ScalarValue::Binary(Some(summary.into().encode()))
}

fn variable(row: &Row<'_>) -> Outcome<Moments> {
    match row.function.rsplit_once('_') {
        Some((_, "x")) => Ok(row.summary::<PairMoments>(0)?.x),
        Some((_, "y")) => Ok(row.summary::<PairMoments>(0)?.y),
        _ => row.summary(0),
    }
}

fn variance(row: &Row<'_>) -> Outcome<f64> {
    variable(row)?.variance(method(row)?)
}

fn regression(row: &Row<'_>) -> Outcome<PairMoments> {
    match row.any_summary(0)? {
        Summary::PairMoments(regression) | Summary::Counter(Counter { regression, .. }) => Ok(regression),
        other => row.refuse(&other),
    }
}

fn sum_and_count(row: &Row<'_>) -> Outcome<(f64, f64)> {
    match row.any_summary(0)? {
        Summary::UddSketch(sketch) => Ok((sketch.sum, sketch.count())),
        Summary::Digest(digest) => Ok((digest.sum, digest.count())),
        other => row.refuse(&other),
    }
}

fn percentile(row: &Row<'_>, sketch: &mut Summary, wanted: f64) -> Outcome<f64> {
    match sketch {
        Summary::UddSketch(sketch) => sketch.percentile(wanted),
        Summary::Digest(digest) => digest.percentile(wanted),
        other => row.refuse(other),
    }
}

fn extremes(row: &Row<'_>) -> Outcome<Rows> {
    let rows = row.summary::<Extremes>(0)?.rows.into_iter();
    Ok(rows.map(|(value, data)| vec![value.value(), data.map_or(ScalarValue::Null, |data| data.value())]).collect())
}

fn counter(row: &Row<'_>) -> Outcome<Counter> {
    row.summary(0)
}

fn extrapolated(row: &Row<'_>) -> Outcome<(f64, f64)> {
    counter(row)?.extrapolated(optional(row.text(1))?.unwrap_or("prometheus"))
}

fn interpolated_counter(row: &Row<'_>) -> Outcome<Counter> {
    counter(row)?.interpolated(row.period(1)?, optional(row.summary(3))?, optional(row.summary(4))?)
}

fn interpolated_weight(row: &Row<'_>) -> Outcome<TimeWeight> {
    row.summary::<TimeWeight>(0)?.interpolated(row.period(1)?, optional(row.summary(3))?, optional(row.summary(4))?)
}

fn ends(row: &Row<'_>) -> Outcome<(Point, Point)> {
    match row.any_summary(0)? {
        Summary::Counter(Counter { first, last, .. }) | Summary::TimeWeight(TimeWeight { first, last, .. }) => {
            Ok((first, last))
        }
        other => row.refuse(&other),
    }
}

fn candlestick(row: &Row<'_>) -> Outcome<Candlestick> {
    row.summary(0)
}

/// The period is at `at`, and the previous summary behind it.
fn interpolated_timeline(row: &Row<'_>, at: usize) -> Outcome<Timeline> {
    Ok(row.summary::<Timeline>(0)?.interpolated(row.period(at)?, optional(row.summary(at + 2))?))
}

fn duration_in(row: &Row<'_>, timeline: &Timeline, period: (i64, i64)) -> Outcome<ScalarValue> {
    Ok(interval(timeline.durations(period).get(&row.item(1)?).copied().unwrap_or(0)))
}

fn durations(row: &Row<'_>) -> Outcome<Rows> {
    Ok(row
        .summary::<Timeline>(0)?
        .durations(ALL_TIME)
        .into_iter()
        .map(|(state, us)| vec![state.value(), interval(us)])
        .collect())
}

fn timeline(timeline: Timeline) -> Rows {
    timeline.periods().map(|(state, start, end)| vec![state.value(), time(start), time(end)]).collect()
}

fn periods(row: &Row<'_>, timeline: &Timeline) -> Outcome<Rows> {
    let wanted = row.item(1)?;
    Ok(timeline
        .periods()
        .filter(|(state, ..)| **state == wanted)
        .map(|(_, start, end)| vec![time(start), time(end)])
        .collect())
}

/// With those before, where they are given.
fn heartbeats(row: &Row<'_>) -> Outcome<Heartbeats> {
    Ok(row.summary::<Heartbeats>(0)?.after(optional(row.summary(1))?))
}

fn ranges(ranges: &TimeRanges) -> Rows {
    ranges.iter().map(|range| vec![time(range.start()), time(range.end())]).collect()
}
