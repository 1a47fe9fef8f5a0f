//! The keys that a statement has referred to or taken away, until `foreign_keys` checks them or acts on them.

use crate::assign::internal;
use crate::event::Changes;
use arrow::array::{Array, ArrayRef, BooleanArray, RecordBatch, make_comparator};
use arrow::compute::kernels::cmp::distinct;
use arrow::compute::{SortOptions, cast, filter, filter_record_batch, or};
use arrow::datatypes::DataType;
use arrow::error::ArrowError;
use arrow::row::{RowConverter, SortField};
use catalog::CatalogState;
use definitions::partition::Scheme;
use definitions::{ForeignKeyDef, ReferenceAction, TableDef};
use proto::{ColumnId, Error, Result, TableId};
use resources::Spool;
use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;

/// What a remembered key costs beyond its bytes.
const ENTRY_BYTES: usize = 48;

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
    pub(crate) fn acts(self, key: &ForeignKeyDef) -> bool {
        match self {
            KeyEvent::Referred => false,
            KeyEvent::Deleted => key.on_delete != ReferenceAction::NoAction,
            KeyEvent::Updated => key.on_update != ReferenceAction::NoAction,
        }
    }
}

/// The keys that are still to be looked for.
#[derive(Default)]
pub struct PendingKeys {
    keys: Vec<Keys>,
    pub(crate) timing: Timing,
}

/// What a transaction has said: whether keys are deferred.
#[derive(Default)]
pub(crate) struct Timing {
    pub all: Option<bool>,
    /// By their oids, since.
    pub named: HashMap<u32, bool>,
}

impl Timing {
    pub fn defers(&self, key: &ForeignKeyDef) -> bool {
        self.defers_any(definitions::Constraint::ForeignKey(key))
    }

    pub fn defers_any(&self, constraint: definitions::Constraint<'_>) -> bool {
        self.defers_oid(constraint.oid(), constraint.is_deferred())
    }

    pub fn defers_trigger(&self, trigger: &definitions::TriggerDef) -> bool {
        self.defers_oid(trigger.oid, trigger.is_deferred())
    }

    fn defers_oid(&self, oid: u32, initially: Option<bool>) -> bool {
        initially.is_some_and(|initially| self.named.get(&oid).copied().or(self.all).unwrap_or(initially))
    }
}

/// Keys of one foreign key. They may repeat if there are too many to remember.
pub(crate) struct Keys {
    /// The table that refers.
    pub table: TableId,
    /// The partitions that it had when the keys were noted.
    scheme: Option<Arc<Scheme>>,
    pub key: ForeignKeyDef,
    pub event: KeyEvent,
    /// At the commit only.
    pub deferred: bool,
    /// The commit has found the keys in the transaction's snapshot, so one that is missing now was removed concurrently.
    pub holds_in_snapshot: bool,
    types: Vec<DataType>,
    /// `None` until there is a second row, which most statements do not have.
    seen: Option<Seen>,
    /// The columns of the key. For ON UPDATE CASCADE, those of the new key follow.
    pub rows: Spool,
}

/// Keys that need not be spooled again.
struct Seen {
    converter: RowConverter,
    keys: HashSet<Box<[u8]>>,
    bytes: usize,
}

