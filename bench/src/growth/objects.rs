//! Work on one table, beside some chunks, tables or roles, and then beside ten times as many.

use super::{GrowthArgs, print_ratio, repeated_ms, start_embedded, used_ms};
use crate::cluster::Cluster;
use crate::load::connect;
use anyhow::{Context, Result, ensure};
use std::ops::Range;
use std::process::{Command, Stdio};
use std::time::Duration;
use tokio_postgres::Client;

/// The smaller number of chunks is divided among so many.
const HYPERTABLES: u32 = 5;
/// The hypertable whose chunks are sealed has so many, and is then dropped.
const SEALS: u32 = 200;
const STATEMENTS: [(&str, &str); 4] = [
    (
        "a driver's query for a primary key",
        "SELECT attname FROM pg_index JOIN pg_class ON pg_class.oid = indrelid
         JOIN pg_attribute ON attrelid = indrelid AND attnum = ANY (indkey) WHERE relname = 'probe' AND indisprimary",
    ),
    ("`CREATE` and `DROP TABLE`", "CREATE TABLE brief (id serial PRIMARY KEY); DROP TABLE brief"),
    ("`SELECT` by key", "SELECT n FROM probe WHERE id = 1"),
    ("`UPDATE` by key", "UPDATE probe SET n = n + 1 WHERE id = 1"),
];

pub async fn chunks(args: &GrowthArgs) -> Result<()> {
    let each = args.chunks / HYPERTABLES;
    let add = async |client: &Client, numbers: Range<u32>| {
        for number in numbers.step_by(each as usize) {
            create_hypertable(client, number, each).await?;
        }
        Ok(())
    };
    compare(args, "chunks", each * HYPERTABLES, add).await
}

pub async fn tables(args: &GrowthArgs) -> Result<()> {
    let create = "CREATE TABLE t# (id serial PRIMARY KEY, label text DEFAULT '', seen timestamptz);";
    compare(args, "tables", args.tables, async |client, numbers| run_for_each(client, create, numbers).await).await
}

pub async fn roles(args: &GrowthArgs) -> Result<()> {
    let create = "CREATE ROLE tenant#; GRANT tenant# TO app;";
    compare(args, "roles", args.roles, async |client, numbers| run_for_each(client, create, numbers).await).await
}

/// Each chunk has one row.
pub async fn create_hypertable(client: &Client, number: u32, chunks_count: u32) -> Result<()> {
    let create = format!(
        "CREATE TABLE h{number} (time timestamptz NOT NULL, host text, value int);
         SELECT create_hypertable('h{number}', 'time', chunk_time_interval => interval '1 day');
         ALTER TABLE h{number} SET (timescaledb.compress);
         INSERT INTO h{number} SELECT to_timestamp(i * 86400), 'a', i FROM generate_series(1, {chunks_count}) i"
    );
    Ok(client.batch_execute(&create).await?)
}

pub async fn compress(client: &Client, number: u32) -> Result<()> {
    Ok(client.batch_execute(&format!("SELECT compress_chunk(c) FROM show_chunks('h{number}') c")).await?)
}

/// Each number takes the place of `#`.
async fn run_for_each(client: &Client, template: &str, numbers: Range<u32>) -> Result<()> {
    let statements = numbers.map(|number| template.replace('#', &number.to_string())).collect::<Vec<_>>();
    for together in statements.chunks(50) {
        client.batch_execute(&together.concat()).await?;
    }
    Ok(())
}

async fn compare(
    args: &GrowthArgs,
    objects: &str,
    count: u32,
    add: impl AsyncFn(&Client, Range<u32>) -> Result<()>,
) -> Result<()> {
    let server = start_embedded(args, "4GiB").await?;
    let client = connect(&server.url()).await?;
    client.batch_execute("CREATE ROLE app LOGIN").await?;
    add(&client, 0..count).await?;
    let base = measure(args, &server, &client).await?;
    add(&client, count..10 * count).await?;
    for ((name, base), (_, grown)) in base.into_iter().zip(measure(args, &server, &client).await?) {
        print_ratio(&format!("{count} → {} {objects}: {name}, ms", 10 * count), base, grown);
    }
    Ok(())
}

async fn measure(args: &GrowthArgs, server: &Cluster, client: &Client) -> Result<Vec<(&'static str, f64)>> {
    let (ids, url) = (server.ids(), server.url().replace("user=postgres", "user=app"));
    let create =
        "CREATE TABLE probe (id int PRIMARY KEY, n int); INSERT INTO probe VALUES (1, 0); GRANT ALL ON probe TO PUBLIC";
    client.batch_execute(create).await?;
    let describe = async || {
        let status = Command::new("psql").args(["-X", "-d", &url, "-c", "\\d probe"]).stdout(Stdio::null()).status();
        ensure!(status.context("psql")?.success(), "psql has failed");
        Ok(())
    };
    let mut costs = vec![("`\\d`", repeated_ms(args, &ids, describe).await?)];
    costs.push(("an idle second", idle_ms(ids[0], 2 * args.seconds).await?));
    let app = connect(&url).await?;
    for (name, statement) in STATEMENTS {
        costs.push((name, repeated_ms(args, &ids, async || Ok(app.batch_execute(statement).await?)).await?));
    }
    create_hypertable(client, u32::MAX, SEALS).await?;
    let before = used_ms(&ids)?;
    compress(client, u32::MAX).await?;
    costs.push(("a seal", (used_ms(&ids)? - before) / f64::from(SEALS)));
    client.batch_execute(&format!("DROP TABLE probe, h{}", u32::MAX)).await?;
    Ok(costs)
}

/// The processor time of each second.
async fn idle_ms(id: u32, seconds: u64) -> Result<f64> {
    let before = used_ms(&[id])?;
    tokio::time::sleep(Duration::from_secs(seconds)).await;
    Ok((used_ms(&[id])? - before) / seconds as f64)
}
