//! One cluster with one size of a workload: how it starts or continues, and how its answers are checked and timed.

use super::SizeArgs;
use super::figures::query_figure;
use super::state::State;
use super::workload::{Workload, Writer, cell};
use crate::answers::{Row, answer, difference};
use crate::application::side::OUR_SETTINGS;
use crate::cluster::read_bytes;
use crate::http::Connection;
use crate::load::{connect, retry, value};
use crate::process::remove_dir;
use crate::servers::Servers;
use crate::side_by_side::mean_ms;
use anyhow::{Context, Result, bail, ensure};
use futures::future::try_join_all;
use rand::SeedableRng;
use rand::rngs::StdRng;
use std::cell::Cell;
use std::ops::Range;
use std::time::{Duration, Instant};
use tokio_postgres::Client;

/// The folder of the servers, in that of the state.
pub const CLUSTER: &str = "cluster";
pub const POLL: Duration = Duration::from_millis(200);
pub const WAIT_TIMEOUT: Duration = Duration::from_secs(300);
/// At the default speed limit, a server gets over 200 GB in this time.
const COPY_TIMEOUT: Duration = Duration::from_secs(3600);

pub struct Trial<'a, W> {
    pub args: &'a SizeArgs,
    pub workload: W,
    pub state: &'a mut State,
    pub servers: Servers,
    rng: StdRng,
}

impl<'a, W: Workload> Trial<'a, W> {
    /// Afterwards the table has the periods that the state names, unless a restore is due.
    pub async fn open(args: &'a SizeArgs, workload: W, state: &'a mut State) -> Result<Self> {
        let (binary, dir) = (args.place.binary()?, state.dir.join(CLUSTER));
        if state.periods.is_empty() || state.is_restoring {
            remove_dir(&dir)?;
        }
        let mut servers = Servers::open_with(&binary, &dir, W::MEMORY_GIB).await?;
        if state.has_fourth_server {
            servers.join(&binary).await?;
        }
        let mut trial = Trial { args, workload, state, servers, rng: StdRng::seed_from_u64(42) };
        trial.until_healthy().await?;
        if trial.state.periods.is_empty() {
            workload.create(&trial.client(0).await?).await?;
        } else if !trial.state.is_restoring {
            trial.execute(&workload.discard(trial.state.kept().end)).await?;
            trial.servers.until_compacted().await?;
        }
        Ok(trial)
    }

    /// Consecutive numbers go to the servers in turn.
    async fn client(&self, number: usize) -> Result<Client> {
        let client = connect(&self.servers.all[number % self.servers.all.len()].url).await?;
        client.batch_execute(OUR_SETTINGS).await?;
        Ok(client)
    }

    pub async fn writers(&self, count: usize) -> Result<Vec<Writer>> {
        let mut writers = Vec::new();
        for (number, server) in self.servers.all.iter().cycle().take(count).enumerate() {
            writers.push(Writer { sql: self.client(number).await?, http: Connection::open(server.http_addr).await? });
        }
        Ok(writers)
    }

    pub async fn execute(&self, sql: &str) -> Result<()> {
        self.client(0).await?.batch_execute(sql).await.with_context(|| sql.to_owned())
    }

    pub async fn number(&self, sql: &str) -> Result<f64> {
        Ok(value(&self.client(0).await?, sql).await?.parse::<f64>()?)
    }

    /// An aggregate of the replicas that meet a condition.
    pub async fn replicas(&self, aggregate: &str, condition: &str) -> Result<f64> {
        self.number(&format!("SELECT coalesce({aggregate}, 0) FROM seriatim_information.replicas WHERE {condition}"))
            .await
    }

    /// Waits until every server tells a load balancer that it is ready.
    pub async fn until_ready(&mut self) -> Result<()> {
        self.servers.until_ready().await?;
        for server in &self.servers.all {
            retry(WAIT_TIMEOUT, 50, async || Connection::open(server.http_addr).await?.get("/readyz").await).await?;
        }
        Ok(())
    }

