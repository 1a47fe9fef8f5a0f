//! Statements about rights that sqlparser does not know: ALTER DEFAULT PRIVILEGES, REASSIGN OWNED, DROP OWNED.

use super::Command;
use super::grant::{grantees, privileges};
use super::words::Words;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DefaultPrivileges {
    /// Whose objects; empty for one's own.
    pub makers: Vec<String>,
    /// Empty for all.
    pub schemas: Vec<String>,
    pub grant: bool,
    /// As in `Granted`.
    pub privileges: Vec<(String, Vec<String>)>,
    /// `tables`, `sequences`, ….
    pub objects: String,
    pub grantees: Vec<String>,
}

/// Behind `ALTER DEFAULT PRIVILEGES`.
pub(super) fn default_privileges(mut words: Words<'_>) -> Option<Command> {
    let makers = match words.take_all(&["FOR", "ROLE"]) || words.take_all(&["FOR", "USER"]) {
        true => words.names()?,
        false => Vec::new(),
    };
    let schemas = if words.take_all(&["IN", "SCHEMA"]) { words.names()? } else { Vec::new() };
    let grant = words.take("GRANT");
    if !grant && !words.take("REVOKE") {
        return None;
    }
    if words.take_all(&["GRANT", "OPTION", "FOR"]) {
        return Some(Command::Refused { what: "REVOKE GRANT OPTION FOR" });
    }
    let privileges = privileges(&mut words)?;
    let objects = words.take("ON").then(|| words.name())??;
    if !words.take(if grant { "TO" } else { "FROM" }) {
        return None;
    }
    let grantees = grantees(&mut words)?;
    if words.take_all(&["WITH", "GRANT", "OPTION"]) {
        return Some(Command::Refused { what: "WITH GRANT OPTION" });
    }
    let done = words.is_done() || words.take("CASCADE") || words.take("RESTRICT");
    let alter = DefaultPrivileges { makers, schemas, grant, privileges, objects, grantees };
    (done && words.is_done()).then_some(Command::DefaultPrivileges(alter))
}

/// Behind `REASSIGN OWNED` or `DROP OWNED`.
pub(super) fn owned(mut words: Words<'_>, reassigns: bool) -> Option<Command> {
    let roles = words.take("BY").then(|| words.names())??;
    let to = match reassigns {
        true => Some(words.take("TO").then(|| words.name())??),
        false => None,
    };
    let cascade = words.take("CASCADE");
    let done = cascade || words.is_done() || words.take("RESTRICT");
    (done && words.is_done()).then_some(Command::Owned { roles, to, cascade })
}
