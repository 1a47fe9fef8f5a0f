//! The names that a pattern or a quoted identifier stands for.

use crate::rewrites::narrow_catalog_scans::table::Allowed;

/// A longer pattern is not looked up, because it would be copied for each name that starts like it.
const PATTERN_BYTES_MAX: usize = 256;

pub(crate) fn like(text: &str) -> Option<Allowed> {
    let (start, special) = pattern(text, '_', "%")?;
    allowed(start, special.is_none())
}

/// `^start…`, `^name$`, or `^(name)$` as psql writes it.
pub(crate) fn regex(text: &str) -> Option<Allowed> {
    let text = text.strip_prefix('^')?;
    let whole = text.strip_suffix('$').map(|whole| between(whole, '(', ')').unwrap_or(whole));
    let text = whole.unwrap_or(text);
    let (mut start, special) = pattern(text, '.', "^$[]()|*+?{}")?;
    if special.is_some() && text.contains(['|', '(', ')']) {
        return None;
    }
    // A quantifier makes the character before it optional.
    start.pop_if(|_| special.is_some_and(|special| "*+?{".contains(special)));
    allowed(start, whole.is_some() && special.is_none())
}

/// The only name for which `quote_ident` can give `text`.
pub(crate) fn unquoted(text: &str) -> String {
    between(text, '"', '"').map_or_else(|| text.to_owned(), |name| name.replace("\"\"", "\""))
}

fn between(text: &str, first: char, last: char) -> Option<&str> {
    text.strip_prefix(first)?.strip_suffix(last)
}

/// The pattern before the first of the `special` characters, and that character. `any` stands for one character.
fn pattern(text: &str, any: char, special: &str) -> Option<(Vec<Option<char>>, Option<char>)> {
    let (mut characters, mut pattern) = ((text.len() <= PATTERN_BYTES_MAX).then(|| text.chars())?, Vec::new());
    while let Some(character) = characters.next() {
        pattern.push(match character {
            '\\' => Some(characters.next().filter(|next| [any, '\\'].contains(next) || special.contains(*next))?),
            _ if special.contains(character) => return Some((pattern, Some(character))),
            _ => (character != any).then_some(character),
        });
    }
    Some((pattern, None))
}

fn allowed(pattern: Vec<Option<char>>, is_whole: bool) -> Option<Allowed> {
    if !is_whole {
        return pattern.iter().any(Option::is_some).then_some(Allowed::Prefix(pattern));
    }
    let name = pattern.iter().copied().collect::<Option<String>>();
    Some(name.map_or(Allowed::Pattern(pattern), |name| Allowed::Names([name].into())))
}
