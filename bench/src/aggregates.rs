//! What continuous aggregates cost and save, each figure beside that of the same work on the raw rows.

use crate::args::AggregatesArgs;
use crate::cluster::Mode;
use crate::load::connect;
use crate::report::percentile;
use anyhow::Result;
use bytes::Bytes;
use futures::SinkExt;
use std::pin::pin;
use std::time::Instant;
use tokio_postgres::Client;

const HOSTS: i32 = 1000;
const STEP_US: i64 = 300_000_000;
const STEPS_PER_DAY: i64 = 288;
const RUNS: usize = 21;
/// Days that are copied into each of two tables.
const COPIES_MAX: i64 = 200;
/// Days that are deleted from each of two tables, an hour at a time.
const DELETES_DAYS: i64 = 6;

const HOURLY: &str = "SELECT time_bucket('1 hour', time) AS hour, host, avg(usage), max(usage) FROM cpu";
const DAILY: &str = "SELECT time_bucket('1 day', time) AS day, host, avg(usage), max(usage) FROM cpu";
const REFRESH: &str = "CALL refresh_continuous_aggregate('hourly', NULL, NULL)";

const OF_VIEWS: [(&str, &str); 2] = [
    ("hourly means of one host", "SELECT hour, avg FROM hourly WHERE host = 7"),
    ("daily maximum of all hosts", "SELECT day, max(max) FROM daily GROUP BY day"),
];

/// As Grafana writes them: over the table, from a time that is no bucket's start.
const PANELS: [(&str, &str, &str); 4] = [
    ("one host", "time_bucket('21600s', time) AS time, avg(usage)", "AND host = 7 GROUP BY 1 ORDER BY 1"),
    ("all hosts", "time_bucket('86400s', time) AS time, avg(usage), max(usage)", "GROUP BY 1 ORDER BY 1"),
    ("busiest hosts", "host, avg(usage)", "GROUP BY 1 ORDER BY 2 DESC LIMIT 10"),
    ("one figure", "avg(usage)", ""),
];

/// Prints each figure when it has it.
///
/// # Errors
/// A server's.
pub async fn run(args: &AggregatesArgs) -> Result<()> {
    let cluster = args.place.start_cluster(Mode::Processes(2), &[]).await?;
    let (client, days) = (connect(&cluster.url()).await?, i64::from(args.days));
    create_table(&client, "cpu").await?;
    for day in 0..days {
        copy(&client, "cpu", day * STEPS_PER_DAY, STEPS_PER_DAY).await?;
    }
    client.batch_execute("SELECT compress_chunk(c) FROM show_chunks('cpu') c").await?;
    println!("{} rows", days * STEPS_PER_DAY * i64::from(HOSTS));
    refreshes(&client, days).await?;
    copy(&client, "cpu", days * STEPS_PER_DAY, STEPS_PER_DAY / 24).await?;
    queries(&client).await?;
    copies(&client, days.min(COPIES_MAX)).await?;
    deletes(&client).await
}

async fn refreshes(client: &Client, days: i64) -> Result<()> {
    let bare =
        |condition: &str| format!("SELECT sum(avg), max(max) FROM ({HOURLY} WHERE {condition} GROUP BY 1, 2) groups");
    compare(
        "first refresh",
        raw_ms(client, &bare("true")).await?,
        median_ms(client, &create_aggregate("hourly", HOURLY), 1).await?,
    );
    println!("refresh when nothing changed: {:.1} ms", median_ms(client, REFRESH, RUNS).await?);
    let late = |stride| {
        format!(
            "INSERT INTO cpu SELECT timestamptz '2000-01-01 00:31' + n * interval '{stride} hours', n, 50 FROM generate_series(0, 99) n"
        )
    };
    let in_a_row = raw_ms(client, &bare("time < '2000-01-05 04:00'")).await?;
    let stride = days * 24 / 100;
    client.batch_execute(&late(stride)).await?;
    let hours = (0..100).map(|n| format!("timestamptz '2000-01-01' + interval '{} hours'", n * stride));
    let same = bare(&format!("time_bucket('1 hour', time) IN ({})", hours.collect::<Vec<_>>().join(", ")));
    compare("refresh of 100 scattered hours", raw_ms(client, &same).await?, median_ms(client, REFRESH, 1).await?);
    client.batch_execute(&late(1)).await?;
    compare("refresh of 100 hours in a row", in_a_row, median_ms(client, REFRESH, 1).await?);
    client.batch_execute(&create_aggregate("daily", DAILY)).await?;
    for view in ["hourly", "daily"] {
        client.batch_execute(&format!("ALTER MATERIALIZED VIEW {view} SET (timescaledb.compress)")).await?;
        client.batch_execute(&format!("SELECT compress_chunk(c) FROM show_chunks('{view}') c")).await?;
    }
    Ok(())
}

async fn queries(client: &Client) -> Result<()> {
    for is_only in [true, false] {
        for (view, (name, query)) in ["hourly", "daily"].into_iter().zip(OF_VIEWS) {
            client
                .batch_execute(&format!(
                    "ALTER MATERIALIZED VIEW {view} SET (timescaledb.materialized_only = {is_only})"
                ))
                .await?;
            let kind = if is_only { "materialized only" } else { "with a new hour" };
            println!("{name}, {kind}: {:.1} ms", median_ms(client, query, RUNS).await?);
        }
    }
    for (name, columns, rest) in PANELS {
        let query = format!(
            "SELECT {columns} FROM cpu WHERE time BETWEEN '2000-01-01T17:23:11Z' AND '2100-01-01T17:23:11Z' {rest}"
        );
        compare(&format!("panel, {name}"), raw_ms(client, &query).await?, median_ms(client, &query, RUNS).await?);
    }
    Ok(())
}

