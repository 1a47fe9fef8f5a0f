//! Rows on their way to the server: read once more, converted and copied by several connections at once, each part in a
//! transaction that also notes the part. Who begins again after an interruption leaves out what is noted.

use super::notes::{Notes, WHOLE};
use super::table::Table;
use crate::client::Login;
use anyhow::{Context, anyhow, bail};
use futures::SinkExt;
use proto::{Clock, SystemClock};
use sniffer::{Plan, Record};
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

/// # Errors
/// When there is no server, or it does not let one in.
pub async fn connect(login: &Login) -> anyhow::Result<Client> {
    let mut config = login.config("seriatim import")?;
    config.options(format!("{} -c TimeZone=UTC", crate::client::NO_IDLE_TIMEOUTS));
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
    table: &Table,
    notes: &Notes,
    login: &Login,
    connections: usize,
    again: bool,
) -> anyhow::Result<u64> {
    let client = connect(login).await?;
    let (contents, target) = (plan.source.contents.digest.clone(), table.sql());
    if again {
        let forget = format!("DELETE FROM {} WHERE contents = $1 AND target = $2", notes.name);
        client.execute(&forget, &[&contents, &target]).await.map_err(|error| server_error(&error))?;
    }
    let noted = format!("SELECT part FROM {} WHERE contents = $1 AND target = $2", notes.name);
    let noted = client.query(&noted, &[&contents, &target]).await.map_err(|error| server_error(&error))?;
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
        let client = connect(login).await?;
        let (statement, note, target) = (table.copy_statement(&plan), notes.insert(), target.clone());
        loaders.spawn(async move {
            loop {
                let Some(part) = receiver.lock().await.recv().await else { return Ok(()) };
                copy(&client, &plan, &statement, &note, &target, &part).await?;
                done.fetch_add(part.rows.len() as u64, Ordering::Relaxed);
            }
        });
    }
    drop(receiver);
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
    let whole = notes.insert();
    let rows = i64::try_from(plan.rows).unwrap_or(i64::MAX);
    client.execute(&whole, &[&contents, &target, &WHOLE, &rows]).await.map_err(|error| server_error(&error))?;
    Ok(done.load(Ordering::Relaxed))
}

/// Blocks as long as all loaders are busy.
fn read(plan: &Plan, noted: &BTreeSet<i64>, sender: &mpsc::Sender<Part>) -> anyhow::Result<()> {
    let mut rows = plan.rows()?;
    for number in 0.. {
        let part = Part { number, rows: rows.by_ref().take(PART_ROWS).collect::<anyhow::Result<_>>()? };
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

async fn copy(
    client: &Client,
    plan: &Plan,
    statement: &str,
    note: &str,
    target: &str,
    part: &Part,
) -> anyhow::Result<()> {
    let (file, contents, mut text) = (&plan.source.label, &plan.source.contents.digest, String::new());
    part.rows.iter().try_for_each(|row| write_row(plan, row, &mut text))?;
    let copied = async {
        client.batch_execute("BEGIN").await?;
        let sink = client.copy_in(statement).await?;
        let mut sink = pin!(sink);
        sink.send(bytes::Bytes::from(text)).await?;
        sink.finish().await?;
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

/// Adds a line of COPY.
pub fn write_row(plan: &Plan, row: &Record, text: &mut String) -> anyhow::Result<()> {
    let origin = || format!("{}, {} {}", plan.source.label, plan.line(), row.line);
    for (place, column) in plan.columns.iter().enumerate() {
        if place > 0 {
            text.push('\t');
        }
        let Some(value) = column.value_in(row).with_context(origin)? else {
            text.push_str("\\N");
            continue;
        };
        for c in value.chars() {
            match c {
                '\\' => text.push_str("\\\\"),
                '\t' => text.push_str("\\t"),
                '\n' => text.push_str("\\n"),
                '\r' => text.push_str("\\r"),
                '\0' => bail!("{}: column \"{}\": SQL has no texts with a zero byte", origin(), column.name),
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
