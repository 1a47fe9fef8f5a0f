//! Notices that a clock follows summer time, although its times are taken to have a fixed offset.
//!
//! Such a clock makes sorted rows *jump*: they step back by up to an hour, have an hour twice, or lack exactly one. Late rows and
//! outages do that too, so a jump counts only at a time when some country changed its clocks, and only if there are few others.

use super::moment::{DAY_US, SECOND_US};
use super::timeline::{Local, classify};
use types::TimeZone;

const HOUR_US: i64 = DAY_US / 24;
/// A shorter step back is a row that came late.
const STEP_BACK_US_MIN: i64 = 600 * SECOND_US;
/// Rows with so many other jumps are not sorted.
const OTHERS_MAX: u64 = 1000;
/// One zone for each common rule of when, in local time, the clocks change.
const ZONES: &str = "Europe/London Europe/Berlin Europe/Helsinki America/New_York America/Havana America/Mexico_City \
    America/Santiago America/Sao_Paulo Africa/Cairo Asia/Jerusalem Australia/Sydney Pacific/Auckland";

#[derive(Default)]
pub struct Jumps {
    /// The previous time, and how many rows have it.
    previous: Option<(i64, u64)>,
    /// The step to that time.
    step_us: i64,
    /// The line of the first jump at a change of clocks.
    first_line: Option<u64>,
    at_changes_count: u64,
    others_count: u64,
}

impl Jumps {
    /// Takes consecutive rows with one time, which begin in `line`.
    pub fn note(&mut self, local_us: i64, rows_count: u64, line: u64) {
        let Some((previous_us, previous_count)) = self.previous.replace((local_us, rows_count)) else { return };
        let usual_us = std::mem::replace(&mut self.step_us, local_us - previous_us);
        let (onward_us, earlier_us) = (self.step_us * usual_us.signum(), local_us.min(previous_us));
        let (wanted, time_us) = if (STEP_BACK_US_MIN..=HOUR_US).contains(&-onward_us) {
            (Local::Repeated, earlier_us)
        } else if self.step_us.abs() == HOUR_US && rows_count == 2 * previous_count {
            (Local::Repeated, local_us)
        } else if usual_us.abs() <= HOUR_US && onward_us == usual_us.abs() + HOUR_US {
            (Local::Skipped, earlier_us + usual_us.abs())
        } else {
            return;
        };
        let mut zones = ZONES.split(' ').filter_map(TimeZone::setting);
        if self.others_count < OTHERS_MAX && zones.any(|(zone, _)| classify(&zone, time_us).0 == wanted) {
            self.at_changes_count += 1;
            self.first_line.get_or_insert(line);
        } else {
            self.others_count += 1;
        }
    }

    /// The first line that shows summer time, if the rows show it.
    pub fn line(&self) -> Option<u64> {
        self.first_line.filter(|_| self.others_count <= 2 * self.at_changes_count)
    }
}
