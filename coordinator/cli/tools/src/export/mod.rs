//! `seriatim export`: the rows of a table or a query, as of one snapshot, in a file.
//!
//! The server's COPY encodes CSV and Parquet. The other formats are made here from the texts of a result, a row at a time: `text`
//! has JSON and the CSV for spreadsheets, and `workbook` has xlsx. `target` compresses and stores the bytes.

mod target;
mod text;
mod workbook;

use crate::client::Login;
use crate::client::connection::{Column, Connection, Event, Row};
use crate::client::interrupts::Interrupts;
use crate::shell::only_statement;
use crate::terminal::tell;
use anyhow::{Context, bail, ensure};
use clap::ValueEnum;
use indicatif::{HumanBytes, ProgressBar, ProgressStyle};
use proto::boxed;
use std::io::{IsTerminal, Write};
use std::path::PathBuf;
use std::time::Duration;
use syntax::literal;
use target::{Compression, Target};

/// Comes before a query whose texts are converted, whatever the role's settings are. The transaction ends after the file is
/// complete, so that a `DELETE … RETURNING` whose rows do not fit the format deletes nothing.
const BEGIN: &str = "BEGIN; SET LOCAL DateStyle = ISO; SET LOCAL extra_float_digits = 1; SET LOCAL idle_in_transaction_session_timeout = 0";

#[derive(clap::Args)]
pub struct Export {
    /// The file to write, or - for standard output. CSV and JSON are compressed if it ends with .gz or .zst
    #[arg(value_name = "FILE")]
    file: PathBuf,

    /// The table or view: `name` or `schema.name`
    #[arg(long, short = 't', value_name = "NAME", required_unless_present = "query", conflicts_with = "query")]
    table: Option<String>,

    /// The query whose rows are written
    #[arg(long, short = 'q', value_name = "SQL")]
    query: Option<String>,

    /// The format of the file [default: by its extension]
    #[arg(long, value_name = "FORMAT")]
    format: Option<Format>,

    /// In CSV, puts an apostrophe before each text that a spreadsheet would take for a formula, a number or a date
    #[arg(long)]
    spreadsheet: bool,

    #[command(flatten)]
    login: Login,
}

#[derive(Clone, Copy, PartialEq, ValueEnum)]
enum Format {
    Csv,
    Parquet,
    #[value(alias = "ndjson")]
    Jsonl,
    Json,
    Xlsx,
}

/// Converts the rows of a result.
trait Encoder {
    fn row(&mut self, row: Row, out: &mut Target) -> anyhow::Result<()>;

    fn finish(&mut self, _out: &mut Target) -> anyhow::Result<()> {
        Ok(())
    }

    /// What the user should know about the values in the file.
    fn notes(&self) -> Vec<String> {
        Vec::new()
    }
}

/// # Errors
/// Of the login, the query or the file. A file of that name is then as it was, unless only the commit has failed.
#[boxed(?Send)]
pub async fn run(args: Export) -> anyhow::Result<()> {
    let (format, compression) = args.format()?;
    ensure!(!args.spreadsheet || matches!(format, Format::Csv | Format::Xlsx), "--spreadsheet applies to CSV");
    ensure!(!args.is_stdout() || !std::io::stdout().is_terminal(), "name a file, or redirect the output");
    let mut connection = args.login.open("seriatim export").await?;
    let (query, rows_expected) = match &args.table {
        Some(table) => whole_table(&mut connection, table).await?,
        None => (args.query.as_deref().and_then(only_statement).context("--query takes one statement")?, None),
    };
    let (sql, is_converted) = match format {
        Format::Csv if !args.spreadsheet => (format!("COPY ({query}\n) TO STDOUT (FORMAT csv, HEADER)"), false),
        Format::Parquet => (format!("COPY ({query}\n) TO STDOUT (FORMAT parquet)"), false),
        _ => (query, true),
    };
    if is_converted {
        connection.rows(BEGIN).await?;
    }

    let interrupts = Interrupts::listen(false)?;
    interrupts.begin(&connection.backend);
    let mut out = if args.is_stdout() { Target::stdout() } else { Target::file(&args.file, compression)? };
    // In all other formats, each message is a row.
    let rows_expected = rows_expected.filter(|rows| *rows > 0 && format != Format::Parquet);
    let bar = progress_bar(rows_expected)?;
    let advance = |bytes: usize| bar.inc(if rows_expected.is_some() { 1 } else { bytes as u64 });
    let (mut encoder, mut rows, mut has_formula) = (None::<Box<dyn Encoder>>, 0, false);
    connection.query(&sql).await?;
    while !connection.is_ready {
        match connection.next().await? {
            Event::CopyIn { .. } | Event::CopyOut { .. } if is_converted => break,
            Event::CopyData(data) => {
                has_formula = has_formula || (format == Format::Csv && !args.is_stdout() && text::has_formula(&data));
                advance(data.len());
                match format {
                    Format::Csv => text::write_csv(&data, &mut out)?,
                    _ => out.write_all(&data)?,
                }
            }
            Event::Done(tag) if !is_converted => rows = tag.trim_start_matches("COPY ").parse::<u64>()?,
            Event::Columns(columns) => encoder = Some(new_encoder(format, columns, &mut out)?),
            Event::Row(row) => {
                advance(row.iter().flatten().map(String::len).sum());
                encoder.as_mut().context("the server sent a row without columns")?.row(row, &mut out)?;
                rows += 1;
            }
            Event::Notice(text) => bar.suspend(|| tell(&text)),
            Event::Error(error) => return Err(error.placed(&sql).into()),
            _ => {}
        }
    }
    if is_converted {
        encoder.as_mut().context("--query takes a statement that returns rows")?.finish(&mut out)?;
        ensure!(!interrupts.was_pressed(), "the export was cancelled");
    }
    bar.finish_and_clear();
    out.finish()?;
    if is_converted {
        connection.rows("COMMIT").await.context("the rows are written, but the query's transaction did not commit")?;
    }

    args.report(rows);
    encoder.iter().flat_map(|encoder| encoder.notes()).for_each(|note| tell(&note));
    if has_formula {
        tell(
            "A spreadsheet would run some of its values as formulas. For a spreadsheet, export to .xlsx or add --spreadsheet.",
        );
    }
    Ok(())
}

