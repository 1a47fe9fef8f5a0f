//! Processes that clients speak SQL with: a coordinator, alone or in a group, with the data nodes that live beside it.
//! Open the data, bind the ports, say where, serve, close in the opposite order.

use crate::copy_dir::CopyDir;
use crate::drain::{POLL_INTERVAL, Signals, StopTimeout, stop_when_removed};
use crate::fast_clock::FastClock;
use crate::http::console::ThisProcess;
use crate::http::health::{Standing, refusal};
use crate::http::safe_to_stop;
use crate::lease_loop::LeaseLoop;
use crate::local_nodes::LocalNodes;
use crate::options::{ClusterOptions, cannot_open};
use crate::security::{self, TlsFiles};
use crate::serve::{Stop, World, announce, bind, guard_address, notify};
use crate::{args, http};
use anyhow::{Context, bail};
use exec::EngineOptions;
use frontend::flight::Flight;
use frontend::http::{Http, HttpOptions, OwnSessions, WriteState};
use frontend::pg;
use frontend::pg::ServeOptions;
use leader::lease::{Grantor, Leases};
use leader::membership::{Coordinator, Peers, Seat};
use network::wire::{FlightConnection, serve_flight, serve_peer};
use planner::Engine;
use proto::frames::Applicant;
use proto::{Clock, SystemClock};
use resources::{Spill, Workers};
use rules::{Evaluator, EvaluatorOptions, Notifier};
use service::CopyFiles;
use session::{Gate, SqlServer, SqlServerOptions};
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::{Arc, Weak};
use std::time::Duration;
use storage::Vfs;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

/// Parallel streams of one query where the system does not tell how many processors there are.
const QUERY_STREAMS: usize = 2;

/// Threads of the coordinator that may read spilled rows at the same time.
const SPILL_READERS: usize = 16;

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
    attached: watch::Receiver<Weak<gateway::Cluster>>,
    draining: CancellationToken,
    /// Flight clients are served as long as it lives, also after the port has closed.
    flight_door: Option<mpsc::Sender<FlightConnection>>,
    serving: JoinHandle<()>,
    flight: JoinHandle<()>,
    health: JoinHandle<()>,
    announcing: JoinHandle<()>,
    sampling: JoinHandle<Option<()>>,
    notifying: JoinHandle<Option<()>>,
    http: Option<http::Port>,
    group: Option<(JoinHandle<()>, Stop)>,
    granting: JoinHandle<()>,
    lease_loop: JoinHandle<anyhow::Result<Leases>>,
}

