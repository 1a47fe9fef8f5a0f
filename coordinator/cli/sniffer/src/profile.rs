//! What a column holds. All of its values are looked at before any is written: so one that does not fit is found before there
//! is anything to roll back, and `01/02/2026` is a day in February only if some other value says so.

use crate::codes::Spelling;
use crate::column::{Column, Kind, is_boolean, is_missing, is_missing_time, is_status};
use crate::names::{has_word, is_among, listed};
use crate::number::{self, Decimal};
use crate::precision::{Fractional, Precision};
use crate::sentinels::Sentinels;
use crate::time::{Form, Surroundings, TimeProfile};
use anyhow::{Context, bail};
use std::collections::BTreeMap;

const DECIMALS: [Decimal; 2] = [Decimal::Point, Decimal::Comma];
/// So many of a thousand may be something else before a column counts as text.
const MISFITS_PER_MILLE: u64 = 20;
/// So many different words of a column are named.
const WORDS_MAX: usize = 8;
const NUMBER_TYPES: &str =
    "smallint int integer bigint int2 int4 int8 real float float4 float8 double numeric decimal money";

#[derive(Debug, Clone, Copy, Default)]
struct Numbers {
    valid: u64,
    fractions: u64,
    digits_max: usize,
    precision: Precision,
    /// Some value has a single mark and three digits after it.
    has_doubtful: bool,
    /// Some value has a mark and can be nothing else.
    has_sure: bool,
    min: f64,
    max: f64,
    sum: f64,
}

/// How often the first few words came, and how many came in all.
#[derive(Debug, Clone, Default)]
struct Words {
    counts: BTreeMap<String, u64>,
    total: u64,
}

impl Words {
    fn add(&mut self, word: &str) {
        self.total += 1;
        if let Some(count) = self.counts.get_mut(word) {
            *count += 1;
        } else if self.counts.len() < WORDS_MAX && word.len() <= 60 {
            self.counts.insert(word.to_owned(), 1);
        }
    }
}

/// What was seen of a column.
#[derive(Debug, Clone, Default)]
pub struct Profile {
    /// What the file says that it holds.
    pub typed: Option<&'static str>,
    /// What its numbers need, if the file gives it a type of numbers.
    pub typed_precision: Option<Precision>,
    /// The file gives it a type, but no value.
    pub has_only_nulls: bool,
    /// Its numbers have decimal points, whatever other columns have.
    pub has_points: bool,
    /// Some value is written as `="0815"`, which tells a spreadsheet that it is no number.
    pub is_marked_as_text: bool,
    /// Quotes say that its numbers are texts.
    pub is_quoted_text: bool,
    pub times: TimeProfile,
    values: u64,
    /// The words that stand for a missing value.
    missing: Words,
    /// How many of them only instruments write.
    gaps: u64,
    /// One of them is `M`, which is a size or a code unless the file is a time series.
    has_letter: bool,
    booleans: u64,
    /// How often `t` and `f` came, which PostgreSQL writes for booleans.
    initials: [u64; 2],
    spelling: Spelling,
    /// Among numbers, these values are missing too.
    statuses: Words,
    /// The values that are neither numbers nor statuses.
    words: Words,
    /// The values that begin as a number and end in letters.
    suffixed_count: u64,
    /// Some number ends in a single letter, as `1.25M` does.
    is_abbreviated: bool,
    has_varied_units: bool,
    /// That of the first number other than 0; empty if it has none.
    unit: Option<String>,
    has_prefixes: bool,
    has_commas: bool,
    numbers: [Numbers; 2],
    sentinels: [Sentinels; 2],
    /// The first that is no number, and the first that is no time.
    misfits: [Option<(u64, String)>; 2],
}

/// What the flags, the table and the other columns say about a column.
pub struct Hints<'a> {
    pub around: Surroundings<'a>,
    pub sql_type: Option<&'a str>,
    /// By a flag.
    pub is_type_given: bool,
    /// An annotation in the file names the type.
    pub is_annotated: bool,
    pub time_format: Option<&'a Form>,
    pub decimal: Option<Decimal>,
    /// `1.234` may be more than a thousand.
    pub may_group_by_points: bool,
}

