//! A file that was sent to the console. It is read in a process of its own, which the server starts with limits and which never
//! connects to anything. The two share a folder: `REQUEST` and `FILE` go in, and `PREPARED` and the rows come out. The server
//! then loads those rows in one transaction.

use super::connection::{Connection, SqlError, texts};
use super::existing::Existing;
use super::fit::Fit;
use super::input::{BATCH_BYTES, Input, Outline, Row, part_of, read_ahead};
use super::job::{Destination, Job};
use super::notes::{Notes, WHOLE};
use super::options::LoadOptions;
use super::table::Table;
use super::type_change;
use super::write::{BEGIN, Written};
use anyhow::{Context, anyhow, bail, ensure};
use clap::Parser;
use futures::TryStreamExt;
use proto::{SqlState, boxed};
use serde::{Deserialize, Serialize};
use sniffer::{InputFile, Plan, ReadOptions};
use std::fs::File;
use std::io::{BufRead, BufReader, BufWriter, Write};
use std::path::{Path, PathBuf};

pub const FILE: &str = "file";
const REQUEST: &str = "request.json";
const PREPARED: &str = "prepared.json";
/// Of all that an archive holds, of all rows as text, and of their hashes.
pub const BYTES_MAX: u64 = 512 << 20;
/// Of what the server holds in memory: the report, or one row.
const PREPARED_BYTES_MAX: usize = 16 << 20;
const PREVIEW_ROWS: usize = 20;
const PREVIEW_CHARS_MAX: usize = 200;

#[derive(Serialize, Deserialize)]
pub struct Request {
    pub name: String,
    pub table: String,
    /// As the user has typed them.
    pub flags: String,
    /// The result of [`existing_columns`].
    pub existing: Existing,
    pub is_preview: bool,
}

#[derive(Serialize, Deserialize)]
pub struct Prepared {
    pub report: String,
    /// Names and types.
    pub columns: Vec<(String, String)>,
    pub rows: Vec<Vec<Option<String>>>,
    /// Of the table, if it is new.
    definition: Option<String>,
    fit: Fit,
    options: LoadOptions,
    /// The tables of the file. The rows of each are lines of JSON, in a file that is named after its place here.
    inputs: Vec<Outline>,
}

#[derive(Parser)]
#[command(name = "import", no_binary_name = true, disable_help_flag = true)]
struct Flags {
    #[command(flatten)]
    read: ReadOptions,

    #[command(flatten)]
    load: LoadOptions,
}

impl Request {
    pub fn write(&self, dir: &Path) -> anyhow::Result<()> {
        Ok(std::fs::write(dir.join(REQUEST), serde_json::to_vec(self)?)?)
    }
}

/// The names and types of the table's columns, if it exists.
#[boxed]
pub async fn existing_columns(connection: &mut dyn Connection, table: &str) -> anyhow::Result<Existing> {
    let table = Table::named(table)?;
    Existing::find(connection, &table).await
}

impl Prepared {
    /// Loads the rows and completes the report. A preview only compares them. Returns how many rows were added, and how many
    /// were replaced.
    ///
    /// # Errors
    /// Those of the command. The session is left in its transaction then.
    #[boxed]
    pub async fn load(
        &mut self,
        connection: &mut dyn Connection,
        dir: &Path,
        request: &Request,
    ) -> anyhow::Result<(u64, u64)> {
        let (table, is_preview) = (Table::named(&request.table)?, request.is_preview);
        let notes = match is_preview {
            true => Notes::find(connection, Some(&table)).await?,
            false => Notes::open(connection, Some(&table)).await?,
        };
        self.report.extend(notes.as_ref().map(Notes::remark));
        let (notes, temporary_bytes_max) = (notes.as_ref(), BYTES_MAX as usize);
        let destination = Destination { table: &table, notes, options: &self.options, temporary_bytes_max };
        connection.run(BEGIN).await?;
        // It does not wait, because all other uploads would wait too.
        if let Some(key) = destination.lock_key().filter(|_| !is_preview)
            && texts::<1>(connection, &format!("SELECT pg_catalog.pg_try_advisory_xact_lock({key})::text")).await?
                != [["true"]]
        {
            bail!(SqlError::new(SqlState::LOCK_NOT_AVAILABLE, "another import into this table is running"));
        }
        if let Some(definition) = self.definition.as_ref().filter(|_| !is_preview) {
            destination.create(connection, definition).await?;
        }
        if is_preview {
            self.report += &self.fit.preview();
        } else {
            let changed = type_change::apply(connection, &table, &self.fit.changes).await?;
            self.report += &(changed + &self.fit.warnings);
        }
        let mut total = Written::default();
        for (place, outline) in std::mem::take(&mut self.inputs).into_iter().enumerate() {
            let label = outline.label.clone();
            match destination
                .plan(connection, spooled(outline, dir.join(place.to_string())))
                .await
                .context(label.clone())?
            {
                job if is_preview => self.report += &job.remarks,
                Job { writer, mut parts, remarks, .. } => {
                    let mut written = Written::default();
                    while let Some(part) = parts.try_next().await? {
                        written += writer.write(connection, part).await.context(label.clone())?;
                    }
                    destination.note(connection, &writer, WHOLE, written.added, false).await?;
                    self.report += &format!("{remarks}{label}: {written}\n");
                    total += written;
                }
            }
        }
        connection.run(if is_preview { "ROLLBACK" } else { "COMMIT" }).await?;
        Ok((total.added, total.replaced))
    }
}

