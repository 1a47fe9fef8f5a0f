//! The bounds of buckets, and what is estimated from them. Within an exponential bucket, observations are taken to be spread evenly
//! on a logarithmic scale. Within a custom bucket and the zero bucket, the scale is linear.

use super::Histogram;
use crate::annotations::{Note, Notes};
use crate::fold;
use crate::text::short;
use std::fmt;

#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct Bucket {
    pub lower: f64,
    pub upper: f64,
    pub includes_lower: bool,
    pub includes_upper: bool,
    pub count: f64,
}

impl Histogram {
    /// The buckets that are not empty, in ascending order. One that overlaps the zero bucket is cut short.
    pub fn buckets(&self) -> impl DoubleEndedIterator<Item = Bucket> {
        let threshold = self.zero_threshold;
        let negative = self.negative.iter().rev().filter(|bucket| bucket.1 != 0.0).map(move |bucket| {
            let whole = self.bucket(*bucket, true);
            Bucket { upper: if whole.upper > -threshold { -threshold } else { whole.upper }, ..whole }
        });
        let positive = self.positive.iter().filter(|bucket| bucket.1 != 0.0).map(move |bucket| {
            let whole = self.bucket(*bucket, false);
            Bucket { lower: if whole.lower > 0.0 { whole.lower.max(threshold) } else { whole.lower }, ..whole }
        });
        let count = self.zero_count;
        let zero = Bucket { lower: -threshold, upper: threshold, includes_lower: true, includes_upper: true, count };
        negative.chain((count != 0.0).then_some(zero)).chain(positive)
    }

    pub(super) fn bucket(&self, (index, count): (i32, f64), is_negative: bool) -> Bucket {
        let (inner, outer) = (self.bound(i64::from(index) - 1), self.bound(i64::from(index)));
        if is_negative {
            Bucket { lower: -outer, upper: -inner, includes_lower: true, includes_upper: false, count }
        } else {
            let includes_lower = self.has_custom_buckets() && index == 0;
            Bucket { lower: inner, upper: outer, includes_lower, includes_upper: true, count }
        }
    }

    /// Where the positive bucket with this index ends.
    pub(super) fn bound(&self, index: i64) -> f64 {
        if self.has_custom_buckets() {
            let listed = |at: usize| self.custom_bounds.get(at).copied().unwrap_or(f64::INFINITY);
            return usize::try_from(index).map_or(f64::NEG_INFINITY, listed);
        }
        let exponent = index as f64 * 2_f64.powi(-self.schema);
        // The bucket of the greatest floats must not include infinity, which has the next one to itself.
        if exponent == f64::from(f64::MAX_EXP) { f64::MAX } else { exponent.exp2() }
    }

    /// Observations of NaN count as the greatest.
    pub(crate) fn quantile(&self, rank: f64, notes: &mut Notes) -> f64 {
        if let Some(result) = fold::quantile_out_of_range(rank).or((self.count == 0.0).then_some(f64::NAN)) {
            return result;
        }
        // Counting from the nearer end loses fewer digits.
        let is_upwards = rank < 0.5 || self.sum.is_nan();
        let wanted = self.count * if is_upwards { rank } else { 1.0 - rank };
        let (bucket, seen) =
            if is_upwards { reach(self.buckets(), wanted) } else { reach(self.buckets().rev(), wanted) };
        let bucket = match (self.has_custom_buckets(), bucket.lower, bucket.upper) {
            (true, f64::NEG_INFINITY, upper) if upper <= 0.0 => return upper,
            (true, f64::NEG_INFINITY, _) => Bucket { lower: 0.0, ..bucket },
            (true, lower, f64::INFINITY) => return lower,
            (true, ..) => bucket,
            (false, ..) => self.on_used_side(bucket),
        };
        let seen = if seen > self.count { self.count } else { seen };
        if seen < wanted {
            notes.extend(self.sum.is_nan().then_some(Note::QuantileIsNan));
            return if self.sum.is_nan() { f64::NAN } else { bucket.upper };
        }
        notes.extend((self.count_of_numbers() < self.count).then_some(Note::QuantileIsSkewed));
        let share = if is_upwards { wanted - (seen - bucket.count) } else { seen - wanted } / bucket.count;
        if self.is_linear(&bucket) {
            return bucket.lower + (bucket.upper - bucket.lower) * share;
        }
        let (start, end) = (bucket.lower.abs().log2(), bucket.upper.abs().log2());
        (start + (end - start) * share).exp2().copysign(bucket.lower)
    }

