//! The memory that a text will need as tokens and syntax trees, estimated before either exists.

use planner::{Engine, Memory};
use proto::Result;
use resources::interrupt;
use service::tokens::token;
use syntax::SQL_BYTES_MAX;
use syntax::parse::{Parsed, parse, plain_values};

/// Texts below this size are not counted, so that small statements run even when large ones hold all memory.
const COUNTED_TEXT_BYTES_MIN: usize = 16 << 10;

/// A statement that needs this much, about 10,000 tokens, keeps its thread busy for so long that other tasks must move to
/// another. For an ordinary batch of rows, moving them would cost more than it saves.
pub const BLOCKING_BYTES_MIN: usize = 8 << 20;

/// The peak of resident memory for each name, constant or operator, measured on long lists. It covers the copies of the tree
/// that a session makes; the engine counts plans itself.
const TOKEN_BYTES: usize = 800;
/// For each blank, comma and parenthesis, which are tokens but no part of a tree. Plain rows of VALUES have none.
const SEPARATOR_BYTES: usize = 200;
/// Copies of a long text constant.
const TEXT_COPIES: usize = 8;

/// `CREATE OR REPLACE FUNCTION` has this many.
const HEAD_WORDS: usize = 4;

/// As [`parse`], for a text whose length a client decides: the memory for a long one is reserved first.
///
/// # Errors
/// Also `53200` when there is not enough.
pub fn parse_counted(engine: &Engine, sql: &str) -> Result<Vec<Parsed>> {
    counted(engine, sql, || parse(sql))
}

/// As [`parse_counted`], where `read` parses the text.
pub fn counted(engine: &Engine, sql: &str, read: impl FnOnce() -> Result<Vec<Parsed>>) -> Result<Vec<Parsed>> {
    let Some(bytes) = memory_bytes(sql).filter(|_| sql.len() <= SQL_BYTES_MAX) else { return read() };
    let _memory = engine.statement_memory(bytes)?;
    let mut statements = if bytes < BLOCKING_BYTES_MIN { parse(sql) } else { interrupt::blocking(read) }?;
    statements.iter_mut().for_each(|parsed| parsed.memory_bytes = Some(bytes));
    Ok(statements)
}

/// To be held while the statement is prepared or runs. A statement that only waits holds nothing, or a pool of idle connections would
/// keep everybody else out.
///
/// # Errors
/// `53200` when there is not enough.
pub fn reserve(parsed: &Parsed, engine: &Engine) -> Result<Option<Memory>> {
    parsed.memory_bytes.map(|bytes| engine.statement_memory(bytes)).transpose()
}

/// `None` for a text that is too short to count.
fn memory_bytes(sql: &str) -> Option<usize> {
    if sql.len() < COUNTED_TEXT_BYTES_MIN {
        return None;
    }
    let (values, rest) = plain_values(sql).unwrap_or((0, sql));
    let (tokens, separators) = count(rest, true);
    Some((values + tokens) * TOKEN_BYTES + separators * SEPARATOR_BYTES + sql.len() * TEXT_COPIES)
}

/// Tokens that become parts of a tree, and those that only separate them. A quoted text is one token. The body of a routine is
/// also cut into tokens at once, though parsed statement by statement, so with `opens_bodies` those count as separators.
fn count(sql: &str, opens_bodies: bool) -> (usize, usize) {
    let (mut tokens, mut separators, mut rest) = (0, 0, sql);
    let (mut statement_start, mut is_routine) = (0, false);
    while let Some(first) = rest.chars().next() {
        let (length, kind) = token(rest, first);
        let token = &rest[..length];
        rest = &rest[length..];
        if opens_bodies
            && is_routine
            && let Some(body) = unquoted(token)
        {
            let (inner_tokens, inner_separators) = count(body, false);
            separators += inner_tokens + inner_separators;
        }
        match first {
            ';' => (statement_start, is_routine) = (tokens, false),
            ',' | '(' | ')' => separators += 1,
            _ if kind.is_none() => separators += 1,
            // The fraction of a number, and the second half of a text with a doubled quote, add no token.
            '.' => rest = rest.trim_start_matches(|c: char| c.is_ascii_digit()),
            '\'' if rest.starts_with('\'') => {}
            _ => {
                let names_routine = ["do", "function", "procedure"].iter().any(|word| token.eq_ignore_ascii_case(word));
                is_routine |= names_routine && tokens - statement_start < HEAD_WORDS;
                tokens += 1;
            }
        }
    }
    (tokens, separators)
}

/// What follows the opening quote of a text.
fn unquoted(token: &str) -> Option<&str> {
    match token.strip_prefix('$') {
        Some(tagged) => Some(tagged.split_once('$')?.1),
        None => token.trim_start_matches(['e', 'E']).strip_prefix('\''),
    }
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
            assert_eq!(count(&format!("SELECT {text},2,3"), true).0, 4, "{text}");
        }
    }

    #[test]
    fn code_in_a_body_counts_and_data_in_a_text_does_not() {
        let list = "1,".repeat(100_000);
        let bytes = |sql: String| memory_bytes(&sql).unwrap();
        let data = bytes(format!("SELECT '{list}'"));
        assert!(bytes(format!("CREATE TABLE t AS SELECT '{list}'")) < 2 * data);
        assert!(bytes(format!("DO $$ BEGIN PERFORM '{list}'; END $$")) < 2 * data);
        assert!(bytes(format!("DO $$ BEGIN PERFORM {list}1; END $$")) > 10 * data);
    }
}