impl Profile {
    pub fn of_type(ty: &'static str) -> Profile {
        Profile { typed: Some(ty), has_only_nulls: true, ..Profile::default() }
    }

    pub fn is_empty(&self) -> bool {
        self.values == 0 && self.typed.is_none()
    }

    pub fn note(&mut self, line: u64, field: &str) {
        let field = field.trim();
        if field.is_empty() || self.typed.is_some() {
            return;
        }
        if is_missing(field) {
            self.missing.add(field);
            self.gaps += u64::from(field == "MM" || field.starts_with("--"));
            self.has_letter |= field.eq_ignore_ascii_case("m");
            return;
        }
        self.values += 1;
        self.booleans += u64::from(is_boolean(field));
        for (count, initial) in self.initials.iter_mut().zip(["t", "f"]) {
            *count += u64::from(field == initial);
        }
        let fits = [self.note_number(line, field), is_missing_time(field) || self.times.note(field)];
        // A column of text need not be searched to its end.
        let is_status = !fits[0] && self.words.total < 1000 && is_status(field);
        if is_status {
            self.statuses.add(field);
        } else if !fits[0] {
            self.words.add(field);
        }
        let suffix = field.trim_start_matches(|c: char| c.is_ascii_digit() || "-., ".contains(c));
        self.suffixed_count += u64::from(
            field.starts_with(char::is_numeric)
                && field.len() > 3
                && (1..9).contains(&suffix.len())
                && !suffix.contains(char::is_numeric),
        );
        for (misfit, fits) in self.misfits.iter_mut().zip([fits[0] || is_status, fits[1]]) {
            if misfit.is_none() && !fits {
                *misfit = Some((line, field.chars().take(60).collect()));
            }
        }
    }

    fn note_number(&mut self, line: u64, field: &str) -> bool {
        let abbreviated = number::abbreviated(field);
        let is_abbreviated = abbreviated.is_some();
        let measured = abbreviated.or_else(|| number::measured(field));
        let (plain, unit) = measured.as_ref().map_or((field, ""), |(plain, unit)| (plain.as_str(), *unit));
        let mut is_number = false;
        for ((tally, sentinels), decimal) in self.numbers.iter_mut().zip(&mut self.sentinels).zip(DECIMALS) {
            let Some(number) = number::parse(plain, decimal) else { continue };
            let value = number.text.parse::<f64>().unwrap_or(f64::NAN);
            if !unit.is_empty() || value.is_normal() {
                let usual = self.unit.get_or_insert_with(|| unit.to_owned()).as_str();
                if usual != unit && number::prefixed(usual).1 != number::prefixed(unit).1 {
                    return false;
                }
                self.has_varied_units |= usual != unit;
                self.is_abbreviated |= is_abbreviated || usual != unit && number::prefixed(unit).1.is_empty();
                self.has_prefixes |= usual != unit || is_abbreviated || number::is_always_scaled(unit);
            }
            (tally.min, tally.max) =
                if tally.valid == 0 { (value, value) } else { (tally.min.min(value), tally.max.max(value)) };
            if !is_number {
                self.spelling.note(field, &number);
            }
            is_number = true;
            sentinels.note(line, field, value);
            tally.valid += 1;
            tally.sum += value;
            tally.fractions += u64::from(!number.is_whole);
            tally.digits_max = tally.digits_max.max(number.digits);
            tally.precision = tally.precision.union(Precision::of(&number, value));
            tally.has_doubtful |= number.is_doubtful;
            tally.has_sure |= !number.is_doubtful && plain.contains([',', '.']);
        }
        self.has_commas |= plain.contains(',');
        is_number
    }

    /// The decimal marks with which all values are numbers.
    fn fitting(&self) -> Vec<(Decimal, Numbers)> {
        DECIMALS
            .into_iter()
            .zip(self.numbers)
            .filter(|(_, tally)| tally.valid > 0 && tally.valid + self.statuses.total == self.values)
            .collect()
    }

