//! Dates and times as people write them, as the ISO text that SQL reads.

use super::number::simplified;
use types::calendar::days_in_month;

/// Which part of a date in numbers comes first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Order {
    Ymd,
    Dmy,
    Mdy,
}

pub const ORDERS: [Order; 3] = [Order::Ymd, Order::Dmy, Order::Mdy];

#[derive(Debug, Clone, PartialEq)]
pub struct Moment {
    pub text: String,
    pub has_time: bool,
    pub has_offset: bool,
    /// Grows with time, between moments of the same kind.
    pub rank: i64,
}

const MONTHS: [&str; 12] = [
    "january",
    "february",
    "march",
    "april",
    "may",
    "june",
    "july",
    "august",
    "september",
    "october",
    "november",
    "december",
];
const WEEKDAYS: [&str; 7] = ["mon", "tue", "wed", "thu", "fri", "sat", "sun"];

/// `None` for what is no date, or none in this order.
pub fn parse(text: &str, order: Order) -> Option<Moment> {
    let first = text.bytes().next()?;
    // Most texts are none, and are asked for each order.
    if text.len() > 64 || !text.bytes().any(|b| b.is_ascii_digit() || b >= 0x80) || first == b'-' {
        return None;
    }
    let text = simplified(text);
    let (date, time) = match text.find(':') {
        None => (text.as_str(), None),
        Some(colon) => {
            let start = text[..colon].rfind(|c: char| !c.is_ascii_digit()).map_or(0, |before| before + 1);
            (text[..start].trim_end_matches(['T', 't', ' ', ',']), Some(&text[start..]))
        }
    };
    let (year, month, day) = parsed_date(date.trim(), order)?;
    let is_day = |day: i32| (1..=days_in_month(year.into(), month as u32) as i32).contains(&day);
    if !(1..=9999).contains(&year) || !(1..=12).contains(&month) || !is_day(day) {
        return None;
    }
    let rank = i64::from((year * 12 + month) * 31 + day) * 86_400;
    let date = format!("{year:04}-{month:02}-{day:02}");
    let Some(time) = time else { return Some(Moment { text: date, has_time: false, has_offset: false, rank }) };
    let (seconds, time, offset) = parsed_time(time)?;
    let has_offset = !offset.is_empty();
    Some(Moment { text: format!("{date} {time}{offset}"), has_time: true, has_offset, rank: rank + seconds })
}

/// Year, month and day.
fn parsed_date(text: &str, order: Order) -> Option<(i32, i32, i32)> {
    if text.contains(|c: char| c.is_alphabetic()) {
        return named_date(text);
    }
    let mark = text.chars().find(|c| !c.is_ascii_digit())?;
    let parts = text.trim_end_matches('.').split(mark).collect::<Vec<_>>();
    let [a, b, c] = parts[..] else { return None };
    let is_number = |part: &str| !part.is_empty() && part.len() <= 4 && part.bytes().all(|b| b.is_ascii_digit());
    if !['-', '/', '.'].contains(&mark) || ![a, b, c].into_iter().all(is_number) || b.len() > 2 {
        return None;
    }
    let number = |part: &str| part.parse::<i32>().ok();
    match order {
        Order::Ymd => (a.len() == 4 && c.len() <= 2).then_some((number(a)?, number(b)?, number(c)?)),
        // Nobody writes a month first and points.
        Order::Mdy if mark == '.' => None,
        _ if a.len() > 2 || ![2, 4].contains(&c.len()) => None,
        Order::Dmy => Some((year(c)?, number(b)?, number(a)?)),
        Order::Mdy => Some((year(c)?, number(a)?, number(b)?)),
    }
}

/// `24` is 2024, `85` is 1985.
fn year(text: &str) -> Option<i32> {
    let year = text.parse::<i32>().ok()?;
    Some(match text.len() {
        2 if year < 70 => 2000 + year,
        2 => 1900 + year,
        _ => year,
    })
}

/// With the month's name, in any order.
fn named_date(text: &str) -> Option<(i32, i32, i32)> {
    let (mut month, mut numbers) = (None, Vec::new());
    let words = text.split([' ', ',', '-', '/', '.']).filter(|word| !word.is_empty());
    for word in words {
        let word = word.to_lowercase();
        if word.starts_with(|c: char| c.is_ascii_digit()) {
            let number = ["st", "nd", "rd", "th"].iter().find_map(|end| word.strip_suffix(end)).unwrap_or(&word);
            number.parse::<i32>().ok()?;
            numbers.push(number.to_owned());
            continue;
        }
        let is_weekday = WEEKDAYS.iter().any(|day| word.starts_with(day)) && (word.len() == 3 || word.ends_with("day"));
        let found = MONTHS.iter().position(|name| word.len() >= 3 && name.starts_with(&word));
        match found {
            Some(found) if month.is_none() => month = Some(found as i32 + 1),
            _ if is_weekday => {}
            _ => return None,
        }
    }
    let [a, b] = &numbers[..] else { return None };
    let (years, day) = if a.len() == 4 { (a, b) } else { (b, a) };
    Some((year(years)?, month?, day.parse().ok()?))
}

