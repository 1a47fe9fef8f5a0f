//! Decides whether a column holds times, and in which form. Where two readings are likely, it stops and names the flag.

use super::form::{Form, UNIX_UNITS, by_pattern};
use super::moment::{self, DAY_US, Moment, ORDERS, Offset, Order};
use crate::names::{Timeliness, has_word, is_counter, is_made_up, timeliness};
use anyhow::bail;
use std::ops::Range;

/// Times that could be numbers or codes, by their length.
const PATTERNS: [(usize, &str); 6] =
    [(7, "%Y-%m"), (8, "%Y%m%d"), (10, "%Y%m%d%H"), (12, "%Y%m%d%H%M"), (13, "%Y%m%d%H:%M"), (14, "%Y%m%d%H%M%S")];
/// Months and quarters. A space in a pattern may be missing in the value.
const PERIOD_PATTERNS: [&str; 13] = [
    "%Y/%m",
    "%m/%Y",
    "%m-%Y",
    "%Y M%m",
    "%Y-M%m",
    "%Y %b",
    "%Y-%b",
    "%b %Y",
    "%b-%Y",
    "%Y Q%q",
    "%Y-Q%q",
    "Q%q %Y",
    "%Y年%m月",
];
/// 2008 to 2036: counts in this range that ascend in the first column are times, whatever their name is.
const RECENT_SECONDS: Range<f64> = 1_200_000_000.0..2_100_000_000.0;
/// On its own, `04:00-05:00` is an interval. Among other values with offsets, it has one too.
const WITH_OFFSET: &str = "%Y-%m-%d %H:%M%z";
/// 1990 to 2040, and 1973 to 2100, in seconds since 1970.
const LIKELY_SECONDS: Range<f64> = 631_152_000.0..2_208_988_800.0;
const POSSIBLE_SECONDS: Range<f64> = 100_000_000.0..4_102_444_800.0;
/// 1970 to 2040, and to 2100, as days of a spreadsheet.
pub(super) const LIKELY_DAYS: Range<f64> = 25569.0..51136.0;
const POSSIBLE_DAYS: Range<f64> = 25569.0..73051.0;
/// So many different counts of seconds do not all look like a date and an hour by chance.
const CONVINCING_STEPS: u64 = 30;

/// Whether a reading is to be preferred among all that are left.
type Preference<'a> = dyn Fn(Order, &Reading, &[(Order, Reading)]) -> bool + 'a;

/// The values of a column in one reading.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
struct Reading {
    valid: u64,
    has_time: bool,
    last_us: i64,
    rises: u64,
    falls: u64,
    /// Some step from a row to the next is shorter than a day.
    has_short_step: bool,
    /// The sum of all steps.
    travel_us: u64,
}

#[derive(Debug, Clone, Default)]
pub struct TimeProfile {
    count: u64,
    pub first: String,
    written: [Reading; 3],
    patterned: Reading,
    /// The one of `PERIOD_PATTERNS` that fits all values.
    period_pattern: Option<&'static str>,
    /// The most digits after a third colon.
    colon_digits_max: usize,
    /// The values as whole numbers.
    counted: Reading,
    /// The values that fit a pattern with a year of two digits.
    short_count: u64,
    /// The values that fit `WITH_OFFSET`, and how many of them could be intervals.
    offset_count: u64,
    interval_count: u64,
    periods: Periods,
}

/// The values that end as `08:00-11:00` does, which is a period or a clock with an offset.
#[derive(Debug, Clone, Default)]
struct Periods {
    count: u64,
    /// Some would last more than an hour.
    has_long: bool,
    /// Some would end on the next day.
    has_overnight: bool,
    /// Some end is not the offset of any inhabited place.
    is_certain: bool,
    first_end_us: Option<i64>,
    /// The ends differ by more than summer time explains.
    has_varied_ends: bool,
    /// The values that end as `08-09` does, and the last hour of the previous one.
    hours_count: u64,
    last_hour: u8,
    /// One of those begins where the previous one ends, which hours and minutes do not.
    has_adjacent_hours: bool,
}

impl Periods {
    fn note(&mut self, field: &str) {
        const HOUR_US: i64 = DAY_US / 24;
        if let Some((_, start, end)) = moment::hour_period(field)
            .filter(|(_, start, end)| (*start..=25).contains(end) || *end == 0 && *start >= 12)
        {
            self.hours_count += 1;
            self.has_adjacent_hours |= start > 0 && start < end && start == self.last_hour;
            self.last_hour = end;
        }
        let Some((_, start_us, end_us)) = moment::period(field) else { return };
        self.count += 1;
        self.has_long |= (end_us - start_us).rem_euclid(DAY_US) > HOUR_US;
        self.has_overnight |= end_us <= start_us;
        self.is_certain |= end_us >= 12 * HOUR_US || end_us % (HOUR_US / 2) != 0;
        self.has_varied_ends |= (end_us - *self.first_end_us.get_or_insert(end_us)).abs() > HOUR_US;
    }
}

