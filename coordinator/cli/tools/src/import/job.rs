//! The import of one input into a table that exists, as far as the command and the console do it alike.

use super::connection::Connection;
use super::duplicates;
use super::input::Input;
use super::notes::{Notes, WHOLE};
use super::options::{Action, LoadOptions};
use super::table::Table;
use super::target::Target;
use super::write::{Part, Writer};
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use std::collections::BTreeSet;

pub const LOADED_BEFORE: &str =
    "was loaded before; --duplicates skip loads the rows that the table lacks, and --again loads it once more";

/// Where rows go, and how.
pub struct Destination<'a> {
    pub table: &'a Table,
    pub notes: Option<&'a Notes>,
    pub options: &'a LoadOptions,
    /// Of each temporary file.
    pub temporary_bytes_max: usize,
}

pub struct Job {
    pub writer: Writer,
    /// Those that are not loaded yet.
    pub parts: BoxStream<'static, anyhow::Result<Part>>,
    /// Lines for the report.
    pub remarks: String,
    /// Otherwise only the table's rows decide what is written, and single parts are not noted.
    pub follows_notes: bool,
    /// A second attempt could tell what the first has loaded, so the parts need not share a transaction.
    pub can_resume: bool,
}

impl Destination<'_> {
    /// Decides what becomes of each row, and writes none. Returns `None` if the input was loaded before.
    ///
    /// # Errors
    /// Those of `duplicates::compare`.
    pub async fn plan(&self, connection: &mut dyn Connection, input: Input) -> anyhow::Result<Option<Job>> {
        let (outline, action) = (&input.outline, self.options.action());
        let target = Target::find(connection, self.table, &outline.columns).await?;
        let follows_notes = match action {
            None | Some(Action::Add) => true,
            // The comparison can miss rows that are hidden or were changed.
            Some(Action::Skip) => target.has_policies || target.has_trigger,
            Some(Action::Replace) => false,
        };
        let mut loaded = BTreeSet::new();
        match self.notes.filter(|_| follows_notes) {
            Some(notes) if self.options.again => notes.forget(connection, self.table, Some(outline)).await?,
            Some(notes) => loaded = notes.parts(connection, self.table, outline).await?,
            None => {}
        }
        if loaded.contains(&WHOLE) {
            return Ok(None);
        }
        let mut comparison =
            duplicates::compare(connection, &target, &input, self.options, &loaded, self.temporary_bytes_max).await?;
        if !loaded.is_empty() {
            comparison.remarks.push("an earlier import has loaded a part of it, which is left out".to_owned());
        }
        let remarks = comparison.remarks.iter().map(|remark| format!("{}: {remark}\n", outline.label)).collect();
        let can_resume = !comparison.is_partial || self.notes.is_some();
        let (writer, parts) = Writer::new(target, input, comparison, action);
        let parts = parts.try_filter(move |part| std::future::ready(!loaded.contains(&part.number))).boxed();
        Ok(Some(Job { writer, parts, remarks, follows_notes, can_resume }))
    }

    /// The key of an advisory lock. Without it, two imports could both find a row missing, and both add it.
    pub fn lock_key(&self) -> Option<u64> {
        let name = format!("seriatim import {}", self.table.sql());
        (self.options.action() != Some(Action::Add)).then(|| xxhash_rust::xxh3::xxh3_64(name.as_bytes()) >> 1)
    }

    /// Notes a part, or with `WHOLE` all of them.
    pub async fn note(
        &self,
        connection: &mut dyn Connection,
        writer: &Writer,
        part: i64,
        rows_count: u64,
    ) -> anyhow::Result<()> {
        match self.notes {
            Some(notes) => notes.add(connection, self.table, &writer.outline, part, rows_count).await,
            None => Ok(()),
        }
    }

    /// Runs `Table::definition`, in a transaction of the caller's. An earlier table of this name may have left its notes.
    pub async fn create(&self, connection: &mut dyn Connection, definition: &str) -> anyhow::Result<()> {
        connection.run(definition).await?;
        match self.notes {
            Some(notes) => notes.forget(connection, self.table, None).await,
            None => Ok(()),
        }
    }
}
