//! UPDATE, DELETE and upsert of one row by a unique key, in one call to the row's node (`exec::change`). Wherever that declines,
//! nothing has happened, and the statement runs its query.

use crate::batching::is_known_ahead;
use crate::context::{QueryPlan, Session, allows_changes_on_nodes};
use crate::event::{Changes, Progress, Writing};
use crate::expressions::ParameterExpressions;
use crate::writer::Writer;
use arrow::array::RecordBatch;
use binder::BoundWrite;
use datafusion::scalar::ScalarValue;
use definitions::{Settings, TableDef};
use exec::change::{KeyedWrite, RunOptions};
use gateway::KeyedChange;
use proto::ipc::decode_body;
use proto::{Result, Shortcut, WriteKind};
use std::sync::atomic::{AtomicU32, Ordering};
use tree::{Change, Expr, ExprKind};

/// After a run has quickly changed its row, so many count on the same and travel with their commits. A wrong guess costs a
/// failed commit, after which the statement is executed again (`autocommit`).
const GUESSES_MAX: u32 = 32;

pub(crate) struct KeyedPlan {
    write: KeyedWrite,
    /// The number of the statement's parameters, and the further ones that the session computes from them.
    computed: Option<(usize, ParameterExpressions)>,
    guesses_left: AtomicU32,
}

/// One run of the statement.
pub(crate) struct KeyedStatement<'a> {
    pub table: &'a TableDef,
    /// The query that it would run otherwise.
    pub query: &'a QueryPlan,
    pub params: &'a [ScalarValue],
    /// The row of an upsert.
    pub proposed: Option<&'a RecordBatch>,
    pub is_delete: bool,
    pub wants_row: bool,
}

enum Outcome {
    Count(u64),
    /// The new row or the deleted one, if it was wanted.
    Row(Writing, RecordBatch),
}

impl KeyedPlan {
    pub fn new(write: KeyedWrite) -> KeyedPlan {
        KeyedPlan { write, computed: None, guesses_left: AtomicU32::new(0) }
    }

    /// For an UPDATE or a DELETE. If a node cannot run it as it is, as with `WHERE id = $1 + 1` or `WHERE id = NEW.id`, the session
    /// computes all that needs no row.
    pub fn of_change(session: &Session, bound: &BoundWrite, table: &TableDef, change: &Change) -> Option<KeyedPlan> {
        let target = &bound.write.target;
        if let Some(write) = KeyedWrite::of_change(table, target, change) {
            return Some(KeyedPlan::new(write));
        }
        (change.from == target.source()).then_some(())?;
        let (mut change, mut values, params_count) = (change.clone(), Vec::<Expr>::new(), bound.parameters.len());
        for expr in change.set.iter_mut().flatten().map(|(_, value)| value).chain(&mut change.filter) {
            expr.visit_mut(&mut |part| {
                if !matches!(part.kind, ExprKind::Parameter(_) | ExprKind::Constant(_)) && is_known_ahead(part) {
                    let parameter = Expr::new(part.ty.clone(), ExprKind::Parameter(params_count + values.len()));
                    values.push(std::mem::replace(part, parameter));
                }
            });
        }
        (!values.is_empty()).then_some(())?;
        let write = KeyedWrite::of_change(table, target, &change)?;
        let computed = ParameterExpressions::new(session, values, &bound.parameters).ok()?;
        Some(KeyedPlan { computed: Some((params_count, computed)), ..KeyedPlan::new(write) })
    }