impl Cluster {
    /// On return a process that is alone serves clients. A member of a group does once it has found the leader.
    pub async fn start(mut options: ClusterOptions, stop: Stop) -> anyhow::Result<Cluster> {
        let protected = options.insecure || options.tls.is_some();
        guard_address(options.sql_addr, "--sql-addr", protected)?;
        if options.trust && !options.sql_addr.ip().is_loopback() {
            bail!("--trust is for loopback addresses only; {} is reachable from other machines", options.sql_addr);
        }
        let tls = options.tls.as_ref().map(TlsFiles::tls);
        let files = security::Files { data_dir: options.data_dir.clone(), trust: options.trust, tls: tls.clone() };
        let configuration = files.open()?;
        security::watch(&configuration, &stop)?;
        let mut world = World::real();
        if let Some(file) = &options.test_clock_file {
            // The watch over the disks keeps the real clock, or it would take a jump for a hung write.
            world.clock = FastClock::following(file.clone());
        }
        let listener = bind(options.sql_addr, "--sql-addr").await?;
        let sql_addr = listener.local_addr()?;
        let local = Arc::new(LocalNodes::open(&world, &options).await?);
        let (applicants, applying) = mpsc::channel(BACKLOG);
        let disk = world.disks.watch(world.vfs.clone(), &options.data_dir.join("coordinator"));
        let (coordinator, group) = open_coordinator(&world, disk.clone(), &options, local.clone(), applicants).await?;
        disk.start_probes()?;
        let announcing = tokio::spawn(stop_when_removed(Arc::clone(&coordinator), options.encryption(), stop.clone()));
        let nodes = Arc::clone(&local);
        let worst_disk = move || disk.health().worst(nodes.disk_health());
        let health = tokio::spawn(Arc::clone(&coordinator).watch_health(worst_disk, stop.0.clone()));
        let stop_routes = safe_to_stop::routes(Arc::clone(&coordinator), options.encryption());
        // Only now the directory is ours alone. It may have been open to other users.
        world
            .vfs
            .create_dir(&options.data_dir)
            .with_context(|| format!("cannot use {}", options.data_dir.display()))?;
        let spill = match options.spill_bytes_max {
            0 => None,
            bytes_max => Some(Spill::open(&options.data_dir.join("coordinator").join("spill"), bytes_max)?),
        };
        let copy_dir = options.copy_dir.as_ref().map(|dir| CopyDir::open(dir, &options.data_dir)).transpose()?;
        let threads = std::thread::available_parallelism().map_or(QUERY_STREAMS, usize::from);
        let workers = Workers::new(threads, SPILL_READERS, storage::set_nice).context("cannot start query threads")?;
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
        let World { clock, rng, .. } = world;
        let ClusterOptions { http_addr, insecure, connections_max, .. } = options;
        let engine_options = EngineOptions { memory_bytes: options.query_memory_bytes, spill };
        let engine = Engine::new(&engine_options, clock.clone()).on(Arc::new(workers));
        let server_options = SqlServerOptions {
            server: coordinator.introduce().member,
            trust: options.trust,
            port: sql_addr.port(),
            parallelism: threads,
            connections_max,
            encrypts: tls.is_some(),
            configuration,
            copy_files: copy_dir.map(|dir| Arc::new(dir) as Arc<dyn CopyFiles>),
        };
        let server =
            Arc::new(SqlServer::new(engine, clock.clone(), rng, serve_options.cancels.clone(), server_options));
        let grantor = Grantor::new(Arc::clone(&coordinator));
        let granting = tokio::spawn(Arc::clone(&grantor).run(applying));
        let alone = options.group.is_none();
        let (writes, opener) = (Arc::new(WriteState::default()), Arc::clone(&server));
        let notifier = Arc::new(Notifier::new(std::mem::take(&mut options.alerts), clock.clone()));
        let rules = Evaluator::new(EvaluatorOptions {
            connect: Box::new(move |cluster, startup| opener.open_own(cluster, startup)),
            sessions: Arc::new(OwnSessions {
                cancels: serve_options.cancels.clone(),
                clock: clock.clone(),
                writes: Arc::clone(&writes),
            }),
            notifier: Arc::clone(&notifier),
        });
        let lease_loop = LeaseLoop {
            coordinator: Arc::clone(&coordinator),
            grantor: Arc::clone(&grantor),
            server: Arc::clone(&server),
            rules,
            notifier: Arc::clone(&notifier),
            local: Arc::clone(&local),
            attached: watch::Sender::new(Weak::new()),
            options,
            stop: stop.clone(),
        };
        let mut attached = lease_loop.attached.subscribe();
        let lease_loop = tokio::spawn(lease_loop.run());
        if alone && attached.changed().await.is_err() {
            // It says why.
            lease_loop.await.context("the coordinator ended badly")??;
            bail!("the coordinator was stopped before it could start");
        }
        let condition =
            Arc::new(Standing { coordinator: Arc::clone(&coordinator), grantor, server, attached: attached.clone() });
        let watched = Arc::clone(&condition);
        let why_no_leader = move || (!watched.server.is_serving()).then(|| refusal(&watched.coordinator).message);
        let notifying = notifier.run(coordinator.introduce().member, why_no_leader);
        let notifying = tokio::spawn(stop.0.clone().run_until_cancelled_owned(notifying));
        let (refusing, standing) = (Arc::clone(&coordinator), Arc::clone(&condition));
        let gate = Arc::new(Gate::new(
            Arc::clone(&condition.server),
            move || refusal(&refusing),
            move || standing.check_reaches_nodes(),
        ));
        let endpoints = Http::new(HttpOptions {
            front: gate.clone(),
            cancels: serve_options.cancels.clone(),
            clock: clock.clone(),
            rng: serve_options.rng.clone(),
            process: Arc::new(process),
            uploads: Arc::new(crate::http::uploads::Uploads::default()),
            writes,
            loopback_only: sql_addr.ip().is_loopback(),
        });
        let routes = endpoints.routes().merge(stop_routes);
        let http = http::serve(http_addr, insecure, tls, condition, routes, stop.clone()).await?;
        // Even without a port of its own, this server appears in the consoles of the others.
        let sampling = tokio::spawn(stop.0.clone().run_until_cancelled_owned(endpoints.record_samples()));
        let (connections, arriving) = mpsc::channel(BACKLOG);
        serve_options.flight = Some(connections);
        let (cancels, rng) = (serve_options.cancels.clone(), serve_options.rng.clone());
        let flight = Arc::new(Flight::new(gate.clone(), cancels, rng, clock, connections_max));
        let flight = tokio::spawn(serve_flight_clients(flight, arriving, stop.clone()));
        let (draining, flight_door) = (serve_options.draining.clone(), serve_options.flight.clone());
        let serving = tokio::spawn(pg::serve(listener, gate, serve_options, stop.0.clone()));
        info!(%sql_addr, "serving SQL");
        Ok(Cluster {
            sql_addr,
            coordinator,
            local,
            attached,
            draining,
            flight_door,
            serving,
            flight,
            health,
            announcing,
            sampling,
            notifying,
            http,
            group,
            granting,
            lease_loop,
        })
    }

    pub fn sql_addr(&self) -> SocketAddr {
        self.sql_addr
    }

    pub fn http_addr(&self) -> Option<SocketAddr> {
        self.http.as_ref().map(|port| port.address)
    }

