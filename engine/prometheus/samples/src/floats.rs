//! The float samples of one series, while they are collected. They may come in any order, but most come in long, sorted runs.

/// A shorter run is not worth memory of its own.
const RUN_SAMPLES_MIN: usize = 64;
/// A series starts with room for so many single samples.
const FIRST_SAMPLES: usize = 16;
const SAMPLE_BYTES: usize = 16;

/// Times are in microseconds.
#[derive(Default)]
pub(crate) struct Floats {
    singles: Vec<(i64, f64)>,
    /// Each is copied once, whereas a growing vector would copy it again and again.
    runs: Vec<(Vec<i64>, Vec<f64>)>,
    run_samples_count: usize,
}

impl Floats {
    pub fn len(&self) -> usize {
        self.singles.len() + self.run_samples_count
    }

    pub fn bytes(&self) -> usize {
        (self.singles.capacity() + self.run_samples_count) * SAMPLE_BYTES + size_of_val(&self.runs[..])
    }

    #[inline]
    pub fn append(&mut self, times_us: &[i64], values: &[f64]) {
        if times_us.len() < RUN_SAMPLES_MIN {
            return self.extend(times_us.iter().copied().zip(values.iter().copied()));
        }
        self.runs.push((times_us.to_vec(), values.to_vec()));
        self.run_samples_count += times_us.len();
    }

    #[inline]
    pub fn extend(&mut self, more: impl Iterator<Item = (i64, f64)>) {
        if self.singles.capacity() == 0 {
            self.singles.reserve(FIRST_SAMPLES);
        }
        self.singles.extend(more);
    }

    pub fn merge(&mut self, other: Floats) {
        self.singles.extend(other.singles);
        self.runs.extend(other.runs);
        self.run_samples_count += other.run_samples_count;
    }

    /// All samples, sorted by time.
    pub fn sorted(&mut self) -> &mut Vec<(i64, f64)> {
        self.singles.reserve_exact(std::mem::take(&mut self.run_samples_count));
        for (times_us, values) in self.runs.drain(..) {
            self.singles.extend(times_us.into_iter().zip(values));
        }
        self.singles.sort_by_key(|sample| sample.0);
        &mut self.singles
    }

    /// Sorts the samples and converts their times to milliseconds. Of several in one millisecond, the last counts.
    pub fn put_in_order(mut self, times_ms: &mut Vec<i64>, values: &mut Vec<f64>) {
        self.runs.sort_by_key(|run| run.0[0]);
        self.singles.sort_by_key(|sample| sample.0);
        self.concatenate(times_ms, values);
        if !times_ms.is_sorted_by(|earlier, later| earlier < later) {
            keep_last_of_each(self.sorted(), milliseconds);
            self.concatenate(times_ms, values);
        }
    }

    /// Puts each run behind the single samples that precede its start.
    fn concatenate(&self, times_ms: &mut Vec<i64>, values: &mut Vec<f64>) {
        times_ms.clear();
        values.clear();
        let mut singles = &self.singles[..];
        for run in self.runs.iter().map(Some).chain([None]) {
            let before;
            (before, singles) = singles.split_at(singles.partition_point(|it| run.is_none_or(|run| it.0 < run.0[0])));
            times_ms.extend(before.iter().map(|sample| milliseconds(sample.0)));
            values.extend(before.iter().map(|sample| sample.1));
            if let Some((times_us, more)) = run {
                times_ms.extend(times_us.iter().copied().map(milliseconds));
                values.extend_from_slice(more);
            }
        }
    }
}

pub(crate) fn milliseconds(time_us: i64) -> i64 {
    time_us.div_euclid(1000)
}

/// Keeps the last of the sorted samples whose times have the same `unit`.
pub(crate) fn keep_last_of_each<T>(samples: &mut Vec<(i64, T)>, unit: impl Fn(i64) -> i64) {
    samples.dedup_by(|later, kept| {
        let is_same = unit(later.0) == unit(kept.0);
        if is_same {
            std::mem::swap(later, kept);
        }
        is_same
    });
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::{BTreeMap, BTreeSet};

    #[test]
    fn runs_in_any_order_give_the_last_sample_of_each_millisecond() {
        // The start, the step and the length of each. Some follow each other, some overlap, and one descends.
        let pieces = [
            (-5000, 1000, 100),
            (95_000, 1000, 3),
            (98_000, 1000, 70),
            (94_500, 400, 80),
            (300_001, -2000, 90),
            (7, 1, 1),
        ];
        for choice in 0..pieces.len().pow(3) {
            let (mut floats, mut all) = (Floats::default(), BTreeSet::new());
            for digit in 0..3 {
                let (start, step, length) = pieces[choice / pieces.len().pow(digit) % pieces.len()];
                let times_us = (0..length).map(|at| start + at * step).collect::<Vec<i64>>();
                floats.append(&times_us, &times_us.iter().map(|time| *time as f64).collect::<Vec<_>>());
                all.extend(times_us);
            }
            let expected = all.into_iter().map(|time| (time.div_euclid(1000), time as f64)).collect::<BTreeMap<_, _>>();
            let (mut times_ms, mut values) = (Vec::new(), Vec::new());
            floats.put_in_order(&mut times_ms, &mut values);
            assert_eq!((times_ms, values), expected.into_iter().unzip(), "{choice}");
        }
    }
}
