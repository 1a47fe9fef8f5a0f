//! Sums, multiples and comparisons of histograms. Two histograms meet in the finest layout to which both can be reduced: the lower
//! schema and the wider zero bucket, or the custom bounds that they have in common.

use super::{Histogram, ResetHint, renumber};
use std::borrow::Cow;

impl Histogram {
    /// Exponential and custom buckets have no layout in common.
    pub(crate) fn is_compatible(&self, other: &Histogram) -> bool {
        self.has_custom_buckets() == other.has_custom_buckets()
    }

    /// Adds a multiple of a compatible histogram. Returns whether their custom bounds differed.
    pub(crate) fn add(&mut self, other: &Histogram, factor: f64) -> bool {
        let had_other_bounds = self.custom_bounds != other.custom_bounds;
        let other = self.align(other);
        self.reset_hint = match (self.reset_hint, other.reset_hint) {
            (ResetHint::Gauge, _) | (_, ResetHint::Gauge) => ResetHint::Gauge,
            (own, other) if own == other => own,
            _ => ResetHint::Unknown,
        };
        self.count += other.count * factor;
        self.sum += other.sum * factor;
        self.zero_count += other.zero_count * factor;
        add_buckets(&mut self.positive, &other.positive, factor);
        add_buckets(&mut self.negative, &other.negative, factor);
        had_other_bounds
    }

    pub(crate) fn multiply(&mut self, factor: f64) {
        self.scale(factor < 0.0, |count| count * factor);
    }

    /// A division by zero leaves no bucket but the zero bucket.
    pub(crate) fn divide(&mut self, divisor: f64) {
        if divisor == 0.0 {
            (self.positive, self.negative) = (Vec::new(), Vec::new());
        }
        self.scale(divisor < 0.0, |count| count / divisor);
    }

    fn scale(&mut self, is_negated: bool, scaled: impl Fn(f64) -> f64) {
        (self.count, self.sum) = (scaled(self.count), scaled(self.sum));
        if !self.has_custom_buckets() {
            self.zero_count = scaled(self.zero_count);
        }
        self.positive.iter_mut().chain(&mut self.negative).for_each(|bucket| bucket.1 = scaled(bucket.1));
        if is_negated {
            self.reset_hint = ResetHint::Gauge;
        }
    }

    pub(crate) fn drop_empty_buckets(&mut self) {
        self.positive.retain(|bucket| bucket.1 != 0.0);
        self.negative.retain(|bucket| bucket.1 != 0.0);
    }

    /// Makes it the result of a subtraction.
    pub(crate) fn into_gauge(mut self) -> Histogram {
        self.drop_empty_buckets();
        Histogram { reset_hint: ResetHint::Gauge, ..self }
    }

    /// Whether a counter has started again since the sample before. Without that, no count goes down and no bucket gets finer.
    pub(crate) fn is_reset_after(&self, previous: &Histogram) -> bool {
        if matches!(self.reset_hint, ResetHint::Reset | ResetHint::NoReset) {
            return self.reset_hint == ResetHint::Reset;
        }
        if self.count < previous.count || !self.is_compatible(previous) {
            return true;
        }
        let mut now = Cow::Borrowed(self);
        let before = if self.has_layout_of(previous) { Cow::Borrowed(previous) } else { now.to_mut().align(previous) };
        now.schema != self.schema
            || now.zero_threshold != self.zero_threshold
            || now.zero_count < before.zero_count
            || has_lower_count(&now.positive, &before.positive)
            || has_lower_count(&now.negative, &before.negative)
    }

    /// Equality as PromQL has it. NaN equals NaN, and hints and empty buckets make no difference.
    pub(crate) fn is_same(&self, other: &Histogram) -> bool {
        let same = |a: f64, b: f64| a == b || (a.is_nan() && b.is_nan());
        let same_buckets = |a: &[(i32, f64)], b: &[(i32, f64)]| {
            let mut others = b.iter().filter(|bucket| bucket.1 != 0.0);
            let mut own = a.iter().filter(|bucket| bucket.1 != 0.0);
            own.all(|a| others.next().is_some_and(|b| a.0 == b.0 && same(a.1, b.1))) && others.next().is_none()
        };
        self.has_layout_of(other)
            && same(self.count, other.count)
            && same(self.sum, other.sum)
            && same(self.zero_count, other.zero_count)
            && same_buckets(&self.positive, &other.positive)
            && same_buckets(&self.negative, &other.negative)
    }

