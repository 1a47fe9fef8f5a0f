//! Foreign keys at work. While a statement writes it is noted which keys its rows refer to, and which keys of its table went;
//! at its end, or at the commit, each is looked for with one query (`key_lookups`).
//!
//! Who writes to a table holds a lock on it till the transaction ends. Who takes keys away waits for all of them, and both
//! look at what is committed by then: so neither misses the other. A transaction whose snapshot is older looks again when
//! it commits.

use super::expressions::internal;
use super::key_lookups::{KeyRows, Lookups};
use super::referring_rows::{Change, change_referring};
use super::timing::Timing;
use crate::Session;
use crate::block::Isolation;
use crate::privileges::may_see_values;
use arrow::array::{Array, ArrayRef, BooleanArray, RecordBatch};
use arrow::compute::kernels::cmp::distinct;
use arrow::compute::{cast, concat_batches, filter, filter_record_batch, or};
use arrow::datatypes::{Field, Schema};
use arrow::error::ArrowError;
use arrow::row::{OwnedRow, RowConverter, SortField};
use catalog::CatalogState;
use cluster::txn::locks::Mode;
use definitions::{ForeignKeyDef, ReferenceAction, TableDef};
use parking_lot::Mutex;
use proto::{ColumnId, Error, Result, SqlState, TableId};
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
    fn acts(self, key: &ForeignKeyDef) -> bool {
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
struct Keys {
    /// The table that refers.
    table: TableId,
    key: ForeignKeyDef,
    event: KeyEvent,
    /// At the commit only.
    deferred: bool,
    converter: RowConverter,
    seen: HashSet<OwnedRow>,
    /// With columns `c0 …`.
    batches: Vec<RecordBatch>,
}

impl PendingKeys {
    fn note(
        &mut self,
        table: TableId,
        key: &ForeignKeyDef,
        event: KeyEvent,
        columns: Vec<ArrayRef>,
        at_commit: bool,
    ) -> Result<()> {
        let deferred = at_commit || self.timing.defers(key) && !event.acts(key);
        let same =
            |keys: &Keys| (keys.table, keys.key.oid, keys.event, keys.deferred) == (table, key.oid, event, deferred);
        let at = match self.keys.iter().position(same) {
            Some(at) => at,
            None => {
                let fields = columns.iter().map(|column| SortField::new(column.data_type().clone())).collect();
                let converter = RowConverter::new(fields).map_err(internal)?;
                let (seen, batches) = (HashSet::new(), Vec::new());
                self.keys.push(Keys { table, key: key.clone(), event, deferred, converter, seen, batches });
                self.keys.len() - 1
            }
        };
        self.keys[at].add(columns)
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
        let due = due.map(|keys| Ok((keys.table, keys.key.clone(), keys.event, keys.rows()?)));
        for (table, key, event, rows) in due.collect::<Result<Vec<_>>>()? {
            rows.map_or(Ok(()), |rows| self.note(table, &key, event, rows.columns().to_vec(), false))?;
        }
        Ok(())
    }

    pub fn clear(&mut self) {
        (self.keys, self.timing) = Default::default();
    }

    fn take(&mut self, at_commit: bool) -> Vec<Keys> {
        let (due, later) = std::mem::take(&mut self.keys).into_iter().partition(|keys| at_commit || !keys.deferred);
        self.keys = later;
        due
    }
}

impl Keys {
    /// Keys with a NULL refer to nothing.
    fn add(&mut self, columns: Vec<ArrayRef>) -> Result<()> {
        let rows = self.converter.convert_columns(&columns).map_err(internal)?;
        let is_new = (0..rows.num_rows()).map(|row| {
            let has_null = columns.iter().any(|column| column.is_null(row));
            Some(!has_null && self.seen.insert(rows.row(row).owned()))
        });
        let is_new = is_new.collect::<BooleanArray>();
        if self.seen.len() > KEYS_MAX {
            let text = format!("a statement cannot refer to more than {KEYS_MAX} keys by \"{}\"", self.key.name);
            return Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, text));
        }
        if is_new.true_count() > 0 {
            let field = |(n, column): (usize, &ArrayRef)| Field::new(format!("c{n}"), column.data_type().clone(), true);
            let schema = Schema::new(columns.iter().enumerate().map(field).collect::<Vec<_>>());
            let batch = RecordBatch::try_new(Arc::new(schema), columns).map_err(internal)?;
            self.batches.push(filter_record_batch(&batch, &is_new).map_err(internal)?);
        }
        Ok(())
    }

    fn rows(&self) -> Result<Option<RecordBatch>> {
        let Some(first) = self.batches.first() else { return Ok(None) };
        concat_batches(&first.schema(), &self.batches).map(Some).map_err(internal)
    }
}

