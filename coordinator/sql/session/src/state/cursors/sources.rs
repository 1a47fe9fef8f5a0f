//! How the rows of a cursor relate to tables: which row WHERE CURRENT OF means, and whether its functions have missed later
//! writes of the same transaction.
//!
//! A row is known by its *identity*: the values of its primary key, or else of all its columns. A cursor that locks its rows carries
//! their identities and addresses after its own columns. Any other reads nothing extra, so its select list must have the identity.

use crate::state::transaction::TransactionState;
use arrow::array::{Array, AsArray, RecordBatch};
use arrow::datatypes::Int64Type;
use catalog::{CatalogState, Relation};
use datafusion::scalar::ScalarValue;
use definitions::TableDef;
use functions::error::to_error;
use gateway::{Watch, Watched};
use planner::{Engine, Memory};
use proto::{ColumnId, Error, Result, SqlState, TableId};
use service::{Notice, OutputColumn, RowStream, Unlocked};
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use syntax::ast::{SelectClause, SelectStmt, TableRef};
use write::identity_columns;

/// What the memory of cursors is called in errors.
pub const ROWS: &str = "rows of a cursor";

/// The values of an identity; `None` for a row that is gone.
pub type Identity = Option<Vec<ScalarValue>>;

/// The replica, the part and the number of a row.
pub type Address = (i64, i64, i64);

/// A query that has been started for a cursor.
pub struct Opened {
    pub columns: Arc<[OutputColumn]>,
    pub stream: RowStream,
    pub sources: Sources,
    pub unlocked: Option<Unlocked>,
}

#[derive(Default)]
pub struct Sources {
    scans: Vec<Scan>,
    locks_rows: bool,
    /// Of the tables that its volatile functions have read.
    volatile_reads: Option<Arc<Watch>>,
    /// The identities that WHERE CURRENT OF has given to rows, by table and position in the cursor. The last is the newest.
    versions: HashMap<(TableId, u64), Vec<Identity>>,
    /// The savepoint generation and the key of each version, in their order.
    log: Vec<(u64, (TableId, u64))>,
    memory: Option<Memory>,
}

/// A table of which each row of the cursor shows one row.
#[derive(Clone)]
pub struct Scan {
    pub table: TableId,
    /// Where the cursor's rows have the table's columns.
    pub columns: HashMap<ColumnId, usize>,
    /// Where they have the three parts of its address, if it is locked.
    pub address: Option<usize>,
    /// The savepoint generation in which another statement first updated columns of the identity.
    pub updated_in: Option<u64>,
}

/// The values of the first row at these positions.
pub fn values_at(rows: &RecordBatch, positions: impl IntoIterator<Item = usize>) -> Result<Vec<ScalarValue>> {
    let value = |at| ScalarValue::try_from_array(rows.column(at), 0).map(ScalarValue::compacted).map_err(to_error);
    positions.into_iter().map(value).collect()
}

pub fn invalid_state(cursor: &str, state: &str) -> Error {
    Error::new(SqlState::INVALID_CURSOR_STATE, format!("cursor \"{cursor}\" {state}"))
}

/// The address in the three columns from `position` on. `None` for a row that an outer join has made up.
pub fn address_at(rows: &RecordBatch, position: usize, row: usize) -> Option<Address> {
    let part = |at: usize| {
        let values = rows.column(position + at).as_primitive_opt::<Int64Type>()?;
        values.is_valid(row).then(|| values.value(row))
    };
    Some((part(0)?, part(1)?, part(2)?))
}

impl Scan {
    fn address(&self, rows: &RecordBatch, row: usize) -> Option<Address> {
        address_at(rows, self.address?, row)
    }
}

impl Sources {
    pub fn of_locked(scans: Vec<Scan>) -> Sources {
        Sources { scans, locks_rows: true, ..Sources::default() }
    }

    /// Of a query that locks nothing, and has these columns.
    pub fn of_unlocked(catalog: &CatalogState, query: &SelectStmt, columns: &[OutputColumn]) -> Sources {
        let table = columns.iter().find_map(|column| catalog.table_by_id(TableId(column.table_oid)));
        let scan = table.filter(|_| is_simple_scan(query)).map(|table| {
            let own = columns.iter().enumerate().filter(|(_, column)| column.table_oid == table.id.0);
            let columns = own.filter_map(|(at, column)| Some((table.columns.get(column.attnum as usize - 1)?.id, at)));
            Scan { table: table.id, columns: columns.collect(), address: None, updated_in: None }
        });
        Sources { scans: scan.into_iter().collect(), ..Sources::default() }
    }

    /// `relations` are the tables and views that the query's volatile functions read.
    pub async fn watch_volatile_reads(&mut self, txn: &mut TransactionState, relations: BTreeSet<TableId>) {
        let (catalog, mut seen, mut tables) = (txn.catalog().await, BTreeSet::new(), Vec::new());
        let mut pending = Vec::from_iter(relations);
        while let Some(id) = pending.pop() {
            match catalog.relation_by_id(id).filter(|_| seen.insert(id)) {
                Some(Relation::View(view)) => pending.extend(view.query.dependencies().relations.keys()),
                Some(Relation::Table(_)) => tables.extend(Watched::of_read(&catalog, id)),
                _ => {}
            }
        }
        if !tables.is_empty() {
            self.volatile_reads = Some(txn.handle().lock().await.watch(tables));
        }
    }

