//! The collations, and the keys by which those of a language sort.
//!
//! Invariants
//! - All are deterministic: two texts are equal only if their bytes are.
//! - Definitions store names, so no locale ever leaves `locales.txt`.
//! - Continuous aggregates store keys. A release whose ICU makes other keys must have these computed again.

use crate::PgType;
use icu_collator::options::CollatorOptions;
use icu_collator::{CollatorBorrowed, CollatorPreferences};
use icu_locale_core::Locale;
use proto::budget::allowance;
use proto::{Error, Result, SqlState};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::sync::LazyLock;
use unicode_normalization::char::is_combining_mark;

/// It is stored as its name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Collation(&'static Entry);

#[derive(Debug, PartialEq, Eq)]
struct Entry {
    oid: u32,
    name: String,
    /// ICU's. Without one, texts sort by their bytes.
    locale: Option<&'static str>,
}

const DEFAULT_OID: u32 = 100;
/// PostgreSQL has no fixed oids for the collations from here on.
const FIRST_FREE_OID: u32 = 12_340;
/// It sorts before the hexadecimal digits of a key.
const END_OF_WEIGHTS: char = ' ';
/// ICU compares each combining mark with the others that follow the same letter, and cannot be interrupted. No language has more than
/// a few in a row, and Unicode's stream-safe format allows 30.
const MARKS_IN_ROW_USUAL: usize = 30;
/// How many such comparisons a text may need beyond the usual ones. That is one run of about 2,000 marks.
const MARK_PAIRS_MAX: usize = 2_000_000;

static ALL: LazyLock<Vec<Entry>> = LazyLock::new(|| {
    let bytewise = ["default", "C", "POSIX", "ucs_basic", "C.utf8", "C.UTF-8"];
    let mut all = Vec::from(bytewise.map(|name| (name.to_owned(), None)));
    all.push(("unicode".to_owned(), Some("und")));
    for locale in include_str!("locales.txt").split_whitespace() {
        all.push((format!("{locale}-x-icu"), Some(locale)));
        if let Some((language, country)) = locale.split_once('-').filter(|(_, country)| country.len() == 2) {
            all.extend(["", ".utf8", ".UTF-8"].map(|ending| (format!("{language}_{country}{ending}"), Some(locale))));
        }
    }
    let oids = [DEFAULT_OID, 950, 951].into_iter().chain(FIRST_FREE_OID..);
    all.into_iter().zip(oids).map(|((name, locale), oid)| Entry { oid, name, locale }).collect()
});

impl Collation {
    pub fn all() -> impl Iterator<Item = Collation> {
        ALL.iter().map(Collation)
    }

    /// As an extension, the case of the letters does not matter.
    pub fn named(name: &str) -> Option<Collation> {
        Collation::all().find(|own| own.name().eq_ignore_ascii_case(name))
    }

    pub fn name(self) -> &'static str {
        self.0.name.as_str()
    }

    pub fn oid(self) -> u32 {
        self.0.oid
    }

    pub fn locale(self) -> Option<&'static str> {
        self.0.locale
    }

    pub fn is_default(self) -> bool {
        self.0.oid == DEFAULT_OID
    }

    /// Whether it sorts otherwise than by bytes.
    pub fn is_linguistic(self) -> bool {
        self.0.locale.is_some()
    }
}

