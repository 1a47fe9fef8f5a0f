//! UPDATE, DELETE and upsert of one row by a unique key, in one call to the row's node (`exec::change`). Wherever that declines,
//! nothing has happened, and the statement runs its query.

use crate::Session;
use crate::query::QueryPlan;
use arrow::array::RecordBatch;
use cluster::txn::KeyedChange;
use datafusion::scalar::ScalarValue;
use definitions::TableDef;
use exec::change::{KeyedWrite, RunOptions};
use proto::ipc::decode_body;
use proto::{Result, WriteKind};
use std::sync::atomic::{AtomicU32, Ordering};

/// After a run has quickly changed its row, so many count on the same and travel with their commits. A wrong guess costs a
/// failed commit, after which the statement is executed again (`autocommit`).
const GUESSES_MAX: u32 = 32;

pub(super) struct KeyedPlan {
    write: KeyedWrite,
    guesses_left: AtomicU32,
}

/// One run of the statement.
pub(super) struct KeyedStatement<'a> {
    pub table: &'a TableDef,
    /// The query that it would run otherwise.
    pub query: &'a QueryPlan,
    pub params: &'a [ScalarValue],
    /// The row of an upsert.
    pub proposed: Option<&'a RecordBatch>,
    pub is_delete: bool,
    pub wants_row: bool,
}

#[derive(Default)]
pub(super) struct KeyedOutcome {
    pub rows_count: u64,
    /// The new row or the deleted one, if it was wanted.
    pub row: Option<RecordBatch>,
    /// Whether `row` is that of a key which was not there.
    pub is_inserted: bool,
}

impl KeyedPlan {
    pub fn new(write: KeyedWrite) -> KeyedPlan {
        KeyedPlan { write, guesses_left: AtomicU32::new(0) }
    }

    /// `None`: the statement needs its query.
    ///
    /// # Errors
    /// Of the nodes; the transaction is then to be rolled back.
    pub async fn run(&self, session: &mut Session, statement: KeyedStatement<'_>) -> Result<Option<KeyedOutcome>> {
        let KeyedStatement { table, query, params, proposed, is_delete, wants_row } = statement;
        let settings = session.settings();
        if !settings.push_down || session.parts.is_running() || !session.unstored.is_empty() {
            return Ok(None);
        }
        let Some(run) = self.write.with_values(table, params, proposed) else { return Ok(None) };
        session.functions.note_reads(query.prepared.dependencies());
        session.functions.check_complete(query.prepared.dependencies())?;
        let (reads, (snapshot, own)) = (session.reads().await, session.snapshot().await?);
        let (transaction, time) = (session.transaction(), run.time);
        let mut transaction = transaction.lock().await;
        let Some(chunk) = transaction.chunk_of_key(table, time, run.slot).await? else { return Ok(None) };
        if let Some(reads) = reads {
            reads.note_table(table.id);
            reads.note_chunks(std::iter::once(chunk.id));
        }
        let wants_identity = chunk.replicas.len() > 1;
        let options = RunOptions { snapshot: snapshot.seq(), own, wants_identity, wants_deleted: wants_row };
        let Some(body) = run.encode(&settings, options) else { return Ok(None) };
        let change = KeyedChange { table, chunk, time, is_delete, body };

        let guesses = self.guesses_left.load(Ordering::Relaxed);
        if guesses > 0 && !wants_row && session.autocommit.is_untried() && transaction.change_at_commit(&change).await?
        {
            self.guesses_left.store(guesses - 1, Ordering::Relaxed);
            return Ok(Some(KeyedOutcome { rows_count: 1, ..KeyedOutcome::default() }));
        }
        let changed = transaction.change_by_key(&change).await?;
        let was_quick = changed.as_ref().is_some_and(|changed| changed.is_quick && !changed.writes.is_empty());
        self.guesses_left.store(if was_quick { GUESSES_MAX } else { 0 }, Ordering::Relaxed);
        let Some(changed) = changed else { return Ok(None) };
        let Some(last) = changed.writes.last() else { return Ok(Some(KeyedOutcome::default())) };
        let row = if is_delete { &changed.deleted } else { &last.body };
        let row = wants_row.then(|| decode_body(row.clone())).transpose()?;
        Ok(Some(KeyedOutcome { rows_count: 1, row, is_inserted: changed.writes[0].kind == WriteKind::Insert }))
    }
}