/// The seconds of the day, the time as SQL reads it, and its offset.
fn parsed_time(text: &str) -> Option<(i64, String, String)> {
    let end = text.find(|c: char| !(c.is_ascii_digit() || c == ':' || c == '.' || c == ',')).unwrap_or(text.len());
    let (clock, rest) = (text[..end].trim_end_matches([',', '.']), text[end..].trim());
    let (whole, fraction) = clock.split_once(['.', ',']).unwrap_or((clock, ""));
    let parts = whole.split(':').map(|part| part.parse::<i64>().ok().filter(|_| part.len() <= 2));
    let parts = parts.collect::<Option<Vec<_>>>()?;
    let (mut hour, minute, second) = match parts[..] {
        [hour, minute] if fraction.is_empty() => (hour, minute, 0),
        [hour, minute, second] => (hour, minute, second),
        _ => return None,
    };
    let lower = rest.to_lowercase();
    let half = ["am", "a.m.", "pm", "p.m."].into_iter().find(|half| lower.starts_with(half));
    let offset = rest[half.map_or(0, str::len)..].trim();
    if let Some(half) = half {
        if !(1..=12).contains(&hour) {
            return None;
        }
        hour = hour % 12 + if half.starts_with('p') { 12 } else { 0 };
    }
    if hour > 24 || minute > 59 || second > 60 || (hour == 24 && minute + second > 0) {
        return None;
    }
    let fraction = if fraction.is_empty() { String::new() } else { format!(".{fraction}") };
    let time = format!("{hour:02}:{minute:02}:{second:02}{fraction}");
    Some((hour * 3600 + minute * 60 + second, time, parsed_offset(offset)?))
}

fn parsed_offset(text: &str) -> Option<String> {
    if text.is_empty() {
        return Some(String::new());
    }
    let text = text.strip_prefix("UTC").or(text.strip_prefix("GMT")).unwrap_or(text);
    if text.is_empty() || text.eq_ignore_ascii_case("z") {
        return Some("+00".to_owned());
    }
    let (sign, digits) = text.split_at_checked(1)?;
    let digits = digits.replace(':', "");
    let is_offset = ["+", "-"].contains(&sign) && [2, 4].contains(&digits.len());
    let number = digits.parse::<u32>().ok().filter(|_| is_offset)?;
    let (hours, minutes) = if digits.len() == 2 { (number, 0) } else { (number / 100, number % 100) };
    (hours <= 15 && minutes < 60).then(|| format!("{sign}{hours:02}:{minutes:02}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_read_as_they_were_meant() {
        use Order::{Dmy, Mdy, Ymd};
        let cases = [
            ("2026-03-14 13:30:00", Ymd, Some("2026-03-14 13:30:00")),
            ("2026-03-14T13:30:00.25Z", Ymd, Some("2026-03-14 13:30:00.25+00")),
            ("2026/03/14 13:30", Ymd, Some("2026-03-14 13:30:00")),
            ("2026-03-14 13:30:00+0530", Ymd, Some("2026-03-14 13:30:00+05:30")),
            ("2026-3-4", Ymd, Some("2026-03-04")),
            ("14/03/2026 13:30", Dmy, Some("2026-03-14 13:30:00")),
            ("14.03.2026, 13:30:05,5", Dmy, Some("2026-03-14 13:30:05.5")),
            ("14.3.26", Dmy, Some("2026-03-14")),
            ("3/14/2026 1:30 PM", Mdy, Some("2026-03-14 13:30:00")),
            ("3/14/2026 12:05:00 am", Mdy, Some("2026-03-14 00:05:00")),
            ("14 Mar 2026 13:30", Dmy, Some("2026-03-14 13:30:00")),
            ("Sat, March 14th, 2026", Ymd, Some("2026-03-14")),
            ("14 Sept. 2026", Dmy, Some("2026-09-14")),
            ("14-Mar-26", Mdy, Some("2026-03-14")),
            ("3/14/2026", Dmy, None),
            ("31.04.2026", Dmy, None),
            ("12.5", Dmy, None),
            ("1.2.3.4", Dmy, None),
            ("2026-03-14 25:00", Ymd, None),
            ("13:30", Ymd, None),
            ("room 5", Ymd, None),
            ("may 5", Ymd, None),
            ("-5", Ymd, None),
        ];
        for (text, order, wanted) in cases {
            assert_eq!(parse(text, order).map(|moment| moment.text).as_deref(), wanted, "{text:?} {order:?}");
        }
    }
}
