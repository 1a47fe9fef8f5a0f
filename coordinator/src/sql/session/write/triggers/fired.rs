//! AFTER triggers, from the moment their rows are written until the statement is done.

use super::function::row;
use crate::sql::session::Session;
use crate::sql::session::write::computed::RowRules;
use arrow::array::RecordBatch;
use engine::plan::Memory;
use proto::Result;
use std::sync::Arc;

/// What is still to be told.
#[derive(Default)]
pub struct Fired {
    rows: Vec<Rows>,
    statements: Vec<Arc<RowRules>>,
    /// The statement has rows behind their BEFORE triggers that no query sees yet.
    pub has_unstored_rows: bool,
}

struct Rows {
    rules: Arc<RowRules>,
    old: Option<RecordBatch>,
    new: Option<RecordBatch>,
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
        self.statements.push(Arc::clone(rules));
    }
}

/// Runs what was fired. `false`: there was nothing.
///
/// # Errors
/// Of the functions.
pub async fn run_fired(session: &mut Session) -> Result<bool> {
    let Fired { rows, statements, .. } = std::mem::take(&mut *session.fired.lock());
    let any = !rows.is_empty() || !statements.is_empty();
    for Rows { rules, old, new, .. } in &rows {
        let (old, new) = (old.as_ref(), new.as_ref());
        let functions = &rules.triggers().after;
        let mut meant = Vec::with_capacity(functions.len());
        for function in functions {
            meant.push(function.is_meant(old, new).await?);
        }
        for at in 0..new.or(old).map_or(0, RecordBatch::num_rows) {
            for (function, _) in functions.iter().zip(&meant).filter(|(_, meant)| meant[at]) {
                let (old, new) = (old.map(|old| row(old, at)).transpose()?, new.map(|new| row(new, at)).transpose()?);
                function.run(session, old, new).await?;
            }
        }
    }
    for rules in statements {
        for function in &rules.triggers().end {
            function.run(session, None, None).await?;
        }
    }
    Ok(any)
}
