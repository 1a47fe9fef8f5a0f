//! Dates and times as people write them.

use crate::names::is_among;
use crate::number::simplified;
use types::TimeZone;
use types::calendar::{civil_from_days, days_from_civil, days_in_month};

pub const SECOND_US: i64 = 1_000_000;
pub const DAY_US: i64 = 86_400 * SECOND_US;

/// Which part of a date in numbers comes first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Order {
    Ymd,
    Dmy,
    Mdy,
}

pub const ORDERS: [Order; 3] = [Order::Ymd, Order::Dmy, Order::Mdy];

#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Moment {
    /// What the clock showed, counted from 1970.
    pub local_us: i64,
    pub has_time: bool,
    pub offset: Offset,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Offset {
    Missing,
    /// East of Greenwich.
    Seconds(i32),
    /// A zone is named, but that does not settle the offset. `IST` is used in India, Ireland and Israel.
    Unclear,
}

/// In English, German, French, Spanish, Italian, Dutch and Portuguese. Three letters or more of a name are enough.
const MONTHS: [&str; 12] = [
    "january januari jänner janvier enero gennaio janeiro",
    "february februari février febrero febbraio fevereiro",
    "march märz mrz mars marzo maart mrt março",
    "april avril abril aprile",
    "mayo maio maggio mei",
    "june junio juin giugno junho",
    "july julio juillet luglio julho",
    "augustus août agosto",
    "september septembre septiembre settembre setembro",
    "october oktober octobre octubre ottobre outubro",
    "november novembre noviembre novembro",
    "december dezember décembre diciembre dicembre dezembro",
];
/// What follows a clock of twelve hours, in English, German and Czech.
const BEFORE_NOON: [&str; 6] = ["am", "a.m.", "a. m.", "a", "vorm.", "dop."];
const AFTER_NOON: [&str; 6] = ["pm", "p.m.", "p. m.", "p", "nachm.", "odp."];
const FILLERS: &str = "mon tue tues wed thu thur thurs fri sat sun monday tuesday wednesday thursday friday saturday sunday \
    mo di mi do fr sa so montag dienstag mittwoch donnerstag freitag samstag sonntag at @ of um de du";

impl Moment {
    pub fn date_text(&self) -> String {
        let (year, month, day) = civil_from_days(self.local_us.div_euclid(DAY_US));
        format!("{year:04}-{month:02}-{day:02}")
    }

    /// As SQL reads it. A column without a time zone keeps the local time.
    pub fn text(&self, offset_seconds: i32) -> String {
        let (seconds, micros) = (self.local_us.rem_euclid(DAY_US) / SECOND_US, self.local_us.rem_euclid(SECOND_US));
        let fraction = format!(".{micros:06}");
        let fraction = fraction.trim_end_matches('0').trim_end_matches('.');
        let (date, offset) = (self.date_text(), offset_text(offset_seconds));
        format!("{date} {:02}:{:02}:{:02}{fraction}{offset}", seconds / 3600, seconds / 60 % 60, seconds % 60)
    }
}

pub fn offset_text(seconds: i32) -> String {
    let (sign, size) = (if seconds < 0 { '-' } else { '+' }, seconds.abs());
    format!("{sign}{:02}:{:02}:{:02}", size / 3600, size / 60 % 60, size % 60).trim_end_matches(":00").to_owned()
}

pub fn in_any_order(text: &str) -> Option<Moment> {
    ORDERS.iter().find_map(|order| parse(text, *order))
}

