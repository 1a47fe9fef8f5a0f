//! The workloads, their tables and their clients. A table has the same number of series for each server of its cluster.

use super::rows::{METRICS, Rows, time};
use crate::http::Connection;
use crate::load::{connect, value};
use crate::servers::{Server, Servers, VOTERS};
use anyhow::{Result, ensure};
use bytes::Bytes;
use futures::SinkExt;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use std::pin::pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio_postgres::Statement;
use tokio_postgres::types::ToSql;

const BATCH_ROWS: usize = 5000;
/// Even three servers have more series than a batch has rows, so a batch is alike on every size.
const WRITTEN_SERIES_PER_SERVER: usize = 2000;
const READ_SERIES_PER_SERVER: usize = 100;
/// A table that is read has two hours of each series.
const READ_STEPS: usize = 720;
const AGENT_TABLES: usize = 20;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Workload {
    Copy,
    KeyedCopy,
    Lines,
    RemoteWrite,
    ManyTables,
    InsertMany,
    InsertOne,
    Point,
    Dashboard,
}

impl Workload {
    pub const ALL: [Workload; 9] = [
        Self::Copy,
        Self::KeyedCopy,
        Self::Lines,
        Self::RemoteWrite,
        Self::ManyTables,
        Self::InsertMany,
        Self::InsertOne,
        Self::Point,
        Self::Dashboard,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Self::Copy => "batch by COPY",
            Self::KeyedCopy => "batch by COPY with a key",
            Self::Lines => "batch by line protocol",
            Self::RemoteWrite => "batch by remote write",
            Self::ManyTables => "batch for 20 tables",
            Self::InsertMany => "500-row INSERT",
            Self::InsertOne => "1-row INSERT",
            Self::Point => "point query",
            Self::Dashboard => "dashboard",
        }
    }

    /// Cheap requests are sent more often, because their load would otherwise be too short to measure.
    pub fn repetitions(self) -> usize {
        if matches!(self, Self::InsertOne | Self::Point) { 10 } else { 1 }
    }

    /// A dashboard reads all series, so its figures are given for as many rows as three servers have.
    pub fn units_per_request(self, servers_count: usize) -> f64 {
        if self == Self::Dashboard { servers_count as f64 / VOTERS as f64 } else { 1.0 }
    }

    fn is_query(self) -> bool {
        matches!(self, Self::Point | Self::Dashboard)
    }

    fn tables(self) -> Vec<String> {
        match self {
            Self::Lines => vec!["lines0".to_owned()],
            Self::ManyTables => (0..AGENT_TABLES).map(|number| format!("lines{number}")).collect(),
            Self::RemoteWrite => vec!["prometheus".to_owned()],
            _ => vec!["readings".to_owned()],
        }
    }

    fn prepared(self) -> Option<&'static str> {
        match self {
            Self::InsertOne => Some("INSERT INTO readings VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12)"),
            Self::Point => Some("SELECT m0, m1 FROM readings WHERE time = $1 AND host = $2"),
            Self::Dashboard => Some(
                "SELECT time_bucket('1 minute', time) AS minute, avg(m0), max(m1) FROM readings \
                 WHERE time >= $1 AND time < $2 GROUP BY minute ORDER BY minute",
            ),
            _ => None,
        }
    }
}

/// The tables of one workload. A cluster has those of one workload at a time.
pub struct Tables {
    workload: Workload,
    owner: tokio_postgres::Client,
    servers_count: usize,
    series_count: usize,
    /// All clients together have sent so many rows, which makes it the number of the next row.
    rows_count: AtomicUsize,
}

impl Tables {
    /// A table that is read gets its rows too. The tables of agents are left to their first request.
    pub async fn create(servers: &Servers, workload: Workload) -> Result<Tables> {
        let (owner, servers_count) = (connect(&servers.all[0].url).await?, servers.all.len());
        let per_server = if workload.is_query() { READ_SERIES_PER_SERVER } else { WRITTEN_SERIES_PER_SERVER };
        let series_count = servers_count * per_server;
        let tables = Tables { workload, owner, servers_count, series_count, rows_count: AtomicUsize::new(0) };
        if !matches!(workload, Workload::Lines | Workload::ManyTables | Workload::RemoteWrite) {
            let columns = (0..METRICS).map(|metric| format!("m{metric} float8")).collect::<Vec<_>>().join(", ");
            let key = if workload == Workload::KeyedCopy { ", PRIMARY KEY (host, time)" } else { "" };
            let create = format!(
                "CREATE TABLE readings (time timestamptz NOT NULL, host text NOT NULL, {columns}{key});
                 SELECT create_distributed_hypertable('readings', 'time', 'host', replication_factor => 2);
                 ALTER TABLE readings SET (timescaledb.compress, timescaledb.compress_segmentby = 'host')"
            );
            tables.owner.batch_execute(&create).await?;
        }
        if workload.is_query() {
            copy(&tables.owner, &tables.next_rows(READ_STEPS * series_count)).await?;
            tables.owner.batch_execute("SELECT compress_chunk(c) FROM show_chunks('readings') c").await?;
        }
        Ok(tables)
    }