/// Into two tables that differ by the aggregate alone. In turn, so that what else the machine does hits both.
async fn copies(client: &Client, days: i64) -> Result<()> {
    let mut tables = [("plain", Vec::new()), ("aggregated", Vec::new())];
    for (table, _) in &tables {
        create_table(client, table).await?;
        copy(client, table, 0, STEPS_PER_DAY).await?;
    }
    client.batch_execute(&create_aggregate("of_aggregated", &HOURLY.replace("cpu", "aggregated"))).await?;
    // After an even number of days, the tables are in their first order.
    for day in 1..=days - days % 2 {
        for (table, times_ms) in &mut tables {
            times_ms.push(copy(client, table, day * STEPS_PER_DAY, STEPS_PER_DAY).await?);
        }
        tables.reverse();
    }
    let [without, with] = tables.map(|(_, times_ms)| percentile(&times_ms, 0.5));
    compare("COPY of a day", without, with);
    Ok(())
}

/// From two tables in turn, whose aggregates differ by a refresh policy alone. Its start is before all rows, so no history is made.
async fn deletes(client: &Client) -> Result<()> {
    const TABLES: [&str; 2] = ["unscheduled", "scheduled"];
    for table in TABLES {
        create_table(client, table).await?;
        for day in 0..DELETES_DAYS {
            copy(client, table, day * STEPS_PER_DAY, STEPS_PER_DAY).await?;
        }
        client.batch_execute(&create_aggregate(&format!("of_{table}"), &HOURLY.replace("cpu", table))).await?;
    }
    let policy = "SELECT add_continuous_aggregate_policy('of_scheduled', interval '900 years', NULL, interval '1 hour', \
                  initial_start => '3000-01-01')";
    client.batch_execute(policy).await?;
    for (name, rest) in [("one host's hour", "host = 7"), ("an hour", "true")] {
        let mut times_ms = [Vec::new(), Vec::new()];
        for hour in 0..DELETES_DAYS * 24 {
            let start = format!("timestamptz '2000-01-01' + interval '{hour} hours'");
            for at in if hour % 2 == 0 { [0, 1] } else { [1, 0] } {
                let table = TABLES[at];
                let delete = format!(
                    "DELETE FROM {table} WHERE time >= {start} AND time < {start} + interval '1 hour' AND {rest}"
                );
                times_ms[at].push(median_ms(client, &delete, 1).await?);
            }
        }
        let [without, with] = times_ms.map(|times_ms| percentile(&times_ms, 0.5));
        println!(
            "DELETE of {name} under a policy: {with:.2} ms, {:.3} of the {without:.2} ms without one",
            with / without
        );
    }
    Ok(())
}

fn create_aggregate(name: &str, query: &str) -> String {
    format!("CREATE MATERIALIZED VIEW {name} WITH (timescaledb.continuous) AS {query} GROUP BY 1, 2")
}

async fn create_table(client: &Client, name: &str) -> Result<()> {
    let statements = format!(
        "CREATE TABLE {name} (time timestamptz NOT NULL, host integer, usage float);
         SELECT create_distributed_hypertable('{name}', 'time', 'host');
         ALTER TABLE {name} SET (timescaledb.compress, timescaledb.compress_segmentby = 'host')"
    );
    Ok(client.batch_execute(&statements).await?)
}

/// In the binary format, whose times count from the year 2000. Returns milliseconds.
async fn copy(client: &Client, table: &str, first_step: i64, steps: i64) -> Result<f64> {
    let mut rows = b"PGCOPY\n\xff\r\n\0\0\0\0\0\0\0\0\0".to_vec();
    for step in first_step..first_step + steps {
        for host in 0..HOSTS {
            let usage = ((step * step + i64::from(host) * 7919) % 9973) as f64 / 100.0;
            rows.extend(3_i16.to_be_bytes());
            for field in [&(step * STEP_US).to_be_bytes()[..], &host.to_be_bytes(), &usage.to_be_bytes()] {
                rows.extend((field.len() as i32).to_be_bytes());
                rows.extend(field);
            }
        }
    }
    rows.extend((-1_i16).to_be_bytes());
    let started = Instant::now();
    let mut sink = pin!(client.copy_in::<_, Bytes>(&format!("COPY {table} FROM STDIN WITH (FORMAT binary)")).await?);
    for block in rows.chunks(1 << 18) {
        sink.send(Bytes::copy_from_slice(block)).await?;
    }
    sink.finish().await?;
    Ok(started.elapsed().as_secs_f64() * 1e3)
}

async fn raw_ms(client: &Client, query: &str) -> Result<f64> {
    client.batch_execute("SET seriatim.use_continuous_aggregates = off").await?;
    let time_ms = median_ms(client, query, 3).await?;
    client.batch_execute("RESET seriatim.use_continuous_aggregates").await?;
    Ok(time_ms)
}

async fn median_ms(client: &Client, statement: &str, runs: usize) -> Result<f64> {
    let mut times_ms = Vec::new();
    for _ in 0..runs {
        let started = Instant::now();
        client.batch_execute(statement).await?;
        times_ms.push(started.elapsed().as_secs_f64() * 1e3);
    }
    Ok(percentile(&times_ms, 0.5))
}

fn compare(name: &str, raw_ms: f64, own_ms: f64) {
    println!("{name}: {own_ms:.1} ms, {:.3} of the {raw_ms:.1} ms without an aggregate", own_ms / raw_ms);
}
