//! The names that a pattern or a quoted identifier stands for.

use crate::context::Allowed;

/// A longer pattern is not looked up, because it would be copied for each name that starts like it.
const PATTERN_BYTES_MAX: usize = 256;

pub(super) fn like(text: &str) -> Option<Allowed> {
    pattern(text, '_', "%")
}

/// `^name$`, or `^(name)$` as psql writes it.
pub(super) fn regex(text: &str) -> Option<Allowed> {
    let whole = text.strip_prefix('^')?.strip_suffix('$')?;
    pattern(between(whole, '(', ')').unwrap_or(whole), '.', "^$[]()|*+?{}")
}

/// The only name for which `quote_ident` can give `text`.
pub(super) fn unquoted(text: &str) -> String {
    between(text, '"', '"').map_or_else(|| text.to_owned(), |name| name.replace("\"\"", "\""))
}

fn between(text: &str, first: char, last: char) -> Option<&str> {
    text.strip_prefix(first)?.strip_suffix(last)
}

/// A pattern that has none of the `special` characters, and in which `any` stands for one character.
fn pattern(text: &str, any: char, special: &str) -> Option<Allowed> {
    let (mut characters, mut pattern) = ((text.len() <= PATTERN_BYTES_MAX).then(|| text.chars())?, Vec::new());
    while let Some(character) = characters.next() {
        pattern.push(match character {
            '\\' => Some(characters.next().filter(|next| [any, '\\'].contains(next) || special.contains(*next))?),
            _ if special.contains(character) => return None,
            _ => (character != any).then_some(character),
        });
    }
    let name = pattern.iter().copied().collect::<Option<String>>();
    Some(name.map_or(Allowed::Pattern(pattern), |name| Allowed::Names([name].into())))
}
