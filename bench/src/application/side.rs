//! One of the systems that are compared: three servers of ours, or a TimescaleDB. Each has the tables in a schema named after the data.

use super::data::{Dataset, END_S};
use super::queries::{HOURLY, literal};
use crate::answers::{Row, answer};
use crate::cluster::{backend_id, local_backend, until_idle, used_ms};
use crate::load::{connect, value};
use crate::servers::Servers;
use crate::wire::Wire;
use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use futures::SinkExt;
use std::net::ToSocketAddrs;
use std::path::Path;
use std::pin::pin;
use tokio_postgres::config::Host;
use tokio_postgres::{Client, Config};

pub const COPY_ROWS: u64 = 100_000;
const COPY_SLOTS: u64 = 1000;
/// One CopyData message.
const BLOCK_BYTES: usize = 1 << 20;

/// Queries of `readings` are meant to read that table, and the new rows that are dropped must not stay in the aggregate.
pub const OUR_SETTINGS: &str = "SET seriatim.use_continuous_aggregates = off; SET seriatim.refresh_before_drop = off";
/// The time of workers would not be counted. A series may have more rows than one statement may decompress by default.
const PEER_SETTINGS: &str = "SET max_parallel_workers_per_gather = 0; SET max_parallel_maintenance_workers = 0;
    SET jit = off; SET random_page_cost = 1.1; SET timescaledb.max_tuples_decompressed_per_dml_transaction = 0";
const PEER_WRITERS: &str = "SELECT pid FROM pg_stat_activity
    WHERE backend_type IN ('checkpointer', 'background writer', 'walwriter')";

pub struct Side {
    pub name: &'static str,
    pub data: Dataset,
    urls: Vec<String>,
    /// There is one for each server.
    clients: Vec<Client>,
    /// The processes that work for those clients.
    pub ids: Vec<u32>,
    /// TimescaleDB has none.
    pub servers: Option<Servers>,
}

impl Side {
    /// The name that `prepare` gives its statement.
    pub const PREPARED: &str = "measured";

    pub async fn ours(name: &'static str, data: Dataset, binary: &Path, root: &Path) -> Result<Side> {
        let servers = Servers::open(binary, &root.join(data.name()).join(name)).await?;
        let urls = servers.all.iter().map(|server| server.url.clone()).collect();
        let mut side = Side { name, data, urls, clients: Vec::new(), ids: servers.ids(), servers: Some(servers) };
        side.clients = side.connect(side.urls.len()).await?;
        Ok(side)
    }

    pub async fn timescale(data: Dataset, url: &str) -> Result<Side> {
        connect(url).await?.batch_execute("CREATE EXTENSION IF NOT EXISTS timescaledb").await?;
        let urls = vec![url.to_owned()];
        let mut side = Side { name: "timescaledb", data, urls, clients: Vec::new(), ids: Vec::new(), servers: None };
        side.clients = side.connect(1).await?;
        side.ids.push(backend_id(&side.clients[0]).await?);
        for row in side.clients[0].query(PEER_WRITERS, &[]).await? {
            side.ids.push(u32::try_from(row.try_get::<_, i32>(0)?)?);
        }
        Ok(side)
    }

    /// New clients, which go to the servers in turn.
    pub async fn connect(&self, count: usize) -> Result<Vec<Client>> {
        let mut clients = Vec::new();
        for url in self.urls.iter().cycle().take(count) {
            let client = connect(url).await?;
            client.batch_execute(&self.settings()).await?;
            clients.push(client);
        }
        Ok(clients)
    }

    /// A new connection to each server, which has prepared the statement. Also returns the processes that work for them.
    pub fn prepare(&self, statement: &str) -> Result<(Vec<Wire>, Vec<u32>)> {
        let (mut wires, mut ids) = (Vec::new(), self.ids.clone());
        for url in &self.urls {
            let config = url.parse::<Config>()?;
            let Some(Host::Tcp(host)) = config.get_hosts().first() else { bail!("{url} names no host for TCP") };
            let port = config.get_ports().first().copied().unwrap_or(5432);
            let addr = (host.as_str(), port).to_socket_addrs()?.next().context("the host has no address")?;
            let mut wire = Wire::connect(addr, &format!("database\0{}\0", config.get_dbname().unwrap_or("postgres")))?;
            wire.query(&self.settings())?;
            wire.parse(Side::PREPARED, statement);
            wire.sync()?;
            if self.servers.is_none() {
                ids.push(local_backend(wire.backend_id)?);
            }
            wires.push(wire);
        }
        Ok((wires, ids))
    }

    fn settings(&self) -> String {
        let own = if self.servers.is_some() { OUR_SETTINGS } else { PEER_SETTINGS };
        format!("SET search_path = {}, public; {own}", self.data.name())
    }

    /// Loads the tables, unless they may be kept and are complete.
    ///
    /// Returns the processor time in µs, which kept tables lack, and the bytes, each for one row.
    pub async fn load(&self, may_keep: bool) -> Result<[f64; 2]> {
        let load_ms = if may_keep && self.is_loaded().await? {
            self.drop_new_rows().await?;
            self.settle("readings").await?;
            f64::NAN
        } else {
            self.fill().await?
        };
        self.for_each_row(load_ms, self.data.rows_count()).await
    }

