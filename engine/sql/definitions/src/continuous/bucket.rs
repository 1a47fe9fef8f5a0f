//! The buckets of a `time_bucket` call with constant arguments, and their spans.
//!
//! A span is a range of time whose rows are all in one bucket. Most buckets are one span. They are cut where their zone changes its
//! offset, because an hour of the wall clock may come twice, and where `time_bucket` moves a start back; and those longer than a
//! week every seven days, so that a new row does not make a month or a year dirty. Near the ends of time, where buckets cannot be
//! computed, ranges grow to be unbounded. `calendar_offset` does the same for offsets that have no fixed length.

use super::calendar_offset::{CalendarOffset, Shifted};
use arrow::datatypes::DataType;
use proto::{TimeRange, TimeRanges, TimeSlicing};
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use types::bucket::{ORIGIN_US, Width};
use types::calendar::US_PER_DAY;
use types::{TimeZone, Zone, is_finite};

const WEEK_US: i64 = 7 * US_PER_DAY;
/// A zone's offsets are looked at for so long a time at most.
const LOOKED_AT_US_MAX: u64 = 40 * 366 * US_PER_DAY as u64;
/// So many spans at most are compared one by one with those of finer buckets.
const COMPARED_SPANS_MAX: usize = 5000;

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Bucket {
    pub width: Width,
    /// On the wall clock.
    pub origin: i64,
    /// The elapsed time by which all buckets start later.
    pub offset: i64,
    pub clock: WallClock,
    /// An offset that has no fixed length. `offset` is zero then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub calendar: Option<CalendarOffset>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum WallClock {
    Integers,
    Utc,
    /// As an argument names it.
    Zone(String),
    /// As the setting `TimeZone` does.
    Session(String),
}

impl Bucket {
    /// The buckets of `time_bucket(width, time, zone)`.
    pub fn in_zone(width: Width, zone: &str) -> Bucket {
        Bucket { clock: WallClock::Zone(zone.to_owned()), ..Bucket::plain(width) }
    }

    pub fn plain(width: Width) -> Bucket {
        Bucket { width, origin: ORIGIN_US, offset: 0, clock: WallClock::Utc, calendar: None }
    }

    /// Whether the ranges that it computes hold for a column of this type.
    pub fn suits(&self, ty: &DataType) -> bool {
        ty.is_integer() == (self.clock == WallClock::Integers)
    }

    /// A query that names a zone which has left the tz database fails before it gets here.
    pub fn zone(&self) -> Zone {
        match &self.clock {
            WallClock::Integers | WallClock::Utc => Zone::UTC,
            WallClock::Zone(name) => Zone::parse(name).unwrap_or(Zone::UTC),
            WallClock::Session(name) => TimeZone::of_session(name).map_or(Zone::UTC, Zone::of),
        }
    }

    /// With months of 30 days.
    pub fn length(&self) -> i64 {
        match self.width {
            Width::Us(length) => length,
            Width::Months(months) => months.saturating_mul(30 * US_PER_DAY),
        }
    }

    fn is_long(&self) -> bool {
        self.clock != WallClock::Integers && self.length() > WEEK_US
    }

    /// Whether every bucket is one span.
    pub fn is_uncut(&self) -> bool {
        !self.is_long() && self.zone().is_utc() && self.calendar.is_none()
    }

    /// Start and end of the bucket at a reading of the wall clock.
    fn local_bucket(&self, local: i64) -> Option<(i64, i64)> {
        let start = self.width.start(local.checked_sub(self.offset)?, Some(self.origin)).ok()?;
        let range = (start.checked_add(self.offset)?, self.width.end(start)?.checked_add(self.offset)?);
        (is_finite(local) && is_finite(start)).then_some(range)
    }

    /// How far the wall clock is ahead of UTC for a row at this time. The offset is subtracted before the clock is read.
    fn east_us(&self, zone: Zone, time: i64) -> i64 {
        let shifted = time.saturating_sub(self.offset);
        if is_finite(time) { zone.to_local(shifted) - shifted } else { 0 }
    }

    /// The absolute time of a bound that `local_bucket` gives.
    fn absolute(&self, zone: Zone, local: i64) -> Option<i64> {
        zone.to_utc(local.checked_sub(self.offset)?).checked_add(self.offset)
    }

    /// What the call returns, if it has no calendar offset.
    pub(super) fn start_at(&self, zone: Zone, time: i64) -> Option<i64> {
        self.width.start_in(zone, time.checked_sub(self.offset)?, Some(self.origin)).ok()?.checked_add(self.offset)
    }

