//! Text to tokens, and tokens to a parser.

use super::dialect::Postgres;
use sqlparser::ast::{Expr, Statement};
use sqlparser::keywords::Keyword;
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::{Token, TokenWithSpan, Tokenizer, TokenizerError};

/// Nested parentheses, sub-queries and operators that the parser follows before it gives up.
const RECURSION_MAX: usize = 128;

/// Keywords of other databases that sqlparser reserves in every dialect. In PostgreSQL they are ordinary names.
const FOREIGN_KEYWORDS: &[Keyword] = &[
    Keyword::MEMBER,
    Keyword::MINUS,
    Keyword::OPEN,
    Keyword::OUTPUT,
    Keyword::PREWHERE,
    Keyword::SETTINGS,
    Keyword::SORT,
    Keyword::TOP,
];

/// # Errors
/// For a quote or a comment that is never closed.
pub fn tokens(sql: &str) -> Result<Vec<TokenWithSpan>, TokenizerError> {
    let mut tokens = Tokenizer::new(&Postgres, sql).tokenize_with_location()?;
    for token in &mut tokens {
        if let Token::Word(word) = &mut token.token
            && FOREIGN_KEYWORDS.contains(&word.keyword)
        {
            word.keyword = Keyword::NoKeyword;
        }
    }
    Ok(tokens)
}

/// [`tokens`] without their positions.
///
/// # Errors
/// As [`tokens`].
pub fn bare_tokens(sql: &str) -> Result<Vec<Token>, TokenizerError> {
    Ok(tokens(sql)?.into_iter().map(|token| token.token).collect())
}

pub fn parser_of(tokens: Vec<TokenWithSpan>) -> Parser<'static> {
    Parser::new(&Postgres).with_recursion_limit(RECURSION_MAX).with_tokens_with_locations(tokens)
}

/// # Errors
/// For a quote or a comment that is never closed.
pub fn parser(sql: &str) -> Result<Parser<'static>, ParserError> {
    Ok(parser_of(tokens(sql)?))
}

/// # Errors
/// For a syntax error.
pub fn statements(sql: &str) -> Result<Vec<Statement>, ParserError> {
    parser(sql)?.parse_statements()
}

/// Reads the expression that the text begins with.
///
/// # Errors
/// For a syntax error.
pub fn expression(sql: &str) -> Result<Expr, ParserError> {
    parser(sql)?.parse_expr()
}
