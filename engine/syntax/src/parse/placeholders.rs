//! A statement with parameters in the place of some of its constants, for the statement cache.

use super::{Parsed, parse_one};
use sqlparser::tokenizer::{Location, Token};
use std::fmt::Write;

/// `sql` is one statement. `$1` stands for the first of `constants`, and so on. Each is given by where its token begins, and by
/// whether the minus before it belongs to it. `None` if the statement cannot be read that way.
pub fn with_placeholders(sql: &str, constants: &[(Location, bool)]) -> Option<Parsed> {
    let mut tokens = crate::tokens(sql).ok()?;
    tokens.retain(|token| token.token != Token::SemiColon);
    for ((start, is_negative), number) in constants.iter().zip(1..) {
        let at = tokens.iter().position(|token| token.span.start == *start)?;
        tokens[at].token = Token::Placeholder(format!("${number}"));
        if *is_negative {
            let sign = tokens[..at].iter().rposition(|token| !matches!(token.token, Token::Whitespace(_)))?;
            (tokens.remove(sign).token == Token::Minus).then_some(())?;
        }
    }
    parse_one(sql, &tokens).ok()
}

#[derive(Debug)]
pub struct Constant {
    pub text: String,
    pub at: Location,
    pub number: bool,
}

/// Appends `sql` without its constants to `key`. Returns the constants, and whether the statement has parameters of its own.
/// `None` unless it is one statement, and if a long name calls for a notice.
pub fn normalize(sql: &str, key: &mut String) -> Option<(Vec<Constant>, bool)> {
    let mut tokens = crate::reader::uncut_tokens(sql).ok()?;
    crate::reader::cut_names(&mut tokens).is_empty().then_some(())?;
    let (mut constants, mut ended, mut parameterised) = (Vec::new(), false, false);
    for token in &tokens {
        let constant = |text: &str, number| Constant { text: text.to_owned(), at: token.span.start, number };
        match &token.token {
            Token::EOF => break,
            Token::SemiColon => ended = true,
            Token::Whitespace(_) => key.push(' '),
            _ if ended => return None,
            Token::SingleQuotedString(text) => {
                constants.push(constant(text, false));
                key.push_str("?s");
            }
            Token::Number(text, false) => {
                constants.push(constant(text, true));
                key.push_str("?n");
            }
            other => {
                parameterised |= matches!(other, Token::Placeholder(_));
                // As it is told apart from all others, not as it was written: quotes within quotes would look alike.
                write!(key, "{other:?}").ok()?;
            }
        }
    }
    Some((constants, parameterised))
}
