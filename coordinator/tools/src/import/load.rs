//! Rows on their way to the server: read once more, converted and copied by several connections at once, each part in a
//! transaction that also notes the part. Who begins again after an interruption leaves out what is noted.

use super::column::{Column, Kind};
use super::plan::Plan;
use super::record::Record;
use crate::client::Login;
use anyhow::{Context, anyhow, bail};
use futures::SinkExt;
use proto::{Clock, SystemClock};
use std::collections::BTreeSet;
use std::io::{IsTerminal, Write};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio_postgres::Client;

/// Of one transaction. The same each time, so that parts have the same numbers.
const PART_ROWS: usize = 20_000;
const PROGRESS_INTERVAL: Duration = Duration::from_millis(500);

/// Where the parts are noted that were loaded.
pub const NOTES: &str = "CREATE TABLE IF NOT EXISTS seriatim_imports (contents text, target text, part bigint, rows bigint, \
     loaded_at timestamptz DEFAULT now(), PRIMARY KEY (contents, target, part))";
/// The part that says that all others are there.
const WHOLE: i64 = -1;

pub struct Target {
    /// `schema.name` as SQL reads it.
    pub name: String,
    /// Names and types of its columns.
    pub columns: Vec<(String, String)>,
}

pub fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// # Errors
/// When there is no server, or it does not let one in.
pub async fn connect(login: &Login, time_zone: &str) -> anyhow::Result<Client> {
    let mut config = login.config("seriatim import")?;
    config.options(format!("{} -c TimeZone={}", crate::client::NO_IDLE_TIMEOUTS, time_zone.replace(' ', "\\ ")));
    login.connect(&config).await
}

/// What the server said.
pub fn server_error(error: &tokio_postgres::Error) -> anyhow::Error {
    match error.as_db_error() {
        Some(db) => {
            let detail = db.detail().map(|detail| format!(" ({detail})")).unwrap_or_default();
            anyhow!("{}{detail} [{}]", db.message(), db.code().code())
        }
        None => anyhow!("{error}"),
    }
}

/// The table, made out of what the files hold if that is wanted.
///
/// # Errors
/// When it is missing; of making it.
pub async fn target(client: &Client, name: &str, plans: &[Plan], create: bool) -> anyhow::Result<Target> {
    let parts = name.split('.').map(str::to_owned).collect::<Vec<_>>();
    let (schema, table) = match &parts[..] {
        [table] => ("public".to_owned(), table.clone()),
        [schema, table] => (schema.clone(), table.clone()),
        _ => bail!("\"{name}\" is no name of a table"),
    };
    let full = format!("{}.{}", quoted(&schema), quoted(&table));
    let columns = "SELECT column_name::text, data_type::text FROM information_schema.columns \
                   WHERE table_schema = $1 AND table_name = $2 AND is_generated = 'NEVER' ORDER BY ordinal_position";
    let known = client.query(columns, &[&schema, &table]).await.map_err(|error| server_error(&error))?;
    let known = known.iter().map(|row| (row.get(0), row.get(1))).collect::<Vec<(String, String)>>();
    if !known.is_empty() {
        return Ok(Target { name: full, columns: known });
    }
    if !create {
        bail!("there is no table \"{name}\"; --create makes it");
    }
    let columns = widest(plans);
    let items = columns.iter().map(|(name, ty)| format!("{} {ty}", quoted(name))).collect::<Vec<_>>().join(", ");
    client.batch_execute(&format!("CREATE TABLE {full} ({items})")).await.map_err(|error| server_error(&error))?;
    if let Some((time, _)) = columns.iter().find(|(_, ty)| ty == "timestamptz") {
        let relation = full.replace('\'', "''");
        let sql = format!("SELECT create_hypertable('{relation}', '{}')", time.replace('\'', "''"));
        client.batch_execute(&sql).await.map_err(|error| server_error(&error))?;
    }
    Ok(Target { name: full, columns })
}

