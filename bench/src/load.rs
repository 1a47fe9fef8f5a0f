//! Creates the tables and loads their files by COPY, several clients at a time.

use crate::workload::{Dialect, Table, Workload};
use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use futures::SinkExt;
use std::collections::VecDeque;
use std::path::PathBuf;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use tokio::io::AsyncReadExt;
use tokio_postgres::{Client, NoTls, SimpleQueryMessage};

/// One CopyData message.
const BLOCK_BYTES: usize = 1 << 20;

pub struct Loaded {
    pub rows_per_s: u64,
    pub version: String,
    pub fsync: String,
}

/// How the rows rest once all is written.
pub struct Settled {
    /// Compressing all chunks, where the server knows how.
    pub compress_s: Option<f64>,
    pub bytes_per_row: Option<f64>,
}

/// # Errors
/// The server's; and when it does not hold as many rows afterwards as were sent.
pub async fn load(url: &str, dialect: Dialect, workload: &Workload, clients: u32) -> Result<Loaded> {
    let client = connect(url).await?;
    for table in &workload.tables {
        client.batch_execute(&format!("DROP TABLE IF EXISTS {}", table.name)).await?;
        for statement in table.create(dialect) {
            client.batch_execute(&statement).await.with_context(|| statement.clone())?;
        }
    }
    let started = Instant::now();
    for table in &workload.tables {
        let parts = Arc::new(Mutex::new(table.parts.iter().cloned().collect::<VecDeque<_>>()));
        let load = |_| tokio::spawn(load_parts(url.to_owned(), table.name, parts.clone()));
        let mut rows = 0;
        for loader in (0..clients).map(load).collect::<Vec<_>>() {
            rows += loader.await??;
        }
        ensure!(rows == table.rows, "the server took {rows} of {} rows of {}", table.rows, table.name);
    }
    let elapsed = started.elapsed();
    let rows = workload.tables.iter().map(|table| table.rows).sum::<u64>();
    if dialect == Dialect::Postgres {
        for table in &workload.tables {
            for statement in indexes(table) {
                client.batch_execute(&statement).await.context(statement)?;
            }
        }
    }
    check_count(&client, workload.main()).await?;
    Ok(Loaded {
        rows_per_s: (rows as f64 / elapsed.as_secs_f64()) as u64,
        version: value(&client, "SELECT version()").await?,
        fsync: value(&client, "SHOW fsync").await.unwrap_or_else(|_| "on (cannot be switched off)".to_owned()),
    })
}

/// # Errors
/// The server's; and when rows are missing.
pub async fn finish_load(url: &str, dialect: Dialect, workload: &Workload) -> Result<Settled> {
    let client = connect(url).await?;
    let table = workload.main();
    let compress_s = match dialect {
        Dialect::Timescale if workload.live.is_none() => Some(compress(&client, table).await?),
        _ => None,
    };
    check_count(&client, table).await?;
    let function = if dialect == Dialect::Postgres { "pg_total_relation_size" } else { "hypertable_size" };
    let size = value(&client, &format!("SELECT {function}('{}')", table.name)).await?;
    Ok(Settled { compress_s, bytes_per_row: size.parse::<f64>().ok().map(|bytes| bytes / table.rows as f64) })
}

/// What a user of PostgreSQL would have for such a table.
fn indexes(table: &Table) -> Vec<String> {
    let name = table.name;
    match table.hypertable {
        Some((time, space)) => vec![
            format!("CREATE INDEX ON {name} ({space}, {time} DESC)"),
            format!("CREATE INDEX ON {name} USING brin ({time})"),
        ],
        None => vec![format!("CREATE INDEX ON {name} ({})", table.columns[0].name)],
    }
}

async fn check_count(client: &Client, table: &Table) -> Result<()> {
    let count = value(client, &format!("SELECT count(*) FROM {}", table.name)).await?;
    ensure!(count == table.rows.to_string(), "{} holds {count} of {} rows", table.name, table.rows);
    Ok(())
}

/// As TimescaleDB's users do it; returns how long it took, in seconds.
async fn compress(client: &Client, table: &Table) -> Result<f64> {
    let (started, name) = (Instant::now(), table.name);
    let segment_by = match table.hypertable {
        Some((_, space)) if table.segment_by => format!(", timescaledb.compress_segmentby = '{space}'"),
        _ => String::new(),
    };
    let alter = format!("ALTER TABLE {name} SET (timescaledb.compress{segment_by})");
    client.batch_execute(&alter).await.context("ALTER TABLE")?;
    let chunks = format!("SELECT compress_chunk(c) FROM show_chunks('{name}') c");
    client.simple_query(&chunks).await.context("compress_chunk")?;
    Ok(started.elapsed().as_secs_f64())
}

async fn load_parts(url: String, table: &'static str, parts: Arc<Mutex<VecDeque<PathBuf>>>) -> Result<u64> {
    let client = connect(&url).await?;
    let mut rows = 0;
    loop {
        let next = parts.lock().expect("no holder panics").pop_front();
        let Some(path) = next else { return Ok(rows) };
        rows += copy_file(&client, table, &path).await.with_context(|| path.display().to_string())?;
    }
}

/// Returns how many rows the server took.
pub async fn copy_file(client: &Client, table: &str, path: &std::path::Path) -> Result<u64> {
    let copy = format!("COPY {table} FROM STDIN WITH (FORMAT csv)");
    let mut sink = pin!(client.copy_in::<_, Bytes>(&copy).await?);
    let mut file = tokio::fs::File::open(path).await?;
    loop {
        let mut block = Vec::with_capacity(BLOCK_BYTES);
        if (&mut file).take(BLOCK_BYTES as u64).read_to_end(&mut block).await? == 0 {
            return Ok(sink.finish().await?);
        }
        sink.send(block.into()).await?;
    }
}

/// A connection whose times are UTC.
pub async fn connect(url: &str) -> Result<Client> {
    let (client, connection) = tokio_postgres::connect(url, NoTls).await.with_context(|| url.to_owned())?;
    // Ends with the client; an error reaches whoever waits for an answer.
    tokio::spawn(connection);
    client.batch_execute("SET TIME ZONE 'UTC'").await?;
    Ok(client)
}

/// The first value of the first row.
pub async fn value(client: &Client, sql: &str) -> Result<String> {
    let messages = client.simple_query(sql).await.with_context(|| sql.to_owned())?;
    let row = messages.iter().find_map(|m| if let SimpleQueryMessage::Row(row) = m { Some(row) } else { None });
    Ok(row.and_then(|row| row.get(0)).with_context(|| format!("{sql}: no value"))?.to_owned())
}

/// Repeats the attempt until it succeeds. After the timeout, its last error is returned.
pub async fn retry<T>(timeout: Duration, pause_ms: u64, attempt: impl AsyncFn() -> Result<T>) -> Result<T> {
    let started = Instant::now();
    loop {
        match attempt().await {
            Err(_) if started.elapsed() < timeout => tokio::time::sleep(Duration::from_millis(pause_ms)).await,
            outcome => return outcome,
        }
    }
}
