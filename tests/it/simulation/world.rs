//! The cluster, and what befalls it.

use super::client::Client;
use super::network::{Line, Machine, NEVER, Network, delay};
use catalog::{CatalogState, ReplicaChange};
use cluster::ClusterOptions;
use cluster::admin::NewNode;
use dice::Dice;
use exec::EngineOptions;
use frontend::pg::{ServeOptions, serve};
use gateway::Cluster;
use leader::lease::HeldLease;
use leader::membership::{Coordinator, Seat};
use leader::sequencer::Sequencer;
use planner::Engine;
use proto::{ReplicaId, SystemClock, SystemRng};
use service::{Cancels, Configuration};
use session::{SqlServer, SqlServerOptions};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use storage::vfs::Loss;
use storage::{Fault, SimVfs};
use tokio::net::TcpListener;
use tokio::sync::RwLock;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

const FAULTS: usize = 30;
/// For what takes milliseconds on a machine that does nothing else.
const PATIENCE: Duration = Duration::from_secs(60);

#[derive(Clone)]
pub struct Leader {
    pub cluster: Arc<Cluster>,
    pub sequencer: Arc<Sequencer>,
    pub port: u16,
    pub generation: u64,
    disk: SimVfs,
    stop: CancellationToken,
}

pub struct World {
    pub network: Network,
    dice: Dice,
    pub history: Duration,
    leader: Mutex<Leader>,
    /// Clients hold it for each of their steps.
    pub traffic: RwLock<()>,
    pub steps: AtomicU64,
    pub crashes: AtomicU64,
    pub resting: AtomicBool,
    counts: Mutex<BTreeMap<String, u64>>,
}

async fn lead(network: &Network, disk: SimVfs, options: ClusterOptions) -> Leader {
    let generation = network.generation.load(Ordering::SeqCst);
    let (clock, rng) = (Arc::new(SystemClock::new()), Arc::new(SystemRng));
    let options = ClusterOptions {
        check_interval: Duration::from_millis(30),
        horizon_interval: Duration::from_millis(20),
        resolve_timeout: Duration::from_millis(100),
        raft_tick: Duration::from_millis(10),
        reserve_bytes: 0,
        ..options
    };
    let connector = Arc::new(Network { own: generation, ..network.clone() });
    let coordinator = Coordinator::open(
        Arc::new(disk.clone()),
        clock.clone(),
        rng.clone(),
        Path::new("/coordinator"),
        Seat::alone(),
        connector,
        options,
    );
    let sequencer = coordinator.unwrap().lead().await.unwrap();
    let cluster = HeldLease::own(Arc::clone(&sequencer)).cluster;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (port, stop) = (listener.local_addr().unwrap().port(), CancellationToken::new());
    let configuration = Arc::new(Configuration::trusting());
    let options = SqlServerOptions {
        server: 1,
        trust: true,
        port,
        parallelism: 1,
        connections_max: 100,
        encrypts: false,
        copy_files: None,
        configuration,
    };
    let engine = Engine::new(&EngineOptions::default(), clock.clone());
    let front = SqlServer::new(engine, clock, rng.clone(), Cancels::new(rng.clone()), options);
    front.attach(Arc::clone(&cluster)).await.unwrap();
    tokio::spawn(serve(listener, Arc::new(front), ServeOptions::new(rng), stop.clone()));
    Leader { cluster, sequencer, port, generation, disk, stop }
}

impl World {
    /// With the tables that these statements make.
    pub async fn new(seed: u64, statements: &[&str]) -> Arc<World> {
        World::with_history(seed, statements, Duration::ZERO).await
    }

    /// The history must be short, because the world is whole only when dropped chunks are gone.
    pub async fn with_history(seed: u64, statements: &[&str], history: Duration) -> Arc<World> {
        let dice = Dice::new(seed);
        let machines = ["dn1", "dn2", "dn3"].map(|name| Arc::new(Machine::new(name, dice.roll()))).to_vec();
        let network = Network { machines, dice: Arc::new(dice.split()), generation: Arc::default(), own: 0 };
        let leader = lead(&network, SimVfs::new(seed), ClusterOptions { history, ..ClusterOptions::default() }).await;
        for machine in &network.machines {
            machine.start();
            let (name, postgres) = (machine.name.clone(), "postgres".to_owned());
            let new = NewNode { host: name.to_string(), name, port: None, database: postgres.clone(), owner: postgres };
            leader.cluster.add_node(new).await.unwrap();
        }
        let world = Arc::new(World {
            network,
            dice,
            history,
            leader: Mutex::new(leader),
            traffic: RwLock::default(),
            steps: AtomicU64::new(0),
            crashes: AtomicU64::new(0),
            resting: AtomicBool::new(false),
            counts: Mutex::default(),
        });
        let mut client = world.client();
        for statement in statements {
            client.ask(statement).await.unwrap_or_else(|fate| panic!("{statement}: {fate:?}"));
        }
        world
    }

