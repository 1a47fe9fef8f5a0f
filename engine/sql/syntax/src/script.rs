//! The ways into the parser: from the text that a client sends, and from the texts that the catalog stores.

use crate::Parsed;
use crate::ast::{Expr, Statement, TypeName};
use crate::depth::{check_depth, check_length};
use crate::diagnosis::{diagnose, positioned, syntax_error};
use crate::grammar::is_keyword;
use crate::lexer::{Boundary, Kind, Lexer, NAME_BYTES_MAX, Token};
use crate::parser::{LeadingRows, Parser, constant_rows};
use proto::{Error, Result, SqlState};

/// Parses all statements of the text. Empty ones vanish.
///
/// # Errors
/// `42601` with PostgreSQL's wording and a position in `sql`; `0A000` for what only PostgreSQL can run; `54000` and `54001` for a
/// text that is too long or too deep.
pub fn parse(sql: &str) -> Result<Vec<Parsed>> {
    let mut rows = LeadingRows::new();
    let parsed = statements(sql, &tokens_beside(sql, Some(&mut rows))?, &mut rows);
    // The word `values` may turn out to be a name, and an error may be among the tokens that were left out.
    match rows.values().all(|left| parsed.is_ok() && left.is_empty()) {
        true => parsed,
        false => parse_tokens(sql, &tokenize(sql)?),
    }
}

/// As [`parse`], for tokens that point into `sql`.
pub(crate) fn parse_tokens(sql: &str, tokens: &[Token]) -> Result<Vec<Parsed>> {
    statements(sql, tokens, &mut LeadingRows::new())
}

fn statements(sql: &str, tokens: &[Token], rows: &mut LeadingRows) -> Result<Vec<Parsed>> {
    let (mut all, mut boundary) = (Vec::new(), Boundary::default());
    let (mut counted_bytes, mut offset) = (0, 0);
    for tokens in tokens.split(|token| boundary.is_at(token)).filter(|tokens| !tokens.is_empty()) {
        check_depth(tokens)?;
        let (mut parser, start) = (Parser::new(sql, tokens), tokens[0].start);
        std::mem::swap(&mut parser.leading_rows, rows);
        let statement = parser.all(Parser::statement);
        std::mem::swap(&mut parser.leading_rows, rows);
        let statement = statement.map_err(|error| diagnose(sql, tokens, error))?;
        offset += sql[counted_bytes..start].chars().count() as u32;
        counted_bytes = start;
        let parsed = Parsed::new(statement, parser.text_since(0).to_owned(), offset);
        all.push(Parsed { start: Some(start), databases: parser.databases, warnings: parser.warnings, ..parsed });
    }
    if let Some(first) = all.first_mut() {
        first.truncations = tokens.iter().filter_map(truncation).collect();
    }
    Ok(all)
}

/// The tokens of a text from a client.
pub(crate) fn tokenize(sql: &str) -> Result<Vec<Token<'_>>> {
    tokens_beside(sql, None)
}

/// Leaves out the tokens of what it puts into `rows`.
fn tokens_beside<'a>(sql: &'a str, mut rows: Option<&mut LeadingRows>) -> Result<Vec<Token<'a>>> {
    check_length(sql)?;
    let (mut lexer, mut tokens, has_nul) =
        (Lexer::new(sql), Vec::with_capacity(32), memchr::memchr(0, sql.as_bytes()).is_some());
    while let Some(token) = lexer.next() {
        let (message, start) = match (token.kind, tokens.last()) {
            (Kind::Unterminated, _) => (format!("unterminated {}", unterminated(&token)), token.start),
            // No value may contain NUL, which marks internal names.
            (Kind::String, _) if has_nul && token.text.contains('\0') => {
                ("invalid Unicode escape value".to_owned(), token.start)
            }
            // `0b102` is no 0 with the label `b102`. A keyword may follow a number at once, as before PostgreSQL 15.
            (Kind::Word, Some(number @ &Token { kind: Kind::Number, text, start }))
                if number.end() == token.start && !is_keyword(token.text) =>
            {
                let message = format!("trailing junk after numeric literal at or near \"{text}{}\"", token.text);
                let hint = "Write AS before a label, and an interval as in interval '7 days'.";
                return Err(positioned(sql, syntax_error(message).location(start).hint(hint)));
            }
            _ => {
                tokens.push(token);
                if let Some(rows) = rows.as_mut().filter(|_| token.is("VALUES") && !has_nul) {
                    rows.extend(Some((token.start, constant_rows(&mut lexer))).filter(|(_, found)| !found.is_empty()));
                }
                continue;
            }
        };
        return Err(positioned(sql, syntax_error(message).location(start)));
    }
    Ok(tokens)
}

fn unterminated(token: &Token) -> &'static str {
    match token.text.as_bytes() {
        [b'"', ..] | [b'u' | b'U', b'&', b'"', ..] => "quoted identifier",
        [b'$', ..] => "dollar-quoted string",
        [b'/', ..] => "/* comment",
        _ => "quoted string",
    }
}

/// PostgreSQL's notice for a name that is too long.
pub(crate) fn truncation(token: &Token) -> Option<String> {
    (token.text.len() > NAME_BYTES_MAX && token.is_name()).then_some(())?;
    let whole = token.value().ok().filter(|name| name.len() > NAME_BYTES_MAX)?;
    let cut = &whole[..whole.floor_char_boundary(NAME_BYTES_MAX)];
    Some(format!("identifier \"{whole}\" will be truncated to \"{cut}\""))
}

/// Reads a text that is only a part of a statement, or that was checked when it was stored.
pub(crate) fn read<T>(text: &str, node: impl FnOnce(&mut Parser) -> Result<T>) -> Result<T> {
    Parser::new(text, &Lexer::new(text).collect::<Vec<_>>()).all(node).map_err(Error::without_location)
}

/// The query of a view that an earlier release has stored as text. Its names are not cut, and only its height is limited.
///
/// # Errors
/// `42601` unless the text is one statement.
pub fn stored_statement(text: &str) -> Result<Statement> {
    read(text, |parser| {
        parser.is_former_view = true;
        let statement = parser.statement()?;
        parser.eat(";");
        Ok(statement)
    })
}

/// An expression that the catalog has as text.
///
/// # Errors
/// `42601` unless the text begins with an expression. What follows that, such as the order of an index's key, is skipped.
pub fn stored_expression(text: &str) -> Result<Expr> {
    read(text, |parser| parser.expr().inspect(|_| parser.next = parser.tokens.len()))
}

/// # Errors
/// `42601` unless the text is the name of a type.
pub fn type_name(text: &str) -> Result<TypeName> {
    read(text, |parser| parser.type_name())
}

/// The schema and the name in the text of a `regclass`.
///
/// # Errors
/// `42602` for any other text.
pub fn qualified_name(text: &str) -> Result<(Option<String>, String)> {
    let name = read(text, |parser| parser.qualified_name());
    name.map(|name| name.schema_and_name()).map_err(|_| Error::new(SqlState::INVALID_NAME, "invalid name syntax"))
}
