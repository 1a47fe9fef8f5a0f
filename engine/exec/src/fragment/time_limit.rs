//! How much of a scan is of use when only its first or last rows in time are wanted.

use proto::ColumnId;
use serde::{Deserialize, Serialize};

/// Of a scan's rows only the first ones in time are of use.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct TimeLimit {
    pub time: ColumnId,
    /// The latest come first.
    pub descending: bool,
    pub enough: Enough,
    /// Filters right above the scan. Where these are not, because the plan was cut below them, nobody can tell which rows
    /// pass, and all are of use.
    pub filters: usize,
}

/// How many rows are of use; of those that pass the filters.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Enough {
    Rows(usize),
    /// All rows of so many buckets.
    Buckets {
        count: usize,
        width_us: i64,
    },
}
