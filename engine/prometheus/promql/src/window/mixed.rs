//! Range functions of a series that has native histograms. They are computed for its floats first, and that result is corrected
//! at each step whose window has a histogram.

use super::{extrapolation, seconds};
use crate::annotations::{Note, Notes};
use crate::budget::Budget;
use crate::histogram::{Histogram, HistogramSum, ResetHint, Sample};
use crate::leaf::{Fold, RangeFunction, STALE, is_present};
use proto::Result;
use std::ops::Range;

const NOTHING: Sample = Sample::Float(STALE);

/// As [`super::slide`]. A result that is a histogram goes to `emit`, and its step has no value in `results`.
pub(crate) fn slide(
    mut samples: Vec<(i64, Sample)>,
    range_ms: i64,
    step: impl Fn(usize) -> (i64, RangeFunction),
    results: &mut [f64],
    mut emit: impl FnMut(usize, Histogram) -> Result<()>,
    budget: &dyn Budget,
) -> Result<Notes> {
    let (times_ms, values): (Vec<i64>, Vec<f64>) =
        samples.iter().filter_map(|(time_ms, sample)| Some((*time_ms, sample.float()?))).unzip();
    super::slide((times_ms.as_slice(), values.as_slice()), range_ms, &step, results, budget)?;

    let function = step(0).1;
    samples.retain(|(_, sample)| function.sees_markers() || sample.float().is_none_or(is_present));
    let mut windows = Windows::new(samples, function, range_ms);
    for (at, result) in results.iter_mut().enumerate() {
        let end_ms = step(at).0;
        let [start, end] = [end_ms - range_ms, end_ms].map(|edge| windows.times_ms.partition_point(|it| *it <= edge));
        if within(&windows.histograms, start..end).is_empty() {
            continue;
        }
        budget.check()?;
        match windows.compute(function, start..end, end_ms, *result) {
            Sample::Float(value) => *result = value,
            Sample::Histogram(histogram) => {
                *result = STALE;
                emit(at, histogram)?;
            }
        }
    }
    Ok(windows.notes)
}

struct Windows {
    times_ms: Vec<i64>,
    samples: Vec<Sample>,
    range_ms: i64,
    /// The positions of the histograms.
    histograms: Vec<usize>,
    /// The positions of the resets, or for `changes` those of the changes.
    breaks: Vec<usize>,
    notes: Notes,
}

impl Windows {
    fn new(samples: Vec<(i64, Sample)>, function: RangeFunction, range_ms: i64) -> Windows {
        let (times_ms, samples): (Vec<i64>, Vec<Sample>) = samples.into_iter().unzip();
        let histograms = (0..samples.len()).filter(|at| samples[*at].histogram().is_some()).collect();
        let is_break = |at: &usize| match (&samples[at - 1], &samples[*at], function) {
            (Sample::Float(a), Sample::Float(b), RangeFunction::Changes) => a != b && !(a.is_nan() && b.is_nan()),
            (Sample::Float(a), Sample::Float(b), _) => b < a,
            (Sample::Histogram(a), Sample::Histogram(b), RangeFunction::Changes) => !b.is_same(a),
            (Sample::Histogram(a), Sample::Histogram(b), _) => b.is_reset_after(a),
            _ => true,
        };
        let breaks = match function {
            RangeFunction::Rate | RangeFunction::Increase | RangeFunction::Resets | RangeFunction::Changes => {
                (1..samples.len()).filter(is_break).collect()
            }
            _ => Vec::new(),
        };
        Windows { times_ms, samples, range_ms, histograms, breaks, notes: Notes::new() }
    }

    /// The window has a histogram. `of_floats` is the result for its floats alone.
    fn compute(&mut self, function: RangeFunction, window: Range<usize>, end_ms: i64, of_floats: f64) -> Sample {
        use RangeFunction as F;
        let (first, last) = (window.start, window.end - 1);
        let has_floats = within(&self.histograms, window.clone()).len() < window.len();
        match function {
            F::Instant | F::Last => self.samples[last].clone(),
            F::First => self.samples[first].clone(),
            F::Timestamp if self.samples[last].histogram().is_some() => Sample::Float(seconds(self.times_ms[last])),
            F::Timestamp => Sample::Float(of_floats),
            F::OverTime(Fold::Count) => Sample::Float(window.len() as f64),
            F::OverTime(Fold::Group) => Sample::Float(1.0),
            F::Resets | F::Changes => Sample::Float(within(&self.breaks, first + 1..window.end).len() as f64),
            F::Deriv
            | F::PredictLinear { .. }
            | F::Quantile { .. }
            | F::OverTime(Fold::Min | Fold::Max | Fold::Stddev | Fold::Stdvar) => {
                self.notes.extend(has_floats.then_some(Note::IgnoredInRange));
                Sample::Float(of_floats)
            }
            F::Irate | F::Idelta if first == last => NOTHING,
            F::Irate | F::Idelta => self.last_change(last, function == F::Irate, of_floats),
            _ if has_floats => {
                self.notes.insert(Note::FloatsInRange);
                NOTHING
            }
            F::OverTime(fold) => {
                let mut sum = HistogramSum::of(histogram(&self.samples[first]).clone());
                self.samples[first + 1..window.end].iter().for_each(|sample| sum.add(histogram(sample)));
                sum.finish(fold == Fold::Avg, &mut self.notes).map_or(NOTHING, Sample::Histogram)
            }
            _ if first == last => NOTHING,
            F::Rate | F::Increase | F::Delta => {
                self.extrapolated(function, window, end_ms).map_or(NOTHING, Sample::Histogram)
            }
        }
    }

