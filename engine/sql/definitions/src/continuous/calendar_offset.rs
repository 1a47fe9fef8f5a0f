//! Buckets whose offset is no fixed length of time, because it has months, or days in a zone.
//!
//! `time_bucket` shifts a time back by the offset, finds the *inner* bucket of that, and shifts its start forth. The result is the
//! bucket's *label*. A shift does not keep the order of times: a month before the 29th, 30th and 31st of March is the same day.
//! So a bucket may consist of several ranges of time, and its label may lie outside of them.
//!
//! A shift does move each of its *pieces* by one distance. All ranges are therefore computed piece by piece.

use super::bucket::{Bucket, changes_of};
use proto::{TimeRange, TimeRanges};
use serde::{Deserialize, Serialize};
use types::calendar::{US_PER_DAY, add_months, civil_from_days};
use types::{TimeZone, Zone};

/// The distances of one shift differ by less than half of this, whatever the months and the zone.
const REACH_US: i64 = 20 * US_PER_DAY;
/// Every month has so many days.
const COMMON_DAYS: i64 = 28;
/// Times further from 1970 are not shifted, so that no difference of two times overflows.
const DISTANCE_US_MAX: u64 = 1 << 61;

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct CalendarOffset {
    pub months: i32,
    pub days: i32,
    pub elapsed_us: i64,
    /// The zone of the months and days, as the setting `TimeZone` names it.
    pub zone: String,
    /// The times and the labels are dates, so the hours of the offset count as whole days.
    pub is_of_dates: bool,
}

/// A [`Bucket`] that has a [`CalendarOffset`].
pub(super) struct Shifted {
    inner: Bucket,
    zone: Zone,
    back: Shift,
    forth: Shift,
}

impl Shifted {
    /// `None` if the bucket has no such offset.
    pub fn of(bucket: &Bucket) -> Option<Shifted> {
        let offset = bucket.calendar.as_ref()?;
        let inner = Bucket { calendar: None, ..bucket.clone() };
        Some(Shifted { zone: inner.zone(), inner, back: Shift::new(offset, -1), forth: Shift::new(offset, 1) })
    }

    /// What the call returns.
    pub fn label_at(&self, time: i64) -> Option<i64> {
        self.forth.at(self.inner.start_at(self.zone, self.back.at(time)?)?)
    }

    pub fn span_at(&self, time: i64) -> Option<TimeRange> {
        let shifted = self.back.at(time)?;
        self.back.piece(time, moved(self.inner.span_at(self.zone, shifted)?, time - shifted)?)
    }

    /// Several inner buckets may have one label, and are then one bucket.
    pub fn buckets_around(&self, times: &TimeRanges) -> TimeRanges {
        let inner = self.inner.buckets_around(&self.back.image(times));
        let starts = inner.iter().filter_map(|range| {
            let last = is_ordinary(range.end()).then(|| self.inner.start_at(self.zone, range.end() - 1)).flatten();
            TimeRange::new(range.start(), last.map_or(range.end(), |last| last.max(range.start()) + 1))
        });
        let labels = self.forth.image(&starts.collect());
        self.back.preimage(&inner.union(&self.inner_buckets_labeled(&labels)))
    }

    pub fn buckets_labeled(&self, labels: &TimeRanges) -> TimeRanges {
        self.back.preimage(&self.inner_buckets_labeled(labels))
    }

    pub fn time_of_label(&self, label: i64) -> i64 {
        if self.label_at(label).is_none_or(|own| own == label) {
            return label;
        }
        let bucket = self.buckets_labeled(&TimeRanges::between(label, label + 1));
        bucket.iter().next().map_or(label, |first| first.start())
    }

    pub fn starts_of(&self, times: &TimeRanges) -> TimeRanges {
        self.forth.image(&self.inner.starts_of(&self.back.image(times)))
    }

    pub fn times_of(&self, labels: &TimeRanges) -> TimeRanges {
        self.back.preimage(&self.inner.times_of(&self.forth.preimage(labels)))
    }

    fn inner_buckets_labeled(&self, labels: &TimeRanges) -> TimeRanges {
        let next_start = |time: i64| {
            self.inner.bucket_at(time).map(|bucket| if bucket.start() == time { time } else { bucket.end() })
        };
        let starts = self.forth.preimage(labels);
        let buckets = starts.iter().filter_map(|range| {
            TimeRange::new(next_start(range.start()).unwrap_or(i64::MIN), next_start(range.end()).unwrap_or(i64::MAX))
        });
        self.inner.spans_around(&buckets.collect())
    }
}

/// Adds or subtracts an interval, as PostgreSQL does.
struct Shift(Vec<Step>);

#[derive(Clone, Copy)]
enum Step {
    ToLocal(Zone),
    ToUtc(Zone),
    AddMonths(i64),
    Add(i64),
}

