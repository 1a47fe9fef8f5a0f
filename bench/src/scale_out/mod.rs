//! What a request costs in clusters of several sizes, whose clients and rows grow with them. One machine cannot show a speed-up, so
//! this measures processor time, and counts messages, fsyncs and round trips.
//!
//! `workloads` has the tables and their clients, `rows` generates what they write, and `usage` reads the counters.

mod rows;
mod usage;
mod workloads;

use crate::args::ScaleOutArgs;
use crate::cluster::until_idle;
use crate::relay::Relay;
use crate::report::{percentile, table_header};
use crate::servers::{Servers, VOTERS};
use crate::side_by_side;
use anyhow::{Context, Result, ensure};
use futures::future::try_join_all;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::time::sleep;
use usage::Usage;
use workloads::{Client, Tables, Workload};

/// All servers share one machine, and its load must not make any of them count as failed.
const FLAGS: [&str; 4] = ["--memory=1GiB", "--election-timeout=5s", "--disk-timeout=30s", "--node-hello-timeout=20s"];
/// The servers get this long to finish the warm-up, before the idle cluster is measured.
const AFTERMATH: Duration = Duration::from_secs(1);
const IDLE: Duration = Duration::from_secs(2);
/// Round trips are counted with this delay, which is long against the variation of a request's time.
const PROBE_DELAY_MS: u64 = 50;
const PROBES_COUNT: usize = 5;

/// The figures of one workload on one cluster.
struct Measurement {
    request: Usage,
    idle_second: Usage,
    round_trips: f64,
}

/// # Errors
/// A server's, a wrong number of rows, a server without rows, or a change of leader.
pub async fn run(args: &ScaleOutArgs) -> Result<()> {
    let is_chosen = |workload: &Workload| args.only.as_ref().is_none_or(|word| workload.name().contains(word.as_str()));
    let workloads = Workload::ALL.into_iter().filter(is_chosen).collect::<Vec<_>>();
    ensure!(!workloads.is_empty(), "--only matches none of {:?}", Workload::ALL.map(Workload::name));
    let mut sizes = args.servers.iter().map(|count| *count as usize).collect::<Vec<_>>();
    sizes.sort_unstable();

    let (mut ours, mut theirs) = (Vec::new(), Vec::new());
    for size in &sizes {
        ours.push(measure_cluster(args, &args.place.binary()?, *size, &workloads).await?);
        if let Some(baseline) = &args.baseline {
            theirs.push(measure_cluster(args, baseline, *size, &workloads).await?);
        }
    }
    print_figures(&sizes, &workloads, &ours);
    if args.baseline.is_some() {
        println!("\nThe baseline:");
        print_figures(&sizes, &workloads, &theirs);
        side_by_side::print_header("Processor time for a request, ms", &["this build", "baseline"]);
        for (at, workload) in workloads.iter().enumerate() {
            for ((size, ours), theirs) in sizes.iter().zip(&ours).zip(&theirs) {
                let times_ms = [ours[at].request.processor_ms, theirs[at].request.processor_ms];
                side_by_side::print_row(&format!("{}, {size} servers", workload.name()), &times_ms);
            }
        }
    }
    Ok(())
}

async fn measure_cluster(
    args: &ScaleOutArgs,
    binary: &Path,
    size: usize,
    workloads: &[Workload],
) -> Result<Vec<Measurement>> {
    let (relay, flags) = (Arc::new(Relay::default()), FLAGS.map(str::to_owned).to_vec());
    let servers = Servers::start_relayed(binary, &args.place.scratch, size, flags, Arc::clone(&relay)).await?;
    let mut measurements = Vec::new();
    for workload in workloads {
        let title = format!("{}, {size} servers", workload.name());
        let measurement = measure(args, &servers, &relay, *workload).await.with_context(|| title.clone())?;
        println!("{title}: {:.2} ms", measurement.request.processor_ms);
        measurements.push(measurement);
    }
    Ok(measurements)
}

