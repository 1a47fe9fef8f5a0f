//! A statement with its text, and the positions of errors in that text.

use crate::ast::{CreateStmt, DdlStmt, Statement};
use crate::lexer::{Kind, Lexer, Token};
use proto::{Error, SqlState};

/// One statement and the text it was read from.
#[derive(Debug, Clone)]
pub struct Parsed {
    pub statement: Statement,
    pub text: String,
    /// The number of characters before it in the query string.
    pub offset: u32,
    /// The number of bytes before it in the text that its locations point into; `None` when they are not to be used.
    pub start: Option<usize>,
    /// The databases in the names of the objects that it defines or maintains. The binder checks those of queries and writes.
    pub databases: Vec<String>,
    /// The notices about names in the query string that were cut to 63 bytes.
    pub truncations: Vec<String>,
    /// The warnings about clauses that are accepted and ignored.
    pub warnings: Vec<Error>,
    /// The memory that working on it takes, if it is part of a long text.
    pub memory_bytes: Option<usize>,
}

impl Parsed {
    pub fn new(statement: Statement, text: String, offset: u32) -> Parsed {
        let (databases, truncations, warnings) = Default::default();
        Parsed { statement, text, offset, start: None, databases, truncations, warnings, memory_bytes: None }
    }

    /// As [`Parsed::locate`], for an error of preparing this very statement: the binder may have said where it is.
    pub fn locate_bound(&self, error: Error) -> Error {
        let at = self.offset_of(&error).filter(|at| Lexer::new(&self.text).any(|token| token.start == *at));
        locate(&self.text, self.offset, self.pointing(error, at))
    }

    /// Gives a position to an error of running the statement. A definition is bound as it runs, so its errors say where they are.
    /// For other statements, see [`locate`].
    pub fn locate(&self, error: Error) -> Error {
        match self.statement.as_ddl() {
            None if matches!(self.statement, Statement::Do { .. }) && error.code == SqlState::SYNTAX_ERROR => {
                let at = self.offset_of(&error);
                self.pointing(error, at)
            }
            None | Some(DdlStmt::CreateTable(CreateStmt { query: Some(Statement::Execute(_)), .. })) => {
                locate(&self.text, self.offset, error)
            }
            Some(DdlStmt::View(_) | DdlStmt::CreateTable(CreateStmt { query: Some(_), .. })) => {
                self.locate_bound(error)
            }
            Some(_) => {
                let at = self.offset_of(&error);
                self.pointing(error, at)
            }
        }
    }

    fn offset_of(&self, error: &Error) -> Option<usize> {
        (error.location? as usize).checked_sub(self.start?).filter(|at| *at < self.text.len())
    }

    fn pointing(&self, error: Error, at: Option<usize>) -> Error {
        Error {
            position: at.map(|at| self.offset + position(&self.text, at)).or(error.position),
            location: None,
            ..error
        }
    }
}

/// Points an error at the name or the literal that it is about, if that is a token of the statement. `offset` is as in [`Parsed`].
pub fn locate(text: &str, offset: u32, error: Error) -> Error {
    let at = match error.code {
        _ if error.position.is_some() => None,
        SqlState::UNDEFINED_COLUMN | SqlState::UNDEFINED_TABLE | SqlState::UNDEFINED_FUNCTION => {
            named_token(text, &error.message)
        }
        SqlState::INVALID_TEXT_REPRESENTATION
        | SqlState::INVALID_DATETIME_FORMAT
        | SqlState::DATETIME_FIELD_OVERFLOW
        | SqlState::NUMERIC_VALUE_OUT_OF_RANGE => quoted_literal(text, &error.message),
        _ => None,
    };
    Error { position: at.map(|at| offset + position(text, at)).or(error.position), ..error }
}

/// Clients count characters, from 1.
pub(crate) fn position(text: &str, byte_offset: usize) -> u32 {
    text[..text.floor_char_boundary(byte_offset)].chars().count() as u32 + 1
}

/// Where the literal stands that a message quotes: `invalid input syntax for type integer: "x"`. `None` when there are
/// several, and when the value came from elsewhere.
fn quoted_literal(text: &str, message: &str) -> Option<usize> {
    let quoted = message.split_once('"')?.1.rsplit_once('"')?.0;
    let is_quoted = |token: &Token| token.kind == Kind::String && token.value().is_ok_and(|value| value == quoted);
    let mut found = Lexer::new(text).filter(is_quoted);
    found.next().filter(|_| found.next().is_none()).map(|only| only.start)
}

/// Where the object of a message such as `column "x" does not exist` stands.
fn named_token(text: &str, message: &str) -> Option<usize> {
    let name = match message.strip_prefix("function ") {
        Some(rest) => rest.split('(').next()?,
        None => message.split('"').nth(1).or_else(|| message.split_whitespace().nth(1))?,
    };
    let (name, tokens) = (name.rsplit('.').next()?, Lexer::new(text).collect::<Vec<_>>());
    let is_named = |token: &Token| token.is_name() && token.value().is_ok_and(|value| value.eq_ignore_ascii_case(name));
    let found = tokens.iter().position(is_named)?;
    Some(match &tokens[..found] {
        [.., schema, dot] if schema.is_name() && dot.is(".") => schema.start,
        _ => tokens[found].start,
    })
}
