//! The rows that a statement's triggers and functions update or delete while it runs. The statement has read them before, so
//! changing one of them again would leave two versions of it.

use definitions::TableDef;
use gateway::ingest::{Addresses, Met};
use parking_lot::Mutex;
use proto::{Error, Result, SqlState, TableId};
use std::sync::{Arc, Weak};

/// Those of one statement. A row still counts after an exception handler has rolled its removal back.
pub(crate) struct NestedRemovals {
    table: TableId,
    rows: Mutex<Option<Met>>,
}

/// The statements of a session that are removing rows, with the outermost first.
#[derive(Default)]
pub(crate) struct Removers(Vec<Weak<NestedRemovals>>);

impl Removers {
    /// The statement counts as running until the result is dropped.
    pub fn begin(&mut self, table: TableId) -> Arc<NestedRemovals> {
        let own = Arc::new(NestedRemovals { table, rows: Mutex::default() });
        self.0.retain(|other| other.strong_count() > 0);
        self.0.push(Arc::downgrade(&own));
        own
    }

    /// Whether a running statement must learn which rows of the table are removed. A node that finds the rows does not tell.
    pub fn watch(&self, table: &TableDef) -> bool {
        self.0.iter().filter_map(Weak::upgrade).any(|outer| outer.table == table.id || !table.partition.is_empty())
    }

    /// Tells the other statements that the `own` one removes these rows.
    ///
    /// # Errors
    /// `27000` if a nested statement has removed one of them.
    pub fn note(&self, own: &Arc<NestedRemovals>, rows: &Addresses) -> Result<()> {
        if own.rows.lock().as_mut().is_some_and(|nested| nested.first(rows).len() < rows.len()) {
            let text =
                "tuple to be updated or deleted was already modified by an operation triggered by the current command";
            return Err(Error::new(SqlState::TRIGGERED_DATA_CHANGE_VIOLATION, text).hint(
                "Consider using an AFTER trigger instead of a BEFORE trigger to propagate changes to other rows.",
            ));
        }
        for outer in self.0.iter().filter_map(Weak::upgrade).take_while(|other| !Arc::ptr_eq(other, own)) {
            outer.rows.lock().get_or_insert_default().first(rows);
        }
        Ok(())
    }
}
