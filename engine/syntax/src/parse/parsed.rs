//! A statement with its text, and the positions of errors in that text.

use super::Command;
use super::position::{named_token, quoted_literal, token_at};
use proto::{Error, SqlState};
use sqlparser::tokenizer::Location;

/// One statement and the text it was read from.
#[derive(Debug, Clone)]
pub struct Parsed {
    pub command: Command,
    pub text: String,
    /// Characters before it in the query string.
    pub offset: u32,
    /// Where it begins in the text that the spans of `command` point into; `None` when they are not to be used.
    pub start: Option<Location>,
    /// The databases in the names of its objects, which `command` does not keep.
    pub databases: Vec<String>,
    /// The notices about names in the query string that were cut to 63 bytes.
    pub truncations: Vec<String>,
    /// The memory that working on it takes, if it is part of a long text.
    pub memory_bytes: Option<usize>,
}

impl Parsed {
    pub fn new(command: Command, text: String, offset: u32) -> Parsed {
        Parsed {
            command,
            text,
            offset,
            start: None,
            databases: Vec::new(),
            truncations: Vec::new(),
            memory_bytes: None,
        }
    }

    /// As [`Parsed::locate`], for an error of preparing this very statement: the binder may have said where it is.
    pub fn locate_bound(&self, error: Error) -> Error {
        let position = error.location.zip(self.start).and_then(|(at, start)| token_at(&self.text, start, at));
        match position {
            Some(position) => error.without_location().position(self.offset + position),
            None => self.locate(error.without_location()),
        }
    }

    /// Points an error at the name or the literal it is about, as PostgreSQL does, where that is a token of the statement.
    pub fn locate(&self, error: Error) -> Error {
        if error.position.is_some() {
            return error;
        }
        let position = match error.code {
            SqlState::UNDEFINED_COLUMN | SqlState::UNDEFINED_TABLE | SqlState::UNDEFINED_FUNCTION => {
                named_token(&self.text, &error.message)
            }
            SqlState::INVALID_TEXT_REPRESENTATION
            | SqlState::INVALID_DATETIME_FORMAT
            | SqlState::DATETIME_FIELD_OVERFLOW
            | SqlState::NUMERIC_VALUE_OUT_OF_RANGE => quoted_literal(&self.text, &error.message),
            _ => None,
        };
        match position {
            Some(position) => error.position(self.offset + position),
            None => error,
        }
    }
}
