//! What makes a table a hypertable, as a text. `pg_dump` writes it as `SECURITY LABEL FOR seriatim ON TABLE …`, right behind
//! the table's definition and before its rows; whoever restores the dump gets a hypertable again.

use super::dimensions::column;
use super::{Arguments, CompressionOptions, Host};
use crate::sql::pgcatalog::Value;
use catalog::CatalogChange;
use engine::{Hypertable, Ordering, Partitioning, TableDef};
use proto::{Error, Result, SqlState};
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct HypertableLabel {
    time: String,
    /// Microseconds, or what the time column counts.
    interval: i64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    space: Option<(String, u16)>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    further: Vec<(String, Partitioning)>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    compression: Option<Columns>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct Columns {
    segment_by: Vec<String>,
    /// Name, whether it descends, whether NULLs come first.
    order_by: Vec<(String, bool, bool)>,
}

/// The same for a view that is a continuous aggregate.
#[derive(Serialize, Deserialize)]
pub(crate) struct AggregateLabel {
    pub materialized_only: bool,
    /// Only the dumps of earlier releases have it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reading: Option<engine::semantics::Reading>,
}

impl HypertableLabel {
    pub const PROVIDER: &str = "seriatim";

    /// `None` when a column is gone.
    pub fn of(table: &TableDef, hypertable: &Hypertable) -> Option<HypertableLabel> {
        let name = |id| table.column_by_id(id).map(|column| column.name.clone());
        let space = match &hypertable.space {
            Some(space) => Some((name(space.column)?, space.partitions)),
            None => None,
        };
        let compression = match &hypertable.compression {
            Some(compression) => Some(Columns {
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

    /// Makes the table what the label says.
    ///
    /// # Errors
    /// As `create_hypertable`, `add_dimension` and the options of compression.
    pub fn apply(&self, host: &mut Host<'_>, table: &TableDef) -> Result<()> {
        let relation = ("hypertable", Value::Int(table.id.0.into()));
        let arguments = [
            relation.clone(),
            ("time_column_name", Value::text(&self.time)),
            ("chunk_time_interval", Value::Int(self.interval)),
            ("create_default_indexes", Value::Bool(false)),
        ];
        host.dispatch(&Arguments::named("create_hypertable", &arguments))?;
        let space = self.space.iter().map(|(column, partitions)| (column, Partitioning::Hash(*partitions)));
        for (column, partitioning) in space.chain(self.further.iter().map(|(column, by)| (column, *by))) {
            let size = match partitioning {
                Partitioning::Range(width) => ("chunk_time_interval", Value::Int(width)),
                Partitioning::Hash(count) => ("number_partitions", Value::Int(count.into())),
            };
            let arguments = [relation.clone(), ("column_name", Value::text(column)), size];
            host.dispatch(&Arguments::named("add_dimension", &arguments))?;
        }
        let Some(Columns { segment_by, order_by }) = &self.compression else { return Ok(()) };
        let table = host.table(Some(table.id.0))?;
        let id = |name: &String| column(&table, name).map(|column| column.id);
        let ordering = |(name, descending, nulls_first): &(String, bool, bool)| {
            id(name).map(|column| Ordering { column, descending: *descending, nulls_first: *nulls_first })
        };
        let options = CompressionOptions {
            enabled: Some(true),
            segment_by: Some(segment_by.iter().map(id).collect::<Result<_>>()?),
            order_by: Some(order_by.iter().map(ordering).collect::<Result<_>>()?),
        };
        host.change(CatalogChange::SetCompression { table: table.id, compression: options.resolve(&table)? })
    }
}

impl std::fmt::Display for HypertableLabel {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&serde_json::to_string(self).map_err(|_| std::fmt::Error)?)
    }
}
