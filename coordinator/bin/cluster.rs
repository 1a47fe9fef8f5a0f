//! Processes that clients speak SQL with: a coordinator, alone or in a group, with the data nodes that live beside it.
//! Open the data, bind the ports, say where, lead whenever this coordinator may, close in the opposite order.

use crate::args;
use crate::console::ThisProcess;
use crate::copy_dir::CopyDir;
use crate::group::Group;
use crate::health::Standing;
use crate::http;
use crate::local_nodes::LocalNodes;
use crate::options::ClusterOptions;
use crate::safe_to_stop;
use crate::security::{self, TlsFiles};
use crate::serve::{Stop, World, announce, bind, guard_address, notify};
use crate::server::{Members, cannot_open};
use anyhow::{Context, bail};
use cluster::txn;
use cluster::txn::{Coordinator, Peers, Seat};
use exec::EngineOptions;
use frontend::flight::Flight;
use frontend::http::{Http, HttpOptions};
use frontend::pg;
use frontend::pg::ServeOptions;
use planner::Engine;
use proto::SqlState;
use proto::frames::Applicant;
use proto::wire::{FlightConnection, serve_flight, serve_peer};
use resources::{Spill, Workers};
use service::{Cancels, CopyFiles};
use session::{Gate, SqlServer, SqlServerOptions};
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use storage::Vfs;
use tokio::sync::{mpsc, oneshot};
use tokio::task::{JoinHandle, JoinSet};
use tracing::{info, warn};

/// Parallel streams of one query where the system does not tell how many processors there are.
const QUERY_PARTITIONS: usize = 2;

/// Threads of the coordinator that may read spilled rows at the same time.
const SPILL_READERS: usize = 16;

/// Between attempts to open the door of a new leadership.
const OPEN_INTERVAL: Duration = Duration::from_secs(1);

/// Connections that wait to be taken by the Flight server, and gateways that wait for a lease.
const BACKLOG: usize = 64;

/// How long Flight clients may go on reading after a stop.
const FLIGHT_TIMEOUT: Duration = Duration::from_secs(10);

/// What commits under way may take at a clean stop. Then whoever starts next finds out how they ended.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(15);

/// A coordinator with the nodes that live in its process.
pub struct Cluster {
    sql_addr: SocketAddr,
    coordinator: Arc<Coordinator>,
    local: Arc<LocalNodes>,
    serving: JoinHandle<()>,
    flight: JoinHandle<()>,
    health: JoinHandle<()>,
    http: Option<http::Port>,
    group: Option<(JoinHandle<()>, Stop)>,
    leading: JoinHandle<anyhow::Result<Option<Arc<txn::Cluster>>>>,
}