    /// The times within the range, but for its start, from which `east_us` is another.
    fn clock_changes(&self, zone: Zone, range: TimeRange) -> impl Iterator<Item = i64> + use<> {
        let offset = self.offset;
        let shifted = TimeRange::new(range.start().saturating_sub(offset), range.end().saturating_sub(offset));
        shifted.into_iter().flat_map(move |range| offset_changes(zone, range)).map(move |at| at.saturating_add(offset))
    }

    /// Whether a bucket starts at a wall-clock time that one of the `clock_changes` repeats or skips.
    fn starts_in_jump(&self, zone: Zone, change: i64) -> bool {
        let [before, after] = [change - 1, change].map(|time| change.saturating_add(self.east_us(zone, time)));
        self.local_bucket(before.max(after) - 1).is_none_or(|(start, _)| start >= before.min(after))
    }

    pub(super) fn bucket_at(&self, time: i64) -> Option<TimeRange> {
        let zone = self.zone();
        let east_us = self.east_us(zone, time);
        let (_, end) = self.local_bucket(time.checked_add(east_us)?)?;
        let (start, latest_end) = (self.start_at(zone, time)?, self.absolute(zone, end)?);
        // A repeated wall-clock time may end the bucket when it comes first.
        let first_end = end.checked_sub(east_us).filter(|end| self.start_at(zone, *end) != Some(start));
        TimeRange::new(start, first_end.map_or(latest_end, |end| end.min(latest_end)).max(time + 1))
    }

    /// A function from a time to its span.
    pub fn spans(&self) -> impl Fn(i64) -> Option<TimeRange> {
        let (zone, shifted) = (self.zone(), Shifted::of(self));
        move |time| shifted.as_ref().map_or_else(|| self.span_at(zone, time), |shifted| shifted.span_at(time))
    }

    /// A function from a time to what the call returns, which is the *label* of its bucket.
    pub(super) fn labels(&self) -> impl Fn(i64) -> Option<i64> {
        let (zone, shifted) = (self.zone(), Shifted::of(self));
        move |time| shifted.as_ref().map_or_else(|| self.start_at(zone, time), |shifted| shifted.label_at(time))
    }

    /// A function from a label to a time in its bucket. That is the label itself, except with some calendar offsets.
    pub fn time_of_label(&self) -> impl FnMut(i64) -> i64 {
        let (shifted, mut known) = (Shifted::of(self), HashMap::new());
        move |label| match &shifted {
            Some(shifted) => *known.entry(label).or_insert_with(|| shifted.time_of_label(label)),
            None => label,
        }
    }

    /// For a bucket without a calendar offset. `zone` is its own, which the caller has looked up once.
    pub fn span_at(&self, zone: Zone, time: i64) -> Option<TimeRange> {
        let east_us = self.east_us(zone, time);
        let (local_start, local_end) = self.local_bucket(time.checked_add(east_us)?)?;
        let (mut start, mut end) = (local_start.checked_sub(east_us)?, local_end.checked_sub(east_us)?);
        let unmoved = self.absolute(zone, local_start)?;
        if unmoved <= time {
            start = start.max(unmoved);
        } else {
            let moved = self.start_at(zone, time)?;
            let next = match self.width {
                Width::Us(period) => moved.checked_add(period)?,
                Width::Months(_) => unmoved,
            };
            (start, end) = (start.max(moved), end.min(next));
        }
        if self.is_long() {
            let week = TimeSlicing::new(WEEK_US)?.slice(time);
            (start, end) = (start.max(week.start()), end.min(week.end()));
        }
        for change in self.clock_changes(zone, TimeRange::new(start, end)?) {
            if change <= time { start = change } else { end = end.min(change) }
        }
        TimeRange::new(start, end)
    }

    /// Where the call may answer otherwise than it did under the rule of TimescaleDB 2.13, which applied the offset on the wall
    /// clock and moved no start back. Covers at least the buckets at these times. The bounds are those of spans under both rules.
    pub fn changed_by_rule(&self, times: &TimeRanges) -> TimeRanges {
        let zone = self.zone();
        if zone.is_utc() {
            return TimeRanges::default();
        }
        let around = |start: i64, end: i64, by: i64| TimeRange::new(start.saturating_sub(by), end.saturating_add(by));
        let margin = self.offset.saturating_abs().saturating_add(US_PER_DAY);
        let reach = margin.saturating_add(self.length()).saturating_add(WEEK_US);
        let mut changed = Vec::new();
        for range in times.iter().filter_map(|range| around(range.start(), range.end(), reach)) {
            if range.length() > LOOKED_AT_US_MAX {
                changed.push(range);
                continue;
            }
            let changes = self.clock_changes(zone, range);
            let changes = changes.filter(|change| self.offset != 0 || self.starts_in_jump(zone, *change));
            changed.extend(changes.filter_map(|change| around(change, change, margin)));
        }
        self.spans_around(&changed.into_iter().collect())
    }

