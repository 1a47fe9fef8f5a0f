//! `seriatim import`: loads the files that the crate `sniffer` has understood into a table of the server's.
//!
//! 1. `table` names the table, and defines it if it is new. For an `existing` table, `fit` decides on each `type_change`.
//!    Each file becomes an `input`.
//! 2. A `job` looks at the `target` as the role sees it. Where that cannot tell what was loaded before, it asks the `notes`.
//! 3. `duplicates` compares the input with the stored rows of its `extent`, as the `options` say.
//! 4. `write` adds and replaces rows, a part at a time.
//! 5. `spreading` suggests a space column for a new table.
//!
//! All of that needs only a `connection`. `load` runs it for the command, and `upload` for the console. `database` copies another
//! server's database instead, and `points` the history of an InfluxDB or a Prometheus.

mod connection;
mod database;
mod duplicates;
mod existing;
mod extent;
mod fit;
mod input;
mod job;
mod load;
mod notes;
mod options;
mod points;
mod sorter;
mod spreading;
mod table;
mod target;
mod type_change;
pub mod upload;
mod write;

pub use connection::{Connection, RowReader, SqlError};

use crate::client::Login;
use anyhow::{Context, bail};
use connection::server_error;
use existing::Existing;
use fit::Fit;
use job::Destination;
use notes::Notes;
use options::LoadOptions;
use proto::boxed;
use sniffer::{InputFile, Plan, ReadOptions, has_table_ending};
use std::io::{IsTerminal, Write};
use std::num::NonZeroUsize;
use std::path::PathBuf;
use table::Table;
use tokio::task::{block_in_place, spawn_blocking};
use tokio_postgres::Client;

#[derive(clap::Args)]
pub struct Import {
    /// CSV and the like, JSON, Parquet, line protocol, workbooks and archives, or folders of them; `-` is standard input. Or a
    /// server: `postgres://user@host:port/database`, `influxdb://user@host:port/database` or `prometheus://host:port`, whose
    /// password may be the environment variable SERIATIM_SOURCE_PASSWORD
    #[arg(required = true, value_name = "FILE")]
    files: Vec<PathBuf>,

    /// Where the rows go: `name` or `schema.name`
    #[arg(long, short = 't', value_name = "NAME")]
    table: Option<String>,

    /// Makes the table; with a column of times it becomes a hypertable
    #[arg(long)]
    create: bool,

    /// Says what was understood and shows the first rows, and writes nothing
    #[arg(long)]
    dry_run: bool,

    /// How many rows --dry-run shows
    #[arg(long, default_value_t = 5, value_name = "COUNT")]
    rows: usize,

    #[command(flatten)]
    read: ReadOptions,

    #[command(flatten)]
    load: LoadOptions,

    /// Encrypts the connection to a source database, and takes only one with a certificate of the CA in this file
    #[arg(long, value_name = "FILE")]
    source_ca_file: Option<PathBuf>,

    /// Where --follow reaches a data node of a multi-node source [default: as its access node does, with the same login]
    #[arg(long, value_name = "NAME=URL")]
    source_data_node: Vec<String>,

    /// Copies a source database while its writers go on, and then keeps applying their changes
    #[arg(long)]
    follow: bool,

    /// Completes an import that follows, once the source's writers have stopped, and drops its replication slots
    #[arg(long, conflicts_with_all = ["follow", "dry_run"])]
    finish: bool,

    /// Gives up an import that follows, and drops its replication slots
    #[arg(long, conflicts_with_all = ["follow", "finish", "dry_run"])]
    abandon: bool,

    #[command(flatten)]
    points: points::PointOptions,

    /// That load at the same time [default: one for each core]
    #[arg(long, value_name = "COUNT")]
    connections: Option<NonZeroUsize>,

    #[command(flatten)]
    login: Login,
}

impl Import {
    /// Whether it copies the history of InfluxDB or Prometheus, which takes little memory for a long time.
    pub fn copies_points(&self) -> bool {
        points::is_meant(self).unwrap_or(false)
    }
}

/// # Errors
/// For a file that is not understood, and for rows that the server does not take.
#[boxed(?Send)]
pub async fn run(mut args: Import) -> anyhow::Result<()> {
    if points::is_meant(&args)? {
        return points::run(&args).await;
    }
    if let Some(address) = args.files.iter().filter_map(|file| file.to_str()).find(|text| database::is_address(text)) {
        return database::run(address, &args).await;
    }
    if args.follow || args.finish || args.abandon {
        bail!("--follow, --finish and --abandon take a database, as in postgres://user@host:port/database");
    }
    if args.dry_run {
        return dry_run(args).await;
    }
    let name = args.table.clone().context("--table NAME says where the rows go; --dry-run writes nothing")?;
    let (table, client) = (Table::named(&name)?, load::connect(&args.login).await?);
    let connection = &mut &client;
    let existing = Existing::find(connection, &table).await?;
    args.read = existing.read_options(&args.read);
    let is_new = args.read.existing.is_empty();
    if is_new && !args.create {
        bail!("there is no table \"{name}\"; --create makes it");
    }
    let mut plans = plans(&args).await?;
    let notes = Notes::open(connection, Some(&table)).await?;
    say(&notes.as_ref().map(Notes::remark).unwrap_or_default());
    let destination =
        Destination { table: &table, notes: notes.as_ref(), options: &args.load, temporary_bytes_max: usize::MAX };
    if is_new {
        let definition = block_in_place(|| table.definition(&mut plans, &args.read, &args.load))?;
        connection.run(write::BEGIN).await?;
        destination.create(connection, &definition).await?;
        connection.run("COMMIT").await?;
    } else {
        let fit = block_in_place(|| Fit::of(&table, &existing, &mut plans, &args.read))?;
        connection.run(write::BEGIN).await?;
        let changed = type_change::apply(connection, &table, &fit.changes).await?;
        connection.run("COMMIT").await?;
        say(&(changed + &fit.warnings));
    }
    let connections = args.connections.or_else(|| std::thread::available_parallelism().ok()).map_or(2, usize::from);
    let loaded = load::load_all(&client, plans, &destination, &args.login, connections).await;
    if loaded.is_err()
        && is_new
        && let Err(error) = drop_if_empty(&client, &table).await
    {
        say(&format!("the new table could not be removed: {}\n", server_error(&error)));
    }
    if loaded.is_ok() && is_new {
        spreading::suggest(connection, Some(&table)).await;
    }
    loaded
}

