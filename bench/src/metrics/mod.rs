//! Remote write and PromQL, beside Prometheus and VictoriaMetrics: the same `samples` go to each server, which then answers the same `panels`.
//! `history` does so with days of samples.

mod history;
mod panels;
pub mod peers;
pub mod samples;

use crate::args::MetricsArgs;
use crate::cluster::{Cluster, Mode, joint_peak_mib, processor_time};
use crate::http::Connection;
use crate::load::{connect, value};
use crate::process::scratch_dir;
use crate::report::{cell, table_header, table_row};
use anyhow::{Result, ensure};
use panels::Panel;
use peers::Peer;
use samples::Scrapes;
use std::net::SocketAddr;
use std::time::{Duration, Instant, SystemTime};

/// Servers finish a write in the background, and VictoriaMetrics shows its samples only then.
const AFTERMATH: Duration = Duration::from_secs(5);

/// One column of the report.
struct Measured {
    name: &'static str,
    /// Samples a second, microseconds of processor time for a sample, and the processes' joint peak memory in MiB, before and after the panels.
    write: Option<[f64; 4]>,
    panels: Vec<Panel>,
}

/// # Errors
/// A server's, and when samples are missing.
pub async fn run(args: &MetricsArgs) -> Result<()> {
    for series in &args.series {
        if let Some(days) = args.days {
            history::run(args, *series, days).await?;
            continue;
        }
        let end_s = (SystemTime::UNIX_EPOCH.elapsed()?.as_secs() / 60 - 2) * 60;
        let scrapes = Scrapes::new(*series, (args.samples / series).max(10), end_s);
        let cluster = args.place.start_cluster(Mode::Processes(2), &[]).await?;
        let mut all = measure_ours(cluster, &scrapes).await?;
        for (program, arguments) in peers::ALL.iter().filter(|_| args.peers) {
            let dir = scratch_dir(&args.place.scratch)?;
            let peer = Peer::start(program, arguments, dir.path()).await?;
            all.push(measure(program, peer.addr, &[peer.process.0.id()], &scrapes).await?);
        }
        println!("\n{series} series, {} samples\n", scrapes.samples);
        print_table(&all);
    }
    Ok(())
}

async fn measure_ours(cluster: Cluster, scrapes: &Scrapes) -> Result<Vec<Measured>> {
    let recent = measure("seriatim", cluster.http_addr(), &cluster.ids(), scrapes).await?;
    println!("peak memory after the queries, MiB: {:?}", cluster.peak_mib());
    let client = connect(&cluster.url()).await?;
    let rows = value(&client, "SELECT count(*) FROM prometheus").await?;
    ensure!(rows == scrapes.samples.to_string(), "{rows} of {} samples were stored", scrapes.samples);
    client.batch_execute("ALTER TABLE prometheus SET (timescaledb.compress)").await?;
    client.batch_execute("SELECT compress_chunk(c) FROM show_chunks('prometheus') c").await?;
    let bytes = value(&client, "SELECT hypertable_size('prometheus')").await?.parse::<f64>()?;
    println!("{:.1} bytes for a compressed sample", bytes / scrapes.samples as f64);
    let panels = panels::time(cluster.http_addr(), scrapes).await?;
    Ok(vec![recent, Measured { name: "seriatim, compressed", write: None, panels }])
}

async fn measure(name: &'static str, addr: SocketAddr, processes: &[u32], scrapes: &Scrapes) -> Result<Measured> {
    let used = || processes.iter().map(|id| processor_time(*id)).sum::<Result<Duration>>();
    let (mut connection, before, started) = (Connection::open(addr).await?, used()?, Instant::now());
    for body in &scrapes.requests {
        connection.remote_write(body.clone()).await?;
    }
    let rate = scrapes.samples as f64 / started.elapsed().as_secs_f64();
    tokio::time::sleep(AFTERMATH).await;
    let sample_us = (used()? - before).as_secs_f64() * 1e6 / scrapes.samples as f64;
    let mib = joint_peak_mib(processes);
    println!("{name}: {rate:.0} samples/s, {sample_us:.2} µs for a sample, {mib} MiB");
    let panels = panels::time(addr, scrapes).await?;
    Ok(Measured { name, write: Some([rate, sample_us, mib as f64, joint_peak_mib(processes) as f64]), panels })
}

fn print_table(all: &[Measured]) {
    let row = |label: &str, cell: &dyn Fn(&Measured) -> String| println!("{}", table_row(label, all.iter().map(cell)));
    println!("{}", table_header("", all.iter().map(|one| one.name)));
    for (at, (label, places)) in
        [("samples/s", 0), ("CPU for a sample, µs", 2), ("peak memory, MiB", 0), ("the same after the dashboard", 0)]
            .into_iter()
            .enumerate()
    {
        row(label, &|one| one.write.map_or("-".to_owned(), |write| format!("{:.places$}", write[at])));
    }
    for (at, ours) in all[0].panels.iter().enumerate() {
        row(&format!("{}, ms", ours.timing.name), &|one| {
            let panel = &one.panels[at];
            cell(&panel.timing, &ours.timing) + if panel.has_values_of(ours) { "" } else { " (other values)" }
        });
    }
    let total = |one: &Measured, ms: fn(&Panel) -> f64| format!("{:.1}", one.panels.iter().map(ms).sum::<f64>());
    row("the whole dashboard, ms", &|one| total(one, |panel| panel.timing.p50_ms));
    row("its first run, ms", &|one| total(one, |panel| panel.first_ms));
}
