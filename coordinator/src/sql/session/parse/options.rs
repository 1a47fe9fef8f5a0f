//! `(timescaledb.compress, fillfactor = 70)`: sqlparser reads no options with a dot in their name.

use super::TableOption;
use super::words::Words;
use datafusion::sql::sqlparser::tokenizer::Token;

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
    while words.take_token(&Token::Period) {
        name = format!("{name}.{}", words.name()?);
    }
    if !words.take_token(&Token::Eq) {
        return Some(TableOption { name, value: None });
    }
    let sign = if words.take_token(&Token::Minus) { "-" } else { "" };
    let value = match words.peek()? {
        Token::Word(word) => word.value.clone(),
        Token::Number(digits, _) => format!("{sign}{digits}"),
        Token::SingleQuotedString(text) | Token::EscapedStringLiteral(text) => text.clone(),
        _ => return None,
    };
    words.next += 1;
    Some(TableOption { name, value: Some(value) })
}