pub(super) fn columns_of(table: &TableDef, rows: &RecordBatch, wanted: &[ColumnId]) -> Result<Vec<ArrayRef>> {
    let column = |id: &ColumnId| {
        let place = table.columns.iter().position(|column| column.id == *id);
        place.map(|place| Arc::clone(rows.column(place))).ok_or_else(|| Error::internal("a key has its columns"))
    };
    wanted.iter().map(column).collect()
}

/// Notes what rows of the table refer to, which are about to be stored.
///
/// # Errors
/// `54000` for too many different keys.
pub(super) fn refer(pending: &Mutex<PendingKeys>, table: &TableDef, rows: &RecordBatch, at_commit: bool) -> Result<()> {
    for key in &table.foreign_keys {
        let columns = columns_of(table, rows, &key.columns)?;
        pending.lock().note(table.id, key, KeyEvent::Referred, columns, at_commit)?;
    }
    Ok(())
}

/// The columns of the table that others refer to.
pub(super) fn referred_columns(catalog: &CatalogState, table: &TableDef) -> Vec<ColumnId> {
    let mut columns = referring(catalog, table).into_iter().flat_map(|(_, key)| key.referenced).collect::<Vec<_>>();
    columns.sort_unstable();
    columns.dedup();
    columns
}

fn referring(catalog: &CatalogState, table: &TableDef) -> Vec<(Arc<TableDef>, ForeignKeyDef)> {
    let others = table.referenced_by.iter().filter_map(|id| catalog.table_by_id(*id));
    let keys = others.flat_map(|other| other.foreign_keys.iter().map(|key| (Arc::clone(other), key.clone())));
    keys.filter(|(_, key)| key.references == table.id).collect()
}

/// Notes the keys of rows that are removed, or replaced by the rows `new`. `columns` are those of `referred_columns`.
pub(super) async fn take_away(
    session: &mut Session,
    table: &TableDef,
    columns: &[(ColumnId, ArrayRef)],
    new: Option<&RecordBatch>,
) -> Result<()> {
    let catalog = session.catalog().await;
    for (other, key) in referring(&catalog, table) {
        let column = |id: &ColumnId| columns.iter().find(|(of, _)| of == id).map(|(_, column)| Arc::clone(column));
        let columns = key.referenced.iter().map(column).collect::<Option<Vec<_>>>();
        let old = columns.ok_or_else(|| Error::internal("a key that others refer to was not read"))?;
        let (event, taken) = match new {
            None => (KeyEvent::Deleted, old),
            Some(new) => {
                (KeyEvent::Updated, changed(&old, &columns_of(table, new, &key.referenced)?).map_err(internal)?)
            }
        };
        session.pending_keys.lock().note(other.id, &key, event, taken, false)?;
    }
    Ok(())
}

/// The old keys of those rows whose new key is another.
fn changed(old: &[ArrayRef], new: &[ArrayRef]) -> std::result::Result<Vec<ArrayRef>, ArrowError> {
    let mut differs = BooleanArray::from(vec![false; old.first().map_or(0, |column| column.len())]);
    for (old, new) in old.iter().zip(new) {
        differs = or(&differs, &distinct(&cast(old, new.data_type())?, new)?)?;
    }
    old.iter().map(|column| filter(column, &differs)).collect()
}

/// Looks for all keys that are due.
///
/// # Errors
/// `23503`; of what ON DELETE does to the rows that refer.
pub(crate) async fn check_pending(session: &mut Session, at_commit: bool) -> Result<()> {
    loop {
        let due = session.pending_keys.lock().take(at_commit);
        if due.is_empty() {
            return Ok(());
        }
        let isolated = session.block.characteristics.isolation != Isolation::ReadCommitted;
        let transaction = session.transaction();
        if at_commit {
            // Nothing is read in it any more.
            transaction.lock().await.refresh()?;
        }
        for keys in due {
            let Some(rows) = keys.rows()? else { continue };
            match keys.event {
                KeyEvent::Referred => check_referred(session, &keys, &rows).await?,
                KeyEvent::Deleted | KeyEvent::Updated => react(session, &keys, &rows).await?,
            }
            if isolated && !at_commit {
                session.pending_keys.lock().keys.push(Keys { deferred: true, ..keys });
            }
        }
        transaction.lock().await.flush().await?;
    }
}

/// Tables as they are to this transaction; `None` when one went meanwhile.
async fn tables(session: &mut Session, keys: &Keys) -> Option<(Arc<TableDef>, Arc<TableDef>)> {
    let catalog = session.catalog().await;
    let (referring, referenced) =
        (catalog.table_by_id(keys.table)?.clone(), catalog.table_by_id(keys.key.references)?.clone());
    let is_there = referring.foreign_keys.iter().any(|key| key.oid == keys.key.oid);
    is_there.then_some((referring, referenced))
}