impl Shift {
    fn new(offset: &CalendarOffset, sign: i64) -> Shift {
        let zone = TimeZone::of_session(&offset.zone).map_or(Zone::UTC, Zone::of);
        let (months, days) = (i64::from(offset.months) * sign, i64::from(offset.days) * sign);
        let mut steps = Vec::new();
        for (count, step) in [(months, Step::AddMonths(months)), (days, Step::Add(days.saturating_mul(US_PER_DAY)))] {
            if count != 0 {
                steps.extend([Step::ToLocal(zone), step, Step::ToUtc(zone)]);
            }
        }
        let elapsed_us = offset.elapsed_us * sign;
        let hours_us = if offset.is_of_dates { elapsed_us.rem_euclid(US_PER_DAY) } else { 0 };
        steps.push(Step::Add(elapsed_us - hours_us));
        Shift(steps)
    }

    /// `None` near the ends of time.
    fn at(&self, time: i64) -> Option<i64> {
        self.0.iter().try_fold(time, |time, step| step.at(time))
    }

    /// The part of `within` that is in the piece of this time.
    fn piece(&self, time: i64, mut within: TimeRange) -> Option<TimeRange> {
        let mut reached = time;
        for step in &self.0 {
            let next = step.at(reached)?;
            within = moved(step.piece(reached, moved(within, reached - time)?)?, time - reached)?;
            reached = next;
        }
        Some(within)
    }

    /// The pieces from `start` to `end`, each with the distance by which it moves.
    fn pieces(&self, mut start: i64, end: i64) -> Option<Vec<(TimeRange, i64)>> {
        let mut pieces = Vec::new();
        while let Some(rest) = TimeRange::new(start, end) {
            let piece = self.piece(start, rest)?;
            pieces.push((piece, self.at(start)? - start));
            start = piece.end();
        }
        Some(pieces)
    }

    /// The times to which these are shifted. Far from the ends of a range, it also has those that the shift skips.
    fn image(&self, times: &TimeRanges) -> TimeRanges {
        let mut image = Vec::new();
        for range in times.iter() {
            let (start, end) = (range.start(), range.end());
            let of_pieces = |start: i64, end: i64| -> Option<Vec<TimeRange>> {
                self.pieces(start, end)?.into_iter().map(|(piece, distance)| moved(piece, distance)).collect()
            };
            let first = of_pieces(start, start.saturating_add(REACH_US).min(end));
            let last = of_pieces(end.saturating_sub(REACH_US).max(start), end);
            let from = first.as_ref().and_then(|_| self.at(start + REACH_US / 2)).unwrap_or(i64::MIN);
            let to = last.as_ref().and_then(|_| self.at(end - REACH_US / 2)).unwrap_or(i64::MAX);
            if first.is_none() || last.is_none() || range.length() > 2 * REACH_US.unsigned_abs() {
                image.extend(TimeRange::new(from, to));
            }
            image.extend([first, last].into_iter().flatten().flatten());
        }
        image.into_iter().collect()
    }

    /// Exactly the times that are shifted to these.
    fn preimage(&self, times: &TimeRanges) -> TimeRanges {
        let mut preimage = Vec::new();
        for range in times.iter() {
            let from = self.reaching(range.start()).unwrap_or_else(TimeRanges::all);
            preimage.extend(from.without(&self.reaching(range.end()).unwrap_or_default()).iter());
        }
        preimage.into_iter().collect()
    }

    /// The times that are shifted to `target` or beyond it.
    fn reaching(&self, target: i64) -> Option<TimeRanges> {
        let distance = self.at(target)? - target;
        let (start, end) = (target - distance - REACH_US / 2, target - distance + REACH_US / 2);
        let near = self.pieces(start, end)?.into_iter();
        let near =
            near.filter_map(|(piece, distance)| TimeRange::new(piece.start().max(target - distance), piece.end()));
        Some(near.chain(TimeRange::new(end, i64::MAX)).collect())
    }
}

impl Step {
    fn at(self, time: i64) -> Option<i64> {
        let result = match self {
            _ if !is_ordinary(time) => None,
            Step::ToLocal(zone) => Some(zone.to_local(time)),
            Step::ToUtc(zone) => Some(zone.to_utc(time)),
            Step::AddMonths(months) => add_months(time, months),
            Step::Add(us) => time.checked_add(us),
        };
        result.filter(|result| is_ordinary(*result))
    }

