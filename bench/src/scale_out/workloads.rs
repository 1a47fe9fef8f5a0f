//! The seven workloads, on tables of 300 hosts that report ten metrics every ten seconds.

use crate::lines;
use crate::load::connect;
use crate::servers::Server;
use crate::workload::calendar;
use anyhow::{Result, ensure};
use bytes::Bytes;
use futures::SinkExt;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use std::net::SocketAddr;
use std::ops::Range;
use std::pin::pin;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, SystemTime};
use tokio_postgres::types::ToSql;
use tokio_postgres::{Client, Statement};

const HOSTS: usize = 300;
const METRICS: usize = 10;
/// The reports of each host in the table that is read: two hours.
const STORED_STEPS: usize = 720;
/// 2024-01-01 00:00 UTC.
const START_S: usize = 1_704_067_200;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Workload {
    Copy,
    Lines,
    InsertOne,
    InsertMany,
    Point,
    Dashboard,
    LargeResult,
}

impl Workload {
    pub const ALL: [Workload; 7] =
        [Self::Copy, Self::Lines, Self::InsertOne, Self::InsertMany, Self::Point, Self::Dashboard, Self::LargeResult];

    pub fn name(self) -> &'static str {
        match self {
            Self::Copy => "COPY",
            Self::Lines => "line protocol",
            Self::InsertOne => "1-row INSERT",
            Self::InsertMany => "500-row INSERT",
            Self::Point => "point query",
            Self::Dashboard => "dashboard aggregate",
            Self::LargeResult => "large result",
        }
    }

    pub fn unit(self) -> &'static str {
        match self {
            Self::Copy | Self::Lines | Self::LargeResult => "row",
            Self::InsertOne | Self::InsertMany | Self::Point | Self::Dashboard => "statement",
        }
    }

    pub fn written_table(self) -> Option<&'static str> {
        match self {
            Self::Copy => Some("copied"),
            Self::Lines => Some("lines"),
            Self::InsertOne => Some("single"),
            Self::InsertMany => Some("batched"),
            Self::Point | Self::Dashboard | Self::LargeResult => None,
        }
    }

    fn prepared(self) -> Option<&'static str> {
        match self {
            Self::Copy | Self::Lines | Self::InsertMany => None,
            Self::InsertOne => Some("INSERT INTO single VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12)"),
            Self::Point => Some("SELECT m0, m1 FROM stored WHERE time = $1 AND host = $2"),
            Self::Dashboard => Some(
                "SELECT time_bucket('1 minute', time) AS minute, avg(m0), max(m1) FROM stored \
                 WHERE time >= $1 AND time < $2 GROUP BY minute ORDER BY minute",
            ),
            Self::LargeResult => Some("SELECT * FROM stored WHERE time >= $1 AND time < $2"),
        }
    }
}

/// Creates all tables, and fills the one that is read.
pub async fn create_tables(server: &Server) -> Result<()> {
    let client = connect(&server.url).await?;
    let columns = (0..METRICS).map(|metric| format!("m{metric} float8")).collect::<Vec<_>>().join(", ");
    let compress = "timescaledb.compress, timescaledb.compress_segmentby";
    for table in ["copied", "single", "batched", "stored"] {
        let create = format!(
            "CREATE TABLE {table} (time timestamptz NOT NULL, host text NOT NULL, {columns});
             SELECT create_distributed_hypertable('{table}', 'time', 'host', replication_factor => 2);
             ALTER TABLE {table} SET ({compress} = 'host')"
        );
        client.batch_execute(&create).await?;
    }
    send_lines(server.http_addr, 0..1).await?;
    client.batch_execute(&format!("ALTER TABLE lines SET ({compress} = '_series')")).await?;
    copy(&client, "stored", 0..STORED_STEPS).await?;
    seal(&client, "stored").await
}

pub async fn seal(client: &Client, table: &str) -> Result<()> {
    Ok(client.batch_execute(&format!("SELECT compress_chunk(c) FROM show_chunks('{table}') c")).await?)
}

/// A connection to one server, ready for one workload.
pub struct Connection {
    workload: Workload,
    client: Client,
    statement: Option<Statement>,
    http_addr: SocketAddr,
}

impl Connection {
    pub async fn open(server: &Server, workload: Workload) -> Result<Connection> {
        let client = connect(&server.url).await?;
        let statement = match workload.prepared() {
            Some(sql) => Some(client.prepare(sql).await?),
            None => None,
        };
        Ok(Connection { workload, client, statement, http_addr: server.http_addr })
    }