/// To save the server's memory, each of the command's parts comes in pieces.
fn spooled(outline: Outline, path: PathBuf) -> Input {
    let parts = move || {
        let path = path.clone();
        read_ahead(move |send| {
            let (mut rows, mut bytes) = (Vec::new(), 0);
            for line in BufReader::new(File::open(path)?).lines() {
                let (number, line, values) = serde_json::from_str(&line?)?;
                let row = Row { number, line, values };
                bytes += row.bytes();
                let is_last = bytes >= BATCH_BYTES || part_of(row.number) != part_of(row.number + 1);
                rows.push(row);
                if is_last {
                    bytes = 0;
                    ensure!(send(std::mem::take(&mut rows)), "the upload has ended");
                }
            }
            send(rows);
            Ok(())
        })
    };
    Input { outline, parts: Box::new(parts) }
}

/// What `run` has left. The inner error says what is wrong with the file or the flags.
pub fn outcome(dir: &Path) -> anyhow::Result<Result<Prepared, String>> {
    Ok(serde_json::from_slice(&std::fs::read(dir.join(PREPARED))?)?)
}

/// The work of the reading process.
pub fn run(dir: &Path) -> anyhow::Result<()> {
    let request = serde_json::from_slice(&std::fs::read(dir.join(REQUEST))?)?;
    let bytes = serde_json::to_vec(&prepare(dir, &request).map_err(|error| format!("{error:#}")))?;
    ensure!(bytes.len() <= PREPARED_BYTES_MAX, "the report is too long");
    Ok(std::fs::write(dir.join(PREPARED), bytes)?)
}

fn prepare(dir: &Path, request: &Request) -> anyhow::Result<Prepared> {
    let flags = Flags::try_parse_from(words(&request.flags)?);
    let flags = flags.map_err(|error| {
        anyhow!("{}", error.to_string().split("\n\n").next().unwrap_or_default().trim_start_matches("error: "))
    })?;
    let options = ReadOptions { unpacked_bytes_max: Some(BYTES_MAX), ..request.existing.read_options(&flags.read) };
    let (table, sources) =
        (Table::named(&request.table)?, InputFile::all_in(&dir.join(FILE), &request.name, &options)?);
    let mut plans = sources.into_iter().map(|source| Plan::of(source, &options)).collect::<anyhow::Result<Vec<_>>>()?;
    let (report, mut definition, mut fit) = (plans.iter().map(Plan::described).collect(), None, Fit::default());
    match options.existing.is_empty() {
        true => definition = Some(table.definition(&mut plans, &options, &flags.load)?),
        false => fit = Fit::of(&table, &request.existing, &mut plans, &options)?,
    }
    // A preview can compare rows only with a table that has their types already.
    let needs_rows = !request.is_preview || definition.is_none() && fit.changes.is_empty();
    let (mut inputs, mut bytes) = (Vec::new(), 0);
    for (place, plan) in plans.iter().enumerate().filter(|_| needs_rows) {
        let mut file = BufWriter::new(File::create(dir.join(place.to_string()))?);
        for record in plan.rows()? {
            let Row { number, line, values } = Row::of(plan, &record?).with_context(|| plan.source.label.clone())?;
            let text = serde_json::to_string(&(number, line, values))? + "\n";
            bytes += text.len() as u64;
            ensure!(
                text.len() <= PREPARED_BYTES_MAX,
                "{} {line} is too long; load it with seriatim import",
                plan.line()
            );
            ensure!(
                bytes <= BYTES_MAX,
                "its rows take more than {} MiB; load it with seriatim import",
                BYTES_MAX >> 20
            );
            file.write_all(text.as_bytes())?;
        }
        file.flush()?;
        inputs.push(Outline::of(plan));
    }
    let first = plans.first().context("there are no tables in it")?;
    let mut rows = first.first_rows(PREVIEW_ROWS)?;
    for value in rows.iter_mut().flatten().flatten().filter(|value| value.chars().count() > PREVIEW_CHARS_MAX) {
        *value = value.chars().take(PREVIEW_CHARS_MAX).chain(['…']).collect();
    }
    let columns = first.columns.iter().map(|column| (column.name.clone(), column.sql_type.clone())).collect();
    Ok(Prepared { report, columns, rows, definition, fit, options: flags.load, inputs })
}

/// Splits at spaces outside of quotes.
fn words(text: &str) -> anyhow::Result<Vec<String>> {
    let (mut words, mut quote) = (vec![String::new()], None);
    for c in text.chars() {
        match quote {
            Some(open) if c == open => quote = None,
            None if c == '"' || c == '\'' => quote = Some(c),
            None if c.is_whitespace() => words.push(String::new()),
            _ => words.last_mut().expect("there is one").push(c),
        }
    }
    ensure!(quote.is_none(), "a quote in the flags is not closed");
    words.retain(|word| !word.is_empty());
    Ok(words)
}
