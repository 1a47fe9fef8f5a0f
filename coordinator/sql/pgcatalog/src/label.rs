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
    /// It has finished rows, which the dump lacks.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_values: bool,
    /// Only the dumps of earlier releases have it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reading: Option<definitions::DateParsingContext>,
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
