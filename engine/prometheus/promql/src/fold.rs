//! The arithmetic of aggregates, be they over series or over time.
//!
//! The state of a [`Fold`] is a few floats, which start as zeros. Nodes send it to each other.
//!
//! ```text
//! count, group     count
//! min, max         count | extreme
//! sum              count | sum  | rounding error
//! avg              count | sum  | rounding error | sum of the scaled values
//! stddev, stdvar   count | mean | sum of squared deviations
//! ```
//!
//! Native histograms are collected apart from that, in [`HistogramSums`].

use crate::annotations::{Note, Notes};
use crate::histogram::{Histogram, HistogramSum, Histograms, PLACEHOLDER};
use crate::leaf::{Fold, STALE, is_present};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

/// Values that are scaled by this power of two have a sum that does not overflow.
pub(crate) const SCALE: f64 = 1.0 / (1_u64 << 60) as f64;

/// The histograms that a series or a group has at some of its steps.
#[derive(Debug, Default)]
pub(crate) struct HistogramSums(pub BTreeMap<usize, Box<HistogramSum>>);

impl HistogramSums {
    /// Returns by how many bytes it has grown.
    pub(crate) fn add(&mut self, step: usize, more: HistogramSum) -> usize {
        match self.0.entry(step) {
            Entry::Vacant(entry) => entry.insert(Box::new(more)).bytes(),
            Entry::Occupied(entry) => {
                let sum = entry.into_mut();
                let bytes = sum.bytes();
                sum.merge(&more);
                sum.bytes().saturating_sub(bytes)
            }
        }
    }
}

impl Fold {
    pub(crate) fn width(self) -> usize {
        match self {
            Fold::Count | Fold::Group => 1,
            Fold::Min | Fold::Max => 2,
            Fold::Sum | Fold::Stddev | Fold::Stdvar => 3,
            Fold::Avg => 4,
        }
    }

    pub(crate) fn of(self, values: &[f64]) -> f64 {
        let mut state = [0.0; 4];
        match self {
            Fold::Count | Fold::Group => state[0] = values.len() as f64,
            _ => values.iter().for_each(|value| self.add(&mut state, *value)),
        }
        self.result(&state)
    }

    /// Adds the value of each step to the state of that step.
    pub(crate) fn add_steps(self, states: &mut [f64], values: &[f64]) {
        for (state, value) in states.chunks_exact_mut(self.width()).zip(values) {
            if is_present(*value) {
                self.add(state, *value);
            }
        }
    }

    pub(crate) fn merge_steps(self, states: &mut [f64], others: &[f64]) {
        for (state, other) in states.chunks_exact_mut(self.width()).zip(others.chunks_exact(self.width())) {
            if state[0] == 0.0 {
                state.copy_from_slice(other);
            } else if other[0] != 0.0 {
                self.merge(state, other);
            }
        }
    }

    pub(crate) fn results(self, states: &[f64]) -> Vec<f64> {
        states.chunks_exact(self.width()).map(|state| self.result(state)).collect()
    }

    /// What it keeps of a histogram. Most folds need to know only that there is one.
    pub(crate) fn state_of(self, histogram: Histogram) -> HistogramSum {
        HistogramSum::of(if matches!(self, Fold::Sum | Fold::Avg) { histogram } else { Histogram::default() })
    }

    /// Completes `values`, which are the results for the floats of a group, and returns the results that are histograms.
    pub(crate) fn histogram_results(self, sums: HistogramSums, values: &mut [f64], notes: &mut Notes) -> Histograms {
        let mut histograms = Histograms::new();
        for (step, sum) in sums.0 {
            let value = &mut values[step];
            match self {
                Fold::Count => *value = sum.count + if is_present(*value) { *value } else { 0.0 },
                Fold::Group => *value = 1.0,
                Fold::Sum | Fold::Avg if is_present(*value) => {
                    notes.insert(Note::FloatsInAggregation);
                    *value = STALE;
                }
                Fold::Sum | Fold::Avg => {
                    if let Some(histogram) = sum.finish(self == Fold::Avg, notes) {
                        histograms.insert(step, Box::new(histogram));
                        *value = PLACEHOLDER;
                    }
                }
                Fold::Min => _ = notes.insert(Note::IgnoredInAggregation("min")),
                Fold::Max => _ = notes.insert(Note::IgnoredInAggregation("max")),
                Fold::Stddev => _ = notes.insert(Note::IgnoredInAggregation("stddev")),
                Fold::Stdvar => _ = notes.insert(Note::IgnoredInAggregation("stdvar")),
            }
        }
        histograms
    }