    /// `false`: the statement needs its query.
    ///
    /// # Errors
    /// Of the nodes; the transaction is then to be rolled back.
    pub async fn run(&self, session: &mut Session, statement: KeyedStatement<'_>, writer: &mut Writer) -> Result<bool> {
        let settings = session.settings();
        if !settings.shortcuts.allows(Shortcut::WritesByKey) {
            return Ok(false);
        }
        let outcome = self.change(session, &settings, statement, writer).await?;
        Shortcut::WritesByKey.note(outcome.is_some());
        match outcome {
            None => return Ok(false),
            Some(Outcome::Count(rows_count)) => writer.rows_count += rows_count,
            Some(Outcome::Row(writing, row)) => {
                let (old, new) = if writing == Writing::Delete { (Some(row), None) } else { (None, Some(row)) };
                let row = Changes { old, new, progress: Progress::Staged, ..Changes::of(writing) };
                Box::pin(writer.write(Some(session), vec![row])).await?;
            }
        }
        Ok(true)
    }

    async fn change(
        &self,
        session: &mut Session,
        settings: &Settings,
        run: KeyedStatement<'_>,
        writer: &mut Writer,
    ) -> Result<Option<Outcome>> {
        let KeyedStatement { table, query, params, proposed, is_delete, wants_row } = run;
        let wants_row = wants_row || self.write.needs_check;
        if !allows_changes_on_nodes(session, table) {
            return Ok(None);
        }
        let mut completed = None;
        if let Some((params_count, computed)) = &self.computed {
            // The query reports an error, if the statement gets as far as that value.
            let Ok(values) = Box::pin(computed.evaluate(session, &[params])).await else { return Ok(None) };
            let values = values.iter().map(|value| ScalarValue::try_from_array(value, 0).ok());
            completed = params[..*params_count].iter().cloned().map(Some).chain(values).collect::<Option<Vec<_>>>();
            if completed.is_none() {
                return Ok(None);
            }
        }
        let Some(run) = self.write.with_values(table, completed.as_deref().unwrap_or(params), proposed) else {
            return Ok(None);
        };
        if is_delete && writer.removal(session).await?.concerns(run.time) {
            return Ok(None);
        }
        let (snapshot, own, reads) = session.read_directly(Some(query)).await?;
        let (transaction, time) = (session.transaction(), run.time);
        let mut transaction = transaction.lock().await;
        let Some(chunk) = transaction.chunk_of_key(table, time, run.slot).await? else { return Ok(None) };
        if let Some(reads) = reads {
            reads.note_table(table.id);
            reads.note_chunks(std::iter::once(chunk.id));
        }
        let wants_identity = chunk.replicas.len() > 1;
        let options = RunOptions { snapshot: snapshot.seq(), own, wants_identity, wants_deleted: wants_row };
        let Some(body) = run.encode(settings, options) else { return Ok(None) };
        let change = KeyedChange { table, chunk, time, is_delete, body };

        let guesses = self.guesses_left.load(Ordering::Relaxed);
        let may_guess = guesses > 0 && !wants_row && session.statement().is_last;
        if settings.shortcuts.takes(Shortcut::KeyedCommits, may_guess) && transaction.change_at_commit(&change).await? {
            self.guesses_left.store(guesses - 1, Ordering::Relaxed);
            return Ok(Some(Outcome::Count(1)));
        }
        let changed = transaction.change_by_key(&change).await?;
        let was_quick = changed.as_ref().is_some_and(|changed| changed.is_quick && !changed.writes.is_empty());
        self.guesses_left.store(if was_quick { GUESSES_MAX } else { 0 }, Ordering::Relaxed);
        let Some(changed) = changed else { return Ok(None) };
        let Some(last) = changed.writes.last() else { return Ok(Some(Outcome::Count(0))) };
        let (writing, row) = match changed.writes[0].kind {
            _ if !wants_row => return Ok(Some(Outcome::Count(1))),
            _ if is_delete => (Writing::Delete, &changed.deleted),
            WriteKind::Insert => (Writing::Insert, &last.body),
            _ => (Writing::Update, &last.body),
        };
        let row = decode_body(row.clone())?;
        if self.write.needs_check {
            transaction.note_unchecked(table, &gateway::ingest::check(table, row.clone())?);
        }
        Ok(Some(Outcome::Row(writing, row)))
    }
}
