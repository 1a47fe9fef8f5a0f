//! Times that are spread over several columns: a date and a clock, or a year, a month, a day and so on.

use super::century;
use super::detection::LIKELY_DAYS;
use super::form::{Form, by_pattern};
use super::moment::{self, DAY_US, Offset};
use super::zone::ABBREVIATIONS;
use crate::names::{
    HOURS, Timeliness, are_date_and_clock, has_word, is_among, is_bookkeeping, is_counter, is_made_up,
    is_only_about_time, timeliness,
};
use crate::options::ReadOptions;
use crate::record::Record;
use anyhow::bail;
use std::collections::BTreeSet;

const YEARS: &str = "year yr yy yyyy jahr année annee año ano anno jaar vuosi rok";
const MONTHS: &str = "month mo mon mm m monat mois mes mese maand kk";
const DAYS: &str = "day dy dd d tag jour día dia giorno dag pv";
const DAYS_OF_YEAR: &str = "doy day_of_year dayofyear jday yday";
const MINUTES: &str = "minute min mn mi mm mm_2 minuto";

/// What a column adds to the text of a time.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Part {
    /// The field after this mark.
    After(&'static str),
    /// The field without the midnight that a spreadsheet adds to a date.
    Date,
    /// A date as the number that a spreadsheet stores.
    Serial,
    /// A clock as a fraction of the day.
    Fraction,
    Year,
    /// Of a year that has no days.
    LastMonth,
    DayOfYear,
    /// A clock without marks, which may have lost the zeros before it.
    Digits(usize),
}

/// The time takes the place of its first part.
#[derive(Debug, Clone)]
pub struct Combination {
    pub name: String,
    parts: Vec<(usize, Part)>,
}

impl Combination {
    pub fn place(&self) -> usize {
        self.parts[0].0
    }

    pub fn places(&self) -> impl Iterator<Item = usize> {
        self.parts.iter().map(|(at, _)| *at)
    }

    /// Gives a year of two digits its century.
    ///
    /// # Errors
    /// If that is in doubt.
    pub fn complete_year(&self, row: &mut Record, first_year: Option<i64>) -> anyhow::Result<()> {
        let Some(&(at, _)) = self.parts.iter().find(|(_, part)| *part == Part::Year) else { return Ok(()) };
        let field = row.get(at).trim();
        if let Some(year) = moment::year(field).filter(|_| field.len() == 2) {
            century::check(year, first_year, field, row.line)?;
            row.replace(at, &century::meant(year, first_year).to_string());
        }
        Ok(())
    }

    pub fn text(&self, row: &Record) -> String {
        let mut text = String::new();
        for (at, part) in &self.parts {
            let field = row.get(*at).trim();
            text = match *part {
                _ if field.is_empty() => text,
                Part::After(":") => format!("{text}:{field:0>2}"),
                Part::After(mark) => text + mark + field,
                Part::Date => MIDNIGHTS.iter().find_map(|end| field.strip_suffix(end)).unwrap_or(field).to_owned(),
                Part::Serial => serial_date(field).unwrap_or_else(|| field.to_owned()),
                Part::Fraction => format!("{text} {}", fraction_clock(field).unwrap_or_else(|| format!("({field})"))),
                Part::Year => moment::year(field).map_or_else(|| field.to_owned(), |year| year.to_string()),
                Part::LastMonth => format!("{text}-{field}-1"),
                Part::DayOfYear => {
                    let both = format!("{text} {field}");
                    by_pattern(&both, "%Y %j").map_or(both, |day| day.date_text())
                }
                Part::Digits(width) => format!("{text} {field:0>width$}"),
            };
        }
        text.trim_start().to_owned()
    }
}

fn serial_date(field: &str) -> Option<String> {
    field.parse::<f64>().ok().filter(|days| days.fract() == 0.0 && LIKELY_DAYS.contains(days))?;
    Form::Spreadsheet.read(field).map(|day| day.date_text())
}

