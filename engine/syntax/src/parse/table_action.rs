//! Actions of `ALTER TABLE` that sqlparser does not read.

use super::spelling::RelationName;
use super::words::Words;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TableAction {
    /// About files and their upkeep, of which there are none here; it may name an index of the table.
    OfFiles {
        index: Option<String>,
    },
    SetTablespace(String),
    /// `ALTER CONSTRAINT c DEFERRABLE INITIALLY DEFERRED`.
    Timing {
        constraint: String,
        deferrable: bool,
        deferred: bool,
    },

    /// `[NO] INHERIT parent`.
    Inherit(RelationName),
    /// `OF type`.
    Typed(String),
}

/// All that is left of the statement.
pub(super) fn read(mut words: Words<'_>) -> Option<TableAction> {
    const OF_FILES: &[&[&str]] = &[
        &["SET", "LOGGED"],
        &["SET", "UNLOGGED"],
        &["SET", "WITHOUT", "CLUSTER"],
        &["SET", "WITHOUT", "OIDS"],
        &["SET", "ACCESS", "METHOD", "HEAP"],
        &["REPLICA", "IDENTITY", "DEFAULT"],
        &["REPLICA", "IDENTITY", "FULL"],
        &["REPLICA", "IDENTITY", "NOTHING"],
    ];
    let action = if OF_FILES.iter().any(|phrase| words.take_all(phrase)) {
        TableAction::OfFiles { index: None }
    } else if words.take_all(&["CLUSTER", "ON"]) || words.take_all(&["REPLICA", "IDENTITY", "USING", "INDEX"]) {
        TableAction::OfFiles { index: Some(words.name()?) }
    } else if words.take_all(&["SET", "TABLESPACE"]) {
        TableAction::SetTablespace(words.name()?)
    } else if words.take_all(&["ALTER", "CONSTRAINT"]) {
        let constraint = words.name()?;
        let deferrable = !words.take_all(&["NOT", "DEFERRABLE"]) && words.take("DEFERRABLE");
        let deferred = !words.take_all(&["INITIALLY", "IMMEDIATE"]) && words.take_all(&["INITIALLY", "DEFERRED"]);
        TableAction::Timing { constraint, deferrable: deferrable || deferred, deferred }
    } else if words.take("INHERIT") || words.take_all(&["NO", "INHERIT"]) {
        TableAction::Inherit(words.relation()?)
    } else if words.take("OF") {
        TableAction::Typed(words.relation()?.1)
    } else {
        return None;
    };
    words.is_done().then_some(action)
}
