//! What the text and binary forms of `tsvector` and `tsquery` share.

use crate::tokens::is_space;
use proto::{Error, Result, SqlState};
use std::borrow::Cow;
use std::fmt::{self, Write};

pub(crate) const LEXEME_BYTES_MAX: usize = 2047;
/// For the lexemes and positions of one value.
pub(crate) const VALUE_BYTES_MAX: usize = (1 << 20) - 1;

pub(crate) fn too_large(message: impl Into<String>) -> Error {
    Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message.into())
}

pub(crate) fn check_length(lexeme: &str) -> Result<()> {
    match lexeme.len() {
        0 => Err(Error::new(SqlState::ZERO_LENGTH_CHARACTER_STRING, "lexeme array may not contain empty strings")),
        1..=LEXEME_BYTES_MAX => Ok(()),
        bytes => Err(too_large(format!("word is too long ({bytes} bytes, max {LEXEME_BYTES_MAX} bytes)"))),
    }
}

pub(crate) fn write_quoted(lexeme: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    f.write_char('\'')?;
    for piece in lexeme.split_inclusive(['\'', '\\']) {
        f.write_str(piece)?;
        f.write_str(&piece[piece.trim_end_matches(['\'', '\\']).len()..])?;
    }
    f.write_char('\'')
}

pub(crate) struct TextReader<'a> {
    type_name: &'static str,
    whole: &'a str,
    pub rest: &'a str,
}

impl<'a> TextReader<'a> {
    pub fn new(type_name: &'static str, whole: &'a str) -> TextReader<'a> {
        TextReader { type_name, whole, rest: whole }
    }

    pub fn error(&self, what: &str) -> Error {
        Error::new(SqlState::SYNTAX_ERROR, format!("{what} in {}: \"{}\"", self.type_name, self.whole))
    }

    /// Skips spaces, and looks at the next character.
    pub fn peek(&mut self) -> Option<char> {
        self.take_while(is_space);
        self.rest.chars().next()
    }

    pub fn take(&mut self, expected: char) -> bool {
        self.rest.strip_prefix(expected).map(|rest| self.rest = rest).is_some()
    }

    pub fn take_while(&mut self, belongs: impl FnMut(char) -> bool) -> &'a str {
        let taken;
        (taken, self.rest) = self.rest.split_at(self.rest.len() - self.rest.trim_start_matches(belongs).len());
        taken
    }

    /// A word of a vector. It is borrowed if it stands in quotes and has no escapes, as nearly all stored ones do.
    pub fn lexeme(&mut self) -> Result<Cow<'a, str>> {
        if let Some(quoted) = self.rest.strip_prefix('\'')
            && let Some(end @ 1..) = quoted.bytes().position(|byte| matches!(byte, b'\'' | b'\\'))
            && let Some(rest) = quoted[end..].strip_prefix('\'').filter(|rest| !rest.starts_with('\''))
        {
            self.rest = rest;
            return Ok(Cow::Borrowed(&quoted[..end]));
        }
        self.word("").map(Cow::Owned)
    }

    /// A word in quotes, or one up to a space, a colon or one of the `operators`.
    pub fn word(&mut self, operators: &str) -> Result<String> {
        let is_quoted = self.take('\'');
        let ends = |c| if is_quoted { c == '\'' } else { c == ':' || is_space(c) || operators.contains(c) };
        let mut word = String::from(if self.take(':') { ":" } else { "" });
        loop {
            word.push_str(self.take_while(|c| c != '\\' && !ends(c)));
            if self.take('\\') {
                let mut chars = self.rest.chars();
                word.push(chars.next().ok_or_else(|| self.error("syntax error"))?);
                self.rest = chars.as_str();
            } else if let Some(rest) = self.rest.strip_prefix("''") {
                word.push('\'');
                self.rest = rest;
            } else if word.is_empty() || (is_quoted && !self.take('\'')) {
                return Err(self.error("syntax error"));
            } else {
                return Ok(word);
            }
        }
    }
}

pub(crate) struct BinaryReader<'a>(pub &'a [u8]);

impl<'a> BinaryReader<'a> {
    pub fn bytes<const N: usize>(&mut self) -> Result<[u8; N]> {
        let bytes;
        (bytes, self.0) = self.0.split_first_chunk().ok_or_else(malformed)?;
        Ok(*bytes)
    }

    pub fn lexeme(&mut self) -> Result<&'a str> {
        let text = std::ffi::CStr::from_bytes_until_nul(self.0).ok().and_then(|text| text.to_str().ok());
        let text = text.filter(|text| check_length(text).is_ok()).ok_or_else(malformed)?;
        self.0 = &self.0[text.len() + 1..];
        Ok(text)
    }

    pub fn finish<T>(self, value: T) -> Result<T> {
        if self.0.is_empty() { Ok(value) } else { Err(malformed()) }
    }
}

pub(crate) fn malformed() -> Error {
    Error::new(SqlState::INVALID_BINARY_REPRESENTATION, "incorrect binary data format")
}
