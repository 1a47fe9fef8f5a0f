//! How the texts of dates and times in a query are read. PostgreSQL reads them once, when a statement is prepared or a view is
//! created. We bind such a query again later, so we keep the zone and the styles in which it was written.

use crate::Settings;
use types::{Styles, TimeContext, TimeZone};

/// The settings of a session that decide what such a text means.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct DateParsingContext {
    time_zone: String,
    /// As `Styles::code`.
    styles: u32,
}

impl DateParsingContext {
    pub fn of(settings: &Settings) -> DateParsingContext {
        DateParsingContext { time_zone: settings.time_zone.clone(), styles: settings.styles.code() }
    }

    /// The defaults in all else.
    pub fn settings(&self) -> Settings {
        Settings { time_zone: self.time_zone.clone(), styles: Styles::from_code(self.styles), ..Settings::default() }
    }

    pub fn is_of(&self, settings: &Settings) -> bool {
        self.time_zone == settings.time_zone && self.styles == settings.styles.code()
    }

    /// # Errors
    /// For a time zone that is not known.
    pub fn context(&self, now_us: i64) -> proto::Result<TimeContext> {
        Ok(TimeContext { zone: TimeZone::of_session(&self.time_zone)?, styles: Styles::from_code(self.styles), now_us })
    }
}