impl Cluster {
    /// On return who is alone serves clients; a member of a group turns them away while it does not lead, or passes them on.
    pub async fn start(options: ClusterOptions, stop: Stop) -> anyhow::Result<Cluster> {
        let protected = options.insecure || options.tls.is_some();
        guard_address(options.sql_addr, "--sql-addr", protected)?;
        if options.trust && !options.sql_addr.ip().is_loopback() {
            bail!("--trust is for loopback addresses only; {} is reachable from other machines", options.sql_addr);
        }
        let tls = options.tls.as_ref().map(TlsFiles::tls);
        let files = security::Files { data_dir: options.data_dir.clone(), trust: options.trust, tls: tls.clone() };
        let configuration = files.open()?;
        security::watch(&configuration, &stop)?;
        let world = World::real();
        let listener = bind(options.sql_addr, "--sql-addr").await?;
        let sql_addr = listener.local_addr()?;
        let local = Arc::new(LocalNodes::open(&world, &options).await?);
        let (applicants, _) = mpsc::channel(BACKLOG);
        let disk = world.disks.watch(world.vfs.clone(), &options.data_dir.join("coordinator"));
        let (coordinator, group) = open_coordinator(&world, disk.clone(), &options, local.clone(), applicants).await?;
        disk.start_probes()?;
        let nodes = Arc::clone(&local);
        let worst_disk = move || disk.health().worst(nodes.disk_health());
        let health = tokio::spawn(Arc::clone(&coordinator).watch_health(worst_disk, stop.0.clone()));
        let peers = options.group.as_ref().map(Group::others).unwrap_or_default();
        let stop_routes = safe_to_stop::routes(Arc::clone(&coordinator), peers, options.encryption());
        // Only now the directory is ours alone.
        let spill = match options.spill_bytes_max {
            0 => None,
            bytes_max => Some(Spill::open(&options.data_dir.join("coordinator").join("spill"), bytes_max)?),
        };
        let copy_dir = options.copy_dir.as_ref().map(|dir| CopyDir::open(dir, &options.data_dir)).transpose()?;
        let threads = std::thread::available_parallelism().map_or(QUERY_PARTITIONS, usize::from);
        let workers = Workers::new(threads, SPILL_READERS).context("cannot start query threads")?;
        let process = ThisProcess {
            coordinator: Arc::clone(&coordinator),
            vfs: world.vfs.clone(),
            data_dir: options.data_dir.clone(),
        };
        let mut serve_options = ServeOptions::new(world.rng.clone());
        serve_options.connections_max = options.connections_max;
        serve_options.tls = tls.clone();
        if let Some(timeout) = configuration.setting("authentication_timeout") {
            serve_options.auth_timeout =
                humantime::parse_duration(&timeout).or_else(|_| timeout.parse().map(Duration::from_secs))?;
        }
        options.tls.iter().for_each(|files| files.watch(&stop));
        let gate = Arc::new(Gate::new(Arc::clone(&coordinator)));
        let (opened, first_open) = oneshot::channel();
        let alone = options.group.is_none();
        let leader_loop = LeaderLoop {
            coordinator: Arc::clone(&coordinator),
            gate: Arc::clone(&gate),
            local: local.clone(),
            cancels: serve_options.cancels.clone(),
            front_options: SqlServerOptions {
                trust: options.trust,
                port: sql_addr.port(),
                partitions: threads,
                connections_max: options.connections_max,
                encrypts: tls.is_some(),
                configuration,
                copy_files: copy_dir.map(|dir| Arc::new(dir) as Arc<dyn CopyFiles>),
            },
            world,
            spill,
            workers: Arc::new(workers),
            options,
            stop: stop.clone(),
        };
        let (http_addr, insecure) = (leader_loop.options.http_addr, leader_loop.options.insecure);
        let (clock, connections_max) = (leader_loop.world.clock.clone(), leader_loop.options.connections_max);
        let leading = tokio::spawn(leader_loop.run(opened));
        if alone && first_open.await.is_err() {
            // It says why.
            leading.await.context("the coordinator ended badly")??;
            bail!("the coordinator was stopped before it could start");
        }
        let condition = Arc::new(Standing { coordinator: Arc::clone(&coordinator), gate: Arc::clone(&gate) });
        let endpoints = Http::new(HttpOptions {
            front: gate.clone(),
            cancels: serve_options.cancels.clone(),
            clock: clock.clone(),
            rng: serve_options.rng.clone(),
            process: Arc::new(process),
            loopback_only: sql_addr.ip().is_loopback(),
        });
        let routes = endpoints.routes().merge(stop_routes);
        let http =
            http::serve(http_addr, insecure, tls, condition, routes, endpoints.record_samples(), stop.clone()).await?;
        let (connections, arriving) = mpsc::channel(BACKLOG);
        serve_options.flight = Some(connections);
        let (cancels, rng) = (serve_options.cancels.clone(), serve_options.rng.clone());
        let flight = Arc::new(Flight::new(gate.clone(), cancels, rng, clock, connections_max));
        let flight = tokio::spawn(serve_flight_clients(flight, arriving, stop.clone()));
        let serving = tokio::spawn(pg::serve(listener, gate, serve_options, stop.0.clone()));
        info!(%sql_addr, "serving SQL");
        Ok(Cluster { sql_addr, coordinator, local, serving, flight, health, http, group, leading })
    }

    pub fn sql_addr(&self) -> SocketAddr {
        self.sql_addr
    }

    pub fn http_addr(&self) -> Option<SocketAddr> {
        self.http.as_ref().map(|port| port.address)
    }

    /// After the stop was requested: waits for the clients' tasks and the jobs, then closes coordinator and nodes.
    ///
    /// # Errors
    /// What made the coordinator stop by itself.
    pub async fn finish(self) -> anyhow::Result<()> {
        let coordinator = Arc::clone(&self.coordinator);
        let mut closing = pin!(self.close());
        if let Ok(closed) = tokio::time::timeout(CLOSE_TIMEOUT, &mut closing).await {
            return closed;
        }
        warn!("commits under way did not end in time: their outcome is left open");
        coordinator.abandon();
        closing.await
    }

