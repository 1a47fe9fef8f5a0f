//! The steps of `seriatim.revert`: lock the table, look for what stands in the way, and write the opposite changes.

use super::queries::{Commit, name_of};
use super::{rows, run, table_of};
use crate::scope::commits::Since;
use crate::session::Session;
use crate::statements::restore_chunks::undo_drops_of;
use catalog::{CatalogChange, CatalogState};
use cluster::locks::Mode;
use ddl::Context;
use ddl::errors::{invalid_value, wrong_state};
use definitions::{Firing, ReferenceAction, TableDef};
use proto::{Error, Lsn, Result, SqlState, TableId};
use service::Notice;
use std::sync::Arc;
use types::quote_ident;

/// # Errors
/// `55000` if a later commit has changed one of the rows, and `72000` if the history no longer has the commit.
pub async fn revert(session: &mut Session, id: TableId, position: Lsn) -> Result<()> {
    let catalog = lock(session, id).await?;
    let table = table_of(session, &catalog, id)?;
    check_sees_all(session, &catalog, table)?;
    let (then, is_drop) = look_back(session, id, position).await?;
    let commit = Commit::new(table, position);
    let counts = rows(session, &commit.counts()).await?.remove(0);
    let [added, removed] = [0, 1].map(|at| counts[at].as_int().unwrap_or_default().unsigned_abs());
    if added + removed == 0 {
        return Err(invalid_value(format!("table \"{}\" has no commit {position}", table.name))
            .hint("seriatim.commits lists the commits of a table."));
    }
    if let Some(later) = rows(session, &commit.conflict()).await?.first() {
        return Err(wrong_state(format!(
            "cannot revert commit {position}, because a later commit has changed the same rows"
        ))
        .detail(format!("Commit {} has changed the row {}.", later[0].as_str(), later[1].as_str()))
        .hint("Revert the later commits first, or copy rows back from FOR SYSTEM_TIME CHANGES SINCE."));
    }
    check_unconverted(&then, &catalog, table, position)?;
    let [deleted, updated, inserted] = if is_drop {
        // Aggregates still count these rows, so an INSERT would double them.
        [0, 0, if added == 0 { undo_drops_of(session, id, position).await? } else { 0 }]
    } else {
        write(session, &catalog, table, &commit, [added > 0, removed > 0]).await?
    };
    if (is_drop && added > 0) || added + inserted != removed + deleted {
        return Err(Error::unsupported(format!("reverting commit {position} of table \"{}\"", table.name))
            .detail(
                "It has both dropped chunks and changed rows, or a trigger has changed the table during the revert.",
            )
            .hint("Use seriatim.restore_chunks, and copy rows back from FOR SYSTEM_TIME CHANGES SINCE."));
    }
    let text = format!("reverted commit {position}: {inserted} rows inserted, {updated} updated, {deleted} deleted");
    session.client.notice(&session.txn, Notice::notice(text));
    Ok(())
}

/// Afterwards, the table's changes are all that has happened to it, and no row can come to refer to it.
async fn lock(session: &mut Session, id: TableId) -> Result<Arc<CatalogState>> {
    if !session.txn.block.reads_committed() {
        return Err(Error::unsupported("reverting a commit above READ COMMITTED")
            .hint("Use BEGIN ISOLATION LEVEL READ COMMITTED."));
    }
    let catalog = session.txn.catalog().await;
    let root = catalog.root_of(id);
    for table in catalog.tree(root) {
        if session.txn.handle().lock().await.has_touched(table.id) {
            let text = format!("this transaction has already written to table \"{}\"", table.name);
            return Err(Error::new(SqlState::ACTIVE_SQL_TRANSACTION, text).hint("Commit or roll back first."));
        }
    }
    let tables = catalog.keys_referring_to(id).map(|(other, _)| catalog.root_of(other.id));
    let locks = [root].into_iter().chain(tables).map(|id| (id, Mode::ShareRowExclusive)).collect::<Vec<_>>();
    Context::lock(session, &locks).await?;
    Context::look_anew(session).await?;
    Ok(session.txn.catalog().await)
}

/// Whether the values of that commit still mean the same. Conversions are counted only once the upgrade is finalized.
fn check_unconverted(then: &CatalogState, now: &CatalogState, table: &TableDef, position: Lsn) -> Result<()> {
    let is_converted = |id| then.conversions_count(table.id, id) != now.conversions_count(table.id, id);
    let text = match table.columns.iter().find(|column| is_converted(column.id)) {
        Some(column) => format!("column \"{}\" has been converted or filled since commit {position}", column.name),
        None if !then.records_gaps() => {
            format!("cannot revert commit {position}, because the upgrade to 0.5 was not finalized then")
        }
        None => return Ok(()),
    };
    Err(wrong_state(text).hint("Copy rows back from FOR SYSTEM_TIME AS OF, and convert their values if needed."))
}