impl PendingKeys {
    pub(crate) fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// # Errors
    /// Of spooling the keys, in a spool like `empty`.
    pub(crate) fn note(
        &mut self,
        table: &TableDef,
        key: &ForeignKeyDef,
        event: KeyEvent,
        columns: Vec<ArrayRef>,
        at_commit: bool,
        empty: &Spool,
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
                    holds_in_snapshot: false,
                    types,
                    seen: None,
                    rows: empty.new_empty(),
                });
                self.keys.len() - 1
            }
        };
        self.add(at, columns)
    }

    /// Notes the keys that others refer to, of rows that are removed or replaced. It leaves out the `disabled` foreign keys.
    pub(crate) fn note_removed(
        &mut self,
        all: &CatalogState,
        of: &TableDef,
        disabled: &BTreeSet<u32>,
        rows: &Changes,
        empty: &Spool,
    ) -> Result<()> {
        let Some(old) = &rows.old else { return Ok(()) };
        for (other, key) in all.keys_referring_to(of.id).filter(|(_, key)| !disabled.contains(&key.oid)) {
            let (mut event, mut columns) = (KeyEvent::Deleted, columns_of(of, old, &key.referenced)?);
            if let Some(new) = &rows.new {
                event = KeyEvent::Updated;
                columns = changed(&columns, &columns_of(of, new, &key.referenced)?).map_err(internal)?;
                if key.on_update != ReferenceAction::Cascade {
                    columns.truncate(key.referenced.len());
                }
            }
            self.note(other, key, event, columns, false, empty)?;
        }
        Ok(())
    }

    fn add(&mut self, at: usize, columns: Vec<ArrayRef>) -> Result<()> {
        let added = self.keys[at].add(columns);
        let bytes = self.keys.iter().flat_map(|keys| &keys.seen).map(|seen| seen.bytes).sum::<usize>();
        // After an error, a key may be remembered that was not spooled.
        if added.is_err() || bytes > self.keys[at].rows.portion_bytes() {
            self.keys.iter_mut().for_each(|keys| keys.seen = None);
        }
        added
    }

    /// Keys that were looked for on an old snapshot, and are to be looked for again at the commit.
    pub(crate) fn repeat_at_commit(&mut self, mut keys: Keys) -> Result<()> {
        keys.deferred = true;
        let alike = self.keys.iter().rposition(|other| other.kind() == keys.kind() && other.types == keys.types);
        let Some((at, batches)) = alike.zip(keys.rows.in_memory()) else {
            self.keys.push(keys);
            return Ok(());
        };
        for batch in batches {
            self.add(at, batch.columns()[..keys.types.len()].to_vec())?;
        }
        Ok(())
    }

    /// Those of a statement that is taken back, or runs again.
    pub fn forget_statement(&mut self) {
        self.keys.retain(|keys| keys.deferred);
    }

    /// Those that are due at the end of the statement.
    pub fn take_noted(&mut self) -> PendingKeys {
        PendingKeys { keys: self.take(false), ..PendingKeys::default() }
    }

    pub fn put_back(&mut self, keys: PendingKeys) {
        self.keys.extend(keys.keys);
    }

    /// Those that are not deferred any more become due. They are looked for at the commit again: what they find now may be
    /// taken back to a savepoint.
    pub(crate) fn hasten(&mut self) {
        let due = self.keys.iter().filter(|keys| keys.deferred && !self.timing.defers(&keys.key));
        let due = due.filter(|keys| !keys.event.acts(&keys.key));
        let due = due.map(|keys| Keys { deferred: false, ..keys.copy() }).collect::<Vec<_>>();
        self.keys.extend(due);
    }

    pub fn clear(&mut self) {
        (self.keys, self.timing) = Default::default();
    }

    pub(crate) fn take(&mut self, at_commit: bool) -> Vec<Keys> {
        let (due, later) = std::mem::take(&mut self.keys).into_iter().partition(|keys| at_commit || !keys.deferred);
        self.keys = later;
        due
    }
}

impl Keys {
    fn kind(&self) -> (TableId, u32, KeyEvent, bool, Option<&Arc<Scheme>>) {
        (self.table, self.key.oid, self.event, self.deferred, self.scheme.as_ref())
    }

    fn copy(&self) -> Keys {
        let (scheme, key, types) = (self.scheme.clone(), self.key.clone(), self.types.clone());
        Keys { scheme, key, types, holds_in_snapshot: false, seen: None, rows: self.rows.clone(), ..*self }
    }

    /// ATTACH PARTITION may have given the table's columns other ids since the keys were noted.
    pub(crate) fn follow_columns(&mut self, catalog: &CatalogState) {
        let table = catalog.table_by_id(self.table);
        if let Some(key) = table.and_then(|table| table.foreign_keys.iter().find(|key| key.oid == self.key.oid)) {
            self.key.columns.clone_from(&key.columns);
        }
    }

    /// What their removal does to the rows that refer to them.
    pub(crate) fn action(&self) -> ReferenceAction {
        if self.event == KeyEvent::Deleted { self.key.on_delete } else { self.key.on_update }
    }

    pub(crate) fn has_partitions(&self) -> bool {
        self.scheme.is_some()
    }

