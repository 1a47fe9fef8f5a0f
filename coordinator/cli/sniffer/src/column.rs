//! A column as it is read and written.

use crate::names::is_among;
use crate::number::{self, Decimal};
use crate::precision::Precision;
use crate::record::Record;
use crate::time::{Form, Timeline};
use anyhow::Context;
use unicode_normalization::{UnicodeNormalization, is_nfc};

/// What stands for a missing value among numbers and times. Among texts it is a value.
const MISSING: &str = "na,n/a,n.a.,n/e,n/d,n.d.,n.v.,k.a.,nat,<na>,null,(null),\\n,none,nil,undefined,unavailable,unknown,missing,\
    no data,nodata,not available,m,mm,mq,#n/a,#nv,#div/0!,#value!,#wert!,#ref!,#name?,#num!,#null!";

/// Historians and loggers write a short phrase with one of these words in place of a reading.
const STATUS_WORDS: &str =
    "bad fail failed failure fault timeout shutdown shut offline invalid disconnected configure overrange underrange";
const STATUS_PHRASES: &str = "pt created,scan off,no sample,no result,not connect,not connected,out of serv,out of service,over range,under range,out of range,unit down,arc off-line,comm error";

#[derive(Debug, Clone, PartialEq)]
pub enum Kind {
    Text,
    Bool,
    /// `has_prefixes`: values such as `850 W` and `1.2 kW` are brought to the unit without a prefix.
    Number {
        decimal: Decimal,
        has_prefixes: bool,
    },
    Time(Form),
    /// The server reads the values as they are.
    Verbatim,
}

#[derive(Debug, Clone)]
pub struct Column {
    /// Of its field in a row.
    pub place: usize,
    pub name: String,
    pub sql_type: String,
    /// A flag or an annotation in the file names its type.
    pub is_type_stated: bool,
    /// What its values look like, which may differ from the type that the table gives it.
    pub detected_type: &'static str,
    /// Of a column of numbers.
    pub precision: Option<Precision>,
    pub kind: Kind,
    /// It has no values, so its type is arbitrary.
    pub is_empty: bool,
    /// How its values are read, where that is not plain.
    pub remarks: Vec<String>,
    /// Of a column of times.
    pub timeline: Option<Timeline>,
}

pub fn is_missing(field: &str) -> bool {
    let is_word = || MISSING.split(',').any(|word| word.eq_ignore_ascii_case(field));
    field.chars().all(|c| "-–—.,*?/_# ".contains(c)) || !field.ends_with(|c: char| c.is_ascii_digit()) && is_word()
}

pub fn is_status(field: &str) -> bool {
    if field.len() > 24 || field.contains(char::is_numeric) {
        return false;
    }
    let field = field.to_lowercase();
    field.split([' ', '\u{a0}', '_', '-']).any(|word| is_among(word, STATUS_WORDS))
        || STATUS_PHRASES.split(',').any(|phrase| phrase == field)
}

/// Whether it is no point in time. The infinities are kept, and the others become NULL.
pub fn is_missing_time(field: &str) -> bool {
    is_missing(field) || field.eq_ignore_ascii_case("nan") || is_infinite(field)
}

fn is_infinite(field: &str) -> bool {
    matches!(field, "infinity" | "-infinity")
}

pub fn is_boolean(field: &str) -> bool {
    field.eq_ignore_ascii_case("true") || field.eq_ignore_ascii_case("false")
}

impl Column {
    /// Its value as SQL reads it; `None` is NULL.
    ///
    /// # Errors
    /// For a value that is not of the column's kind.
    pub fn value_in(&self, row: &Record) -> anyhow::Result<Option<String>> {
        let written = row.get(self.place);
        let field = written.trim();
        let value = match &self.kind {
            Kind::Verbatim if written.is_empty() && !self.holds_texts() => return Ok(None),
            Kind::Text if row.value(self.place).is_some() => Some(written.to_owned()),
            Kind::Verbatim if row.value(self.place).is_some() => match &self.timeline {
                Some(timeline) => timeline.text(row.number, field).or_else(|| Some(written.to_owned())),
                None => Some(written.to_owned()),
            },
            Kind::Text | Kind::Verbatim if written.is_empty() => return Ok(None),
            // macOS stores accents apart: two spellings of one name would be two names.
            Kind::Text if !is_nfc(written) => Some(written.nfc().collect()),
            Kind::Text | Kind::Verbatim => Some(written.to_owned()),
            _ if is_missing(field) => return Ok(None),
            Kind::Bool => Some(field.to_ascii_lowercase()),
            Kind::Number { .. } if is_status(field) => return Ok(None),
            Kind::Number { decimal, has_prefixes } => {
                match number::measured(field).or_else(|| number::abbreviated(field)) {
                    Some((plain, unit)) if *has_prefixes => {
                        number::parse(&plain, *decimal).map(|number| number.scaled(number::prefixed(unit).0))
                    }
                    Some((plain, _)) => number::parse(&plain, *decimal).map(|number| number.text),
                    None => number::parse(field, *decimal).map(|number| number.text),
                }
            }
            Kind::Time(_) if is_infinite(field) => Some(field.to_owned()),
            Kind::Time(_) if is_missing_time(field) => return Ok(None),
            Kind::Time(_) => self.timeline.as_ref().and_then(|timeline| timeline.text(row.number, field)),
        };
        value.map(Some).with_context(|| format!("column \"{}\": {field:?} is not of type {}", self.name, self.sql_type))
    }

    /// Whether an empty text is a value of its type.
    fn holds_texts(&self) -> bool {
        let ty = self.sql_type.to_lowercase();
        !ty.ends_with(']') && (ty.contains("text") || ty.contains("char") || ty == "name")
    }
}

/// The type that holds the values of both.
pub fn wider<'a>(a: &'a str, b: &'a str) -> &'a str {
    const NUMBERS: [&str; 6] = ["smallint", "integer", "bigint", "real", "double precision", "numeric"];
    let are = |types: &[&str]| types.contains(&a) && types.contains(&b);
    if a == b {
        return a;
    }
    let families: [&[&'static str]; 4] = [&NUMBERS[..3], &NUMBERS[..5], &NUMBERS, &["date", "timestamptz"]];
    families.into_iter().find(|family| are(family)).map_or("text", |family| family[family.len() - 1])
}
