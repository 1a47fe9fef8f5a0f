//! How the work of a cluster divides among its servers. One machine cannot show a speed-up, so this measures processor time.
//!
//! `workloads` has the requests, and `projection` calculates the figures for more machines.

mod projection;
mod workloads;

use crate::args::ScaleOutArgs;
use crate::load::{connect, value};
use crate::report::{table_header, table_row};
use crate::servers::{Server, Servers, VOTERS};
use anyhow::{Result, ensure};
use futures::future::try_join_all;
use projection::Cost;
use rand::SeedableRng;
use rand::rngs::StdRng;
use std::sync::atomic::AtomicUsize;
use std::time::{Duration, Instant};
use workloads::{Connection, Workload};

const COMMITTING_CLIENTS: usize = 200;
/// The projection is for clusters of these sizes, with so many cores in each machine.
const MACHINES: [usize; 4] = [3, 10, 30, 100];
const CORES: usize = 16;

/// The processor time of one measurement.
struct Sample {
    /// By server.
    seconds: Vec<f64>,
    leader: usize,
    raft_seconds: f64,
    wall_seconds: f64,
    units: usize,
}

/// The measurements of a cluster whose leader has neither rows nor clients.
struct Dedicated {
    idle: Sample,
    /// By workload.
    samples: Vec<Sample>,
}

/// Prints each table when it has it.
///
/// # Errors
/// A server's, a wrong number of rows, or a change of leader.
pub async fn run(args: &ScaleOutArgs) -> Result<()> {
    let is_chosen = |workload: &Workload| args.only.as_ref().is_none_or(|word| workload.name().contains(word));
    let workloads = Workload::ALL.into_iter().filter(is_chosen).collect::<Vec<_>>();
    let (of_three, commits) = three_servers(args, &workloads).await?;
    let mut clusters = Vec::new();
    for count in &args.servers {
        clusters.push(dedicated_leader(args, &workloads, *count as usize).await?);
    }
    print_leader_shares(&workloads, &clusters);
    print_projection(&workloads, &of_three, &clusters, &commits);
    Ok(())
}

/// Returns the sample of each workload, and that of many clients who commit.
async fn three_servers(args: &ScaleOutArgs, workloads: &[Workload]) -> Result<(Vec<Sample>, Sample)> {
    let mut clusters = Vec::new();
    for binary in [args.place.binary()?].iter().chain(&args.baseline) {
        let servers = Servers::start(binary, &args.place.scratch, VOTERS).await?;
        workloads::create_tables(&servers.all[0]).await?;
        clusters.push(servers);
    }
    let mut titles = vec!["unit", "leader", "other servers", "µs per unit"];
    if args.baseline.is_some() {
        titles.extend(["baseline: leader", "other servers", "µs per unit", "ratio"]);
    }
    println!("\n{}", table_header("Three servers", titles.iter()));
    let (duration, mut ours) = (Duration::from_secs(args.seconds), Vec::new());
    for workload in workloads {
        let (mut cells, mut samples) = (vec![workload.unit().to_owned()], Vec::new());
        for servers in &clusters {
            let clients = vec![servers.all.iter().collect(); args.clients as usize];
            let sample = measure(servers, *workload, &clients, duration).await?;
            let others = (0..VOTERS).filter(|server| *server != sample.leader).map(|server| sample.percent(server));
            cells.extend([
                sample.percent(sample.leader),
                others.collect::<Vec<_>>().join(", "),
                format!("{:.2}", sample.unit_us()),
            ]);
            samples.push(sample);
        }
        cells.extend(samples.get(1).map(|baseline| format!("{:.2}", samples[0].unit_us() / baseline.unit_us())));
        print_row(workload.name(), cells);
        ours.push(samples.swap_remove(0));
    }

    let titles = ["commits/s", "all processes, µs per commit", "the leader's raft thread, µs per commit"];
    println!("\n{}", table_header(&format!("{COMMITTING_CLIENTS} clients"), titles.iter()));
    let mut commits = Vec::new();
    for (servers, name) in clusters.iter().zip(["1-row INSERT", "baseline"]) {
        let clients =
            servers.all.iter().cycle().take(COMMITTING_CLIENTS).map(|server| vec![server]).collect::<Vec<_>>();
        let sample = measure(servers, Workload::InsertOne, &clients, 2 * duration).await?;
        let figures =
            [sample.units as f64 / sample.wall_seconds, sample.unit_us(), sample.per_unit_us(sample.raft_seconds)];
        print_row(name, figures.map(|figure| format!("{figure:.1}")));
        commits.push(sample);
    }
    Ok((ours, commits.swap_remove(0)))
}

