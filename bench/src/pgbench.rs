//! Writers that meet: four scripts under PostgreSQL's `pgbench`, with prepared statements. After each run the tables must add up
//! to the transactions that it counted.

use crate::args::PgbenchArgs;
use crate::cluster::Mode;
use crate::load::{connect, value};
use anyhow::{Context, Result, ensure};
use std::path::Path;
use std::process::Command;

struct Script {
    name: &'static str,
    /// `:rows` is the number of rows that writers meet at, here and in `text`.
    tables: &'static str,
    text: &'static str,
    /// Gives the number of transactions that have committed.
    committed: &'static str,
}

const SCRIPTS: [Script; 4] = [
    Script {
        name: "insert a reading, update its device",
        tables: "CREATE TABLE readings (time timestamptz NOT NULL, device integer, v float8);
            CREATE TABLE devices (id integer PRIMARY KEY, last_seen timestamptz, n integer);
            INSERT INTO devices SELECT id, NULL, 0 FROM generate_series(1, :rows) id",
        text: "\\set d random(1, :rows)
            BEGIN;
            INSERT INTO readings VALUES (now(), :d, 1.5);
            UPDATE devices SET last_seen = now(), n = n + 1 WHERE id = :d;
            COMMIT;",
        committed: "SELECT sum(n) FROM devices HAVING sum(n) = (SELECT count(*) FROM readings)",
    },
    Script {
        name: "counters",
        tables: "CREATE TABLE counters (id integer PRIMARY KEY, n integer);
            INSERT INTO counters SELECT id, 0 FROM generate_series(1, :rows) id",
        text: "\\set c random(1, :rows)
            UPDATE counters SET n = n + 1 WHERE id = :c;",
        committed: "SELECT sum(n) FROM counters",
    },
    Script {
        name: "queue with SKIP LOCKED",
        tables: "CREATE TABLE queue (id integer PRIMARY KEY, turns integer);
            INSERT INTO queue SELECT id, 0 FROM generate_series(1, 100) id",
        text: "BEGIN;
            SELECT id AS job FROM queue ORDER BY turns, id LIMIT 1 FOR UPDATE SKIP LOCKED \\gset
            UPDATE queue SET turns = turns + 1 WHERE id = :job;
            COMMIT;",
        committed: "SELECT sum(turns) FROM queue",
    },
    Script {
        name: "transfers",
        tables: "CREATE TABLE accounts (id integer PRIMARY KEY, balance bigint, transfers integer);
            INSERT INTO accounts SELECT id, 0, 0 FROM generate_series(1, :rows) id",
        // The lower account first: PostgreSQL would wait a second for each deadlock.
        text: "\\set a random(1, :rows)
            \\set b random(1, :rows)
            \\set low least(:a, :b)
            \\set high greatest(:a, :b)
            \\set amount random(-100, 100)
            BEGIN;
            UPDATE accounts SET balance = balance - :amount, transfers = transfers + 1 WHERE id = :low;
            UPDATE accounts SET balance = balance + :amount WHERE id = :high;
            COMMIT;",
        committed: "SELECT sum(transfers) FROM accounts HAVING sum(balance) = 0",
    },
];

/// Prints each line of the table when it has it.
///
/// # Errors
/// When `pgbench` is missing, a transaction fails, or the tables do not add up.
pub async fn run(args: &PgbenchArgs) -> Result<()> {
    let cluster = args.place.start_cluster(Mode::Processes(2), &[]).await?;
    println!("| transactions/s | clients | seriatim | postgres | ratio |\n|---|---:|---:|---:|---:|");
    for script in &SCRIPTS {
        let file = cluster.dir.path().join("script.sql");
        std::fs::write(&file, script.text)?;
        for clients in &args.clients {
            let ours = measure(&cluster.url(), true, script, &file, *clients, args).await?;
            let theirs = match &args.against {
                Some(url) => Some(measure(url, false, script, &file, *clients, args).await?),
                None => None,
            };
            let theirs = theirs.map_or("- | -".to_owned(), |theirs| format!("{theirs:.0} | {:.2}", ours / theirs));
            println!("| {} | {clients} | {ours:.0} | {theirs} |", script.name);
        }
    }
    Ok(())
}

/// Transactions a second.
async fn measure(
    url: &str,
    has_hypertables: bool,
    script: &Script,
    file: &Path,
    clients: u32,
    args: &PgbenchArgs,
) -> Result<f64> {
    let client = connect(url).await?;
    client.batch_execute("DROP TABLE IF EXISTS readings, devices, counters, queue, accounts").await?;
    client.batch_execute(&script.tables.replace(":rows", &args.rows.to_string())).await?;
    if has_hypertables && script.tables.contains("readings") {
        client.batch_execute("SELECT create_hypertable('readings', 'time', 'device')").await?;
    }
    let output = Command::new("pgbench")
        .args(["--no-vacuum", "--protocol=prepared", "--file"])
        .arg(file)
        .args([format!("--client={clients}"), format!("--time={}", args.seconds)])
        .args([&format!("--define=rows={}", args.rows), url])
        .output()
        .context("pgbench")?;
    ensure!(output.status.success(), "{}: {}", script.name, String::from_utf8_lossy(&output.stderr));
    let report = String::from_utf8_lossy(&output.stdout);
    let figure = |label: &str| {
        let behind = report.lines().find_map(|line| line.strip_prefix(label));
        behind
            .and_then(|behind| behind.split_whitespace().next())
            .with_context(|| format!("no \"{label}\" in {report}"))
    };
    ensure!(figure("number of failed transactions: ")? == "0", "{}: {report}", script.name);
    let (counted, stored) =
        (figure("number of transactions actually processed: ")?, value(&client, script.committed).await?);
    ensure!(counted == stored, "{}: {counted} transactions committed, the tables have {stored}", script.name);
    Ok(figure("tps = ")?.parse()?)
}