    fn piece(self, time: i64, within: TimeRange) -> Option<TimeRange> {
        let (mut start, mut end) = (within.start(), within.end());
        match self {
            Step::ToLocal(zone) | Step::ToUtc(zone) if !zone.is_utc() => {
                for change in changes_of(within, move |time| self.at(time).map(|result| result - time)) {
                    if change > time {
                        end = change;
                        break;
                    }
                    start = change;
                }
            }
            Step::AddMonths(_) => {
                let day = time.div_euclid(US_PER_DAY);
                let of_month = i64::from(civil_from_days(day).2);
                let (first, count) = if of_month <= COMMON_DAYS { (day - of_month + 1, COMMON_DAYS) } else { (day, 1) };
                (start, end) = (start.max(first * US_PER_DAY), end.min((first + count) * US_PER_DAY));
            }
            Step::ToLocal(_) | Step::ToUtc(_) | Step::Add(_) => {}
        }
        TimeRange::new(start, end)
    }
}

fn is_ordinary(time: i64) -> bool {
    time.unsigned_abs() < DISTANCE_US_MAX
}

fn moved(range: TimeRange, distance: i64) -> Option<TimeRange> {
    TimeRange::new(range.start().checked_add(distance)?, range.end().checked_add(distance)?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;
    use types::bucket::Width;

    const HOUR_US: i64 = 3_600_000_000;

    fn cases() -> Vec<Bucket> {
        let mut cases = Vec::new();
        for width in [Width::Us(5 * HOUR_US), Width::Us(US_PER_DAY), Width::Us(7 * US_PER_DAY), Width::Months(1)] {
            for (clock, zone) in [("Europe/Berlin", "UTC"), ("Europe/Berlin", "Europe/Berlin"), ("UTC", "Asia/Beirut")]
            {
                for (months, days, hours) in [(0, 14, 0), (0, -1, 3), (1, 0, 0), (-1, 0, 0), (1, -1, -6), (13, 3, 0)] {
                    let (elapsed_us, zone) = (hours * HOUR_US, zone.to_owned());
                    let calendar = Some(CalendarOffset { months, days, elapsed_us, zone, is_of_dates: false });
                    cases.push(Bucket { calendar, ..Bucket::in_zone(width, clock) });
                }
            }
        }
        cases
    }

    /// Every hour from the middle of February to the middle of April 2025.
    fn hours() -> impl Iterator<Item = i64> {
        let first = chrono::DateTime::parse_from_rfc3339("2025-02-15T00:30:00Z").unwrap().timestamp_micros();
        (0..24 * 60).map(move |hour| first + hour * HOUR_US)
    }

    #[test]
    fn spans_tile_the_time_and_have_one_label() {
        for bucket in cases() {
            let shifted = Shifted::of(&bucket).unwrap();
            for time in hours().step_by(7) {
                let span = shifted.span_at(time).unwrap();
                assert!(span.contains(time), "{bucket:?} at {time}");
                for edge in [span.start(), span.end() - 1] {
                    assert_eq!(shifted.span_at(edge), Some(span), "{bucket:?} at {time}");
                    assert_eq!(shifted.label_at(edge), shifted.label_at(time), "{bucket:?} at {time}");
                }
            }
        }
    }

    #[test]
    fn a_bucket_has_exactly_the_times_of_its_label() {
        for bucket in cases() {
            let (shifted, mut by_label) = (Shifted::of(&bucket).unwrap(), BTreeMap::<i64, Vec<i64>>::new());
            for time in hours() {
                by_label.entry(shifted.label_at(time).unwrap()).or_default().push(time);
            }
            // These hours are at the ends of February and of March, when the clocks change too.
            for time in [324, 336, 1006, 1033, 1068].map(|hour| hours().nth(hour).unwrap()) {
                let (label, times) = by_label.get_key_value(&shifted.label_at(time).unwrap()).unwrap();
                let (one, labels) = (TimeRanges::between(time, time + 1), TimeRanges::between(*label, label + 1));
                let (around, labeled) = (bucket.buckets_around(&one), bucket.buckets_labeled(&labels));
                assert_eq!(around, labeled, "{bucket:?} at {label}");
                assert_eq!(hours().filter(|time| around.contains(*time)).collect::<Vec<_>>(), *times, "{bucket:?}");
                assert!(around.contains(bucket.time_of_label()(*label)), "{bucket:?} at {label}");
                assert!(bucket.starts_of(&one).contains(*label), "{bucket:?} at {label}");
                assert!(around.without(&bucket.times_of(&labels)).is_empty(), "{bucket:?} at {label}");
            }
        }
    }

    #[test]
    fn unbounded_ranges_stay_unbounded_at_one_end_only() {
        let time = hours().next().unwrap();
        for bucket in cases() {
            let later = bucket.buckets_around(&TimeRanges::between(time, i64::MAX));
            assert!(later.has_all_of(time, i64::MAX) && !later.contains(time - 70 * US_PER_DAY), "{bucket:?}");
            assert_eq!(bucket.buckets_within(&TimeRanges::all()), TimeRanges::all(), "{bucket:?}");
            assert_eq!(bucket.buckets_around(&TimeRanges::all()), TimeRanges::all(), "{bucket:?}");
        }
    }
}