    /// Checks that `readings` has so many rows, and returns the figures of `load`.
    pub async fn for_each_row(&self, load_ms: f64, rows_count: u64) -> Result<[f64; 2]> {
        let (client, schema) = (&self.clients[0], self.data.name());
        let count = value(client, "SELECT count(*) FROM readings").await?;
        ensure!(count == rows_count.to_string(), "{count} of {rows_count} rows were stored");
        let bytes = match &self.servers {
            Some(servers) => servers.table_bytes(&format!("{schema}.readings")).await?,
            None => value(client, "SELECT hypertable_size('readings')").await?.parse::<f64>()?,
        };
        Ok([load_ms * 1e3, bytes].map(|total| total / rows_count as f64))
    }

    /// Returns the processor time in ms that `readings` took.
    async fn fill(&self) -> Result<f64> {
        let (client, data) = (&self.clients[0], self.data);
        self.create(&data.schema()).await?;
        for first in (0..data.slots).step_by(COPY_SLOTS as usize) {
            copy(client, "sensors", data.sensors(first..data.slots.min(first + COPY_SLOTS))).await?;
        }
        self.execute("VACUUM ANALYZE sensors").await?;
        let before_ms = used_ms(&self.ids)?;
        for first in (0..data.rows_count()).step_by(COPY_ROWS as usize) {
            copy(client, "readings", data.readings(first..data.rows_count().min(first + COPY_ROWS))).await?;
        }
        // A policy would not have compressed the newest chunk yet.
        let older = format!("show_chunks('readings', older_than => timestamptz {})", literal(END_S - 1));
        self.execute(&format!("SELECT compress_chunk(chunk) FROM {older} chunk")).await?;
        self.settle("readings").await?;
        let load_ms = used_ms(&self.ids)? - before_ms;
        self.execute(HOURLY).await?;
        self.settle("hourly").await?;
        self.mark_loaded().await?;
        Ok(load_ms)
    }

    /// Replaces the schema by one with these tables.
    pub async fn create(&self, tables: &str) -> Result<()> {
        self.drop_schema().await?;
        self.execute(&format!("CREATE SCHEMA {}", self.data.name())).await?;
        self.execute(tables).await
    }

    pub async fn mark_loaded(&self) -> Result<()> {
        self.execute("CREATE TABLE loaded (id int)").await
    }

    pub async fn is_loaded(&self) -> Result<bool> {
        let sql = format!("SELECT to_regclass('{}.loaded') IS NOT NULL", self.data.name());
        Ok(value(&self.clients[0], &sql).await? == "t")
    }

    pub async fn settle(&self, table: &str) -> Result<()> {
        self.execute(&format!("VACUUM ANALYZE {table}")).await?;
        match &self.servers {
            Some(servers) => servers.until_settled().await,
            None => until_idle(&self.ids).await,
        }
    }

    pub async fn until_compacted(&self) -> Result<()> {
        match &self.servers {
            Some(servers) => servers.until_compacted().await,
            None => until_idle(&self.ids).await,
        }
    }

    /// Drops what was written after the end of the history.
    pub async fn drop_new_rows(&self) -> Result<()> {
        self.execute(&format!("SELECT drop_chunks('readings', newer_than => timestamptz {})", literal(END_S))).await
    }

    pub async fn drop_schema(&self) -> Result<()> {
        self.execute(&format!("DROP SCHEMA IF EXISTS {} CASCADE", self.data.name())).await
    }

    /// Each round goes to the next server. A change is rolled back, and its answer is the number of its rows.
    pub async fn ask(&self, round: usize, statement: &str) -> Result<Vec<Row>> {
        let client = &self.clients[round % self.clients.len()];
        if statement.starts_with("SELECT") {
            return answer(client, statement).await;
        }
        client.batch_execute("BEGIN").await?;
        let count = client.execute(statement, &[]).await?;
        client.batch_execute("ROLLBACK").await?;
        Ok(vec![vec![Some(count.to_string())]])
    }

    /// Empties the caches of our servers.
    pub async fn restart(&mut self) -> Result<()> {
        let servers = self.servers.as_mut().context("only our own servers are restarted")?;
        servers.restart().await?;
        self.ids = servers.ids();
        self.clients = self.connect(self.urls.len()).await?;
        Ok(())
    }

    /// Uses the client whose processor time is counted.
    pub async fn copy(&self, table: &str, text: String) -> Result<()> {
        copy(&self.clients[0], table, text).await
    }

    pub async fn execute(&self, sql: &str) -> Result<()> {
        self.clients[0].batch_execute(sql).await.with_context(|| sql.to_owned())
    }
}

pub async fn copy(client: &Client, table: &str, text: String) -> Result<()> {
    let statement = format!("COPY {table} FROM STDIN");
    let mut sink = pin!(client.copy_in::<_, Bytes>(&statement).await?);
    for block in text.as_bytes().chunks(BLOCK_BYTES) {
        sink.send(Bytes::copy_from_slice(block)).await?;
    }
    sink.finish().await.map(drop).with_context(|| statement.clone())
}
