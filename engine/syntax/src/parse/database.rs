//! CREATE DATABASE and CREATE EXTENSION, whose options come in any order and with or without WITH, and ALTER DATABASE.

use super::Command;
use super::words::Words;
use sqlparser::ast::{CreateExtension, Ident, Owner, Statement};
use sqlparser::tokenizer::Token;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DatabaseOption {
    /// In lower case; `CONNECTION LIMIT` is `connection_limit`.
    pub name: String,
    /// `None` for DEFAULT.
    pub value: Option<String>,
}

/// After CREATE DATABASE: `name [WITH] [option [=] value]…`.
pub(super) fn create(mut words: Words<'_>) -> Option<Command> {
    let if_not_exists = words.take_all(&["IF", "NOT", "EXISTS"]);
    let name = words.name()?;
    words.take("WITH");
    let mut options = Vec::new();
    while !words.is_done() {
        let name =
            if words.take_all(&["CONNECTION", "LIMIT"]) { "connection_limit".to_owned() } else { words.name()? };
        words.take_token(&Token::Eq);
        let value = if words.take("DEFAULT") { None } else { Some(option_value(&mut words)?) };
        options.push(DatabaseOption { name, value });
    }
    Some(Command::CreateDatabase { name, if_not_exists, options })
}

/// After ALTER DATABASE: `name OWNER TO role`.
pub(super) fn alter(mut words: Words<'_>) -> Option<Command> {
    let name = words.name()?;
    if !words.take_all(&["OWNER", "TO"]) {
        return Some(Command::Refused { what: "ALTER DATABASE other than OWNER TO" });
    }
    let owner = if words.take("CURRENT_USER") || words.take("CURRENT_ROLE") {
        Owner::CurrentUser
    } else if words.take("SESSION_USER") {
        Owner::SessionUser
    } else {
        Owner::Ident(quoted(words.name()?))
    };
    words.is_done().then_some(Command::DatabaseOwner { name, owner })
}

/// After CREATE EXTENSION: `[IF NOT EXISTS] name [WITH] [SCHEMA s] [VERSION v] [CASCADE]`, each option at most once.
pub(super) fn extension(mut words: Words<'_>) -> Option<Command> {
    let if_not_exists = words.take_all(&["IF", "NOT", "EXISTS"]);
    let name = quoted(words.name()?);
    let mut create = CreateExtension { name, if_not_exists, cascade: false, schema: None, version: None };
    words.take("WITH");
    while !words.is_done() {
        if create.schema.is_none() && words.take("SCHEMA") {
            create.schema = Some(quoted(words.name()?));
        } else if create.version.is_none() && words.take("VERSION") {
            create.version = Some(quoted(name_or_text(&mut words)?));
        } else if !create.cascade && words.take("CASCADE") {
            create.cascade = true;
        } else {
            return None;
        }
    }
    Some(Command::Sql(Statement::CreateExtension(create)))
}

/// A name that is not folded again.
fn quoted(name: String) -> Ident {
    Ident::with_quote('"', name)
}

fn option_value(words: &mut Words<'_>) -> Option<String> {
    words.integer().map(|number| number.to_string()).or_else(|| name_or_text(words))
}

fn name_or_text(words: &mut Words<'_>) -> Option<String> {
    let text = match words.peek()? {
        Token::SingleQuotedString(text) | Token::EscapedStringLiteral(text) => text.clone(),
        Token::DollarQuotedString(quoted) => quoted.value.clone(),
        _ => return words.name(),
    };
    words.next += 1;
    Some(text)
}
