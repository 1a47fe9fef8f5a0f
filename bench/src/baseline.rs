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
/// The timing of a load decides where its segments end, and that alone can change a query's cost by a third. So a workload is loaded
/// so many times, and each load is one round of the comparison.
const LOADS: u32 = 5;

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
        let comparison = self.measure(timed, checked, seconds).await.with_context(|| name.to_owned())?;
        println!("| {name} | {comparison} |");
        Ok(comparison)
    }

    async fn measure(&self, timed: &[String], checked: &str, seconds: f64) -> Result<Comparison> {
        let work = async |run: Run| {
            let client = &self.clients[run.side];
            for statement in timed {
                fetch(client, statement).await?;
            }
            if run.is_checked { answer(client, checked).await } else { Ok(Vec::new()) }
        };
        paired::compare(&self.ids, seconds, u32::MAX, work).await
    }
}

/// Compares the load and the queries of a generated workload.
pub async fn run(args: &ComparisonArgs, baseline: &Path, workload: &Workload) -> Result<()> {
    let pair = Pair::start([baseline, &args.run.place.binary()?], &args.run.place.scratch, args.mode(), &[]).await?;
    let mut load_again = async |run: Run| {
        let url = pair.clusters[run.side].url();
        load(&url, Dialect::Timescale, workload, args.run.clients).await?;
        finish_load(&url, Dialect::Timescale, workload).await.map(|_| Vec::new())
    };
    let kinds = (workload.kinds)(Dialect::Timescale);
    let (mut loads, mut queries) = (Vec::new(), kinds.iter().map(|_| Vec::new()).collect::<Vec<_>>());
    for number in 0..LOADS {
        loads.push(paired::round(&pair.ids, &mut [number; 2], &mut load_again).await?);
        for (kind, rounds) in kinds.iter().zip(&mut queries) {
            let measured = pair.measure(&kind.statements, &kind.statements[0], args.seconds / f64::from(LOADS)).await;
            rounds.push(measured.context(kind.name)?.means());
        }
    }
    paired::print_header(SIDES);
    println!("| load | {} |", Comparison::of(&loads));
    let all = queries.iter().map(|rounds| Comparison::of(rounds)).collect::<Vec<_>>();
    for (kind, comparison) in kinds.iter().zip(&all) {
        println!("| {} | {comparison} |", kind.name);
    }
    paired::print_mean(&all);
    Ok(())
}