fn fraction_clock(field: &str) -> Option<String> {
    let time_us = Form::Spreadsheet.read(field)?.local_us.checked_sub(Form::Spreadsheet.read("0")?.local_us)?;
    let (seconds, micros) = (time_us / moment::SECOND_US, time_us % moment::SECOND_US);
    let fraction = if micros == 0 { String::new() } else { format!(".{micros:06}") };
    (0..=DAY_US)
        .contains(&time_us)
        .then(|| format!("{:02}:{:02}:{:02}{fraction}", seconds / 3600, seconds / 60 % 60, seconds % 60))
}

const MIDNIGHTS: [&str; 6] = [" 00:00:00", "T00:00:00", "T00:00:00.000", " 00:00", " 0:00", " 12:00:00 AM"];

/// `rows` are the first of the file.
///
/// # Errors
/// If the columns of `--time-column` do not make a time.
pub fn find(names: &[String], rows: &[Record], options: &ReadOptions) -> anyhow::Result<Vec<Combination>> {
    let sample = Sample { names, rows };
    let mut found = sample.detect();
    // A table that has the parts as columns of their own gets them as they are.
    found.retain(|own| {
        let is_kept = |at: usize| options.existing(&names[at]).is_some();
        let is_spoken_for = |at: usize| options.is_skipped(&names[at]) || options.given_type(&names[at]).is_some();
        !own.places().all(is_kept) && !own.places().any(is_spoken_for) && !options.wants_no_time_column()
    });
    if options.time_column.as_ref().is_some_and(|given| found.iter().any(|own| options.means(given, &own.name))) {
        return Ok(found);
    }
    let given = options.time_parts(names)?;
    found.retain(|own| own.places().all(|at| !given.contains(&at)));
    if given.len() > 1 {
        found.insert(0, sample.given(&given, options.time_format.is_some())?);
    }
    Ok(found)
}

struct Sample<'a> {
    names: &'a [String],
    rows: &'a [Record],
}