fn check_sees_all(session: &Session, catalog: &CatalogState, table: &TableDef) -> Result<()> {
    if catalog.is_under_policies(session.txn.current_user(), table) {
        let text = format!("row security may hide rows of table \"{}\" from the revert", table.name);
        return Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, text).hint("Use a role with BYPASSRLS."));
    }
    Ok(())
}

/// The catalog that the commit has left, and whether it has dropped chunks of the table.
async fn look_back(session: &mut Session, id: TableId, position: Lsn) -> Result<(CatalogState, bool)> {
    let reader = Arc::clone(session.txn.handle().lock().await.snapshot());
    let period = Since::Position(position).period(&session.txn.cluster, &reader)?;
    let own = period.commits().find(|(seq, _)| period.positions.commit(*seq) == position);
    let is_restore = |change: &CatalogChange| matches!(change, CatalogChange::CloseGap { table, .. } if *table == id);
    // A DELETE would take the rows out of the aggregates, which had kept them after the drop.
    if own.is_some_and(|(_, changes)| changes.iter().any(is_restore)) {
        return Err(
            Error::unsupported("reverting a commit that put chunks back").hint("Drop them again with drop_chunks.")
        );
    }
    let is_drop = |change: &CatalogChange| matches!(change, CatalogChange::DropChunk { table, .. } if *table == id);
    let then = period.catalog_at(own.map_or(period.after, |(seq, _)| *seq))?;
    Ok((then, own.is_some_and(|(_, changes)| changes.iter().any(is_drop))))
}

/// Returns the numbers of deleted, updated and inserted rows.
async fn write(
    session: &mut Session,
    catalog: &CatalogState,
    table: &TableDef,
    commit: &Commit<'_>,
    [has_added, has_removed]: [bool; 2],
) -> Result<[u64; 3]> {
    check_references(session, catalog, table, commit).await?;
    switch_triggers(session, catalog, table.id, false).await?;
    let statements = [
        has_added.then(|| commit.delete()),
        commit.update().filter(|_| has_added && has_removed),
        has_removed.then(|| commit.insert()),
    ];
    // Deleting first frees unique values, but rows that refer to each other need the opposite order.
    let (order, mut touched) = (if table.referenced_by.contains(&table.id) { [2, 1, 0] } else { [0, 1, 2] }, [0; 3]);
    for at in order {
        if let Some(sql) = &statements[at] {
            touched[at] = run(session, sql).await?.touched;
        }
    }
    switch_triggers(session, catalog, table.id, true).await?;
    Ok(touched)
}

/// Other foreign keys refuse the deletion themselves.
async fn check_references(
    session: &mut Session,
    catalog: &CatalogState,
    table: &TableDef,
    commit: &Commit<'_>,
) -> Result<()> {
    for (other, key) in catalog.keys_referring_to(table.id).collect::<Vec<_>>() {
        let refuses = |action| matches!(action, ReferenceAction::NoAction | ReferenceAction::Restrict);
        if refuses(key.on_delete) && refuses(key.on_update) {
            continue;
        }
        check_sees_all(session, catalog, other)?;
        if run(session, &commit.reference(other, key)).await?.rows_count > 0 {
            let text = format!("table \"{}\" refers to rows that the revert would remove", other.name);
            return Err(
                Error::new(SqlState::FOREIGN_KEY_VIOLATION, text).hint("Revert or change the referring rows first.")
            );
        }
    }
    Ok(())
}

/// The old rows have passed the `BEFORE` triggers once, and must return as they were. `catalog` says how each trigger fired.
async fn switch_triggers(session: &mut Session, catalog: &CatalogState, id: TableId, is_on: bool) -> Result<()> {
    for table in catalog.tree(id) {
        for trigger in table.triggers.iter().filter(|trigger| !trigger.after && !trigger.each_statement) {
            let action = match if is_on { trigger.firing } else { Firing::Disabled } {
                Firing::Origin => "ENABLE",
                Firing::Replica => "ENABLE REPLICA",
                Firing::Always => "ENABLE ALWAYS",
                Firing::Disabled => "DISABLE",
            };
            run(session, &format!("ALTER TABLE {} {action} TRIGGER {}", name_of(table), quote_ident(&trigger.name)))
                .await?;
        }
    }
    Ok(())
}
