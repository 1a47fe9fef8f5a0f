//! Chunks in a bucket that is 50 ms away. `month` measures cold reads, what stays on the nodes and the replacement of a node.
//! `outage` measures recent rows without the bucket, and `cached` the TSBS queries. `proxy` adds the delay and counts the requests.

mod cached;
mod month;
mod outage;
mod proxy;

use crate::args::PlaceArgs;
use crate::cluster::{Cluster, Mode};
use crate::load::{connect, value};
use crate::replicas::until_no_replica;
use crate::timing::fetch;
use anyhow::{Context, Result, ensure};
use clap::Parser;
use proxy::Proxy;
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use tokio_postgres::Client;

const TIERING_MAX: Duration = Duration::from_secs(600);
const NODES: [&str; 2] = ["dn1", "dn2"];
/// In a node's directory.
const CACHE: &str = "tier-cache";

#[derive(Parser)]
pub struct TiersArgs {
    /// An S3 server without TLS that has the bucket `tiers`, and accepts the key `seriatim-test-key` with the secret
    /// `seriatim-test-secret`. Each run leaves its objects there.
    #[arg(long, value_name = "ADDRESS")]
    s3: SocketAddr,
    /// What is added to each request.
    #[arg(long, default_value_t = 50)]
    delay_ms: u64,
    /// Devices that report every minute for 30 days, and hosts of one day of TSBS.
    #[arg(long, default_value_t = 500, value_parser = clap::value_parser!(u32).range(8..=40_000))]
    series: u32,
    /// How often the two sides of each comparison take turns.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..))]
    turns: u32,
    #[command(flatten)]
    place: PlaceArgs,
}

/// Two nodes, each with a replica of every chunk.
struct TieredCluster {
    cluster: Cluster,
    client: Client,
    proxy: Proxy,
    dir: PathBuf,
}

/// Prints each line when it has it.
///
/// # Errors
/// A server's, and when tiering changes an answer.
pub async fn run(args: &TiersArgs) -> Result<()> {
    TcpStream::connect(args.s3).with_context(|| format!("no S3 server listens on {}", args.s3))?;
    let mut tiered = TieredCluster::start(args).await?;
    println!("| With {} ms added to each request | |\n|---|---:|", args.delay_ms);
    month::run(&mut tiered, args.series).await?;
    outage::run(&mut tiered, args).await?;
    cached::run(&tiered, args).await
}

impl TieredCluster {
    async fn start(args: &TiersArgs) -> Result<TieredCluster> {
        let proxy = Proxy::start(args.s3, Duration::from_millis(args.delay_ms))?;
        let (binary, scratch, flags) = (args.place.binary()?, &args.place.scratch, ["--tier-to=s3://tiers/bench"]);
        let cluster = Cluster::start(&binary, scratch, Mode::Processes(2), false, &flags, proxy.variables()).await?;
        let client = connect(&cluster.url()).await?;
        client.batch_execute("SELECT seriatim.set_default_replication_factor(2)").await?;
        Ok(TieredCluster { dir: cluster.dir.path().to_owned(), cluster, client, proxy })
    }

    /// Returns when all chunks of the table have moved.
    async fn tier(&self, table: &str) -> Result<()> {
        let (client, started) = (&self.client, Instant::now());
        client.batch_execute(&format!("SELECT tier_chunk(c) FROM show_chunks('{table}') c")).await?;
        while value(client, "SELECT count(*) FROM timescaledb_osm.chunks_queued_for_tiering").await? != "0" {
            ensure!(started.elapsed() < TIERING_MAX, "chunks of {table} are still queued");
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
        Ok(())
    }

    /// Empties the caches of all nodes, in memory and on disk.
    async fn empty_caches(&mut self) -> Result<()> {
        for (node, name) in NODES.iter().enumerate() {
            self.restart_without(node, &self.dir.join(name).join(CACHE)).await?;
        }
        Ok(())
    }

    /// Returns when all replicas are in sync again.
    async fn restart_without(&mut self, node: usize, folder: &Path) -> Result<()> {
        self.cluster.kill_process(NODES[node])?;
        std::fs::remove_dir_all(folder).with_context(|| folder.display().to_string())?;
        until_no_replica(&self.client, &format!("node_name = '{}' AND node_up", NODES[node])).await?;
        self.cluster.start_node_again(node)?;
        until_no_replica(&self.client, "state <> 'in sync' OR NOT node_up").await
    }
}

async fn time_ms(client: &Client, statement: &str) -> Result<f64> {
    let started = Instant::now();
    fetch(client, statement).await?;
    Ok(started.elapsed().as_secs_f64() * 1e3)
}