async fn check_referred(session: &mut Session, keys: &Keys, rows: &RecordBatch) -> Result<()> {
    session.refresh().await?;
    let Some((referring, referenced)) = tables(session, keys).await else { return Ok(()) };
    let (key, name) = (&keys.key, &referring.name);
    let referred = KeyRows::of(session, &referring, &key.columns, rows)?;
    let Some(missing) = referred.missing_in(session, &referenced, &key.referenced).await? else { return Ok(()) };
    // The rows may be others by now.
    let Some(missing) = missing.present_in(session, &referring, &key.columns).await? else { return Ok(()) };
    let text = format!("insert or update on table \"{name}\" violates foreign key constraint \"{}\"", key.name);
    let key_name = key.name.clone();
    let key = shown_key(session, &referring, &missing).await?;
    let detail = format!("{key} is not present in table \"{}\".", referenced.name);
    let error = Error::new(SqlState::FOREIGN_KEY_VIOLATION, text).detail(detail).constraint(&key_name);
    Err(error.of_table(&referring.schema, name, None))
}

/// `Key (a, b)=(1, 2)`, of the first of these keys; only `Key` for a role that may not see the values.
async fn shown_key(session: &mut Session, table: &TableDef, keys: &KeyRows) -> Result<String> {
    let (catalog, ids) = (session.catalog().await, keys.columns.iter().map(|column| column.id).collect::<Vec<_>>());
    if !may_see_values(&catalog, session.current_user(), table, &ids) {
        return Ok("Key".to_owned());
    }
    let (formatter, mut values) = (session.times()?.formatter(), Vec::new());
    for (column, array) in keys.columns.iter().zip(keys.rows.columns()) {
        let mut text = Vec::new();
        formatter.format(array, 0, &column.ty, &mut text)?;
        values.push(String::from_utf8_lossy(&text).into_owned());
    }
    let names = keys.columns.iter().map(|column| column.name.as_str()).collect::<Vec<_>>();
    Ok(format!("Key ({})=({})", names.join(", "), values.join(", ")))
}

/// What becomes of rows that refer to keys which are gone.
async fn react(session: &mut Session, keys: &Keys, rows: &RecordBatch) -> Result<()> {
    let Some((referring, referenced)) = tables(session, keys).await else { return Ok(()) };
    session.lock_table(&referring, Mode::ShareRowExclusive, true).await?;
    session.refresh().await?;
    let key = &keys.key;
    let taken = KeyRows::of(session, &referenced, &key.referenced, rows)?;
    // An action is due whoever has the key now. A check, and the second look at the commit, are content with another row.
    let gone = match keys.event.acts(key) && !keys.deferred {
        true => Some(taken.clone()),
        false => taken.missing_in(session, &referenced, &key.referenced).await?,
    };
    let Some(mut gone) = gone else { return Ok(()) };
    let action = if keys.event == KeyEvent::Deleted { key.on_delete } else { key.on_update };
    match action {
        ReferenceAction::NoAction | ReferenceAction::Restrict => {}
        ReferenceAction::Cascade if keys.event == KeyEvent::Deleted => {
            return change_referring(session, &referring, key, &gone, Change::Remove).await;
        }
        ReferenceAction::Cascade => {
            let left = gone.present_in(session, &referring, &key.columns).await?;
            let refusal = || Error::unsupported("ON UPDATE CASCADE of a key that rows refer to");
            return left.map_or(Ok(()), |_| Err(refusal()));
        }
        ReferenceAction::SetNull => return change_referring(session, &referring, key, &gone, Change::SetNull).await,
        ReferenceAction::SetDefault => {
            change_referring(session, &referring, key, &gone, Change::SetDefault).await?;
            // The default may be one of the keys that went.
            session.transaction().lock().await.flush().await?;
            session.refresh().await?;
            match taken.missing_in(session, &referenced, &key.referenced).await? {
                Some(missing) => gone = missing,
                None => return Ok(()),
            }
        }
    }
    let Some(left) = gone.present_in(session, &referring, &key.columns).await? else { return Ok(()) };
    let (name, other) = (&referenced.name, &referring.name);
    let shown = shown_key(session, &referenced, &left).await?;
    let constraint = format!("violates foreign key constraint \"{}\" on table \"{other}\"", key.name);
    let text = format!("update or delete on table \"{name}\" {constraint}");
    let detail = format!("{shown} is still referenced from table \"{other}\".");
    let error = Error::new(SqlState::FOREIGN_KEY_VIOLATION, text).detail(detail).constraint(&key.name);
    Err(error.of_table(&referring.schema, other, None))
}
