//! The memory that a text will need as tokens and syntax trees, estimated before either exists.

use planner::{Engine, Memory};
use proto::{Result, serving};
use syntax::lexer::{Kind, Lexer};
use syntax::{Parsed, SQL_BYTES_MAX, parse};

/// Texts below this size are not counted, so that small statements run even when large ones hold all memory.
const COUNTED_TEXT_BYTES_MIN: usize = 16 << 10;

/// For each name, constant or operator. It covers the bound tree and the copies that a session makes; the engine counts plans itself.
const TOKEN_BYTES: usize = 600;
/// For each comma, parenthesis, dot and minus, which add little or nothing to a tree.
const SEPARATOR_BYTES: usize = 50;
/// For each token in the body of a routine. It is cut into tokens at once, but parsed statement by statement.
const BODY_TOKEN_BYTES: usize = 200;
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
    let Some(bytes) = memory_bytes(sql).filter(|_| sql.len() <= SQL_BYTES_MAX) else { return serving::run(read) };
    let _memory = engine.statement_memory(bytes)?;
    let mut statements = serving::run(read)?;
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
    let (mut bytes, mut words_count, mut is_routine) = (sql.len() * TEXT_COPIES, 0, false);
    for token in Lexer::new(sql) {
        bytes += if matches!(token.text, "," | "(" | ")" | "." | "-" | ";") { SEPARATOR_BYTES } else { TOKEN_BYTES };
        match token.kind {
            Kind::Word if words_count < HEAD_WORDS => {
                is_routine |= token.is_any(&["DO", "FUNCTION", "PROCEDURE"]);
                words_count += 1;
            }
            Kind::String if is_routine => {
                bytes += Lexer::new(&token.value().unwrap_or_default()).count() * BODY_TOKEN_BYTES
            }
            Kind::Punctuation if token.is(";") => (words_count, is_routine) = (0, false),
            _ => {}
        }
    }
    Some(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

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
