//! Dates and times as text. `read` has the four entries and the fast path for the form that data comes in; `words`, `names`,
//! `digits` and `fields` the general grammar; `styles` how a session wants them, `write` the output.
//!
//! Values are Arrow's: microseconds (or days) since 1970-01-01, UTC for `timestamptz`, with the extremes of the integer
//! as PostgreSQL's infinities.

mod digits;
mod fields;
mod names;
mod read;
mod styles;
pub(super) mod words;
mod write;

use super::zone::TimeZone;

pub(super) use digits::displacement;
pub(super) use fields::Fault;
pub(super) use read::parse_time_and_offset;
pub use read::{parse_date, parse_time, parse_timestamp, parse_timestamptz};
pub use styles::{ByteaOutput, DateOrder, DateStyle, IntervalStyle, Styles};
pub use write::{write_date, write_time, write_timestamp, write_timestamptz};

/// What a text about time is read against: the session's zone, its order of day and month, and its `now()` for words such
/// as `today`.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct TimeContext {
    pub zone: TimeZone,
    pub styles: Styles,
    /// Microseconds since 1970-01-01 UTC.
    pub now_us: i64,
}

impl TimeContext {
    pub const UTC: TimeContext = TimeContext { zone: TimeZone::UTC, styles: Styles::ISO, now_us: 0 };

    /// How the same session writes.
    pub fn formatter(&self) -> Formatter {
        Formatter { zone: self.zone, styles: self.styles }
    }
}

/// What of a session changes the text of a value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Formatter {
    pub zone: TimeZone,
    pub styles: Styles,
}

impl Formatter {
    pub const UTC: Formatter = Formatter { zone: TimeZone::UTC, styles: Styles::ISO };
}
