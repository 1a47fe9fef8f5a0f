//! `TimeZone`: what SET takes, and the form in which it is kept, which is the one PostgreSQL shows.
//!
//! A number counts hours to the east of Greenwich and is kept as a POSIX zone, whose offset counts to the west:
//! `-8` is `<-08>+08`.

use super::check::invalid;
use proto::{Error, Result};
use types::{TimeZone, parse_interval};

const NAME: &str = "TimeZone";
/// Offsets are smaller.
const OFFSET_S_MAX: f64 = 168.0 * 3600.0;

/// # Errors
/// `22023` for what is neither a zone nor an offset.
pub(super) fn time_zone(value: &str) -> Result<String> {
    if let Ok(hours) = value.trim_start().parse::<f64>() {
        return offset(hours * 3600.0).ok_or_else(|| out_of_range(value));
    }
    if let Some(interval) = interval_in(value) {
        let (months, days, us) = parse_interval(interval)?;
        let refused = |what: &str| invalid(NAME, value).detail(format!("Cannot specify {what} in time zone interval."));
        return match (months, days) {
            (0, 0) => offset(us as f64 / 1e6).ok_or_else(|| out_of_range(value)),
            (0, _) => Err(refused("days")),
            _ => Err(refused("months")),
        };
    }
    TimeZone::setting(value).map(|(_, shown)| shown).ok_or_else(|| invalid(NAME, value))
}

/// Seconds to the east as a POSIX zone: `<+05:30>-05:30`.
fn offset(east_s: f64) -> Option<String> {
    if east_s.is_nan() || east_s.abs() >= OFFSET_S_MAX {
        return None;
    }
    let seconds = east_s.abs() as u32;
    let mut digits = format!("{:02}", seconds / 3600);
    if !seconds.is_multiple_of(3600) {
        digits.push_str(&format!(":{:02}", seconds % 3600 / 60));
    }
    if !seconds.is_multiple_of(60) {
        digits.push_str(&format!(":{:02}", seconds % 60));
    }
    let (name, west) = if east_s < 0.0 { ('-', '+') } else { ('+', '-') };
    Some(format!("<{name}{digits}>{west}{digits}"))
}

fn out_of_range(value: &str) -> Error {
    invalid(NAME, value).detail("UTC timezone offset is out of range.")
}

/// The text of `INTERVAL '…'`.
fn interval_in(value: &str) -> Option<&str> {
    const WORD: &str = "interval";
    let word = value.get(..WORD.len()).filter(|word| word.eq_ignore_ascii_case(WORD))?;
    value[word.len()..].trim().strip_prefix('\'')?.strip_suffix('\'')
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What `SHOW TimeZone` says on PostgreSQL 15 after `SET TIME ZONE`.
    #[test]
    fn numbers_count_to_the_east_and_posix_zones_to_the_west() {
        for (given, shown) in [
            ("-8", "<-08>+08"),
            ("5.5", "<+05:30>-05:30"),
            ("+02", "<+02>-02"),
            (" 3", "<+03>-03"),
            ("0", "<+00>-00"),
            ("1e0", "<+01>-01"),
            ("167.9", "<+167:54>-167:54"),
            ("5.123456", "<+05:07:24>-05:07:24"),
            ("INTERVAL '-01:30:15'", "<-01:30:15>+01:30:15"),
            ("interval '5 hours'", "<+05>-05"),
            ("+05:30", "+05:30"),
            ("gmt+5", "GMT+5"),
            ("europe/berlin", "Europe/Berlin"),
            ("est", "EST"),
        ] {
            assert_eq!(time_zone(given).as_deref(), Ok(shown), "{given}");
        }
    }

    #[test]
    fn what_is_no_zone_is_refused() {
        for (given, detail) in [
            ("168", Some("UTC timezone offset is out of range.")),
            ("nan", Some("UTC timezone offset is out of range.")),
            ("INTERVAL '1 day'", Some("Cannot specify days in time zone interval.")),
            ("INTERVAL '1 month'", Some("Cannot specify months in time zone interval.")),
            ("Mars/Olympus", None),
            ("pdt", None),
            ("", None),
        ] {
            let error = time_zone(given).unwrap_err();
            assert_eq!(error.message, format!("invalid value for parameter \"TimeZone\": \"{given}\""));
            assert_eq!(error.detail.as_deref(), detail, "{given}");
        }
    }
}