    pub fn locks_rows(&self) -> bool {
        self.locks_rows
    }

    /// PostgreSQL would call volatile functions only now, so they would see later writes. It is no error, because a loop that
    /// updates the rows that it has fetched usually gets the same results either way.
    pub fn take_warning(&mut self, name: &str) -> Option<Notice> {
        self.volatile_reads.take_if(|watch| watch.has_changes())?;
        let message = format!("the VOLATILE functions of cursor \"{name}\" do not see writes made since it was opened");
        let hint = "Call the function after FETCH if it must see them. Otherwise declare it STABLE.";
        Some(Notice::warning(SqlState::WARNING, message).hint(hint))
    }

    /// Of the table's row within a row of the cursor, if it is locked.
    pub fn address(&self, table: TableId, row: &RecordBatch) -> Option<Address> {
        self.scans.iter().find(|scan| scan.table == table)?.address(row, 0)
    }

    /// Of the table's row on which the cursor `name` stands. `current` is its position and its row.
    ///
    /// # Errors
    /// `24000` if there is no such row, and `0A000` if its identity is not known.
    pub fn identity(&self, name: &str, table: &TableDef, current: Option<(u64, RecordBatch)>) -> Result<Identity> {
        let scan = match self.scans.iter().filter(|scan| scan.table == table.id).collect::<Vec<_>>()[..] {
            [only] => only,
            [] => {
                return Err(invalid_state(
                    name,
                    &format!("is not a simply updatable scan of table \"{}\"", table.name),
                )
                .hint("Name the table in the FROM of the cursor's query, and add FOR UPDATE."));
            }
            _ => {
                return Err(invalid_state(
                    name,
                    &format!("has multiple FOR UPDATE/SHARE references to table \"{}\"", table.name),
                ));
            }
        };
        let (position, row) = current.ok_or_else(|| invalid_state(name, "is not positioned on a row"))?;
        let version = self.versions.get(&(table.id, position)).and_then(|versions| versions.last());
        if version == Some(&None) || (scan.address.is_some() && scan.address(&row, 0).is_none()) {
            return Ok(None);
        }
        if scan.updated_in.is_some() {
            return Err(Error::unsupported(
                "WHERE CURRENT OF after another statement has updated the columns that identify the row",
            )
            .hint("Give the table a primary key that does not change, or make all updates through the cursor."));
        }
        let positions =
            identity_columns(table).iter().map(|id| scan.columns.get(id).copied()).collect::<Option<Vec<_>>>();
        let positions = positions.ok_or_else(|| {
            Error::unsupported(
                "WHERE CURRENT OF with a cursor that neither locks the table nor selects its primary key",
            )
            .hint("Select FOR UPDATE from the table itself, or select all its columns.")
        })?;
        version.cloned().map_or_else(|| values_at(&row, positions).map(Some), Ok)
    }

    /// WHERE CURRENT OF has changed the identity of a row.
    ///
    /// # Errors
    /// `53200`.
    pub fn follow(&mut self, row: (TableId, u64), identity: Identity, generation: u64, engine: &Engine) -> Result<()> {
        const ENTRY_BYTES: usize = 192;
        let memory = self.memory.get_or_insert_with(|| engine.memory(ROWS));
        memory.grow(ENTRY_BYTES + identity.as_ref().map_or(0, ScalarValue::size_of_vec))?;
        self.versions.entry(row).or_default().push(identity);
        self.log.push((generation, row));
        Ok(())
    }

    /// A statement that did not use this cursor has updated identities in some tables.
    pub fn note_update(&mut self, is_updated: &dyn Fn(TableId) -> bool, generation: u64) {
        for scan in self.scans.iter_mut().filter(|scan| is_updated(scan.table)) {
            scan.updated_in.get_or_insert(generation);
        }
    }

    /// Forgets what was rolled back to a savepoint.
    pub fn keep(&mut self, is_alive: &impl Fn(u64) -> bool) {
        while let Some((_, row)) = self.log.pop_if(|(generation, _)| !is_alive(*generation)) {
            self.versions.entry(row).or_default().pop();
        }
        self.scans
            .iter_mut()
            .for_each(|scan| scan.updated_in = scan.updated_in.filter(|generation| is_alive(*generation)));
    }
}

fn is_simple_scan(query: &SelectStmt) -> bool {
    let SelectClause::Select(select) = &query.body else { return false };
    query.with.is_none()
        && select.distinct.is_none()
        && select.group_by.is_none()
        && matches!(&select.from[..], [TableRef::RangeVar(relation) | TableRef::RangeTableSample { relation, .. }]
            if relation.as_of.is_none())
}
