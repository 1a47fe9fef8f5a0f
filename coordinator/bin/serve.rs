//! Processes from their start to their clean stop: what all kinds share, and a data node's. See `cluster` for those with SQL.

use crate::args;
use crate::drain::{Signals, drain_node};
use crate::http::{self, Condition};
use crate::security::{self, TlsFiles};
use anyhow::{Context, bail};
use exec::EngineOptions;
use node::{Disks, Node, NodeOptions, OverGrpc};
use proto::tls::Encryption;
use proto::wire::{serve_node, serve_tickets};
use proto::{Clock, Rng, SystemClock, SystemRng};
use std::ffi::OsStr;
use std::io;
use std::net::SocketAddr;
use std::os::unix::net::UnixDatagram;
use std::sync::Arc;
use std::time::Duration;
use storage::{RealVfs, Vfs};
use tokio::net::TcpListener;
use tokio::runtime::Handle;
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

/// What calls under way may take when a data node stops.
const FINISH_TIMEOUT: Duration = Duration::from_secs(5);

/// The wish to stop, shared by everything that runs. The second token asks for a drain first.
#[derive(Clone, Default)]
pub struct Stop(pub CancellationToken, CancellationToken);

impl Stop {
    /// Ctrl-C and SIGTERM ask for a clean stop.
    pub fn on_signals() -> anyhow::Result<Stop> {
        let token = CancellationToken::new();
        let mut interrupt = signal(SignalKind::interrupt())?;
        let mut terminate = signal(SignalKind::terminate())?;
        let asked = token.clone();
        tokio::spawn(async move {
            tokio::select! {
                _ = interrupt.recv() => {}
                _ = terminate.recv() => {}
                () = asked.cancelled() => {}
            }
            asked.cancel();
        });
        Ok(Stop(token, CancellationToken::new()))
    }

    pub fn request(&self) {
        self.0.cancel();
    }

    /// Has the effect of SIGTERM; see `crate::drain`.
    pub fn request_drain(&self) {
        self.1.cancel();
    }

    pub async fn drain_requested(&self) {
        self.1.cancelled().await;
    }

    pub fn is_requested(&self) -> bool {
        self.0.is_cancelled()
    }

    pub async fn requested(&self) {
        self.0.cancelled().await;
    }
}

/// The three doors to the world outside, and the watch over the disks.
#[derive(Clone)]
pub struct World {
    pub vfs: Arc<dyn Vfs>,
    pub clock: Arc<dyn Clock>,
    pub rng: Arc<dyn Rng>,
    pub disks: Disks,
}

impl World {
    pub fn real() -> World {
        let clock: Arc<dyn Clock> = Arc::new(SystemClock::new());
        World { vfs: Arc::new(RealVfs), disks: Disks::new(Arc::clone(&clock)), clock, rng: Arc::new(SystemRng) }
    }
}

/// Where nothing is encrypted, an address that others can reach must be asked for twice. `accepted`: it is, or was.
pub fn guard_address(address: SocketAddr, flag: &str, accepted: bool) -> anyhow::Result<()> {
    match address.ip().is_loopback() || accepted {
        true => Ok(()),
        false => bail!(
            "{flag} {address} is reachable from other machines and nothing is encrypted; \
             protect it with --tls FILE (see `seriatim cert`), choose a loopback address, or accept it with --insecure"
        ),
    }
}

pub async fn bind(address: SocketAddr, flag: &str) -> anyhow::Result<TcpListener> {
    TcpListener::bind(address)
        .await
        .with_context(|| format!("cannot listen on {address}; {flag} HOST:PORT chooses another address"))
}

/// One line on stdout, for people and for scripts that asked for port 0.
#[expect(clippy::print_stdout, reason = "the address is this program's output")]
pub fn announce(what: &str, address: SocketAddr) {
    println!("{what} listening on {address}");
}

/// Tells systemd, where it asked to be told: `READY=1`, `STOPPING=1`.
pub fn notify(state: &str) {
    let Some(socket) = std::env::var_os("NOTIFY_SOCKET") else { return };
    if let Err(error) = send_state(&socket, state) {
        warn!(%error, "cannot tell systemd how this process is");
    }
}

/// `socket` is a path, or `@` and a name in Linux's abstract namespace, as sd_notify(3) has it.
fn send_state(socket: &OsStr, state: &str) -> io::Result<()> {
    let sender = UnixDatagram::unbound()?;
    #[cfg(target_os = "linux")]
    if let Some(name) = socket.as_encoded_bytes().strip_prefix(b"@") {
        use std::os::linux::net::SocketAddrExt;
        let address = std::os::unix::net::SocketAddr::from_abstract_name(name)?;
        return sender.send_to_addr(state.as_bytes(), &address).map(drop);
    }
    sender.send_to(state.as_bytes(), socket).map(drop)
}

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
        if let Err(error) = serve_tickets(node, listener, encryption, async move { stop.requested().await }).await {
            warn!(%error, "the port for Arrow Flight clients failed");
        }
    })))
}

pub async fn node(args: args::Node) -> anyhow::Result<()> {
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
    let options = NodeOptions {
        engine: EngineOptions { memory_bytes: args.query_memory.bytes(), spill: None },
        spill_bytes_max: args.query_memory.spill_bytes_max(),
        store: crate::memory::store_options(args.write_memory.bytes(), 1),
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
    let http =
        http::serve(args.http_addr, args.insecure, tls, condition, axum::Router::new(), async {}, stop.clone()).await?;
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

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use super::*;
    use std::os::linux::net::SocketAddrExt;

    #[test]
    fn systemd_is_told_at_an_abstract_name() {
        let name = format!("seriatim-test-{}", std::process::id());
        let address = std::os::unix::net::SocketAddr::from_abstract_name(&name).unwrap();
        let systemd = UnixDatagram::bind_addr(&address).unwrap();
        send_state(OsStr::new(&format!("@{name}")), "READY=1").unwrap();
        let mut received = [0; 16];
        let length = systemd.recv(&mut received).unwrap();
        assert_eq!(&received[..length], b"READY=1");
    }
}
