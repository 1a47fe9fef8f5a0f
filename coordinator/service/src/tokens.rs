//! Where texts, names and comments end in SQL: as much of it as front ends need, which understand no statement.

/// Words before which an expression has ended, or not begun: what follows is an operand.
const BEFORE_OPERAND: &str = "all and any as asc between by case date desc distinct else escape except fetch from having ilike in \
    intersect interval is like limit not offset on or returning select set similar then timestamp \
    timestamptz union values when where";

/// What a token is to the one behind it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Before {
    Operand,
    Other,
}

/// The length of what stands first, and what it is before what follows. `None`: blanks and comments change nothing.
pub fn token(text: &str, first: char) -> (usize, Option<Before>) {
    let until = |end: Option<usize>| end.unwrap_or(text.len());
    let operand = Some(Before::Operand);
    match first {
        c if c.is_whitespace() => (c.len_utf8(), None),
        '-' if text.starts_with("--") => (until(text.find('\n')), None),
        '/' if text.starts_with("/*") => (comment(text), None),
        '\'' => (string(text, false), operand),
        '"' => (until(text[1..].find('"').map(|end| end + 2)), operand),
        '$' => {
            let end = text[1..].find(|c: char| !(c.is_alphanumeric() || c == '_'));
            let tag = end.filter(|end| text[end + 1..].starts_with('$')).map(|end| &text[..end + 2]);
            match tag {
                Some(tag) => (until(text[tag.len()..].find(tag).map(|end| end + 2 * tag.len())), operand),
                None => (1, Some(Before::Other)),
            }
        }
        ')' | ']' => (1, operand),
        c if c.is_alphanumeric() || c == '_' => {
            let length = until(text.find(|c: char| !(c.is_alphanumeric() || c == '_' || c == '$')));
            let word = text[..length].to_ascii_lowercase();
            if word == "e" && text[length..].starts_with('\'') {
                return (length + string(&text[length..], true), operand);
            }
            let is_before = !c.is_ascii_digit() && BEFORE_OPERAND.split(' ').any(|before| before == word);
            (length, Some(if is_before { Before::Other } else { Before::Operand }))
        }
        other => (other.len_utf8(), Some(Before::Other)),
    }
}

fn string(text: &str, escapes: bool) -> usize {
    let mut characters = text.char_indices().skip(1);
    while let Some((at, c)) = characters.next() {
        match c {
            '\\' if escapes => drop(characters.next()),
            // Two of them are one within the string; the second begins another token, which is a string as well.
            '\'' => return at + 1,
            _ => {}
        }
    }
    text.len()
}

/// The length of the block comment at the beginning.
pub(crate) fn comment(text: &str) -> usize {
    let (mut depth, mut at) = (0, 0);
    while at < text.len() {
        match &text.as_bytes()[at..] {
            [b'/', b'*', ..] => (depth, at) = (depth + 1, at + 2),
            [b'*', b'/', ..] => (depth, at) = (depth - 1, at + 2),
            _ => at += 1,
        }
        if depth == 0 {
            return at;
        }
    }
    text.len()
}