    /// Whether its buckets may start at other times than under the former rule, so that `time_in_bucket` is needed.
    pub fn has_moved_starts(&self) -> bool {
        self.offset != 0 && self.is_zoned()
    }

    /// A function from the stored start of a partial to a time in its bucket. That is the start itself, except for history that
    /// was stored under the former rule: after clocks were set forward, its bucket now starts later than it does.
    pub fn time_in_bucket(&self) -> impl Fn(i64) -> i64 {
        let zone = self.zone();
        move |start| {
            let local = zone.to_local(start);
            let is_former_start = self.span_at(zone, start).is_some_and(|span| span.start() != start)
                && self.local_bucket(local).is_some_and(|(own, _)| own == local);
            self.absolute(zone, local).filter(|_| is_former_start).map_or(start, |moved| moved.max(start))
        }
    }

    pub fn is_zoned(&self) -> bool {
        !self.zone().is_utc()
    }

    /// The spans that have any of these times.
    pub fn spans_around(&self, times: &TimeRanges) -> TimeRanges {
        around(times, self.spans())
    }

    /// The spans that have no other times.
    pub fn spans_within(&self, times: &TimeRanges) -> TimeRanges {
        self.spans_around(&times.complement()).complement()
    }

    /// The buckets that have any of these times.
    pub fn buckets_around(&self, times: &TimeRanges) -> TimeRanges {
        match Shifted::of(self) {
            Some(shifted) => shifted.buckets_around(times),
            None => self.spans_around(&around(times, |time| self.bucket_at(time))),
        }
    }

    /// The buckets that have times from `end` on, which is the end of another bucket. With a calendar offset, some may begin before it.
    pub fn buckets_from(&self, end: i64) -> TimeRanges {
        let later = TimeRanges::between(end, i64::MAX);
        if self.calendar.is_some() { self.buckets_around(&later) } else { later }
    }

    /// The buckets that have these labels.
    pub fn buckets_labeled(&self, labels: &TimeRanges) -> TimeRanges {
        match Shifted::of(self) {
            Some(shifted) => shifted.buckets_labeled(labels),
            None => self.buckets_around(labels),
        }
    }

    /// The buckets that have no other times.
    pub fn buckets_within(&self, times: &TimeRanges) -> TimeRanges {
        self.buckets_around(&times.complement()).complement()
    }

    /// At least what the call returns for these times.
    pub fn starts_of(&self, times: &TimeRanges) -> TimeRanges {
        match Shifted::of(self) {
            Some(shifted) => shifted.starts_of(times),
            None => self.widened(&self.buckets_around(times)),
        }
    }

    /// At least the times for which the call returns one of these.
    pub fn times_of(&self, starts: &TimeRanges) -> TimeRanges {
        match Shifted::of(self) {
            Some(shifted) => shifted.times_of(starts),
            None => self.widened(&self.buckets_around(&self.widened(starts))),
        }
    }

    /// By as much as a wall clock has ever jumped, where it jumps.
    fn widened(&self, times: &TimeRanges) -> TimeRanges {
        let zone = self.zone();
        let moved = |time: i64, by: i64| {
            let near = [-US_PER_DAY, US_PER_DAY].map(|by| self.east_us(zone, time.saturating_add(by)));
            if near[0] == near[1] { time } else { time.saturating_add(by) }
        };
        times
            .iter()
            .filter_map(|range| TimeRange::new(moved(range.start(), -US_PER_DAY), moved(range.end(), US_PER_DAY)))
            .collect()
    }

