//! What a few rows cost on three servers. The peer is a PostgreSQL with a synchronous standby and plain tables. All processes of
//! each side are counted.
//!
//! `cases` has the statements of a lone client, and `calls` counts its system calls. `concurrent` measures many clients.

mod calls;
mod cases;
mod concurrent;

use crate::args::PlaceArgs;
use crate::cluster::{backend_id, processor_time};
use crate::load::{connect, value};
use crate::servers::{Servers, VOTERS};
use crate::side_by_side::{print_header, print_row, print_rows, print_summary};
use crate::wire::Wire;
use anyhow::{Context, Result, ensure};
use cases::{CASES, Case, Client, TABLES};
use clap::Parser;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// The sides take turns, so that a change in the machine's speed affects all of them.
const TURNS: u32 = 4;
const WARM_RUNS: u32 = 8;
const TRACED_RUNS: u32 = 500;

#[derive(Parser)]
pub struct CommitsArgs {
    /// A PostgreSQL on this machine that trusts the role `postgres`, e.g. `127.0.0.1:5432`. Its tables `readings`,
    /// `checked_readings`, `sensor_readings`, `linked_readings` and `linked_sensors` are dropped.
    #[arg(long, requires = "standby")]
    against: Option<SocketAddr>,
    /// Its synchronous standby, on this machine too.
    #[arg(long, requires = "against")]
    standby: Option<SocketAddr>,
    /// Another seriatim, which is measured in the same way.
    #[arg(long)]
    baseline: Option<PathBuf>,
    /// Connections that commit at the same time, one run for each number. They are spread over the servers.
    #[arg(long, value_delimiter = ',', default_value = "1,96", value_parser = clap::value_parser!(u32).range(1..))]
    clients: Vec<u32>,
    /// Seconds for each case on each side. The runs of `--clients` take that long twice.
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u64).range(1..))]
    seconds: u64,
    #[command(flatten)]
    place: PlaceArgs,
}

struct Side {
    name: &'static str,
    /// The first of our servers does not lead, and a lone client uses it.
    addrs: Vec<SocketAddr>,
    /// These processes are counted, and their children.
    parents: Vec<u32>,
    inserted: AtomicU64,
    servers: Option<Servers>,
}

/// # Errors
/// A server's, and when it does not have exactly the rows that were sent.
pub async fn run(args: &CommitsArgs) -> Result<()> {
    let mut sides = vec![Side::start("Seriatim", &args.place.binary()?, &args.place.scratch).await?];
    if let Some(binary) = &args.baseline {
        sides.push(Side::start("baseline", binary, &args.place.scratch).await?);
    }
    if let Some((primary, standby)) = args.against.zip(args.standby) {
        sides.push(Side::postgres(primary, standby).await?);
    }
    for side in &sides {
        TABLES.into_iter().try_for_each(|(table, check)| side.create_table(table, check))?;
    }
    let length = Duration::from_secs(args.seconds);
    tokio::task::block_in_place(|| measure_lone_client(&sides, length))?;
    for side in &sides {
        let count = "SELECT (SELECT count(*) FROM readings) + (SELECT count(*) FROM checked_readings)";
        let stored: u64 = value(&connect(&url(side.addrs[0])).await?, count).await?.parse()?;
        let sent = side.inserted.load(Ordering::Relaxed);
        ensure!(stored == sent, "{} has {stored} rows instead of {sent}", side.name);
    }
    for count in &args.clients {
        concurrent::run(&sides, *count, length).await?;
    }
    Ok(())
}

fn measure_lone_client(sides: &[Side], length: Duration) -> Result<()> {
    let names = sides.iter().map(|side| side.name).collect::<Vec<_>>();
    let mut clients = sides.iter().map(Side::connect).collect::<Result<Vec<_>>>()?;

    print_header("Processor time, ms", &names);
    let mut rows = Vec::new();
    for (name, case) in CASES {
        let mut row = vec![0.0; sides.len()];
        clients.iter_mut().try_for_each(|client| (0..WARM_RUNS).try_for_each(|_| client.run(case)))?;
        for at in (0..TURNS).flat_map(|_| 0..sides.len()) {
            row[at] += sides[at].mean_ms(|| repeat(length / TURNS, || clients[at].run(case)))? / f64::from(TURNS);
        }
        print_row(name, &row);
        rows.push(row);
    }
    print_summary("all cases", &rows);

    print_header("For an `INSERT` of one row", &names);
    let counts = sides.iter().zip(&mut clients).map(|(side, client)| {
        (0..TRACED_RUNS).try_for_each(|_| client.run(Case::Insert))?;
        let counts = calls::count(&side.ids(), || (0..TRACED_RUNS).try_for_each(|_| client.run(Case::Insert)))?;
        Ok(counts.map(|count| count / f64::from(TRACED_RUNS)))
    });
    match counts.collect::<Result<Vec<_>>>() {
        Ok(counts) => print_rows(calls::NAMES, &counts),
        Err(why) => println!("The system calls are left out: {why:#}"),
    }
    Ok(())
}

