//! Text to tokens, and tokens to a parser.

use super::dialect::Postgres;
use sqlparser::ast::{DollarQuotedString, Expr, Statement};
use sqlparser::keywords::Keyword;
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::{Location, Token, TokenWithSpan, Tokenizer, TokenizerError, Whitespace};

/// Nested parentheses, sub-queries and operators that the parser follows before it gives up.
pub const RECURSION_MAX: usize = 128;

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

/// PostgreSQL cuts every longer name.
const NAME_BYTES_MAX: usize = 63;

/// Every string is a `SingleQuotedString`, however it was quoted, and long names are cut.
///
/// # Errors
/// For a quote or a comment that is never closed.
pub fn tokens(sql: &str) -> Result<Vec<TokenWithSpan>, TokenizerError> {
    let mut tokens = uncut_tokens(sql)?;
    cut_names(&mut tokens);
    Ok(tokens)
}

/// Returns PostgreSQL's notice for each name that was too long.
pub fn cut_names(tokens: &mut [TokenWithSpan]) -> Vec<String> {
    let mut notices = Vec::new();
    for token in tokens {
        if let Token::Word(word) = &mut token.token
            && word.value.len() > NAME_BYTES_MAX
        {
            let whole = if word.quote_style.is_some() { word.value.clone() } else { word.value.to_ascii_lowercase() };
            word.value = whole[..whole.floor_char_boundary(NAME_BYTES_MAX)].to_owned();
            notices.push(format!("identifier \"{whole}\" will be truncated to \"{}\"", word.value));
        }
    }
    notices
}

/// # Errors
/// As [`tokens`].
pub fn uncut_tokens(sql: &str) -> Result<Vec<TokenWithSpan>, TokenizerError> {
    let mut tokens = if sql.contains("&>") { with_overright(sql)? } else { tokenized(sql)? };
    mend_range_operators(&mut tokens);
    join_strings(&mut tokens)?;
    for token in &mut tokens {
        match &mut token.token {
            Token::Word(word) if FOREIGN_KEYWORDS.contains(&word.keyword) => word.keyword = Keyword::NoKeyword,
            Token::Word(word) if word.quote_style.is_none() && word.value.eq_ignore_ascii_case("analyse") => {
                word.keyword = Keyword::ANALYZE;
            }
            Token::EscapedStringLiteral(text)
            | Token::UnicodeStringLiteral(text)
            | Token::DollarQuotedString(DollarQuotedString { value: text, .. }) => {
                token.token = Token::SingleQuotedString(std::mem::take(text));
            }
            _ => {}
        }
    }
    Ok(tokens)
}

/// A string continues in one that begins the next line. A blank takes the place of that.
fn join_strings(tokens: &mut [TokenWithSpan]) -> Result<(), TokenizerError> {
    let mut rest = tokens.iter_mut().filter(|token| !matches!(token.token, Token::Whitespace(_)));
    let Some(mut last) = rest.next() else { return Ok(()) };
    for next in rest {
        let is_below = next.span.start.line > last.span.end.line;
        match (&mut last.token, &next.token) {
            (Token::SingleQuotedString(text), Token::SingleQuotedString(more)) if is_below => text.push_str(more),
            (Token::EscapedStringLiteral(text), Token::SingleQuotedString(more)) if is_below => {
                text.push_str(&unescaped("E", more, next.span.start)?);
            }
            (Token::UnicodeStringLiteral(text), Token::SingleQuotedString(more)) if is_below => {
                text.push_str(&unescaped("U&", more, next.span.start)?);
            }
            _ => {
                last = next;
                continue;
            }
        }
        last.span.end = next.span.end;
        next.token = Token::Whitespace(Whitespace::Space);
    }
    Ok(())
}

/// What `text` means within a string that has this prefix.
fn unescaped(prefix: &str, text: &str, location: Location) -> Result<String, TokenizerError> {
    match tokenized(&format!("{prefix}{}", crate::literal(text))).as_deref() {
        Ok([TokenWithSpan { token: Token::EscapedStringLiteral(text) | Token::UnicodeStringLiteral(text), .. }]) => {
            Ok(text.clone())
        }
        _ => Err(TokenizerError { message: "invalid escape in a continued string".to_owned(), location }),
    }
}

fn tokenized(sql: &str) -> Result<Vec<TokenWithSpan>, TokenizerError> {
    Tokenizer::new(&Postgres, sql).tokenize_with_location()
}

/// sqlparser loses the character after the operator `&>`, so `&&` stands in for it. A first pass tells the operator from the same
/// characters within quotes.
fn with_overright(sql: &str) -> Result<Vec<TokenWithSpan>, TokenizerError> {
    let operators = tokenized(&sql.replace("&>", "&&"))?.into_iter().filter(|token| token.token == Token::Overlap);
    let mut starts = operators.map(|token| token.span.start).peekable();
    let (mut text, mut replaced, mut at) = (sql.to_owned(), Vec::new(), Location::new(1, 1));
    for (offset, character) in sql.char_indices() {
        if starts.next_if_eq(&at).is_some() && sql[offset..].starts_with("&>") {
            text.replace_range(offset..offset + 2, "&&");
            replaced.push(at);
        }
        at = if character == '\n' { Location::new(at.line + 1, 1) } else { Location::new(at.line, at.column + 1) };
    }
    let mut tokens = tokenized(&text)?;
    for token in tokens.iter_mut().filter(|token| replaced.binary_search(&token.span.start).is_ok()) {
        token.token = Token::CustomBinaryOperator("&>".to_owned());
    }
    Ok(tokens)
}

/// Makes operators of ordinary precedence of `&<`, which sqlparser ranks with `=`, and of `-|-`, which our dialect ends at its sign.
fn mend_range_operators(tokens: &mut Vec<TokenWithSpan>) {
    tokens.dedup_by(|next, before| match (&mut before.token, &next.token) {
        (Token::CustomBinaryOperator(symbol), Token::Minus) if symbol.as_str() == "-|" => {
            symbol.push('-');
            before.span.end = next.span.end;
            true
        }
        (_, Token::AmpersandLeftAngleBracket) => {
            next.token = Token::CustomBinaryOperator("&<".to_owned());
            false
        }
        _ => false,
    });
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

/// Long names are not cut, because a stored view may have them.
///
/// # Errors
/// For a syntax error.
pub fn statements(sql: &str) -> Result<Vec<Statement>, ParserError> {
    parser_of(uncut_tokens(sql)?).parse_statements()
}

/// Reads the expression that the text begins with.
///
/// # Errors
/// For a syntax error.
pub fn expression(sql: &str) -> Result<Expr, ParserError> {
    parser(sql)?.parse_expr()
}
