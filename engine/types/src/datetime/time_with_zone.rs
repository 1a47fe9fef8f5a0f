//! `time with time zone`, kept as the text it is shown as, `10:00:00+05:30`.

use super::super::calendar::{US_PER_DAY, US_PER_SECOND};
use super::TimeContext;
use super::read::parse_time_and_offset;
use super::write::write_time;
use proto::{Error, Result, SqlState};
use std::fmt;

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
        parse_time_and_offset(text, context).map(|(us, east_s)| TimeWithZone { us, east_s })
    }

    /// # Errors
    /// 22008 and 22009 for parts out of range.
    pub fn from_binary(us: i64, west_s: i32) -> Result<TimeWithZone> {
        match ((0..=US_PER_DAY).contains(&us), west_s.unsigned_abs() < OFFSET_END.unsigned_abs()) {
            (false, _) => Err(Error::new(SqlState::DATETIME_FIELD_OVERFLOW, "time out of range")),
            (_, false) => {
                Err(Error::new(SqlState::INVALID_TIME_ZONE_DISPLACEMENT, "time zone displacement out of range"))
            }
            _ => Ok(TimeWithZone { us, east_s: -west_s }),
        }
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
