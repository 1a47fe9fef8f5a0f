//! Rows whose constraints are checked after staging, as exclusion constraints are, until the session has done that. Every write
//! passes here, and a transaction with unchecked rows cannot commit, so no way of writing escapes a constraint.

use super::journal::UncheckedWrite;
use super::state::Transaction;
use arrow::array::RecordBatch;
use cluster::leader::Request;
use cluster::locks::KeyRange;
use definitions::{Constraint, TableDef};
use proto::footprint::{bytes_of, detached};
use proto::{Result, TableId, boxed};
use std::collections::BTreeMap;
use std::time::Duration;

/// Further rows are not kept. Their whole table is checked instead.
fn kept_bytes_max() -> usize {
    proto::budget::share(128, 1 << 20..=64 << 20)
}

impl Transaction {
    /// Only a row that a node has computed by itself needs a call from outside.
    pub fn note_unchecked(&mut self, table: &TableDef, rows: &RecordBatch) {
        if rows.num_rows() > 0 && table.constraints().any(Constraint::is_checked_after_staging) {
            let before = self.unchecked.last().map_or(0, |last| last.total_bytes);
            let rows = (before + bytes_of(rows) <= kept_bytes_max()).then(|| detached(rows).ok()).flatten();
            let total_bytes = before + rows.as_ref().map_or(0, RecordBatch::get_array_memory_size);
            self.unchecked.push(UncheckedWrite { sub: self.staging.sub(), table: table.id, rows, total_bytes });
        }
    }

    /// The number of writes that are yet to be checked.
    pub fn unchecked_count(&self) -> usize {
        self.unchecked.len()
    }

    /// The rows of those writes from the position `first` on, by table. `None` stands for rows that were not kept.
    pub fn unchecked_rows(&self, first: usize) -> BTreeMap<TableId, Vec<Option<RecordBatch>>> {
        by_table(self.unchecked.iter().skip(first))
    }

    /// Keeps the table's writes from the position `first` on until the commit.
    pub fn defer(&mut self, table: TableId, first: usize) {
        for write in self.unchecked.iter().skip(first).filter(|write| write.table == table) {
            let covers = |other: &UncheckedWrite| other.table == table && other.sub <= write.sub;
            if self.deferred.iter().rev().take_while(|other| other.rows.is_none()).any(covers) {
                continue;
            }
            let before = self.deferred.last().map_or(0, |last| last.total_bytes);
            let total_bytes = before + write.rows.as_ref().map_or(0, RecordBatch::get_array_memory_size);
            let rows = write.rows.clone().filter(|_| total_bytes <= kept_bytes_max());
            self.deferred.push(UncheckedWrite { sub: write.sub, table, rows, total_bytes });
        }
    }

    /// As [`Transaction::unchecked_rows`].
    pub fn deferred_rows(&self) -> BTreeMap<TableId, Vec<Option<RecordBatch>>> {
        by_table(self.deferred.iter())
    }

    /// Only the commit may call this: a return to a savepoint could undo what has let the rows pass.
    pub fn set_deferred_checked(&mut self) {
        self.deferred.clear();
    }

    /// The writes from the position `first` on have passed their check.
    pub fn set_checked(&mut self, first: usize) {
        self.unchecked.truncate(first);
    }

    /// Locks these keys of an exclusion constraint, or all of them, until the transaction ends or goes back to an earlier savepoint.
    ///
    /// # Errors
    /// 40P01 for a deadlock, 55P03 when a wait exceeds the limit.
    #[boxed]
    pub async fn lock_keys(
        &mut self,
        constraint: u32,
        ranges: Option<Vec<KeyRange>>,
        limit: Option<Duration>,
    ) -> Result<()> {
        self.announce();
        let (txn, sub) = (self.id.number, self.staging.sub());
        self.cluster.leader.call(Request::LockKeys { txn, sub, constraint, ranges, limit }).await.map(drop)
    }
}

fn by_table<'a>(writes: impl Iterator<Item = &'a UncheckedWrite>) -> BTreeMap<TableId, Vec<Option<RecordBatch>>> {
    let mut tables = BTreeMap::<_, Vec<_>>::new();
    writes.for_each(|write| tables.entry(write.table).or_default().push(write.rows.clone()));
    tables
}