    /// Whether a value is the sum of those above.
    pub fn is_sum(&self, field: &str) -> bool {
        self.fitting().into_iter().any(|(decimal, tally)| {
            let value = number::parse(field, decimal).and_then(|number| number.text.parse::<f64>().ok());
            tally.valid > 1 && value.is_some_and(|value| (value - tally.sum).abs() <= tally.sum.abs() * 1e-9 + 0.005)
        })
    }

    /// The decimal mark that this column settles for the whole file.
    pub fn proven_decimal(&self) -> Option<Decimal> {
        match self.fitting()[..] {
            [(decimal, tally)] if tally.has_sure && !self.has_points => Some(decimal),
            _ => None,
        }
    }

    /// # Errors
    /// For values that can be read in two ways, and for a few that do not fit the others.
    pub fn column(&self, place: usize, hints: &Hints<'_>) -> anyhow::Result<Column> {
        let (kind, detected) = self.kind(hints)?;
        let (name, sql_type) = (hints.around.name.to_owned(), hints.sql_type.unwrap_or(detected).to_owned());
        let is_type_stated = hints.is_type_given || hints.is_annotated;
        if let (Kind::Number { decimal, .. }, false) = (&kind, is_type_stated) {
            self.sentinels[usize::from(*decimal == Decimal::Comma)].check(&name, &sql_type)?;
        }
        let is_declared_text = kind == Kind::Text && hints.sql_type.is_some();
        let remarks = if is_declared_text { Vec::new() } else { self.remarks(&kind, &name) };
        let detected_type = match is_declared_text {
            true => self.kind(&Hints { sql_type: None, ..*hints }).map_or(detected, |(_, ty)| ty),
            false if matches!(kind, Kind::Number { .. }) && self.spelling.matters(self.telling(&name)) => "text",
            false => detected,
        };
        let precision = match kind {
            Kind::Number { has_prefixes: true, .. } => Some(Precision::of_fractions(Fractional::Double)),
            Kind::Number { decimal, .. } => Some(self.numbers[usize::from(decimal == Decimal::Comma)].precision),
            Kind::Verbatim => self.typed_precision,
            _ => None,
        };
        let is_empty = self.is_empty() || self.has_only_nulls;
        Ok(Column {
            place,
            name,
            sql_type,
            is_type_stated,
            detected_type,
            precision,
            kind,
            is_empty,
            remarks,
            timeline: None,
        })
    }

