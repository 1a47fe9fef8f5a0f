//! A statement with parameters in the place of some of its constants, for the statement cache.

use super::{Parsed, parse_one};
use sqlparser::tokenizer::{Location, Token};

/// `sql` is one statement. `$1` stands for the first of `constants`, and so on. Each is given by where its token begins, and by
/// whether the minus before it belongs to it. `None` if the statement cannot be read that way.
pub fn with_placeholders(sql: &str, constants: &[(Location, bool)]) -> Option<Parsed> {
    let mut tokens = syntax::tokens(sql).ok()?;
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
