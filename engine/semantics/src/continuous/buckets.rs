//! The buckets that a call of `time_bucket` or `date_trunc` with constant arguments makes.

use super::time_of;
use arrow::datatypes::{DataType, IntervalMonthDayNano};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::Expr;
use definitions::continuous::{Bucket, CalendarOffset, WallClock};
use functions::{ScalarKind, logical_call};
use types::bucket::Width;
use types::calendar::US_PER_DAY;
use types::{Zone, is_finite};

/// Of an analyzed call of `time_bucket`, with the time that it is given. `None` for anything else, and for buckets that depend on
/// the session. `ty` is the type of the time, or `Null` if that is not known.
pub fn bucket_of<'a>(expr: &'a Expr, ty: &DataType) -> Option<(Bucket, &'a Expr)> {
    bucket_in_session(expr, ty, None)
}

/// As [`bucket_of`], but also for buckets that depend on the session's zone, if that is given.
pub fn bucket_in_session<'a>(expr: &'a Expr, ty: &DataType, session_zone: Option<&str>) -> Option<(Bucket, &'a Expr)> {
    let (ScalarKind::TimeBucket, [width, time, rest @ ..]) = logical_call(expr)? else {
        return None;
    };
    let mut bucket = match width.as_literal()? {
        ScalarValue::IntervalMonthDayNano(width) => Bucket::plain(Width::new((*width)?).ok()?),
        width => {
            let width = Width::Us(time_of(width).filter(|width| *width > 0)?);
            Bucket { origin: 0, clock: WallClock::Integers, ..Bucket::plain(width) }
        }
    };
    let (mut offset, mut offset_zone) = (None, session_zone);
    for argument in rest {
        let has_zone = matches!(bucket.clock, WallClock::Zone(_));
        match argument.as_literal()? {
            value if value.is_null() && has_zone => {}
            ScalarValue::Utf8(Some(zone)) if has_zone => offset_zone = Some(zone.as_str()),
            ScalarValue::Utf8(Some(zone)) => {
                bucket.clock = Zone::parse(zone).ok().map(|_| WallClock::Zone(zone.clone()))?
            }
            ScalarValue::IntervalMonthDayNano(Some(by)) => offset = Some(*by),
            origin => bucket.origin = bucket.zone().to_local(time_of(origin).filter(|time| is_finite(*time))?),
        }
    }
    if let Some(by) = offset {
        // Only for a `timestamptz` are the days and months of an offset those of a zone.
        let is_local = bucket.clock == WallClock::Utc && matches!(ty, DataType::Date32 | DataType::Timestamp(_, None));
        let zone = if is_local || (by.months, by.days) == (0, 0) { "UTC" } else { offset_zone? };
        bucket = with_offset(bucket, by, zone, is_local && *ty == DataType::Date32)?;
    }
    let time = match time {
        // To the type of the width.
        Expr::Cast(cast) if bucket.clock == WallClock::Integers => &cast.expr,
        time => time,
    };
    Some((bucket, time))
}

fn with_offset(bucket: Bucket, by: IntervalMonthDayNano, zone: &str, is_of_dates: bool) -> Option<Bucket> {
    let (months, days, elapsed_us) = (by.months, by.days, by.nanoseconds / 1000);
    if months == 0 && zone == "UTC" && !(is_of_dates && elapsed_us % US_PER_DAY != 0) {
        return Some(Bucket { offset: i64::from(days).checked_mul(US_PER_DAY)?.checked_add(elapsed_us)?, ..bucket });
    }
    let calendar = CalendarOffset { months, days, elapsed_us, zone: zone.to_owned(), is_of_dates };
    Some(Bucket { calendar: Some(calendar), ..bucket })
}

/// Of `date_trunc(unit, time)`, for a time of this type.
pub fn bucket_of_truncation<'a>(expr: &'a Expr, ty: &DataType, session_zone: &str) -> Option<(Bucket, &'a Expr)> {
    let (ScalarKind::DateTrunc, [unit, time]) = logical_call(expr)? else { return None };
    let mut bucket = Bucket::plain(match unit.as_literal()?.try_as_str()??.to_ascii_lowercase().as_str() {
        "second" => Width::Us(1_000_000),
        "minute" => Width::Us(60_000_000),
        "hour" => Width::Us(3_600_000_000),
        "day" => Width::Us(US_PER_DAY),
        "week" => Width::Us(7 * US_PER_DAY),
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