    async fn close(self) -> anyhow::Result<()> {
        let led = self.leading.await.context("the coordinator ended badly")?;
        self.serving.await.context("the SQL server ended badly")?;
        self.flight.await.context("the Flight server ended badly")?;
        self.health.await.context("the watch over health ended badly")?;
        if let Some(http) = self.http {
            http.task.await.context("the HTTP port ended badly")?;
        }
        if let Ok(Some(core)) = &led {
            core.close().await;
        }
        // Only now: commits under way needed the others.
        if let Some((group, lines)) = self.group {
            lines.request();
            group.await.context("the lines to other coordinators ended badly")?;
        }
        self.local.close().await?;
        info!("stopped");
        led.map(drop)
    }
}

/// Until stopped. Clients that are still reading have a while to finish.
async fn serve_flight_clients(flight: Arc<Flight>, arriving: mpsc::Receiver<FlightConnection>, stop: Stop) {
    let (stopped, swept) = (stop.clone(), Arc::clone(&flight));
    let sweeping = tokio::spawn(async move { swept.sweep().await });
    let mut serving = pin!(serve_flight(flight, arriving, async move { stopped.requested().await }));
    let ended = tokio::select! {
        ended = &mut serving => Some(ended),
        () = stop.requested() => tokio::time::timeout(FLIGHT_TIMEOUT, serving).await.ok(),
    };
    sweeping.abort();
    if let Some(Err(error)) = ended {
        tracing::error!(%error, "the Flight server has ended");
    }
}

/// What it takes to lead, again and again.
struct LeaderLoop {
    coordinator: Arc<Coordinator>,
    gate: Arc<Gate>,
    local: Arc<LocalNodes>,
    cancels: Arc<Cancels>,
    front_options: SqlServerOptions,
    world: World,
    spill: Option<Spill>,
    workers: Arc<Workers>,
    options: ClusterOptions,
    stop: Stop,
}

impl LeaderLoop {
    /// Until stopped: the cluster that was open then.
    ///
    /// # Errors
    /// What ends this coordinator for good; the whole process is asked to stop.
    async fn run(self, opened: oneshot::Sender<()>) -> anyhow::Result<Option<Arc<txn::Cluster>>> {
        let mut opened = Some(opened);
        let mut closing = JoinSet::new();
        let outcome = loop {
            let core = tokio::select! {
                () = self.stop.requested() => break Ok(None),
                core = self.coordinator.lead() => match core {
                    Ok(core) => core,
                    Err(error) => break Err(error).context("the coordinator cannot go on"),
                }
            };
            let front = match self.open_front(&core).await {
                Ok(Some(front)) => Arc::new(front),
                Ok(None) => continue,
                Err(error) => break Err(error),
            };
            let over = self.stop.0.child_token();
            let jobs = tokio::spawn(front.scheduler().run(over.clone()));
            if let Some(members) = self.members(&core) {
                closing.spawn(members.watch(over.clone()));
            }
            self.gate.open(front);
            opened.take().map(|opened| opened.send(()));
            let stopped = tokio::select! {
                () = self.stop.requested() => true,
                () = core.ended() => false,
            };
            self.gate.close();
            over.cancel();
            jobs.await.context("the scheduler of jobs ended badly")?;
            if stopped {
                break Ok(Some(core));
            }
            // Its commits under way learn that they are lost, while this coordinator may lead again.
            closing.spawn(async move { core.close().await });
            while closing.try_join_next().is_some() {}
        };
        if outcome.is_err() {
            self.stop.request();
        }
        closing.join_all().await;
        outcome
    }

    /// As soon as it can be had; `None` when the leadership or the process ends before.
    async fn open_front(&self, core: &Arc<txn::Cluster>) -> anyhow::Result<Option<SqlServer>> {
        loop {
            match self.front(core).await {
                Ok(front) => return Ok(Some(front)),
                Err(error) if self.options.group.is_none() || is_final(&error) => return Err(error),
                Err(error) => warn!(%error, "this coordinator leads and cannot open yet"),
            }
            tokio::select! {
                () = self.stop.requested() => return Ok(None),
                () = core.ended() => return Ok(None),
                () = tokio::time::sleep(OPEN_INTERVAL) => {}
            }
        }
    }

    /// `None` unless this is a server.
    fn members(&self, core: &Arc<txn::Cluster>) -> Option<Members> {
        let group = self.options.servers()?.clone();
        Some(Members { coordinator: Arc::clone(&self.coordinator), cluster: Arc::clone(core), group })
    }

