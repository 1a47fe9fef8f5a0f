//! Names, and the values of settings, as PostgreSQL folds them.

use super::words::Words;
use proto::{Error, Result, SqlState};
use sqlparser::ast::{Expr, Ident, ObjectName, ObjectNamePart};
use sqlparser::tokenizer::Token;
use sqlparser::tokenizer::TokenWithSpan;
use types::quote_ident;

/// An identifier as PostgreSQL folds it: lower case unless quoted.
pub fn fold(ident: &Ident) -> String {
    match ident.quote_style {
        Some(_) => ident.value.clone(),
        None => ident.value.to_lowercase(),
    }
}

/// Schema and name as PostgreSQL folds them; a database in front is dropped.
pub fn object_name(name: &ObjectName) -> (Option<String>, String) {
    let mut parts = name.0.iter().map(|part| match part {
        ObjectNamePart::Identifier(ident) => fold(ident),
        other => other.to_string(),
    });
    let mut parts = parts.by_ref().collect::<Vec<_>>();
    let last = parts.pop().unwrap_or_default();
    (parts.pop(), last)
}

/// Schema and name out of the text of a `regclass`.
///
/// # Errors
/// `42602 invalid name syntax`.
pub fn qualified_name(text: &str) -> Result<(Option<String>, String)> {
    let invalid = || Error::new(SqlState::new("42602"), "invalid name syntax");
    let mut parser = crate::parser(text).map_err(|_| invalid())?;
    let name = parser.parse_object_name(false).map_err(|_| invalid())?;
    match parser.peek_token().token {
        Token::EOF => Ok(object_name(&name)),
        _ => Err(invalid()),
    }
}

/// The one text that a setting has for several values. Where they are names, each may need quotes.
pub fn list_value(name: &str, values: impl Iterator<Item = String>) -> String {
    let are_names = matches!(name, "search_path" | "temp_tablespaces");
    values.map(|value| if are_names { quote_ident(&value) } else { value }).collect::<Vec<_>>().join(", ")
}

/// `'a'`, `a`, `5`, `-5`, `on` as they are set.
pub fn setting_text(value: &Expr) -> String {
    match value {
        Expr::Value(value) => value.value.clone().into_string().unwrap_or_else(|| value.to_string()),
        Expr::Identifier(ident) => fold(ident),
        other => other.to_string(),
    }
}

/// The databases in the names of the objects that a statement defines or maintains. The binder checks those of queries and writes.
pub(super) fn databases(tokens: &[&TokenWithSpan]) -> Vec<String> {
    const VERBS: &[&str] = &[
        "ALTER", "ANALYZE", "CLUSTER", "COMMENT", "COPY", "CREATE", "DROP", "GRANT", "LOCK", "REFRESH", "REINDEX",
        "REVOKE", "SECURITY", "TRUNCATE", "VACUUM",
    ];
    // Behind these, and in parentheses, three parts may be a column or a setting.
    const ENDS_OF_HEAD: &[&str] = &["AS", "DEFAULT", "RESET", "RETURN", "RETURNS", "SET", "USING", "WHEN", "WHERE"];
    let mut words = Words { tokens, next: 0 };
    let (mut found, mut depth, mut is_in_head) = (Vec::new(), 0, true);
    if !VERBS.iter().any(|verb| words.take(verb)) {
        return found;
    }
    while words.peek().is_some() {
        is_in_head &= depth > 0 || !ENDS_OF_HEAD.iter().any(|end| Words { ..words }.take(end));
        let is_column = words.take("COLUMN") || words.take_all(&["OWNED", "BY"]);
        let is_object = words.take("REFERENCES") || (is_in_head && depth == 0);
        let Some(first) = words.name() else {
            depth +=
                words.peek().map_or(0, |token| i32::from(*token == Token::LParen) - i32::from(*token == Token::RParen));
            words.next += 1;
            continue;
        };
        let mut parts_count = 1;
        while words.take_token(&Token::Period) && words.name().is_some() {
            parts_count += 1;
        }
        if is_object && parts_count == 3 + usize::from(is_column) {
            found.push(first);
        }
    }
    found
}