/// Columns that take what all of the files have.
fn widest(plans: &[Plan]) -> Vec<(String, String)> {
    let mut columns = Vec::<(String, String)>::new();
    for (_, column) in plans.iter().flat_map(Plan::wanted) {
        let ty = column.sql_type();
        let Some((_, known)) = columns.iter_mut().find(|(name, _)| *name == column.name) else {
            columns.push((column.name.clone(), ty.to_owned()));
            continue;
        };
        let is_float = |ty: &str| ["real", "double precision"].contains(&ty);
        let is_whole = |ty: &str| ["smallint", "integer", "bigint"].contains(&ty);
        let is_number = |ty: &str| is_float(ty) || is_whole(ty) || ty == "numeric";
        let is_time = |ty: &str| ["date", "timestamptz"].contains(&ty);
        *known = match (known.as_str(), ty) {
            (known, ty) if known == ty => known,
            (known, ty) if is_number(known) && is_number(ty) => {
                if [known, ty].contains(&"numeric") {
                    "numeric"
                } else if is_whole(known) && is_whole(ty) {
                    "bigint"
                } else {
                    "double precision"
                }
            }
            (known, ty) if is_time(known) && is_time(ty) => "timestamptz",
            _ => "text",
        }
        .to_owned();
    }
    columns
}

/// The file's columns as the table takes them.
///
/// # Errors
/// For a column with values that the table does not have.
pub fn matched(plan: &mut Plan, target: &Target) -> anyhow::Result<()> {
    for column in &mut plan.columns {
        let Some(own) = column else { continue };
        let found = target.columns.iter().find(|(name, _)| super::plan::plain_name(name) == own.name);
        match found {
            Some((name, ty)) => {
                own.name.clone_from(name);
                if ["text", "character varying", "character"].contains(&ty.as_str()) {
                    own.kind = Kind::Text;
                }
            }
            None => bail!(
                "{}: the table has no column \"{}\"; --skip {} leaves it out",
                plan.path.display(),
                own.name,
                own.name
            ),
        }
    }
    Ok(())
}

struct Part {
    number: i64,
    rows: Vec<Record>,
}

/// Loads a file. Returns how many rows were new.
///
/// # Errors
/// Of the first row that the server does not take, with its line. What was loaded before stays, and is not loaded twice.
pub async fn load(
    plan: Plan,
    target: &Target,
    login: &Login,
    zone: &str,
    connections: usize,
    again: bool,
) -> anyhow::Result<u64> {
    let client = connect(login, zone).await?;
    client.batch_execute(NOTES).await.map_err(|error| server_error(&error))?;
    let contents = plan.contents.digest.clone();
    if again {
        let forget = "DELETE FROM seriatim_imports WHERE contents = $1 AND target = $2";
        client.execute(forget, &[&contents, &target.name]).await.map_err(|error| server_error(&error))?;
    }
    let noted = "SELECT part FROM seriatim_imports WHERE contents = $1 AND target = $2";
    let noted = client.query(noted, &[&contents, &target.name]).await.map_err(|error| server_error(&error))?;
    let noted = noted.iter().map(|row| row.get(0)).collect::<BTreeSet<i64>>();
    if noted.contains(&WHOLE) {
        return Ok(0);
    }
    let (plan, done) = (Arc::new(plan), Arc::new(AtomicU64::new(0)));
    let (sender, receiver) = mpsc::channel::<Part>(connections);
    let receiver = Arc::new(tokio::sync::Mutex::new(receiver));
    let reader = {
        let plan = Arc::clone(&plan);
        tokio::task::spawn_blocking(move || read(&plan, &noted, &sender))
    };
    let mut loaders = tokio::task::JoinSet::<anyhow::Result<()>>::new();
    for _ in 0..connections {
        let (plan, done, receiver) = (Arc::clone(&plan), Arc::clone(&done), Arc::clone(&receiver));
        let client = connect(login, zone).await?;
        let (contents, target) = (contents.clone(), target.name.clone());
        loaders.spawn(async move {
            loop {
                let Some(part) = receiver.lock().await.recv().await else { return Ok(()) };
                copy(&client, &plan, &contents, &target, &part).await?;
                done.fetch_add(part.rows.len() as u64, Ordering::Relaxed);
            }
        });
    }
    let clock = SystemClock::new();
    let mut ended = pin!(async {
        while let Some(loader) = loaders.join_next().await {
            loader.context("a loader stopped")??;
        }
        anyhow::Ok(())
    });
    let is_watched = std::io::stderr().is_terminal();
    loop {
        match tokio::time::timeout(PROGRESS_INTERVAL, &mut ended).await {
            Ok(ended) => {
                ended?;
                break;
            }
            Err(_) if is_watched => progress(&plan, done.load(Ordering::Relaxed), clock.elapsed()),
            Err(_) => {}
        }
    }
    if is_watched {
        print_progress("\r\u{1b}[K");
    }
    reader.await.context("the reader stopped")??;
    let whole = "INSERT INTO seriatim_imports (contents, target, part, rows) VALUES ($1, $2, $3, $4)";
    let rows = i64::try_from(plan.rows).unwrap_or(i64::MAX);
    client.execute(whole, &[&contents, &target.name, &WHOLE, &rows]).await.map_err(|error| server_error(&error))?;
    Ok(done.load(Ordering::Relaxed))
}