/// What the rest of the file and the flags say about a column.
#[derive(Clone, Copy)]
pub struct Surroundings<'a> {
    pub name: &'a str,
    /// All lines of its header.
    pub header: &'a str,
    pub given_order: Option<Order>,
    /// That of another column, which leaves no doubt.
    pub usual_order: Option<Order>,
    pub has_other_times: bool,
    pub is_first: bool,
    pub is_in_table: bool,
    /// A flag or the table says that it holds times.
    pub is_declared: bool,
}

impl Reading {
    fn note(&mut self, moment: Option<Moment>) -> bool {
        let Some(Moment { local_us, has_time, .. }) = moment else { return false };
        let step_us = if self.valid == 0 { 0 } else { local_us - self.last_us };
        self.rises += u64::from(step_us > 0);
        self.falls += u64::from(step_us < 0);
        self.has_short_step |= (1..DAY_US).contains(&step_us.abs());
        self.travel_us = self.travel_us.saturating_add(step_us.unsigned_abs());
        self.has_time |= has_time;
        (self.valid, self.last_us) = (self.valid + 1, local_us);
        true
    }

    fn is_sorted(&self) -> bool {
        self.rises == 0 || self.falls == 0
    }
}

impl TimeProfile {
    /// Returns whether the value is a time that is written out.
    pub fn note(&mut self, field: &str) -> bool {
        if self.count == 0 {
            self.first = field.chars().take(100).collect();
            self.period_pattern = PERIOD_PATTERNS.into_iter().find(|pattern| by_pattern(field, pattern).is_some());
        }
        self.period_pattern = self.period_pattern.filter(|pattern| by_pattern(field, pattern).is_some());
        if let Some(clock) = field
            .rsplit([' ', 'T', '-'])
            .next()
            .filter(|clock| clock.len() < field.len() && moment::digits(clock).0.len() <= 2 && !clock.contains('+'))
        {
            self.colon_digits_max = self.colon_digits_max.max(clock.split(':').nth(3).map_or(0, str::len));
        }
        if self.patterned.valid == self.count && field.len() == self.first.len() && ("1700".."2101").contains(&field) {
            let moment = self.pattern().and_then(|pattern| by_pattern(field, pattern));
            self.patterned.note(moment);
        }
        if self.short_count == self.count && field.len() == self.first.len() {
            self.short_count +=
                u64::from(self.short_pattern().is_some_and(|pattern| by_pattern(field, pattern).is_some()));
        }
        if self.offset_count == self.count
            && by_pattern(field, WITH_OFFSET).is_some_and(|time| time.offset != Offset::Missing)
        {
            self.offset_count += 1;
            self.interval_count += u64::from(field.split(' ').nth(1).and_then(moment::start_of_interval).is_some());
        }
        self.periods.note(field);
        let whole = moment::digits(field).0.parse::<i64>().ok().filter(|whole| *whole > 0);
        self.counted.note(whole.map(|local_us| Moment { local_us, has_time: true, offset: Offset::Missing }));
        self.count += 1;
        let mut is_time = false;
        let in_all_orders = (moment::digits(field).0.len() >= 4).then(|| moment::parse(field, Order::Ymd));
        for (reading, order) in self.written.iter_mut().zip(ORDERS) {
            is_time |= reading.note(in_all_orders.unwrap_or_else(|| moment::parse(field, order)));
        }
        is_time
    }

