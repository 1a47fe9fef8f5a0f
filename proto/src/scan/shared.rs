//! What the readers of all chunks of one scan share, so that they can leave rows unread.

use crate::ReplicaId;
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
