//! Rows whose constraints are checked after staging, as exclusion constraints are, until the session has done that. Every write
//! passes here, and a transaction with unchecked rows cannot commit, so no way of writing escapes a constraint.

use super::journal::UncheckedWrite;
use super::state::Transaction;
use arrow::array::RecordBatch;
use cluster::leader::Request;
use cluster::locks::KeyRange;
use definitions::{Constraint, TableDef};
use proto::footprint::{bytes_of, detached};
use proto::{Result, TableId};
use std::collections::BTreeMap;
use std::time::Duration;

/// Further rows are not kept. Their whole table is checked instead.
fn kept_bytes_max() -> usize {
    proto::budget::share(128, 1 << 20..=64 << 20)
}

impl Transaction {
    pub(crate) fn note_unchecked(&mut self, table: &TableDef, rows: &RecordBatch) {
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
        let mut tables = BTreeMap::<_, Vec<_>>::new();
        for write in self.unchecked.iter().skip(first) {
            tables.entry(write.table).or_default().push(write.rows.clone());
        }
        tables
    }

    /// The writes from the position `first` on have passed their check.
    pub fn set_checked(&mut self, first: usize) {
        self.unchecked.truncate(first);
    }

    /// Locks these keys of an exclusion constraint, or all of them, until the transaction ends or goes back to an earlier savepoint.
    ///
    /// # Errors
    /// 40P01 for a deadlock, 55P03 when a wait exceeds the limit.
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