    fn has_layout_of(&self, other: &Histogram) -> bool {
        self.schema == other.schema
            && self.zero_threshold == other.zero_threshold
            && self.custom_bounds == other.custom_bounds
    }

    /// Reduces it to the layout that it has in common with a compatible histogram, and returns the other in that layout too.
    fn align<'a>(&mut self, other: &'a Histogram) -> Cow<'a, Histogram> {
        let mut other = Cow::Borrowed(other);
        if self.custom_bounds != other.custom_bounds {
            let is_shared = |bound: &f64| {
                other.custom_bounds.get(other.custom_bounds.partition_point(|it| it < bound)) == Some(bound)
            };
            let shared = self.custom_bounds.iter().copied().filter(is_shared).collect::<Vec<_>>();
            self.keep_bounds(&shared);
            other.to_mut().keep_bounds(&shared);
        }
        // A zero bucket may get wider than asked for, and then the other has to follow.
        loop {
            if self.zero_threshold < other.zero_threshold {
                self.widen_zero_bucket(other.zero_threshold);
            } else if other.zero_threshold < self.zero_threshold {
                other.to_mut().widen_zero_bucket(self.zero_threshold);
            } else {
                break;
            }
        }
        self.reduce_resolution(other.schema);
        if other.schema > self.schema {
            other.to_mut().reduce_resolution(self.schema);
        }
        other
    }

    /// `bounds` are some of its custom bounds.
    fn keep_bounds(&mut self, bounds: &[f64]) {
        let old = std::mem::replace(&mut self.custom_bounds, bounds.to_vec());
        renumber(&mut self.positive, |index| {
            old.get(index as usize).map_or(bounds.len(), |end| bounds.partition_point(|bound| bound < end)) as i32
        });
    }

    /// A bucket with observations cannot be split, so a threshold within one moves to its end.
    fn widen_zero_bucket(&mut self, threshold: f64) {
        let within = |buckets: &[(i32, f64)], threshold: f64| {
            buckets.partition_point(|bucket| self.bound(i64::from(bucket.0) - 1) < threshold)
        };
        let outermost = [&self.positive, &self.negative].map(|buckets| buckets[..within(buckets, threshold)].last());
        let ends = outermost.into_iter().flatten().filter(|bucket| bucket.1 != 0.0);
        let threshold = ends.map(|bucket| self.bound(i64::from(bucket.0))).fold(threshold, f64::max);
        let (positive_count, negative_count) = (within(&self.positive, threshold), within(&self.negative, threshold));
        let merged = self.positive.drain(..positive_count).chain(self.negative.drain(..negative_count));
        self.zero_count += merged.map(|bucket| bucket.1).sum::<f64>();
        self.zero_threshold = threshold;
    }
}

fn add_buckets(buckets: &mut Vec<(i32, f64)>, others: &[(i32, f64)], factor: f64) {
    let (known_count, mut at) = (buckets.len(), 0);
    for &(index, count) in others {
        while at < known_count && buckets[at].0 < index {
            at += 1;
        }
        if at < known_count && buckets[at].0 == index {
            buckets[at].1 += count * factor;
        } else {
            buckets.push((index, count * factor));
        }
    }
    if buckets.len() > known_count {
        buckets.sort_by_key(|bucket| bucket.0);
    }
}

fn has_lower_count(now: &[(i32, f64)], before: &[(i32, f64)]) -> bool {
    let mut now = now.iter().peekable();
    before.iter().any(|&(index, count)| {
        while now.next_if(|bucket| bucket.0 < index).is_some() {}
        now.next_if(|bucket| bucket.0 == index).map_or(count != 0.0, |bucket| bucket.1 < count)
    })
}
