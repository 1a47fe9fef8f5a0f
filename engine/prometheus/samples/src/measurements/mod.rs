//! The tables of line protocol as metrics: the line `climate,room=lab temp=35.5` is a sample of `climate_temp{room="lab"}`.
//!
//! 1. `choice` finds the tables and fields whose names match a selector, and that the role may read.
//! 2. Each of these tables gets one scan. Its filter holds the other matchers against the `tags` in the column `_series`.
//! 3. `points` gives each field of the remaining rows to its series. From there on, they are samples like any others.
//!
//! Labels come from `_series` and not from the columns of the tags, because nothing else tells a tag from a text field. Rows are also
//! sorted and placed by it. The price is that an `UPDATE` of a tag's column does not change the label.

pub(crate) mod choice;
pub(crate) mod points;
mod tags;

use serde::{Deserialize, Serialize};

/// What one scan reads of a table.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Measurement {
    pub(crate) table: String,
    pub(crate) fields: Vec<Field>,
    /// The names that tags can have, sorted.
    tags: Vec<String>,
    /// The table has the column `_nanos`, and the role may read it.
    pub(crate) has_nanos: bool,
    /// A listing tries whether the last row of each series is enough.
    pub(crate) is_newest_only: bool,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Field {
    pub column: String,
    pub metric: String,
}