async fn measure(args: &ScaleOutArgs, servers: &Servers, relay: &Relay, workload: Workload) -> Result<Measurement> {
    let (size, tables) = (servers.all.len(), Tables::create(servers, workload).await?);
    until_idle(&servers.ids()).await?;
    let mut clients = Vec::new();
    for (server, seed) in servers.all.iter().cycle().take(size * args.clients as usize).zip(1_u64..) {
        clients.push(tables.connect(server, seed).await?);
    }
    // One request creates the chunks and an agent's tables. The others fill caches, and open the connections between servers.
    send(&mut clients[..1], 1).await?;
    send(&mut clients, 1).await?;
    relay.set_delay_ms(args.delay_ms);
    sleep(AFTERMATH).await;
    let rest = async {
        sleep(IDLE).await;
        anyhow::Ok(())
    };
    let idle_second = Usage::of(servers, relay, rest).await?.per_second();
    let requests_count = args.requests as usize * workload.repetitions();
    let load = Usage::of(servers, relay, send(&mut clients, requests_count)).await?;
    relay.set_delay_ms(0);

    until_idle(&servers.ids()).await?;
    // The leader saves itself some round trips, which most servers cannot.
    let follower = &servers.all[(servers.leader().await? + 1) % VOTERS];
    let round_trips = count_round_trips(relay, tables.connect(follower, 0).await?).await?;

    tables.check_and_drop().await?;
    let units = (clients.len() * requests_count) as f64 * workload.units_per_request(size);
    Ok(Measurement { request: load.without(&idle_second).per(units), idle_second, round_trips })
}

/// Each round trip that a lone request waits for makes it slower by two delays.
async fn count_round_trips(relay: &Relay, mut client: Client<'_>) -> Result<f64> {
    // The first request of a session plans its statement.
    client.request().await?;
    let mut medians_ms = Vec::new();
    for delay_ms in [PROBE_DELAY_MS, 0] {
        relay.set_delay_ms(delay_ms);
        let mut times_ms = Vec::new();
        for _ in 0..PROBES_COUNT {
            // A request must not wait for the messages that follow the answer to the one before it.
            sleep(Duration::from_millis(4 * PROBE_DELAY_MS)).await;
            let started = Instant::now();
            client.request().await?;
            times_ms.push(started.elapsed().as_secs_f64() * 1e3);
        }
        medians_ms.push(percentile(&times_ms, 0.5));
    }
    Ok((medians_ms[0] - medians_ms[1]) / (2 * PROBE_DELAY_MS) as f64)
}

/// All clients run at once, and each sends `count` requests in a row.
async fn send(clients: &mut [Client<'_>], count: usize) -> Result<()> {
    let running = clients.iter_mut().map(|client| async move {
        for _ in 0..count {
            client.request().await?;
        }
        anyhow::Ok(())
    });
    try_join_all(running).await.map(drop)
}

/// `clusters` has the measurements of each size, in the order of the workloads.
fn print_figures(sizes: &[usize], workloads: &[Workload], clusters: &[Vec<Measurement>]) {
    let print_table = |title: &str, figure: fn(&Measurement) -> f64| {
        print_header(title, sizes);
        for (at, workload) in workloads.iter().enumerate() {
            print_row(workload.name(), clusters.iter().map(|cluster| figure(&cluster[at])));
        }
    };
    print_table("processor time for a request, ms", |it| it.request.processor_ms);
    print_table("messages for a request", |it| it.request.messages);
    print_table("fsyncs for a request", |it| it.request.fsyncs);
    print_table("round trips in a row for a lone request", |it| it.round_trips);
    print_table("the leader's share of the processor time, %", |it| {
        100.0 * it.request.leader_ms / it.request.processor_ms
    });
    print_table("the leader's raft thread, µs for a request", |it| it.request.raft_ms * 1e3);
    print_table("requests a second", |it| 1.0 / it.request.elapsed_s);

    let idle = clusters.iter().map(|cluster| &cluster[0].idle_second).collect::<Vec<_>>();
    print_header("an idle second", sizes);
    print_row("processor time, ms", idle.iter().map(|usage| usage.processor_ms));
    print_row("messages", idle.iter().map(|usage| usage.messages));
    print_row("fsyncs", idle.iter().map(|usage| usage.fsyncs));
}

fn print_header(title: &str, sizes: &[usize]) {
    let ratios = sizes[1..].iter().map(|size| format!("{size} over {}", sizes[0]));
    let titles = sizes.iter().map(|size| format!("{size} servers")).chain(ratios).collect::<Vec<_>>();
    println!("\n{}", table_header(title, titles.iter()));
}

/// Prints the figure of each size, and then that of each larger size over the smallest one's.
fn print_row(name: &str, figures: impl Iterator<Item = f64>) {
    let figures = figures.collect::<Vec<_>>();
    let ratios = figures[1..].iter().map(|figure| figure / figures[0]);
    side_by_side::print_cells(name, figures.iter().copied().chain(ratios));
}