/// `None` for what is no date, or none in this order. A year of four digits may always come first.
/// Of an interval it gives the start.
pub fn parse(text: &str, order: Order) -> Option<Moment> {
    // Most texts are none, and are asked for each order.
    if !(6..=96).contains(&text.len()) || !text.contains(char::is_numeric) || text.parse::<f64>().is_ok() {
        return None;
    }
    // .NET writes milliseconds since 1970 as `/Date(1773482400000+0100)/`. They are in UTC, whatever the offset is.
    if let Some(inner) = text.strip_prefix("/Date(").and_then(|rest| rest.strip_suffix(")/")) {
        let millis =
            inner[..inner.rfind(['+', '-']).filter(|at| *at > 0).unwrap_or(inner.len())].parse::<i64>().ok()?;
        return (millis.unsigned_abs() < 1 << 45).then(|| Moment {
            local_us: millis * 1000,
            has_time: true,
            offset: Offset::Seconds(0),
        });
    }
    let inner = [('[', ']'), ('\'', '\'')]
        .into_iter()
        .find_map(|(open, close)| Some(text.strip_prefix(open)?.trim_end_matches(close)));
    let mut text = simplified(inner.unwrap_or(text));
    if !text.is_ascii() {
        text = text.replace(['年', '月'], "-").replace('日', " ");
    }
    point(&text, order).or_else(|| point(period(&text)?.0, order)).or_else(|| {
        let (start, end) =
            [" - ", " to ", " bis ", " au ", " as of ", "/"].iter().find_map(|mark| text.split_once(mark))?;
        let start = point(start, order)?;
        let end_offset = point(end, order).map(|end| end.offset).or_else(|| clock(end, 0).map(|end| end.offset))?;
        Some(match (start.offset, end_offset) {
            (Offset::Missing, Offset::Missing | Offset::Seconds(0)) => Moment { offset: end_offset, ..start },
            (Offset::Missing, _) => Moment { offset: Offset::Unclear, ..start },
            _ => start,
        })
    })
}

fn point(text: &str, order: Order) -> Option<Moment> {
    let text = match text.split_once([' ', ',', '.']) {
        Some((weekday, rest))
            if weekday.starts_with(char::is_alphabetic) && is_among(&weekday.to_lowercase(), FILLERS) =>
        {
            rest.trim_start_matches([' ', ','])
        }
        _ => text,
    };
    let (day_us, rest) = date_in_numbers(text, order).or_else(|| date_with_name(text))?;
    let time = rest.trim_start_matches(['T', 't', ' ', ',', ';', '_', ':', '-', '.']);
    if time.is_empty() {
        return Some(Moment { local_us: day_us, has_time: false, offset: Offset::Missing });
    }
    // `04:00-05:00` has an offset in ISO's form, and is otherwise an interval.
    if !rest.starts_with('T')
        && let Some(start) = start_of_interval(time)
    {
        return clock(start, day_us);
    }
    // `2026-01-15-0930` is rather the number of an invoice.
    clock(time, day_us).filter(|_| {
        time.contains([':', '-'])
            || time.matches('.').count() > 1 && rest.starts_with('-')
            || !rest.starts_with(['-', '.', ',', ';'])
    })
}

/// Of two clocks that are at most an hour apart, as in `10:00-10:15`.
pub fn start_of_interval(text: &str) -> Option<&str> {
    let (start, end) = text.split_once('-').map(|(start, end)| (start.trim(), end.trim()))?;
    let read = |text: &str| (text.len() <= 5 && text.contains(':')).then(|| clock(text, 0)).flatten();
    ((read(end)?.local_us - read(start)?.local_us).rem_euclid(DAY_US) <= DAY_US / 24).then_some(start)
}

/// Splits a text such as `2024-01-05 08:00-12:00` into its start and its two clocks. The second may also be an offset.
pub fn period(text: &str) -> Option<(&str, i64, i64)> {
    let (start, end) = text.rsplit_once(['-', '–'])?;
    let read = |text: &str| (text.len() <= 5 && text.contains(':')).then(|| clock(text, 0)).flatten();
    Some((start, read(start.rsplit_once(' ')?.1)?.local_us, read(end)?.local_us))
}

/// Splits a text such as `2024-01-05 08-09` into its start and its two hours. The second may also be a minute.
pub fn hour_period(text: &str) -> Option<(&str, u8, u8)> {
    let (start, end) = text.rsplit_once('-')?;
    Some((start, start.rsplit_once(' ')?.1.parse().ok()?, end.parse().ok()?))
}

