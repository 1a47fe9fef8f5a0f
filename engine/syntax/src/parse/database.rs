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

/// A change to the settings that sessions begin with.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SettingChange {
    Set { name: String, value: String },
    FromCurrent(String),
    Reset(String),
    ResetAll,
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

/// After ALTER DATABASE: `name OWNER TO role`, `name SET …` or `name RESET …`.
pub(super) fn alter(mut words: Words<'_>) -> Option<Command> {
    let name = words.name()?;
    let mut rest = Words { ..words };
    if let Some(change) = setting_change(&mut rest).filter(|_| rest.is_done()) {
        return Some(Command::DatabaseSetting { name, change });
    }
    if !words.take_all(&["OWNER", "TO"]) {
        return Some(Command::Refused { what: "ALTER DATABASE other than OWNER TO, SET and RESET" });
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

fn setting_change(words: &mut Words<'_>) -> Option<SettingChange> {
    if words.take_all(&["RESET", "ALL"]) {
        return Some(SettingChange::ResetAll);
    }
    let resets = words.take("RESET");
    (resets || words.take("SET")).then_some(())?;
    let is_zone = words.take_all(&["TIME", "ZONE"]);
    let mut name = if is_zone { "timezone".to_owned() } else { words.name()?.to_lowercase() };
    while words.take_token(&Token::Period) {
        name = format!("{name}.{}", words.name()?.to_lowercase());
    }
    if words.take_all(&["FROM", "CURRENT"]) {
        return (!resets).then_some(SettingChange::FromCurrent(name));
    }
    (resets || is_zone || words.take("TO") || words.take_token(&Token::Eq)).then_some(())?;
    if resets || words.take("DEFAULT") || (is_zone && words.take("LOCAL")) {
        return Some(SettingChange::Reset(name));
    }
    let value = super::list_value(&name, words.list(option_value)?.into_iter());
    Some(SettingChange::Set { name, value })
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

/// `CREATE [OR REPLACE] [TRUSTED] [PROCEDURAL] LANGUAGE name` without a handler, which PostgreSQL reads as CREATE EXTENSION.
pub(super) fn language(mut words: Words<'_>) -> Option<Command> {
    words.take("CREATE").then_some(())?;
    let if_not_exists = words.take_all(&["OR", "REPLACE"]);
    words.take("TRUSTED");
    words.take("PROCEDURAL");
    words.take("LANGUAGE").then_some(())?;
    let name = quoted(words.name()?);
    let create = CreateExtension { name, if_not_exists, cascade: false, schema: None, version: None };
    words.is_done().then_some(Command::Sql(Statement::CreateExtension(create)))
}

/// A name that is not folded again.
fn quoted(name: String) -> Ident {
    Ident::with_quote('"', name)
}

fn option_value(words: &mut Words<'_>) -> Option<String> {
    let sign = if words.take_token(&Token::Minus) { "-" } else { "" };
    let is_signed = !sign.is_empty() || words.take_token(&Token::Plus);
    let Token::Number(digits, _) = words.peek()? else { return name_or_text(words).filter(|_| !is_signed) };
    let number = format!("{sign}{digits}");
    words.next += 1;
    Some(number)
}

pub(super) fn name_or_text(words: &mut Words<'_>) -> Option<String> {
    let text = match words.peek()? {
        Token::SingleQuotedString(text) => text.clone(),
        _ => return words.name(),
    };
    words.next += 1;
    Some(text)
}