async fn dedicated_leader(args: &ScaleOutArgs, workloads: &[Workload], count: usize) -> Result<Dedicated> {
    let servers = Servers::start(&args.place.binary()?, &args.place.scratch, count).await?;
    let leader = servers.leader().await?;
    let mut gateways = servers.all.iter().collect::<Vec<_>>();
    gateways.remove(leader);
    let (client, node) = (connect(&gateways[0].url).await?, format!("dn{}", leader + 1));
    client.batch_execute(&format!("SELECT seriatim.drain_data_node('{node}')")).await?;
    workloads::create_tables(gateways[0]).await?;

    let duration = Duration::from_secs(args.seconds);
    let rest = async {
        tokio::time::sleep(duration).await;
        Ok(0)
    };
    let idle = Sample::of(&servers, rest).await?;
    let (clients, mut samples) = (vec![gateways; args.clients as usize], Vec::new());
    for workload in workloads {
        samples.push(measure(&servers, *workload, &clients, duration).await?);
    }
    let replicas = format!("SELECT count(*) FROM seriatim_information.replicas WHERE node_name = '{node}'");
    ensure!(value(&client, &replicas).await? == "0", "the leader has rows");
    ensure!(samples.iter().all(|sample| sample.leader == leader), "the leader has changed");
    Ok(Dedicated { idle, samples })
}

/// Each client sends its requests to its servers in turn.
async fn measure(
    servers: &Servers,
    workload: Workload,
    clients: &[Vec<&Server>],
    duration: Duration,
) -> Result<Sample> {
    let (next_step, mut rng, mut pools) = (&AtomicUsize::new(1), StdRng::seed_from_u64(0), Vec::new());
    for (number, own) in clients.iter().enumerate() {
        let mut pool = try_join_all(own.iter().map(|server| Connection::open(server, workload))).await?;
        pool.rotate_left(number % own.len());
        pools.push(pool);
    }
    // The first requests create chunks and fill caches.
    for connection in &pools[0] {
        connection.request(next_step, &mut rng).await?;
    }
    let (sealer, end) = (connect(&clients[0][0].url).await?, Instant::now() + duration);
    let running = pools.iter().zip(1..).map(|(pool, seed)| async move {
        let (mut rng, mut units) = (StdRng::seed_from_u64(seed), 0);
        for connection in pool.iter().cycle().take_while(|_| Instant::now() < end) {
            units += connection.request(next_step, &mut rng).await?;
        }
        anyhow::Ok(units)
    });
    let work = async {
        let units = try_join_all(running).await?.into_iter().sum::<usize>();
        // Otherwise a part of the nodes' work would be missed.
        if let Some(table) = workload.written_table() {
            workloads::seal(&sealer, table).await?;
        }
        anyhow::Ok(units)
    };
    Sample::of(servers, work).await
}

