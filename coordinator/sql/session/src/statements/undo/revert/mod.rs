//! The steps of `seriatim.revert`: lock the tables, look for what stands in the way, and write the opposite changes.
//!
//! `links` finds the tables that foreign keys tie to the commit, and `past` what the history says of it and of later reverts.

mod links;
mod past;

use super::queries::{Commit, name_of};
use super::{rows, run, table_of};
use crate::session::Session;
use crate::statements::restore_chunks::undo_drops_of;
use catalog::{CatalogChange, CatalogState, Gate};
use cluster::locks::Mode;
use ddl::Context;
use ddl::errors::{invalid_value, wrong_state};
use definitions::{Firing, TableDef};
use past::Past;
use proto::{Error, Lsn, Result, SqlState, TableId};
use service::Notice;
use std::sync::Arc;
use types::quote_ident;

/// # Errors
/// `55000` if the commit has been reverted or a later one has changed one of the rows, and `72000` if the history no longer has it.
pub async fn revert(session: &mut Session, id: TableId, position: Lsn) -> Result<()> {
    let done = session.txn.handle().lock().await.reverted_tables(position);
    if done.len() > 1 && done.contains(&id) {
        let text = format!("this transaction has already reverted commit {position} in that table");
        session.client.notice(&session.txn, Notice::notice(text));
        return Ok(());
    }
    let mut catalog = lock(session, id).await?;
    let table = table_of(session, &catalog, id)?;
    check_sees_all(session, &catalog, table)?;
    if let Some(later) = Past::of(session, &catalog, id, position).await?.reverted_by {
        return Err(wrong_state(format!("commit {position} of table \"{}\" has already been reverted", table.name))
            .detail(format!("Commit {later} has reverted it.")));
    }
    note_group(session, position).await?;
    let mut tables = Box::pin(links::linked_tables(session, &catalog, table, position)).await?;
    tables.retain(|table| !done.contains(table));
    for other in tables.iter().copied().filter(|other| *other != id).collect::<Vec<_>>() {
        catalog = lock(session, other).await?;
    }
    for id in tables {
        let table = table_of(session, &catalog, id)?;
        let past = Past::of(session, &catalog, id, position).await?;
        if past.reverted_by.is_none() {
            Box::pin(revert_table(session, &catalog, table, position, &past)).await?;
        }
    }
    Ok(())
}

/// The caller may know only of its own statement.
async fn note_group(session: &mut Session, position: Lsn) -> Result<()> {
    let text = match session.txn.cluster.group_sizes(position..=position).await?.of(position) {
        Some(1) => return Ok(()),
        Some(count) => format!("commit {position} has the statements of {count} clients, and a revert undoes them all"),
        None => format!("commit {position} may have the statements of several clients, and a revert undoes them all"),
    };
    let hint = "To undo only some rows, copy them back from FOR SYSTEM_TIME CHANGES SINCE.";
    session.client.notice(&session.txn, Notice::warning(SqlState::WARNING, text).hint(hint));
    Ok(())
}

async fn revert_table(
    session: &mut Session,
    catalog: &CatalogState,
    table: &TableDef,
    position: Lsn,
    past: &Past,
) -> Result<()> {
    if !catalog.acts_as(session.txn.current_user(), &table.owner) {
        return Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, format!("must be owner of table {}", table.name))
            .detail(format!(
                "Commit {position} has also changed it, and a foreign key links it to the reverted table."
            )));
    }
    check_sees_all(session, catalog, table)?;
    let commit = Commit::new(table, position);
    let [added, removed] = counts(session, &commit).await?;
    if added + removed == 0 {
        return Err(invalid_value(format!("table \"{}\" has no commit {position}", table.name))
            .hint("seriatim.commits lists the commits of a table."));
    }
    if let Some(later) = rows(session, &commit.conflict(&past.undone)).await?.first() {
        return Err(wrong_state(format!(
            "cannot revert commit {position}, because a later commit has changed the same rows"
        ))
        .detail(format!(
            "Commit {} has changed the row {} of \"{}\".",
            later[0].as_str(),
            later[1].as_str(),
            table.name
        ))
        .hint("Revert the later commits first, or copy rows back from FOR SYSTEM_TIME CHANGES SINCE."));
    }
    // Rows that it has removed have the values from before its own changes of columns.
    check_unconverted(if removed > 0 { &past.before } else { &past.after }, catalog, table, position)?;
    check_no_moves(session, catalog, table, position, [added, removed]).await?;
    let [deleted, updated, inserted] = if past.is_drop {
        // Aggregates still count these rows, so an INSERT would double them.
        [0, 0, if added == 0 { undo_drops_of(session, table.id, position).await? } else { 0 }]
    } else {
        write(session, catalog, table, &commit, [added > 0, removed > 0]).await?
    };
    if (past.is_drop && added > 0) || added + inserted != removed + deleted {
        return Err(Error::unsupported(format!("reverting commit {position} of table \"{}\"", table.name))
            .detail(
                "It has both dropped chunks and changed rows, or a trigger has changed the table during the revert.",
            )
            .hint("Use seriatim.restore_chunks, and copy rows back from FOR SYSTEM_TIME CHANGES SINCE."));
    }
    // A revert without its mark counts as any other change, which only makes later reverts refuse more.
    if catalog.allows(Gate::RevertMarks) {
        session.txn.change(CatalogChange::MarkRevert { table: table.id, position }).await?;
    }
    let summary = format!("{inserted} rows inserted, {updated} updated, {deleted} deleted");
    let text = format!("reverted commit {position} in table \"{}\": {summary}", table.name);
    session.client.notice(&session.txn, Notice::notice(text));
    Ok(())
}

/// The numbers of added and of removed rows.
async fn counts(session: &mut Session, commit: &Commit<'_>) -> Result<[u64; 2]> {
    let counts = rows(session, &commit.counts()).await?.remove(0);
    Ok([0, 1].map(|at| counts[at].as_int().unwrap_or_default().unsigned_abs()))
}

/// A row that has moved between partitions would end up in both, or in neither.
async fn check_no_moves(
    session: &mut Session,
    catalog: &CatalogState,
    table: &TableDef,
    position: Lsn,
    [added, removed]: [u64; 2],
) -> Result<()> {
    let root = table_of(session, catalog, catalog.root_of(table.id))?;
    if root.id == table.id {
        return Ok(());
    }
    let [all_added, all_removed] = counts(session, &Commit::new(root, position)).await?;
    if (removed > 0 && all_added > added) || (added > 0 && all_removed > removed) {
        let text = format!("commit {position} may have moved rows between \"{}\" and another partition", table.name);
        return Err(wrong_state(text).hint(format!("Revert it in table \"{}\".", root.name)));
    }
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
        Some(column) => {
            format!("column \"{}\" has been converted or filled by commit {position} or since", column.name)
        }
        None if !then.allows(Gate::Gaps) => {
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
        if !links::has_action(key) {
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
