//! Tells codes from numbers. A postal code, a phone number or a version only looks like a number, and would lose its spelling as one.

use crate::names::is_among;
use crate::number::Number;
use std::collections::BTreeSet;

/// A column holds versions if its name ends in one of these words.
const VERSION_WORDS: &str = "version firmware fw revision";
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
        let is_digits = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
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
        match self.has_fraction {
            true => !self.has_non_version && name.rsplit('_').next().is_some_and(|word| is_among(word, VERSION_WORDS)),
            false => is_marked || self.has_padded || !self.has_negative && (self.has_phone || self.has_letter),
        }
    }

    /// Two values that are the same number, but may be different versions.
    pub fn twins(&self) -> Option<(&String, &String)> {
        let mut pairs =
            self.versions.iter().filter_map(|short| Some((short, self.versions.get(&format!("{short}0"))?)));
        pairs.next().filter(|_| !self.has_non_version)
    }
}
