//! Where the source keeps the rows of its tables, at one snapshot.
//!
//! The stream does not show DDL. So each slice has a version, which changes with whatever can alter rows without a trace in the
//! stream: a rewrite, a new column, a renamed label of an enum, or a chunk or partition that comes or goes.
//!
//! A distributed chunk counts only on the data node from which the access node reads it. Its version also changes with that node.

use super::super::printable;
use super::super::range_column::RangeColumn;
use super::super::source::SourceDatabase;
use super::slot::Slot;
use anyhow::Context;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, HashMap};
use tokio_postgres::Row;
use xxhash_rust::xxh3::xxh3_64_with_seed;

const NO_CHUNKS: &str = "SELECT 0::oid, 0::oid, '', '' WHERE false";
const TIME_COLUMNS: &str = "SELECT hypertable_schema, hypertable_name, column_name \
    FROM timescaledb_information.dimensions WHERE dimension_number = 1";
const NO_TIME_COLUMNS: &str = "SELECT NULL::name, NULL::name, NULL::name WHERE false";

#[derive(Default)]
pub struct Layout {
    /// By `schema.name`, as SQL reads it.
    pub tables: BTreeMap<String, Table>,
    /// The tables that `--skip` names. They have no slices.
    pub skipped: BTreeMap<String, Table>,
    pub versions: BTreeMap<Slice, u64>,
    /// For each slot, by their names in its stream.
    pub relations: Vec<HashMap<String, Relation>>,
}

#[derive(PartialEq)]
pub struct Table {
    pub schema: String,
    pub plain_name: String,
    pub columns: Vec<Column>,
    pub range_column: Option<RangeColumn>,
    /// The texts of its values depend on composite types or on the names of objects.
    pub prints_definitions: bool,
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
    /// Reads it at the open snapshots of the slots' servers.
    pub async fn read(slots: &[Slot<'_>], skip: &[String]) -> anyhow::Result<Layout> {
        let source = slots[0].server;
        let time_columns = if source.has_timescaledb { TIME_COLUMNS } else { NO_TIME_COLUMNS };
        let ranges = source.ask(&include_str!("range_columns.sql").replace("{time_columns}", time_columns)).await;
        let ranges = ranges.context("cannot read the source's tables")?;
        let ranges = ranges.iter().map(|row| (row.get("table_name"), row)).collect::<HashMap<&str, _>>();
        let mut layout = Layout { relations: slots.iter().map(|_| HashMap::new()).collect(), ..Layout::default() };
        let mut distributed = HashMap::<String, (usize, Slice)>::new();
        for row in relations(source).await? {
            let (name, condition): (String, Option<String>) = (row.get("table_name"), row.get("condition"));
            if row.get("is_table") {
                let table = Table::new(&row, ranges.get(name.as_str()).context("the source has lost a table")?);
                let is_skipped = skip.iter().any(|name| table.is_called(name));
                let tables = if is_skipped { &mut layout.skipped } else { &mut layout.tables };
                tables.insert(name.clone(), table);
            }
            let Some(condition) = condition.filter(|_| layout.tables.contains_key(&name)) else { continue };
            let slice = Slice { table: name, condition };
            match row.get::<_, Option<&str>>("node") {
                None => layout.add_relation(0, slice, &row),
                Some(node) => {
                    let at = slots.iter().position(|slot| slot.node.is_some_and(|own| own.name == node));
                    let at = at.with_context(|| {
                        let (table, node) = (printable(&slice.table), printable(node));
                        format!("{table} has rows on the data node {node}, which was not available when this run began")
                    })?;
                    layout.add_version(&slice, &row);
                    distributed.insert(row.get("name"), (at, slice));
                }
            }
        }
        for (at, slot) in slots.iter().enumerate().skip(1) {
            for row in relations(slot.server).await.with_context(|| slot.place())? {
                let chunk = row.get::<_, Option<&str>>("compressed_chunk").unwrap_or_else(|| row.get("name"));
                if let Some((_, slice)) = distributed.get(chunk).filter(|(reader, _)| *reader == at) {
                    layout.add_relation(at, slice.clone(), &row);
                }
            }
        }
        Ok(layout)
    }

    fn add_version(&mut self, slice: &Slice, row: &Row) {
        let version = self.versions.entry(slice.clone()).or_default();
        *version = xxh3_64_with_seed(row.get::<_, &str>("version").as_bytes(), *version);
    }

    fn add_relation(&mut self, slot: usize, slice: Slice, row: &Row) {
        self.add_version(&slice, row);
        let (columns, key) = (columns(row), row.get::<_, Vec<String>>("key"));
        let key = (0..columns.len()).filter(|at| key.contains(&columns[*at].name)).collect();
        let is_compressed = row.get::<_, Option<&str>>("compressed_chunk").is_some();
        let relation = Relation { slice, columns, key, is_compressed, is_logged: row.get("is_logged") };
        self.relations[slot].insert(row.get("name"), relation);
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
    /// From its rows of `layout.sql` and `range_columns.sql`.
    fn new(row: &Row, ranges: &Row) -> Table {
        let name = ranges.get::<_, Option<&str>>("column_name");
        Table {
            schema: row.get("schema"),
            plain_name: row.get("plain_name"),
            columns: columns(row),
            range_column: name
                .and_then(|name| RangeColumn::new(name, ranges.get("type_name"), ranges.get("is_nullable"))),
            prints_definitions: ranges.get("prints_definitions"),
            has_parts: row.get::<_, Option<&str>>("condition").is_none(),
        }
    }

    fn is_called(&self, name: &str) -> bool {
        name == self.plain_name || name == format!("{}.{}", self.schema, self.plain_name)
    }
}

/// The rows of `layout.sql`.
async fn relations(server: &SourceDatabase) -> anyhow::Result<Vec<Row>> {
    let chunks = if server.has_timescaledb { include_str!("chunks.sql") } else { NO_CHUNKS };
    server.ask(&include_str!("layout.sql").replace("{chunks}", chunks)).await.context("cannot read the source's tables")
}

fn columns(row: &Row) -> Vec<Column> {
    let [names, labels, types] = ["names", "labels", "types"].map(|field| row.get::<_, Vec<String>>(field));
    let all = names.into_iter().zip(labels).zip(types).zip(row.get::<_, Vec<bool>>("generated"));
    all.map(|(((name, label), type_name), is_generated)| Column { name, label, type_name, is_generated }).collect()
}