    /// Sends one statement or request, and returns its units of work. `next_step` is shared by all writers.
    pub async fn request(&self, next_step: &AtomicUsize, rng: &mut StdRng) -> Result<usize> {
        let steps = |count: usize| {
            let first = next_step.fetch_add(count, Ordering::Relaxed);
            first..first + count
        };
        let (step, host) = (rng.random_range(0..STORED_STEPS), format!("host_{}", rng.random_range(0..HOSTS)));
        match self.workload {
            Workload::Copy => return copy(&self.client, "copied", steps(30)).await,
            Workload::Lines => return send_lines(self.http_addr, steps(16)).await,
            Workload::InsertOne => {
                let (time, metrics) = (time(step), [(); METRICS].map(|()| f64::from(rng.random_range(0..100_u32))));
                let mut values: Vec<&(dyn ToSql + Sync)> = vec![&time, &host];
                values.extend(metrics.iter().map(|metric| metric as &(dyn ToSql + Sync)));
                self.execute(&values, 1).await?;
            }
            Workload::InsertMany => {
                let row = |time: &str, host, report: &Report| format!(",('{time}','host_{host}',{})", report.list);
                let rows = rows(steps(2), 250, time_text, row);
                self.client.batch_execute(&format!("INSERT INTO batched VALUES {}", &rows[1..])).await?;
            }
            Workload::Point => self.execute(&[&time(step), &host], 1).await?,
            Workload::Dashboard => {
                let first = step % 60 * 6;
                self.execute(&[&time(first), &time(first + 360)], 60).await?;
            }
            Workload::LargeResult => {
                let first = step % (STORED_STEPS - 90);
                self.execute(&[&time(first), &time(first + 90)], 90 * HOSTS).await?;
                return Ok(90 * HOSTS);
            }
        }
        Ok(1)
    }

    async fn execute(&self, values: &[&(dyn ToSql + Sync)], expected: usize) -> Result<()> {
        let rows = self.client.execute(self.statement.as_ref().expect("the workload prepares one"), values).await?;
        ensure!(rows == expected as u64, "{}: {rows} rows instead of {expected}", self.workload.name());
        Ok(())
    }
}

async fn copy(client: &Client, table: &str, steps: Range<usize>) -> Result<usize> {
    let text = rows(steps, HOSTS, time_text, |time, host, report| format!("{time}\thost_{host}\t{}\n", report.tabs));
    let mut sink = pin!(client.copy_in(&format!("COPY {table} FROM STDIN")).await?);
    for part in text.as_bytes().chunks(128 << 10) {
        sink.send(Bytes::copy_from_slice(part)).await?;
    }
    Ok(sink.finish().await? as usize)
}

async fn send_lines(addr: SocketAddr, steps: Range<usize>) -> Result<usize> {
    let line = |time: &str, host, report: &Report| format!("lines,host=host_{host} {} {time}\n", report.fields);
    let body = rows(steps.clone(), HOSTS, |step| seconds(step).to_string(), line);
    lines::send(addr, std::iter::once(&body)).await?;
    Ok(steps.len() * HOSTS)
}

/// The metrics of one row, in each format.
struct Report {
    tabs: String,
    list: String,
    fields: String,
}

/// Made once, so that the clients leave the processors to the servers.
static REPORTS: LazyLock<Vec<Report>> = LazyLock::new(|| {
    let mut rng = StdRng::seed_from_u64(1);
    let report = |_| {
        let values = [(); METRICS].map(|()| rng.random_range(0..100_u32).to_string());
        let fields = values.iter().enumerate().map(|(metric, value)| format!("m{metric}={value}")).collect::<Vec<_>>();
        Report { tabs: values.join("\t"), list: values.join(","), fields: fields.join(",") }
    };
    (0..997).map(report).collect()
});

fn rows(
    steps: Range<usize>,
    hosts: usize,
    time: fn(usize) -> String,
    row: impl Fn(&str, usize, &Report) -> String,
) -> String {
    let mut text = String::new();
    for step in steps {
        let time = time(step);
        text.extend((0..hosts).map(|host| row(&time, host, &REPORTS[(step * 31 + host * 7) % REPORTS.len()])));
    }
    text
}

fn seconds(step: usize) -> u64 {
    (START_S + step * 10) as u64
}

fn time(step: usize) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_secs(seconds(step))
}

fn time_text(step: usize) -> String {
    calendar::time_text(seconds(step) as i64)
}
