//! Sets of times, as ranges.

use crate::TimeRange;
use serde::{Deserialize, Serialize};

/// The ranges ascend, and neither overlap nor touch. As for one range, an unbounded end includes `i64::MAX`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct TimeRanges(Vec<TimeRange>);

impl TimeRanges {
    pub fn all() -> TimeRanges {
        TimeRange::ALL.into()
    }

    /// Empty unless `start` is before `end`.
    pub fn between(start: i64, end: i64) -> TimeRanges {
        TimeRange::new(start, end).into_iter().collect()
    }

    pub fn iter(&self) -> impl DoubleEndedIterator<Item = TimeRange> + ExactSizeIterator {
        self.0.iter().copied()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The first range that holds `time` or comes after it.
    fn first_from(&self, time: i64) -> Option<&TimeRange> {
        self.0.get(self.0.partition_point(|range| range.end() <= time.min(i64::MAX - 1)))
    }

    pub fn contains(&self, time: i64) -> bool {
        self.has_any_of(time, time)
    }

    /// `contains` for many times, most of which lie in the same range or gap as the one before.
    #[inline]
    pub fn lookup(&self) -> impl FnMut(i64) -> bool {
        let (mut around, mut is_within) = (0..0, false);
        move |time| {
            if !around.contains(&time) {
                let next = self.first_from(time).map(|range| range.start()..range.end());
                (around, is_within) = match next {
                    Some(range) if range.start <= time => (range, true),
                    next => (time..next.map_or(i64::MAX, |range| range.start), false),
                };
            }
            is_within
        }
    }

    /// Of the times from `min` to `max`, both included.
    pub fn has_any_of(&self, min: i64, max: i64) -> bool {
        self.first_from(min).is_some_and(|range| range.start() <= max)
    }

    /// Of the times from `min` to `max`, both included.
    pub fn has_all_of(&self, min: i64, max: i64) -> bool {
        self.first_from(min).is_some_and(|range| range.contains(min) && range.contains(max))
    }

    pub fn union(&self, other: &TimeRanges) -> TimeRanges {
        self.iter().chain(other.iter()).collect()
    }

    pub fn intersection(&self, other: &TimeRanges) -> TimeRanges {
        self.without(&other.complement())
    }

    pub fn without(&self, other: &TimeRanges) -> TimeRanges {
        self.complement().union(other).complement()
    }

    pub fn complement(&self) -> TimeRanges {
        let starts = [i64::MIN].into_iter().chain(self.iter().map(|range| range.end()));
        let ends = self.iter().map(|range| range.start()).chain([i64::MAX]);
        TimeRanges(starts.zip(ends).filter_map(|(start, end)| TimeRange::new(start, end)).collect())
    }

    /// A superset of at most `ranges_max` ranges: the shortest gaps are filled.
    pub fn coarsened(&self, ranges_max: usize) -> TimeRanges {
        let gaps = self.0.windows(2).filter_map(|pair| TimeRange::new(pair[0].end(), pair[1].start()));
        let mut gaps = gaps.collect::<Vec<_>>();
        gaps.sort_by_key(TimeRange::length);
        gaps.truncate(self.0.len().saturating_sub(ranges_max));
        self.iter().chain(gaps).collect()
    }

    /// Of all ranges together.
    pub fn length(&self) -> u64 {
        self.0.iter().map(TimeRange::length).sum()
    }

    /// Its latest times, of this length together.
    pub fn latest(&self, mut length: u64) -> TimeRanges {
        let taken = self.iter().rev().map_while(|range| {
            let part = range.length().min(length);
            length -= part;
            TimeRange::new(range.end().saturating_sub_unsigned(part), range.end())
        });
        taken.collect()
    }
}

impl From<TimeRange> for TimeRanges {
    fn from(range: TimeRange) -> TimeRanges {
        TimeRanges(vec![range])
    }
}

impl FromIterator<TimeRange> for TimeRanges {
    fn from_iter<I: IntoIterator<Item = TimeRange>>(ranges: I) -> TimeRanges {
        let mut ranges = ranges.into_iter().collect::<Vec<_>>();
        ranges.sort();
        ranges.dedup_by(|next, last| {
            let joins = next.start() <= last.end();
            if joins {
                *last = TimeRange::new(last.start(), last.end().max(next.end())).expect("it only grows");
            }
            joins
        });
        TimeRanges(ranges)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(bits: u8) -> TimeRanges {
        (0..8).filter(|at| bits & (1 << at) != 0).filter_map(|at| TimeRange::new(at, at + 1)).collect()
    }

    #[test]
    fn ranges_behave_as_sets_of_bits() {
        for a in 0..=u8::MAX {
            for b in (0..=u8::MAX).step_by(7) {
                assert_eq!(of(a).union(&of(b)), of(a | b));
                assert_eq!(of(a).intersection(&of(b)), of(a & b));
                assert_eq!(of(a).without(&of(b)), of(a & !b));
            }
            assert_eq!((of(a).has_any_of(2, 4), of(a).has_all_of(2, 4)), (a & 0b11100 != 0, a & 0b11100 == 0b11100));
        }
        assert_eq!(of(0b1001_0101).coarsened(2), of(0b1001_1111));
        assert_eq!(of(0b1001_1101).latest(3), of(0b1001_1000));
    }

    #[test]
    fn the_infinities_are_in_a_set_or_in_its_complement() {
        assert!([i64::MIN, i64::MAX].iter().all(|time| !of(6).contains(*time) && of(6).complement().contains(*time)));
        assert!(TimeRanges::all().complement().is_empty());
    }
}
