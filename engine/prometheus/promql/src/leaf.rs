//! The leaves of a query: the parts that read samples, and that can run where the samples are.

use crate::labels::NAME;
use crate::matcher::{Comparison, Matcher};
use proto::{Error, Result, SqlState};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::ops::{Range, RangeInclusive};

/// The NaN that marks the end of a series. Among the values of steps, it marks a step without a value.
pub const STALE: f64 = f64::from_bits(STALE_BITS);
const STALE_BITS: u64 = 0x7ff0_0000_0000_0002;
/// How many steps a range query may take after its start.
const STEPS_MAX: i64 = 11_000;
/// Times and durations lie within 35,000 years of zero, so that no sum of them overflows, even in microseconds.
pub(crate) const TIME_MS_MAX: i64 = 1 << 50;

#[inline]
pub(crate) fn is_present(value: f64) -> bool {
    value.to_bits() != STALE_BITS
}

pub(crate) fn checked_time(time_ms: i64) -> Result<i64> {
    if (-TIME_MS_MAX..=TIME_MS_MAX).contains(&time_ms) {
        Ok(time_ms)
    } else {
        Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, "a time or duration is out of range"))
    }
}

/// Evenly spaced times. `step_ms` is positive.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Grid {
    pub start_ms: i64,
    pub step_ms: i64,
    pub count: usize,
    /// How far the end of a range query lies beyond its last step. Only `@ end()` can tell.
    pub rest_ms: i64,
}

impl Grid {
    /// The steps of a range query.
    ///
    /// # Errors
    /// The end lies before the start, the step is not positive, or there are too many steps.
    pub fn between(start_ms: i64, end_ms: i64, step_ms: i64) -> Result<Grid> {
        let length_ms = checked_time(end_ms)? - checked_time(start_ms)?;
        let message = if length_ms < 0 {
            "invalid parameter \"end\": end timestamp must not be before start time"
        } else if checked_time(step_ms)? <= 0 {
            "invalid parameter \"step\": zero or negative query resolution step widths are not accepted. Try a positive integer"
        } else if length_ms / step_ms > STEPS_MAX {
            "exceeded maximum resolution of 11,000 points per timeseries. Try decreasing the query resolution (?step=XX)"
        } else {
            return Ok(Grid {
                start_ms,
                step_ms,
                count: (length_ms / step_ms) as usize + 1,
                rest_ms: length_ms % step_ms,
            });
        };
        Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, message))
    }

    pub fn single(time_ms: i64) -> Grid {
        Grid { start_ms: time_ms, step_ms: 1, count: 1, rest_ms: 0 }
    }

    pub fn time_ms(&self, step: usize) -> i64 {
        self.start_ms + self.step_ms * step as i64
    }

    pub fn last_ms(&self) -> i64 {
        self.time_ms(self.count.saturating_sub(1))
    }

    /// The end that [`Grid::between`] was given.
    pub fn end_ms(&self) -> i64 {
        self.last_ms() + self.rest_ms
    }

    /// How many steps lie at or before a time.
    pub(crate) fn count_until(&self, time_ms: i64) -> usize {
        let count = time_ms.saturating_sub(self.start_ms).div_euclid(self.step_ms).saturating_add(1);
        count.clamp(0, self.count as i64) as usize
    }
}

/// A selector, with as much of the query above it as can be computed from one series at a time.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Leaf {
    /// The metric's name is matched as the label [`NAME`].
    pub matchers: Vec<Matcher>,
    /// Where the windows end, after `offset` and `@`. It has at least one step.
    pub grid: Grid,
    /// The length of a window, which includes its end but not its start.
    pub range_ms: i64,
    /// Without a function the leaf has one step, and yields the samples of that window.
    pub function: Option<RangeFunction>,
    pub aggregation: Option<Aggregation>,
    /// Otherwise the query reads only the count and the sum of a native histogram.
    pub needs_buckets: bool,
}

impl Leaf {
    /// The times of the samples that the leaf reads.
    pub fn times_ms(&self) -> RangeInclusive<i64> {
        self.grid.start_ms - self.range_ms + 1..=self.grid.last_ms()
    }

    /// The steps whose whole window lies within these times.
    pub fn steps_within(&self, times_ms: RangeInclusive<i64>) -> Range<usize> {
        let start = self.grid.count_until(times_ms.start().saturating_add(self.range_ms - 2));
        start..self.grid.count_until(*times_ms.end()).max(start)
    }

