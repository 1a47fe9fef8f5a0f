//! What of a session changes how expressions read and write times: its zone, and its styles. Steps between the wall clock
//! and UTC saturate, and the infinities of time stay where they are.

use crate::{Formatter, Styles, TimeContext, TimeZone};
use proto::Error;

#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Zone {
    zone: TimeZone,
    styles: Styles,
}

impl Zone {
    pub const UTC: Zone = Zone::of(TimeZone::UTC);

    pub const fn of(zone: TimeZone) -> Zone {
        Zone { zone, styles: Styles::ISO }
    }

    pub fn with_styles(self, styles: Styles) -> Zone {
        Zone { styles, ..self }
    }

    /// A zone that is an argument of a function or of AT TIME ZONE.
    ///
    /// # Errors
    /// 22023 when nothing of that name exists.
    pub fn parse(name: &str) -> Result<Zone, Error> {
        Ok(Zone::of(TimeZone::parse(name)?))
    }

    /// Seconds east of UTC.
    pub fn fixed(east_s: i32) -> Zone {
        Zone::of(TimeZone::Fixed(east_s))
    }

    /// For texts that are read.
    pub fn context(&self, now_us: i64) -> TimeContext {
        TimeContext { zone: self.zone, styles: self.styles, now_us }
    }

    /// For values that are written.
    pub fn formatter(&self) -> Formatter {
        Formatter { zone: self.zone, styles: self.styles }
    }

    pub fn is_utc(&self) -> bool {
        self.zone == TimeZone::UTC
    }

    /// Microseconds of the wall clock at an absolute time.
    #[inline]
    pub fn to_local(&self, utc_us: i64) -> i64 {
        match is_finite(utc_us) {
            true => self.zone.to_local(utc_us).unwrap_or(utc_us),
            false => utc_us,
        }
    }

    /// Absolute time of a wall clock.
    #[inline]
    pub fn to_utc(&self, local_us: i64) -> i64 {
        match is_finite(local_us) {
            true => self.zone.to_utc(local_us).unwrap_or(local_us),
            false => local_us,
        }
    }

    /// Seconds east of UTC at an absolute time.
    pub fn offset_at(&self, utc_us: i64) -> i32 {
        if is_finite(utc_us) { self.zone.offset_at_utc(utc_us) } else { 0 }
    }

    /// `CET`, `EDT`; nothing where the zone has no letters.
    pub fn abbreviation_at(&self, utc_us: i64) -> String {
        self.zone.abbreviation_at_utc(utc_us)
    }
}

/// `i64::MIN` and `i64::MAX` stand for the infinities.
pub fn is_finite(us: i64) -> bool {
    us != i64::MIN && us != i64::MAX
}
