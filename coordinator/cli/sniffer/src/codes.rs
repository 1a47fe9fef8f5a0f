//! Tells codes from numbers. A postal code, a phone number or a version only looks like a number, and would lose its spelling as one.

use crate::column::is_missing;
use crate::names::is_among;
use crate::number::Number;
use crate::record::Record;
use std::collections::BTreeSet;

/// A column holds versions if its name ends in one of these words.
const VERSION_WORDS: &str = "version firmware fw revision";
/// The same for postal codes, whose name may also end in `_code`.
const POSTAL_WORDS: &str = "zip zipcode postal postalcode postcode plz";
/// No international phone number is shorter.
const PHONE_DIGITS_MIN: usize = 7;
/// So many values are kept to find a pair such as 1.1 and 1.10.
const VERSIONS_MAX: usize = 100;

/// How the numbers of a column are written.
#[derive(Debug, Clone, Default)]
pub struct Spelling {
    has_padded: bool,
    /// Some value is written as `+4722334455`.
    has_phone: bool,
    /// Some value is written as `12E3`. Programs print `1.2E4`, `12e+03` or `1e6`.
    has_letter: bool,
    has_negative: bool,
    has_fraction: bool,
    /// Some value is not written as `1` or `1.10`.
    has_non_version: bool,
    /// The values that end in `.1`, `.10`, `.2` or `.20`.
    versions: BTreeSet<String>,
}

impl Spelling {
    /// `number` is what the field means as one.
    pub fn note(&mut self, field: &str, number: &Number) {
        let is_lot = !number.is_whole
            && field.split_once(['e', 'E']).is_some_and(|(before, after)| {
                is_digits(before) && is_digits(after) && (before.len() > 1 || field.contains('E'))
            });
        self.has_padded |= number.is_padded;
        self.has_phone |= field.starts_with('+') && number.digits >= PHONE_DIGITS_MIN;
        self.has_letter |= is_lot;
        self.has_negative |= number.text.starts_with('-');
        self.has_fraction |= !number.is_whole && !is_lot;
        if !self.has_non_version {
            let (major, minor) = field.split_once('.').unwrap_or((field, "0"));
            self.has_non_version = !is_digits(major) || !is_digits(minor) || minor.len() > 1 && minor.starts_with('0');
            if matches!(minor, "1" | "10" | "2" | "20")
                && self.versions.len() < VERSIONS_MAX
                && !self.versions.contains(field)
            {
                self.versions.insert(field.to_owned());
            }
        }
    }

    /// `is_marked`: the file says that some value is a text.
    pub fn is_code(&self, name: &str, is_marked: bool) -> bool {
        let last_word = name.trim_end_matches("_code").rsplit('_').next().unwrap_or_default();
        self.matters(name) || !self.has_fraction && (is_marked || is_among(last_word, POSTAL_WORDS))
    }

    /// Whether some code could not be told from the number that it would become.
    pub fn matters(&self, name: &str) -> bool {
        match self.has_fraction {
            true => !self.has_non_version && name.rsplit('_').next().is_some_and(|word| is_among(word, VERSION_WORDS)),
            false => self.has_padded || !self.has_negative && (self.has_phone || self.has_letter),
        }
    }

    /// Two values that are the same number, but may be different versions.
    pub fn twins(&self) -> Option<(&String, &String)> {
        let mut pairs =
            self.versions.iter().filter_map(|short| Some((short, self.versions.get(&format!("{short}0"))?)));
        pairs.next().filter(|_| !self.has_non_version)
    }
}

/// Finds the columns whose numbers are all in quotes, by which a file says that they are texts. Some programs quote everything, and
/// others all numbers with fractions, so quotes count only if the file leaves a like value unquoted.
pub struct Quotes {
    /// For each column, the last of these that applies to some value.
    columns: Vec<Written>,
    /// Whether quotes make a text of `"123"`, and of `"1.10"`.
    mark_digits: bool,
    mark_decimals: bool,
    /// The file may be one of our downloads, which quote only texts.
    has_byte_order_mark: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Written {
    QuotedDigits,
    QuotedDecimals,
    Otherwise,
}

impl Quotes {
    pub fn new(columns_count: usize, is_json: bool, has_byte_order_mark: bool) -> Quotes {
        let columns = vec![Written::QuotedDigits; columns_count];
        Quotes { columns, mark_digits: is_json, mark_decimals: false, has_byte_order_mark }
    }

    pub fn note(&mut self, row: &Record) {
        let is_decimal =
            |text: &str| text.split_once('.').is_some_and(|(whole, rest)| is_digits(whole) && is_digits(rest));
        for (at, written) in self.columns.iter_mut().enumerate() {
            let (field, is_quoted) = (row.get(at), row.is_quoted(at));
            self.mark_decimals = self.mark_decimals || !is_quoted && is_decimal(field.trim_start_matches('-'));
            let is_known = *written == Written::Otherwise && (is_quoted || self.mark_digits);
            if is_known || is_missing(field) {
                continue;
            }
            self.mark_digits |= !is_quoted;
            self.mark_decimals |= !is_quoted && self.has_byte_order_mark;
            *written = (*written).max(match is_quoted {
                true if is_digits(field) => Written::QuotedDigits,
                true if is_decimal(field) => Written::QuotedDecimals,
                _ => Written::Otherwise,
            });
        }
    }

    pub fn mark_as_text(&self, at: usize) -> bool {
        match self.columns[at] {
            Written::QuotedDigits => self.mark_digits,
            Written::QuotedDecimals => self.mark_decimals,
            Written::Otherwise => false,
        }
    }
}

fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}