    /// `irate` or `idelta`.
    fn last_change(&mut self, last: usize, is_rate: bool, of_floats: f64) -> Sample {
        let (before, now) = match (&self.samples[last - 1], &self.samples[last]) {
            (Sample::Histogram(before), Sample::Histogram(now)) => (before, now),
            (Sample::Float(_), Sample::Float(_)) => return Sample::Float(of_floats),
            _ => {
                self.notes.insert(Note::FloatsInRange);
                return NOTHING;
            }
        };
        let is_subtracted = !is_rate || !now.is_reset_after(before);
        self.notes.extend(misuse([before, now], is_rate));
        if is_subtracted && !now.is_compatible(before) {
            self.notes.insert(Note::MixedSchemas);
            return NOTHING;
        }
        let mut change = now.clone();
        if is_subtracted && change.add(before, -1.0) {
            self.notes.insert(Note::ReconciledBounds("subtraction"));
        }
        if is_rate {
            change.divide(seconds(self.times_ms[last] - self.times_ms[last - 1]));
        }
        Sample::Histogram(change.into_gauge())
    }

    /// `rate`, `increase` or `delta` of two or more histograms.
    fn extrapolated(&mut self, function: RangeFunction, window: Range<usize>, end_ms: i64) -> Option<Histogram> {
        let is_counter = function != RangeFunction::Delta;
        let (samples, resets) = (&self.samples[window.clone()], within(&self.breaks, window.start + 1..window.end));
        let (first, last) = (histogram(&samples[0]), histogram(&samples[samples.len() - 1]));
        // A reset right after the first sample makes that irrelevant, whatever buckets it has.
        let skips_first = resets.first() == Some(&(window.start + 1));
        let used: Vec<&Histogram> = match is_counter {
            true => samples[usize::from(skips_first)..].iter().map(histogram).collect(),
            false => vec![first, last],
        };
        self.notes.extend(misuse(used.iter().copied().chain([first]), is_counter));
        if !used.iter().all(|histogram| histogram.is_compatible(last)) {
            self.notes.insert(Note::MixedSchemas);
            return None;
        }

        let mut change = last.clone();
        change.reduce_resolution(used.iter().map(|histogram| histogram.schema).min()?);
        let empty = || Histogram {
            schema: used[0].schema,
            custom_bounds: used[0].custom_bounds.clone(),
            ..Histogram::default()
        };
        let had_other_bounds = if skips_first { change.add(&empty(), -1.0) } else { change.add(first, -1.0) };
        self.notes.extend(had_other_bounds.then_some(Note::ReconciledBounds("subtraction")));
        for at in &resets[usize::from(skips_first)..] {
            if change.add(histogram(&self.samples[at - 1]), 1.0) {
                self.notes.insert(Note::ReconciledBounds("addition"));
            }
        }

        // A counter is not extrapolated to below zero.
        let is_limited = is_counter && change.count > 0.0 && first.count >= 0.0;
        let backwards_max = if is_limited { first.count / change.count } else { f64::INFINITY };
        let factor = extrapolation(&self.times_ms[window], end_ms, self.range_ms, backwards_max);
        let mut change = change.into_gauge();
        change.multiply(if function == RangeFunction::Rate { factor / seconds(self.range_ms) } else { factor });
        Some(change)
    }
}

/// Those of some ascending positions that lie in a range.
fn within(positions: &[usize], range: Range<usize>) -> &[usize] {
    let later = &positions[positions.partition_point(|at| *at < range.start)..];
    &later[..later.partition_point(|at| *at < range.end)]
}

fn histogram(sample: &Sample) -> &Histogram {
    sample.histogram().expect("the window has no floats")
}

/// The warning if a function of counters gets a gauge, or the other way round.
fn misuse<'a>(histograms: impl IntoIterator<Item = &'a Histogram>, wants_counter: bool) -> Option<Note> {
    let is_misused = histograms.into_iter().any(|it| (it.reset_hint == ResetHint::Gauge) == wants_counter);
    is_misused.then_some(if wants_counter { Note::NotCounter } else { Note::NotGauge })
}
