//! What the generator knows about the tables and views that it has created. It does not know their rows.
//!
//! Every table begins with the columns `id`, `k`, `tag` and `time`, whose first values follow from the row's number. That lets a
//! statement name a row that probably exists, or one that does not.

use super::types::{Type, named};
use arrow::temporal_conversions::timestamp_s_to_datetime;
use std::cell::Cell;

pub const FIXED_COLUMNS: [(&str, &str); 4] = [("id", "int"), ("k", "int"), ("tag", "text"), ("time", "timestamptz")];

/// Times lie in the four days from 2024-03-29, in which Europe's summer time begins.
pub fn fixed_value(column: &str, row: usize) -> Option<String> {
    Some(match column {
        "id" => row.to_string(),
        "k" => (row * 3 % 5).to_string(),
        "tag" => format!("h{}", row % 3),
        "time" => format!("{}+00", timestamp_s_to_datetime(1_711_670_400 + (row * 317 % 5760 * 60) as i64)?),
        _ => return None,
    })
}

/// The same values in SQL, for the row `n`.
pub const FIXED_VALUES: &str = "n, n * 3 % 5, 'h' || n % 3, to_timestamp(1711670400 + n * 317 % 5760 * 60)";

#[derive(Debug, Clone, Default)]
pub struct Schema {
    /// Foreign keys refer to the first.
    pub tables: Vec<Table>,
    /// Whatever else a query can read.
    pub views: Vec<Relation>,
}

#[derive(Debug, Clone)]
pub struct Relation {
    pub name: String,
    pub columns: Vec<(String, Type)>,
    /// A view with subqueries stays out of other subqueries, whose cost would multiply.
    pub has_subqueries: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Layout {
    Plain,
    Partitioned,
    Hypertable { has_space: bool },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Feature {
    ForeignKey,
    /// One of its constraints is deferrable.
    Deferrable,
    /// Deferrable keys count too, because they are checked in the same way.
    Exclusion,
    Trigger,
    Policy,
    /// `NAME_view` takes writes for the table.
    View,
    /// `NAME_buckets` is a continuous aggregate.
    Aggregate,
}

#[derive(Debug, Clone)]
pub struct Table {
    pub name: String,
    pub layout: Layout,
    pub columns: Vec<Column>,
    /// The columns of its primary key, if it has one.
    pub key: Vec<&'static str>,
    /// `k` or `tag`.
    pub series: &'static str,
    pub features: Vec<Feature>,
    /// The rows with lower numbers are put back from time to time. No constraint rejects them.
    pub base_rows: usize,
    pub next_row: Cell<usize>,
    /// About how many rows have come or gone since then.
    pub changes: Cell<usize>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    Fixed,
    Declared,
    Generated,
    Serial,
    /// `ADD COLUMN` made it. No definition uses it, so it can be altered and dropped.
    Added,
}

#[derive(Debug, Clone)]
pub struct Column {
    pub name: String,
    pub ty: Type,
    pub origin: Origin,
    pub is_required: bool,
    pub has_domain: bool,
    pub has_new_default: bool,
    /// Such a column is only set to constants, because PostgreSQL checks keys row by row, and Seriatim after the statement.
    pub is_unique: bool,
}

impl Column {
    pub fn new(name: impl Into<String>, ty: Type, origin: Origin) -> Column {
        Column {
            name: name.into(),
            ty,
            origin,
            is_required: false,
            has_domain: false,
            has_new_default: false,
            is_unique: origin == Origin::Fixed,
        }
    }
}

impl Table {
    pub fn new(name: String, layout: Layout, key: Vec<&'static str>, series: &'static str, base_rows: usize) -> Table {
        let fixed = FIXED_COLUMNS.map(|(name, ty)| Column {
            is_required: ["id", "time"].contains(&name) || key.contains(&name),
            ..Column::new(name, named(ty), Origin::Fixed)
        });
        let (next_row, changes) = (Cell::new(base_rows), Cell::new(0));
        Table { name, layout, columns: fixed.to_vec(), key, series, features: Vec::new(), base_rows, next_row, changes }
    }

    /// A large table stays out of nested queries, whose cost would multiply.
    pub fn is_large(&self) -> bool {
        self.base_rows > 100
    }

    pub fn is_hypertable(&self) -> bool {
        matches!(self.layout, Layout::Hypertable { .. })
    }

    pub fn has(&self, feature: Feature) -> bool {
        self.features.contains(&feature)
    }

    /// If so, an `ON CONFLICT` without a target may be refused.
    pub fn may_defer_keys(&self) -> bool {
        self.has(Feature::Deferrable) && self.has(Feature::Exclusion)
    }

    pub fn writable(&self) -> impl Iterator<Item = &Column> {
        self.columns.iter().filter(|column| column.origin != Origin::Generated)
    }

    /// The table as definitions may use it.
    pub fn lasting(&self) -> Table {
        let mut table = self.clone();
        table.columns.retain(|column| column.origin != Origin::Added);
        table
    }

    /// Reserves so many row numbers, and gives the first.
    pub fn new_rows(&self, count: usize) -> usize {
        self.changes.update(|changes| changes + count);
        self.next_row.replace(self.next_row.get() + count)
    }
}