    /// The share of the observations that lie between two values.
    pub(crate) fn fraction(&self, lower: f64, upper: f64, notes: &mut Notes) -> f64 {
        if self.count == 0.0 || lower.is_nan() || upper.is_nan() {
            return f64::NAN;
        }
        if lower >= upper {
            return 0.0;
        }
        let total = self.count_of_numbers();
        notes.extend((total < self.count).then_some(Note::FractionLacksNans));
        let [below, within] = [lower, upper].map(|value| match self.count_below(value) {
            Some(count) if count > total => total,
            count => count.unwrap_or(total),
        });
        (within - below) / self.count
    }

    /// All observations of a bucket are taken to lie in its middle.
    pub(crate) fn variance(&self) -> f64 {
        let mean = self.sum / self.count;
        let squares = self.buckets().map(|bucket| {
            let deviation = middle(bucket.lower, bucket.upper, self.is_linear(&bucket)) - mean;
            bucket.count * deviation * deviation
        });
        fold::sum(squares) / self.count
    }

    /// `None` if the value lies above all buckets. The observations of a bucket without an end count as infinitely far out.
    fn count_below(&self, value: f64) -> Option<f64> {
        let mut seen = 0.0;
        for bucket in self.buckets().map(|bucket| self.on_used_side(bucket)) {
            if bucket.lower >= value {
                return Some(seen);
            }
            if bucket.upper > value {
                let is_open = bucket.lower == f64::NEG_INFINITY;
                let share = if is_open { 1.0 } else { bucket.share_below(value, self.is_linear(&bucket)) };
                return Some(seen + bucket.count * share);
            }
            seen += bucket.count;
        }
        None
    }

    /// The count without the observations of NaN. There are none unless the sum is NaN.
    fn count_of_numbers(&self) -> f64 {
        if self.sum.is_nan() { self.buckets().map(|bucket| bucket.count).sum() } else { self.count }
    }

    /// A bucket around zero ends at zero if all other buckets lie on one side.
    fn on_used_side(&self, bucket: Bucket) -> Bucket {
        match (bucket.holds_zero(), self.negative.is_empty(), self.positive.is_empty()) {
            (true, true, false) => Bucket { lower: 0.0, ..bucket },
            (true, false, true) => Bucket { upper: 0.0, ..bucket },
            _ => bucket,
        }
    }

    fn is_linear(&self, bucket: &Bucket) -> bool {
        self.has_custom_buckets() || bucket.holds_zero()
    }
}

impl Bucket {
    fn holds_zero(&self) -> bool {
        self.lower <= 0.0 && self.upper >= 0.0
    }

    /// The value lies between the bounds.
    pub(super) fn share_below(&self, value: f64, is_linear: bool) -> f64 {
        let [start, value, end] =
            [self.lower, value, self.upper].map(|it| if is_linear { it } else { it.abs().log2() });
        (value - start) / (end - start)
    }
}

pub(super) fn middle(lower: f64, upper: f64, is_linear: bool) -> f64 {
    if is_linear { (lower + upper) / 2.0 } else { (lower * upper).sqrt().copysign(lower) }
}

/// The first bucket with which the counts add up to `wanted`, or else the last one, and the sum so far.
fn reach(buckets: impl Iterator<Item = Bucket>, wanted: f64) -> (Bucket, f64) {
    let (mut last, mut seen) = (Bucket::default(), 0.0);
    for bucket in buckets {
        (last, seen) = (bucket, seen + bucket.count);
        if seen >= wanted {
            break;
        }
    }
    (last, seen)
}

/// The text that `count_values` puts into a label.
impl fmt::Display for Histogram {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{{count:{}, sum:{}", short(self.count), short(self.sum))?;
        for Bucket { lower, upper, includes_lower, includes_upper, count } in self.buckets() {
            let (open, close) = (if includes_lower { '[' } else { '(' }, if includes_upper { ']' } else { ')' });
            write!(f, ", {open}{},{}{close}:{}", short(lower), short(upper), short(count))?;
        }
        f.write_str("}")
    }
}
