//! The state of `sum` and `avg` over histograms, be they over series or over time. Nodes send it to each other.

use super::{Histogram, ResetHint};
use crate::annotations::{Note, Notes};
use crate::fold::{SCALE, add_compensated};
use serde::{Deserialize, Serialize};

/// Any number of smaller values can be added without an overflow.
const HUGE: f64 = f64::MAX * SCALE;

/// One or more histograms, added up.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct HistogramSum {
    total: Histogram,
    /// The rounding error of the total's sum. Counts are not negative, so they do not cancel each other out.
    error: f64,
    pub(crate) count: f64,
    /// The total is multiplied by [`SCALE`], so that the mean of huge values is finite.
    is_scaled: bool,
    has_reset: bool,
    has_no_reset: bool,
    had_other_bounds: bool,
    is_incompatible: bool,
}

impl HistogramSum {
    pub(crate) fn of(first: Histogram) -> HistogramSum {
        HistogramSum {
            has_reset: first.reset_hint == ResetHint::Reset,
            has_no_reset: first.reset_hint == ResetHint::NoReset,
            total: first,
            error: 0.0,
            count: 1.0,
            is_scaled: false,
            had_other_bounds: false,
            is_incompatible: false,
        }
    }

    /// An estimate of the memory that it holds.
    pub fn bytes(&self) -> usize {
        self.total.bytes() + size_of::<HistogramSum>() - size_of::<Histogram>()
    }

    pub(crate) fn add(&mut self, other: &Histogram) {
        self.add_total(other, false);
        self.count += 1.0;
        self.has_reset |= other.reset_hint == ResetHint::Reset;
        self.has_no_reset |= other.reset_hint == ResetHint::NoReset;
    }

    pub(crate) fn merge(&mut self, other: &HistogramSum) {
        let factor = self.add_total(&other.total, other.is_scaled);
        self.error += other.error * factor;
        self.count += other.count;
        self.has_reset |= other.has_reset;
        self.has_no_reset |= other.has_no_reset;
        self.had_other_bounds |= other.had_other_bounds;
        self.is_incompatible |= other.is_incompatible;
    }

    /// Returns the factor that has brought the other to the scale of the total.
    fn add_total(&mut self, other: &Histogram, is_scaled: bool) -> f64 {
        if !self.total.is_compatible(other) {
            self.is_incompatible = true;
            return 0.0;
        }
        let is_huge = |histogram: &Histogram| histogram.count.abs().max(histogram.sum.abs()) > HUGE;
        if !self.is_scaled && (is_scaled || is_huge(&self.total) || is_huge(other)) {
            self.total.multiply(SCALE);
            (self.error, self.is_scaled) = (self.error * SCALE, true);
        }
        let factor = if self.is_scaled && !is_scaled { SCALE } else { 1.0 };
        let compensated = add_compensated((self.total.sum, self.error), other.sum * factor);
        self.had_other_bounds |= self.total.add(other, factor);
        (self.total.sum, self.error) = compensated;
        factor
    }

    /// The histogram that it was made of, if nothing has been added.
    pub(crate) fn into_first(self) -> Histogram {
        self.total
    }

    /// The sum or the mean. There is none of exponential and custom buckets together.
    pub(crate) fn finish(self, is_mean: bool, notes: &mut Notes) -> Option<Histogram> {
        if self.is_incompatible {
            notes.insert(Note::MixedSchemas);
            return None;
        }
        notes.extend(self.had_other_bounds.then_some(Note::ReconciledBounds("aggregation")));
        notes.extend((self.has_reset && self.has_no_reset).then_some(Note::ConflictingResets("aggregation")));
        let mut total = self.total;
        total.sum += self.error;
        total.divide(if is_mean { self.count } else { 1.0 } * if self.is_scaled { SCALE } else { 1.0 });
        total.drop_empty_buckets();
        Some(total)
    }
}
