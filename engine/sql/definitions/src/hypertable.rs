//! What a hypertable has beyond a plain table: its dimensions, its data nodes and the order of its rows.

use proto::{ColumnId, NodeName, TimeSlicing};
use serde::{Deserialize, Serialize};

/// How a hypertable is cut into chunks.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Hypertable {
    /// The number users see (`hypertable_id`, chunk names); counts from 1.
    pub id: u32,
    pub time_column: ColumnId,
    /// Slice width: microseconds for time types (dates too), plain units for integers.
    pub slicing: TimeSlicing,
    pub space: Option<SpaceDimension>,
    /// Those that were added beyond `space`. They bind keys and columns as TimescaleDB's do, and cut no chunks.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub further: Vec<Dimension>,
    pub distributed: bool,
    /// It was made without a word about data nodes, as on a single server. Sizes are then reported for the whole, and not by node.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub hides_nodes: bool,
    pub replication_factor: u16,
    pub data_nodes: Vec<NodeName>,
    /// Whether `data_nodes` were all the cluster's nodes when they were chosen. `None`: an earlier release has chosen them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub had_all_nodes: Option<bool>,
    pub chunk_schema: String,
    /// `_dist_hyper_1` or `_hyper_1`; a chunk is `<prefix>_<chunk id>_chunk`.
    pub chunk_prefix: String,
    /// Which columns carry the default indexes, for the catalogs only.
    pub default_indexes: bool,
    /// `None`: not asked for. Rows are columnar all the same; it decides their order.
    #[serde(default)]
    pub compression: Option<Compression>,
    /// Schema and name of the function that tells what time it is, for a time column of integers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub integer_now: Option<(String, String)>,
}

/// `timescaledb.compress_segmentby` and `timescaledb.compress_orderby`. No column is in both or twice in one, and the
/// time column is in one of them.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Compression {
    pub segment_by: Vec<ColumnId>,
    pub order_by: Vec<Ordering>,
}

/// Direction and place of NULLs are what the user said; segments keep rows ascending with NULLs last.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ordering {
    pub column: ColumnId,
    pub descending: bool,
    pub nulls_first: bool,
}

impl Compression {
    /// Those of `segment_by`, then those of `order_by`.
    pub fn columns(&self) -> impl Iterator<Item = ColumnId> {
        self.segment_by.iter().copied().chain(self.order_by.iter().map(|ordering| ordering.column))
    }
}

impl Hypertable {
    /// A distributed hypertable with one replica of each chunk, and with time as its only dimension.
    pub fn new(id: u32, time_column: ColumnId, slicing: TimeSlicing, data_nodes: Vec<NodeName>) -> Hypertable {
        Hypertable {
            id,
            time_column,
            slicing,
            data_nodes,
            further: Vec::new(),
            distributed: true,
            hides_nodes: false,
            replication_factor: 1,
            had_all_nodes: None,
            chunk_schema: "_timescaledb_internal".to_owned(),
            chunk_prefix: format!("_dist_hyper_{id}"),
            default_indexes: true,
            compression: None,
            integer_now: None,
            space: None,
        }
    }

    /// TimescaleDB's status bits. Only that for compression can be set here.
    pub fn status(&self) -> i64 {
        if self.compression.is_some() { 4 } else { 0 }
    }

    /// Whether functions that report sizes give a row for each node.
    pub fn reports_by_node(&self) -> bool {
        self.distributed && !self.hides_nodes
    }

    /// All dimensions, in the order of their numbers.
    pub fn declared(&self) -> impl Iterator<Item = Dimension> {
        let time = Dimension { column: self.time_column, partitioning: DimensionKind::Range(self.slicing.width()) };
        let hashed = |space: &SpaceDimension| Dimension {
            column: space.column,
            partitioning: DimensionKind::Hash(space.hash_slices),
        };
        [time].into_iter().chain(self.space.as_ref().map(hashed)).chain(self.further.iter().copied())
    }

    /// `None` for a column that is no dimension.
    pub fn dimension_kind_of(&self, column: ColumnId) -> Option<DimensionKind> {
        self.declared().find(|dimension| dimension.column == column).map(|dimension| dimension.partitioning)
    }

    /// The space column, if it names the series.
    pub(crate) fn sorted_space(&self) -> Option<ColumnId> {
        self.space.as_ref().filter(|space| !space.is_late).map(|space| space.column)
    }

    /// The columns that place a row: the space column first, then time.
    pub fn dimensions(&self) -> impl Iterator<Item = ColumnId> {
        self.space.as_ref().map(|space| space.column).into_iter().chain([self.time_column])
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Dimension {
    pub column: ColumnId,
    pub partitioning: DimensionKind,
}

#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub enum DimensionKind {
    /// Into slices of this width.
    Range(i64),
    /// Into so many hash slices.
    Hash(u16),
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct SpaceDimension {
    pub column: ColumnId,
    /// What users see; chunks of new slices are cut into this many groups of hash slots.
    #[serde(rename = "partitions")]
    pub hash_slices: u16,
    /// It was added when the table had chunks. It then has no say in the sort order, because the nodes would rewrite them all.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_late: bool,
}

impl SpaceDimension {
    pub fn new(column: ColumnId, hash_slices: u16) -> SpaceDimension {
        SpaceDimension { column, hash_slices, is_late: false }
    }
}