impl Sample<'_> {
    fn detect(&self) -> Vec<Combination> {
        let (places, mut found) = (0..self.names.len(), Vec::<Combination>::new());
        let is_time = |at: usize| !self.is_date(at) && self.mostly(at, |field| moment::in_any_order(field).is_some());
        let whole = places.clone().find(|at| is_time(*at) && !is_bookkeeping(&self.names[*at]));
        let dates = places.clone().filter(|at| self.is_date(*at)).collect::<Vec<_>>();
        for (number, date) in dates.iter().enumerate() {
            // `start_date, end_date, start_time, end_time` are paired in their order.
            let is_free = |at: &usize| found.iter().all(|own| own.places().all(|taken| taken != *at));
            let near = (date + 1..date + 3).chain(date.checked_sub(1).filter(|_| number == 0));
            let mut near = near.filter(|at| places.contains(at) && is_free(at) && self.belong_together(*date, *at));
            let clock = near.find_map(|at| self.clock(at)).filter(|_| whole.is_none());
            if let Some(clock) = clock {
                found.push(self.combined([vec![self.date(*date)], clock].concat()));
            }
        }
        // Spaces split `[14/Mar/2026:10:00:01 +0100]` in two.
        let is_split = |at: &usize| {
            self.mostly(*at, |field| field.starts_with('[') && !field.ends_with(']'))
                && self.mostly(at + 1, |field| field.ends_with(']'))
        };
        found.extend(
            dates
                .iter()
                .copied()
                .chain(whole)
                .find(is_split)
                .filter(|_| found.is_empty())
                .map(|at| self.combined(vec![(at, Part::After("")), (at + 1, Part::After(" "))])),
        );
        if found.is_empty() && dates.iter().all(|at| self.is_serial(*at)) && whole.is_none() {
            found.extend(self.calendar().or_else(|| self.unnamed_calendar()));
        }

        for at in 1..found.len() {
            if found[..at].iter().any(|earlier| earlier.name == found[at].name) {
                found[at].name = self.names[found[at].place()].clone();
            }
        }
        found
    }

    /// A clock that follows another date is that one's, unless the names say otherwise.
    fn belong_together(&self, date: usize, clock: usize) -> bool {
        clock != date + 2
            || !self.is_date(date + 1)
            || self.names[date].split('_').any(|word| has_word(&self.names[clock], word))
    }

    fn calendar(&self) -> Option<Combination> {
        let year = self.named(YEARS, 0).filter(|at| self.mostly(*at, |field| moment::year(field).is_some()))?;
        let mut parts = vec![(year, Part::Year)];
        let number = |list: &str, max: u32| self.named(list, 0).filter(|at| self.counts_to(*at, max));
        let month = number(MONTHS, 12).or_else(|| {
            self.named(MONTHS, 0).filter(|at| self.mostly(*at, |field| moment::month_named(field).is_some()))
        });
        match (month, number(DAYS, 31), number(DAYS_OF_YEAR, 366)) {
            (Some(month), Some(day), _) => parts.extend([(month, Part::After("-")), (day, Part::After("-"))]),
            (_, _, Some(day)) => parts.push((day, Part::DayOfYear)),
            (Some(month), ..) if year == 0 => {
                return Some(self.combined(vec![(year, Part::Year), (month, Part::LastMonth)]));
            }
            _ => return None,
        }
        let next = parts.iter().map(|(at, _)| at + 1).max()?;
        parts.extend((next..self.names.len().min(next + 2)).find_map(|at| self.clock(at)).into_iter().flatten());
        Some(self.combined(parts))
    }

    /// Without a header, the values must show it: a year, a month, a day, and as many finer parts as make the rows ascend.
    fn unnamed_calendar(&self) -> Option<Combination> {
        let is_year =
            |field: &str| field.len() == 4 && ("1700".."2101").contains(&field) && moment::year(field).is_some();
        let year = (0..self.names.len().min(3)).find(|at| is_made_up(&self.names[*at]) && self.mostly(*at, is_year))?;
        let date = |month: usize| vec![(year, Part::Year), (month, Part::After("-")), (month + 1, Part::After("-"))];
        let times = |parts: &[(usize, Part)]| {
            let own = Combination { name: String::new(), parts: parts.to_vec() };
            self.rows.iter().map(|row| Some(moment::in_any_order(&own.text(row))?.local_us)).collect::<Option<Vec<_>>>()
        };
        // The day of the year may stand before the month.
        let by_day = times(&[(year, Part::Year), (year + 1, Part::DayOfYear)]);
        let month = if by_day.is_some() && by_day == times(&date(year + 2)) { year + 2 } else { year + 1 };
        let all =
            [date(month), (month + 2..).zip([Part::Digits(2), Part::After(":"), Part::After(":")]).collect()].concat();
        let steps = |count: usize| {
            times(&all[..count]).map(|times| times.windows(2).map(|pair| pair[1] - pair[0]).collect::<Vec<_>>())
        };
        let is_regular = |steps: Vec<i64>| {
            steps.len() > 1
                && (1..=DAY_US).contains(&steps[0])
                && 10 * steps.iter().filter(|step| **step == steps[0]).count() >= 9 * steps.len()
        };
        let count = (3..=all.len().min(self.names.len() + 1 - month.min(self.names.len())))
            .find(|count| steps(*count).is_some_and(is_regular))?;
        Some(self.combined(all[..count].to_vec()))
    }

    /// Whether a column has times of day that advance in equal steps, whatever its name is. Sunrises do that too, but from date to date.
    fn ticks(&self, at: usize) -> bool {
        let is_written = self.rows.first().is_some_and(|row| {
            row.get(at).contains(':') || has_word(&self.names[at], "hh hhmm") && row.get(at).len() == 4
        });
        let clocks = self
            .rows
            .iter()
            .take(4)
            .map_while(|row| moment::clock(row.get(at), 0).filter(|_| is_written).map(|time| time.local_us))
            .collect::<Vec<_>>();
        let [a, b, c, d] = clocks[..] else { return false };
        a != b
            && b - a == c - b
            && b - a == d - c
            && (at.saturating_sub(2)..at)
                .any(|date| self.is_date(date) && self.rows[0].get(date) == self.rows[3].get(date))
    }

    fn given(&self, places: &[usize], has_format: bool) -> anyhow::Result<Combination> {
        let (mut parts, rest) = match places {
            _ if has_format => (places.iter().map(|at| (*at, Part::After(" "))).collect::<Vec<_>>(), &[][..]),
            [date, rest @ ..] if self.is_date(*date) => (vec![self.date(*date)], rest),
            [year, month, day, rest @ ..] => {
                (vec![(*year, Part::Year), (*month, Part::After("-")), (*day, Part::After("-"))], rest)
            }
            _ => bail!("--time-format must say how to read the columns of --time-column, with a space between them"),
        };
        for (number, at) in rest.iter().enumerate() {
            let part = match number {
                0 if self.is_fraction(*at) => Part::Fraction,
                0 => {
                    self.digits(*at).unwrap_or(if self.counts_to(*at, 24) { Part::Digits(2) } else { Part::After(" ") })
                }
                _ => Part::After(if self.counts_to(*at, 60) { ":" } else { " " }),
            };
            parts.push((*at, part));
        }
        Ok(self.combined(parts))
    }

    /// The parts of a clock that begins in this column. `sunrise` and `duration` are none.
    fn clock(&self, at: usize) -> Option<Vec<(usize, Part)>> {
        let name = &self.names[at];
        let is_paired = self.names[at.saturating_sub(2)..at].iter().any(|date| are_date_and_clock(date, name));
        if !is_only_about_time(name) && !is_made_up(name) && !is_paired {
            return (!is_counter(name) && self.ticks(at)).then(|| vec![(at, Part::After(" "))]);
        }
        let is_clock = |field: &str| {
            let is_number = field.replace(',', ".").parse::<f64>().is_ok();
            !is_number
                && !field.starts_with('-')
                && moment::in_any_order(&format!("2000-01-01 {field}")).is_some_and(|time| time.has_time)
        };
        if self.mostly(at, is_clock) && !self.is_date(at) {
            // Spaces also separate a clock from its `PM` and its zone.
            let is_zone = |field: &str| {
                is_among(field, "UTC GMT")
                    || is_among(field, ABBREVIATIONS)
                    || field.len() >= 5 && field[1..].starts_with('0') && moment::offset_seconds(field).is_some()
            };
            let ends = (at + 1..self.names.len()).take_while(|next| {
                self.mostly(*next, |field| {
                    is_among(field, "AM PM am pm") && !self.rows[0].get(at).ends_with(['M', 'm'])
                        || is_made_up(&self.names[*next]) && field.is_ascii() && is_zone(field)
                })
            });
            return Some([at].into_iter().chain(ends).map(|at| (at, Part::After(" "))).collect());
        }
        if at > 0
            && self.is_serial(at - 1)
            && !has_word(name, HOURS)
            && timeliness(name) > Timeliness::None
            && self.is_fraction(at)
        {
            return Some(vec![(at, Part::Fraction)]);
        }
        let is_padded = self.rows.iter().any(|row| row.get(at).len() > 1 && row.get(at).starts_with('0'));
        let is_named = has_word(name, HOURS) || has_word(name, "time zeit uhrzeit hhmm hhmmss hrmn mst pst cst est");
        if let Some(part) =
            self.digits(at).filter(|_| is_padded || (is_named || self.divides_days(at)) && self.rises(at))
        {
            return Some(vec![(at, part)]);
        }
        let is_hour = has_word(name, HOURS) || is_padded && self.divides_days(at) && self.rises(at);
        // With one row for each date, the hours are a quantity.
        let is_daily = at > 0
            && self.rows.len() > 1
            && self.is_date(at - 1)
            && self.rows.iter().map(|row| row.get(at - 1)).collect::<BTreeSet<_>>().len() == self.rows.len();
        if !is_hour || is_daily && !is_padded || !self.counts_to(at, 24) {
            return None;
        }
        let finer = (at + 1..).zip([MINUTES, "second sec ss sekunde"]);
        let finer = finer.take_while(|(at, list)| self.named(list, *at) == Some(*at) && self.counts_to(*at, 60));
        Some([(at, Part::Digits(2))].into_iter().chain(finer.map(|(at, _)| (at, Part::After(":")))).collect())
    }

    fn digits(&self, at: usize) -> Option<Part> {
        let width = self.rows.iter().map(|row| moment::digits(row.get(at)).0.len()).max()?.next_multiple_of(2);
        let is_clock =
            |field: &str| field.parse::<u32>().is_ok() && moment::clock(&format!("{field:0>width$}"), 0).is_some();
        (width > 2 && width <= 6 && self.mostly(at, is_clock)).then_some(Part::Digits(width))
    }

    /// Whether a column of fixed width changes from row to row while the date before it stays the same.
    fn divides_days(&self, at: usize) -> bool {
        let [first, second, ..] = self.rows else { return false };
        let is_fixed =
            self.rows.iter().all(|row| row.get(at).len() == first.get(at).len() && row.get(at).len().is_multiple_of(2));
        at > 0
            && is_fixed
            && self.is_date(at - 1)
            && first.get(at - 1) == second.get(at - 1)
            && first.get(at) != second.get(at)
    }

    /// Whether the numbers mostly grow from row to row, as a clock does and a duration does not.
    fn rises(&self, at: usize) -> bool {
        let number = |row: &Record| row.get(at).parse::<u32>().ok();
        self.rows.windows(2).filter(|pair| number(&pair[1]) < number(&pair[0])).count() * 4 < self.rows.len()
    }

    /// It is called as its clock is, or else `time` or `date`.
    fn combined(&self, parts: Vec<(usize, Part)>) -> Combination {
        let clock = parts.iter().rfind(|(_, part)| matches!(part, Part::After(" ") | Part::Digits(_) | Part::Fraction));
        let mut name = match clock.map(|(at, _)| &self.names[*at]) {
            Some(name) if parts.len() == 2 && !is_made_up(name) && !has_word(name, HOURS) => name.clone(),
            Some(_) => "time".to_owned(),
            None => "date".to_owned(),
        };
        let is_other = |at: usize| parts.iter().all(|(own, _)| *own != at);
        if self.names.iter().position(|other| *other == name).is_some_and(is_other) {
            name.clone_from(&self.names[parts[0].0]);
        }
        Combination { name, parts }
    }

    fn named(&self, list: &str, from: usize) -> Option<usize> {
        (from..self.names.len()).find(|at| is_among(&self.names[*at], list))
    }

    fn is_date(&self, at: usize) -> bool {
        let is_midnight = |field: &str| match moment::in_any_order(field) {
            Some(time) => time.local_us % DAY_US == 0 && time.offset == Offset::Missing,
            None => field.len() == 8 && ("1700".."2101").contains(&field) && by_pattern(field, "%Y%m%d").is_some(),
        };
        self.mostly(at, is_midnight) || self.is_serial(at)
    }

    fn is_serial(&self, at: usize) -> bool {
        self.mostly(at, |field| serial_date(field).is_some()) && timeliness(&self.names[at]) == Timeliness::Certain
    }

    fn is_fraction(&self, at: usize) -> bool {
        self.mostly(at, |field| fraction_clock(field).is_some())
            && self.rows.iter().any(|row| row.get(at).contains(['.', ',']))
    }

    fn date(&self, at: usize) -> (usize, Part) {
        (at, if self.is_serial(at) { Part::Serial } else { Part::Date })
    }

    fn counts_to(&self, at: usize, max: u32) -> bool {
        self.mostly(at, |field| field.parse::<u32>().is_ok_and(|number| number <= max))
    }

    /// A few wrong values are reported with their lines later.
    fn mostly(&self, at: usize, fits: impl Fn(&str) -> bool) -> bool {
        let mut others =
            self.rows.iter().map(|row| row.get(at).trim()).filter(|field| field.is_empty() || !fits(field));
        !self.rows.is_empty() && others.nth(self.rows.len() / 4).is_none()
    }
}