impl Sample {
    /// `work` returns its units.
    async fn of(servers: &Servers, work: impl Future<Output = Result<usize>>) -> Result<Sample> {
        let leader = servers.leader().await?;
        let (before, raft_before, started) = (servers.seconds()?, servers.all[leader].raft_seconds()?, Instant::now());
        let units = work.await?;
        let wall_seconds = started.elapsed().as_secs_f64();
        let seconds = servers.seconds()?.iter().zip(before).map(|(after, before)| after - before).collect();
        let raft_seconds = servers.all[leader].raft_seconds()? - raft_before;
        ensure!(servers.leader().await? == leader, "the leader changed during a measurement");
        Ok(Sample { seconds, leader, raft_seconds, wall_seconds, units })
    }

    fn total_seconds(&self) -> f64 {
        self.seconds.iter().sum()
    }

    fn leader_seconds(&self) -> f64 {
        self.seconds[self.leader]
    }

    fn percent(&self, server: usize) -> String {
        format!("{:.1} %", 100.0 * self.seconds[server] / self.total_seconds())
    }

    fn per_unit_us(&self, seconds: f64) -> f64 {
        seconds * 1e6 / self.units as f64
    }

    fn unit_us(&self) -> f64 {
        self.per_unit_us(self.total_seconds())
    }
}

impl Dedicated {
    /// Leaves out what the idle cluster uses, because that does not grow with the load.
    fn cost(&self, workload: usize) -> Cost {
        /// The resolution of a process's time.
        const TICK_SECONDS: f64 = 0.01;
        let (sample, idle) = (&self.samples[workload], &self.idle);
        let busy_us = |part: fn(&Sample) -> f64| {
            sample.per_unit_us((part(sample) - part(idle) * sample.wall_seconds / idle.wall_seconds).max(TICK_SECONDS))
        };
        let leader_us = busy_us(Sample::leader_seconds);
        Cost { servers: sample.seconds.len(), leader_us, others_us: busy_us(Sample::total_seconds) - leader_us }
    }
}

fn print_leader_shares(workloads: &[Workload], clusters: &[Dedicated]) {
    let titles = clusters.iter().map(|cluster| format!("{} servers", cluster.idle.seconds.len()));
    println!("\n{}", table_header("Share of a leader without rows or clients, of the time per unit", titles));
    for (index, workload) in workloads.iter().enumerate() {
        let samples = clusters.iter().map(|cluster| &cluster.samples[index]);
        print_row(workload.name(), samples.map(|it| format!("{} of {:.2} µs", it.percent(it.leader), it.unit_us())));
    }
    let cores = |idle: &Sample| {
        format!("{:.3} of {:.3}", idle.leader_seconds() / idle.wall_seconds, idle.total_seconds() / idle.wall_seconds)
    };
    print_row("idle, cores", clusters.iter().map(|cluster| cores(&cluster.idle)));
}

fn print_projection(workloads: &[Workload], of_three: &[Sample], clusters: &[Dedicated], commits: &Sample) {
    let titles = MACHINES.iter().map(|machines| format!("{machines} machines"));
    println!("\n{}", table_header("Calculated gain (the leader's limit)", titles));
    for (index, (workload, sample)) in workloads.iter().zip(of_three).enumerate() {
        let costs = clusters.iter().map(|cluster| cluster.cost(index)).collect::<Vec<_>>();
        let cell = |machines: usize| {
            if machines == VOTERS {
                return format!("{:.1}", sample.total_seconds() / sample.seconds.iter().copied().fold(0.0, f64::max));
            }
            let gain = projection::gain(&costs, machines);
            format!("{:.1} ({:.0})", gain.expected, gain.leader_limit)
        };
        print_row(workload.name(), MACHINES.map(cell));
    }
    let load = |machines: usize| (machines * CORES) as f64 * commits.raft_seconds / commits.total_seconds();
    let name = format!("load of the raft thread, if {CORES} cores per machine commit single rows");
    print_row(&name, MACHINES.map(|machines| format!("{:.2}", load(machines))));
}

fn print_row(name: &str, cells: impl IntoIterator<Item = String>) {
    println!("{}", table_row(name, cells));
}
