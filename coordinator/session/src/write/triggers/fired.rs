//! AFTER triggers, from the moment their rows are written until the statement is done.

use super::function::{Changed, is_selected};
use super::transition::Transitions;
use crate::Session;
use crate::write::computed::RowRules;
use arrow::array::RecordBatch;
use planner::Memory;
use proto::Result;
use std::collections::HashSet;
use std::sync::Arc;

/// What is still to be told.
#[derive(Default)]
pub struct Fired {
    rows: Vec<Rows>,
    statements: Vec<Arc<RowRules>>,
    /// The statement has rows behind their BEFORE triggers that no query sees yet.
    pub has_unstored_rows: bool,
}

pub(super) struct Rows {
    pub rules: Arc<RowRules>,
    pub old: Option<RecordBatch>,
    pub new: Option<RecordBatch>,
    /// Taken as long as they are kept.
    _memory: Memory,
}

impl Fired {
    pub fn is_empty(&self) -> bool {
        self.rows.is_empty() && self.statements.is_empty()
    }

    /// Of a statement that is taken back, or runs again.
    pub fn clear(&mut self) {
        *self = Fired::default();
    }

    pub fn put_back(&mut self, earlier: Fired) {
        self.has_unstored_rows = earlier.has_unstored_rows;
        self.rows.splice(0..0, earlier.rows);
        self.statements.splice(0..0, earlier.statements);
    }

    /// # Errors
    /// `53200` when there is no memory left for the rows.
    pub fn note_rows(
        &mut self,
        rules: &Arc<RowRules>,
        old: Option<&RecordBatch>,
        new: Option<&RecordBatch>,
        memory: Memory,
    ) -> Result<()> {
        let bytes = old.into_iter().chain(new).map(RecordBatch::get_array_memory_size).sum();
        memory.grow(bytes)?;
        self.rows.push(Rows { rules: Arc::clone(rules), old: old.cloned(), new: new.cloned(), _memory: memory });
        Ok(())
    }

    pub fn note_statement(&mut self, rules: &Arc<RowRules>) {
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
pub async fn run_fired(session: &mut Session) -> Result<bool> {
    let Fired { rows, statements, .. } = std::mem::take(&mut *session.fired.lock());
    if rows.is_empty() && statements.is_empty() {
        return Ok(false);
    }
    let outer = std::mem::take(&mut session.functions.transition);
    let ran = run(session, &rows, &statements).await;
    session.functions.transition = outer;
    ran.map(|()| true)
}

async fn run(session: &mut Session, rows: &[Rows], statements: &[Arc<RowRules>]) -> Result<()> {
    let mut transitions = Transitions::new(rows, session.server.engine.memory("transition tables"));
    for Rows { rules, old, new, .. } in rows {
        let (rows, functions) = (Changed { old: old.as_ref(), new: new.as_ref() }, &rules.triggers().after);
        let Some(first) = functions.first().filter(|_| rows.count() > 0) else { continue };
        let (records, mut selected) = (first.records(rows)?, Vec::with_capacity(functions.len()));
        for function in functions {
            selected.push(function.body.selected(session, &records, rows.count()).await?);
        }
        for row in 0..rows.count() {
            for (function, selected) in functions.iter().zip(&selected) {
                if is_selected(selected.as_ref(), row) {
                    session.functions.transition = transitions.of(function)?;
                    function.run(session, &records, row).await?;
                }
            }
        }
    }
    // A trigger fires once, however many parts of a WITH or actions of foreign keys have written to its table.
    let mut done = HashSet::new();
    for rules in statements {
        for function in &rules.triggers().end {
            if done.insert((function.trigger.oid, function.command)) {
                session.functions.transition = transitions.of(function)?;
                function.run_once(session).await?;
            }
        }
    }
    Ok(())
}
