//! `seriatim node`, from its start to its clean stop.

use crate::args;
use crate::drain::{Signals, drain_node};
use crate::http::{self, Condition};
use crate::security::{self, TlsFiles};
use crate::serve::{Stop, World, announce, bind, guard_address, notify};
use anyhow::Context;
use exec::EngineOptions;
use network::tls::Encryption;
use network::wire::{serve_node, serve_tickets};
use node::{Node, NodeOptions, OverGrpc};
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::task::JoinHandle;
use tracing::{info, warn};

/// What calls under way may take when a data node stops.
const FINISH_TIMEOUT: Duration = Duration::from_secs(5);

/// A data node is ready while its disk takes writes. Only the leader knows whether its replicas are in sync.
struct OpenNode(Arc<Node>);

impl Condition for OpenNode {
    fn check_ready(&self) -> Result<(), String> {
        self.0
            .health()
            .and_then(|disk| disk.failure().or_else(|| disk.is_stopping.then(|| "it is stopping".to_owned())))
            .map_or(Ok(()), Err)
    }

    fn leads(&self) -> bool {
        false
    }

    fn gauges(&self) -> Vec<proto::metrics::Sampled> {
        Vec::new()
    }
}

/// Lets Arrow Flight clients fetch rows here, where that was asked for.
async fn flight(
    args: &args::Node,
    node: &Arc<Node>,
    encryption: Encryption,
    stop: Stop,
) -> anyhow::Result<Option<JoinHandle<()>>> {
    let Some(address) = args.flight_addr else { return Ok(None) };
    guard_address(address, "--flight-addr", args.insecure || encryption.is_on())?;
    let listener = bind(address, "--flight-addr").await?;
    let port = listener.local_addr()?.port();
    node.set_flight_addr(args.flight_advertise.clone().unwrap_or_else(|| format!(":{port}")));
    info!(address = %listener.local_addr()?, "giving rows to Arrow Flight clients");
    let node = Arc::clone(node);
    Ok(Some(tokio::spawn(async move {
        if let Err(error) =
            serve_tickets(node, listener, encryption, Box::pin(async move { stop.requested().await })).await
        {
            warn!(%error, "the port for Arrow Flight clients failed");
        }
    })))
}

pub async fn run(args: args::Node) -> anyhow::Result<()> {
    let files = args.tls.open()?;
    let signals = Signals::listen(args.stop)?;
    let stop = signals.stop.clone();
    let callers = security::callers(&args.data_dir, &stop)?;
    let encryption = Encryption::new(files.as_ref().map(TlsFiles::tls), args.insecure).to_coordinators_of(callers);
    guard_address(args.node_addr, "--node-addr", args.insecure || encryption.is_on())?;
    if !encryption.is_on() && !args.node_addr.ip().is_loopback() {
        warn!(address = %args.node_addr, "listening beyond this machine without encryption");
    }
    files.iter().for_each(|files| files.watch(&stop));
    let world = World::real();
    let listener = bind(args.node_addr, "--node-addr").await?;
    let store = crate::memory::store_options(args.write_memory.bytes(), 1);
    let options = NodeOptions {
        engine: EngineOptions { memory_bytes: args.query_memory.bytes(), spill: None },
        spill_bytes_max: args.query_memory.spill_bytes_max(),
        store: args.tier.for_store(store, &args.data_dir, None, 1)?,
        ..NodeOptions::default()
    };
    let publishers = Arc::new(OverGrpc::on(Handle::current(), encryption.clone()));
    let disk = world.disks.watch(world.vfs, &args.data_dir);
    let node = Node::open(disk.clone(), world.clock, world.rng, &args.data_dir, publishers, options)
        .with_context(|| format!("cannot open {}", args.data_dir.display()))?;
    disk.start_probes()?;
    let node = Arc::new(node.watching(disk));
    let address = listener.local_addr()?;
    let flight = flight(&args, &node, encryption.clone(), stop.clone()).await?;
    let condition = Arc::new(OpenNode(Arc::clone(&node)));
    let tls = files.as_ref().map(TlsFiles::tls);
    let http = http::serve(args.http_addr, args.insecure, tls, condition, axum::Router::new(), stop.clone()).await?;
    http.iter().for_each(|port| announce("http", port.address));
    announce("node", address);
    notify("READY=1");
    info!(%address, "serving chunks");
    let running = Arc::clone(&node);
    let asked = stop.clone();
    let out_of_time = async move {
        asked.requested().await;
        tokio::time::sleep(FINISH_TIMEOUT).await;
    };
    let stopped = async move {
        signals.until_drained(drain_node(&running, signals.timeout)).await;
        // Whoever holds a cursor open would keep the server alive.
        running.stop_queries();
    };
    tokio::select! {
        served = serve_node(node.clone(), listener, encryption, stopped) => served.context("the node's server failed")?,
        // A stream whose reader rests cannot be told that it has ended.
        () = out_of_time => warn!("calls under way did not end in time and are cut"),
    }
    if let Some(http) = http {
        http.task.await.context("the HTTP port ended badly")?;
    }
    if let Some(flight) = flight {
        // A client that rests may keep its connection.
        flight.abort();
    }
    node.close().await.context("closing the node")?;
    Ok(())
}