    pub async fn connect(&self, server: &Server, seed: u64) -> Result<Client<'_>> {
        let (sql, http) = (connect(&server.url).await?, Connection::open(server.http_addr).await?);
        let statement = match self.workload.prepared() {
            Some(text) => Some(sql.prepare(text).await?),
            None => None,
        };
        Ok(Client { tables: self, sql, http, statement, rng: StdRng::seed_from_u64(seed) })
    }

    /// Drops the tables, so that sealing their rows is not charged to the next workload.
    ///
    /// # Errors
    /// When they have other rows than were sent, or a server has no part of one.
    pub async fn check_and_drop(&self) -> Result<()> {
        let (mut stored, sent) = (0_usize, self.rows_count.load(Ordering::Relaxed));
        for table in self.workload.tables() {
            let holders = format!(
                "SELECT count(DISTINCT node_name) FROM seriatim_information.replicas WHERE table_name = '{table}'"
            );
            let holders: usize = value(&self.owner, &holders).await?.parse()?;
            ensure!(holders == self.servers_count, "only {holders} servers have rows of {table}");
            stored += value(&self.owner, &format!("SELECT count(*) FROM {table}")).await?.parse::<usize>()?;
            self.owner.batch_execute(&format!("DROP TABLE {table}")).await?;
        }
        ensure!(stored == sent, "the tables have {stored} rows instead of {sent}");
        Ok(())
    }

    fn next_rows(&self, count: usize) -> Rows {
        let first = self.rows_count.fetch_add(count, Ordering::Relaxed);
        Rows { numbers: first..first + count, series_count: self.series_count }
    }
}

/// The connections of one client to one server.
pub struct Client<'a> {
    tables: &'a Tables,
    sql: tokio_postgres::Client,
    http: Connection,
    statement: Option<Statement>,
    rng: StdRng,
}

impl Client<'_> {
    /// Sends one request of the workload, and waits for its answer.
    pub async fn request(&mut self) -> Result<()> {
        let tables = self.tables;
        match tables.workload {
            Workload::Copy | Workload::KeyedCopy => copy(&self.sql, &tables.next_rows(BATCH_ROWS)).await,
            Workload::Lines => self.http.write_lines(tables.next_rows(BATCH_ROWS).lines(1)).await,
            Workload::RemoteWrite => self.http.remote_write(tables.next_rows(BATCH_ROWS).samples()).await,
            Workload::ManyTables => self.http.write_lines(tables.next_rows(200).lines(AGENT_TABLES)).await,
            Workload::InsertMany => {
                let insert = format!("INSERT INTO readings VALUES {}", tables.next_rows(500).values());
                Ok(self.sql.batch_execute(&insert).await?)
            }
            Workload::InsertOne => {
                let rows = tables.next_rows(1);
                let (step, series) = rows.step_and_series(rows.numbers.start);
                let (time, host) = (time(step), format!("host_{series}"));
                let metrics = [(); METRICS].map(|()| f64::from(self.rng.random_range(0..100_u32)));
                let mut values: Vec<&(dyn ToSql + Sync)> = vec![&time, &host];
                values.extend(metrics.iter().map(|metric| metric as &(dyn ToSql + Sync)));
                self.execute(&values, 1).await
            }
            Workload::Point => {
                let step = self.rng.random_range(0..READ_STEPS);
                let host = format!("host_{}", self.rng.random_range(0..tables.series_count));
                self.execute(&[&time(step), &host], 1).await
            }
            Workload::Dashboard => {
                let first = 6 * self.rng.random_range(0..60_usize);
                self.execute(&[&time(first), &time(first + 360)], 60).await
            }
        }
    }

    async fn execute(&self, values: &[&(dyn ToSql + Sync)], expected: u64) -> Result<()> {
        let rows = self.sql.execute(self.statement.as_ref().expect("the workload prepares one"), values).await?;
        ensure!(rows == expected, "the server counts {rows} rows instead of {expected}");
        Ok(())
    }
}

async fn copy(client: &tokio_postgres::Client, rows: &Rows) -> Result<()> {
    let text = rows.copy_text();
    let mut sink = pin!(client.copy_in::<_, Bytes>("COPY readings FROM STDIN").await?);
    for part in text.as_bytes().chunks(128 << 10) {
        sink.send(Bytes::copy_from_slice(part)).await?;
    }
    sink.finish().await?;
    Ok(())
}
