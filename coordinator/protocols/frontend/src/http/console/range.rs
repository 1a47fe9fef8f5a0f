//! The page's time range in a statement. `$from`, `$to` and `$step` become constants, so they work wherever a constant does, and
//! monitoring shows a statement that can be run again.

use crate::http::answer::{invalid, too_large};
use crate::http::points::literal;
use proto::Result;
use std::ops::Range;
use syntax::lexer::{Kind, Lexer};

const PLACEHOLDERS: [(&str, &str); 3] = [("from", "timestamptz"), ("to", "timestamptz"), ("step", "interval")];
const USES_MAX: usize = 1000;
const VALUE_BYTES_MAX: usize = 64;

pub struct Expansion {
    pub sql: String,
    /// The bytes of each constant in `sql`, and the length of its placeholder. Both are ASCII.
    constants: Vec<(Range<usize>, usize)>,
}

impl Expansion {
    /// A placeholder without a value stays, and is a syntax error.
    pub fn new(written: &str, value_of: impl Fn(&str) -> Option<String>) -> Result<Expansion> {
        let values = PLACEHOLDERS.map(|(name, ty)| Some((name, ty, value_of(name)?)));
        let (mut sql, mut constants, mut copied) = (String::new(), Vec::new(), 0);
        let mut sign_end = None;
        for token in Lexer::new(written) {
            if sign_end == Some(token.start)
                && token.kind == Kind::Word
                && let Some((name, ty, value)) = values.iter().flatten().find(|(name, ..)| token.is(name))
            {
                if !value.is_ascii() || value.len() > VALUE_BYTES_MAX {
                    return Err(invalid(format!("invalid value for ${name}")));
                }
                if constants.len() == USES_MAX {
                    return Err(too_large(USES_MAX, "uses of the time range"));
                }
                sql.push_str(&written[copied..token.start - 1]);
                let start = sql.len();
                sql.push_str(&format!("{}::{ty}", literal(value)));
                constants.push((start..sql.len(), name.len() + 1));
                copied = token.end();
            }
            sign_end = (token.text == "$").then(|| token.end());
        }
        Ok(Expansion { sql: sql + &written[copied..], constants })
    }

    pub fn uses_range(&self) -> bool {
        !self.constants.is_empty()
    }

    /// Where a character of `sql` is in the written text. Both positions count from 1.
    pub fn written_position(&self, position: u32) -> u32 {
        let at = self.sql.chars().take(position.saturating_sub(1) as usize).map(char::len_utf8).sum::<usize>();
        let added = self.constants.iter().map(|(constant, written)| match at < constant.end {
            true => at.saturating_sub(constant.start),
            false => constant.len() - written,
        });
        position - added.sum::<usize>() as u32
    }
}
