//! What makes a table a hypertable, as a text. `pg_dump` writes it as `SECURITY LABEL FOR seriatim ON TABLE …`, right behind
//! the table's definition and before its rows; whoever restores the dump gets a hypertable again.

use engine::{Hypertable, Partitioning, TableDef};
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
    pub reading: engine::semantics::Reading,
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

    /// The statements that make the table, whose name is quoted, what the label says.
    pub fn statements(&self, table: &str) -> Vec<String> {
        let text = |text: &str| format!("'{}'", text.replace('\'', "''"));
        let quoted = |name: &str| format!("\"{}\"", name.replace('"', "\"\""));
        let (relation, time) = (text(table), text(&self.time));
        let mut statements = vec![format!(
            "SELECT create_hypertable({relation}, {time}, chunk_time_interval => {}, create_default_indexes => \
             false)",
            self.interval
        )];
        let space = self.space.iter().map(|(column, partitions)| (column, Partitioning::Hash(*partitions)));
        for (column, partitioning) in space.chain(self.further.iter().map(|(column, by)| (column, *by))) {
            let size = match partitioning {
                Partitioning::Range(width) => format!("chunk_time_interval => {width}"),
                Partitioning::Hash(count) => format!("number_partitions => {count}"),
            };
            statements.push(format!("SELECT add_dimension({relation}, {}, {size})", text(column)));
        }
        if let Some(Columns { segment_by, order_by }) = &self.compression {
            let segment_by = segment_by.iter().map(|name| quoted(name)).collect::<Vec<_>>().join(", ");
            let order = |(name, descending, nulls_first): &(String, bool, bool)| {
                let (way, nulls) =
                    (if *descending { "DESC" } else { "ASC" }, if *nulls_first { "FIRST" } else { "LAST" });
                format!("{} {way} NULLS {nulls}", quoted(name))
            };
            let order_by = order_by.iter().map(order).collect::<Vec<_>>().join(", ");
            let mut options = vec!["timescaledb.compress".to_owned()];
            for (name, value) in [("segmentby", segment_by), ("orderby", order_by)] {
                if !value.is_empty() {
                    options.push(format!("timescaledb.compress_{name} = {}", text(&value)));
                }
            }
            statements.push(format!("ALTER TABLE {table} SET ({})", options.join(", ")));
        }
        statements
    }
}

impl std::fmt::Display for HypertableLabel {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&serde_json::to_string(self).map_err(|_| std::fmt::Error)?)
    }
}
