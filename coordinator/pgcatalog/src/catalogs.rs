//! The rows of the catalogs as one statement sees them. A relation has up to two parts: rows that are the same in every
//! database, which the process keeps, and rows that are made for the statement.

use super::relations;
use super::schema::{self, Filler, Keys, RelationDef, column_of};
use super::system::SystemCatalog;
use super::value::{KeyValue, Row, Value};
use arrow::array::ArrayRef;
use parking_lot::Mutex;
use proto::Result;
use std::collections::HashMap;
use std::sync::{Arc, LazyLock, OnceLock};

/// A statement makes a relation for so many different keys. After that it makes all of it, once.
const KEYED_PARTS_MAX: usize = 4;

/// By the relation's oid: without and with the relations that come with TimescaleDB.
static CONSTANT_PARTS: LazyLock<HashMap<u32, [OnceLock<Arc<Part>>; 2]>> =
    LazyLock::new(|| schema::relations().iter().map(|def| (def.oid, Default::default())).collect());

pub struct Catalogs {
    system: Arc<dyn SystemCatalog>,
    /// By the relation's oid, and by the keys that they were made for.
    made: Mutex<HashMap<u32, HashMap<Keys, Arc<Part>>>>,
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
        Catalogs { system, made: Mutex::default() }
    }

    pub(super) fn system(&self) -> &dyn SystemCatalog {
        &*self.system
    }

    /// At least the rows that `keys` allow.
    pub(super) fn parts(&self, def: &'static RelationDef, keys: Keys) -> impl Iterator<Item = Arc<Part>> {
        self.constant_part(def).into_iter().chain(std::iter::once_with(move || self.made_part(def, keys)).flatten())
    }

    fn constant_part(&self, def: &'static RelationDef) -> Option<Arc<Part>> {
        let (make, timescaledb) = (relations::constant_maker(def)?, self.system.timescaledb());
        let part = &CONSTANT_PARTS[&def.oid][usize::from(timescaledb)];
        Some(Arc::clone(part.get_or_init(|| Part::new(def, make(&Filler::new(def, Keys::new()), timescaledb)))))
    }

    fn made_part(&self, def: &'static RelationDef, mut keys: Keys) -> Option<Arc<Part>> {
        let make = relations::maker(def)?;
        keys.retain(|(column, _)| relations::key_columns(def).contains(column));
        if let Some(made) = self.made.lock().get(&def.oid) {
            if let Some(part) = made.get(&Keys::new()).or_else(|| made.get(&keys)) {
                return Some(Arc::clone(part));
            }
            if made.len() >= KEYED_PARTS_MAX {
                keys.clear();
            }
        }
        // The lock is not held here, because a maker may wait for the data nodes.
        let part = Part::new(def, make(&Filler::new(def, keys.clone()), self.system()));
        Some(Arc::clone(self.made.lock().entry(def.oid).or_default().entry(keys).or_insert(part)))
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
            self.parts(def, vec![(column, vec![key.clone()])]).flat_map(move |part| {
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