    /// The same leaf for some of its steps.
    pub fn with_steps(&self, steps: Range<usize>) -> Leaf {
        let grid = Grid { start_ms: self.grid.time_ms(steps.start), count: steps.len(), rest_ms: 0, ..self.grid };
        Leaf { grid, ..self.clone() }
    }

    /// Divides the steps into runs. Either no window of a run has samples on both sides of a border, or all its windows may.
    /// The borders ascend, and a sample at one of them counts as after it.
    pub fn cut_at(&self, borders_ms: &[i64]) -> Vec<Range<usize>> {
        let starts = [i64::MIN].into_iter().chain(borders_ms.iter().copied());
        let lasts = borders_ms.iter().map(|border_ms| border_ms - 1).chain([i64::MAX]);
        let between = starts.zip(lasts).map(|(start_ms, last_ms)| self.steps_within(start_ms..=last_ms));
        let mut cuts = vec![0];
        cuts.extend(between.filter(|steps| !steps.is_empty()).flat_map(|steps| [steps.start, steps.end]));
        cuts.push(self.grid.count);
        cuts.dedup();
        cuts.windows(2).map(|ends| ends[0]..ends[1]).collect()
    }

    /// The name that the selector asks for, or an empty text.
    pub(crate) fn metric(&self) -> &str {
        let named = self.matchers.iter().find(|it| it.name == NAME && it.comparison == Comparison::Equal);
        named.map_or("", |matcher| &matcher.value)
    }

    /// Whether only the newest sample of each window counts, be it a value or a staleness marker.
    pub fn needs_newest_only(&self) -> bool {
        self.function.is_some_and(RangeFunction::sees_markers)
    }
}

impl fmt::Display for Leaf {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let matchers = self.matchers.iter().map(Matcher::to_string).collect::<Vec<_>>();
        write!(f, "{{{}}}[{}ms]", matchers.join(", "), self.range_ms)?;
        if let Some(function) = &self.function {
            write!(f, ", {function:?} at {} steps", self.grid.count)?;
        }
        match &self.aggregation {
            Some(Aggregation { fold, grouping: Grouping::By(names) }) => {
                write!(f, ", {fold:?} by ({})", names.join(", "))
            }
            Some(Aggregation { fold, grouping: Grouping::Without(names) }) => {
                write!(f, ", {fold:?} without ({})", names.join(", "))
            }
            None => Ok(()),
        }
    }
}

/// What turns the samples of one window into one value. Parameters are the bits of floats, which any encoding keeps exactly.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum RangeFunction {
    /// A plain selector: the newest sample, unless that marks the series as stale.
    Instant,
    /// The time of that sample.
    Timestamp,
    Rate,
    Increase,
    Delta,
    Irate,
    Idelta,
    Deriv,
    /// Predicts the value some seconds after the evaluation time, which lies `offset_ms` after the window's end.
    PredictLinear {
        seconds_bits: u64,
        offset_ms: i64,
    },
    Changes,
    Resets,
    First,
    Last,
    Quantile {
        rank_bits: u64,
    },
    OverTime(Fold),
}

impl RangeFunction {
    /// The other functions leave staleness markers out.
    pub(crate) fn sees_markers(self) -> bool {
        matches!(self, RangeFunction::Instant | RangeFunction::Timestamp)
    }

    /// Whether the result is one of the samples, and so still belongs to the metric.
    pub(crate) fn keeps_name(self) -> bool {
        matches!(self, RangeFunction::Instant | RangeFunction::First | RangeFunction::Last)
    }

    pub(crate) fn with_parameter(self, value: f64, offset_ms: i64) -> RangeFunction {
        match self {
            RangeFunction::Quantile { .. } => RangeFunction::Quantile { rank_bits: value.to_bits() },
            RangeFunction::PredictLinear { .. } => {
                RangeFunction::PredictLinear { seconds_bits: value.to_bits(), offset_ms }
            }
            other => other,
        }
    }
}

/// An aggregate with a small state that can be merged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Fold {
    Sum,
    Avg,
    Min,
    Max,
    Count,
    /// It is 1 if there is any value.
    Group,
    Stddev,
    Stdvar,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Aggregation {
    pub fold: Fold,
    pub grouping: Grouping,
}

/// The labels that identify a group, or by which two vectors are matched.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Grouping {
    By(Vec<String>),
    /// All labels except these and the metric's name.
    Without(Vec<String>),
}

impl Grouping {
    pub fn keeps(&self, name: &str) -> bool {
        match self {
            Grouping::By(names) => names.iter().any(|listed| listed == name),
            Grouping::Without(names) => name != NAME && names.iter().all(|listed| listed != name),
        }
    }
}
