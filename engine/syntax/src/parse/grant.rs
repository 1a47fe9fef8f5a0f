//! GRANT and REVOKE: of privileges on objects, and of roles.

use super::Command;
use super::spelling::RelationName;
use super::words::Words;
use sqlparser::ast::{FunctionDesc, Statement};
use sqlparser::tokenizer::{Token, TokenWithSpan};

#[derive(Debug, Clone)]
pub struct Granting {
    /// Else it revokes.
    pub grant: bool,
    pub subject: Granted,
    pub grantees: Vec<String>,
    /// `WITH GRANT OPTION` or `WITH ADMIN OPTION`; of REVOKE, that nothing else goes.
    pub option: bool,
    pub granted_by: Option<String>,
    pub cascade: bool,
}

#[derive(Debug, Clone)]
pub enum Granted {
    Roles(Vec<String>),
    /// Each by its name, which may be `all`, with its columns.
    Privileges(Vec<(String, Vec<String>)>, Objects),
}

#[derive(Debug, Clone)]
pub enum Objects {
    /// With their kind: `table`, `schema`, `foreign server`, ….
    Named(&'static str, Vec<RelationName>),
    /// `function`, `procedure` or `routine`.
    Routines(&'static str, Vec<FunctionDesc>),
    /// All of a kind.
    InSchemas(&'static str, Vec<String>),
}

const ROUTINES: [&str; 3] = ["function", "procedure", "routine"];
const KINDS: [&str; 10] =
    ["table", "view", "sequence", "database", "schema", "foreign server", "language", "type", "domain", "tablespace"];

/// Behind GRANT or REVOKE.
pub(super) fn command(mut words: Words<'_>, grant: bool) -> Option<Command> {
    let to = if grant { "TO" } else { "FROM" };
    let mut option = !grant && ["GRANT", "ADMIN"].iter().any(|kind| words.take_all(&[kind, "OPTION", "FOR"]));
    let privileges = privileges(&mut words)?;
    let subject = match words.take("ON") {
        true => Granted::Privileges(privileges, objects(&mut words, to)?),
        false => {
            let roles = privileges.into_iter().map(|(role, columns)| columns.is_empty().then_some(role));
            Granted::Roles(roles.collect::<Option<_>>()?)
        }
    };
    let grantees = words.take(to).then(|| grantees(&mut words))??;
    option |= grant && ["GRANT", "ADMIN"].iter().any(|kind| words.take_all(&["WITH", kind, "OPTION"]));
    let granted_by = if words.take_all(&["GRANTED", "BY"]) { Some(words.name()?) } else { None };
    let cascade = !words.take("RESTRICT") && words.take("CASCADE");
    words.is_done().then_some(Command::Grant(Granting { grant, subject, grantees, option, granted_by, cascade }))
}

/// Behind ALTER GROUP: `g ADD USER a, b` grants the role, `DROP USER` revokes it.
pub(super) fn members(mut words: Words<'_>) -> Option<Command> {
    let subject = Granted::Roles(vec![words.name()?]);
    let grant = words.take_all(&["ADD", "USER"]);
    let grantees = (grant || words.take_all(&["DROP", "USER"])).then(|| words.names())??;
    let granting = Granting { grant, subject, grantees, option: false, granted_by: None, cascade: false };
    words.is_done().then_some(Command::Members(granting))
}

pub(super) fn privileges(words: &mut Words<'_>) -> Option<Vec<(String, Vec<String>)>> {
    words.list(|words| {
        let name = if words.take_all(&["ALL", "PRIVILEGES"]) { "all".to_owned() } else { words.name()? };
        let columns = match words.take_token(&Token::LParen) {
            true => words.names().filter(|_| words.take_token(&Token::RParen))?,
            false => Vec::new(),
        };
        Some((name, columns))
    })
}

/// A word for the kind of a role says nothing.
pub(super) fn grantees(words: &mut Words<'_>) -> Option<Vec<String>> {
    words.list(|words| {
        let mut ahead = Words { ..*words };
        let has_kind = ["GROUP", "ROLE", "USER"].iter().any(|kind| ahead.take(kind));
        let ends = ["WITH", "GRANTED", "CASCADE", "RESTRICT"].iter().any(|word| Words { ..ahead }.take(word));
        words.next += usize::from(has_kind && !ends && ahead.name().is_some());
        words.name()
    })
}

/// Up to the word `to`.
fn objects(words: &mut Words<'_>, to: &str) -> Option<Objects> {
    for kind in ["table", "sequence"].into_iter().chain(ROUTINES) {
        if words.take_all(&["ALL", &format!("{kind}s"), "IN", "SCHEMA"]) {
            return Some(Objects::InSchemas(kind, words.names()?));
        }
    }
    // A table may be called `type`.
    let mut takes = |kind: &&str| {
        let mut ahead = Words { ..*words };
        let is_kind = ahead.take_all(&kind.split(' ').collect::<Vec<_>>()) && !Words { ..ahead }.take(to);
        let is_kind = is_kind && matches!(ahead.peek(), Some(Token::Word(_)));
        words.next = if is_kind { ahead.next } else { words.next };
        is_kind
    };
    match KINDS.into_iter().chain(ROUTINES).find(&mut takes).unwrap_or("table") {
        kind if ROUTINES.contains(&kind) => Some(Objects::Routines(kind, routines(words, to)?)),
        kind => Some(Objects::Named(if kind == "view" { "table" } else { kind }, words.list(Words::relation)?)),
    }
}

/// They are named as DROP FUNCTION names them.
fn routines(words: &mut Words<'_>, to: &str) -> Option<Vec<FunctionDesc>> {
    let start = words.next;
    while !(Words { ..*words }).take(to) {
        match words.peek()? {
            Token::LParen => words.skip_parentheses(),
            _ => words.next += 1,
        }
    }
    let head = ["DROP", "FUNCTION"].map(|word| TokenWithSpan::wrap(Token::make_keyword(word)));
    let tokens = head.into_iter().chain(words.tokens[start..words.next].iter().map(|token| (*token).clone()));
    match crate::parser_of(tokens.collect()).parse_statements().ok()?.pop()? {
        Statement::DropFunction(drop) => Some(drop.func_desc),
        _ => None,
    }
}