/// The digits at the start, and the rest.
pub fn digits(text: &str) -> (&str, &str) {
    text.split_at(text.bytes().take_while(u8::is_ascii_digit).count())
}

/// The start of the day.
pub fn day_us(year: i64, month: u32, day: u32) -> Option<i64> {
    let exists =
        (1..=9999).contains(&year) && (1..=12).contains(&month) && (1..=days_in_month(year, month)).contains(&day);
    exists.then(|| days_from_civil(year, month, day) * DAY_US)
}

/// `24` is 2024, `85` is 1985.
pub fn year(text: &str) -> Option<i64> {
    let year = text.parse::<i64>().ok()?;
    match text.len() {
        2 => Some(year + if year < 70 { 2000 } else { 1900 }),
        4 => Some(year),
        _ => None,
    }
}

/// With the text that follows it.
fn date_in_numbers(text: &str, order: Order) -> Option<(i64, &str)> {
    let (a, rest) = digits(text);
    if a.len() == 8 && rest.len() > 2 && ("1700".."2200").contains(&a) {
        return Some((day_us(year(&a[..4])?, a[4..6].parse().ok()?, a[6..].parse().ok()?)?, rest));
    }
    let mark = rest.chars().next().filter(|mark| ['-', '/', '.'].contains(mark))?;
    let (b, rest) = digits(rest[1..].trim_start());
    let (c, rest) = digits(rest.strip_prefix(mark)?.trim_start());
    let (years, month, day) = match order {
        _ if a.len() == 4 => (a, b, c),
        Order::Ymd if a.len() == 2 && b.len() + c.len() != 4 => return None,
        Order::Ymd => (a, b, c),
        Order::Dmy => (c, b, a),
        Order::Mdy => (c, a, b),
    };
    let start = day_us(year(years)?, month.parse().ok()?, day.parse().ok()?)?;
    (month.len() <= 2 && day.len() <= 2).then_some((start, rest))
}

pub fn month_named(word: &str) -> Option<u32> {
    let word = word.to_lowercase();
    let is_it = |names: &&str| word.len() >= 3 && word != "jui" && names.split(' ').any(|name| name.starts_with(&word));
    MONTHS.iter().position(is_it).map(|at| at as u32 + 1)
}

/// With the month's name, in any order. The year may also follow the clock.
fn date_with_name(text: &str) -> Option<(i64, &str)> {
    let clock_at = text.find(':').map_or(text.len(), |colon| {
        let start = text[..colon].trim_end_matches(|c: char| c.is_ascii_digit()).len();
        if colon - start > 2 { colon } else { start }
    });
    let (date, mut rest) = text.split_at(clock_at);
    let (mut month, mut numbers) = (None, Vec::new());
    for word in date.split([' ', ',', '-', '/', '.']).filter(|word| !word.is_empty()) {
        match digits(word) {
            ("", _) if is_among(&word.to_lowercase(), FILLERS) => {}
            ("", _) if month.is_none() => month = Some(month_named(word)?),
            (number, "" | "st" | "nd" | "rd" | "th" | "T") => numbers.push(number),
            // As in `14MAR2026`.
            (day, rest) if !day.is_empty() && month.is_none() => {
                let (name, years) = rest.split_at_checked(3)?;
                month = Some(month_named(name)?);
                numbers.extend([day, years]);
            }
            _ => return None,
        }
    }
    if numbers.len() == 1 {
        let (time, years) = rest.rsplit_once(' ').filter(|(_, years)| years.len() == 4)?;
        numbers.push(years);
        rest = time;
    }
    let [a, b] = numbers[..] else { return None };
    let (years, day) = if a.len() == 4 { (a, b) } else { (b, a) };
    Some((day_us(year(years)?, month?, day.parse().ok()?)?, rest))
}

/// The digits after the decimal mark of a second, rounded.
pub fn fraction_us(digits: &str) -> Option<i64> {
    format!("{digits:0<7.7}").parse::<i64>().ok().map(|tenths| (tenths + 5) / 10)
}

