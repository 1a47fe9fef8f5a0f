//! The buckets that a call of `time_bucket` or `date_trunc` with constant arguments makes.

use super::time_of;
use arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::Expr;
use definitions::continuous::{Bucket, WallClock};
use types::bucket::Width;
use types::calendar::US_PER_DAY;
use types::{Zone, is_finite};

/// Of an analyzed call of `time_bucket`, with the time that it is given. `None` for anything else, and for buckets that depend on
/// the session. `ty` is the type of the time, or `Null` if that is not known.
pub fn bucket_of<'a>(expr: &'a Expr, ty: &DataType) -> Option<(Bucket, &'a Expr)> {
    let Expr::ScalarFunction(call) = expr else { return None };
    let ("time_bucket", [width, time, rest @ ..]) = (call.name(), &call.args[..]) else {
        return None;
    };
    let mut bucket = match width.as_literal()? {
        ScalarValue::IntervalMonthDayNano(width) => Bucket::plain(Width::new((*width)?).ok()?),
        width => {
            let width = Width::Us(time_of(width).filter(|width| *width > 0)?);
            Bucket { width, origin: 0, offset: 0, clock: WallClock::Integers }
        }
    };
    let is_local = matches!(ty, DataType::Date32 | DataType::Timestamp(_, None));
    for argument in rest {
        let has_zone = matches!(bucket.clock, WallClock::Zone(_));
        match argument.as_literal()? {
            value if value.is_null() && has_zone => {}
            ScalarValue::Utf8(Some(zone)) => {
                bucket.clock = Zone::parse(zone).ok().map(|_| WallClock::Zone(zone.clone()))?
            }
            // For a `timestamptz`, the days of an offset are those of the session. All others have 24 hours.
            ScalarValue::IntervalMonthDayNano(Some(by))
                if by.months == 0 && (by.days == 0 || (is_local && !has_zone)) =>
            {
                bucket.offset = i64::from(by.days).checked_mul(US_PER_DAY)?.checked_add(by.nanoseconds / 1000)?;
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
pub fn bucket_of_truncation<'a>(expr: &'a Expr, ty: &DataType, session_zone: &str) -> Option<(Bucket, &'a Expr)> {
    let Expr::ScalarFunction(call) = expr else { return None };
    let ("date_trunc", [unit, time]) = (call.name(), &call.args[..]) else { return None };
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
