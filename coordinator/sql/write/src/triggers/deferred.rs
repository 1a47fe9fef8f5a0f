//! The calls of constraint triggers that wait for the commit, or for `SET CONSTRAINTS … IMMEDIATE`.
//!
//! They are kept in a log that has one mark of the transaction for each entry. A rollback to a savepoint therefore forgets the calls
//! since then, and makes those that have run since then wait again.

use super::function::{Records, RowFunction};
use crate::context::Session;
use datafusion::logical_expr::ColumnarValue;
use proto::{Error, Result, SqlState, TableId, boxed};
use std::sync::Arc;

const BYTES_MAX: usize = 256 << 20;
/// What a batch takes beside its rows.
const BATCH_BYTES: usize = 512;

#[derive(Default)]
pub struct DeferredTriggers {
    /// Each entry, with the bytes that the log takes up to it.
    log: Vec<(Entry, usize)>,
}

/// A trigger, and the batch of rows that has fired it.
pub(super) type FiredBatch = Arc<(RowFunction, Records)>;

enum Entry {
    Call {
        batch: FiredBatch,
        row: usize,
        has_run: bool,
    },
    /// The call at this position has run.
    Run(usize),
}

impl DeferredTriggers {
    fn truncate(&mut self, count: usize) {
        for (entry, _) in self.log.split_off(count.min(self.log.len())) {
            if let Entry::Run(at) = entry
                && let Some((Entry::Call { has_run, .. }, _)) = self.log.get_mut(at)
            {
                *has_run = false;
            }
        }
    }
}

/// # Errors
/// `54000` if too many rows wait.
pub(super) async fn defer(session: &mut Session, batch: &FiredBatch, row: usize) -> Result<()> {
    let rows_bytes = batch.1.iter().map(|records| match records {
        ColumnarValue::Array(records) => records.get_array_memory_size(),
        ColumnarValue::Scalar(record) => record.size(),
    });
    let bytes = if Arc::strong_count(batch) == 1 { BATCH_BYTES + rows_bytes.sum::<usize>() } else { 0 };
    if append(session, Entry::Call { batch: Arc::clone(batch), row, has_run: false }, bytes).await > BYTES_MAX {
        let text = format!("the rows that wait for deferred triggers cannot exceed {} MiB", BYTES_MAX >> 20);
        return Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, text)
            .hint("Use smaller transactions, or begin with SET CONSTRAINTS ALL IMMEDIATE."));
    }
    Ok(())
}

/// Returns the bytes of the whole log.
async fn append(session: &mut Session, entry: Entry, bytes: usize) -> usize {
    follow_rollbacks(session).await;
    session.transaction().lock().await.add_mark();
    let log = &mut session.state().deferred_triggers.log;
    let total = log.last().map_or(0, |(_, total)| *total) + size_of::<(Entry, usize)>() + bytes;
    log.push((entry, total));
    total
}

async fn follow_rollbacks(session: &mut Session) {
    let count = session.transaction().lock().await.marks_count();
    session.state().deferred_triggers.truncate(count);
}

/// Whether a call waits for a row of the table, or of one of its partitions.
#[boxed]
pub async fn has_deferred_triggers(session: &mut Session, table: TableId) -> bool {
    if session.state().deferred_triggers.log.is_empty() {
        return false;
    }
    follow_rollbacks(session).await;
    let catalog = session.catalog().await;
    session.state().deferred_triggers.log.iter().any(|(entry, _)| {
        matches!(entry, Entry::Call { batch, has_run: false, .. } if catalog.is_within(batch.0.table.id, table))
    })
}

/// Runs the calls that are due, and those that they add.
///
/// # Errors
/// Those of the functions.
#[boxed]
pub async fn run_deferred_triggers(session: &mut Session, at_commit: bool) -> Result<()> {
    if session.state().deferred_triggers.log.is_empty() {
        return Ok(());
    }
    for at in 0.. {
        follow_rollbacks(session).await;
        let state = session.state();
        let Some((entry, _)) = state.deferred_triggers.log.get_mut(at) else { break };
        let Entry::Call { batch, row, has_run } = entry else { continue };
        if *has_run || (!at_commit && state.pending_keys.lock().timing.defers_trigger(&batch.0.trigger)) {
            continue;
        }
        *has_run = true;
        let (batch, row) = (Arc::clone(batch), *row);
        append(session, Entry::Run(at), 0).await;
        let (catalog, mut function) = (session.catalog().await, batch.0.clone());
        let table = catalog.table_by_id(function.table.id);
        if table.is_some_and(|table| table.triggers.iter().any(|own| own.oid == function.trigger.oid)) {
            Box::pin(function.renew(session)).await?;
            Box::pin(function.run(session, &batch.1, row)).await?;
        }
    }
    Ok(())
}
