//! Many clients at once: large queries beyond the memory budget, and writers of one row.

use super::{GrowthArgs, print_ratio, start_embedded, used_ms};
use crate::load::{connect, value};
use crate::servers::{Servers, VOTERS};
use anyhow::{Context, Result, ensure};
use futures::future::{join_all, try_join_all};
use std::time::Instant;
use tokio_postgres::Client;

const FEW_WRITERS: usize = 4;
/// The commits of each of the many writers.
const COMMITS_EACH: usize = 2;
const UPDATE: &str = "UPDATE counter SET n = n + 1 WHERE id = 1";
/// Each adds one to the counter.
const WRITES: [(&str, &[&str]); 6] = [
    ("`UPDATE` by key", &[UPDATE]),
    ("`UPDATE` after `BEGIN`", &["BEGIN", UPDATE, "COMMIT"]),
    ("`UPDATE` by another column", &["UPDATE counter SET n = n + 1 WHERE name = 'hits'"]),
    ("`UPDATE` by a range", &["UPDATE counter SET n = n + 1 WHERE id < 2"]),
    ("upsert", &["INSERT INTO counter VALUES (1, 'hits', 1) ON CONFLICT (id) DO UPDATE SET n = counter.n + 1"]),
    ("`FOR UPDATE`, then `UPDATE`", &["BEGIN", "SELECT n FROM counter WHERE id = 1 FOR UPDATE", UPDATE, "COMMIT"]),
];

pub async fn overload(args: &GrowthArgs) -> Result<()> {
    const QUERY: &str = "SELECT label, count(*) FROM events GROUP BY label ORDER BY count(*) DESC LIMIT 5";
    let server = start_embedded(args, "1GiB").await?;
    let client = connect(&server.url()).await?;
    let create = format!(
        "CREATE TABLE events (time timestamptz NOT NULL, source int, label text);
         SELECT create_hypertable('events', 'time', 'source'); ALTER TABLE events SET (timescaledb.compress);
         INSERT INTO events SELECT to_timestamp(1735900000 + i), i % 200, md5(i::text) FROM generate_series(1, {}) i",
        args.groups
    );
    client.batch_execute(&create).await?;
    client.batch_execute("SELECT compress_chunk(c) FROM show_chunks('events') c").await?;
    client.batch_execute(QUERY).await?;
    let clients = connect_all(args, &[server.url()], args.queries).await?;
    let (mut figures, mut errors) = (Vec::new(), Vec::new());
    for at_once in [1, clients.len()] {
        let (before, started) = (used_ms(&server.ids())?, Instant::now());
        for together in clients.chunks(at_once) {
            let answers = join_all(together.iter().map(|client| client.batch_execute(QUERY))).await;
            errors.extend(answers.into_iter().filter_map(Result::err));
        }
        let peak_mib = server.peak_mib()[0].1 as f64;
        figures.push([(used_ms(&server.ids())? - before) / 1e3, started.elapsed().as_secs_f64(), peak_mib]);
    }
    for (at, unit) in ["s", "s elapsed", "peak MiB"].into_iter().enumerate() {
        print_ratio(&format!("{} `GROUP BY`s in turn → at once, {unit}", args.queries), figures[0][at], figures[1][at]);
    }
    let count = errors.len();
    errors.pop().map_or(Ok(()), Err).with_context(|| format!("{count} queries failed"))
}

pub async fn writers(args: &GrowthArgs) -> Result<()> {
    let server = start_embedded(args, "2GiB").await?;
    compare_writers(args, &[server.url()], &server.ids(), &WRITES).await?;
    drop(server);
    let servers = Servers::start(&args.place.binary()?, &args.place.scratch, VOTERS).await?;
    let urls = servers.all.iter().map(|server| server.url.clone()).collect::<Vec<_>>();
    compare_writers(args, &urls, &servers.ids(), &[("`UPDATE` by key on three servers", &[UPDATE])]).await
}

/// The few and the many make about the same number of commits, each in a new table.
async fn compare_writers(args: &GrowthArgs, urls: &[String], ids: &[u32], writes: &[(&str, &[&str])]) -> Result<()> {
    const CREATE: &str = "DROP TABLE IF EXISTS counter; CREATE TABLE counter (id int PRIMARY KEY, name text, n int);
        INSERT INTO counter VALUES (1, 'hits', 0)";
    let clients = connect_all(args, urls, args.writers).await?;
    for (name, statements) in writes {
        let mut costs = Vec::new();
        for count in [FEW_WRITERS, clients.len()] {
            let total = (clients.len() * COMMITS_EACH).next_multiple_of(count);
            clients[0].batch_execute(CREATE).await?;
            let before = used_ms(ids)?;
            let write = async |client: &Client| {
                for statement in statements.repeat(total / count) {
                    client.batch_execute(statement).await.with_context(|| statement.to_owned())?;
                }
                anyhow::Ok(())
            };
            try_join_all(clients[..count].iter().map(&write)).await?;
            costs.push((used_ms(ids)? - before) / total as f64);
            ensure!(value(&clients[0], "SELECT n FROM counter").await? == total.to_string(), "{name}: a wrong total");
        }
        print_ratio(&format!("{FEW_WRITERS} → {} writers of one row: {name}, ms", args.writers), costs[0], costs[1]);
    }
    Ok(())
}

/// The clients go to the servers in turn.
async fn connect_all(args: &GrowthArgs, urls: &[String], count: u32) -> Result<Vec<Client>> {
    let mut clients = Vec::new();
    for url in urls.iter().cycle().take(count as usize) {
        let client = connect(url).await?;
        client.batch_execute(&format!("SET statement_timeout = '{}s'", args.timeout)).await?;
        clients.push(client);
    }
    Ok(clients)
}
