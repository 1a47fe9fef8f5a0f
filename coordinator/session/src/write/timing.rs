//! `SET CONSTRAINTS`: whether foreign keys that are `DEFERRABLE` are looked after behind each statement or at the commit.

use super::foreign_keys::check_pending;
use crate::Session;
use crate::block::State;
use definitions::ForeignKeyDef;
use proto::{Error, Result, SqlState};
use service::Notice;
use std::collections::HashMap;

/// What a transaction has said: whether keys are deferred.
#[derive(Default)]
pub(super) struct Timing {
    all: Option<bool>,
    /// By their oids, since.
    named: HashMap<u32, bool>,
}

impl Timing {
    pub fn defers(&self, key: &ForeignKeyDef) -> bool {
        key.is_deferrable() && self.named.get(&key.oid).copied().or(self.all).unwrap_or(key.deferred)
    }
}

/// # Errors
/// `23503` for a key that is due now; `42704` for an unknown name, `42809` to defer what cannot be.
pub async fn set_constraints(
    session: &mut Session,
    names: Option<&[(Option<String>, String)]>,
    deferred: bool,
) -> Result<()> {
    if matches!(session.block.state, State::Idle | State::Implicit) {
        let message = "SET CONSTRAINTS can only be used in transaction blocks";
        session.notice(Notice::warning(SqlState::NO_ACTIVE_SQL_TRANSACTION, message));
    }
    let catalog = session.catalog().await;
    let mut oids = Vec::new();
    for (schema, name) in names.unwrap_or_default() {
        let in_schema = |schema: &String| {
            let tables = catalog.tables().filter(|table| table.database == session.database && table.schema == *schema);
            // `None` for one that is not deferrable.
            let found = tables.filter_map(|table| match table.foreign_keys.iter().find(|key| key.name == *name) {
                Some(key) => Some(key.is_deferrable().then_some(key.oid)),
                None => {
                    (table.key(name).is_some() || table.checks.iter().any(|check| check.name == *name)).then_some(None)
                }
            });
            Some(found.collect::<Vec<_>>()).filter(|found| !found.is_empty())
        };
        let path = schema.clone().map_or_else(|| session.search_path(), |schema| vec![schema]);
        let missing = || Error::new(SqlState::UNDEFINED_OBJECT, format!("constraint \"{name}\" does not exist"));
        let found = path.iter().find_map(in_schema).ok_or_else(missing)?;
        if deferred && found.contains(&None) {
            return Err(Error::new(SqlState::WRONG_OBJECT_TYPE, format!("constraint \"{name}\" is not deferrable")));
        }
        oids.extend(found.into_iter().flatten());
    }
    {
        let mut pending = session.pending_keys.lock();
        match names {
            Some(_) => pending.timing.named.extend(oids.into_iter().map(|oid| (oid, deferred))),
            None => pending.timing = Timing { all: Some(deferred), named: HashMap::new() },
        }
        if !deferred {
            pending.hasten();
        }
    }
    check_pending(session, false).await
}
