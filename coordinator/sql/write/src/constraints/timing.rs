//! `SET CONSTRAINTS`: whether constraints that are `DEFERRABLE` are looked after behind each statement or at the commit.

use crate::constraints::foreign_keys::check_pending;
use crate::context::Session;
use crate::rules::pending_keys::Timing;
use catalog::Tag;
use proto::{Error, Result, SqlState, boxed};
use service::Notice;
use std::collections::HashMap;

/// # Errors
/// `23503` for a key that is due now; `42704` for an unknown name, `42809` to defer what cannot be.
#[boxed]
pub async fn set_constraints(
    session: &mut Session,
    names: Option<&[(Option<String>, String)]>,
    deferred: bool,
) -> Result<()> {
    if !session.caller().is_in_block {
        let message = "SET CONSTRAINTS can only be used in transaction blocks";
        session.notice(Notice::warning(SqlState::NO_ACTIVE_SQL_TRANSACTION, message));
    }
    let catalog = session.catalog().await;
    let mut oids = Vec::new();
    for (schema, name) in names.unwrap_or_default() {
        let in_schema = |schema: &String| {
            let tables = catalog.tables_with(Tag::Part(session.caller().database, schema, name));
            // `None` for one that is not deferrable.
            let found = tables.filter_map(|table| match table.constraint(name) {
                Some(constraint) => Some(constraint.is_deferred().map(|_| constraint.oid())),
                None if let Some(own) =
                    table.triggers.iter().find(|own| own.name == *name && own.constraint.is_some()) =>
                {
                    Some(own.is_deferred().map(|_| own.oid))
                }
                None => table.key(name).map(|_| None),
            });
            Some(found.collect::<Vec<_>>()).filter(|found| !found.is_empty())
        };
        let path = schema.clone().map_or_else(|| session.caller().search_path(), |schema| vec![schema]);
        let missing = || Error::new(SqlState::UNDEFINED_OBJECT, format!("constraint \"{name}\" does not exist"));
        let found = path.iter().find_map(in_schema).ok_or_else(missing)?;
        if deferred && found.contains(&None) {
            return Err(Error::new(SqlState::WRONG_OBJECT_TYPE, format!("constraint \"{name}\" is not deferrable")));
        }
        oids.extend(found.into_iter().flatten());
    }
    {
        let mut pending = session.state().pending_keys.lock();
        match names {
            Some(_) => pending.timing.named.extend(oids.into_iter().map(|oid| (oid, deferred))),
            None => pending.timing = Timing { all: Some(deferred), named: HashMap::new() },
        }
        if !deferred {
            pending.hasten();
        }
    }
    check_pending(session, false).await?;
    crate::triggers::run_deferred_triggers(session, false).await?;
    if deferred { Ok(()) } else { super::check_deferred(session, false).await }
}
