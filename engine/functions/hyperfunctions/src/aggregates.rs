//! The aggregate functions. Each passes over rows in which an argument is NULL; sizes and methods are those of a group's first row.

use crate::arguments::Type::{self, Any, Blob, Float, Int, Interval, Text, Time};
use crate::arguments::{Parameters, Row};
use crate::families::candlestick::Candlestick;
use crate::families::counts::{Distinct, Extremes, Frequent};
use crate::families::downsampling::RESOLUTION_MAX;
use crate::families::percentiles::{Digest, UddSketch};
use crate::families::statistics::{Moments, PairMoments};
use crate::families::timeline::Heartbeats;
use crate::outcome::{Outcome, invalid, optional, unlike};
use crate::summary::{Kind, Purpose, Samples, Summary, Transitions};
use crate::values::Point;
use Accuracy::{Exact, Rounded, ViewsOnly};

pub const ROLLUP: &str = "rollup";
/// With `Overlap::LongerWins`.
pub const ROLLUP_OF_HISTORY: &str = "rollup_of_history";

/// How a merged result compares with one over all rows at once.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Accuracy {
    Exact,
    /// It differs as it may between two runs: in the last digits of floats, or in which of equal rows wins.
    Rounded,
    /// It may differ by more, or its states are as large as the rows: only views are answered from them.
    ViewsOnly,
}

/// The summary of a group so far.
#[derive(Debug, Default)]
pub struct Group(pub Option<Summary>);

impl Group {
    fn or_new<T: Kind>(&mut self, new: impl FnOnce() -> Outcome<T>) -> Outcome<&mut T> {
        if self.0.is_none() {
            self.0 = Some(new()?.into());
        }
        self.0.as_mut().and_then(T::within).ok_or_else(unlike)
    }

    pub fn merge(&mut self, summary: impl Into<Summary>) -> Outcome<()> {
        match &mut self.0 {
            Some(own) => own.merge(summary.into())?,
            none => *none = Some(summary.into()),
        }
        Ok(())
    }

    /// A time at `at`, and a value behind it.
    fn sample(&mut self, row: &Row<'_>, at: usize, purpose: impl FnOnce() -> Outcome<Purpose>) -> Outcome<()> {
        let point = Point { time: row.time(at)?, value: row.float(at + 1)? };
        self.or_new(|| Ok(Samples(purpose()?, Vec::new()))).map(|samples| samples.1.push(point))
    }
}

