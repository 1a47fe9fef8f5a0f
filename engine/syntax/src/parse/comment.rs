//! COMMENT ON what sqlparser does not read: the parts of a table. `routine` reads the comments on functions.

use super::words::Words;
use sqlparser::ast::FunctionDesc;
use sqlparser::tokenizer::{Token, TokenWithSpan};

#[derive(Debug, Clone)]
pub enum Commented {
    Function(FunctionDesc),
    /// A constraint or a trigger, and whose it is.
    Part {
        is_trigger: bool,
        name: String,
        table: (Option<String>, String),
    },
}

/// What the statement says: NULL takes the comment away.
pub(super) struct Clause<'a> {
    pub text: Option<String>,
    /// Behind COMMENT ON.
    object: Words<'a>,
}

pub(super) fn clause<'a>(significant: &'a [&'a TokenWithSpan]) -> Option<Clause<'a>> {
    let mut words = Words { tokens: significant, next: 0 };
    if !words.take_all(&["COMMENT", "ON"]) {
        return None;
    }
    let start = words.next;
    let mut end = Words { tokens: significant, next: significant.len().checked_sub(2)? };
    if !end.take("IS") {
        return None;
    }
    let is_gone = end.take("NULL");
    let text = match end.tokens.last().map(|token| &token.token)? {
        _ if is_gone => None,
        Token::SingleQuotedString(text) => Some(text.clone()),
        _ => return None,
    };
    Some(Clause { text, object: Words { tokens: &significant[..significant.len() - 2], next: start } })
}

impl Clause<'_> {
    pub fn part(&self) -> Option<Commented> {
        let mut words = Words { ..self.object };
        let is_trigger = words.take("TRIGGER");
        if !is_trigger && !words.take("CONSTRAINT") {
            return None;
        }
        let name = words.name()?;
        words.take("ON").then_some(())?;
        let table = words.relation()?;
        words.is_done().then_some(Commented::Part { is_trigger, name, table })
    }
}
