//! DO NOTHING: which incoming rows have a key that is taken. A row that another transaction is deleting or updating holds its key
//! only if it, or a successor with that key, is there when that transaction has ended.

use super::{Upsert, addresses, filtered};
use crate::constraints::foreign_keys::concurrent_update;
use crate::context::{Session, View};
use crate::expressions::numbers;
use futures::TryStreamExt;
use gateway::ingest::{Met, RowSet};
use proto::Result;

/// Adds the numbers of the incoming rows whose value of the `arbiter`, which is a position, is taken.
///
/// # Errors
/// Those of waiting for a lock. Above READ COMMITTED, `40001` for a row that the snapshot does not show.
pub(super) async fn note(session: &mut Session, upsert: &Upsert<'_>, arbiter: usize, taken: &mut RowSet) -> Result<()> {
    let (key, query) = &upsert.conflict.arbiters[arbiter];
    let (locator, table) = (&upsert.conflict.locators[arbiter], &upsert.target.table);
    let (mut found, mut meeting) = (upsert.found(session, &upsert.incoming, key, query).await?, RowSet::default());
    while let Some(batch) = found.try_next().await? {
        numbers(&batch)?.values().iter().for_each(|number| _ = meeting.insert(*number));
    }
    drop(found);
    if meeting.is_empty() {
        return Ok(());
    }

    let rows = filtered(&upsert.incoming, &meeting, true).await?;
    let mut located = rows.new_empty().filled(upsert.found(session, &rows, key, locator).await?).await?;
    let (mut portions, mut seen, mut are_unchanged) = (located.portions(), Met::default(), true);
    let transaction = session.transaction();
    while let Some(portion) = portions.next().await? {
        let stored = addresses(&portion)?;
        let stored = stored.chosen(&seen.first(&stored))?;
        are_unchanged &= transaction.lock().await.outlast_removers(table, &stored).await?;
    }
    if !are_unchanged {
        // A key that is there now was taken during the statement, so its next remover need not be waited for.
        let (snapshot, catalog) = transaction.lock().await.newest().await?;
        let own = upsert.relations(&catalog, &rows, key).await?;
        located =
            rows.new_empty().filled(session.query(locator, upsert.params, &own, View::At(snapshot)).await?).await?;
    }

    let keeps_snapshot = !session.statement().reads_committed;
    let mut portions = located.portions();
    while let Some(portion) = portions.next().await? {
        if keeps_snapshot && !seen.first(&addresses(&portion)?).is_empty() {
            return Err(concurrent_update());
        }
        numbers(&portion)?.values().iter().for_each(|number| _ = taken.insert(*number));
    }
    Ok(())
}
