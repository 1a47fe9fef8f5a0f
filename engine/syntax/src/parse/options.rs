//! `(timescaledb.compress, fillfactor = 70)`: sqlparser reads no options with a dot in their name, and none without a value.

use super::TableOption;
use super::words::Words;
use sqlparser::ast::{CreateTableOptions, Expr, SqlOption};
use sqlparser::tokenizer::Token;

impl TableOption {
    /// Those of a CREATE TABLE, which `with_clause` has prepared for sqlparser.
    pub fn of_new_table(options: &CreateTableOptions) -> Vec<TableOption> {
        let CreateTableOptions::With(options) = options else { return Vec::new() };
        let read = |option: &SqlOption| match option {
            SqlOption::KeyValue { key, value: Expr::Value(value) } => {
                Some(TableOption { name: key.value.clone(), value: value.value.clone().into_string() })
            }
            _ => None,
        };
        options.iter().filter_map(read).collect()
    }
}

/// The `WITH (…)` of a CREATE TABLE in a form that sqlparser reads: each name is quoted, and each value is a text or NULL.
pub(super) fn with_clause(words: &mut Words<'_>) -> Option<Vec<Token>> {
    let options = words.take("WITH").then(|| list(words))??;
    let items = options.into_iter().flat_map(|TableOption { name, value }| {
        let value = value.map_or_else(|| Token::make_keyword("NULL"), Token::SingleQuotedString);
        [Token::Comma, Token::make_word(&name, Some('"')), Token::Eq, value]
    });
    Some([Token::make_keyword("WITH"), Token::LParen].into_iter().chain(items.skip(1)).chain([Token::RParen]).collect())
}

pub(super) fn list(words: &mut Words<'_>) -> Option<Vec<TableOption>> {
    words.take_token(&Token::LParen).then_some(())?;
    let mut options = vec![table_option(words)?];
    while words.take_token(&Token::Comma) {
        options.push(table_option(words)?);
    }
    words.take_token(&Token::RParen).then_some(options)
}

fn table_option(words: &mut Words<'_>) -> Option<TableOption> {
    let mut name = words.name()?;
    if name == "tsdb" && words.peek() == Some(&Token::Period) {
        name = "timescaledb".to_owned();
    }
    while words.take_token(&Token::Period) {
        name = format!("{name}.{}", words.name()?);
    }
    if !words.take_token(&Token::Eq) {
        return Some(TableOption { name, value: None });
    }
    let sign = if words.take_token(&Token::Minus) { "-" } else { "" };
    let value = match words.peek()? {
        Token::Word(word) if word.quote_style.is_none() => word.value.to_lowercase(),
        Token::Word(word) => word.value.clone(),
        Token::DollarQuotedString(text) => text.value.clone(),
        Token::Number(digits, _) => format!("{sign}{digits}"),
        Token::SingleQuotedString(text) | Token::EscapedStringLiteral(text) => text.clone(),
        _ => return None,
    };
    words.next += 1;
    Some(TableOption { name, value: Some(value) })
}