    /// Whether every span of `finer` at these times lies in one of its buckets.
    pub fn is_made_of(&self, finer: &Bucket, times: &TimeRanges) -> bool {
        if self.calendar.is_some() || finer.calendar.is_some() {
            let is_same = (self.width, self.origin, self.zone(), &self.calendar)
                == (finer.width, finer.origin, finer.zone(), &finer.calendar);
            return is_same || self.changes_between_spans(finer, times);
        }
        let (zone, spans) = (self.zone(), finer.spans());
        if self == finer || (zone.is_utc() && !finer.is_zoned()) {
            return self.is_aligned_with(finer, 0);
        }
        let times = finer.spans_around(times);
        if times.length() > LOOKED_AT_US_MAX {
            return false;
        }
        let starts_span = |time: i64| spans(time).is_some_and(|span| span.start() == time);
        if zone == finer.zone() {
            // Either both are cut alike where the clock changes, or the finer buckets follow each other as if it did not.
            let fits = |change: i64| {
                let jump = self.east_us(zone, change) - self.east_us(zone, change - 1);
                (self.offset == finer.offset && !self.starts_in_jump(zone, change))
                    || (matches!(finer.width, Width::Us(fine) if jump % fine == 0) && starts_span(change))
            };
            let reach =
                self.offset.saturating_abs().saturating_add(finer.offset.saturating_abs()).saturating_add(US_PER_DAY);
            let near = |range: TimeRange| {
                TimeRange::new(range.start().saturating_sub(reach), range.end().saturating_add(reach))
            };
            return self.is_aligned_with(finer, 0)
                && times.iter().filter_map(near).all(|range| self.clock_changes(zone, range).all(fits));
        }
        let fits = |time: i64| starts_span(time) && self.is_aligned_with(finer, self.east_us(zone, time));
        !finer.is_zoned() && times.iter().all(|range| fits(range.start()) && self.clock_changes(zone, range).all(fits))
    }

    /// Whether its label changes only where a span of `finer` starts. This looks at each of its own spans at these times.
    fn changes_between_spans(&self, finer: &Bucket, times: &TimeRanges) -> bool {
        let (spans, finer_spans, label) = (self.spans(), finer.spans(), self.labels());
        let (times, mut budget) = (finer.spans_around(times), 0..COMPARED_SPANS_MAX);
        for range in times.iter() {
            let mut time = range.start();
            while time < range.end() {
                let Some(span) = budget.next().and_then(|_| spans(time)) else { return false };
                let starts_span = finer_spans(time).is_some_and(|own| own.start() == time);
                if !starts_span && label(time) != label(time - 1) {
                    return false;
                }
                time = span.end();
            }
        }
        true
    }

    /// While its wall clock is `ahead` of that of `finer`.
    fn is_aligned_with(&self, finer: &Bucket, ahead: i64) -> bool {
        let divides = match (self.width, finer.width) {
            (Width::Us(own), Width::Us(fine)) | (Width::Months(own), Width::Months(fine)) => own % fine == 0,
            (Width::Months(_), Width::Us(fine)) => US_PER_DAY % fine == 0,
            (Width::Us(_), Width::Months(_)) => false,
        };
        let same_months = matches!(finer.width, Width::Us(_)) || (self.offset, ahead) == (finer.offset, 0);
        let start = self.local_bucket(0).and_then(|(start, _)| start.checked_sub(ahead));
        divides
            && same_months
            && start.is_some_and(|start| finer.local_bucket(start).is_some_and(|(own, _)| own == start))
    }
}

fn around(times: &TimeRanges, whole: impl Fn(i64) -> Option<TimeRange>) -> TimeRanges {
    let grown = times.iter().filter_map(|range| {
        let start = whole(range.start()).map_or(i64::MIN, |first| first.start());
        let last = is_finite(range.end()).then(|| whole(range.end() - 1)).flatten();
        TimeRange::new(start, last.map_or(i64::MAX, |last| last.end()))
    });
    grown.collect()
}

/// The times within the range, but for its start, from which the zone has another offset.
fn offset_changes(zone: Zone, range: TimeRange) -> impl Iterator<Item = i64> {
    let changes = (!zone.is_utc()).then(|| changes_of(range, move |time| zone.offset_at(time)));
    changes.into_iter().flatten()
}