impl Export {
    fn is_stdout(&self) -> bool {
        self.file.as_os_str() == "-"
    }

    fn format(&self) -> anyhow::Result<(Format, Option<Compression>)> {
        let compression = Compression::of(&self.file);
        let name = if compression.is_some() { self.file.with_extension("") } else { self.file.clone() };
        let by_name = name.extension().and_then(|extension| Format::from_str(extension.to_str()?, true).ok());
        Ok(match self.format.or(by_name).or(self.is_stdout().then_some(Format::Csv)) {
            Some(format @ (Format::Parquet | Format::Xlsx)) => {
                ensure!(
                    compression.is_none() || self.format.is_some(),
                    "that format is compressed already; write {}",
                    name.display()
                );
                (format, None)
            }
            Some(format) => (format, compression),
            None => bail!(
                "the file's name does not end with .csv, .csv.gz, .jsonl, .json, .xlsx or .parquet; choose a format with --format"
            ),
        })
    }

    fn report(&self, rows: u64) {
        if !self.is_stdout() {
            let file = self.file.metadata().ok().filter(|file| file.is_file());
            let size = file.map(|file| format!(" ({})", HumanBytes(file.len()))).unwrap_or_default();
            tell(&format!("Wrote {rows} {} to {}{size}.", if rows == 1 { "row" } else { "rows" }, self.file.display()));
        }
    }
}

fn new_encoder(format: Format, columns: Vec<Column>, out: &mut Target) -> anyhow::Result<Box<dyn Encoder>> {
    Ok(match format {
        Format::Csv => Box::new(text::SpreadsheetCsv::new(columns, out)?),
        Format::Json | Format::Jsonl => Box::new(text::Json::new(columns, format == Format::Json)?),
        Format::Xlsx => Box::new(workbook::Sheet::new(columns)?),
        Format::Parquet => bail!("the server sent rows instead of a Parquet file"),
    })
}

/// Its query, and about how many rows it has.
async fn whole_table(connection: &mut Connection, table: &str) -> anyhow::Result<(String, Option<u64>)> {
    let table = format!("{}::regclass", literal(table));
    let name = connection.look_up(&format!("SELECT {table}::text")).await?.concat().pop().flatten().unwrap_or_default();
    let count =
        connection.look_up(&format!("SELECT pg_catalog.approximate_row_count({table})")).await.unwrap_or_default();
    Ok((format!("SELECT * FROM {name}"), count.concat().pop().flatten().and_then(|count| count.parse().ok())))
}

/// It counts rows if their number is known, and otherwise bytes. It is drawn only on a terminal.
fn progress_bar(rows_expected: Option<u64>) -> anyhow::Result<ProgressBar> {
    let (bar, template) = match rows_expected {
        Some(rows) => (ProgressBar::new(rows), "{wide_bar} {human_pos} of about {human_len} rows, {eta} left"),
        None => (ProgressBar::new_spinner(), "{spinner} {bytes} in {elapsed}, {bytes_per_sec}"),
    };
    bar.set_style(ProgressStyle::with_template(template)?);
    bar.enable_steady_tick(Duration::from_millis(100));
    Ok(bar)
}
