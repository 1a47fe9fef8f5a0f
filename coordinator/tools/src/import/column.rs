//! What a column holds. All of its values are looked at before any is written: so one that does not fit is found before there
//! is anything to take back, and `01/02/2026` is a day in February only if some other value says so.

use super::moment::{self, ORDERS, Order};
use super::number::{self, Decimal};
use super::record::Record;
use anyhow::bail;
use types::calendar::civil_from_days;
use unicode_normalization::{UnicodeNormalization, is_nfc};

/// What stands for no value among numbers and times. Among texts it is one.
const NOTHING: [&str; 14] =
    ["na", "n/a", "#n/a", "null", "none", "nil", "-", "--", "?", "#div/0!", "#value!", "#ref!", "#name?", "#num!"];
const DECIMALS: [Decimal; 2] = [Decimal::Point, Decimal::Comma];
/// So many of a thousand may be something else before a column counts as text.
const MISFITS_PER_MILLE: u64 = 20;
/// Days from the spreadsheets' first one to 1970.
const SERIAL_EPOCH_DAYS: f64 = 25569.0;
/// 1970 to 2100, as days of a spreadsheet and in seconds.
const SERIALS: std::ops::Range<f64> = 25569.0..73051.0;
const SECONDS: std::ops::Range<f64> = 100_000_000.0..4_102_444_800.0;