    fn kind(&self, hints: &Hints<'_>) -> anyhow::Result<(Kind, &'static str)> {
        let declared = hints
            .sql_type
            .and_then(|ty| ty.split([' ', '(']).next().filter(|_| !ty.ends_with(']')))
            .map(str::to_lowercase);
        let is = |types: &str| declared.as_ref().is_some_and(|declared| is_among(declared, types));
        let time = |(form, has_time): (Form, bool)| (Kind::Time(form), if has_time { "timestamptz" } else { "date" });
        let name = hints.around.name;
        if let Some(form) = hints.time_format {
            return Ok(time((form.clone(), form.read(&self.times.first).is_none_or(|first| first.has_time))));
        }
        if let Some(ty) = self.typed {
            return Ok((Kind::Verbatim, ty));
        }
        if hints.sql_type.is_none() && !hints.around.is_declared {
            let has_only_gaps = self.values == 0 && self.gaps > 0 && self.missing.total == self.gaps;
            if hints.around.has_other_times && has_only_gaps {
                return Ok((Kind::Number { decimal: Decimal::Point, has_prefixes: false }, "double precision"));
            }
            if !hints.around.has_other_times && self.has_letter {
                return Ok((Kind::Text, "text"));
            }
        }
        if is("text varchar character char") || self.values == 0 && hints.sql_type.is_none() {
            return Ok((Kind::Text, "text"));
        }
        if is("bool boolean") || self.values == 0 || self.are_booleans(name) && hints.sql_type.is_none() {
            return Ok((Kind::Bool, "boolean"));
        }
        if is(NUMBER_TYPES) {
            if self.statuses.total == self.values {
                return Ok((Kind::Number { decimal: Decimal::Point, has_prefixes: false }, "double precision"));
            }
            if self.has_unclear_letters(name) && !hints.is_type_given && !self.fitting().is_empty() {
                bail!("do its letters stand for thousands and millions? Say --type {name}=numeric if they do");
            }
            return self.number(hints)?.with_context(|| self.misfit(0, name));
        }
        let around =
            Surroundings { is_declared: hints.around.is_declared || is("date timestamp timestamptz"), ..hints.around };
        if hints.sql_type.is_some() && !around.is_declared {
            return Ok((Kind::Verbatim, "text"));
        }
        if self.times.is_written() || around.is_declared && self.times.written_count() > 0 {
            return self.times.written_form(around).map(time);
        }
        let plain = self.fitting().first().map(|(_, tally)| *tally).filter(|_| self.unit.as_deref() == Some(""));
        let (bounds, digits_max) =
            (plain.map(|tally| (tally.min, tally.max)), plain.map_or(0, |tally| tally.digits_max));
        if let Some(form) = self.times.numeric_form(around, bounds, digits_max)? {
            return Ok(time(form));
        }
        if around.is_declared {
            bail!("{:?} is not a time in a known form. Say --time-column {name} and --time-format", self.times.first);
        }
        let has_states = self.statuses.total > 0
            && (!around.has_other_times
                || has_word(name, "status state result code")
                || 2 * self.statuses.total > self.values);
        if has_states || self.has_unclear_letters(name) {
            return Ok((Kind::Text, "text"));
        }
        if let Some(number) = self.number(hints)?.filter(|_| !self.is_code(name)) {
            if let Some((short, long)) = self.spelling.twins().filter(|_| !self.has_points) {
                bail!(
                    "are {short} and {long} the same number? Say --type {name}=float8 if they are, or else --text {name}"
                );
            }
            return Ok(number);
        }
        // A word among numbers is a mistake, not a reason to take all of them for text.
        for (which, valid) in self.valid_counts().into_iter().enumerate() {
            let misfits = self.values - valid - if which == 0 { self.statuses.total } else { 0 };
            if valid >= 3
                && misfits > 0
                && (misfits == 1 || misfits * 1000 <= self.values * MISFITS_PER_MILLE)
                && !self.is_code(name)
            {
                bail!(self.misfit(which, name));
            }
        }
        Ok((Kind::Text, "text"))
    }

    /// `12B` may be a seat, `300K` a temperature, and `1.5M` of memory a power of two.
    fn has_unclear_letters(&self, name: &str) -> bool {
        let is_count = self.unit.as_ref().is_some_and(|unit| number::prefixed(unit).1.is_empty());
        let has_fractions = self.numbers.iter().any(|tally| tally.fractions > 0);
        let is_clear = match is_count {
            true => {
                has_word(name, "vol volume count views followers cap")
                    || self.has_varied_units
                        && has_fractions
                        && !has_word(name, "size mem memory used free avail rss disk temp temperature")
            }
            false => self.has_varied_units,
        };
        self.is_abbreviated && !is_clear
    }

    fn is_code(&self, name: &str) -> bool {
        self.is_quoted_text || self.spelling.is_code(self.telling(name), self.is_marked_as_text)
    }

