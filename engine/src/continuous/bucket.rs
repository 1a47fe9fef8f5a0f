//! The buckets of a `time_bucket` call with constant arguments, and their spans.
//!
//! A span is a range of time whose rows are all in one bucket. Most buckets are one span. They are cut where their zone changes its
//! offset, because an hour of the wall clock may come twice; and those longer than a week every seven days, so that a new row
//! does not make a month or a year dirty. Near the ends of time, where buckets cannot be computed, ranges grow to be unbounded.

use super::times::{DAY_US, time_of};
use crate::functions::time_bucket::{ORIGIN_US, Width};
use crate::semantics::{Zone, is_finite};
use crate::types::TimeZone;
use arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::Expr;
use proto::{TimeRange, TimeRanges, TimeSlicing};
use serde::{Deserialize, Serialize};

const WEEK_US: i64 = 7 * DAY_US;
/// A zone's offsets are looked at for so long a time at most.
const LOOKED_AT_US_MAX: u64 = 40 * 366 * DAY_US as u64;

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Bucket {
    width: Width,
    /// On the wall clock.
    origin: i64,
    /// By which all buckets start later.
    offset: i64,
    clock: WallClock,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
enum WallClock {
    Integers,
    Utc,
    /// As an argument names it.
    Zone(String),
    /// As the setting `TimeZone` does.
    Session(String),
}

impl Bucket {
    /// Of an analyzed call of `time_bucket`, with the time that it is given. `None` for anything else, and for buckets that depend on
    /// the session.
    pub(crate) fn of(expr: &Expr) -> Option<(Bucket, &Expr)> {
        let Expr::ScalarFunction(call) = expr else { return None };
        let ("time_bucket" | "time_bucket_origin" | "time_bucket_offset", [width, time, rest @ ..]) =
            (call.name(), &call.args[..])
        else {
            return None;
        };
        let mut bucket = match width.as_literal()? {
            ScalarValue::IntervalMonthDayNano(width) => Bucket::plain(Width::new((*width)?).ok()?),
            width => {
                let width = Width::Us(time_of(width).filter(|width| *width > 0)?);
                Bucket { width, origin: 0, offset: 0, clock: WallClock::Integers }
            }
        };
        for argument in rest {
            let has_zone = matches!(bucket.clock, WallClock::Zone(_));
            match argument.as_literal()? {
                value if value.is_null() && has_zone => {}
                ScalarValue::Utf8(Some(zone)) => {
                    bucket.clock = Zone::parse(zone).ok().map(|_| WallClock::Zone(zone.clone()))?
                }
                // Without a zone, the days of an offset are those of the session.
                ScalarValue::IntervalMonthDayNano(Some(by)) if by.months == 0 && (by.days == 0 || has_zone) => {
                    bucket.offset = i64::from(by.days).checked_mul(DAY_US)?.checked_add(by.nanoseconds / 1000)?;
                }
                origin => bucket.origin = bucket.zone().to_local(time_of(origin).filter(|time| is_finite(*time))?),
            }
        }
        let time = match time {
            // To the type of the width.
            Expr::Cast(cast) if bucket.clock == WallClock::Integers => &cast.expr,
            time => time,
        };
        Some((bucket, time))
    }

    /// Of `date_trunc(unit, time)`, for a time of this type.
    pub(crate) fn of_truncation<'a>(expr: &'a Expr, ty: &DataType, session_zone: &str) -> Option<(Bucket, &'a Expr)> {
        let Expr::ScalarFunction(call) = expr else { return None };
        let ("date_trunc", [unit, time]) = (call.name(), &call.args[..]) else { return None };
        let mut bucket = Bucket::plain(match unit.as_literal()?.try_as_str()??.to_ascii_lowercase().as_str() {
            "second" => Width::Us(1_000_000),
            "minute" => Width::Us(60_000_000),
            "hour" => Width::Us(3_600_000_000),
            "day" => Width::Us(DAY_US),
            "week" => Width::Us(WEEK_US),
            "month" => Width::Months(1),
            "quarter" => Width::Months(3),
            "year" => Width::Months(12),
            _ => return None,
        });
        if matches!(ty, DataType::Timestamp(_, Some(_))) {
            bucket.clock = WallClock::Session(session_zone.to_owned());
        }
        Some((bucket, time))
    }

    fn plain(width: Width) -> Bucket {
        Bucket { width, origin: ORIGIN_US, offset: 0, clock: WallClock::Utc }
    }

    /// Whether the ranges that it computes hold for a column of this type: a date has no hours to be moved by.
    pub(crate) fn suits(&self, ty: &DataType) -> bool {
        ty.is_integer() == (self.clock == WallClock::Integers) && (*ty != DataType::Date32 || self.offset % DAY_US == 0)
    }

    /// A query that names a zone which has left the tz database fails before it gets here.
    fn zone(&self) -> Zone {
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
            Width::Months(months) => months.saturating_mul(30 * DAY_US),
        }
    }

    fn is_long(&self) -> bool {
        self.clock != WallClock::Integers && self.length() > WEEK_US
    }

    /// Whether every bucket is one span.
    pub(crate) fn is_uncut(&self) -> bool {
        !self.is_long() && self.zone().is_utc()
    }

    /// Start and end of the bucket at a reading of the wall clock.
    fn local_bucket(&self, local: i64) -> Option<(i64, i64)> {
        let start = self.width.start(local.checked_sub(self.offset)?, Some(self.origin)).ok()?;
        let range = (start.checked_add(self.offset)?, self.width.end(start)?.checked_add(self.offset)?);
        (is_finite(local) && is_finite(start)).then_some(range)
    }

    fn bucket_at(&self, time: i64) -> Option<TimeRange> {
        let zone = self.zone();
        let (start, end) = self.local_bucket(zone.to_local(time))?;
        TimeRange::new(zone.to_utc(start).min(time), zone.to_utc(end).max(time + 1))
    }

    /// A function from a time to its span.
    pub(super) fn spans(&self) -> impl Fn(i64) -> Option<TimeRange> {
        let zone = self.zone();
        move |time| {
            let east_us = zone.to_local(time) - time;
            let (start, end) = self.local_bucket(time + east_us)?;
            let (mut start, mut end) = (start.checked_sub(east_us)?, end.checked_sub(east_us)?);
            if self.is_long() {
                let week = TimeSlicing::new(WEEK_US)?.slice(time);
                (start, end) = (start.max(week.start()), end.min(week.end()));
            }
            for change in offset_changes(zone, TimeRange::new(start, end)?) {
                if change <= time { start = change } else { end = end.min(change) }
            }
            TimeRange::new(start, end)
        }
    }

    /// The spans that have any of these times.
    pub fn spans_around(&self, times: &TimeRanges) -> TimeRanges {
        around(times, self.spans())
    }

    /// The spans that have no other times.
    pub(crate) fn spans_within(&self, times: &TimeRanges) -> TimeRanges {
        self.spans_around(&times.complement()).complement()
    }

    /// The buckets that have any of these times.
    pub fn buckets_around(&self, times: &TimeRanges) -> TimeRanges {
        self.spans_around(&around(times, |time| self.bucket_at(time)))
    }

    /// The buckets that have no other times.
    pub fn buckets_within(&self, times: &TimeRanges) -> TimeRanges {
        self.buckets_around(&times.complement()).complement()
    }

    /// At least what the call returns for these times.
    pub fn starts_of(&self, times: &TimeRanges) -> TimeRanges {
        self.widened(&self.buckets_around(times))
    }

    /// At least the times for which the call returns one of these.
    pub(crate) fn times_of(&self, starts: &TimeRanges) -> TimeRanges {
        self.widened(&self.buckets_around(&self.widened(starts)))
    }

    /// By as much as a wall clock has ever jumped, where it jumps.
    fn widened(&self, times: &TimeRanges) -> TimeRanges {
        let zone = self.zone();
        let moved = |time: i64, by: i64| {
            let near = [-DAY_US, DAY_US].map(|by| zone.offset_at(time.saturating_add(by)));
            if near[0] == near[1] { time } else { time.saturating_add(by) }
        };
        times
            .iter()
            .filter_map(|range| TimeRange::new(moved(range.start(), -DAY_US), moved(range.end(), DAY_US)))
            .collect()
    }

    /// Whether every span of `finer` at these times lies in one of its buckets.
    pub(crate) fn is_made_of(&self, finer: &Bucket, times: &TimeRanges) -> bool {
        let zone = self.zone();
        if zone == finer.zone() {
            return self.is_aligned_with(finer, 0);
        }
        let spans = finer.spans();
        let fits = |time: i64| {
            spans(time).is_some_and(|span| span.start() == time)
                && self.is_aligned_with(finer, zone.to_local(time) - time)
        };
        let times = finer.spans_around(times);
        finer.zone().is_utc()
            && times.length() <= LOOKED_AT_US_MAX
            && times.iter().all(|range| fits(range.start()) && offset_changes(zone, range).all(fits))
    }

    /// While its wall clock is `ahead` of that of `finer`.
    fn is_aligned_with(&self, finer: &Bucket, ahead: i64) -> bool {
        let divides = match (self.width, finer.width) {
            (Width::Us(own), Width::Us(fine)) | (Width::Months(own), Width::Months(fine)) => own % fine == 0,
            (Width::Months(_), Width::Us(fine)) => DAY_US % fine == 0,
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

/// The times within the range, but for its start, from which the zone has another offset. No zone changes twice in a day.
fn offset_changes(zone: Zone, range: TimeRange) -> impl Iterator<Item = i64> {
    let last = if zone.is_utc() { range.start() } else { range.end() - 1 };
    (range.start()..last).step_by(DAY_US as usize).filter_map(move |mut before| {
        let (offset, mut after) = (zone.offset_at(before), before.saturating_add(DAY_US).min(last));
        if zone.offset_at(after) == offset {
            return None;
        }
        while after - before > 1 {
            let middle = before.midpoint(after);
            if zone.offset_at(middle) == offset { before = middle } else { after = middle }
        }
        Some(after)
    })
}