    /// Waits until every chunk has its replicas, and none is moving.
    pub async fn until_healthy(&mut self) -> Result<()> {
        let started = Instant::now();
        loop {
            self.servers.until_ready().await?;
            let Err(error) = self.check_health().await else { return Ok(()) };
            ensure!(started.elapsed() < COPY_TIMEOUT, "the cluster stays unhealthy: {error:#}");
            tokio::time::sleep(POLL.max(started.elapsed() / 100)).await;
        }
    }

    async fn check_health(&self) -> Result<()> {
        for server in &self.servers.all {
            Connection::open(server.http_addr).await?.get("/readyz").await?;
        }
        let count = self.replicas("count(*)", "state <> 'in sync' OR NOT node_up OR replaces IS NOT NULL").await?;
        ensure!(count == 0.0, "{count} replicas are behind or moving");
        ensure!(self.servers.gauge("seriatim_chunks_under_replicated").await? == 0.0, "replicas are missing");
        Ok(())
    }

    /// Compares the totals of each period with the generator's, and sees that there are no other rows.
    pub async fn check_rows(&self) -> Result<()> {
        let (workload, kept) = (self.workload, self.state.kept());
        for period in kept.clone() {
            let (start, end) = (workload.start(period), workload.start(period + 1));
            let statement = format!("SELECT {} FROM {} WHERE time >= {start} AND time < {end}", W::TOTALS, W::TABLE);
            let totals = std::slice::from_ref(&self.state.periods[period as usize].totals);
            check(&self.client(period as usize).await?, &statement, totals).await.context(statement)?;
        }
        self.check_count(0).await
    }

    /// The table must have the rows of its periods, and so many more.
    pub async fn check_count(&self, further_rows: u64) -> Result<()> {
        let (kept, statement) = (self.state.kept(), format!("SELECT count(*) FROM {}", W::TABLE));
        let count = (kept.end - kept.start) * self.workload.period_rows() + further_rows;
        check(&self.client(0).await?, &statement, &[vec![cell(count)]]).await.context(statement)
    }

    /// Records the mean processor time of each query. `occasion` begins the names of the figures.
    pub async fn time_queries(&mut self, occasion: &str, names: &[&str], periods: Range<u64>) -> Result<()> {
        let clients = try_join_all((0..self.servers.all.len()).map(|number| self.client(number))).await?;
        let (workload, ids, seconds) = (self.workload, [self.servers.ids()], self.args.seconds);
        for name in names {
            let (expected, rng) = (Cell::new(Vec::<Row>::new()), &mut self.rng);
            let next = || {
                let (statement, rows) = workload.question(name, periods.clone(), rng);
                expected.set(rows);
                statement
            };
            let ask = async |_: usize, round: usize, statement: &str| {
                let rows = expected.replace(Vec::new());
                check(&clients[round % clients.len()], statement, &rows).await
            };
            let times_ms = mean_ms(&ids, seconds, next, ask, |_: usize, _: &(), _: &()| None).await?;
            self.state.record(&query_figure(occasion, name), times_ms[0]);
        }
        Ok(())
    }

    /// Times the very first query by itself, and then all those of few series.
    pub async fn time_first_queries(&mut self, occasion: &str) -> Result<()> {
        let (client, ids, kept) = (self.client(0).await?, self.servers.ids(), self.state.kept());
        let (statement, rows) = self.workload.question(W::FIXED_QUERIES[0], kept.clone(), &mut self.rng);
        let read = || ids.iter().map(|id| read_bytes(*id)).sum::<Result<u64>>();
        let (before_bytes, started) = (read()?, Instant::now());
        check(&client, &statement, &rows).await.context(statement)?;
        self.state.record(&format!("{occasion}: the first query, ms elapsed"), started.elapsed().as_secs_f64() * 1e3);
        self.state.record(&format!("{occasion}: the first query, KiB read"), (read()? - before_bytes) as f64 / 1024.0);
        self.time_queries(occasion, W::FIXED_QUERIES, kept).await
    }
}

async fn check(client: &Client, statement: &str, expected: &[Row]) -> Result<()> {
    if let Some(difference) = difference(&answer(client, statement).await?, expected) {
        bail!("the answer is not the generator's: {difference}");
    }
    Ok(())
}
