//! The TSBS queries on two copies of the same rows: one is local, and one is tiered and in the cache.

use super::{TieredCluster, TiersArgs, time_ms};
use crate::load::{self, connect};
use crate::report::{geometric_mean, percentile};
use crate::timing::fetch;
use crate::workload::{Dialect, devops};
use anyhow::{Result, ensure};

pub async fn run(tiered: &TieredCluster, args: &TiersArgs) -> Result<()> {
    let workload = devops::generate(&tiered.dir.join("csv"), args.series, 24, 42, "12 hours", 10)?;
    tiered.client.batch_execute("CREATE DATABASE untiered").await?;
    let urls = [tiered.cluster.url() + " dbname=untiered", tiered.cluster.url()];
    for url in &urls {
        load::load(url, Dialect::Timescale, &workload, 2).await?;
        load::finish_load(url, Dialect::Timescale, &workload).await?;
    }
    tiered.tier(workload.main().name).await?;
    let (clients, mut ratios) = ([connect(&urls[0]).await?, connect(&urls[1]).await?], Vec::new());
    println!("\n| {} | Local, ms | Cached, ms | Ratio | Requests |\n|---|---:|---:|---:|---:|", workload.title);
    for kind in (workload.kinds)(Dialect::Timescale) {
        for statement in &kind.statements {
            let (local, cached) = (fetch(&clients[0], statement).await?, fetch(&clients[1], statement).await?);
            ensure!(local == cached, "{cached} rows instead of {local}: {statement}");
        }
        tiered.proxy.take_requests();
        let mut times_ms = [Vec::new(), Vec::new()];
        for turn in 0..args.turns as usize {
            for statement in &kind.statements {
                for side in [turn % 2, 1 - turn % 2] {
                    times_ms[side].push(time_ms(&clients[side], statement).await?);
                }
            }
        }
        let [local, cached] = times_ms.map(|times_ms| percentile(&times_ms, 0.5));
        let (ratio, count) = (cached / local, tiered.proxy.take_reads_count());
        println!("| {} | {local:.2} | {cached:.2} | {ratio:.2} | {count} |", kind.name);
        ratios.push(ratio);
    }
    println!("| Geometric mean | | | {:.2} | |", geometric_mean(ratios.into_iter()).unwrap_or(f64::NAN));
    Ok(())
}