/// The same for any offset of a zone. No zone changes twice in a day.
pub(super) fn changes_of<T: PartialEq>(range: TimeRange, offset_at: impl Fn(i64) -> T) -> impl Iterator<Item = i64> {
    let last = range.end() - 1;
    (range.start()..last).step_by(US_PER_DAY as usize).filter_map(move |mut before| {
        let (offset, mut after) = (offset_at(before), before.saturating_add(US_PER_DAY).min(last));
        if offset_at(after) == offset {
            return None;
        }
        while after - before > 1 {
            let middle = before.midpoint(after);
            if offset_at(middle) == offset { before = middle } else { after = middle }
        }
        Some(after)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE_US: i64 = 60_000_000;

    /// Buckets of many widths and offsets, each with the times of the two days around a change of its clock.
    fn cases() -> Vec<(Bucket, Vec<i64>)> {
        let changes = [
            ("Europe/Vienna", "2025-10-26T01:00:00Z"),
            ("Europe/Vienna", "2025-03-30T01:00:00Z"),
            ("Australia/Lord_Howe", "2025-04-05T15:00:00Z"),
            ("America/Havana", "2025-11-02T05:00:00Z"),
        ];
        let mut cases = Vec::new();
        for (zone, change) in changes {
            let change = chrono::DateTime::parse_from_rfc3339(change).unwrap().timestamp_micros();
            let times = (-288..288).map(|step| change + step * 5 * MINUTE_US).collect::<Vec<_>>();
            for (width, offset) in
                [(15, 0), (40, 0), (45, 0), (60, 0), (80, 0), (120, 0), (1440, 0), (60, 15), (1440, 360)]
            {
                let bucket = Bucket::in_zone(Width::Us(width * MINUTE_US), zone);
                cases.push((Bucket { offset: offset * MINUTE_US, ..bucket }, times.clone()));
            }
        }
        cases
    }

    #[test]
    fn spans_tile_the_time_and_lie_in_one_bucket_where_clocks_change() {
        for (bucket, times) in cases() {
            let (zone, spans) = (bucket.zone(), bucket.spans());
            for time in times {
                let (span, start) = (spans(time).unwrap(), bucket.start_at(zone, time).unwrap());
                assert!(start <= time && span.contains(time), "{bucket:?} at {time}");
                for edge in [span.start(), span.end() - 1] {
                    assert_eq!(
                        (spans(edge), bucket.start_at(zone, edge)),
                        (Some(span), Some(start)),
                        "{bucket:?} at {time}"
                    );
                }
                assert!(bucket.starts_of(&TimeRanges::between(time, time + 1)).contains(start), "{bucket:?} at {time}");
                assert!(bucket.times_of(&TimeRanges::between(start, start + 1)).contains(time), "{bucket:?} at {time}");
            }
        }
    }

    #[test]
    fn buckets_are_made_only_of_spans_that_they_do_not_cut() {
        let cases = cases();
        for (coarse, times) in &cases {
            let (zone, all) = (coarse.zone(), TimeRanges::between(times[0], times[times.len() - 1]));
            for (finer, _) in cases.iter().filter(|(finer, own)| own == times && coarse.is_made_of(finer, &all)) {
                let spans = finer.spans();
                for time in times {
                    let first = spans(*time).unwrap().start();
                    assert_eq!(coarse.start_at(zone, first), coarse.start_at(zone, *time), "{coarse:?} of {finer:?}");
                }
            }
        }
    }

    /// Days that start at six: in Vienna, 06:00 on the 30th of March is only five hours after midnight.
    #[test]
    fn history_of_the_former_rule_stays_in_its_day() {
        let us = |text: &str| chrono::DateTime::parse_from_rfc3339(text).unwrap().timestamp_micros();
        let bucket = Bucket { offset: 360 * MINUTE_US, ..Bucket::in_zone(Width::Us(US_PER_DAY), "Europe/Vienna") };
        let day_of = |start: &str| bucket.start_at(bucket.zone(), bucket.time_in_bucket()(us(start)));
        assert_eq!(day_of("2025-03-30T06:00:00+02:00"), Some(us("2025-03-30T07:00:00+02:00")));
        assert_eq!(day_of("2025-03-30T03:00:00+02:00"), Some(us("2025-03-29T06:00:00+01:00")));
        assert_eq!(day_of("2025-10-26T06:00:00+01:00"), Some(us("2025-10-26T05:00:00+01:00")));
        assert_eq!(day_of("2025-07-01T06:00:00+02:00"), Some(us("2025-07-01T06:00:00+02:00")));
    }

    #[test]
    fn every_time_that_the_former_rule_bucketed_otherwise_is_found() {
        for (bucket, times) in cases() {
            let zone = bucket.zone();
            let changed = bucket.changed_by_rule(&TimeRanges::between(times[0], times[0] + 1));
            for time in times {
                let former = bucket.local_bucket(zone.to_local(time)).map(|(start, _)| zone.to_utc(start));
                assert!(former == bucket.start_at(zone, time) || changed.contains(time), "{bucket:?} at {time}");
            }
        }
    }
}
