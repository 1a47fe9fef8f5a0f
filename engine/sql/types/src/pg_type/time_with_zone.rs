//! `time with time zone`, kept as the text it is shown as, `10:00:00+05:30`.

use super::{CanonicalText, TimeLimits};
use crate::calendar::{US_PER_DAY, US_PER_SECOND};
use crate::datetime::{TimeContext, parse_time_and_offset, write_time};
use crate::plain::{fixed, insufficient};
use proto::{Error, Result, SqlState};
use std::fmt;

/// The function that computes [`TimeWithZone::key`].
pub const TIMETZ_KEY: &str = "timetz_key";

pub(super) const TEXT: CanonicalText = CanonicalText {
    from_text: |text, context, limits| Ok(TimeWithZone::parse(text, context)?.text(limits)),
    from_binary: |bytes, limits| Ok(TimeWithZone::from_binary(bytes)?.text(limits)),
    write_binary: |text, out| TimeWithZone::parse(text, &TimeContext::UTC).map(|time| time.write_binary(out)),
    order_key: Some(TIMETZ_KEY),
};

/// Beyond every offset, in seconds.
const OFFSET_END: i32 = 16 * 3600;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TimeWithZone {
    /// Since midnight on the local clock, 24:00:00 included.
    pub us: i64,
    pub east_s: i32,
}

impl TimeWithZone {
    /// A text without a zone is in the session's.
    ///
    /// # Errors
    /// As `parse_timestamptz`.
    pub fn parse(text: &str, context: &TimeContext) -> Result<TimeWithZone> {
        parse_time_and_offset(text, "time with time zone", context).map(|(us, east_s)| TimeWithZone { us, east_s })
    }

    /// # Errors
    /// 22008 and 22009 for parts out of range.
    fn from_binary(bytes: &[u8]) -> Result<TimeWithZone> {
        let (us, west_s) = bytes.split_first_chunk().ok_or_else(insufficient)?;
        let (us, west_s) = (i64::from_be_bytes(*us), i32::from_be_bytes(fixed(west_s)?));
        match ((0..=US_PER_DAY).contains(&us), west_s.unsigned_abs() < OFFSET_END.unsigned_abs()) {
            (false, _) => Err(Error::new(SqlState::DATETIME_FIELD_OVERFLOW, "time out of range")),
            (_, false) => {
                Err(Error::new(SqlState::INVALID_TIME_ZONE_DISPLACEMENT_VALUE, "time zone displacement out of range"))
            }
            _ => Ok(TimeWithZone { us, east_s: -west_s }),
        }
    }

    fn write_binary(self, out: &mut Vec<u8>) {
        out.extend(self.us.to_be_bytes());
        out.extend((-self.east_s).to_be_bytes());
    }

    fn text(self, limits: TimeLimits) -> String {
        TimeWithZone { us: limits.time(self.us), ..self }.to_string()
    }

    /// Since midnight UTC; it may lie in the day before or after.
    pub fn utc_us(self) -> i64 {
        self.us - i64::from(self.east_s) * US_PER_SECOND
    }

    /// The same moment on another clock.
    pub fn in_zone(self, east_s: i32) -> TimeWithZone {
        TimeWithZone { us: (self.utc_us() + i64::from(east_s) * US_PER_SECOND).rem_euclid(US_PER_DAY), east_s }
    }

    /// In PostgreSQL's order: by the moment, then from east to west.
    pub fn key(self) -> i64 {
        self.utc_us() * i64::from(4 * OFFSET_END) - i64::from(self.east_s)
    }
}

impl fmt::Display for TimeWithZone {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (mut clock, seconds) = (Vec::new(), self.east_s.unsigned_abs());
        write_time(self.us, &mut clock);
        write!(
            f,
            "{}{}{:02}",
            String::from_utf8_lossy(&clock),
            if self.east_s < 0 { '-' } else { '+' },
            seconds / 3600
        )?;
        match (seconds / 60 % 60, seconds % 60) {
            (0, 0) => Ok(()),
            (minutes, 0) => write!(f, ":{minutes:02}"),
            (minutes, seconds) => write!(f, ":{minutes:02}:{seconds:02}"),
        }
    }
}
