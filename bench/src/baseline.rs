//! `--baseline`: two binaries run side by side, and take turns at the same work.

use crate::answers::answer;
use crate::args::ComparisonArgs;
use crate::cluster::{Cluster, Mode};
use crate::load::{connect, finish_load, load};
use crate::paired::{self, Comparison, Run};
use crate::timing::fetch;
use crate::workload::{Dialect, Workload};
use anyhow::{Context, Result};
use std::path::Path;
use tokio_postgres::Client;

pub const SIDES: [&str; 2] = ["baseline", "this build"];
/// The load gets as much time as so many queries.
const LOAD_SHARE: f64 = 20.0;

/// A cluster for each side of a comparison.
pub struct Pair {
    pub clusters: [Cluster; 2],
    pub clients: [Client; 2],
    pub ids: [Vec<u32>; 2],
}

impl Pair {
    pub async fn start(binaries: [&Path; 2], scratch: &Path, mode: Mode, flags: &[&str]) -> Result<Pair> {
        let flags = [&["--log", "error"], flags].concat();
        let start = |side: usize| Cluster::start(binaries[side], scratch, mode, false, &flags, Vec::new());
        let clusters = [start(0).await?, start(1).await?];
        let clients = [connect(&clusters[0].url()).await?, connect(&clusters[1].url()).await?];
        Ok(Pair { ids: clusters.each_ref().map(Cluster::ids), clusters, clients })
    }

    /// Runs on both sides at once.
    pub async fn execute(&self, sql: &str) -> Result<()> {
        let [first, second] = &self.clients;
        futures::try_join!(first.batch_execute(sql), second.batch_execute(sql))
            .map(drop)
            .with_context(|| sql.to_owned())
    }

    /// Prints a row of the table. One run consists of all `timed` statements.
    pub async fn compare(&self, name: &str, timed: &[String], checked: &str, seconds: f64) -> Result<Comparison> {
        let work = async |run: Run| {
            let client = &self.clients[run.side];
            for statement in timed {
                fetch(client, statement).await?;
            }
            if run.is_checked { answer(client, checked).await } else { Ok(Vec::new()) }
        };
        let comparison = paired::compare(&self.ids, seconds, u32::MAX, work).await.with_context(|| name.to_owned())?;
        println!("| {name} | {comparison} |");
        Ok(comparison)
    }
}

/// Compares the load and the queries of a generated workload.
pub async fn run(args: &ComparisonArgs, baseline: &Path, workload: &Workload) -> Result<()> {
    let pair = Pair::start([baseline, &args.run.place.binary()?], &args.run.place.scratch, args.mode(), &[]).await?;
    let load_again = async |run: Run| {
        let url = pair.clusters[run.side].url();
        load(&url, Dialect::Timescale, workload, args.run.clients).await?;
        finish_load(&url, Dialect::Timescale, workload).await.map(|_| Vec::new())
    };
    paired::print_header(SIDES);
    println!("| load | {} |", paired::compare(&pair.ids, LOAD_SHARE * args.seconds, u32::MAX, load_again).await?);
    let mut all = Vec::new();
    for kind in (workload.kinds)(Dialect::Timescale) {
        all.push(pair.compare(kind.name, &kind.statements, &kind.statements[0], args.seconds).await?);
    }
    paired::print_mean(&all);
    Ok(())
}
