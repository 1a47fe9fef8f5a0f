//! The rows of the catalogs as one statement sees them. A relation has up to two parts: rows that are the same in every
//! database, which the process keeps, and rows that are made for the statement.

use super::schema::{self, Filler, RelationDef, column_of};
use super::selection::Selection;
use super::system::SystemCatalog;
use super::value::{KeyValue, Row, Value};
use super::{lookups, relations};
use arrow::array::ArrayRef;
use parking_lot::Mutex;
use planner::Key;
use proto::Result;
use proto::metrics::METRICS;
use std::collections::HashMap;
use std::sync::{Arc, LazyLock, OnceLock};

/// The functions of a statement remember the rows of so many keys.
const FOUND_PARTS_MAX: usize = 1_024;

/// By the relation's oid: without and with the relations that come with TimescaleDB.
static CONSTANT_PARTS: LazyLock<HashMap<u32, [OnceLock<Arc<Part>>; 2]>> =
    LazyLock::new(|| schema::relations().iter().map(|def| (def.oid, Default::default())).collect());

pub struct Catalogs {
    system: Arc<dyn SystemCatalog>,
    /// All rows, by the relation's oid.
    whole: Mutex<HashMap<u32, Arc<Part>>>,
    /// By the relation's oid, a column and its value.
    found: Mutex<HashMap<(u32, usize, KeyValue), Arc<Part>>>,
}

/// Rows of one relation.
pub(super) struct Part {
    pub rows: Vec<Row>,
    /// For each column, made when it is first needed.
    indexes: Vec<OnceLock<HashMap<KeyValue, Vec<usize>>>>,
    arrays: Vec<OnceLock<Result<ArrayRef>>>,
}

impl Catalogs {
    pub fn new(system: Arc<dyn SystemCatalog>) -> Catalogs {
        Catalogs { system, whole: Mutex::default(), found: Mutex::default() }
    }

    pub(super) fn system(&self) -> &dyn SystemCatalog {
        &*self.system
    }

    /// At least the rows that `key` allows.
    pub(super) fn parts(&self, def: &'static RelationDef, key: Option<&Key>) -> Vec<Arc<Part>> {
        self.constant_part(def).into_iter().chain(self.made_part(def, key)).collect()
    }

    fn constant_part(&self, def: &'static RelationDef) -> Option<Arc<Part>> {
        let (make, timescaledb) = (relations::constant_maker(def)?, self.system.timescaledb());
        let part = &CONSTANT_PARTS[&def.oid][usize::from(timescaledb)];
        Some(Arc::clone(part.get_or_init(|| Part::new(def, make(&Filler::new(def, Selection::ALL), timescaledb)))))
    }

    fn made_part(&self, def: &'static RelationDef, key: Option<&Key>) -> Option<Arc<Part>> {
        if let Some(whole) = self.whole.lock().get(&def.oid) {
            return Some(Arc::clone(whole));
        }
        let make = relations::maker(def)?;
        let fill = Filler::new(def, key.map_or(Selection::ALL, |key| lookups::by_key(self.system(), def, key)));
        // No lock is held here, because a maker may wait for the data nodes.
        let part = Part::new(def, make(&fill, self.system()));
        METRICS.catalog_reads.add(part.rows.len() as u64);
        Some(if fill.selection.0.is_some() {
            part
        } else {
            Arc::clone(self.whole.lock().entry(def.oid).or_insert(part))
        })
    }

    fn found_part(&self, def: &'static RelationDef, column: usize, value: KeyValue) -> Option<Arc<Part>> {
        let (whole, key) = (self.whole.lock().get(&def.oid).cloned(), (def.oid, column, value));
        if let Some(known) = whole.or_else(|| self.found.lock().get(&key).cloned()) {
            return Some(known);
        }
        let part = self.made_part(def, Some(&vec![(column, key.2.alone())]))?;
        let mut found = self.found.lock();
        if found.len() >= FOUND_PARTS_MAX {
            found.clear();
        }
        found.insert(key, Arc::clone(&part));
        Some(part)
    }

    /// What `read` makes of each row of a `pg_catalog` relation whose `column` has this value.
    pub(super) fn find<T>(
        &self,
        relation: &str,
        column: &'static str,
        key: &Value,
        read: impl Fn(&Row) -> T + Copy,
    ) -> impl Iterator<Item = T> {
        let def = schema::find(None, relation).expect("looked-up catalogs are recorded");
        let position = def.index_of(column).expect("looked-up columns are recorded");
        KeyValue::of(key).into_iter().flat_map(move |key| {
            let made = std::iter::once(key.clone()).filter_map(move |key| self.found_part(def, position, key));
            self.constant_part(def).into_iter().chain(made).flat_map(move |part| {
                part.positions(position, &key).iter().map(|row| read(&part.rows[*row])).collect::<Vec<_>>()
            })
        })
    }

    pub(super) fn lookup(&self, relation: &str, column: &'static str, key: &Value) -> Vec<Row> {
        self.find(relation, column, key, Row::clone).collect()
    }

    /// One column of the first such row.
    pub(super) fn lookup_value(
        &self,
        relation: &str,
        column: &'static str,
        key: &Value,
        wanted: &str,
    ) -> Option<Value> {
        let wanted = column_of(relation, wanted);
        self.find(relation, column, key, |row| row[wanted].clone()).next()
    }
}

impl Part {
    fn new(def: &RelationDef, rows: Vec<Row>) -> Arc<Part> {
        let count = def.columns.len();
        Arc::new(Part { rows, indexes: vec![OnceLock::new(); count], arrays: vec![OnceLock::new(); count] })
    }

    pub fn array(&self, def: &RelationDef, column: usize) -> Result<ArrayRef> {
        let made = || super::column(self.rows.iter().map(|row| &row[column]), &def.columns[column].ty);
        self.arrays[column].get_or_init(made).clone()
    }

    fn positions(&self, column: usize, key: &KeyValue) -> &[usize] {
        let index = self.indexes[column].get_or_init(|| {
            let mut index = HashMap::<_, Vec<_>>::new();
            for (position, row) in self.rows.iter().enumerate() {
                if let Some(key) = KeyValue::of(&row[column]) {
                    index.entry(key).or_default().push(position);
                }
            }
            index
        });
        index.get(key).map_or(&[], Vec::as_slice)
    }
}