/// Since midnight. 24:00 is the end of the day.
pub fn clock_us(hour: i64, minute: i64, second: i64) -> Option<i64> {
    let exists = hour < 24 && minute < 60 && second <= 60 || (hour, minute, second) == (24, 0, 0);
    exists.then_some(((hour * 60 + minute) * 60 + second) * SECOND_US)
}

/// Microseconds since midnight, of a clock that is written with a colon.
pub fn time_of_day(text: &str) -> Option<i64> {
    clock(text, 0).filter(|_| text.contains(':')).map(|time| time.local_us)
}

/// A time of the day that starts at `day_us`, with its zone if it has one.
pub fn clock(text: &str, day_us: i64) -> Option<Moment> {
    let (first, mut rest) = digits(text);
    let mut parts = match first.len() {
        1 | 2 => vec![first],
        4 => vec![&first[..2], &first[2..]],
        6 => vec![&first[..2], &first[2..4], &first[4..]],
        _ => return None,
    };
    if let Some(mark) = rest.chars().next().filter(|mark| parts.len() == 1 && [':', '-', '.', 'h', '_'].contains(mark))
    {
        while parts.len() < 3
            && let Some((part, later)) = rest.strip_prefix(mark).map(digits)
        {
            if part.len() != 2 && (part.len(), mark) != (1, ':') {
                return None;
            }
            parts.push(part);
            rest = later;
        }
    }
    let mut micros = 0;
    if parts.len() == 3
        && let Some((fraction, later)) = rest.strip_prefix(['.', ',']).map(digits)
    {
        (micros, rest) = (fraction_us(fraction)?, later);
    } else if parts.len() == 3
        && let Some((millis, later)) = rest.strip_prefix(':').map(digits).filter(|(millis, _)| !millis.is_empty())
    {
        (micros, rest) = (fraction_us(&format!("{millis:0>3}"))?, later);
    }
    let number = |at: usize| parts.get(at).and_then(|part| part.parse::<i64>().ok()).unwrap_or(0);
    let (mut hour, mut rest) = (number(0), rest.trim());
    let is_word = |word: &&str| {
        rest.split_at_checked(word.len())
            .is_some_and(|(start, later)| start.eq_ignore_ascii_case(word) && !later.starts_with(char::is_alphabetic))
    };
    if let Some(word) = BEFORE_NOON.into_iter().chain(AFTER_NOON).chain(["uhr"]).find(is_word) {
        rest = rest[word.len()..].trim();
        match hour {
            12 if BEFORE_NOON.contains(&word) => hour = 0,
            13.. if BEFORE_NOON.contains(&word) => return None,
            ..12 if AFTER_NOON.contains(&word) => hour += 12,
            _ => {}
        }
    }
    let local_us = day_us + clock_us(hour, number(1), number(2))? + micros;
    Some(Moment { local_us, has_time: true, offset: offset(rest, local_us)? })
}

/// What follows a clock. After an offset there may be the name of its zone.
pub fn offset(text: &str, local_us: i64) -> Option<Offset> {
    let text = text.trim_matches(['(', ')', '[', ']', ' ']);
    if text.is_empty() {
        return Some(Offset::Missing);
    }
    let before_name = text.split_once([' ', '[']).filter(|(_, name)| !name.contains(char::is_numeric));
    if let Some(seconds) = offset_seconds(before_name.map_or(text, |(offset, _)| offset)) {
        return Some(Offset::Seconds(seconds));
    }
    // In `CEST+0200`, the offset is that of the abbreviation.
    let after_name = text.trim_start_matches(|c: char| c.is_ascii_uppercase());
    if let Some(seconds) = offset_seconds(after_name).filter(|_| after_name.len() >= 5) {
        return Some(Offset::Seconds(seconds));
    }
    let zone = match text {
        "IST" | "CST" | "AST" | "ET" | "CT" | "MT" | "PT" | "CET/CEST" => return Some(Offset::Unclear),
        _ if text.bytes().all(|byte| byte.is_ascii_uppercase()) => TimeZone::abbreviation(text)?,
        _ if text.contains('/') && !text.contains(':') => TimeZone::find(text)?,
        _ => return None,
    };
    let is_near_change = zone.offset_at_local(local_us - DAY_US / 24) != zone.offset_at_local(local_us);
    let is_repeated = is_near_change && zone.offset_at_local(local_us - DAY_US) > zone.offset_at_local(local_us);
    Some(if is_repeated { Offset::Unclear } else { Offset::Seconds(zone.offset_at_local(local_us)) })
}

