//! `seriatim export`: the rows of a table or a query, as of one snapshot, in a CSV or Parquet file. The server's COPY encodes them.

use crate::client::Login;
use crate::client::connection::{Connection, Event};
use crate::client::interrupts::Interrupts;
use crate::output_file::OutputFile;
use crate::shell::only_statement;
use crate::terminal::tell;
use anyhow::{Context, bail, ensure};
use indicatif::{HumanBytes, ProgressBar, ProgressStyle};
use std::io::{BufWriter, IsTerminal, Write};
use std::path::PathBuf;
use std::time::Duration;
use syntax::literal;

#[derive(clap::Args)]
pub struct Export {
    /// The file to write, or - for standard output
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

    #[command(flatten)]
    login: Login,
}

#[derive(Clone, Copy, PartialEq, clap::ValueEnum)]
enum Format {
    Csv,
    Parquet,
}

/// # Errors
/// Of the login, the query or the file. A file of that name is then as it was.
pub async fn run(args: Export) -> anyhow::Result<()> {
    let is_stdout = args.file.as_os_str() == "-";
    let format = match (args.format, args.file.extension().unwrap_or_default().to_ascii_lowercase().to_str()) {
        (Some(format), _) => format,
        (None, Some("parquet")) => Format::Parquet,
        (None, extension) if is_stdout || extension == Some("csv") => Format::Csv,
        _ => bail!("the file's name ends with neither .csv nor .parquet; choose a format with --format"),
    };
    ensure!(!is_stdout || !std::io::stdout().is_terminal(), "name a file, or redirect the output");
    let mut connection = args.login.open("seriatim export").await?;
    let (query, rows_expected) = match &args.table {
        Some(table) => whole_table(&mut connection, table).await?,
        None => (args.query.as_deref().and_then(only_statement).context("--query takes one statement")?, None),
    };
    let options = if format == Format::Csv { "FORMAT csv, HEADER" } else { "FORMAT parquet" };
    let sql = format!("COPY ({query}\n) TO STDOUT ({options})");

    let interrupts = Interrupts::listen(false)?;
    interrupts.begin(&connection.backend);
    let mut file = (!is_stdout).then(|| OutputFile::create(&args.file)).transpose()?;
    // Only in CSV is each message a row.
    let rows_expected = rows_expected.filter(|rows| *rows > 0 && format == Format::Csv);
    let (mut out, bar) = (BufWriter::new(std::io::stdout()), progress_bar(rows_expected)?);
    let (mut bytes, mut tag) = (0, String::new());
    connection.query(&sql).await?;
    while !connection.is_ready {
        match connection.next().await? {
            Event::CopyData(data) => {
                match &mut file {
                    Some(file) => file.write(&data)?,
                    None => out.write_all(&data)?,
                }
                bytes += data.len() as u64;
                bar.inc(if rows_expected.is_some() { 1 } else { data.len() as u64 });
            }
            Event::Done(done) => tag = done,
            Event::Notice(text) => bar.suspend(|| tell(&text)),
            Event::Error(error) => return Err(error.placed(&sql).into()),
            _ => {}
        }
    }
    bar.finish_and_clear();
    out.flush()?;
    if let Some(file) = file {
        file.finish()?;
        let rows = tag.trim_start_matches("COPY ");
        let noun = if rows == "1" { "row" } else { "rows" };
        tell(&format!("Wrote {rows} {noun} to {} ({}).", args.file.display(), HumanBytes(bytes)));
    }
    Ok(())
}

/// Its query, and about how many rows it has.
async fn whole_table(connection: &mut Connection, table: &str) -> anyhow::Result<(String, Option<u64>)> {
    let table = format!("{}::regclass", literal(table));
    let name = connection.rows(&format!("SELECT {table}::text")).await?.concat().pop().flatten().unwrap_or_default();
    let count = connection.rows(&format!("SELECT pg_catalog.approximate_row_count({table})")).await.unwrap_or_default();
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
