//! A file that was sent to the console. It is read in a process of its own, which the server starts with limits and which never
//! connects to anything. The two share a folder: `REQUEST` and `FILE` go in, and `PREPARED` and the rows come out.

use super::load::write_row;
use super::notes::{Notes, WHOLE};
use super::table::{Table, check_columns, existing_columns};
use anyhow::{Context, anyhow, ensure};
use clap::Parser;
use serde::{Deserialize, Serialize};
use sniffer::{InputFile, Plan, ReadOptions};
use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::Path;
use syntax::literal;

pub const FILE: &str = "file";
const REQUEST: &str = "request.json";
const PREPARED: &str = "prepared.json";
/// Of all that an archive holds, and of all rows as text.
pub const BYTES_MAX: u64 = 512 << 20;
const PREPARED_BYTES_MAX: usize = 16 << 20;
const PREVIEW_ROWS: usize = 20;
const PREVIEW_CHARS_MAX: usize = 200;

#[derive(Serialize, Deserialize)]
pub struct Request {
    pub name: String,
    pub table: String,
    /// As the user has typed them.
    pub flags: String,
    /// The result of `Table::columns_query`.
    pub existing: Vec<String>,
    /// The result of `notes_query`.
    pub notes: Vec<String>,
    pub is_preview: bool,
}

#[derive(Serialize, Deserialize)]
pub struct Prepared {
    pub report: String,
    /// Names and types.
    pub columns: Vec<(String, String)>,
    pub rows: Vec<Vec<Option<String>>>,
    /// The statements that come first.
    pub setup: String,
    /// For each table of the file: a statement that gives a row unless it was loaded before, and its COPY. The rows are in a
    /// file that is named after its place here.
    pub loads: Vec<(String, String)>,
}

#[derive(Parser)]
#[command(name = "import", no_binary_name = true, disable_help_flag = true)]
struct Flags {
    #[command(flatten)]
    read: ReadOptions,

    #[arg(long)]
    again: bool,
}

impl Request {
    pub fn write(&self, dir: &Path) -> anyhow::Result<()> {
        Ok(std::fs::write(dir.join(REQUEST), serde_json::to_vec(self)?)?)
    }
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
    let options = ReadOptions {
        existing: existing_columns(&request.existing),
        unpacked_bytes_max: Some(BYTES_MAX),
        ..flags.read
    };
    let (table, sources) =
        (Table::named(&request.table)?, InputFile::all_in(&dir.join(FILE), &request.name, &options)?);
    let mut plans = sources.into_iter().map(|source| Plan::of(source, &options)).collect::<anyhow::Result<Vec<_>>>()?;
    let notes = Notes::chosen(&request.notes)?;
    let report = plans.iter().map(Plan::described).chain([notes.remark()]).collect();
    let mut setup = Vec::from_iter(notes.definition());
    match options.existing.is_empty() {
        true => setup.push(table.definition(&mut plans, &options, &notes)?),
        false => plans.iter().try_for_each(|plan| check_columns(plan, &options.existing))?,
    }
    let (mut loads, mut bytes) = (Vec::new(), 0);
    for (place, plan) in plans.iter().enumerate().filter(|_| !request.is_preview) {
        let (mut file, mut line) = (BufWriter::new(File::create(dir.join(place.to_string()))?), String::new());
        for row in plan.rows()? {
            line.clear();
            write_row(plan, &row?, &mut line)?;
            bytes += line.len() as u64;
            ensure!(
                bytes <= BYTES_MAX,
                "its rows take more than {} MiB; load it with seriatim import",
                BYTES_MAX >> 20
            );
            file.write_all(line.as_bytes())?;
        }
        file.flush()?;
        let (contents, target) = (literal(&plan.source.contents.digest), literal(&table.sql()));
        let noted = format!("FROM {} WHERE contents = {contents} AND target = {target}", notes.name);
        if flags.again {
            setup.push(format!("DELETE {noted}"));
        } else if !options.existing.is_empty() {
            setup.push(notes.guard(&plan.source.contents.digest, &table));
        }
        let claim = format!(
            "INSERT INTO {} (contents, target, part, rows) SELECT {contents}, {target}, {WHOLE}, {} \
             WHERE NOT EXISTS (SELECT 1 {noted}) RETURNING part",
            notes.name, plan.rows
        );
        loads.push((claim, table.copy_statement(plan)));
    }
    let first = plans.first().context("there are no tables in it")?;
    let mut rows = first.first_rows(PREVIEW_ROWS)?;
    for value in rows.iter_mut().flatten().flatten().filter(|value| value.chars().count() > PREVIEW_CHARS_MAX) {
        *value = value.chars().take(PREVIEW_CHARS_MAX).chain(['…']).collect();
    }
    let columns = first.columns.iter().map(|column| (column.name.clone(), column.sql_type.clone())).collect();
    Ok(Prepared { report, columns, rows, setup: setup.join("; "), loads })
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
