//! What the samples of the nodes say about one column of a table.

use proto::statistics::{ColumnSample, Sample, sample_key};
use proto::{Scalar, TimeRanges};
use std::time::Duration;

const QUANTILES_MAX: usize = 1_024;
/// A value that is this many of the quantiles is a common one, and they tell its share.
const COMMON_QUANTILES_MIN: usize = 4;
/// Fewer values may rise by chance.
const RISING_ROWS_MIN: usize = 32;
const RISING_CORRELATION_MIN: f64 = 0.95;

pub struct ColumnStatistics {
    /// The size of the table and the time when the sample was taken.
    pub rows: f64,
    pub sampled: Duration,
    pub distinct: f64,
    /// The share of rows that are not NULL.
    pub valid: f64,
    pub text_bytes: f64,
    /// The least and the greatest key.
    pub range: Option<(i64, i64)>,
    pub is_even: bool,
    /// It is greater in the newest chunks than in the oldest ones.
    pub rises_with_time: bool,
    pub rises_with_position: bool,
    /// The sample was drawn from all rows, and not from some segments.
    is_of_all: bool,
    /// Evenly spaced keys of the sorted sample.
    quantiles: Vec<i64>,
}

impl ColumnStatistics {
    /// Of the column at `at` in each node's sample.
    pub fn of(samples: &[Sample], at: usize, rows: f64, sampled: Duration) -> ColumnStatistics {
        let parts = || samples.iter().filter_map(|sample| sample.columns.get(at));
        let sum = |of: fn(&ColumnSample) -> u64| parts().map(of).sum::<u64>() as f64;
        let mut keys = parts().flat_map(|part| &part.keys).copied().collect::<Vec<_>>();
        keys.sort_unstable();
        let count = (keys.len() as f64).max(1.0);
        let valid = count / (count + sum(|part| part.nulls_count));
        let ends = [0, 1].map(|end| hull(parts().filter_map(|part| part.ends[end])));
        let middle = |(min, max): (i64, i64)| min.midpoint(max);
        let rises_with_time = matches!(ends, [Some(old), Some(new)] if middle(old) < new.0 && old.1 <= middle(new));
        let population = samples.iter().map(|sample| sample.population_rows as f64).sum::<f64>().max(count);
        let distinct = match rises_with_time {
            // The other segments have other values.
            true => distinct_values(&keys, population * valid) * (rows / population).max(1.0),
            false => distinct_values(&keys, rows * valid),
        };
        let drawn = keys.first().copied().zip(keys.last().copied());
        let step = keys.len().div_ceil(QUANTILES_MAX).max(1);
        let quantiles = keys.iter().copied().step_by(step).collect::<Vec<_>>();
        let is_of_all = population >= 0.9 * rows;
        ColumnStatistics {
            rows,
            sampled,
            distinct,
            valid,
            text_bytes: sum(|part| part.text_bytes) * valid / count,
            range: hull(ends.into_iter().flatten().chain(drawn)),
            is_even: is_even(&quantiles) && (is_of_all || ends[0].is_some()),
            rises_with_time,
            rises_with_position: parts().max_by_key(|part| part.keys.len()).is_some_and(|part| rises(&part.keys)),
            is_of_all,
            quantiles,
        }
    }

    /// How many quantiles are between these keys, both included.
    fn between(&self, min: i64, max: i64) -> usize {
        self.quantiles.partition_point(|key| *key <= max) - self.quantiles.partition_point(|key| *key < min)
    }

    pub fn share_of(&self, value: &Scalar) -> f64 {
        let (key, all) = (sample_key(value), self.quantiles.len().max(1) as f64);
        match self.between(key, key) {
            _ if self.has_unsampled_values() => 1.0 / self.distinct,
            count if count >= COMMON_QUANTILES_MIN => count as f64 / all,
            count => (1.0 / self.distinct).min((count + 1) as f64 / all),
        }
    }

