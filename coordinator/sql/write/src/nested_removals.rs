//! The rows that a statement's triggers and functions update or delete in its table while it runs. The statement has read them
//! before, so changing one of them again would leave two versions of it.
//!
//! The same holds for the rows that earlier parts of a WITH have changed. As in PostgreSQL, the first case is an error, and in the
//! second the row is left out. A row may have got another address since it was noted. Its node then refuses it, and the statement
//! runs again.

use crate::event::Changes;
use arrow::array::UInt32Array;
use definitions::TableDef;
use gateway::ingest::{Addresses, Met};
use parking_lot::Mutex;
use proto::{Error, Result, SqlState};
use std::collections::HashSet;
use std::sync::{Arc, Weak};

/// They take about 100 bytes each.
const ROWS_MAX: usize = 3_000_000;

/// Those of one transaction.
#[derive(Default)]
pub struct NestedRemovals {
    removers: Vec<Weak<Remover>>,
    /// The addresses, in the order of their removal.
    log: Vec<(i64, i64, i64)>,
    rows: HashSet<(i64, i64, i64)>,
}

/// A statement that may still remove rows of its tables.
pub struct Remover {
    /// A WITH has one for each part that writes.
    tables: Vec<Arc<TableDef>>,
    /// `None` unless it is a WITH.
    changed_by_parts: Option<Mutex<Met>>,
}

impl Remover {
    fn writers_count(&self, table: &TableDef) -> usize {
        let may_share =
            |other: &&Arc<TableDef>| other.id == table.id || !other.partition.is_empty() && !table.partition.is_empty();
        self.tables.iter().filter(may_share).count()
    }

    /// The positions of the rows that no part has changed.
    pub(crate) fn unchanged(&self, rows: &Addresses) -> UInt32Array {
        let changed = self.changed_by_parts.as_ref().map(Mutex::lock);
        let is_unchanged = |at: &u32| changed.as_ref().is_none_or(|changed| !changed.contains(rows.get(*at as usize)));
        (0..rows.len() as u32).filter(is_unchanged).collect()
    }

    /// Leaves out the rows that a part has changed.
    ///
    /// # Errors
    /// `21000` for such a row if it `is_merge`.
    pub(crate) fn leave_changed(&self, rows: Changes, is_merge: bool) -> Result<Changes> {
        let Some(addresses) = &rows.addresses else { return Ok(rows) };
        match self.unchanged(&Addresses::of(addresses)?) {
            unchanged if unchanged.len() == rows.count() => Ok(rows),
            _ if is_merge => Err(merged_twice()),
            unchanged => rows.chosen(&unchanged),
        }
    }

    pub(crate) fn note_changed(&self, rows: &Addresses) {
        if let Some(changed) = &self.changed_by_parts {
            changed.lock().first(rows);
        }
    }
}

impl NestedRemovals {
    /// Removals from the table are noted until the result is dropped.
    pub(crate) fn begin(&mut self, table: Arc<TableDef>) -> Arc<Remover> {
        self.add(Remover { tables: vec![table], changed_by_parts: None })
    }

    /// As `begin`, for a WITH whose parts write to these tables.
    pub fn begin_parts(&mut self, tables: Vec<Arc<TableDef>>) -> Arc<Remover> {
        self.add(Remover { tables, changed_by_parts: Some(Mutex::default()) })
    }

    fn add(&mut self, remover: Remover) -> Arc<Remover> {
        self.removers.retain(|other| other.strong_count() > 0);
        if self.removers.is_empty() {
            self.roll_back_to(0);
        }
        let own = Arc::new(remover);
        self.removers.push(Arc::downgrade(&own));
        own
    }

    /// Those whose table may share rows with this one.
    pub(crate) fn removers_count(&self, table: &TableDef) -> usize {
        self.removers.iter().filter_map(Weak::upgrade).filter(|remover| remover.writers_count(table) > 0).count()
    }

    /// The innermost WITH, if several of its parts write to the table.
    pub(crate) fn with_sharing(&self, table: &TableDef) -> Option<Arc<Remover>> {
        let mut running = self.removers.iter().rev().filter_map(Weak::upgrade);
        running.find(|remover| remover.changed_by_parts.is_some()).filter(|with| with.writers_count(table) > 1)
    }

    /// # Errors
    /// `54000` for too many.
    pub(crate) fn note(&mut self, removed: &Addresses) -> Result<()> {
        if self.log.len() + removed.len() > ROWS_MAX {
            let text = format!(
                "the triggers and functions of a statement can change at most {ROWS_MAX} rows of its own table"
            );
            return Err(
                Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, text).hint("Use an AFTER trigger, or several statements.")
            );
        }
        self.log.extend((0..removed.len()).map(|at| removed.get(at)).filter(|address| self.rows.insert(*address)));
        Ok(())
    }

    /// # Errors
    /// `27000` if one of the rows was noted.
    pub(crate) fn check(&self, wanted: &Addresses) -> Result<()> {
        if self.rows.is_empty() || (0..wanted.len()).all(|at| !self.rows.contains(&wanted.get(at))) {
            return Ok(());
        }
        let text =
            "tuple to be updated or deleted was already modified by an operation triggered by the current command";
        Err(Error::new(SqlState::TRIGGERED_DATA_CHANGE_VIOLATION, text)
            .hint("Consider using an AFTER trigger instead of a BEFORE trigger to propagate changes to other rows."))
    }

    /// Those of the rows that were not noted.
    pub(crate) fn others(&self, rows: &Addresses) -> Result<Addresses> {
        rows.chosen(&(0..rows.len() as u32).filter(|at| !self.rows.contains(&rows.get(*at as usize))).collect())
    }

    pub fn mark(&self) -> usize {
        self.log.len()
    }

    pub fn roll_back_to(&mut self, mark: usize) {
        for address in self.log.drain(mark.min(self.log.len())..) {
            self.rows.remove(&address);
        }
    }
}

pub(crate) fn merged_twice() -> Error {
    Error::new(SqlState::CARDINALITY_VIOLATION, "MERGE command cannot affect row a second time")
        .hint("Ensure that not more than one source row matches any one target row.")
}