    pub fn client(self: &Arc<World>) -> Client {
        Client::new(Arc::clone(self), self.dice.split())
    }

    pub fn leader(&self) -> Leader {
        self.leader.lock().unwrap().clone()
    }

    pub fn catalog(&self) -> Arc<CatalogState> {
        self.leader().cluster.catalog()
    }

    pub fn count(&self, what: &str) {
        *self.counts.lock().unwrap().entry(what.to_owned()).or_default() += 1;
    }

    pub async fn until(&self, what: &str, holds: impl Fn() -> bool) {
        let waiting = async {
            while !holds() {
                delay(self.network.dice.between(2..5)).await;
            }
        };
        if tokio::time::timeout(PATIENCE, waiting).await.is_err() {
            let catalog = self.catalog();
            let behind = catalog.all_chunks().flat_map(|chunk| &chunk.replicas).filter(|replica| !replica.is_in_sync());
            panic!(
                "it never came to pass that {what}; behind: {:?}; left over: {:?}",
                behind.collect::<Vec<_>>(),
                catalog.garbage()
            );
        }
    }

    /// Lets the clients work through all the faults, mends everything, and gives what they return. A client's panic is this one's.
    pub async fn live<T: Send + 'static>(&self, mut clients: JoinSet<T>) -> Vec<T> {
        let faults = async {
            for _ in 0..FAULTS {
                self.fault().await;
                self.work(5..25).await;
                if self.dice.percent(70) {
                    self.mend();
                    self.work(5..25).await;
                }
            }
            self.mend();
            self.work(20..21).await;
        };
        tokio::select! {
            () = faults => self.resting.store(true, Ordering::SeqCst),
            Some(ended) = clients.join_next() => std::panic::resume_unwind(ended.err().expect("clients work until they may rest").into_panic()),
        }
        let returned = tokio::time::timeout(PATIENCE, clients.join_all()).await.expect("no client waits for ever");
        self.until("every replica is in sync on a node that is up, and none is left over", || self.is_whole()).await;
        returned
    }

    /// Of all nodes, and everything is well again.
    pub async fn cut_power(&self) {
        self.network.machines.iter().for_each(|machine| self.crash(machine, Some(Loss::Behind(0))));
        let cluster = self.leader().cluster;
        self.until("the nodes were missed", || {
            self.network.machines.iter().all(|machine| !cluster.node_up(&machine.name))
        })
        .await;
        self.mend();
        self.until("the nodes were back", || self.is_whole()).await;
    }

    /// `expected`: without these the life has proved nothing.
    pub async fn end(&self, expected: &[&str]) {
        let (catalog, counts) = (self.catalog(), self.counts.lock().unwrap().clone());
        println!("{counts:?}");
        expected.iter().for_each(|what| assert!(counts.contains_key(*what), "never happened: {what}"));
        assert_eq!(catalog.all_hints().count(), 0, "hints are left over");
        self.stop_leader();
        for machine in &self.network.machines {
            machine.crash(None);
            let is_listed = |id: &_| {
                catalog.all_chunks().any(|chunk| chunk.replica_on(&machine.name).is_some_and(|own| own.id == *id))
            };
            let unlisted = machine.replicas().into_iter().filter(|id| !is_listed(id)).collect::<Vec<_>>();
            assert_eq!(unlisted, [], "{} keeps rows that no catalog lists", machine.name);
        }
    }

    async fn work(&self, steps: std::ops::Range<u64>) {
        let goal = self.steps.load(Ordering::SeqCst) + self.dice.between(steps);
        self.until("clients got answers", || self.steps.load(Ordering::SeqCst) >= goal).await;
    }

    pub fn is_whole(&self) -> bool {
        self.is_in_sync() && self.catalog().garbage().values().all(|garbage| garbage.is_empty())
    }

    /// Waits until all replicas are in sync, and the garbage of that moment is gone. While clients drop chunks, the history
    /// may always keep some newer garbage.
    async fn recover(&self, what: &str) {
        self.until(what, || self.is_in_sync()).await;
        let seq = self.catalog().seq();
        let is_collected = || self.catalog().garbage().values().flatten().all(|(_, dropped)| *dropped > seq);
        self.until(what, || self.is_in_sync() && is_collected()).await;
    }

    fn is_in_sync(&self) -> bool {
        let (cluster, catalog) = (self.leader().cluster, self.catalog());
        let has_enough = |chunk: &&Arc<definitions::ChunkDef>| {
            let factor = catalog.placement(catalog.table_by_id(chunk.table).unwrap()).factor;
            chunk.replicas.len() >= factor
                && chunk.replicas.iter().all(|replica| replica.is_in_sync() && replica.instead_of.is_none())
        };
        self.network.machines.iter().all(|machine| cluster.node_up(&machine.name))
            && catalog.all_chunks().all(|chunk| has_enough(&chunk))
    }

    pub fn mend(&self) {
        for machine in &self.network.machines {
            machine.disk().heal();
            machine.start();
            *machine.line.lock().unwrap() = Line { lost_percent: 0, late_percent: 10 };
        }
    }

    async fn fault(&self) {
        let machine = self.dice.pick(&self.network.machines);
        let set_line = |lost_percent, late_percent| *machine.line.lock().unwrap() = Line { lost_percent, late_percent };
        let what = self.dice.pick(&[
            "kill",
            "power",
            "power",
            "cut",
            "loss",
            "slow",
            "full",
            "full once",
            "full once",
            "leader",
            "move",
            "move",
            "disk",
            "old copy",
            "second loss",
        ]);
        match what {
            "kill" | "power" => self.crash(&machine, (what == "power").then_some(Loss::Random)),
            "cut" => set_line(100, 0),
            "loss" => set_line(10, 20),
            "slow" => set_line(0, 80),
            "full" => machine.disk().set_fault(Fault::Full(self.dice.below(5))),
            "full once" => {
                for _ in 0..5 {
                    machine.disk().set_fault(Fault::FullOnce(self.dice.below(3)));
                    self.work(3..8).await;
                }
            }
            "leader" => self.replace_leader().await,
            "second loss" => return self.lose_second(&machine).await,
            "move" => self.move_to(&machine).await,
            "old copy" => return self.put_back_old_copy(&machine).await,
            _ => return self.lose_disk(&machine).await,
        }
        if what == "full" {
            // A store may stop for it, as its process would.
            self.work(5..15).await;
            self.crash(&machine, None);
        }
        self.count(what);
    }

    fn crash(&self, machine: &Machine, loss: Option<Loss>) {
        self.crashes.fetch_add(1, Ordering::SeqCst);
        machine.crash(loss);
    }

    pub async fn replace_leader(&self) {
        let options = ClusterOptions { history: self.history, ..ClusterOptions::default() };
        let next = lead(&self.network, self.stop_leader(), options).await;
        *self.leader.lock().unwrap() = next;
    }

    /// Replaces the leader by one without periodic markers, which would make asynchronous commits durable.
    pub async fn stop_markers(&self) {
        let options = ClusterOptions { marker_interval_min: NEVER, ..ClusterOptions::default() };
        let next = lead(&self.network, self.stop_leader(), options).await;
        *self.leader.lock().unwrap() = next;
        self.until("the new leader had found the nodes", || self.is_whole()).await;
    }

    /// While the machine is away, another loses its disk. It is only a power cut if some table has no second replica.
    async fn lose_second(&self, away: &Machine) {
        self.mend();
        let still = self.traffic.write().await;
        self.leader().cluster.nodes().probe().await;
        self.until("everything was mended", || self.is_whole()).await;
        drop(still);
        self.work(2..6).await;
        self.crash(away, Some(Loss::Random));
        let catalog = self.catalog();
        if catalog.tables().any(|table| catalog.placement(table).factor == 1) {
            return self.count("power");
        }
        self.work(10..25).await;
        let others = self.network.machines.iter().filter(|other| other.name != away.name).cloned().collect::<Vec<_>>();
        let other = self.dice.pick(&others);
        self.lose_for_good(&other);
        self.leader().cluster.nodes().probe().await;
        self.mend();
        self.recover("the first machine had caught up, and the second was filled").await;
        self.count("second loss");
    }

    pub fn lose_for_good(&self, machine: &Machine) {
        self.crash(machine, None);
        machine.replace_disk(SimVfs::new(self.dice.roll()));
        let catalog = self.catalog();
        for chunk in catalog.all_chunks().filter(|chunk| chunk.nodes().all(|node| *node == machine.name)) {
            assert!(catalog.hints(chunk.id).is_some(), "acknowledged rows were on one disk: {chunk:?}");
        }
    }

    /// Gives its disk as a power cut leaves it.
    fn stop_leader(&self) -> SimVfs {
        let Leader { sequencer, disk, stop, .. } = self.leader();
        self.network.generation.fetch_add(1, Ordering::SeqCst);
        let next = disk.fork();
        next.restart();
        stop.cancel();
        tokio::spawn(async move { sequencer.close().await });
        next
    }

    /// The newest chunks are those that clients write to.
    async fn move_to(&self, machine: &Machine) {
        let (cluster, catalog) = (self.leader().cluster, self.catalog());
        let mut chunks =
            catalog.all_chunks().filter(|chunk| chunk.replica_on(&machine.name).is_none()).collect::<Vec<_>>();
        chunks.sort_by_key(|chunk| std::cmp::Reverse(chunk.id));
        for chunk in chunks.into_iter().take(4) {
            let instead_of = self.dice.choose(&chunk.replicas).map(|replica| replica.id);
            let add = ReplicaChange::Add { node: machine.name.clone(), instead_of }.of(chunk, cluster.new_replica_id());
            // It may be on its way elsewhere.
            let _ = cluster.change(vec![add]).await;
        }
    }

    fn has_all_chunks_elsewhere(&self, machine: &Machine) -> bool {
        self.catalog().all_chunks().all(|chunk| {
            chunk.in_sync().any(|replica| replica.node != machine.name)
                && chunk.replicas.iter().all(|replica| replica.instead_of.is_none())
        })
    }

    /// The machine goes back to a snapshot of its disk, where all its chunks are in sync elsewhere; else it is killed.
    async fn put_back_old_copy(&self, machine: &Machine) {
        self.mend();
        self.recover("everything was mended").await;
        let copy = machine.disk().fork();
        copy.kill_process();
        self.work(10..25).await;
        let still = self.traffic.write().await;
        let (cluster, replicas) = (self.leader().cluster, self.replicas_on(machine));
        // A directory that lacks only what the last marker did not cover is not promised to be noticed.
        let is_marked = self.leader().sequencer.mark(&cluster.nodes().link(&machine.name).unwrap()).await.is_ok();
        self.crash(machine, None);
        if !is_marked || !self.has_all_chunks_elsewhere(machine) {
            return self.count("kill");
        }
        machine.replace_disk(copy);
        drop(still);
        self.mend();
        let is_renewed = || self.replicas_on(machine).is_disjoint(&replicas) && cluster.node_up(&machine.name);
        self.until("an old copy was noticed and its replicas were renewed", is_renewed).await;
        self.recover("the renewed replicas were in sync").await;
        self.count("old copy");
    }

    fn replicas_on(&self, machine: &Machine) -> BTreeSet<ReplicaId> {
        self.catalog().all_chunks().filter_map(|chunk| Some(chunk.replica_on(&machine.name)?.id)).collect()
    }

    /// Where all its chunks are in sync elsewhere; else it was a power cut.
    async fn lose_disk(&self, machine: &Machine) {
        self.crash(machine, Some(Loss::Random));
        let still = self.traffic.write().await;
        if !self.has_all_chunks_elsewhere(machine) {
            return self.count("power");
        }
        let incarnation = || self.catalog().node(&machine.name).unwrap().incarnation;
        let before = incarnation();
        machine.replace_disk(SimVfs::new(self.dice.roll()));
        drop(still);
        self.mend();
        self.until("an empty disk was taken for the lost one", || incarnation() != before).await;
        self.count("disk");
    }
}
