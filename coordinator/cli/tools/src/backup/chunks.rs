//! The flags that put chunks back into a table that exists.

use super::manifest::instant;
use super::moment::Moment;
use anyhow::{Context, ensure};
use catalog::Selection;
use gateway::ChunksFromBackup;
use proto::TimeRanges;

#[derive(clap::Args)]
pub struct MissingChunks {
    /// Puts back the dropped or lost chunks of --table, which exists, and the lost history of its continuous aggregates
    #[arg(long, requires = "table", conflicts_with_all = ["new_name", "from_database", "only_database", "skip_damaged"])]
    pub chunks: bool,

    /// Puts back only the chunks that end at or before this time [default: no limit]
    #[arg(long, requires = "chunks", value_name = "TIME", allow_negative_numbers = true)]
    older_than: Option<String>,

    /// Puts back only the chunks that start at or after this time [default: no limit]
    #[arg(long, requires = "chunks", value_name = "TIME", allow_negative_numbers = true)]
    newer_than: Option<String>,

    /// Whether subscribers get the rows as inserts [default: they do not, because a drop leaves them their rows]
    #[arg(long, requires = "chunks", value_name = "BOOL")]
    publish: Option<bool>,
}

impl MissingChunks {
    /// The selection may also name a continuous aggregate.
    pub fn request(&self, selection: &Selection, moment: &Moment) -> anyhow::Result<ChunksFromBackup> {
        let (backup, named) = (moment.catalog.as_ref(), selection.table.as_ref().context("--chunks needs --table")?);
        let relation = backup.relation(&selection.database, &named.schema, &named.name);
        let table = match relation.and_then(|found| backup.aggregates().get(&found.id())) {
            Some(aggregate) => backup.partials_of(aggregate),
            None => selection.tables(backup)?[0],
        };
        let bound = |text: Option<&str>, open: i64| -> anyhow::Result<i64> {
            let Some(text) = text else { return Ok(open) };
            let (_, time) = table.time_column().context("only the chunks of a hypertable have a range of time")?;
            match time.ty.arrow().is_integer() {
                true => text.parse::<i64>().with_context(|| format!("`{text}` is not an integer")),
                false => instant(text),
            }
        };
        let (start, end) = (bound(self.newer_than.as_deref(), i64::MIN)?, bound(self.older_than.as_deref(), i64::MAX)?);
        ensure!(start < end, "--newer-than must be before --older-than");
        let window = TimeRanges::between(start, end);
        Ok(ChunksFromBackup { catalog: moment.encoded.clone(), table: table.id, window, publish: self.publish })
    }
}
