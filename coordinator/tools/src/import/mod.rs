//! `seriatim import`: tables of text as people save them, JSON and Parquet, into a table of the server's.
//!
//! `encoding` files as text · `record` rows and their fields · `layout` where a table of text lies · `objects` JSON · `parquet` ·
//! `number`, `moment`, `column` what values are · `plan` all of that for a file, read once · `load` the rows on their way ·
//! `database` all of another server's database.

mod column;
mod database;
mod encoding;
mod layout;
mod load;
mod moment;
mod number;
mod objects;
mod parquet;
mod plan;
mod record;

pub use moment::Order;
pub use number::Decimal;

use crate::client::Import;
use anyhow::{Context, bail};
use column::Hints;
use plan::{Plan, Wishes};
use std::io::Write;
use std::path::{Path, PathBuf};

/// Of files in a folder.
const ENDINGS: [&str; 12] =
    ["csv", "tsv", "tab", "txt", "psv", "json", "jsonl", "ndjson", "parquet", "pq", "gz", "zst"];

/// # Errors
/// For a file that is not understood, and for rows that the server does not take.
pub async fn run(args: Import) -> anyhow::Result<()> {
    if let Some(address) = args.files.iter().filter_map(|file| file.to_str()).find(|text| database::is_address(text)) {
        return database::run(address, &args).await;
    }
    let hints = Hints { order: args.date_order, decimal: args.decimal };
    let separator = args.separator.as_deref().map(separator).transpose()?;
    let wishes = Wishes { separator, hints, texts: args.text, skipped: args.skip };
    let paths = files(&args.files)?;
    let mut plans = Vec::with_capacity(paths.len());
    for path in paths {
        let wishes = wishes.clone();
        let plan = tokio::task::spawn_blocking(move || Plan::of(&path, &wishes)).await??;
        say(&plan.described());
        plans.push(plan);
    }
    if args.dry_run {
        return plans.iter().try_for_each(|plan| shown(plan, args.rows));
    }
    let Some(table) = &args.table else { bail!("--table NAME says where the rows go; --dry-run writes nothing") };
    let client = load::connect(&args.login, &args.time_zone).await?;
    let target = load::target(&client, table, &plans, args.create).await?;
    plans.iter_mut().try_for_each(|plan| load::matched(plan, &target))?;
    let connections =
        args.connections.map_or_else(|| std::thread::available_parallelism().map_or(2, usize::from), usize::from);
    for plan in plans {
        let (name, rows) = (plan.path.display().to_string(), plan.rows);
        let loaded = load::load(plan, &target, &args.login, &args.time_zone, connections, args.again).await?;
        match loaded {
            0 if rows > 0 => say(&format!("{name}: was loaded before; --again loads it once more\n")),
            loaded => say(&format!("{name}: {loaded} rows loaded\n")),
        }
    }
    Ok(())
}

fn separator(text: &str) -> anyhow::Result<u8> {
    match text {
        "tab" | "\\t" => Ok(b'\t'),
        _ if text.len() == 1 && text.is_ascii() => Ok(text.as_bytes()[0]),
        _ => bail!("--separator takes one character, or tab"),
    }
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
        let entries = entries.map(|entry| Ok(entry?.path())).collect::<std::io::Result<Vec<_>>>()?;
        let ending = |path: &Path| path.extension().map(|ending| ending.to_string_lossy().to_lowercase());
        let mut tables = entries
            .into_iter()
            .filter(|path| ending(path).is_some_and(|end| ENDINGS.contains(&end.as_str())))
            .collect::<Vec<_>>();
        if tables.is_empty() {
            bail!("there are no tables in {}", path.display());
        }
        tables.sort();
        files.extend(tables);
    }
    Ok(files)
}

/// The first rows as they would be written.
fn shown(plan: &Plan, count: usize) -> anyhow::Result<()> {
    let mut rows = plan.rows()?;
    let mut lines = vec![plan.wanted().map(|(_, column)| column.name.clone()).collect::<Vec<_>>().join(" | ")];
    while lines.len() <= count
        && let Some(row) = rows.read()?
    {
        let value = |(at, column): (usize, &column::Column)| -> anyhow::Result<String> {
            let value = column.value_in(&row, at).with_context(|| format!("{} {}", plan.line(), row.line))?;
            Ok(value.map_or_else(String::new, |value| value.escape_debug().to_string()))
        };
        lines.push(plan.wanted().map(value).collect::<anyhow::Result<Vec<_>>>()?.join(" | "));
    }
    say(&(lines.join("\n") + "\n"));
    Ok(())
}

/// A reader that has gone, as `head` does, is no error.
fn say(text: &str) {
    let mut out = std::io::stdout().lock();
    let _ = out.write_all(text.as_bytes()).and_then(|()| out.flush());
}
