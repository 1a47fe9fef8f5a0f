//! The operators `</` and `>/`, which keep the observations on one side of a limit.

use super::Histogram;
use super::buckets::{Bucket, middle};

#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Keep {
    Below,
    Above,
}

/// How many observations of a bucket remain, and their estimated mean.
type Rest = (f64, f64);

const NOTHING: Rest = (0.0, 0.0);

impl Histogram {
    /// If any observation is removed, the sum is estimated from the buckets that remain.
    pub(crate) fn trimmed(&self, keep: Keep, limit: f64) -> Histogram {
        let mut result = Histogram { count: 0.0, sum: 0.0, ..self.clone() };
        let mut has_changed = false;
        let mut replace = |count: &mut f64, (rest, mean): Rest| {
            has_changed |= *count != rest;
            *count = rest;
            result.count += rest;
            result.sum += rest * mean;
        };
        for (buckets, is_negative) in [(&mut result.positive, false), (&mut result.negative, true)] {
            for bucket in buckets.iter_mut().filter(|bucket| bucket.1 != 0.0) {
                let rest = rest_of(self.bucket(*bucket, is_negative), keep, limit, self.has_custom_buckets());
                replace(&mut bucket.1, rest);
            }
        }
        if self.zero_count > 0.0 {
            replace(&mut result.zero_count, self.rest_of_zero_bucket(keep, limit));
        }
        result.drop_empty_buckets();
        if has_changed { result } else { self.clone() }
    }

    fn rest_of_zero_bucket(&self, keep: Keep, limit: f64) -> Rest {
        let [has_negative, has_positive] =
            [&self.negative, &self.positive].map(|buckets| buckets.iter().any(|bucket| bucket.1 != 0.0));
        let lower = if has_positive && !has_negative { 0.0 } else { -self.zero_threshold };
        let upper = if has_negative && !has_positive { 0.0 } else { self.zero_threshold };
        // This matters if the bucket has no width, and the limit is zero.
        if keep == Keep::Below && limit <= lower {
            return NOTHING;
        }
        rest_of(Bucket { lower, upper, count: self.zero_count, ..Bucket::default() }, keep, limit, true)
    }
}

fn rest_of(bucket: Bucket, keep: Keep, limit: f64, is_linear: bool) -> Rest {
    let Bucket { lower, upper, count, .. } = bucket;
    let is_whole = if keep == Keep::Below { upper <= limit } else { lower >= limit };
    let is_split = lower < limit && limit < upper;
    // An open first bucket starts at zero if its bound is positive. Otherwise an open bucket's observations lie far out.
    match (lower.is_finite(), upper.is_finite(), keep) {
        (true, true, _) if is_whole => (count, middle(lower, upper, is_linear)),
        (true, false, _) if is_whole => (count, lower),
        (false, true, _) if is_whole => (count, upper.min(upper / 2.0)),
        (false, false, _) if is_whole => (count, 0.0),
        _ if !is_split => NOTHING,
        (true, true, Keep::Below) => (count * bucket.share_below(limit, is_linear), middle(lower, limit, is_linear)),
        (true, true, Keep::Above) => {
            (count - count * bucket.share_below(limit, is_linear), middle(limit, upper, is_linear))
        }
        (false, true, _) if limit >= 0.0 => rest_of(Bucket { lower: 0.0, ..bucket }, keep, limit, true),
        (false, true, Keep::Below) if upper <= 0.0 => (count, limit),
        (true, false, Keep::Above) => (count, limit),
        _ => NOTHING,
    }
}