    fn pattern(&self) -> Option<&'static str> {
        PATTERNS.iter().find(|(length, _)| *length == self.first.len()).map(|(_, pattern)| *pattern)
    }

    fn short_pattern(&self) -> Option<&'static str> {
        [6, 10, 12].contains(&self.first.len()).then(|| &"%y%m%d%H%M%S"[..self.first.len()])
    }

    /// How many values are times that are written out, in the order that fits most.
    pub fn written_count(&self) -> u64 {
        self.written.iter().map(|reading| reading.valid).max().unwrap_or(0)
    }

    pub fn is_written(&self) -> bool {
        self.count > 0 && self.written_count() == self.count
    }

    /// As in `14.03.2026`, which goes with a decimal comma in most countries.
    pub fn has_dotted_dates(&self) -> bool {
        self.is_written()
            && matches!(moment::digits(&self.first), (day, rest) if day.len() <= 2 && rest.starts_with('.'))
    }

    /// Whether the day or the month comes first, if only one of them can.
    pub fn only_order(&self) -> Option<Order> {
        match self.fitting()[..] {
            [(order, _)] if self.is_written() && order != Order::Ymd => Some(order),
            _ => None,
        }
    }

    fn fitting(&self) -> Vec<(Order, Reading)> {
        ORDERS.into_iter().zip(self.written).filter(|(_, reading)| reading.valid == self.written_count()).collect()
    }

    /// The form of times that are written out, and whether they have clocks.
    pub fn written_form(&self, around: Surroundings<'_>) -> anyhow::Result<(Form, bool)> {
        if (1..3).contains(&self.colon_digits_max) {
            bail!(
                "what is the last part of {:?}? If it is a fraction, say --time-format with a pattern that ends in %S:%f, or else --text {}",
                self.first,
                around.name
            );
        }
        let Periods { count, has_long, has_overnight, is_certain, has_varied_ends, .. } = self.periods;
        // Beside values such as `08:00+01:00`, all have offsets.
        let are_periods = has_long && is_certain && (count == self.count || self.offset_count < self.count)
            || self.periods.has_adjacent_hours && self.periods.hours_count == self.count;
        if has_long && !is_certain && count == self.count && (has_varied_ends || !has_overnight) {
            bail!(
                "is {:?} a period, or a time with an offset? Say --time-format with a pattern such as \
                 '%Y-%m-%d %H:%M-%H:%M' or '{WITH_OFFSET}'",
                self.first
            );
        }
        if !are_periods && self.offset_count == self.count && (1..self.count).contains(&self.interval_count) {
            return Ok((Form::Pattern(WITH_OFFSET.to_owned()), true));
        }
        let mut fitting = self.fitting();
        let (has_time, first) = (fitting[0].1.has_time, fitting[0].1);
        let mut prefer = |is_better: &Preference<'_>| {
            let better =
                fitting.iter().copied().filter(|(order, own)| is_better(*order, own, &fitting)).collect::<Vec<_>>();
            if !better.is_empty() {
                fitting = better;
            }
        };
        // The name of a month leaves no choice.
        prefer(&|order, _, all| order == Order::Ymd && all.iter().all(|(_, reading)| *reading == first));
        for said in [around.given_order, order_in(around.header), around.usual_order] {
            prefer(&|order, _, _| Some(order) == said);
        }
        // Rows that go on through midnight do not leap by a month there.
        prefer(&|order, own, all| {
            own.has_short_step
                && all.iter().all(|(other, reading)| *other == order || own.travel_us < reading.travel_us / 5)
        });
        prefer(&|order, _, _| order != Order::Mdy || !self.has_dotted_dates());
        // A year of two digits comes first if the rows are closest in that order. A tie is a question, except for dates with dots,
        // and for those with slashes that go into an existing table: a daily import must not stop.
        let asks_at_tie =
            !self.has_dotted_dates() && (!around.is_in_table || moment::digits(&self.first).1.starts_with('-'));
        prefer(&|order, own, all| {
            order != Order::Ymd
                || all[1..].iter().all(|(_, other)| own.travel_us < other.travel_us.saturating_add(asks_at_tie.into()))
        });
        prefer(&|_, own, _| own.is_sorted());
        if fitting[0].0 != Order::Ymd && around.given_order.is_some_and(|given| given != fitting[0].0) {
            bail!("its dates do not fit --date-order");
        }
        if fitting.iter().all(|(_, reading)| *reading == fitting[0].1) {
            let order = fitting[0].0;
            return Ok((if are_periods { Form::Period(order) } else { Form::Written(order) }, has_time));
        }
        let orders = fitting.iter().map(|(order, _)| format!("{order:?}").to_lowercase()).collect::<Vec<_>>();
        bail!("which part of {:?} is the day? Say --date-order {}", self.first, orders.join(" or "))
    }

    /// The form of times that look like numbers or codes. `bounds` are those of a column of numbers.
    pub fn numeric_form(
        &self,
        around: Surroundings<'_>,
        bounds: Option<(f64, f64)>,
        digits_max: usize,
    ) -> anyhow::Result<Option<(Form, bool)>> {
        let Surroundings { name, has_other_times, is_declared, .. } = around;
        let said = if is_declared { Timeliness::Certain } else { timeliness(name) };
        let is_second_time = said > Timeliness::None
            && (has_word(name, "time ts zeit") || name.contains("time") && digits_max >= 13)
            && (digits_max > 13 || !has_word(name, "us ns"));
        if has_other_times && said < Timeliness::Certain && !is_second_time {
            return Ok(None);
        }
        if let Some(pattern) = self.period_pattern.filter(|_| {
            said > Timeliness::None
                || around.is_first && !is_counter(name) && !has_word(name, "season")
                || has_word(name, "quarter")
        }) {
            return Ok(Some((Form::Pattern(pattern.to_owned()), false)));
        }
        let lies_in = |range: &Range<f64>, scale: f64| {
            bounds.is_some_and(|(min, max)| range.contains(&(min / scale)) && range.contains(&(max / scale)))
        };
        let unit_in =
            |range: &Range<f64>| (0..UNIX_UNITS.len()).find(|unit| lies_in(range, 1000_f64.powi(*unit as i32)));
        let ask = |formats: &str| -> anyhow::Result<Option<(Form, bool)>> {
            if has_other_times && !is_declared {
                return Ok(None);
            }
            bail!(
                "is {} a time? Say --time-column {name} --time-format {formats}, or else --type {name}=numeric",
                self.first
            )
        };
        if let Some(pattern) = self.pattern().filter(|_| self.patterned.valid == self.count) {
            let steps = self.patterned.rises + self.patterned.falls;
            if said == Timeliness::None && steps <= 31 && !(is_made_up(name) && steps > 0) {
                return Ok(None);
            }
            // From 1900 on, ten digits would be seconds after the year 2030.
            if self.first.len() == 10 && self.first.as_str() < "19" && steps < CONVINCING_STEPS {
                return ask(&format!("unix or {pattern}"));
            }
            return Ok(Some((Form::Pattern(pattern.to_owned()), self.patterned.has_time)));
        }
        if said == Timeliness::None && name != "column_1" {
            // Several series may follow each other.
            let Reading { rises, falls, .. } = self.counted;
            let is_series = 4 * rises.min(falls) <= rises.max(falls) && rises + falls >= 2 && !is_counter(name);
            return match unit_in(&RECENT_SECONDS).filter(|_| is_series) {
                Some(unit) if around.is_first || is_made_up(name) => Ok(Some((Form::Unix(unit), true))),
                Some(unit) => ask(UNIX_UNITS[unit].0),
                None => Ok(None),
            };
        }
        if let Some(pattern) = self.short_pattern().filter(|_| self.short_count == self.count) {
            return ask(&format!("{pattern} or {}", if self.first.len() == 6 { "%Y%m" } else { "unix" }));
        }
        // One wrong value must not turn all other dates into seconds.
        if let Some(pattern) = self.pattern().filter(|_| self.patterned.valid > 0 && self.first.as_str() > "19") {
            return ask(pattern);
        }
        // Quantities differ more from each other than the times of a file do.
        let is_narrow = bounds.is_some_and(|(min, max)| max < min * 1.25);
        // Prices of several decades are told from quantities by their order.
        let is_series = self.counted.is_sorted() && self.counted.rises + self.counted.falls >= 4;
        match (unit_in(&LIKELY_SECONDS), unit_in(&POSSIBLE_SECONDS)) {
            (Some(unit), _) if said == Timeliness::Certain || is_narrow => Ok(Some((Form::Unix(unit), true))),
            _ if said < Timeliness::Likely => Ok(None),
            (_, Some(unit))
                if is_declared || is_series && bounds.is_some_and(|(_, max)| max >= LIKELY_SECONDS.start) =>
            {
                Ok(Some((Form::Unix(unit), true)))
            }
            (_, Some(unit)) => ask(UNIX_UNITS[unit].0),
            _ if lies_in(&LIKELY_DAYS, 1.0) && (said == Timeliness::Certain || digits_max >= 10) => {
                Ok(Some((Form::Spreadsheet, true)))
            }
            _ if lies_in(&POSSIBLE_DAYS, 1.0) => ask("spreadsheet"),
            _ => Ok(None),
        }
    }
}

/// Of a header such as `Date (MM/DD/YYYY)`.
fn order_in(header: &str) -> Option<Order> {
    let letters = header.to_lowercase().replace(['/', '.', '-'], "");
    let marks = [("yymmdd", Order::Ymd), ("ddmmyy", Order::Dmy), ("ttmmjj", Order::Dmy), ("mmddyy", Order::Mdy)];
    marks.into_iter().find(|(mark, _)| letters.contains(mark)).map(|(_, order)| order)
}