    /// The same keys for each partition that was detached since they were noted. It has kept its copy of the foreign key.
    pub(crate) fn for_detached(&self, catalog: &CatalogState) -> Vec<Keys> {
        if catalog.table_by_id(self.table).is_some_and(|table| table.partition.scheme == self.scheme) {
            return Vec::new();
        }
        let is_copy = |key: &&ForeignKeyDef| {
            key.references == self.key.references
                && key.referenced == self.key.referenced
                && key.columns == self.key.columns
        };
        let (mut schemes, mut all) = (Vec::from_iter(self.scheme.as_ref()), Vec::new());
        while let Some(scheme) = schemes.pop() {
            for partition in scheme.partitions().iter() {
                let has_left = catalog.ancestors(partition.table).all(|above| above.id != self.table);
                let detached = catalog.table_by_id(partition.table).filter(|_| has_left);
                match detached.and_then(|table| table.foreign_keys.iter().find(is_copy)) {
                    Some(key) => {
                        let (table, scheme) = (partition.table, partition.scheme.clone());
                        all.push(Keys { table, scheme, key: key.clone(), ..self.copy() });
                    }
                    None => schemes.extend(partition.scheme.as_ref()),
                }
            }
        }
        all
    }

    /// Keys with a NULL refer to nothing.
    fn add(&mut self, columns: Vec<ArrayRef>) -> Result<()> {
        let batch = RecordBatch::try_from_iter_with_nullable(columns.into_iter().map(|column| ("", column, true)));
        let (batch, width) = (batch.map_err(internal)?, self.types.len());
        let has_null = |row: usize| batch.columns()[..width].iter().any(|column| column.is_null(row));
        let seen = match &mut self.seen {
            Some(seen) => seen,
            None if self.rows.is_empty() && batch.num_rows() == 1 && !has_null(0) => return self.rows.push(&batch),
            unknown => {
                let converter =
                    RowConverter::new(self.types.iter().cloned().map(SortField::new).collect()).map_err(internal)?;
                let mut keys = HashSet::new();
                if let Some([first]) = self.rows.in_memory() {
                    let first = converter.convert_columns(&first.columns()[..width]).map_err(internal)?;
                    keys.insert(first.row(0).data().into());
                }
                unknown.insert(Seen { converter, keys, bytes: 0 })
            }
        };
        let rows = seen.converter.convert_columns(&batch.columns()[..width]).map_err(internal)?;
        let is_new = (0..rows.num_rows()).map(|row| Some(!has_null(row) && seen.insert(rows.row(row).data())));
        let is_new = is_new.collect::<BooleanArray>();
        self.rows.push(&filter_record_batch(&batch, &is_new).map_err(internal)?)
    }
}

impl Seen {
    fn insert(&mut self, key: &[u8]) -> bool {
        let is_new = !self.keys.contains(key);
        if is_new {
            self.keys.insert(key.into());
            self.bytes += key.len() + ENTRY_BYTES;
        }
        is_new
    }
}

pub(crate) fn columns_of(table: &TableDef, rows: &RecordBatch, wanted: &[ColumnId]) -> Result<Vec<ArrayRef>> {
    let column = |id: &ColumnId| {
        let place = table.position(*id);
        let place = place.ok_or_else(|| Error::internal("a key has its columns"))?;
        lowering::key_array(&table.columns[place].ty, rows.column(place))
    };
    wanted.iter().map(column).collect()
}

/// The columns of the `new` key, for the rows where it differs from the `old` one. Values that cannot be compared count as different.
pub(crate) fn new_keys(old: &[ArrayRef], new: &[ArrayRef]) -> Result<Vec<ArrayRef>> {
    let mut differs = vec![false; new[0].len()];
    for (old, new) in old.iter().zip(new) {
        let comparator = make_comparator(old.as_ref(), new.as_ref(), SortOptions::default()).ok();
        for (row, is_different) in differs.iter_mut().enumerate() {
            *is_different |= comparator.as_ref().is_none_or(|compare| compare(row, row).is_ne());
        }
    }
    let differs = BooleanArray::from(differs);
    new.iter().map(|column| filter(column, &differs).map_err(internal)).collect()
}

/// The columns of the old key and then those of the new one, for the rows where they differ.
fn changed(old: &[ArrayRef], new: &[ArrayRef]) -> std::result::Result<Vec<ArrayRef>, ArrowError> {
    let mut differs = BooleanArray::from(vec![false; old.first().map_or(0, |column| column.len())]);
    for (old, new) in old.iter().zip(new) {
        differs = or(&differs, &distinct(&cast(old, new.data_type())?, new)?)?;
    }
    old.iter().chain(new).map(|column| filter(column, &differs)).collect()
}
