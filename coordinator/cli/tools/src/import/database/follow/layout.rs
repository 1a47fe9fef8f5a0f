//! Where the source keeps the rows of its tables, at one snapshot.
//!
//! The stream does not show DDL. So each slice has a version, which changes with whatever can alter rows without a trace in the
//! stream: a rewrite, a new column, a renamed label of an enum, or a chunk or partition that comes or goes.

use super::super::source::SourceDatabase;
use anyhow::Context;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, HashMap};
use tokio_postgres::Row;
use xxhash_rust::xxh3::xxh3_64_with_seed;

const NO_CHUNKS: &str = "SELECT 0::oid, 0::oid, '', false WHERE false";

#[derive(Default)]
pub struct Layout {
    /// By `schema.name`, as SQL reads it.
    pub tables: BTreeMap<String, Table>,
    /// The tables that `--skip` names. They have no slices.
    pub skipped: BTreeMap<String, Table>,
    pub versions: BTreeMap<Slice, u64>,
    /// By their names in the stream.
    pub relations: HashMap<String, Relation>,
}

#[derive(PartialEq)]
pub struct Table {
    pub schema: String,
    pub plain_name: String,
    pub columns: Vec<Column>,
    has_parts: bool,
}

/// Rows that are copied together: those of a plain table, of a partition, or of the chunks of one time range. Slices may overlap.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Slice {
    pub table: String,
    pub condition: String,
}

/// A table, partition or chunk that holds rows itself.
pub struct Relation {
    pub slice: Slice,
    pub columns: Vec<Column>,
    /// The places of the columns by which the stream identifies a row. There may be none.
    pub key: Vec<usize>,
    /// Its rows are TimescaleDB's compressed batches.
    pub is_compressed: bool,
    /// Otherwise its changes are not in the stream.
    pub is_logged: bool,
}

#[derive(PartialEq)]
pub struct Column {
    pub name: String,
    /// The name as the stream spells it.
    pub label: String,
    pub type_name: String,
    pub is_generated: bool,
}

impl Layout {
    /// Reads it at the source's open snapshot.
    pub async fn read(source: &SourceDatabase, skip: &[String]) -> anyhow::Result<Layout> {
        let chunks = if source.has_timescaledb { include_str!("chunks.sql") } else { NO_CHUNKS };
        let rows = source.ask(&include_str!("layout.sql").replace("{chunks}", chunks)).await;
        let mut layout = Layout::default();
        for row in rows.context("cannot read the source's tables")? {
            let (name, condition): (String, Option<String>) = (row.get("table_name"), row.get("condition"));
            if row.get("is_table") {
                let (schema, plain_name) = (row.get("schema"), row.get("plain_name"));
                let table = Table { schema, plain_name, columns: columns(&row), has_parts: condition.is_none() };
                let is_skipped = skip.iter().any(|name| table.is_called(name));
                let tables = if is_skipped { &mut layout.skipped } else { &mut layout.tables };
                tables.insert(name.clone(), table);
            }
            if let Some(condition) = condition.filter(|_| layout.tables.contains_key(&name)) {
                layout.add_relation(Slice { table: name, condition }, &row);
            }
        }
        Ok(layout)
    }

    fn add_relation(&mut self, slice: Slice, row: &Row) {
        let version = self.versions.entry(slice.clone()).or_default();
        *version = xxh3_64_with_seed(row.get::<_, &str>("version").as_bytes(), *version);
        let (columns, key) = (columns(row), row.get::<_, Vec<String>>("key"));
        let key = (0..columns.len()).filter(|at| key.contains(&columns[*at].name)).collect();
        let (is_compressed, is_logged) = (row.get("is_compressed"), row.get("is_logged"));
        self.relations.insert(row.get("name"), Relation { slice, columns, key, is_compressed, is_logged });
    }

    /// A table that is not the same in both.
    pub fn difference<'a>(&'a self, other: &'a Layout) -> Option<&'a String> {
        [(self, other), (other, self)].into_iter().find_map(|(a, b)| {
            let table = a.tables.iter().find(|(name, table)| b.tables.get(*name) != Some(*table));
            let slice = a.versions.iter().find(|(slice, version)| b.versions.get(*slice) != Some(*version));
            table.map(|(name, _)| name).or(slice.map(|(slice, _)| &slice.table))
        })
    }
}

impl Table {
    fn is_called(&self, name: &str) -> bool {
        name == self.plain_name || name == format!("{}.{}", self.schema, self.plain_name)
    }
}

fn columns(row: &Row) -> Vec<Column> {
    let [names, labels, types] = ["names", "labels", "types"].map(|field| row.get::<_, Vec<String>>(field));
    let all = names.into_iter().zip(labels).zip(types).zip(row.get::<_, Vec<bool>>("generated"));
    all.map(|(((name, label), type_name), is_generated)| Column { name, label, type_name, is_generated }).collect()
}
