//! The schedules of pg_cron: five fields as in a crontab, a word such as `@daily`, or a number of seconds.

use chrono::DateTime;
use croner::parser::CronParser;
use proto::{Error, Result, SqlState};
use types::TimeZone;

const SECOND_US: i64 = 1_000_000;
const SCHEDULE_BYTES_MAX: usize = 1024;

/// The first start after `now_us`. It is `i64::MAX` for a day that never comes.
///
/// # Errors
/// `22023`.
pub fn next_cron_start(schedule: &str, now_us: i64, zone: &TimeZone) -> Result<i64> {
    let invalid = || {
        Error::new(SqlState::INVALID_PARAMETER_VALUE, format!("invalid schedule: {schedule}"))
            .hint("Write five fields such as '30 3 * * 6', or from '1 second' to '59 seconds'.")
    };
    let text = schedule.to_ascii_lowercase().replace('$', "l").replace("@midnight", "@daily");
    // Either of the two fields of days suffices, unless one begins with a star.
    let needs_both_days = match text.split_whitespace().collect::<Vec<_>>()[..] {
        _ if text.len() > SCHEDULE_BYTES_MAX => return Err(invalid()),
        [count, "second" | "seconds"] => {
            let seconds = count.parse::<i64>().ok().filter(|count| (1..60).contains(count)).ok_or_else(invalid)?;
            return Ok((now_us / SECOND_US + seconds) * SECOND_US);
        }
        [_] => false,
        [_, _, of_month, _, of_week] => of_month.starts_with('*') || of_week.starts_with('*'),
        _ => return Err(invalid()),
    };
    let cron = CronParser::builder().dom_and_dow(needs_both_days).build().parse(&text).map_err(|_| invalid())?;
    let now = zone.to_local(now_us).and_then(|us| DateTime::from_timestamp(us.div_euclid(SECOND_US), 0));
    let next = now.and_then(|now| cron.find_next_occurrence(&now.naive_utc(), false).ok());
    Ok(next.and_then(|next| zone.to_utc(next.and_utc().timestamp_micros())).unwrap_or(i64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn starts_follow_the_calendar() {
        let us = |text: &str| DateTime::parse_from_rfc3339(&format!("2024-{text}Z")).unwrap().timestamp_micros();
        // A Wednesday in a leap year.
        let now_us = us("02-07T10:05:00.5");
        for (schedule, zone, expected) in [
            ("*/5 * * * *", "UTC", "02-07T10:10:00"),
            ("30 3 * * sat", "UTC", "02-10T03:30:00"),
            ("0 0 * * 7", "UTC", "02-11T00:00:00"),
            ("0 12 $ * *", "UTC", "02-29T12:00:00"),
            ("0 0 20 * 5", "UTC", "02-09T00:00:00"),
            ("0 0 */2 * 4", "UTC", "02-15T00:00:00"),
            ("@daily", "Asia/Tokyo", "02-07T15:00:00"),
            ("30 seconds", "UTC", "02-07T10:05:30"),
        ] {
            let start_us = next_cron_start(schedule, now_us, &TimeZone::find(zone).unwrap()).unwrap();
            assert_eq!(start_us, us(expected), "{schedule}");
        }
        assert_eq!(next_cron_start("0 0 30 2 *", now_us, &TimeZone::UTC).unwrap(), i64::MAX);
    }
}
