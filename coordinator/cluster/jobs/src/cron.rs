//! The schedules of pg_cron: five fields as in a crontab, a word such as `@daily`, or a number of seconds.
//!
//! A schedule follows the local clock. When that goes back, a time that it shows twice starts the job twice, unless the schedule names
//! single times of day. A time that the clock skips starts the job as if the clock had not been changed yet.

use chrono::DateTime;
use croner::Cron;
use croner::parser::CronParser;
use proto::{Error, Result, SqlState};
use types::TimeZone;

const SECOND_US: i64 = 1_000_000;
const DAY_US: i64 = 86_400 * SECOND_US;
const SCHEDULE_BYTES_MAX: usize = 1024;

/// The first start after `now_us`. It is `i64::MAX` for a day that never comes. `last_start_us` is that of the run before.
///
/// # Errors
/// `22023`.
pub fn next_cron_start(schedule: &str, now_us: i64, last_start_us: Option<i64>, zone: &TimeZone) -> Result<i64> {
    let invalid = || {
        Error::new(SqlState::INVALID_PARAMETER_VALUE, format!("invalid schedule: {schedule}"))
            .hint("Write five fields such as '30 3 * * 6', or from '1 second' to '59 seconds'.")
    };
    let text = schedule.to_ascii_lowercase().replace('$', "l").replace("@midnight", "@daily");
    // Either of the two fields of days suffices, unless one begins with a star.
    let (needs_both_days, names_times) = match text.split_whitespace().collect::<Vec<_>>()[..] {
        _ if text.len() > SCHEDULE_BYTES_MAX => return Err(invalid()),
        [count, "second" | "seconds"] => {
            let seconds = count.parse::<i64>().ok().filter(|count| (1..60).contains(count)).ok_or_else(invalid)?;
            return Ok((now_us / SECOND_US + seconds) * SECOND_US);
        }
        [word] => (false, word != "@hourly"),
        [minute, hour, of_month, _, of_week] => (
            of_month.starts_with('*') || of_week.starts_with('*'),
            minute.parse::<u8>().is_ok() && !hour.contains(['*', '-', '/']),
        ),
        _ => return Err(invalid()),
    };
    let cron = CronParser::builder().dom_and_dow(needs_both_days).build().parse(&text).map_err(|_| invalid())?;
    let done_us = last_start_us.filter(|_| names_times).and_then(|start_us| zone.to_local(start_us.min(now_us)));
    Ok(first_match(&cron, now_us, done_us, zone).unwrap_or(i64::MAX))
}

/// The first instant after `now_us` whose local time matches, and is later than the local time `done_us`.
fn first_match(cron: &Cron, now_us: i64, done_us: Option<i64>, zone: &TimeZone) -> Option<i64> {
    // If the clock is about to go back, the times that it has just shown come again.
    let back_s = (zone.offset_at_utc(now_us) - zone.offset_at_utc(now_us.saturating_add(DAY_US))).max(0);
    let from_us = (zone.to_local(now_us)? - i64::from(back_s) * SECOND_US).max(done_us.unwrap_or(i64::MIN));
    let (mut local, mut repeated_us) = (DateTime::from_timestamp(from_us.div_euclid(SECOND_US), 0)?.naive_utc(), None);
    // It takes more than one step only through the times that the clock shows twice.
    loop {
        local = cron.find_next_occurrence(&local, false).ok()?;
        let (first_us, last_us) = instants_of(local.and_utc().timestamp_micros(), zone)?;
        if first_us > now_us {
            return Some(repeated_us.map_or(first_us, |repeated_us: i64| repeated_us.min(first_us)));
        }
        repeated_us = repeated_us.or((last_us > now_us).then_some(last_us));
    }
}

/// The first and the last instant at which the clock shows this time. They are the same unless the clock goes back.
fn instants_of(local_us: i64, zone: &TimeZone) -> Option<(i64, i64)> {
    let last_us = zone.to_utc(local_us)?;
    let first_us = local_us - i64::from(zone.offset_at_utc(last_us - DAY_US)) * SECOND_US;
    Some((if zone.to_local(first_us)? == local_us { first_us } else { last_us }, last_us))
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
            let start_us = next_cron_start(schedule, now_us, None, &TimeZone::find(zone).unwrap()).unwrap();
            assert_eq!(start_us, us(expected), "{schedule}");
        }
        assert_eq!(next_cron_start("0 0 30 2 *", now_us, None, &TimeZone::UTC).unwrap(), i64::MAX);
    }

    const MINUTE_US: i64 = 60 * SECOND_US;
    /// The instants at which clocks go back by an hour, by half an hour and at midnight, and one at which they go forward.
    const CHANGES: [(&str, &str); 4] = [
        ("Europe/Berlin", "2024-10-27T01:00:00Z"),
        ("Australia/Lord_Howe", "2024-04-06T15:00:00Z"),
        ("America/Santiago", "2024-04-07T03:00:00Z"),
        ("Europe/Berlin", "2024-03-31T01:00:00Z"),
    ];

    fn instant_us(text: &str) -> i64 {
        DateTime::parse_from_rfc3339(text).unwrap().timestamp_micros()
    }

    #[test]
    fn a_job_of_every_hour_starts_in_each_real_minute_that_matches() {
        for (zone, change) in CHANGES {
            let (zone, change_us) = (TimeZone::find(zone).unwrap(), instant_us(change));
            for (schedule, minutes) in [("*/5 * * * *", 5), ("0,30 0-23 * * *", 30), ("0 * * * *", 60), ("@hourly", 60)]
            {
                let is_match = |us: &i64| zone.to_local(*us).unwrap() % (minutes * MINUTE_US) == 0;
                for now_us in (-150..150).step_by(7).map(|minute| change_us + minute * MINUTE_US) {
                    let expected = (1..200).map(|minute| now_us + minute * MINUTE_US).find(is_match).unwrap();
                    assert_eq!(
                        next_cron_start(schedule, now_us, Some(now_us), &zone).unwrap(),
                        expected,
                        "{schedule} at {now_us}"
                    );
                }
            }
        }
    }

    #[test]
    fn a_daily_job_runs_once_on_the_days_when_the_clock_changes() {
        let zone = TimeZone::find("Europe/Berlin").unwrap();
        for (last_start, now, expected) in [
            ("10-26T00:30", "10-26T00:31", "10-27T00:30"),
            ("10-26T00:30", "10-27T00:45", "10-27T01:30"),
            ("10-27T00:30", "10-27T00:31", "10-28T01:30"),
            ("10-27T00:30", "10-27T01:10", "10-28T01:30"),
            ("03-30T01:30", "03-30T01:31", "03-31T01:30"),
            ("03-31T01:30", "03-31T01:31", "04-01T00:30"),
        ] {
            let us = |text: &str| instant_us(&format!("2024-{text}:00Z"));
            assert_eq!(
                next_cron_start("30 2 * * *", us(now), Some(us(last_start)), &zone).unwrap(),
                us(expected),
                "{now}"
            );
        }
    }
}
