//! AFTER triggers, from the moment their rows are written until the statement is done.

use super::function::{Backlog, is_selected};
use super::queue::{Queue, QueuedRows};
use super::transition::Transitions;
use crate::context::{Reply, Session};
use crate::event::Changes;
use crate::rules::RowRules;
use arrow::array::UInt32Array;
use proto::Result;
use resources::Spool;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Checks the keys that are noted, and runs the actions of their foreign keys.
type EnforceKeys = for<'a> fn(&'a mut Session) -> Reply<'a, ()>;

/// What is still to be told.
#[derive(Default)]
pub struct Fired {
    rows: Vec<Queue>,
    statements: Vec<Arc<RowRules>>,
    /// The oids and commands of the triggers that have fired BEFORE the statement. Its further parts do not fire them again.
    pub(crate) begun: BTreeSet<(u32, &'static str)>,
    /// The statement has rows behind their BEFORE triggers that no query sees yet.
    pub has_unstored_rows: bool,
    /// The action of a foreign key is writing.
    pub(crate) is_in_action: bool,
}

impl Fired {
    pub fn is_empty(&self) -> bool {
        self.rows.is_empty() && self.statements.is_empty() && self.begun.is_empty()
    }

    /// Whether foreign keys have yet to act on some of the rows, in between their triggers.
    pub fn has_postponed_keys(&self) -> bool {
        self.rows.iter().any(Queue::has_postponed_keys)
    }

    /// Of a statement that is taken back, or runs again.
    pub fn clear(&mut self) {
        *self = Fired::default();
    }

    pub fn put_back(&mut self, earlier: Fired) {
        self.has_unstored_rows = earlier.has_unstored_rows;
        self.is_in_action = earlier.is_in_action;
        self.begun = earlier.begun;
        self.rows.splice(0..0, earlier.rows);
        self.statements.splice(0..0, earlier.statements);
    }

    /// # Errors
    /// Of spooling the rows, in a spool like `empty`.
    pub(crate) fn note_rows(
        &mut self,
        rules: &Arc<RowRules>,
        rows: &Changes,
        has_postponed_keys: bool,
        empty: &Spool,
    ) -> Result<()> {
        if self.rows.last().is_none_or(|queue| queue.is_of_action != self.is_in_action) {
            self.rows.push(Queue::new(empty.new_empty(), self.is_in_action));
        }
        self.rows.last_mut().expect("it has a queue").push(rules, rows, has_postponed_keys)
    }

    pub(crate) fn note_statement(&mut self, rules: &Arc<RowRules>) {
        if self.statements.iter().any(|known| known.is_like(rules)) {
            return;
        }
        // The triggers for the UPDATE of an upsert come before those for its INSERT.
        let event =
            |rules: &RowRules| rules.triggers().end.first().map(|function| (function.table.id, function.command));
        let insert = event(rules).map(|(table, _)| (table, "INSERT"));
        let at = self.statements.iter().position(|other| event(other) == insert);
        self.statements.insert(at.unwrap_or(self.statements.len()), Arc::clone(rules));
    }
}

/// Runs what was fired. `false`: there was nothing.
///
/// # Errors
/// Of the functions.
pub async fn run_fired(session: &mut Session, enforce_keys: EnforceKeys) -> Result<bool> {
    let Fired { rows, statements, .. } = std::mem::take(&mut *session.state().fired.lock());
    if rows.is_empty() && statements.is_empty() {
        return Ok(false);
    }
    let outer = std::mem::take(&mut session.state().transition);
    let ran = Box::pin(run(session, &rows, &statements, enforce_keys)).await;
    session.state().transition = outer;
    ran.map(|()| true)
}

async fn run(
    session: &mut Session,
    queues: &[Queue],
    statements: &[Arc<RowRules>],
    enforce_keys: EnforceKeys,
) -> Result<()> {
    let mut transitions = Transitions::new(queues, session.spool());
    for queue in queues {
        let mut batches = queue.spool.batches();
        while queue.has_row_triggers()
            && let Some(batch) = batches.next().await?
        {
            for queued in queue.rows_of(&batch)? {
                run_for_each(session, &queued, queue.is_of_action, &mut transitions, enforce_keys).await?;
            }
        }
    }
    // A trigger fires once, however many parts of a WITH or actions of foreign keys have written to its table.
    let mut done = BTreeSet::new();
    for rules in statements {
        for function in &rules.triggers().end {
            if done.insert((function.trigger.oid, function.command)) {
                session.state().transition = transitions.of(function).await?;
                function.run_once(session).await?;
            }
        }
    }
    Ok(())
}

async fn run_for_each(
    session: &mut Session,
    queued: &QueuedRows<'_>,
    is_of_action: bool,
    transitions: &mut Transitions<'_>,
    enforce_keys: EnforceKeys,
) -> Result<()> {
    let (rules, rows, functions) = (queued.rules, &queued.rows, &queued.rules.triggers().after);
    let last_before_keys = rules.triggers().before_keys_count().checked_sub(1).filter(|_| queued.has_postponed_keys);
    let Some(first) = functions.first() else { return Ok(()) };
    let (records, mut selected) = (first.records(rows)?, Vec::with_capacity(functions.len()));
    let depth = *session.triggers_depth();
    for function in functions {
        // PostgreSQL computes WHEN as the row is written, which may be within the action of a foreign key.
        *session.triggers_depth() = depth + u32::from(is_of_action);
        let own = function.body.selected(session, &records, rows.count()).await;
        *session.triggers_depth() = depth;
        let waits = session.state().pending_keys.lock().timing.defers_trigger(&function.trigger);
        selected.push((own?, waits.then(|| Arc::new((function.clone(), records.clone())))));
    }
    // The last call runs the writes that all have gathered. Foreign keys that act between the calls would miss them.
    let may_gather = last_before_keys.is_none() && functions.iter().all(|function| function.runs_like(first));
    let last_rows = selected.iter().enumerate().filter(|(_, (_, deferred))| deferred.is_none());
    let last_rows = last_rows.filter_map(|(at, (selected, _))| {
        (0..rows.count()).rfind(|row| is_selected(selected.as_ref(), *row)).map(|row| (row, at))
    });
    let (last_call, mut backlog) = (last_rows.max(), Backlog::default());
    for row in 0..rows.count() {
        for (at, (function, (selected, deferred))) in functions.iter().zip(&selected).enumerate() {
            match deferred {
                _ if !is_selected(selected.as_ref(), row) => {}
                Some(batch) => super::deferred::defer(session, batch, row).await?,
                None => {
                    session.state().transition = transitions.of(function).await?;
                    backlog.may_stay = may_gather && last_call != Some((row, at));
                    function.run_with(session, &records, row, &mut backlog).await?;
                }
            }
            if last_before_keys == Some(at) {
                let (catalog, own) = (session.catalog().await, rows.chosen(&UInt32Array::from(vec![row as u32]))?);
                rules.note_postponed_keys(&catalog, &own)?;
                enforce_keys(session).await?;
            }
        }
    }
    Ok(())
}