type Add = fn(&mut Group, &Row<'_>) -> Outcome<()>;

#[derive(Debug)]
pub struct Aggregate {
    pub name: &'static str,
    pub parameters: Parameters,
    /// Of its results when they are rolled up; `None`: they cannot be.
    accuracy: Option<Accuracy>,
    pub add: Add,
}

const fn of(
    name: &'static str,
    needed: &'static [Type],
    optional: &'static [Type],
    accuracy: Accuracy,
    add: Add,
) -> Aggregate {
    Aggregate { name, parameters: Parameters(needed, optional), accuracy: Some(accuracy), add }
}

const fn of_chart(name: &'static str, add: Add) -> Aggregate {
    Aggregate { name, parameters: Parameters(&[Time, Float, Int], &[]), accuracy: None, add }
}

pub static AGGREGATES: &[Aggregate] = &[
    of(ROLLUP, &[Blob], &[], ViewsOnly, rollup),
    of("rolling", &[Blob], &[], ViewsOnly, rollup),
    of(ROLLUP_OF_HISTORY, &[Blob], &[], ViewsOnly, rollup),
    of("stats_agg", &[Float], &[Float], Rounded, |group, row| match row.columns.len() {
        1 => group.merge(Moments::of(row.float(0)?)),
        _ => group.merge(PairMoments::of(row.float(0)?, row.float(1)?)),
    }),
    of("percentile_agg", &[Float], &[], Rounded, |group, row| {
        row.float(0).and_then(|value| group.or_new(|| UddSketch::new(200, 0.001))?.add(value))
    }),
    of("uddsketch", &[Int, Float, Float], &[], Rounded, |group, row| {
        let value = row.float(2)?;
        group.or_new(|| UddSketch::new(row.size(0, "size", 5..=1 << 20)?, row.float(1)?))?.add(value)
    }),
    of("tdigest", &[Int, Float], &[], ViewsOnly, |group, row| {
        let value = row.float(1)?;
        group.or_new(|| Digest::new(row.size(0, "buckets", 10..=u16::MAX.into())? as u16))?.add(value)
    }),
    of("approx_count_distinct", &[Any], &[], Rounded, |group, row| {
        let item = row.item(0)?;
        group.or_new(|| Distinct::new(1 << 15)).map(|sketch| sketch.add(&item))
    }),
    of("hyperloglog", &[Int, Any], &[], Rounded, |group, row| {
        let item = row.item(1)?;
        group.or_new(|| Distinct::new(row.size(0, "buckets", 16..=1 << 18)?)).map(|sketch| sketch.add(&item))
    }),
    of("freq_agg", &[Float, Any], &[], ViewsOnly, |group, row| {
        let (least, item) = (row.float(0)?, row.item(1)?);
        group.or_new(|| Frequent::new(least, least, u32::MAX)).map(|sketch| sketch.add(&item))
    }),
    of("mcv_agg", &[Int, Any], &[], ViewsOnly, |group, row| {
        let (top, item) = (row.size(0, "n", 1..=1000)?, row.item(1)?);
        group.or_new(|| Frequent::new(0.0125 / f64::from(top), 0.0, top)).map(|sketch| sketch.add(&item))
    }),
    of("max_n", &[Any, Int], &[], Exact, |group, row| extremes(group, row, true)),
    of("min_n", &[Any, Int], &[], Exact, |group, row| extremes(group, row, false)),
    of("max_n_by", &[Any, Any, Int], &[], Exact, |group, row| extremes(group, row, true)),
    of("min_n_by", &[Any, Any, Int], &[], Exact, |group, row| extremes(group, row, false)),
    of("candlestick_agg", &[Time, Float, Float], &[], Rounded, |group, row| {
        group.merge(Candlestick::of(row.time(0)?, [row.float(1)?; 4], row.float(1)?, optional(row.float(2))?))
    }),
    of("heartbeat_agg", &[Time, Time, Interval, Interval], &[], ViewsOnly, |group, row| {
        let (beat, until) = (row.time(0)?, row.after(row.time(0)?, 3)?);
        group.or_new(|| row.period(1).map(Heartbeats::new))?.add(beat, until)
    }),
    of("counter_agg", &[Time, Float], &[Time, Time], ViewsOnly, |group, row| counter(group, row, false)),
    of("gauge_agg", &[Time, Float], &[Time, Time], ViewsOnly, |group, row| counter(group, row, true)),
    of("time_weight", &[Text, Time, Float], &[], ViewsOnly, |group, row| {
        group.sample(row, 1, || match row.text(0)?.trim().to_ascii_lowercase().as_str() {
            "linear" | "trapezoidal" => Ok(Purpose::TimeWeight { is_linear: true }),
            "locf" => Ok(Purpose::TimeWeight { is_linear: false }),
            other => Err(invalid(format!("unknown method \"{other}\": it is \"Linear\" or \"LOCF\""))),
        })
    }),
    of("state_agg", &[Time, Any], &[], ViewsOnly, transition),
    of("compact_state_agg", &[Time, Any], &[], ViewsOnly, transition),
    of_chart("lttb", |group, row| {
        group.sample(row, 0, || row.size(2, "resolution", 3..=RESOLUTION_MAX).map(Purpose::Lttb))
    }),
    of_chart("asap_smooth", |group, row| {
        group.sample(row, 0, || row.size(2, "resolution", 1..=RESOLUTION_MAX).map(Purpose::Asap))
    }),
];

pub fn find(name: &str) -> Option<&'static Aggregate> {
    AGGREGATES.iter().find(|aggregate| aggregate.name == name)
}

/// `None` for a function whose results `rollup` does not take.
pub fn accuracy_of(name: &str) -> Option<Accuracy> {
    find(name)?.accuracy
}

fn rollup(group: &mut Group, row: &Row<'_>) -> Outcome<()> {
    group.merge(row.any_summary(0)?.mergeable())
}

fn extremes(group: &mut Group, row: &Row<'_>, is_greatest: bool) -> Outcome<()> {
    let last = row.columns.len() - 1;
    let value = (row.item(0)?, if last == 2 { optional(row.item(1))? } else { None });
    group
        .or_new(|| Ok(Extremes::new(is_greatest, row.size(last, "capacity", 1..=1 << 20)?)))
        .map(|extremes| extremes.add(value))
}

fn counter(group: &mut Group, row: &Row<'_>, is_gauge: bool) -> Outcome<()> {
    group.sample(row, 0, || {
        Ok(Purpose::Counter { is_gauge, bounds: optional(row.time(2))?.zip(optional(row.time(3))?) })
    })
}

fn transition(group: &mut Group, row: &Row<'_>) -> Outcome<()> {
    let state = (row.time(0)?, row.item(1)?);
    group.or_new(|| Ok(Transitions::default())).map(|all| all.0.push(state))
}
