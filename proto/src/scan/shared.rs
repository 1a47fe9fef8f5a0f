//! What the readers of all chunks of one scan share, so that they can leave rows unread.

use crate::{ColumnId, ReplicaId};
use arrow::array::{ArrayRef, UInt64Array};
use std::any::Any;
use std::fmt;
use std::sync::{Arc, OnceLock};

/// It belongs to one run of one scan. A store may ignore it.
#[derive(Debug, Default)]
pub struct SharedScan {
    pub sink: Option<Arc<dyn MetadataSink>>,
    /// What the store remembers from one chunk to the next.
    pub memo: OnceLock<Box<dyn Any + Send + Sync>>,
    /// What the filter right above the scan requires. A column has one range at most.
    pub ranges: OnceLock<Vec<FilterRange>>,
    pub bypasses_page_cache: bool,
}

/// Exactly the values of a column that pass its comparisons with constants. A store may leave out rows with other values or NULL.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct FilterRange {
    pub column: ColumnId,
    pub bounds: NumberBounds,
    /// Nothing else looks at the column. For a value within the bounds, a store may then return any other value within them.
    pub is_only_use: bool,
}

/// The least and the greatest value, in the type that the scan wants.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum NumberBounds {
    /// Of integers, times, and the digits of decimals that fit into 64 bits.
    Integers(i64, i64),
    /// Of `double precision`. They say nothing about NaN.
    Floats(f64, f64),
}

/// An aggregation that can use the metadata of rows in place of the rows.
pub trait MetadataSink: fmt::Debug + Send + Sync {
    /// Tells for each part whether it has now been aggregated. The store must not return the rows of such a part.
    fn offer(&self, parts: &PartsMetadata) -> Vec<bool>;
}

/// Exact facts about some row groups or delta blocks of a chunk. Each list has an entry for each part.
#[derive(Debug)]
pub struct PartsMetadata {
    pub chunk: ReplicaId,
    pub rows: Vec<u64>,
    /// How many of these rows the reader does not see. They are included in `columns`.
    pub hidden: Vec<u64>,
    /// In the order of the scan's columns.
    pub columns: Vec<ColumnMetadata>,
}

/// What is unknown is NULL.
#[derive(Debug)]
pub struct ColumnMetadata {
    pub nulls: UInt64Array,
    /// Values that rows have, in the type that the scan wants. They are unknown if a row has NaN.
    pub mins: ArrayRef,
    pub maxes: ArrayRef,
}