    /// The door of a new leadership.
    async fn front(&self, core: &Arc<txn::Cluster>) -> anyhow::Result<SqlServer> {
        if self.options.attach {
            self.local.attach(core).await?;
        }
        if let Some(members) = self.members(core) {
            members.found().await?;
        }
        let World { clock, rng, .. } = &self.world;
        let engine_options = EngineOptions { memory_bytes: self.options.query_memory_bytes, spill: self.spill.clone() };
        let engine = Engine::new(&engine_options, clock.clone()).on(self.workers.clone());
        let (cancels, front_options) = (self.cancels.clone(), self.front_options.clone());
        let front = SqlServer::new(core.clone(), engine, clock.clone(), rng.clone(), cancels, front_options);
        let password = match &self.options.superuser_password {
            None if !front.has_superuser_password() => security::password(&self.options.data_dir),
            given => given.clone(),
        };
        front.set_superuser_password(password.as_deref()).await.context("cannot set the password of role postgres")?;
        front.sweep().await;
        front.upgrade().await;
        Ok(front)
    }
}

/// Whether leading again would end the same way: what the command line asks for cannot be had.
fn is_final(error: &anyhow::Error) -> bool {
    error.downcast_ref::<proto::Error>().is_some_and(|error| error.code == SqlState::INVALID_PASSWORD)
}

/// The coordinator, and the task that carries what it says to its group and hears the others.
async fn open_coordinator(
    world: &World,
    vfs: Arc<dyn Vfs>,
    options: &ClusterOptions,
    local: Arc<LocalNodes>,
    applicants: mpsc::Sender<Applicant>,
) -> anyhow::Result<(Arc<Coordinator>, Option<(JoinHandle<()>, Stop)>)> {
    let dir = options.data_dir.join("coordinator");
    let encryption = options.encryption();
    let peers = options.group.as_ref().map(|group| Arc::new(Peers::new(group.others(), encryption.clone())));
    let seat = match (&options.group, &peers) {
        (Some(group), Some(peers)) => Seat { group: group.group(), outbox: peers.clone(), node_port: local.port() },
        _ => Seat::alone(),
    };
    let raft = match &options.group {
        Some(group) => {
            guard_address(group.raft_addr, "--raft-addr", options.insecure || encryption.is_on())?;
            let listener = bind(group.raft_addr, "--raft-addr").await?;
            let raft_addr = listener.local_addr()?;
            info!(%raft_addr, "listening to the other members");
            Some(listener)
        }
        None => None,
    };
    let (clock, rng) = (world.clock.clone(), world.rng.clone());
    let coordinator = Coordinator::open(vfs, clock, rng, &dir, seat, local, options.core.clone())
        .map_err(|error| cannot_open(&dir, options, error))?;
    for (member, address) in options.group.iter().flat_map(|group| group.addresses()) {
        coordinator.roster().note_address(member, &address);
    }
    let coordinator = Arc::new(coordinator);
    let (Some(peers), Some(listener)) = (peers, raft) else { return Ok((coordinator, None)) };
    let (ours, lines) = (Arc::clone(&coordinator), Stop::default());
    let stop = lines.clone();
    let group = tokio::spawn(async move {
        let speaking = peers.run(Arc::clone(&ours), stop.0.clone());
        let hearing = serve_peer(ours, applicants, listener, encryption, stop.requested());
        if let ((), Err(error)) = tokio::join!(speaking, hearing) {
            warn!(%error, "this coordinator does not hear the others any more");
        }
    });
    Ok((coordinator, Some((group, lines))))
}

pub async fn embedded(args: args::Embedded) -> anyhow::Result<()> {
    let write_memory_bytes = args.write_memory.bytes();
    let mut options = ClusterOptions::from_args(args.sql)?;
    // Built-in nodes share one disk.
    options.core.replicas.imbalance_bytes_max = None;
    serve_sql(ClusterOptions { attach: !args.no_attach, write_memory_bytes, ..options }).await
}

pub async fn coordinator(args: args::Coordinator) -> anyhow::Result<()> {
    let group = args.group.group()?;
    let options = ClusterOptions::from_args(args.sql)?;
    let options = ClusterOptions { group, attach: false, local_nodes: Vec::new(), ..options };
    serve_sql(options).await
}

pub async fn serve_sql(options: ClusterOptions) -> anyhow::Result<()> {
    let stop = Stop::on_signals()?;
    let cluster = Cluster::start(options, stop.clone()).await?;
    announce("sql", cluster.sql_addr());
    notify("READY=1");
    stop.requested().await;
    notify("STOPPING=1");
    info!("stopping");
    cluster.finish().await
}
