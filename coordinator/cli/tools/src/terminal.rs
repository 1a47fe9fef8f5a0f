//! Text for a person at a terminal.

use std::io::Write;
use unicode_width::UnicodeWidthStr;

/// How many characters of a long line are shown on each side of an error.
const AROUND_MAX: usize = 50;

/// Writes a line to standard error.
pub fn tell(text: &str) {
    let _ = writeln!(std::io::stderr(), "{}", escaped(text));
}

/// Without control characters, which a terminal would take for commands. Line breaks and tabs stay.
pub fn escaped(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        if c.is_control() && !matches!(c, '\n' | '\t') { out.extend(c.escape_default()) } else { out.push(c) }
    }
    out
}

/// The line of the character at `position`, which counts from 1, and a caret below it. Each begins with a line break.
pub fn pointer(sql: &str, position: usize) -> String {
    let sql = sql.replace(['\t', '\r'], " ");
    let (before, after) =
        sql.split_at(sql.char_indices().nth(position.saturating_sub(1)).map_or(sql.len(), |(at, _)| at));
    let (left, right) = (before.rsplit('\n').next().unwrap_or_default(), after.lines().next().unwrap_or_default());
    let left = left.char_indices().nth_back(AROUND_MAX).map_or(left.to_owned(), |(at, _)| format!("…{}", &left[at..]));
    let head = escaped(&format!("LINE {}: {left}", before.split('\n').count()));
    format!("\n{head}{}\n{}^", shortened(right, AROUND_MAX), " ".repeat(head.width()))
}

pub fn shortened(text: &str, characters_max: usize) -> String {
    text.char_indices().nth(characters_max).map_or_else(|| text.to_owned(), |(at, _)| format!("{}…", &text[..at]))
}
