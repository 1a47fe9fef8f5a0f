//! The statements of `seriatim restore --chunks`, which all run in one transaction. Only the client can read the backup.

use super::run::{Report, Run, lock};
use crate::session::Session;
use crate::statements::upgrade::bind_backup;
use bytes::Bytes;
use catalog::{CatalogState, ChunkRestore, RestoreStep};
use ddl::errors::wrong_state;
use definitions::ChunkDef;
use gateway::{CatalogBackup, ChunksFromBackup};
use parking_lot::Mutex;
use proto::{Error, Result, SqlState, TableId, TxnId};
use std::sync::Arc;

/// What a session keeps from one of these statements to the next.
#[derive(Default)]
pub struct Upload {
    /// What `RESTORE INPUT` has received last.
    pub input: Arc<Mutex<Bytes>>,
    /// A statement that fails does not put it back.
    run: Option<(TxnId, Box<Run>)>,
}

/// Returns the ids of the backup's chunks that it needs, one on each line.
pub async fn begin(session: &mut Session) -> Result<Vec<u8>> {
    session.txn.check_writable("RESTORE")?;
    session.txn.block.check_open("RESTORE CHUNKS")?;
    let ChunksFromBackup { catalog, table, window, publish } = ChunksFromBackup::decode(&take_input(session))?;
    let (then, database) = (CatalogBackup::decode(catalog.as_bytes())?.catalog, session.txn.database.clone());
    check_same_table(&then, &*session.txn.catalog().await, table, &database)?;
    let then = bind_backup(&session.server, &session.txn.cluster, &database, then, &database).await?;
    let today = lock(session, table).await?;
    let mut plan = ChunkRestore::new(Arc::clone(&today), table, window)?;
    let gone = gone(&then, &today, table);
    let has_work = plan.add_step(then, &gone)?;
    let mut ids = Vec::new();
    for (_, chunks) in plan.steps.iter().flat_map(RestoreStep::sources) {
        ids.extend(chunks.iter().map(|chunk| chunk.id.0.to_string()));
    }
    let mut run = Box::new(Run::new(&today, plan, publish)?);
    if has_work {
        Box::pin(run.begin_step(session, 0)).await?;
    }
    let txn = session.txn.handle().lock().await.id();
    session.protocol.upload.run = Some((txn, run));
    Ok(ids.join("\n").into_bytes())
}

/// Returns how many rows it was given.
pub async fn store(session: &mut Session, table: TableId) -> Result<usize> {
    let (txn, mut run) = take_run(session).await?;
    let rows = proto::ipc::decode_body(take_input(session))?;
    run.store(session, table, &rows).await?;
    session.protocol.upload.run = Some((txn, run));
    Ok(rows.num_rows())
}

/// Returns the summary, and then a line for each note.
pub async fn end(session: &mut Session) -> Result<Vec<u8>> {
    let (_, run) = take_run(session).await?;
    let Report { mut notes, summary } = run.finish(session).await?;
    notes.insert(0, summary);
    Ok(notes.join("\n").into_bytes())
}

fn take_input(session: &Session) -> Bytes {
    std::mem::take(&mut *session.protocol.upload.input.lock())
}

async fn take_run(session: &mut Session) -> Result<(TxnId, Box<Run>)> {
    let txn = session.txn.handle().lock().await.id();
    let run = session.protocol.upload.run.take().filter(|(own, _)| *own == txn);
    run.ok_or_else(|| wrong_state("this transaction is not restoring chunks"))
}

/// A cluster that was restored as a whole has the oids of its original. In any other cluster, an equal oid means nothing.
fn check_same_table(then: &CatalogState, today: &CatalogState, table: TableId, database: &str) -> Result<()> {
    let is_same = then.table_by_id(table).zip(today.table_by_id(table)).is_some_and(|(old, new)| {
        let is_copy = today.was_restored() && (&old.schema, &old.name) == (&new.schema, &new.name);
        new.database == database && (then.cluster() == today.cluster() || is_copy)
    });
    if is_same {
        return Ok(());
    }
    Err(Error::new(SqlState::UNDEFINED_TABLE, "the table that was backed up does not exist here")
        .detail("A table that was created again under its name is another one.")
        .hint("Restore the whole table, without --chunks."))
}

/// The chunks of the table and of its aggregates that only the backup has.
fn gone(then: &CatalogState, today: &CatalogState, table: TableId) -> Vec<Arc<ChunkDef>> {
    let tables = std::iter::once(table).chain(today.aggregates_over(table).map(|aggregate| aggregate.partials));
    let chunks = tables.flat_map(|id| then.chunks(id).iter());
    chunks.filter(|chunk| !today.chunks(chunk.table).contains(chunk)).cloned().collect()
}
