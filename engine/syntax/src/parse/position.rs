//! Where things stand in a statement's text, and syntax errors that point there.

use super::secret;
use proto::{Error, SqlState};
use sqlparser::parser::ParserError;
use sqlparser::tokenizer::{Location, Token, TokenWithSpan};

/// The reader finds this mistake, although it is not one of syntax.
pub(super) const DUPLICATE_BODY: &str = "duplicate function body specified";

/// Where the literal stands that a message quotes: `invalid input syntax for type integer: "x"`. `None` when there are
/// several, and when the value came from elsewhere.
pub(super) fn quoted_literal(text: &str, message: &str) -> Option<u32> {
    let quoted = message.split_once('"')?.1.rsplit_once('"')?.0;
    let tokens = crate::tokens(text).ok()?;
    let is_quoted = |token: &&TokenWithSpan| match &token.token {
        Token::SingleQuotedString(literal) => literal == quoted,
        _ => false,
    };
    let mut found = tokens.iter().filter(is_quoted);
    let first = found.next()?;
    found.next().is_none().then(|| position(text, first.span.start))
}

/// Where the object of `column "x" does not exist` and its kin stands in the text.
pub(super) fn named_token(text: &str, message: &str) -> Option<u32> {
    let name = match message.strip_prefix("function ") {
        Some(rest) => rest.split('(').next()?,
        None => message.split('"').nth(1).or_else(|| message.split_whitespace().nth(1))?,
    };
    let name = name.rsplit('.').next()?;
    let tokens = crate::tokens(text).ok()?;
    let is_named =
        |token: &&TokenWithSpan| matches!(&token.token, Token::Word(word) if word.value.eq_ignore_ascii_case(name));
    let found = tokens.iter().position(|token| is_named(&token))?;
    // `schema.table` begins with the schema.
    let first = match found.checked_sub(2).map(|before| (&tokens[before].token, &tokens[before + 1].token)) {
        Some((Token::Word(_), Token::Period)) => found - 2,
        _ => found,
    };
    Some(position(text, tokens[first].span.start))
}

/// The position in a statement of the token at this line and column of the query string, in which the statement begins at
/// `start`. Blanks are skipped. `None` when no token of the statement begins there.
pub(super) fn token_at(text: &str, start: Location, (line, column): (u32, u32)) -> Option<u32> {
    let at = match u64::from(line).checked_sub(start.line)? {
        0 => Location { line: 1, column: u64::from(column).checked_sub(start.column)? + 1 },
        below => Location { line: below + 1, column: column.into() },
    };
    let tokens = crate::tokens(text).ok()?;
    let mut rest = tokens.iter().skip_while(|token| token.span.start != at);
    let found = rest.find(|token| !matches!(token.token, Token::Whitespace(_)))?;
    Some(position(text, found.span.start))
}

/// The statement's own text, from its first to its last token.
pub(super) fn slice(sql: &str, tokens: &[&TokenWithSpan]) -> String {
    let (Some(first), Some(last)) = (tokens.first(), tokens.last()) else { return String::new() };
    let start = byte_offset(sql, first.span.start);
    let end = byte_offset(sql, last.span.end);
    sql.get(start..end.max(start)).unwrap_or(sql).to_owned()
}

pub(super) fn byte_offset(sql: &str, at: Location) -> usize {
    let line_start = match at.line {
        0 | 1 => 0,
        line => sql.match_indices('\n').nth(line as usize - 2).map_or(sql.len(), |(index, _)| index + 1),
    };
    let in_line = sql[line_start..].char_indices().nth((at.column as usize).saturating_sub(1));
    in_line.map_or(sql.len(), |(index, _)| line_start + index)
}

/// Character position from 1, as ErrorResponse counts.
pub(super) fn position(sql: &str, at: Location) -> u32 {
    (sql[..byte_offset(sql, at)].chars().count() + 1) as u32
}

pub(super) fn syntax(message: impl Into<String>, position: u32) -> Error {
    Error::new(SqlState::SYNTAX_ERROR, message).position(position)
}

pub(super) fn near(sql: &str, token: &TokenWithSpan) -> Error {
    match token.token {
        Token::EOF => end_of_input(sql),
        _ => {
            let start = byte_offset(sql, token.span.start);
            let text = sql.get(start..byte_offset(sql, token.span.end)).filter(|text| !text.is_empty());
            let text = match text {
                // Behind a word that is mistyped it may be one.
                Some(text) if text.ends_with(['\'', '$']) && secret::mentions_password(sql) => "'********'".to_owned(),
                Some(text) => text.to_owned(),
                None => token.token.to_string(),
            };
            syntax(format!("syntax error at or near \"{text}\""), position(sql, token.span.start))
        }
    }
}

pub(super) fn end_of_input(sql: &str) -> Error {
    syntax("syntax error at end of input", (sql.chars().count() + 1) as u32)
}

/// sqlparser says where it stopped only in words: `Expected: …, found: x at Line: 1, Column: 8`.
pub(super) fn parser_error(sql: &str, tokens: &[TokenWithSpan], error: ParserError) -> Error {
    if matches!(&error, ParserError::ParserError(text) if text == DUPLICATE_BODY) {
        return Error::new(proto::SqlState::new("42P13"), DUPLICATE_BODY);
    }
    let message = match error {
        ParserError::RecursionLimitExceeded => {
            return Error::new(SqlState::STATEMENT_TOO_COMPLEX, "stack depth limit exceeded");
        }
        ParserError::ParserError(message) | ParserError::TokenizerError(message) => message,
    };
    if message.starts_with("Found multiple") {
        return Error::new(SqlState::SYNTAX_ERROR, "conflicting or redundant options");
    }
    let number = |after: &str| {
        let rest = &message[message.rfind(after)? + after.len()..];
        rest.chars().take_while(char::is_ascii_digit).collect::<String>().parse::<u64>().ok()
    };
    match (number("at Line: "), number("Column: ")) {
        (Some(line), Some(column)) => {
            let at = Location { line, column };
            match tokens.iter().find(|token| token.span.start == at) {
                Some(token) => near(sql, token),
                None => syntax(format!("syntax error: {message}"), position(sql, at)),
            }
        }
        _ if message.contains("found: EOF") => end_of_input(sql),
        _ => Error::new(SqlState::SYNTAX_ERROR, format!("syntax error: {message}")),
    }
}
