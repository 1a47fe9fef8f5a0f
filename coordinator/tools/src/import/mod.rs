//! `seriatim import`: loads the files that the crate `sniffer` has understood into a table of the server's.
//!
//! `table` defines the target, `load` fills it and `notes` records that; `upload` prepares all three for the console. `database`
//! copies another server's.

mod database;
mod load;
mod notes;
mod table;
pub mod upload;

pub use notes::notes_query;
pub use table::Table;

use crate::client::Login;
use anyhow::{Context, bail};
use load::server_error;
use notes::Notes;
use sniffer::{InputFile, Plan, ReadOptions, has_table_ending};
use std::io::Write;
use std::num::NonZeroUsize;
use std::path::PathBuf;
use tokio::task::{block_in_place, spawn_blocking};
use tokio_postgres::Client;

#[derive(clap::Args)]
pub struct Import {
    /// CSV and the like, JSON, Parquet, workbooks and archives, or folders of them. Or a database of a TimescaleDB or a PostgreSQL:
    /// `postgres://user@host:port/database`, whose password may be the environment variable SERIATIM_SOURCE_PASSWORD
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

    /// Loads a file although it was loaded before
    #[arg(long)]
    again: bool,

    /// Encrypts the connection to a source database, and takes only one with a certificate of the CA in this file
    #[arg(long, value_name = "FILE")]
    source_ca_file: Option<PathBuf>,

    /// That load at the same time [default: one for each core]
    #[arg(long, value_name = "COUNT")]
    connections: Option<NonZeroUsize>,

    #[command(flatten)]
    login: Login,
}

/// # Errors
/// For a file that is not understood, and for rows that the server does not take.
pub async fn run(mut args: Import) -> anyhow::Result<()> {
    if let Some(address) = args.files.iter().filter_map(|file| file.to_str()).find(|text| database::is_address(text)) {
        return database::run(address, &args).await;
    }
    if args.dry_run {
        return plans(&args)
            .await?
            .iter()
            .try_for_each(|plan| show(plan, args.rows).context(plan.source.label.clone()));
    }
    let name = args.table.clone().context("--table NAME says where the rows go; --dry-run writes nothing")?;
    let (table, client) = (Table::named(&name)?, load::connect(&args.login).await?);
    let listed = client.query(&table.columns_query(), &[]).await.map_err(|error| server_error(&error))?;
    args.read.existing = table::existing_columns(&listed.iter().map(|row| row.get(0)).collect::<Vec<String>>());
    let is_new = args.read.existing.is_empty();
    if is_new && !args.create {
        bail!("there is no table \"{name}\"; --create makes it");
    }
    let mut plans = plans(&args).await?;
    let notes = Notes::open(&client, Some(&table)).await?;
    say(&notes.remark());
    if is_new {
        let definition = block_in_place(|| table.definition(&mut plans, &args.read, &notes))?;
        client.batch_execute(&definition).await.map_err(|error| server_error(&error))?;
    } else {
        plans.iter().try_for_each(|plan| table::check_columns(plan, &args.read.existing))?;
        for plan in plans.iter().filter(|_| !args.again) {
            let checked = client.batch_execute(&notes.guard(&plan.source.contents.digest, &table)).await;
            checked.map_err(|error| server_error(&error)).with_context(|| plan.source.label.clone())?;
        }
    }
    let loaded = load_all(plans, &table, &notes, &args).await;
    if loaded.is_err()
        && is_new
        && let Err(error) = drop_if_empty(&client, &table).await
    {
        say(&format!("the new table could not be removed: {}\n", server_error(&error)));
    }
    loaded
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

async fn load_all(plans: Vec<Plan>, table: &Table, notes: &Notes, args: &Import) -> anyhow::Result<()> {
    let connections = args.connections.or_else(|| std::thread::available_parallelism().ok()).map_or(2, usize::from);
    for plan in plans {
        let (name, rows) = (plan.source.label.clone(), plan.rows);
        match load::load(plan, table, notes, &args.login, connections, args.again).await? {
            0 if rows > 0 => say(&format!("{name}: was loaded before; --again loads it once more\n")),
            loaded => say(&format!("{name}: {loaded} rows loaded\n")),
        }
    }
    Ok(())
}

/// A table with rows stays, so that the same command can continue.
async fn drop_if_empty(client: &Client, table: &Table) -> Result<(), tokio_postgres::Error> {
    let table = table.sql();
    client.batch_execute(&format!("BEGIN; SET LOCAL lock_timeout = '10s'; LOCK TABLE {table}")).await?;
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
        tables.retain(|path| has_table_ending(path) && !is_hidden(path));
        if tables.is_empty() {
            bail!("there are no tables in {}", path.display());
        }
        tables.sort();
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

/// A reader that has gone, as `head` does, is no error.
fn say(text: &str) {
    let mut out = std::io::stdout().lock();
    let _ = out.write_all(text.as_bytes()).and_then(|()| out.flush());
}