    pub fn share_within(&self, keys: &TimeRanges) -> f64 {
        let count = keys.iter().map(|range| self.between(range.start(), range.end() - 1)).sum::<usize>();
        let step = 1.0 / self.quantiles.len().max(1) as f64;
        let by_width = self.range.map(|(min, max)| {
            let width = |start: i64, end: i64| if start <= end { end.abs_diff(start) as f64 + 1.0 } else { 0.0 };
            let widths = keys.iter().map(|range| width(range.start().max(min), (range.end() - 1).min(max)));
            widths.sum::<f64>() / width(min, max)
        });
        match by_width.filter(|share| *share > 0.0) {
            Some(share) if self.has_unsampled_values() => share,
            Some(share) if self.is_even => share.clamp((count as f64 - 1.0) * step, (count as f64 + 1.0) * step),
            _ => (count as f64).max(0.5) * step,
        }
    }

    fn has_unsampled_values(&self) -> bool {
        self.rises_with_time && !self.is_of_all
    }

    /// Where these keys begin and end among the sorted rows, from 0 to 1.
    pub fn ranks_of(&self, (min, max): (i64, i64)) -> (f64, f64) {
        let all = self.quantiles.len().max(1) as f64;
        (1.0 - (self.between(min, i64::MAX) + 1) as f64 / all, self.between(i64::MIN, max) as f64 / all)
    }

    /// The inverse of `ranks_of`.
    pub fn keys_at(&self, (start, end): (f64, f64)) -> Option<(i64, i64)> {
        let (_, max) = self.range.filter(|_| self.is_of_all && start < end)?;
        let key = |rank: f64| self.quantiles.get((rank * self.quantiles.len() as f64).round() as usize);
        Some((*key(start)?, key(end).map_or(max, |key| *key)))
    }
}

pub(crate) fn hull(ranges: impl Iterator<Item = (i64, i64)>) -> Option<(i64, i64)> {
    ranges.reduce(|a, b| (a.0.min(b.0), a.1.max(b.1)))
}

/// Chao's estimator for a sample without replacement. Unlike PostgreSQL's, it is not misled by a few very common values.
fn distinct_values(sorted: &[i64], rows: f64) -> f64 {
    let runs = || sorted.chunk_by(|a, b| a == b);
    let [once, twice] = [1, 2].map(|times| runs().filter(|run| run.len() == times).count() as f64);
    let unsampled = (rows - sorted.len() as f64).max(0.0);
    let unseen = once * once * unsampled / (2.0 * twice * unsampled + once * sorted.len() as f64).max(1.0);
    (runs().count() as f64 + unseen).max(1.0)
}

/// Whether the widest twentieth of the gaps is less than half of the range. A placeholder such as -1 fails this, as do dates that
/// are written as 20240131.
fn is_even(sorted: &[i64]) -> bool {
    let mut gaps = sorted.windows(2).map(|pair| pair[1].abs_diff(pair[0])).filter(|gap| *gap > 0).collect::<Vec<_>>();
    gaps.sort_unstable();
    let (narrow, wide) = gaps.split_at(gaps.len() - gaps.len().div_ceil(20));
    wide.iter().sum::<u64>() < narrow.iter().sum::<u64>()
}

/// Whether the keys grow with their position, by Spearman's correlation. Texts are hashed, so it is also enough that each key has
/// one long run.
fn rises(keys: &[i64]) -> bool {
    let mut sorted = keys.iter().copied().zip(0_u32..).collect::<Vec<_>>();
    sorted.sort_unstable();
    let (mut rank, mut squares, mut distinct) = (0.0, 0.0, 0);
    for ties in sorted.chunk_by(|a, b| a.0 == b.0) {
        let middle = rank + (ties.len() - 1) as f64 / 2.0;
        squares += ties.iter().map(|(_, position)| (f64::from(*position) - middle).powi(2)).sum::<f64>();
        (rank, distinct) = (rank + ties.len() as f64, distinct + 1);
    }
    let runs = keys.chunk_by(|a, b| a == b).count();
    let has_long_runs = (2..keys.len() / 2).contains(&runs) && runs <= distinct + distinct / 4;
    keys.len() >= RISING_ROWS_MIN && (has_long_runs || 1.0 - 6.0 * squares / rank.powi(3) >= RISING_CORRELATION_MIN)
}
