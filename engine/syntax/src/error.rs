//! sqlparser's errors in PostgreSQL's words.

use proto::{Error, SqlState};
use sqlparser::parser::ParserError;

/// What a client is told of `sql parser error: Expected: …, found: x at Line: 1, Column: 8`.
pub fn parser_error(error: ParserError) -> Error {
    let text = match error {
        ParserError::TokenizerError(text) | ParserError::ParserError(text) => text,
        ParserError::RecursionLimitExceeded => return crate::depth::too_deep(),
    };
    let found = text
        .split_once("found: ")
        .map(|(_, rest)| rest.split_once(" at Line:").map_or(rest, |(token, _)| token).trim().to_owned());
    let message = match found.as_deref() {
        Some("EOF" | "") => "syntax error at end of input".to_owned(),
        Some(token) => format!("syntax error at or near \"{}\"", token.trim_matches('\'')),
        None if text.contains("Unterminated string literal") => "unterminated quoted string".to_owned(),
        None => format!("syntax error: {}", text.split_once(" at Line:").map_or(text.as_str(), |(head, _)| head)),
    };
    Error::new(SqlState::SYNTAX_ERROR, message)
}

/// As [`parser_error`], with the character position in `sql`.
pub fn syntax_error(error: ParserError, sql: &str) -> Error {
    let text = error.to_string();
    let position = line_and_column(&text).and_then(|(line, column)| {
        let before: usize = sql.split('\n').take(line.checked_sub(1)?).map(|l| l.chars().count() + 1).sum();
        u32::try_from(before + column).ok()
    });
    let error = parser_error(error);
    match position {
        Some(position) => error.position(position),
        None => error,
    }
}

fn line_and_column(text: &str) -> Option<(usize, usize)> {
    let (_, rest) = text.split_once("Line: ")?;
    let (line, rest) = rest.split_once(", Column: ")?;
    let digits: String = rest.chars().take_while(char::is_ascii_digit).collect();
    Some((line.parse().ok()?, digits.parse().ok()?))
}