    /// The name, if it says anything about the type. A number of JSON is a number whatever its name is.
    fn telling<'a>(&self, name: &'a str) -> &'a str {
        if self.has_points { "" } else { name }
    }

    /// By itself, `t` may be a unit and `f` a sex.
    fn are_booleans(&self, name: &str) -> bool {
        let [trues, falses] = self.initials;
        let is_clear = trues > 0 && falses > 0 && !self.has_letter || has_word(name, "is has");
        self.booleans == self.values || trues + falses == self.values && is_clear
    }

    fn valid_counts(&self) -> [u64; 2] {
        [self.numbers[0].valid.max(self.numbers[1].valid), self.times.written_count()]
    }

    fn misfit(&self, which: usize, name: &str) -> String {
        let what = ["number", "time"][which];
        let words = self.words.counts.keys().cloned().collect::<Vec<_>>();
        let all = if which == 0 && words.len() > 1 {
            format!(". Its words include {}", listed(&words))
        } else {
            String::new()
        };
        match &self.misfits[which] {
            Some((line, text)) => format!(
                "{text:?} in line {line} is not a {what} like the others. Say --null {text:?} if it stands for a missing value, \
                 or --text {name} to take them all as text{all}"
            ),
            None => format!("its {what}s are not all written in the same way. Say --text {name} to take them as text"),
        }
    }

    fn number(&self, hints: &Hints<'_>) -> anyhow::Result<Option<(Kind, &'static str)>> {
        let (fitting, said) = (self.fitting(), if self.has_points { Some(Decimal::Point) } else { hints.decimal });
        let (decimal, tally) = match fitting[..] {
            [] => return Ok(None),
            [_, comma] if said == Some(Decimal::Comma) => comma,
            [(_, tally), _]
                if said.is_none() && tally.has_doubtful && (self.has_commas || hints.may_group_by_points) =>
            {
                let mark = if self.has_commas { ',' } else { '.' };
                bail!("is 1{mark}234 more than a thousand, or a little more than one? Say --decimal point or comma")
            }
            [first, ..] => first,
        };
        let ty = match (tally.fractions, tally.digits_max) {
            (0, 0..=18) if !self.has_prefixes => "bigint",
            (0, 19..) => "numeric",
            _ => tally.precision.widen("double precision"),
        };
        Ok(Some((Kind::Number { decimal, has_prefixes: self.has_prefixes }, ty)))
    }

    fn remarks(&self, kind: &Kind, name: &str) -> Vec<String> {
        let mut remarks = Vec::new();
        match kind {
            Kind::Time(form) => remarks.push(form.described()),
            Kind::Number { decimal, has_prefixes } => {
                remarks
                    .extend((*decimal == Decimal::Comma && self.has_commas).then(|| "with a decimal comma".to_owned()));
                let unit = self.unit.as_deref().unwrap_or_default();
                remarks.push(match (has_prefixes, number::prefixed(unit).1) {
                    (true, "") => "converted, with K for thousands, M for millions and B for billions".to_owned(),
                    (true, base) if base.starts_with("bytes") => {
                        format!("converted to {base}, with 1000 in a kB and 1024 in a KiB")
                    }
                    (true, base) => format!("converted to {base}"),
                    (false, _) if unit.is_empty() => String::new(),
                    (false, _) => format!("in {unit}, which is left out"),
                });
            }
            Kind::Text if self.is_code(name) && !self.fitting().is_empty() => {
                remarks.push("keeps its digits as they are; --type makes it a number".to_owned())
            }
            Kind::Text if self.is_abbreviated && !self.fitting().is_empty() => {
                remarks.push("numbers with letters; --type reads K as thousands and M as millions".to_owned())
            }
            Kind::Text if 2 * self.suffixed_count > self.values => {
                remarks.push("numbers with units that cannot be converted".to_owned())
            }
            Kind::Text if !self.fitting().is_empty() && self.statuses.total > 0 => {
                remarks.push("numbers and status words; --type makes the words NULL".to_owned())
            }
            Kind::Text
                if self.values > self.statuses.total && self.misfits[0].is_none() && self.fitting().is_empty() =>
            {
                remarks.push("numbers, but some with a decimal point and some with a comma".to_owned())
            }
            Kind::Text => {
                for ((valid, misfit), what) in
                    self.valid_counts().into_iter().zip(&self.misfits).zip(["numbers", "times"])
                {
                    if let Some((line, text)) = misfit.as_ref().filter(|_| 2 * valid >= self.values) {
                        remarks.push(format!("mostly {what}, but line {line} has {text:?}; see --null"));
                    }
                }
            }
            Kind::Bool | Kind::Verbatim => {}
        }
        let count = self.missing.total + self.statuses.total;
        if count > 0 && !matches!(kind, Kind::Text | Kind::Verbatim) {
            let words = self
                .missing
                .counts
                .iter()
                .chain(&self.statuses.counts)
                .map(|(word, count)| format!("{word:?} ({count})"));
            remarks.push(format!("{count} missing, such as {}", words.collect::<Vec<_>>().join(", ")));
        }
        remarks.retain(|remark| !remark.is_empty());
        remarks
    }
}
