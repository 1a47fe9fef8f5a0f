//! Lists that stand in the text of an option, such as `timescaledb.compress_orderby`. Each function fails on a syntax error.

use super::fold;
use sqlparser::ast::{Ident, OrderByExpr};
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::Token;

/// `a, b`.
pub fn names(text: &str) -> Result<Vec<Ident>, ParserError> {
    list(text, |parser| parser.parse_identifier())
}

/// `a DESC, b NULLS FIRST`.
pub fn orderings(text: &str) -> Result<Vec<OrderByExpr>, ParserError> {
    list(text, |parser| parser.parse_order_by_expr())
}

/// `minmax(a), bloom(b, c)`.
pub fn calls(text: &str) -> Result<Vec<(String, Vec<Ident>)>, ParserError> {
    list(text, |parser| {
        let kind = parser.parse_identifier()?;
        parser.expect_token(&Token::LParen)?;
        let columns = parser.parse_comma_separated(|parser| parser.parse_identifier())?;
        parser.expect_token(&Token::RParen)?;
        Ok((fold(&kind), columns))
    })
}

/// A comma-separated list to its last character; empty text is an empty list.
fn list<T>(text: &str, item: impl FnMut(&mut Parser<'_>) -> Result<T, ParserError>) -> Result<Vec<T>, ParserError> {
    if text.trim().is_empty() {
        return Ok(Vec::new());
    }
    let mut parser = crate::parser(text)?;
    let items = parser.parse_comma_separated(item)?;
    parser.expect_token(&Token::EOF)?;
    Ok(items)
}