/// What was said on the command line.
#[derive(Debug, Clone, Copy, Default)]
pub struct Hints {
    pub order: Option<Order>,
    pub decimal: Option<Decimal>,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Kind {
    Text,
    Bool,
    Whole,
    /// `exact`: with more digits than a float has.
    Number {
        exact: bool,
    },
    Date(Order),
    Time {
        order: Order,
        has_offset: bool,
    },
    /// Days since 1899-12-30, as spreadsheets keep times.
    Serial,
    /// So many of them are a second.
    Epoch(f64),
    /// Of this type of SQL, in a file that says so.
    Typed(&'static str),
}

/// A column as it is read and written.
#[derive(Debug, Clone, PartialEq)]
pub struct Column {
    pub name: String,
    pub kind: Kind,
    pub decimal: Decimal,
    /// That stands behind each of its numbers.
    pub unit: Option<String>,
}

#[derive(Debug, Clone, Copy, Default)]
struct Numbers {
    valid: u64,
    fractions: u64,
    digits_max: usize,
    /// Values with a single mark and three digits behind it.
    doubtful: u64,
    /// Values that have a mark and can be nothing else.
    sure: u64,
    min: f64,
    max: f64,
    sum: f64,
}

#[derive(Debug, Clone, Copy, Default)]
struct Moments {
    valid: u64,
    times: u64,
    offsets: u64,
    last: i64,
    rises: u64,
    falls: u64,
}

/// What was seen of a column.
#[derive(Debug, Clone, Default)]
pub struct Profile {
    /// What the file says that it holds.
    pub typed: Option<&'static str>,
    /// Its numbers have decimal points, whatever other columns have.
    pub has_points: bool,
    filled: u64,
    /// Of those, what may stand for no value.
    nothing: u64,
    booleans: u64,
    /// The unit of the first number that has one, and how many have it.
    unit: Option<(String, u64)>,
    numbers: [Numbers; 2],
    moments: [Moments; 3],
    /// The first that is no number, and the first that is no time.
    misfits: [Option<(u64, String)>; 2],
}

impl Profile {
    pub fn of_type(ty: &'static str) -> Profile {
        Profile { typed: Some(ty), ..Profile::default() }
    }

    pub fn is_empty(&self) -> bool {
        self.filled == 0
    }

    pub fn note(&mut self, line: u64, field: &str) {
        if field.is_empty() {
            return;
        }
        self.filled += 1;
        if is_nothing(field) {
            self.nothing += 1;
            return;
        }
        self.booleans += u64::from(boolean(field).is_some());
        let measured = number::measured(field);
        let unit = measured.map(|(_, unit)| unit);
        if let Some(unit) = unit
            && self.unit.get_or_insert_with(|| (unit.to_owned(), 0)).0 == unit
        {
            self.unit.as_mut().into_iter().for_each(|(_, count)| *count += 1);
        }
        let plain = measured.map_or(field, |(number, _)| number);
        let mut is_number = false;
        for (tally, decimal) in self.numbers.iter_mut().zip(DECIMALS) {
            let Some(number) = number::parse(plain, decimal) else { continue };
            let value = number.text.parse::<f64>().unwrap_or(f64::NAN);
            (tally.min, tally.max) = match tally.valid {
                0 => (value, value),
                _ => (tally.min.min(value), tally.max.max(value)),
            };
            is_number = unit.is_none();
            tally.valid += 1;
            tally.sum += value;
            tally.fractions += u64::from(!number.is_whole);
            tally.digits_max = tally.digits_max.max(number.digits);
            tally.doubtful += u64::from(number.is_doubtful);
            tally.sure += u64::from(!number.is_doubtful && field.contains([',', '.']));
        }
        let mut is_moment = false;
        for (tally, order) in self.moments.iter_mut().zip(ORDERS) {
            let Some(moment) = moment::parse(field, order) else { continue };
            is_moment = true;
            tally.rises += u64::from(tally.valid > 0 && moment.rank > tally.last);
            tally.falls += u64::from(tally.valid > 0 && moment.rank < tally.last);
            tally.last = moment.rank;
            tally.valid += 1;
            tally.times += u64::from(moment.has_time);
            tally.offsets += u64::from(moment.has_offset);
        }
        for (misfit, fits) in self.misfits.iter_mut().zip([is_number, is_moment]) {
            if misfit.is_none() && !fits {
                *misfit = Some((line, field.to_owned()));
            }
        }
    }

    /// Whether a value is the sum of those above.
    pub fn is_sum(&self, field: &str) -> bool {
        let equal = |(tally, decimal): (&Numbers, Decimal)| {
            let value = number::parse(field, decimal)?.text.parse::<f64>().ok()?;
            Some(tally.valid > 1 && tally.fits(self) && (value - tally.sum).abs() <= tally.sum.abs() * 1e-9 + 0.005)
        };
        self.numbers.iter().zip(DECIMALS).filter_map(equal).any(|equal| equal)
    }

    pub fn holds_moments(&self) -> bool {
        self.moments.iter().any(|tally| tally.valid > 0 && tally.valid + self.nothing == self.filled)
    }

    /// The decimal mark that this column settles for the whole file.
    pub fn settled(&self) -> Option<Decimal> {
        if self.has_points {
            return None;
        }
        let fits = |at: usize| self.numbers[at].fits(self) && self.numbers[at].sure > 0;
        match (fits(0), fits(1)) {
            (true, false) => Some(Decimal::Point),
            (false, true) => Some(Decimal::Comma),
            _ => None,
        }
    }

    /// What the column is. `usual`: the decimal mark of the other columns.
    ///
    /// # Errors
    /// For values that can be read in two ways, and for a few that do not fit the others.
    pub fn column(&self, name: &str, hints: Hints, usual: Option<Decimal>) -> anyhow::Result<Column> {
        let hints = if self.has_points { Hints { decimal: Some(Decimal::Point), ..hints } } else { hints };
        let decimal = hints.decimal.or(usual).unwrap_or(Decimal::Point);
        let column = |kind| Column { name: name.to_owned(), kind, decimal, unit: None };
        if let Some(ty) = self.typed {
            return Ok(column(Kind::Typed(ty)));
        }
        let values = self.filled - self.nothing;
        let unit = self.unit.as_ref();
        // Some have one, and others another or none.
        if unit.is_some_and(|(_, count)| *count < values) {
            self.check_misfits(name, values)?;
            return Ok(column(Kind::Text));
        }
        if values == 0 {
            return Ok(column(Kind::Text));
        }
        if self.booleans == values && self.nothing == 0 {
            return Ok(column(Kind::Bool));
        }
        if self.holds_moments() {
            return Ok(column(self.moment(name, hints)?));
        }
        let fitting = DECIMALS.iter().zip(&self.numbers).filter(|(_, tally)| tally.fits(self)).collect::<Vec<_>>();
        let chosen = match &fitting[..] {
            [] => None,
            [only] => Some(*only),
            _ => {
                let is_doubtful = fitting.iter().all(|(_, tally)| tally.doubtful > 0 && tally.sure == 0);
                // Three digits behind a point are a fraction everywhere; behind a comma they may be thousands.
                let has_commas = self.numbers[0].fractions == 0 && self.numbers[1].fractions > 0;
                if is_doubtful && has_commas && hints.decimal.is_none() && usual.is_none() {
                    bail!(
                        "column \"{name}\": is 1,234 a thousand or a little more than one? Say --decimal point or comma"
                    );
                }
                fitting.into_iter().find(|(other, _)| **other == decimal)
            }
        };
        if let Some((decimal, tally)) = chosen {
            let (kind, unit) = (tally.kind(name), unit.map(|(unit, _)| unit.clone()));
            return Ok(Column { name: name.to_owned(), kind, decimal: *decimal, unit });
        }
        self.check_misfits(name, values)?;
        Ok(column(Kind::Text))
    }

    fn moment(&self, name: &str, hints: Hints) -> anyhow::Result<Kind> {
        let fitting = ORDERS.iter().zip(&self.moments).filter(|(_, tally)| tally.valid + self.nothing == self.filled);
        let fitting = fitting.collect::<Vec<_>>();
        let is_either = self.moments[0].valid == 0 && fitting.len() == 2;
        let (order, tally) = match hints.order {
            Some(wanted) if is_either => fitting.iter().find(|(order, _)| **order == wanted),
            _ if is_either => {
                // Rows mostly come in the order of their times, or the other way round.
                let is_sorted = |tally: &Moments| tally.falls == 0 || tally.rises == 0;
                let sorted = fitting.iter().filter(|(_, tally)| is_sorted(tally)).collect::<Vec<_>>();
                match sorted[..] {
                    [only] => Some(only),
                    _ => bail!("column \"{name}\": does 01/02/2026 begin with the day or the month? Say --date-order dmy or mdy"),
                }
            }
            _ => fitting.first(),
        }
        .ok_or_else(|| anyhow::anyhow!("column \"{name}\": its dates are in another order"))?;
        Ok(match tally.times {
            0 => Kind::Date(*(*order)),
            _ => Kind::Time { order: *(*order), has_offset: tally.offsets == tally.valid },
        })
    }

    /// A word among numbers is a mistake, not a reason to take all of them for text.
    fn check_misfits(&self, name: &str, values: u64) -> anyhow::Result<()> {
        let numbers = self.numbers.iter().map(|tally| tally.valid).max().unwrap_or(0);
        let moments = self.moments.iter().map(|tally| tally.valid).max().unwrap_or(0);
        for ((valid, what), misfit) in [(numbers, "number"), (moments, "time")].into_iter().zip(&self.misfits) {
            let misfits = values - valid;
            let Some((line, text)) = misfit else { continue };
            if valid >= 3 && misfits > 0 && (misfits == 1 || misfits * 1000 <= values * MISFITS_PER_MILLE) {
                let text = text.chars().take(60).collect::<String>();
                bail!(
                    "line {line}, column \"{name}\": {text:?} is no {what}, as {valid} other values are; mend it, or say \
                     --text {name} to take them all as text"
                );
            }
        }
        Ok(())
    }
}

impl Numbers {
    fn fits(&self, profile: &Profile) -> bool {
        self.valid > 0 && self.valid + profile.nothing == profile.filled
    }

    fn kind(&self, name: &str) -> Kind {
        let is_within = |range: std::ops::Range<f64>| range.contains(&self.min) && range.contains(&self.max);
        if is_about_time(name) {
            let scale = [1.0, 1e3, 1e6, 1e9]
                .into_iter()
                .find(|scale| self.fractions == 0 && is_within(SECONDS.start * scale..SECONDS.end * scale));
            match scale {
                Some(scale) => return Kind::Epoch(scale),
                None if is_within(SERIALS) => return Kind::Serial,
                None => {}
            }
        }
        match (self.fractions, self.digits_max) {
            (0, 0..=18) => Kind::Whole,
            (_, digits) => Kind::Number { exact: digits > 15 },
        }
    }
}

fn is_about_time(name: &str) -> bool {
    const WORDS: [&str; 12] = [
        "time",
        "date",
        "datetime",
        "timestamp",
        "ts",
        "epoch",
        "day",
        "zeit",
        "zeitpunkt",
        "zeitstempel",
        "datum",
        "fecha",
    ];
    let name = name.to_lowercase();
    let mut words = name.split(|c: char| !c.is_alphanumeric());
    words.any(|word| WORDS.contains(&word))
}

fn is_nothing(field: &str) -> bool {
    field.len() <= 7 && NOTHING.contains(&field.to_ascii_lowercase().as_str())
}

fn boolean(field: &str) -> Option<bool> {
    match field.to_ascii_lowercase().as_str() {
        "true" => Some(true),
        "false" => Some(false),
        _ => None,
    }
}

impl Column {
    pub fn sql_type(&self) -> &'static str {
        match self.kind {
            Kind::Text => "text",
            Kind::Bool => "boolean",
            Kind::Whole => "bigint",
            Kind::Number { exact: false } => "double precision",
            Kind::Number { exact: true } => "numeric",
            Kind::Date(_) => "date",
            Kind::Time { .. } | Kind::Serial | Kind::Epoch(_) => "timestamptz",
            Kind::Typed(ty) => ty,
        }
    }

    /// How its values are read, where that is not plain.
    pub fn reading(&self) -> String {
        if let Some(unit) = &self.unit {
            return format!("in {unit}, which is left out");
        }
        let reading = match self.kind {
            Kind::Number { .. } if self.decimal == Decimal::Comma => "with a decimal comma",
            Kind::Date(Order::Dmy) | Kind::Time { order: Order::Dmy, .. } => "day first",
            Kind::Date(Order::Mdy) | Kind::Time { order: Order::Mdy, .. } => "month first",
            Kind::Serial => "days of a spreadsheet",
            Kind::Epoch(1.0) => "seconds since 1970",
            Kind::Epoch(_) => "parts of seconds since 1970",
            _ => "",
        };
        reading.to_owned()
    }

    /// Its value in a row, as SQL reads it; `None`: there is none.
    ///
    /// # Errors
    /// For one that is nothing of the column's kind.
    pub fn value_in(&self, row: &Record, at: usize) -> anyhow::Result<Option<String>> {
        match (self.kind, row.value(at)) {
            (Kind::Text | Kind::Typed(_), Some(value)) => Ok(Some(value.to_owned())),
            (Kind::Typed(_), None) => Ok(None),
            _ => self.value(row.get(at)),
        }
    }

    fn value(&self, field: &str) -> anyhow::Result<Option<String>> {
        if field.is_empty() || (self.kind != Kind::Text && is_nothing(field)) {
            return Ok(None);
        }
        let plain = match &self.unit {
            Some(_) => number::measured(field).map_or(field, |(number, _)| number),
            None => field,
        };
        let number = || number::parse(plain, self.decimal).map(|number| number.text);
        let seconds = |seconds: f64| -> Option<String> {
            let micros = (seconds * 1e6).round();
            let (days, rest) = ((micros / 86_400e6).floor(), micros.rem_euclid(86_400e6));
            let (year, month, day) = civil_from_days(days as i64);
            let (whole, micros) = ((rest / 1e6) as u64, (rest % 1e6) as u64);
            let (hour, minute, second) = (whole / 3600, whole / 60 % 60, whole % 60);
            Some(format!("{year:04}-{month:02}-{day:02} {hour:02}:{minute:02}:{second:02}.{micros:06}"))
        };
        let value = match self.kind {
            Kind::Typed(_) => Some(field.to_owned()),
            Kind::Text if is_nfc(field) => Some(field.to_owned()),
            // macOS stores accents apart: two spellings of one name would be two names.
            Kind::Text => Some(field.nfc().collect()),
            Kind::Bool => boolean(field).map(|value| value.to_string()),
            Kind::Whole | Kind::Number { .. } => number(),
            Kind::Date(order) | Kind::Time { order, .. } => moment::parse(field, order).map(|moment| moment.text),
            // Spreadsheets keep milliseconds at best.
            Kind::Serial => number().and_then(|days| {
                let since = (days.parse::<f64>().ok()? - SERIAL_EPOCH_DAYS) * 86_400.0;
                seconds((since * 1e3).round() / 1e3)
            }),
            Kind::Epoch(scale) => number().and_then(|text| Some(seconds(text.parse::<f64>().ok()? / scale)? + "+00")),
        };
        match value {
            Some(value) => Ok(Some(value)),
            None => bail!("column \"{}\": {field:?} is no {}", self.name, self.sql_type()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(name: &str, fields: &[&str], hints: Hints) -> anyhow::Result<(Kind, Vec<Option<String>>)> {
        let mut profile = Profile::default();
        fields.iter().enumerate().for_each(|(at, field)| profile.note(at as u64 + 2, field));
        let column = profile.column(name, hints, profile.settled())?;
        let values = fields.iter().map(|field| column.value(field)).collect::<anyhow::Result<_>>()?;
        Ok((column.kind, values))
    }

    /// A name, what lies below it, and what that is found to be.
    type Case = (&'static str, &'static [&'static str], Kind, &'static [Option<&'static str>]);

    #[test]
    fn a_column_is_what_all_of_its_values_are() {
        let cases: [Case; 14] = [
            ("n", &["1", "", "-3"], Kind::Whole, &[Some("1"), None, Some("-3")]),
            ("v", &["1.5", "n/a", "2"], Kind::Number { exact: false }, &[Some("1.5"), None, Some("2")]),
            ("v", &["1,5", "1.234,5"], Kind::Number { exact: false }, &[Some("1.5"), Some("1234.5")]),
            ("v", &["5.2 km", "", "1 km"], Kind::Number { exact: false }, &[Some("5.2"), None, Some("1")]),
            ("v", &["5 km", "1 mi"], Kind::Text, &[Some("5 km"), Some("1 mi")]),
            ("seat", &["12A", "13A"], Kind::Text, &[Some("12A"), Some("13A")]),
            ("zip", &["01234", "99999"], Kind::Text, &[Some("01234"), Some("99999")]),
            ("country", &["NA", "DE"], Kind::Text, &[Some("NA"), Some("DE")]),
            ("on", &["TRUE", "false"], Kind::Bool, &[Some("true"), Some("false")]),
            ("t", &["03/01/2026", "14/01/2026"], Kind::Date(Order::Dmy), &[Some("2026-01-03"), Some("2026-01-14")]),
            (
                "date",
                &["46082.006944444445", "46082"],
                Kind::Serial,
                &[Some("2026-03-01 00:10:00.000000"), Some("2026-03-01 00:00:00.000000")],
            ),
            ("time", &["1772323800123"], Kind::Epoch(1e3), &[Some("2026-03-01 00:10:00.123000+00")]),
            ("rpm", &["1772323800"], Kind::Whole, &[Some("1772323800")]),
            ("ort", &["Ku\u{308}che"], Kind::Text, &[Some("K\u{fc}che")]),
        ];
        for (name, fields, kind, wanted) in cases {
            let (found, values) = read(name, fields, Hints::default()).unwrap();
            let values = values.iter().map(Option::as_deref).collect::<Vec<_>>();
            assert_eq!((found, &values[..]), (kind, wanted), "{fields:?}");
        }
    }

    #[test]
    fn what_can_be_read_in_two_ways_is_asked_for() {
        let error = |fields: &[&str]| read("v", fields, Hints::default()).unwrap_err().to_string();
        assert!(error(&["05/01/2026", "04/02/2026", "03/03/2026"]).contains("--date-order"));
        assert!(error(&["1,234", "2,500"]).contains("--decimal"));
        let sorted = read("v", &["01/02/2026", "02/02/2026", "03/02/2026", "01/03/2026"], Hints::default());
        assert_eq!(sorted.unwrap().0, Kind::Date(Order::Dmy));
        let said = Hints { decimal: Some(Decimal::Comma), order: Some(Order::Mdy) };
        assert_eq!(read("v", &["1,234", "2,500"], said).unwrap().1[0].as_deref(), Some("1.234"));
        assert_eq!(read("v", &["05/01/2026"], said).unwrap().1[0].as_deref(), Some("2026-05-01"));
        let dirty = error(&["21.5", "ca. 22", "23", "24"]);
        assert!(dirty.starts_with("line 3, column \"v\": \"ca. 22\" is no number, as 3 other values are"), "{dirty}");
    }
}
