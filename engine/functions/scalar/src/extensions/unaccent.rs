//! `unaccent`, which replaces letters with accents, ligatures and typographic signs by plain ones.

use super::rows::by_row;
use crate::scalar::Function;
use proto::{Error, Result, SqlState};
use std::collections::HashMap;
use std::sync::LazyLock;

static REPLACEMENTS: LazyLock<HashMap<char, &str>> = LazyLock::new(|| {
    let lines = include_str!("unaccent.tsv").lines().skip(1).map(|line| line.split_once('\t').unwrap_or((line, "")));
    lines.flat_map(|(characters, plain)| characters.chars().map(move |c| (c, plain))).collect()
});

pub(crate) fn functions() -> Vec<Function> {
    vec![
        by_row!("unaccent", |text: String| -> String { unaccented(text) }).stable(),
        by_row!("unaccent_with", |dictionary: String, text: String| -> String {
            check_dictionary(dictionary)?;
            unaccented(text)
        })
        .stable(),
    ]
}

fn unaccented(text: &str) -> String {
    let mut plain = String::with_capacity(text.len());
    for c in text.chars() {
        match if c.is_ascii() { None } else { REPLACEMENTS.get(&c) } {
            Some(replacement) => plain.push_str(replacement),
            None => plain.push(c),
        }
    }
    plain
}

/// There is only the extension's own, in whatever schema.
fn check_dictionary(name: &str) -> Result<()> {
    match name.rsplit('.').next() {
        Some(last) if last.trim_matches('"').eq_ignore_ascii_case("unaccent") => Ok(()),
        _ => Err(Error::new(SqlState::UNDEFINED_OBJECT, format!("text search dictionary \"{name}\" does not exist"))),
    }
}