/// Makes keys: texts whose bytes sort as the given texts do in a collation. A key is ICU's weights in hexadecimal digits, a blank, and
/// the text itself, which breaks ties.
pub struct Collator(CollatorBorrowed<'static>);

impl Collator {
    /// # Errors
    /// `42704` if `name` is not that of a linguistic collation.
    pub fn named(name: &str) -> Result<Collator> {
        let missing = || Error::new(SqlState::UNDEFINED_OBJECT, format!("no language has the collation \"{name}\""));
        let locale = Collation::named(name).and_then(Collation::locale).ok_or_else(missing)?;
        let preferences = CollatorPreferences::from(Locale::try_from_str(locale).map_err(|_| missing())?);
        icu_collator::Collator::try_new(preferences, CollatorOptions::default()).map(Collator).map_err(|_| missing())
    }

    /// What the comparisons of `ty` ignore has no weight. They ignore it in the rest of the key as well.
    ///
    /// # Errors
    /// `54000` for a text with thousands of combining marks in a row.
    pub fn key(&self, text: &str, ty: &PgType) -> Result<String> {
        const DIGITS: &[u8; 16] = b"0123456789abcdef";
        allowance::require(7 * text.len());
        check_marks(text)?;
        let lowered = (*ty == PgType::Citext).then(|| text.to_lowercase());
        let weighed = if matches!(ty, PgType::Bpchar(_)) { text.trim_end_matches(' ') } else { text };
        let mut weights = Vec::<u8>::with_capacity(2 * text.len());
        let Ok(()) = self.0.write_sort_key_to(lowered.as_deref().unwrap_or(weighed), &mut weights);
        let mut key = String::with_capacity(2 * weights.len() + 1 + text.len());
        for weight in weights {
            key.extend([weight >> 4, weight & 15].map(|digit| char::from(DIGITS[usize::from(digit)])));
        }
        key.push(END_OF_WEIGHTS);
        Ok(key + text)
    }

    /// The weights in a key. They sort as keys do, but texts that differ may have the same. `None` for what is no key.
    pub fn weights_of(key: &str) -> Option<Vec<u8>> {
        let digit = |digit: &u8| char::from(*digit).to_digit(16).filter(|_| !digit.is_ascii_uppercase());
        let pairs = key.split(END_OF_WEIGHTS).next()?.as_bytes().chunks(2);
        pairs.map(|pair| u8::try_from(digit(&pair[0])? * 16 + digit(pair.get(1)?)?).ok()).collect()
    }

    /// The text of which a key was made.
    pub fn text_of(key: &str) -> &str {
        key.split_once(END_OF_WEIGHTS).map_or("", |(_, text)| text)
    }
}

fn check_marks(text: &str) -> Result<()> {
    if text.is_ascii() {
        return Ok(());
    }
    let (mut in_row, mut pairs_count) = (0_usize, 0);
    for c in text.chars() {
        in_row = if is_combining_mark(c) { in_row + 1 } else { 0 };
        pairs_count += in_row.saturating_sub(MARKS_IN_ROW_USUAL);
        if pairs_count > MARK_PAIRS_MAX {
            let message = "a text has too many combining marks in a row to be sorted in a language";
            return Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message).hint("Sort it with COLLATE \"C\"."));
        }
    }
    Ok(())
}

impl PgType {
    /// Whether it is a text or an array of texts.
    pub fn is_collatable(&self) -> bool {
        use PgType::{Bpchar, Citext, Name, Text, Varchar};
        matches!(self.innermost().0, Text | Varchar(_) | Bpchar(_) | Name | Citext)
    }
}

impl Serialize for Collation {
    fn serialize<S: Serializer>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error> {
        serializer.serialize_str(self.name())
    }
}

impl<'de> Deserialize<'de> for Collation {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> std::result::Result<Collation, D::Error> {
        let name = String::deserialize(deserializer)?;
        Collation::named(&name).ok_or_else(|| serde::de::Error::custom(format!("collation {name} does not exist")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_locale_has_rules() {
        for collation in Collation::all().filter(|own| own.name().ends_with("-x-icu")) {
            let key = Collator::named(collation.name()).unwrap().key("a b", &PgType::Text).unwrap();
            assert_eq!(Collator::text_of(&key), "a b");
        }
    }

    #[test]
    fn digits_can_count_as_numbers() {
        let collator = Collator::named("und-u-kn-true-x-icu").unwrap();
        assert!(collator.key("rack 9", &PgType::Text).unwrap() < collator.key("rack 10", &PgType::Text).unwrap());
    }
}