/// `Z`, `UTC`, `+01`, `-0530` or `GMT+2`. Plus is east of Greenwich.
pub fn offset_seconds(text: &str) -> Option<i32> {
    if ["z", "utc", "utcz", "gmt"].iter().any(|name| text.eq_ignore_ascii_case(name)) {
        return Some(0);
    }
    let text = text.strip_prefix("UTC").or(text.strip_prefix("GMT")).unwrap_or(text).trim_start();
    let (hours, minutes) = match digits(text.strip_prefix(['+', '-'])?) {
        (all, "") if all.len() == 4 => all.split_at(2),
        (hours, "") if hours.len() <= 2 => (hours, "0"),
        (hours, rest) => (hours, rest.strip_prefix(':')?),
    };
    let (hours, minutes) = (i32::from(hours.parse::<u8>().ok()?), i32::from(minutes.parse::<u8>().ok()?));
    (hours <= 15 && minutes < 60).then_some((hours * 60 + minutes) * if text.starts_with('-') { -60 } else { 60 })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_read_as_they_were_meant() {
        use Order::{Dmy, Mdy, Ymd};
        let cases = [
            ("2026-03-14T13:30:00.25Z", Ymd, "2026-03-14 13:30:00.25+00"),
            ("2026/03/14 13:30", Ymd, "2026-03-14 13:30:00+00"),
            ("2026-03-14 13:30:00+0530", Ymd, "2026-03-14 13:30:00+05:30"),
            ("2026-03-14T04:00-05:00", Ymd, "2026-03-14 04:00:00-05"),
            ("14.03.2026 04:00-05:00", Dmy, "2026-03-14 04:00:00+00"),
            ("2026-07-14 13:30 CEST", Ymd, "2026-07-14 13:30:00+02"),
            ("2026-03-14 09-30", Ymd, "2026-03-14 09:30:00+00"),
            ("20260314:0010", Ymd, "2026-03-14 00:10:00+00"),
            ("2026-03-14T10:00+01:00/2026-03-14T11:00+01:00", Ymd, "2026-03-14 10:00:00+01"),
            ("2026-3-4 24:00", Ymd, "2026-03-05 00:00:00+00"),
            ("14.03.2026, 13:30:05,5", Dmy, "2026-03-14 13:30:05.5+00"),
            ("14.3.26", Dmy, "2026-03-14 00:00:00+00"),
            ("3/14/2026 1:30 PM", Mdy, "2026-03-14 13:30:00+00"),
            ("3/14/2026 12:05:00 am", Mdy, "2026-03-14 00:05:00+00"),
            ("Sat Mar 14 13:30:00 EDT 2026", Dmy, "2026-03-14 13:30:00-04"),
            ("Sat, March 14th, 2026", Ymd, "2026-03-14 00:00:00+00"),
            ("14. Okt. 2026", Dmy, "2026-10-14 00:00:00+00"),
            ("14-Mar-26", Mdy, "2026-03-14 00:00:00+00"),
        ];
        for (text, order, wanted) in cases {
            let moment = parse(text, order).expect(text);
            assert_eq!(moment.text(if let Offset::Seconds(seconds) = moment.offset { seconds } else { 0 }), wanted);
        }
        for text in
            ["31.04.2026", "12.5", "10.10.10.10", "2026-03-14 25:00", "13:30", "room 5", "may 5", "2026-03-14-0930"]
        {
            assert_eq!(in_any_order(text), None, "{text}");
        }
    }
}
