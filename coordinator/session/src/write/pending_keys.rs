//! The keys that a statement has referred to or taken away, until `foreign_keys` checks them or acts on them.

use super::expressions::internal;
use super::key_lookups::Lookups;
use super::timing::Timing;
use arrow::array::{Array, ArrayRef, BooleanArray, RecordBatch};
use arrow::compute::{concat_batches, filter_record_batch};
use arrow::datatypes::DataType;
use arrow::row::{OwnedRow, RowConverter, SortField};
use catalog::CatalogState;
use definitions::partition::Scheme;
use definitions::{ForeignKeyDef, ReferenceAction, TableDef};
use proto::{Error, Result, SqlState, TableId};
use std::collections::HashSet;
use std::sync::Arc;

/// Different keys that one statement may refer to, of one foreign key.
const KEYS_MAX: usize = 1_000_000;

/// What happened to a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum KeyEvent {
    /// Rows refer to it now.
    Referred,
    Deleted,
    Updated,
}

impl KeyEvent {
    /// Whether rows are changed or refused at once, even if another row has the key by the end of the statement. All other
    /// events are checks, which can be deferred.
    pub(super) fn acts(self, key: &ForeignKeyDef) -> bool {
        match self {
            KeyEvent::Referred => false,
            KeyEvent::Deleted => key.on_delete != ReferenceAction::NoAction,
            KeyEvent::Updated => key.on_update != ReferenceAction::NoAction,
        }
    }
}

/// The keys that are still to be looked for.
#[derive(Default)]
pub(crate) struct PendingKeys {
    keys: Vec<Keys>,
    pub(super) timing: Timing,
    /// They outlast transactions.
    pub(super) lookups: Lookups,
}

/// Different keys of one foreign key.
pub(super) struct Keys {
    /// The table that refers.
    pub table: TableId,
    /// The partitions that it had when the keys were noted.
    scheme: Option<Arc<Scheme>>,
    pub key: ForeignKeyDef,
    pub event: KeyEvent,
    /// At the commit only.
    pub deferred: bool,
    types: Vec<DataType>,
    /// `None` until there is a second row, which most statements do not have.
    seen: Option<(RowConverter, HashSet<OwnedRow>)>,
    /// The columns of the key. For ON UPDATE CASCADE, those of the new key follow.
    batches: Vec<RecordBatch>,
}

impl PendingKeys {
    /// # Errors
    /// `54000` for too many different keys.
    pub(super) fn note(
        &mut self,
        table: &TableDef,
        key: &ForeignKeyDef,
        event: KeyEvent,
        columns: Vec<ArrayRef>,
        at_commit: bool,
    ) -> Result<()> {
        let own = &columns[..key.columns.len()];
        if own.iter().any(|column| column.null_count() == column.len()) {
            return Ok(());
        }
        let deferred = at_commit || self.timing.defers(key) && !event.acts(key);
        let types = own.iter().map(|column| column.data_type().clone()).collect::<Vec<_>>();
        let wanted = (table.id, key.oid, event, deferred, table.partition.scheme.as_ref());
        let at = match self.keys.iter().rposition(|keys| keys.kind() == wanted && keys.types == types) {
            Some(at) => at,
            None => {
                self.keys.push(Keys {
                    table: table.id,
                    scheme: table.partition.scheme.clone(),
                    key: key.clone(),
                    event,
                    deferred,
                    types,
                    seen: None,
                    batches: Vec::new(),
                });
                self.keys.len() - 1
            }
        };
        self.keys[at].add(columns)
    }

    /// Keys that were looked for on an old snapshot, and are to be looked for again at the commit.
    pub(super) fn repeat_at_commit(&mut self, mut keys: Keys) -> Result<()> {
        let own = (0..keys.types.len()).collect::<Vec<_>>();
        keys.deferred = true;
        for batch in &mut keys.batches {
            *batch = batch.project(&own).map_err(internal)?;
        }
        let has_room = |other: &Keys| {
            other.kind() == keys.kind() && other.types == keys.types && other.count() + keys.count() <= KEYS_MAX
        };
        match self.keys.iter().rposition(has_room) {
            Some(at) => keys.batches.iter().try_for_each(|batch| self.keys[at].add(batch.columns().to_vec()))?,
            None => self.keys.push(keys),
        }
        Ok(())
    }

    /// Those of a statement that is taken back, or runs again.
    pub fn forget_statement(&mut self) {
        self.keys.retain(|keys| keys.deferred);
    }

    /// Those that are due at the end of the statement.
    pub(super) fn take_noted(&mut self) -> PendingKeys {
        PendingKeys { keys: self.take(false), ..PendingKeys::default() }
    }

    pub(super) fn put_back(&mut self, keys: PendingKeys) {
        self.keys.extend(keys.keys);
    }

    /// Those that are not deferred any more become due. They are looked for at the commit again: what they find now may be
    /// taken back to a savepoint.
    pub(super) fn hasten(&mut self) -> Result<()> {
        let due = self.keys.iter().filter(|keys| keys.deferred && !self.timing.defers(&keys.key));
        let due = due.filter(|keys| !keys.event.acts(&keys.key));
        let due = due.map(|keys| Ok(Keys { deferred: false, ..keys.copy()? })).collect::<Result<Vec<_>>>()?;
        self.keys.extend(due);
        Ok(())
    }

