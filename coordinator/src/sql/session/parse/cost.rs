//! The memory that a text will need as tokens and syntax trees, estimated before either exists.

use crate::service::tokens::token;

/// Texts below this size are not counted, so that small statements run even when large ones hold all memory.
const COUNTED_TEXT_BYTES_MIN: usize = 16 << 10;

/// The peak of resident memory for each name, constant or operator, measured on long lists. It covers the copies of the tree
/// that a session makes; the engine counts plans itself.
const TOKEN_BYTES: usize = 800;
/// For each blank, comma and parenthesis, which are tokens but no part of a tree. Plain rows of VALUES have none.
const SEPARATOR_BYTES: usize = 200;
/// Copies of a long text constant.
const TEXT_COPIES: usize = 8;

/// `None` for a text that is too short to count.
pub fn memory_bytes(sql: &str) -> Option<usize> {
    if sql.len() < COUNTED_TEXT_BYTES_MIN {
        return None;
    }
    let (tokens, separators) = count(sql);
    let separators = if super::values::is_plain(sql) { 0 } else { separators };
    Some(tokens * TOKEN_BYTES + separators * SEPARATOR_BYTES + sql.len() * TEXT_COPIES)
}

/// Tokens that become parts of a tree, and those that only separate them. A quoted text is one token, unless its statement is
/// one whose texts hold code.
fn count(sql: &str) -> (usize, usize) {
    let (mut tokens, mut separators, mut holds_code, mut rest) = (0, 0, None, sql);
    while let Some(first) = rest.chars().next() {
        let (length, kind) = token(rest, first);
        let token = &rest[..length];
        rest = &rest[length..];
        match first {
            ';' => holds_code = None,
            ',' | '(' | ')' => separators += 1,
            _ if kind.is_none() => separators += 1,
            // The fraction of a number, and the second half of a text with a doubled quote, add no token.
            '.' => rest = rest.trim_start_matches(|c: char| c.is_ascii_digit()),
            '\'' if rest.starts_with('\'') && holds_code == Some(false) => {}
            _ => {
                let is = |word: &str| token.eq_ignore_ascii_case(word);
                let is_code = *holds_code.get_or_insert_with(|| is("do") || is("create"));
                tokens += 1;
                // The body of a routine is cut into tokens at once, and parsed statement by statement.
                separators += if is_code { length } else { 0 };
            }
        }
    }
    (tokens, separators)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The danger: a quote that is misread hides a long list from the count.
    #[test]
    fn texts_and_comments_are_one_token_and_hide_nothing_after_them() {
        for text in [
            "'a,b'",
            r"E'\',\\'",
            "$x$ $$,' $x$",
            "\"a,'\"",
            "1/* /* ' */ , */",
            "1-- ',\n",
            "a$b$",
            "1.5",
            "'a''b'",
            "ü",
        ] {
            assert_eq!(count(&format!("SELECT {text},2,3")).0, 4, "{text}");
        }
    }
}
