//! The import of one input into a table that exists, as far as the command and the console do it alike.
//!
//! The table's rows decide what is missing, because they may have been deleted since an earlier import. The notes decide only where
//! rows are not compared or cannot all be recognized. Even then, they never make an import succeed unchecked.

use super::connection::Connection;
use super::duplicates;
use super::input::Input;
use super::notes::{Earlier, Notes, WHOLE};
use super::options::{Action, LoadOptions};
use super::table::Table;
use super::target::Target;
use super::write::{Part, Writer};
use anyhow::ensure;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use proto::boxed;

/// The error for a file that is noted as loaded, if its rows cannot all be found.
#[derive(Debug)]
pub struct Unchecked;

impl std::fmt::Display for Unchecked {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(
            "it was loaded before, but its rows may be gone: privileges, row-level security, a trigger or other flags keep the \
             import from finding them all. If they are there, leave the file out. Otherwise say --again to add all its rows once \
             more. With a unique key on the table, --duplicates skip adds only the missing ones",
        )
    }
}

impl std::error::Error for Unchecked {}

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
    /// Otherwise only the table's rows decide what is written.
    pub follows_notes: bool,
    /// A second attempt could tell what the first has loaded, so the parts need not share a transaction.
    pub can_resume: bool,
}

impl Destination<'_> {
    /// Decides what becomes of each row, and writes none.
    ///
    /// # Errors
    /// [`Unchecked`], and those of `duplicates::compare`.
    #[boxed]
    pub async fn plan(&self, connection: &mut dyn Connection, input: Input) -> anyhow::Result<Job> {
        let (outline, action) = (&input.outline, self.options.action());
        let target = Target::find(connection, self.table, &outline.columns).await?;
        let mut earlier = self.earlier(connection, &target, &input).await?;
        let mut follows_notes = match action {
            None => !target.shows_written_rows(),
            Some(Action::Add) => true,
            // A unique key finds the rows that the role may not read, and those that a trigger has changed.
            Some(Action::Skip) => (target.has_policies || target.has_trigger) && !target.enforces_key(),
            Some(Action::Replace) => false,
        };
        let (skipping, mut options) =
            (LoadOptions { duplicates: Some(Action::Skip), ..self.options.clone() }, self.options);
        let is_repeated =
            follows_notes && (earlier.parts.contains(&WHOLE) || earlier.was_read_otherwise && action.is_none());
        if is_repeated {
            ensure!(target.columns.iter().all(|column| column.is_readable), Unchecked);
            (options, follows_notes) = (&skipping, false);
        }
        if !follows_notes {
            earlier.parts.clear();
        }
        let mut comparison =
            duplicates::compare(connection, &target, &input, options, &earlier, self.temporary_bytes_max).await?;
        ensure!(!is_repeated || target.shows_written_rows() || comparison.found_count == outline.rows_count, Unchecked);
        if !earlier.parts.is_empty() {
            comparison.remarks.push("an earlier import has loaded a part of it, which is left out".to_owned());
        } else if earlier.is_noted && !follows_notes {
            comparison.remarks.insert(0, "was loaded before, and is compared with the table".to_owned());
        }
        let remarks = comparison.remarks.iter().map(|remark| format!("{}: {remark}\n", outline.label)).collect();
        let can_resume = !comparison.is_partial || self.notes.is_some();
        let (writer, parts) = Writer::new(target, input, comparison, options.action());
        let loaded = earlier.parts;
        let parts = parts.try_filter(move |part| std::future::ready(!loaded.contains(&part.number))).boxed();
        Ok(Job { writer, parts, remarks, follows_notes, can_resume })
    }

    /// Reads the notes about the input, or removes them if they no longer count.
    async fn earlier(
        &self,
        connection: &mut dyn Connection,
        target: &Target,
        input: &Input,
    ) -> anyhow::Result<Earlier> {
        let Some(notes) = self.notes else { return Ok(Earlier::default()) };
        let earlier = notes.earlier(connection, self.table, &input.outline).await?;
        if self.options.again || earlier.has_stored && target.is_empty(connection).await? {
            notes.forget(connection, self.table, Some(&input.outline)).await?;
            return Ok(Earlier::default());
        }
        Ok(earlier)
    }

    /// The key of an advisory lock. Without it, two imports could both find a row missing, and both add it.
    pub fn lock_key(&self) -> Option<u64> {
        let name = format!("seriatim import {}", self.table.sql());
        (self.options.action() != Some(Action::Add)).then(|| xxhash_rust::xxh3::xxh3_64(name.as_bytes()) >> 1)
    }

    /// Notes a part, or with `WHOLE` all of them, and how many rows the table has taken.
    pub async fn note(
        &self,
        connection: &mut dyn Connection,
        writer: &Writer,
        part: i64,
        rows_count: u64,
        is_exclusive: bool,
    ) -> anyhow::Result<()> {
        match self.notes {
            Some(notes) => notes.add(connection, self.table, &writer.outline, part, rows_count, is_exclusive).await,
            None => Ok(()),
        }
    }

    /// Runs `Table::definition`, in a transaction of the caller's. An earlier table of this name may have left its notes.
    #[boxed]
    pub async fn create(&self, connection: &mut dyn Connection, definition: &str) -> anyhow::Result<()> {
        connection.run(definition).await?;
        match self.notes {
            Some(notes) => notes.forget(connection, self.table, None).await,
            None => Ok(()),
        }
    }
}