/// Needs no server. If it reaches one that has the table, it also says how the files fit that.
async fn dry_run(mut args: Import) -> anyhow::Result<()> {
    let (table, mut existing) = (args.table.as_deref().map(Table::named).transpose()?, Existing::default());
    if let Some(table) = &table {
        match load::connect(&args.login).await {
            Ok(client) => existing = Existing::find(&mut &client, table).await?,
            Err(error) => say(&format!("the table's types are not checked: {error:#}\n")),
        }
    }
    args.read = existing.read_options(&args.read);
    let mut plans = plans(&args).await?;
    if let Some(table) = table.filter(|_| !existing.columns.is_empty()) {
        match block_in_place(|| Fit::of(&table, &existing, &mut plans, &args.read)) {
            Ok(fit) => say(&fit.preview()),
            Err(error) => say(&format!("warning: the import would stop: {error:#}\n")),
        }
    }
    plans.iter().try_for_each(|plan| show(plan, args.rows).context(plan.source.label.clone()))
}

async fn plans(args: &Import) -> anyhow::Result<Vec<Plan>> {
    let mut plans = Vec::new();
    for path in files(&args.files)? {
        let (options, label) = (args.read.clone(), path.display().to_string());
        let damaged = format!("{label} cannot be read, and may be damaged");
        let read = move || -> anyhow::Result<Vec<Plan>> {
            let sources = InputFile::all_in(&path, &label, &options)?;
            sources
                .into_iter()
                .map(|source| Plan::of(source, &options).inspect(|plan| say(&plan.described())))
                .collect()
        };
        plans.extend(spawn_blocking(read).await.context(damaged)??);
    }
    Ok(plans)
}

/// A table with rows stays, so that the same command can continue.
async fn drop_if_empty(client: &Client, table: &Table) -> Result<(), tokio_postgres::Error> {
    let table = table.sql();
    client.batch_execute(&format!("ROLLBACK; BEGIN; SET LOCAL lock_timeout = '10s'; LOCK TABLE {table}")).await?;
    if client.query(&format!("SELECT 1 FROM {table} LIMIT 1"), &[]).await?.is_empty() {
        client.batch_execute(&format!("DROP TABLE {table}")).await?;
    }
    client.batch_execute("COMMIT").await
}

/// Files as they were given, and those of folders by name.
fn files(given: &[PathBuf]) -> anyhow::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for path in given {
        if !path.is_dir() {
            files.push(path.clone());
            continue;
        }
        let entries = std::fs::read_dir(path).with_context(|| format!("cannot read {}", path.display()))?;
        let mut tables = entries.map(|entry| Ok(entry?.path())).collect::<std::io::Result<Vec<_>>>()?;
        // macOS and Excel leave such files beside the real ones.
        let is_hidden =
            |path: &PathBuf| path.file_name().is_some_and(|name| name.to_string_lossy().starts_with(['.', '~']));
        tables.retain(|path| !is_hidden(path));
        tables.sort();
        let others = tables.extract_if(.., |path| !has_table_ending(path));
        let others = others.map(|path| path.display().to_string()).collect::<Vec<_>>();
        if !others.is_empty() {
            say(&format!("left out, unless you name them: {}\n", sniffer::listed(&others)));
        }
        if tables.is_empty() {
            bail!("there are no tables in {}", path.display());
        }
        files.extend(tables);
    }
    Ok(files)
}

fn show(plan: &Plan, count: usize) -> anyhow::Result<()> {
    let mut lines = vec![plan.columns.iter().map(|column| column.name.clone()).collect::<Vec<_>>().join(" | ")];
    for row in plan.first_rows(count)? {
        lines.push(
            row.into_iter()
                .map(|value| value.unwrap_or_default().escape_debug().to_string())
                .collect::<Vec<_>>()
                .join(" | "),
        );
    }
    say(&(lines.join("\n") + "\n"));
    Ok(())
}

/// Names are the source's text, and mean nothing to a terminal.
fn printable(text: &str) -> String {
    text.chars().map(|c| if c.is_control() { c.escape_default().to_string() } else { c.to_string() }).collect()
}

/// A reader that has gone, as `head` does, is no error.
fn say(text: &str) {
    let mut out = std::io::stdout().lock();
    if out.is_terminal() {
        // The cursor may stand at the start of a line that shows progress.
        let _ = out.write_all(b"\x1b[K");
    }
    let _ = out.write_all(text.as_bytes()).and_then(|()| out.flush());
}