    pub fn clear(&mut self) {
        (self.keys, self.timing) = Default::default();
    }

    pub(super) fn take(&mut self, at_commit: bool) -> Vec<Keys> {
        let (due, later) = std::mem::take(&mut self.keys).into_iter().partition(|keys| at_commit || !keys.deferred);
        self.keys = later;
        due
    }
}

impl Keys {
    fn kind(&self) -> (TableId, u32, KeyEvent, bool, Option<&Arc<Scheme>>) {
        (self.table, self.key.oid, self.event, self.deferred, self.scheme.as_ref())
    }

    fn copy(&self) -> Result<Keys> {
        let (scheme, key, types) = (self.scheme.clone(), self.key.clone(), self.types.clone());
        let mut copy = Keys { scheme, key, types, seen: None, batches: Vec::new(), ..*self };
        self.batches.iter().try_for_each(|batch| copy.add(batch.columns().to_vec()))?;
        Ok(copy)
    }

    /// ATTACH PARTITION may have given the table's columns other ids since the keys were noted.
    pub(super) fn follow_columns(&mut self, catalog: &CatalogState) {
        let table = catalog.table_by_id(self.table);
        if let Some(key) = table.and_then(|table| table.foreign_keys.iter().find(|key| key.oid == self.key.oid)) {
            self.key.columns.clone_from(&key.columns);
        }
    }

    pub(super) fn has_partitions(&self) -> bool {
        self.scheme.is_some()
    }

    /// The same keys for each partition that was detached since they were noted. It has kept its copy of the foreign key.
    pub(super) fn for_detached(&self, catalog: &CatalogState) -> Result<Vec<Keys>> {
        if catalog.table_by_id(self.table).is_some_and(|table| table.partition.scheme == self.scheme) {
            return Ok(Vec::new());
        }
        let is_copy = |key: &&ForeignKeyDef| {
            key.references == self.key.references
                && key.referenced == self.key.referenced
                && key.columns == self.key.columns
        };
        let (mut schemes, mut all) = (Vec::from_iter(self.scheme.as_ref()), Vec::new());
        while let Some(scheme) = schemes.pop() {
            for partition in scheme.partitions() {
                let has_left = catalog.ancestors(partition.table).all(|above| above.id != self.table);
                let detached = catalog.table_by_id(partition.table).filter(|_| has_left);
                match detached.and_then(|table| table.foreign_keys.iter().find(is_copy)) {
                    Some(key) => {
                        let (table, scheme) = (partition.table, partition.scheme.clone());
                        all.push(Keys { table, scheme, key: key.clone(), ..self.copy()? });
                    }
                    None => schemes.extend(partition.scheme.as_ref()),
                }
            }
        }
        Ok(all)
    }

    fn count(&self) -> usize {
        self.seen.as_ref().map_or(self.batches.len(), |(_, seen)| seen.len())
    }

    /// Keys with a NULL refer to nothing.
    fn add(&mut self, columns: Vec<ArrayRef>) -> Result<()> {
        let batch = RecordBatch::try_from_iter_with_nullable(columns.into_iter().map(|column| ("", column, true)));
        let (batch, width) = (batch.map_err(internal)?, self.types.len());
        let has_null = |row: usize| batch.columns()[..width].iter().any(|column| column.is_null(row));
        let (converter, seen) = match &mut self.seen {
            Some(known) => known,
            None if self.batches.is_empty() && batch.num_rows() == 1 && !has_null(0) => {
                self.batches.push(batch);
                return Ok(());
            }
            unknown => {
                let converter =
                    RowConverter::new(self.types.iter().cloned().map(SortField::new).collect()).map_err(internal)?;
                let first = self.batches.first().map(|first| converter.convert_columns(&first.columns()[..width]));
                let seen = first.transpose().map_err(internal)?.iter().map(|rows| rows.row(0).owned()).collect();
                unknown.insert((converter, seen))
            }
        };
        let rows = converter.convert_columns(&batch.columns()[..width]).map_err(internal)?;
        let is_new = (0..rows.num_rows()).map(|row| Some(!has_null(row) && seen.insert(rows.row(row).owned())));
        let is_new = is_new.collect::<BooleanArray>();
        if seen.len() > KEYS_MAX {
            let text = format!("a statement cannot refer to more than {KEYS_MAX} keys by \"{}\"", self.key.name);
            return Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, text));
        }
        if is_new.true_count() > 0 {
            self.batches.push(filter_record_batch(&batch, &is_new).map_err(internal)?);
        }
        Ok(())
    }

    pub(super) fn rows(&self) -> Result<Option<RecordBatch>> {
        match &self.batches[..] {
            [] | [_] => Ok(self.batches.first().cloned()),
            [first, ..] => concat_batches(&first.schema(), &self.batches).map(Some).map_err(internal),
        }
    }
}