/// Blocks as long as all loaders are busy.
fn read(plan: &Plan, noted: &BTreeSet<i64>, sender: &mpsc::Sender<Part>) -> anyhow::Result<()> {
    let mut rows = plan.rows()?;
    for number in 0.. {
        let mut part = Part { number, rows: Vec::new() };
        while part.rows.len() < PART_ROWS {
            match rows.read()? {
                Some(row) => part.rows.push(row),
                None => break,
            }
        }
        let is_last = part.rows.len() < PART_ROWS;
        // Without loaders there is nothing more to do: they say why they left.
        if !part.rows.is_empty() && !noted.contains(&number) && sender.blocking_send(part).is_err() {
            return Ok(());
        }
        if is_last {
            break;
        }
    }
    Ok(())
}

async fn copy(client: &Client, plan: &Plan, contents: &str, target: &str, part: &Part) -> anyhow::Result<()> {
    let file = plan.path.display();
    let mut text = String::new();
    for row in &part.rows {
        let line = written(plan.wanted(), row, &mut text);
        line.with_context(|| format!("{file}, {} {}", plan.line(), row.line))?;
    }
    let names = plan.wanted().map(|(_, column)| quoted(&column.name)).collect::<Vec<_>>().join(", ");
    let copied = async {
        client.batch_execute("BEGIN").await?;
        let sink = client.copy_in(&format!("COPY {target} ({names}) FROM STDIN")).await?;
        let mut sink = pin!(sink);
        sink.send(bytes::Bytes::from(text)).await?;
        sink.finish().await?;
        let note = "INSERT INTO seriatim_imports (contents, target, part, rows) VALUES ($1, $2, $3, $4)";
        client.execute(note, &[&contents, &target, &part.number, &(part.rows.len() as i64)]).await?;
        client.batch_execute("COMMIT").await
    };
    copied.await.map_err(|error| {
        // `COPY t, line 3, column v`, counted from the part's first row.
        let place = error.as_db_error().and_then(|db| db.where_()).and_then(|place| {
            let (_, rest) = place.split_once(", line ")?;
            let digits = rest.split(|c: char| !c.is_ascii_digit()).next()?;
            part.rows.get(digits.parse::<usize>().ok()?.checked_sub(1)?).map(|row| row.line)
        });
        let first = part.rows.first().map_or(0, |row| row.line);
        let last = part.rows.last().map_or(0, |row| row.line);
        let line = plan.line();
        let lines = place.map_or_else(|| format!("{line}s {first} to {last}"), |at| format!("{line} {at}"));
        server_error(&error).context(format!("{file}, {lines}"))
    })
}

/// A line of COPY.
fn written<'a>(
    columns: impl Iterator<Item = (usize, &'a Column)>,
    row: &Record,
    text: &mut String,
) -> anyhow::Result<()> {
    for (place, (at, column)) in columns.enumerate() {
        if place > 0 {
            text.push('\t');
        }
        let Some(value) = column.value_in(row, at)? else {
            text.push_str("\\N");
            continue;
        };
        for c in value.chars() {
            match c {
                '\\' => text.push_str("\\\\"),
                '\t' => text.push_str("\\t"),
                '\n' => text.push_str("\\n"),
                '\r' => text.push_str("\\r"),
                '\0' => bail!("column \"{}\": SQL has no texts with a zero byte", column.name),
                c => text.push(c),
            }
        }
    }
    text.push('\n');
    Ok(())
}

fn progress(plan: &Plan, done: u64, elapsed: Duration) {
    const WIDTH: u64 = 30;
    let of = plan.rows.max(1);
    let bar = (0..WIDTH).map(|at| if at * of < done * WIDTH { '#' } else { '.' }).collect::<String>();
    let rate = done as f64 / elapsed.as_secs_f64().max(0.001);
    print_progress(&format!("\r[{bar}] {:3}%  {done} rows, {rate:.0}/s ", done * 100 / of));
}

/// To the terminal; whether anybody reads it is no matter.
pub fn print_progress(text: &str) {
    let mut out = std::io::stderr().lock();
    let _ = out.write_all(text.as_bytes()).and_then(|()| out.flush());
}
