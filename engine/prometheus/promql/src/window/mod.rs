//! Slides a window over the samples of one series, and computes a range function at each step.

pub(crate) mod mixed;

use crate::budget::Budget;
use crate::fold;
use crate::leaf::{RangeFunction, STALE, is_present};
use proto::Result;
use std::ops::Range;

/// Long windows at many steps make even one series slow.
const SAMPLES_BETWEEN_CHECKS: usize = 1 << 20;

/// Fills `results`. `step` gives the end of each window, in ascending order, and the function, of which only parameters may vary.
pub(crate) fn slide(
    (times_ms, values): (&[i64], &[f64]),
    range_ms: i64,
    step: impl Fn(usize) -> (i64, RangeFunction),
    results: &mut [f64],
    budget: &dyn Budget,
) -> Result<()> {
    budget.check()?;
    let (first_end_ms, function) = step(0);
    let live: (Vec<i64>, Vec<f64>);
    let (times_ms, values) = if function.sees_markers() || values.iter().all(|value| is_present(*value)) {
        (times_ms, values)
    } else {
        live = times_ms.iter().copied().zip(values.iter().copied()).filter(|sample| is_present(sample.1)).unzip();
        (live.0.as_slice(), live.1.as_slice())
    };
    let mut windows = Windows { times_ms, values, range_ms, resets: Vec::new(), reordered: Vec::new() };
    if matches!(function, RangeFunction::Rate | RangeFunction::Increase | RangeFunction::Resets) {
        windows.resets.extend((1..values.len()).filter(|at| values[*at] < values[at - 1]));
    }

    let mut start = times_ms.partition_point(|time_ms| *time_ms <= first_end_ms - range_ms);
    let (mut end, mut unchecked) = (start, 0);
    for (at, result) in results.iter_mut().enumerate() {
        let (end_ms, function) = step(at);
        while end < times_ms.len() && times_ms[end] <= end_ms {
            end += 1;
        }
        while start < end && times_ms[start] <= end_ms - range_ms {
            start += 1;
        }
        *result = if start < end { windows.compute(function, start..end, end_ms) } else { STALE };
        unchecked += end - start;
        if unchecked > SAMPLES_BETWEEN_CHECKS {
            unchecked = 0;
            budget.check()?;
        }
    }
    Ok(())
}

pub(crate) fn seconds(ms: i64) -> f64 {
    ms as f64 / 1000.0
}

struct Windows<'a> {
    times_ms: &'a [i64],
    values: &'a [f64],
    range_ms: i64,
    /// The positions of samples that are less than the one before. With them, a rate does not read its whole window.
    resets: Vec<usize>,
    /// A buffer for quantiles.
    reordered: Vec<f64>,
}

impl Windows<'_> {
    /// The window has at least one sample.
    #[inline]
    fn compute(&mut self, function: RangeFunction, window: Range<usize>, end_ms: i64) -> f64 {
        let (times_ms, values) = (&self.times_ms[window.clone()], &self.values[window.clone()]);
        let last = values.len() - 1;
        match function {
            RangeFunction::Instant | RangeFunction::Last => values[last],
            RangeFunction::Timestamp if is_present(values[last]) => seconds(times_ms[last]),
            RangeFunction::Timestamp => STALE,
            RangeFunction::First => values[0],
            RangeFunction::OverTime(fold) => fold.of(values),
            RangeFunction::Resets => self.resets_in(&window).len() as f64,
            RangeFunction::Changes => {
                let is_same = |a: f64, b: f64| a == b || (a.is_nan() && b.is_nan());
                values.windows(2).filter(|pair| !is_same(pair[0], pair[1])).count() as f64
            }
            RangeFunction::Quantile { rank_bits } => {
                values.clone_into(&mut self.reordered);
                fold::quantile(f64::from_bits(rank_bits), &mut self.reordered)
            }
            // The other functions need two samples.
            _ if last == 0 => STALE,
            RangeFunction::Rate | RangeFunction::Increase => {
                let resets = self.resets_in(&window).iter();
                let increase = resets.fold(values[last] - values[0], |increase, at| increase + self.values[at - 1]);
                // A counter is not extrapolated to below zero.
                let backwards_max =
                    if increase > 0.0 && values[0] >= 0.0 { values[0] / increase } else { f64::INFINITY };
                let factor = extrapolation(times_ms, end_ms, self.range_ms, backwards_max);
                increase
                    * if matches!(function, RangeFunction::Rate) { factor / seconds(self.range_ms) } else { factor }
            }
            RangeFunction::Delta => {
                (values[last] - values[0]) * extrapolation(times_ms, end_ms, self.range_ms, f64::INFINITY)
            }
            RangeFunction::Irate => {
                let before = if values[last] < values[last - 1] { 0.0 } else { values[last - 1] };
                (values[last] - before) / seconds(times_ms[last] - times_ms[last - 1])
            }
            RangeFunction::Idelta => values[last] - values[last - 1],
            RangeFunction::Deriv => fit_line(times_ms, values, times_ms[0]).0,
            RangeFunction::PredictLinear { seconds_bits, offset_ms } => {
                let (slope, present) = fit_line(times_ms, values, end_ms + offset_ms);
                present + slope * f64::from_bits(seconds_bits)
            }
        }
    }

    fn resets_in(&self, window: &Range<usize>) -> &[usize] {
        let later = &self.resets[self.resets.partition_point(|at| *at <= window.start)..];
        &later[..later.partition_point(|at| *at < window.end)]
    }
}

/// The factor that stretches the time between the first and last sample to the edges of the window. If a sample is missing
/// at an edge, the series is taken to reach only half an interval further. `backwards_max` is a multiple of the sampled time.
#[inline]
fn extrapolation(times_ms: &[i64], end_ms: i64, range_ms: i64, backwards_max: f64) -> f64 {
    let last = times_ms.len() - 1;
    let sampled = seconds(times_ms[last] - times_ms[0]);
    let interval = sampled / last as f64;
    let reach = |gap: f64| if gap < interval * 1.1 { gap } else { interval / 2.0 };
    let backwards = reach(seconds(times_ms[0] - (end_ms - range_ms))).min(sampled * backwards_max);
    (sampled + backwards + reach(seconds(end_ms - times_ms[last]))) / sampled
}

/// The slope per second of the least-squares line, and its value at `origin_ms`.
fn fit_line(times_ms: &[i64], values: &[f64], origin_ms: i64) -> (f64, f64) {
    // Rounding must not give a constant series a slope.
    if values[0].is_finite() && values.iter().all(|value| *value == values[0]) {
        return (0.0, values[0]);
    }
    let (times, count) = (times_ms.iter().map(|time_ms| seconds(time_ms - origin_ms)), values.len() as f64);
    let (times_sum, values_sum) = (fold::sum(times.clone()), fold::sum(values.iter().copied()));
    let products = fold::sum(times.clone().zip(values).map(|(time, value)| time * value));
    let squares = fold::sum(times.map(|time| time * time));
    let slope = (products - times_sum * values_sum / count) / (squares - times_sum * times_sum / count);
    (slope, values_sum / count - slope * times_sum / count)
}