    /// See `crate::drain`.
    async fn drain(&self, timeout: Duration) {
        let clock = SystemClock::new();
        let deadline = clock.elapsed().saturating_add(timeout);
        let left = || deadline.saturating_sub(clock.elapsed());
        self.coordinator.announce_stop();
        self.draining.cancel();
        let cluster = self.attached.borrow().upgrade();
        let sessions = async {
            if let Some(cluster) = cluster {
                cluster.open_transactions_ended().await;
            }
            while !self.serving.is_finished() {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        if tokio::time::timeout(left(), sessions).await.is_err() {
            warn!("transactions that have not ended within --stop-timeout will be rolled back");
        }
        if self.group.is_some() {
            self.coordinator.hand_over_within(left()).await;
            self.local.drain(left()).await;
        }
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
        let leases = self.lease_loop.await.context("the coordinator ended badly")?;
        self.serving.await.context("the SQL server ended badly")?;
        drop(self.flight_door);
        self.flight.await.context("the Flight server ended badly")?;
        self.announcing.await.context("the announcements ended badly")?;
        self.sampling.await.context("the sampling of metrics ended badly")?;
        self.notifying.await.context("the sending of alerts ended badly")?;
        self.health.await.context("the watch over health ended badly")?;
        if let Some(http) = self.http {
            http.task.await.context("the HTTP port ended badly")?;
        }
        let outcome = match leases {
            Ok(leases) => {
                leases.close().await;
                Ok(())
            }
            Err(error) => Err(error),
        };
        self.granting.abort();
        // Only now: commits under way needed the others.
        if let Some((group, lines)) = self.group {
            lines.request();
            group.await.context("the lines to other coordinators ended badly")?;
        }
        self.local.close().await?;
        info!("stopped");
        outcome
    }
}

/// Until stopped. Clients that are still reading have a while to finish.
async fn serve_flight_clients(flight: Arc<Flight>, arriving: mpsc::Receiver<FlightConnection>, stop: Stop) {
    let (stopped, swept) = (stop.clone(), Arc::clone(&flight));
    let sweeping = tokio::spawn(async move { swept.sweep().await });
    let mut serving = pin!(serve_flight(flight, arriving, Box::pin(async move { stopped.requested().await })));
    let ended = tokio::select! {
        ended = &mut serving => Some(ended),
        () = stop.requested() => tokio::time::timeout(FLIGHT_TIMEOUT, serving).await.ok(),
    };
    sweeping.abort();
    if let Some(Err(error)) = ended {
        tracing::error!(%error, "the Flight server has ended");
    }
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
    let peers = options.group.as_ref().map(|_| Arc::new(Peers::new(encryption.clone())));
    let seat = match (&options.group, &peers) {
        (Some(group), Some(peers)) => Seat {
            group: group.group(),
            outbox: peers.clone(),
            addresses: group.addresses().collect(),
            server: options.server.as_ref().map(|place| place.seat(local.ports())),
        },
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
    let coordinator = Arc::new(coordinator);
    let (Some(peers), Some(listener)) = (peers, raft) else { return Ok((coordinator, None)) };
    let (ours, lines) = (Arc::clone(&coordinator), Stop::default());
    let stop = lines.clone();
    let group = tokio::spawn(async move {
        let speaking = peers.run(Arc::clone(&ours), stop.0.clone());
        let hearing =
            serve_peer(ours, applicants, listener, encryption, Box::pin(async move { stop.requested().await }));
        if let ((), Err(error)) = tokio::join!(speaking, hearing) {
            warn!(%error, "this coordinator does not hear the others any more");
        }
    });
    Ok((coordinator, Some((group, lines))))
}

pub async fn embedded(args: args::Embedded) -> anyhow::Result<()> {
    let timeout = args.sql.stop;
    let write_memory_bytes = args.write_memory.bytes();
    let mut options = ClusterOptions::from_args(args.sql)?;
    options.test_clock_file = args.test_clock_file;
    // Built-in nodes share one disk.
    options.core.replicas.imbalance_bytes_max = None;
    serve_sql(ClusterOptions { attach: !args.no_attach, write_memory_bytes, ..options }, timeout).await
}

pub async fn coordinator(args: args::Coordinator) -> anyhow::Result<()> {
    let timeout = args.sql.stop;
    let group = args.group.group()?;
    let options = ClusterOptions::from_args(args.sql)?;
    let options = ClusterOptions { group, attach: false, local_nodes: Vec::new(), ..options };
    serve_sql(options, timeout).await
}

pub async fn serve_sql(options: ClusterOptions, timeout: StopTimeout) -> anyhow::Result<()> {
    let signals = Signals::listen(timeout)?;
    let cluster = signals.starting(Cluster::start(options, signals.stop.clone())).await?;
    cluster.http_addr().into_iter().for_each(|address| announce("http", address));
    announce("sql", cluster.sql_addr());
    notify("READY=1");
    signals.until_drained(cluster.drain(signals.timeout)).await;
    cluster.finish().await
}
