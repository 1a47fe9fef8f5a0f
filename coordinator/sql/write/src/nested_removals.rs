//! The rows that a statement's triggers and functions update or delete in its table while it runs. The statement has read them
//! before, so changing one of them again would leave two versions of it.

use definitions::TableDef;
use gateway::ingest::Addresses;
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

/// A statement that may still remove rows of these tables.
pub struct Remover(Vec<Arc<TableDef>>);

impl NestedRemovals {
    /// Removals from the tables are noted until the result is dropped.
    pub fn begin(&mut self, tables: Vec<Arc<TableDef>>) -> Arc<Remover> {
        self.removers.retain(|other| other.strong_count() > 0);
        if self.removers.is_empty() {
            self.roll_back_to(0);
        }
        let own = Arc::new(Remover(tables));
        self.removers.push(Arc::downgrade(&own));
        own
    }

    /// Those whose table may share rows with this one.
    pub(crate) fn removers_count(&self, table: &TableDef) -> usize {
        let may_share =
            |other: &Arc<TableDef>| other.id == table.id || !other.partition.is_empty() && !table.partition.is_empty();
        self.removers.iter().filter_map(Weak::upgrade).filter(|remover| remover.0.iter().any(may_share)).count()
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
