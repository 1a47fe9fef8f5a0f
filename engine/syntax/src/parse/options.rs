//! `(timescaledb.compress, fillfactor = 70)`: sqlparser reads no options with a dot in their name, and none without a value.

use super::TableOption;
use super::words::Words;
use crate::read::{Cursor, Read};
use sqlparser::ast::{CreateTableOptions, Expr, SqlOption};
use sqlparser::parser::Parser;
use sqlparser::tokenizer::Token;

impl TableOption {
    /// Reads the list in parentheses that comes next.
    pub(crate) fn read_list(parser: &mut Parser<'_>) -> Read<Vec<TableOption>> {
        let mut tokens = Vec::new();
        while !parser.sees(")") && !parser.is_at_end() {
            tokens.push(parser.next_token());
        }
        tokens.push(parser.next_token());
        let tokens = tokens.iter().collect::<Vec<_>>();
        list(&mut Words { tokens: &tokens, next: 0 }).map_or_else(|| parser.expected_ref("options", tokens[0]), Ok)
    }

    /// Those of a CREATE TABLE.
    pub fn of_new_table(options: &CreateTableOptions) -> Vec<TableOption> {
        let CreateTableOptions::With(options) = options else { return Vec::new() };
        let read = |option: &SqlOption| match option {
            SqlOption::KeyValue { key, value: Expr::Value(value) } => {
                Some(TableOption { name: key.value.clone(), value: value.value.clone().into_string() })
            }
            SqlOption::Ident(key) => Some(TableOption { name: key.value.clone(), value: None }),
            _ => None,
        };
        options.iter().filter_map(read).collect()
    }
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
        Token::Number(digits, _) => format!("{sign}{digits}"),
        Token::SingleQuotedString(text) => text.clone(),
        _ => return None,
    };
    words.next += 1;
    Some(TableOption { name, value: Some(value) })
}