    #[inline]
    fn add(self, state: &mut [f64], value: f64) {
        state[0] += 1.0;
        match self {
            Fold::Count | Fold::Group => {}
            Fold::Min | Fold::Max => {
                let is_beyond = if self == Fold::Min { value < state[1] } else { value > state[1] };
                if is_beyond || state[0] == 1.0 || state[1].is_nan() {
                    state[1] = value;
                }
            }
            Fold::Sum => (state[1], state[2]) = add_compensated((state[1], state[2]), value),
            Fold::Avg => {
                (state[1], state[2]) = add_compensated((state[1], state[2]), value);
                state[3] += value * SCALE;
            }
            // Welford's algorithm.
            Fold::Stddev | Fold::Stdvar => {
                let deviation = value - state[1];
                state[1] += deviation / state[0];
                state[2] += deviation * (value - state[1]);
            }
        }
    }

    /// Neither state is empty.
    fn merge(self, state: &mut [f64], other: &[f64]) {
        let count = state[0] + other[0];
        match self {
            Fold::Count | Fold::Group => {}
            Fold::Min | Fold::Max => self.add(state, other[1]),
            Fold::Sum | Fold::Avg => {
                (state[1], state[2]) = add_compensated((state[1], state[2] + other[2]), other[1]);
                if self == Fold::Avg {
                    state[3] += other[3];
                }
            }
            // The pairwise formula of Chan, Golub and LeVeque.
            Fold::Stddev | Fold::Stdvar => {
                let (distance, share) = (other[1] - state[1], other[0] / count);
                state[1] += distance * share;
                state[2] += other[2] + distance * distance * state[0] * share;
            }
        }
        state[0] = count;
    }

    fn result(self, state: &[f64]) -> f64 {
        let count = state[0];
        match self {
            _ if count == 0.0 => STALE,
            Fold::Count => count,
            Fold::Group => 1.0,
            Fold::Min | Fold::Max => state[1],
            Fold::Sum => state[1] + state[2],
            Fold::Avg if state[1].is_finite() => (state[1] + state[2]) / count,
            Fold::Avg => state[3] / count / SCALE,
            Fold::Stddev => (state[2] / count).sqrt(),
            Fold::Stdvar => state[2] / count,
        }
    }
}

/// Adds to a sum and its rounding error, by Neumaier's algorithm.
#[inline]
pub(crate) fn add_compensated((sum, error): (f64, f64), value: f64) -> (f64, f64) {
    let total = sum + value;
    let (larger, smaller) = if sum.abs() >= value.abs() { (sum, value) } else { (value, sum) };
    (total, if total.is_finite() { error + ((larger - total) + smaller) } else { 0.0 })
}

pub(crate) fn sum(values: impl Iterator<Item = f64>) -> f64 {
    let (sum, error) = values.fold((0.0, 0.0), add_compensated);
    sum + error
}

/// The result of any quantile whose rank does not lie between 0 and 1.
pub(crate) fn quantile_out_of_range(rank: f64) -> Option<f64> {
    (!(0.0..=1.0).contains(&rank)).then_some(rank * f64::INFINITY)
}

/// Interpolates between the two nearest values, and reorders them all. NaN counts as the least value.
pub(crate) fn quantile(rank: f64, values: &mut [f64]) -> f64 {
    if values.is_empty() {
        return STALE;
    }
    quantile_out_of_range(rank).unwrap_or_else(|| {
        let order = |a: &f64, b: &f64| b.is_nan().cmp(&a.is_nan()).then(a.total_cmp(b));
        let position = rank * (values.len() - 1) as f64;
        let (_, &mut below, greater) = values.select_nth_unstable_by(position as usize, order);
        let above = greater.iter().copied().min_by(order).unwrap_or(below);
        below * (1.0 - position.fract()) + above * position.fract()
    })
}
