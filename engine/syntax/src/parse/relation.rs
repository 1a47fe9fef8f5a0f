//! `ALTER VIEW v RENAME TO w`, and the like for other relations: sqlparser does not read these.

use super::Command;
use super::words::Words;
use sqlparser::tokenizer::Token;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RelationKind {
    Index,
    Table,
    View,
    MaterializedView,
    Type,
    Domain,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RelationChange {
    Rename(String),
    SetSchema(String),
    SetOwner(String),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ViewChange {
    /// `SET (…)` and `RESET (…)`: names, and their values unless they are reset.
    Options(Vec<(String, Option<String>)>),
    RenameColumn(String, String),
}

fn view_change(words: &mut Words<'_>) -> Option<ViewChange> {
    if words.take("RENAME") {
        words.take("COLUMN");
        let old = words.name()?;
        return words.take("TO").then(|| words.name())?.map(|new| ViewChange::RenameColumn(old, new));
    }
    let sets = words.take("SET");
    ((sets || words.take("RESET")) && words.take_token(&Token::LParen)).then_some(())?;
    let options = words.list(|words| {
        let name = words.name()?;
        if !words.take_token(&Token::Eq) {
            return Some((name, sets.then(|| "true".to_owned())));
        }
        let value = words.peek()?.to_string();
        words.next += 1;
        Some((name, Some(value)))
    })?;
    words.take_token(&Token::RParen).then_some(ViewChange::Options(options))
}

/// Of the value of an option.
pub fn is_on(value: &str) -> bool {
    !matches!(value.trim_matches('\'').to_lowercase().as_str(), "false" | "off" | "0" | "no")
}

/// `None`: another change.
pub(super) fn change(words: &mut Words<'_>) -> Option<RelationChange> {
    if words.take_all(&["RENAME", "TO"]) {
        words.name().map(RelationChange::Rename)
    } else if words.take_all(&["SET", "SCHEMA"]) {
        words.name().map(RelationChange::SetSchema)
    } else if words.take_all(&["OWNER", "TO"]) {
        words.name().map(RelationChange::SetOwner)
    } else {
        None
    }
}

/// Behind ALTER and the kind.
pub(super) fn alter(mut words: Words<'_>, kind: RelationKind) -> Option<Command> {
    let if_exists = words.take_all(&["IF", "EXISTS"]);
    let name = words.relation()?;
    let mut rest = Words { ..words };
    if kind == RelationKind::View
        && let Some(change) = view_change(&mut rest).filter(|_| rest.is_done())
    {
        return Some(Command::AlterView { name, if_exists, change });
    }
    let change = change(&mut words)?;
    // Tables have a grammar of their own for the rest.
    let is_own = kind != RelationKind::Table || matches!(change, RelationChange::SetSchema(_));
    (is_own && words.is_done()).then_some(Command::AlterRelation { kind, name, if_exists, change })
}

#[cfg(test)]
mod tests {
    use super::super::parse;
    use super::*;

    #[test]
    fn names_schemas_and_owners_are_read() {
        for (sql, expected) in [
            ("ALTER VIEW IF EXISTS s.v RENAME TO w", Some(RelationKind::View)),
            ("alter index i rename to j", Some(RelationKind::Index)),
            ("ALTER TABLE t SET SCHEMA s", Some(RelationKind::Table)),
            ("ALTER TABLE t RENAME TO u", None),
        ] {
            let found = match parse(sql).unwrap().pop().unwrap().command {
                Command::AlterRelation { kind, .. } => Some(kind),
                _ => None,
            };
            assert_eq!(found, expected, "{sql}");
        }
        assert!(parse("ALTER VIEW v RENAME TO w x").is_err());
    }
}