impl Side {
    async fn start(name: &'static str, binary: &Path, scratch: &Path) -> Result<Side> {
        let servers = Servers::start_with(binary, scratch, VOTERS, Vec::new()).await?;
        let leader = servers.leader().await?;
        let addrs = (1..=VOTERS).map(|offset| servers.all[(leader + offset) % VOTERS].sql_addr).collect();
        Ok(Side { name, addrs, parents: servers.ids(), inserted: AtomicU64::new(0), servers: Some(servers) })
    }

    async fn postgres(addr: SocketAddr, standby: SocketAddr) -> Result<Side> {
        let clients = [connect(&url(addr)).await?, connect(&url(standby)).await?];
        let standbys = value(&clients[0], "SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'sync'").await?;
        ensure!(standbys == "1", "PostgreSQL must have one synchronous standby");
        let mut parents = Vec::new();
        for client in &clients {
            parents.push(parent(backend_id(client).await?).context("a backend has ended")?);
        }
        Ok(Side { name: "PostgreSQL", addrs: vec![addr], parents, inserted: AtomicU64::new(0), servers: None })
    }

    fn create_table(&self, table: &str, check: &str) -> Result<()> {
        let mut wire = Wire::connect(self.addrs[0], "")?;
        wire.query(&format!(
            "DROP TABLE IF EXISTS {table};
             CREATE TABLE {table} (sensor int, time timestamptz, value float8 {check}, PRIMARY KEY (sensor, time))"
        ))?;
        if self.servers.is_some() {
            wire.query(&format!("SELECT create_hypertable('{table}', 'time')"))?;
        }
        Ok(())
    }

    fn connect(&self) -> Result<Client<'_>> {
        Client::connect(self.addrs[0], &self.inserted)
    }

    fn ids(&self) -> Vec<u32> {
        let all = std::fs::read_dir("/proc").into_iter().flatten();
        let all = all.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok());
        all.filter(|id| self.parents.contains(id) || parent(*id).is_some_and(|it| self.parents.contains(&it))).collect()
    }

    /// The processor time of one run. `work` returns the number of its runs. A process that ends meanwhile is not counted.
    fn mean_ms(&self, work: impl FnOnce() -> Result<f64>) -> Result<f64> {
        let before = self.ids().into_iter().filter_map(|id| Some((id, processor_time(id).ok()?))).collect::<Vec<_>>();
        let runs = work()?;
        let used = before.into_iter().filter_map(|(id, before)| processor_time(id).ok()?.checked_sub(before));
        Ok(used.sum::<Duration>().as_secs_f64() * 1e3 / runs)
    }
}

/// One-row commits a second into the table `a`, which has a time, an integer and a float.
///
/// # Errors
/// The server's.
pub fn of_one_row_per_s(addr: SocketAddr, clients: u32, length: Duration) -> Result<f64> {
    let connect = |number: u32| {
        anyhow::Ok((Wire::connect(addr, "")?, format!("INSERT INTO a VALUES ('2024-01-01', {number}, 0)")))
    };
    tokio::task::block_in_place(|| {
        let mut all = (0..clients).map(connect).collect::<Result<Vec<(Wire, String)>>>()?;
        let started = Instant::now();
        let runs = repeat_together(all.as_mut_slice(), length, |(wire, sql)| wire.query(sql).map(drop))?;
        Ok(runs / started.elapsed().as_secs_f64())
    })
}

/// Returns how often all clients have done their `work`, each on its own thread.
fn repeat_together<C: Send>(
    clients: &mut [C],
    length: Duration,
    work: impl Fn(&mut C) -> Result<()> + Sync,
) -> Result<f64> {
    std::thread::scope(|scope| {
        let threads = clients.iter_mut().map(|client| scope.spawn(|| repeat(length, || work(client))));
        let threads = threads.collect::<Vec<_>>();
        threads.into_iter().map(|thread| thread.join().expect("a client does not panic")).sum::<Result<f64>>()
    })
}

/// Returns how often `work` has run.
fn repeat(length: Duration, mut work: impl FnMut() -> Result<()>) -> Result<f64> {
    let (started, mut runs) = (Instant::now(), 0.0);
    while started.elapsed() < length {
        work()?;
        runs += 1.0;
    }
    Ok(runs)
}

fn url(addr: SocketAddr) -> String {
    format!("host={} port={} user=postgres", addr.ip(), addr.port())
}

fn parent(id: u32) -> Option<u32> {
    let status = std::fs::read_to_string(format!("/proc/{id}/status")).ok()?;
    status.lines().find_map(|line| line.strip_prefix("PPid:")?.trim().parse().ok())
}
