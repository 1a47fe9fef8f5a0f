//! The command's way of loading: several connections at once, each part in a transaction that also notes the part. After an
//! interruption, the same command loads what the table lacks.

use super::connection::{Connection, texts};
use super::input::{Input, PART_ROWS};
use super::job::{Destination, Job, Unchecked};
use super::notes::WHOLE;
use super::say;
use super::write::{BEGIN, Written};
use crate::client::Login;
use anyhow::{Context, ensure};
use futures::TryStreamExt;
use futures::future::try_join_all;
use proto::{Clock, SystemClock};
use sniffer::Plan;
use std::io::{IsTerminal, Write};
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::Mutex;
use tokio_postgres::Client;

const PROGRESS_INTERVAL: Duration = Duration::from_millis(500);

/// # Errors
/// When there is no server, or it does not let one in.
pub async fn connect(login: &Login) -> anyhow::Result<Client> {
    let mut config = login.config("seriatim import")?;
    config.options(format!("{} -c TimeZone=UTC", crate::client::NO_IDLE_TIMEOUTS));
    login.connect(&config).await
}

/// Loads the files one after the other, so that each is compared with those before it.
///
/// # Errors
/// Of the first row that the server does not take, with its line. What was loaded before stays, and is not loaded twice.
/// `client` may be left in a transaction.
pub async fn load_all(
    mut client: &Client,
    plans: Vec<Plan>,
    destination: &Destination<'_>,
    login: &Login,
    connections: usize,
) -> anyhow::Result<()> {
    if let Some(key) = destination.lock_key()
        && texts::<1>(&mut client, &format!("SELECT pg_catalog.pg_try_advisory_lock({key})::text")).await? != [["true"]]
    {
        say("waiting for another import into this table\n");
        client.run(&format!("SELECT pg_catalog.pg_advisory_lock({key})")).await?;
    }
    let parts_max = plans.iter().map(|plan| (plan.rows as usize).div_ceil(PART_ROWS)).max().unwrap_or(0);
    let mut others = Vec::new();
    for _ in 1..connections.min(parts_max) {
        match connect(login).await {
            Ok(other) => others.push(other),
            Err(error) => {
                say(&format!("going on with fewer connections: {error:#}\n"));
                break;
            }
        }
    }
    // The connection that holds the lock loads too, so the import fails if the lock is lost.
    let clients = std::iter::once(client).chain(&others).collect::<Vec<_>>();
    let mut unchecked = Vec::new();
    for plan in plans {
        let label = plan.source.label.clone();
        match destination.plan(&mut client, Input::of(plan, clients.len())).await {
            Ok(job) => say(&format!("{label}: {}\n", load(&clients, job, destination).await.context(label.clone())?)),
            // After an interruption, the same command must still reach the later files.
            Err(error) if error.is::<Unchecked>() => unchecked.push(label),
            Err(error) => return Err(error.context(label)),
        }
    }
    ensure!(unchecked.is_empty(), "{}: {}", sniffer::listed(&unchecked), Unchecked);
    Ok(())
}

async fn load(clients: &[&Client], job: Job, destination: &Destination<'_>) -> anyhow::Result<Written> {
    let Job { writer, parts, remarks, follows_notes, can_resume } = job;
    say(&remarks);
    let (writer, parts, done) = (&writer, &Mutex::new(parts), &AtomicU64::new(0));
    let clients = if can_resume { clients } else { &clients[..1] };
    let loaders = clients.iter().copied().map(|mut client| async move {
        let (mut written, mut is_open) = (Written::default(), false);
        while let Some(part) = async { parts.lock().await.try_next().await }.await? {
            let (number, rows_count) = (part.number, part.rows_count);
            if !is_open {
                client.run(BEGIN).await?;
            }
            let own = writer.write(&mut client, part).await?;
            destination.note(&mut client, writer, number, own.added, follows_notes).await?;
            written += own;
            is_open = !can_resume;
            if can_resume {
                client.run("COMMIT").await?;
            }
            done.fetch_add(rows_count, Ordering::Relaxed);
        }
        if is_open {
            client.run("COMMIT").await?;
        }
        anyhow::Ok(written)
    });
    let (mut ended, rows_count) = (pin!(try_join_all(loaders)), writer.outline.rows_count);
    let (clock, is_watched) = (SystemClock::new(), std::io::stderr().is_terminal());
    let each = loop {
        match tokio::time::timeout(PROGRESS_INTERVAL, &mut ended).await {
            Ok(ended) => break ended,
            Err(_) if is_watched => progress(rows_count, done.load(Ordering::Relaxed), clock.elapsed()),
            Err(_) => {}
        }
    };
    if is_watched {
        print_progress("\r\u{1b}[K");
    }
    let (mut written, mut first) = (Written::default(), clients[0]);
    each?.into_iter().for_each(|own| written += own);
    destination.note(&mut first, writer, WHOLE, written.added, false).await?;
    Ok(written)
}

fn progress(rows_count: u64, done: u64, elapsed: Duration) {
    const WIDTH: u64 = 30;
    let of = rows_count.max(1);
    let bar = (0..WIDTH).map(|at| if at * of < done * WIDTH { '#' } else { '.' }).collect::<String>();
    let rate = done as f64 / elapsed.as_secs_f64().max(0.001);
    print_progress(&format!("\r[{bar}] {:3}%  {done} rows, {rate:.0}/s ", done * 100 / of));
}

/// To the terminal; whether anybody reads it is no matter.
pub fn print_progress(text: &str) {
    let mut out = std::io::stderr().lock();
    let _ = out.write_all(text.as_bytes()).and_then(|()| out.flush());
}
