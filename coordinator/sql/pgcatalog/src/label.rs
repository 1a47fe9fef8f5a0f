//! What makes a table a hypertable, as a text. `pg_dump` writes it as `SECURITY LABEL FOR seriatim ON TABLE …`, right behind
//! the table's definition and before its rows; whoever restores the dump gets a hypertable again.

use definitions::{DimensionKind, Hypertable, TableDef};
use proto::{Error, Result, SqlState};
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct HypertableLabel {
    pub time: String,
    /// Microseconds, or what the time column counts.
    pub interval: i64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub space: Option<(String, u16)>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub further: Vec<(String, DimensionKind)>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub compression: Option<CompressionLabel>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct CompressionLabel {
    pub segment_by: Vec<String>,
    /// Name, whether it descends, whether NULLs come first.
    pub order_by: Vec<(String, bool, bool)>,
}

/// The same for a view that is a continuous aggregate.
#[derive(Serialize, Deserialize)]
pub struct AggregateLabel {
    pub materialized_only: bool,
    /// Whether compression is on.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub compress: bool,
    /// The width of the chunks of its partials, in the units of [`HypertableLabel::interval`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub interval: Option<i64>,
    /// It had finished rows, which the dump of an earlier release lacks.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_values: bool,
    /// Only the dumps of earlier releases have it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reading: Option<definitions::DateParsingContext>,
    /// As `ContinuousDef::time_zone`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_zone: Option<String>,
}

/// Has a continuous aggregate take over the rows of its dump table (`crate::dump`).
#[derive(Serialize, Deserialize)]
pub struct RowsLabel {
    /// The name of that table.
    pub rows_in: String,
}

/// The policies of a hypertable or a continuous aggregate, or the other jobs of a schema. Each is [`crate::dump::portable`].
#[derive(Serialize, Deserialize)]
pub struct JobsLabel {
    pub jobs: Vec<catalog::Job>,
    /// The schema and the name of the function by which the policies of a hypertable tell the time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub integer_now: Option<(String, String)>,
}

impl HypertableLabel {
    pub const PROVIDER: &str = "seriatim";

    /// `None` when a column is gone.
    pub fn of(table: &TableDef, hypertable: &Hypertable) -> Option<HypertableLabel> {
        let name = |id| table.column_by_id(id).map(|column| column.name.clone());
        let space = match &hypertable.space {
            Some(space) => Some((name(space.column)?, space.hash_slices)),
            None => None,
        };
        let compression = match &hypertable.compression {
            Some(compression) => Some(CompressionLabel {
                segment_by: compression.segment_by.iter().map(|id| name(*id)).collect::<Option<_>>()?,
                order_by: compression
                    .order_by
                    .iter()
                    .map(|by| Some((name(by.column)?, by.descending, by.nulls_first)))
                    .collect::<Option<_>>()?,
            }),
            None => None,
        };
        Some(HypertableLabel {
            time: name(hypertable.time_column)?,
            interval: hypertable.slicing.width(),
            space,
            further: hypertable
                .further
                .iter()
                .map(|by| Some((name(by.column)?, by.partitioning)))
                .collect::<Option<_>>()?,
            compression,
        })
    }

    /// # Errors
    /// `22023` for a text that is no label.
    pub fn parse(text: &str) -> Result<HypertableLabel> {
        let malformed = || Error::new(SqlState::INVALID_PARAMETER_VALUE, "malformed label of a hypertable");
        serde_json::from_str(text).map_err(|_| malformed())
    }
}

impl std::fmt::Display for HypertableLabel {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&serde_json::to_string(self).map_err(|_| std::fmt::Error)?)
    }
}
