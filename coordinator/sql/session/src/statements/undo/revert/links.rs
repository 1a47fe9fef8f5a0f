//! The tables that a revert must cover together. A foreign key links two tables if the commit has removed values that it refers
//! to, and has also removed or updated rows of the referring table. That is what a cascade leaves behind.

use super::counts;
use crate::session::Session;
use crate::statements::undo::queries::Commit;
use crate::statements::undo::{rows, table_of};
use catalog::CatalogState;
use definitions::{ForeignKeyDef, ReferenceAction, TableDef};
use proto::{Lsn, Result, SqlState, TableId};
use std::collections::BTreeSet;

/// `first` and all tables that are linked to it, also through others. Each comes after those to which it refers.
///
/// # Errors
/// Those of `CHANGES SINCE` for a table that a cascade may have changed.
pub(super) async fn linked_tables(
    session: &mut Session,
    catalog: &CatalogState,
    first: &TableDef,
    position: Lsn,
) -> Result<Vec<TableId>> {
    // Of its own tree of partitions, the caller has chosen the part.
    let chosen = |id: TableId| Some(catalog.root_of(id)).filter(|root| *root != catalog.root_of(first.id));
    let (mut tables, mut links, mut next) = (vec![first.id], BTreeSet::new(), 0);
    while let Some(id) = tables.get(next).copied() {
        next += 1;
        for (child, key) in keys_of(catalog, id) {
            let [parent, child] = [key.references, child].map(|id| chosen(id).unwrap_or(first.id));
            if parent == child || links.contains(&(parent, child)) {
                continue;
            }
            let [from, to] = [table_of(session, catalog, parent)?, table_of(session, catalog, child)?];
            let (other, is_downward) = if parent == id { (to, true) } else { (from, false) };
            // The role may be unable to read another owner's table, so only a possible cascade is a reason to look there.
            let is_reached_by_action = is_downward && has_action(key);
            if !is_reached_by_action && !catalog.acts_as(session.txn.current_user(), &other.owner) {
                continue;
            }
            let is_linked = match is_linked(session, [from, to], key, position).await {
                // If the rows need that table, their foreign key fails.
                Err(error) if !is_downward && error.code == SqlState::FEATURE_NOT_SUPPORTED => false,
                found => found?,
            };
            if is_linked {
                links.insert((parent, child));
                if !tables.contains(&other.id) {
                    tables.push(other.id);
                }
            }
        }
    }
    Ok(parents_first(tables, &links))
}

/// The foreign keys that refer to the table, and its own. Each comes with the table that has it.
fn keys_of(catalog: &CatalogState, id: TableId) -> Vec<(TableId, &ForeignKeyDef)> {
    let mut keys = catalog.keys_referring_to(id).map(|(other, key)| (other.id, key)).collect::<Vec<_>>();
    for part in catalog.tree(id) {
        keys.extend(
            part.foreign_keys
                .iter()
                .filter(|key| part.id == id || !part.partition.inherited.contains_key(&key.oid))
                .map(|key| (id, key)),
        );
    }
    keys
}

/// Whether it changes the referring rows itself, instead of refusing.
pub(super) fn has_action(key: &ForeignKeyDef) -> bool {
    let refuses = |action| matches!(action, ReferenceAction::NoAction | ReferenceAction::Restrict);
    !(refuses(key.on_delete) && refuses(key.on_update))
}

async fn is_linked(
    session: &mut Session,
    [parent, child]: [&TableDef; 2],
    key: &ForeignKeyDef,
    position: Lsn,
) -> Result<bool> {
    let has_lost_key = !rows(session, &Commit::new(parent, position).lost_key(key)).await?.is_empty();
    Ok(has_lost_key && counts(session, &Commit::new(child, position)).await?[1] > 0)
}

/// Tables that refer to each other stay in their order.
fn parents_first(mut left: Vec<TableId>, links: &BTreeSet<(TableId, TableId)>) -> Vec<TableId> {
    let mut sorted = Vec::new();
    while !left.is_empty() {
        let is_ready = |child: &TableId| !left.iter().any(|parent| links.contains(&(*parent, *child)));
        let at = left.iter().position(is_ready).unwrap_or(0);
        sorted.push(left.remove(at));
    }
    sorted
}
