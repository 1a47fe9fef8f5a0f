//! Times that lack their date, or only its year. `--start-date` completes the first, and the others follow in the order of the rows.

use super::moment::{self, DAY_US, Moment, Offset};
use crate::names::is_among;
use crate::record::Record;
use anyhow::Context;
use types::calendar::civil_from_days;

#[derive(Debug, Clone, Copy)]
pub struct Start {
    pub place: usize,
    previous_us: i64,
}

impl Start {
    /// Reads the value of the flag.
    pub fn date_us(text: &str) -> anyhow::Result<i64> {
        super::form::by_pattern(text, "%Y-%m-%d")
            .map(|date| date.local_us)
            .context("it takes a date such as 2026-03-14")
    }

    pub fn new(place: usize, date_us: i64) -> Start {
        Start { place, previous_us: date_us }
    }

    pub fn is_needed(field: &str) -> bool {
        moment::in_any_order(field).is_none()
            && (moment::time_of_day(field).is_some() || with_year(field, 2000).is_some())
    }

    /// A step back by more than half a day or half a year begins the next one.
    pub fn apply(&mut self, row: &mut Record) {
        let half = Some(row.get(self.place + 1)).filter(|next| is_among(next, "AM PM am pm")).unwrap_or_default();
        let text = format!("{} {half}", row.get(self.place));
        let (field, day) = (text.trim(), self.previous_us.div_euclid(DAY_US));
        let on_day = (day..=day + 1)
            .filter_map(|day| moment::clock(field, day * DAY_US))
            .find(|time| time.local_us >= self.previous_us - DAY_US / 2);
        let year = civil_from_days(day).0;
        let in_year = || {
            (year..=year + 1)
                .filter_map(|year| with_year(field, year))
                .find(|time| time.local_us >= self.previous_us - 183 * DAY_US)
        };
        let Some(time) = on_day.or_else(in_year) else { return };
        self.previous_us = time.local_us;
        match time.offset {
            Offset::Seconds(seconds) => row.replace(self.place, &time.text(seconds)),
            Offset::Missing => row.replace(self.place, time.text(0).trim_end_matches("+00")),
            Offset::Unclear => {}
        }
    }
}

/// Reads a time such as `Mar 14 10:00:01`.
fn with_year(text: &str, year: i64) -> Option<Moment> {
    moment::in_any_order(&format!("{year} {text}")).filter(|time| time.has_time)
}
