//! One run: the cluster starts, clients work while faults strike, and then it must recover and have the right rows.

use crate::client::{Client, Write, view_of};
use crate::executor::{self, Host, between, now, one_of, percent, sleep, sleep_ms, spawn};
use crate::faults::Scenario;
use crate::history::{History, Read};
use crate::network::Network;
use crate::node::{self, Node};
use crate::server::{self, Server};
use crate::tables::{self, NODES, REPLICATED, RowId, SINGLE};
use cluster::runtime::timeout;
use cluster::txn::{Cluster, ClusterOptions, InjectedBug, ReplicaOptions, Transaction};
use definitions::Replica;
use parking_lot::Mutex;
use proto::{CommitSeq, Error, TableId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;
use storage::SimVfs;
use tokio::sync::Notify;

/// There are so many servers, and so many nodes.
pub const HOSTS: usize = 3;
const FAULTS_LENGTH: Duration = Duration::from_secs(7);
const RECOVERY_MAX: Duration = Duration::from_secs(15);
/// The number of a session that the test itself starts.
const EXTRA_CLIENT: usize = 99;

/// How often each notable event has happened.
pub type Counts = BTreeMap<String, u64>;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stage {
    Starting,
    Faults,
    Settling,
}

pub struct World {
    pub options: ClusterOptions,
    pub network: Arc<Network>,
    pub servers: Mutex<[Weak<Server>; HOSTS]>,
    pub nodes: [Mutex<Option<Node>>; HOSTS],
    /// The hosts that are paused or dead.
    pub stricken: Mutex<BTreeSet<Host>>,
    /// Each running client has a clone.
    pub clients: Arc<()>,
    pub history: Mutex<History>,
    pub counts: Mutex<Counts>,
    disks: BTreeMap<Host, SimVfs>,
    commits: BTreeMap<Host, Notify>,
    stage: Mutex<Stage>,
}

fn hosts() -> impl Iterator<Item = Host> {
    (0..HOSTS).map(Host::Node).chain((0..HOSTS).map(Host::Server))
}

impl World {
    pub fn new() -> Arc<World> {
        let options = ClusterOptions {
            check_interval: Duration::from_millis(between(100..300)),
            raft_tick: Duration::from_millis(50),
            resolve_timeout: Duration::from_secs(one_of(&[1, 5])),
            log_bytes_max: one_of(&[8 << 10, 1 << 20]),
            reserve_bytes: 0,
            replicas: ReplicaOptions {
                replace_after: Duration::from_secs(one_of(&[1, 300])),
                ..ReplicaOptions::default()
            },
            ..ClusterOptions::default()
        };
        Arc::new(World {
            options,
            network: Arc::default(),
            servers: Mutex::default(),
            nodes: Default::default(),
            stricken: Mutex::default(),
            clients: Arc::default(),
            history: Mutex::default(),
            counts: Mutex::default(),
            disks: hosts().map(|host| (host, SimVfs::new(between(0..u64::MAX)))).collect(),
            commits: hosts().map(|host| (host, Notify::new())).collect(),
            stage: Mutex::new(Stage::Starting),
        })
    }

    pub async fn live(self: &Arc<Self>, scenario: Scenario, bugs: Vec<InjectedBug>) {
        InjectedBug::set(std::iter::empty());
        hosts().for_each(|host| self.start(host));
        self.until_none(World::missing_lease).await;
        self.on_server(0, |cluster| async move { tables::create(&cluster).await.unwrap() }).await;

        // Not earlier, so that a bug is found by a rule and not by a failed start.
        sleep(Duration::from_millis(200)).await;
        InjectedBug::set(bugs.into_iter());
        *self.stage.lock() = Stage::Faults;
        let end = now() + FAULTS_LENGTH;
        // Two faults at once would often leave no majority, and nothing to check.
        let overlaps = !matches!(scenario, Scenario::Gateways | Scenario::Leaders | Scenario::Routes);
        tokio::join!(self.strike_until(scenario, end), self.strike_until(scenario, if overlaps { end } else { now() }));

        *self.stage.lock() = Stage::Settling;
        self.until_none(World::unsettled).await;
        for index in 0..HOSTS {
            let client = Client::new(self, index, EXTRA_CLIENT);
            let write = |cluster: Arc<Cluster>| async move {
                client.write(&cluster, Write::UnderTransactionLock).await.expect("a commit after the recovery");
            };
            self.on_server(index, write).await;
        }
        let txn = self.cluster(self.leader().unwrap()).unwrap().begin();
        let (snapshot, last) = (txn.snapshot().seq(), [REPLICATED, SINGLE].map(|table| self.read_stores(&txn, table)));
        drop(txn);
        self.history.lock().check_all(&last);
        self.until_none(move |world| world.stuck_horizon(snapshot)).await;
    }

    async fn strike_until(self: &Arc<Self>, scenario: Scenario, end: Duration) {
        while now() < end {
            scenario.strike(self).await;
            sleep_ms(100..700).await;
            self.history.lock().check_commits();
        }
    }

    async fn on_server<F: Future<Output = ()> + Send + 'static>(
        &self,
        index: usize,
        work: impl FnOnce(Arc<Cluster>) -> F,
    ) {
        let (work, (done, is_done)) = (work(self.cluster(index).expect("a lease")), tokio::sync::oneshot::channel());
        spawn(Host::Server(index), async move {
            work.await;
            let _ = done.send(());
        });
        timeout(RECOVERY_MAX, is_done).await.expect("a statement hangs without a fault").unwrap();
    }

    async fn until_none(&self, problem: impl Fn(&World) -> Option<String>) {
        let end = now() + RECOVERY_MAX;
        while let Some(problem) = problem(self) {
            assert!(now() < end, "{problem}");
            sleep(Duration::from_millis(100)).await;
        }
    }

    fn missing_lease(&self) -> Option<String> {
        let epoch = |index: usize| Some(self.cluster(index)?.epoch());
        let Some(leader) = self.leader() else { return Some("nobody leads".to_owned()) };
        (0..HOSTS).find(|index| epoch(*index) != epoch(leader)).map(|index| format!("server {index} has no lease"))
    }

    /// What the faults have left behind.
    fn unsettled(&self) -> Option<String> {
        if let Some(problem) = self.missing_lease() {
            return Some(problem);
        }
        for (name, node) in NODES.into_iter().zip(&self.nodes) {
            if let Some(reason) =
                (0..HOSTS).find_map(|index| self.cluster(index)?.nodes().link(&name.into()).unwrap().down_reason())
            {
                return Some(format!("node {name} stays down: {reason}"));
            }
            let status = node.lock().as_ref().unwrap().store.status();
            if let Some(txn) = status.in_doubt.iter().chain(&status.staged).min() {
                return Some(format!("node {name} keeps transaction {txn} for ever"));
            }
        }
        let leader = self.cluster(self.leader()?)?;
        let (catalog, locks) = (leader.catalog(), leader.locks().everything().unwrap());
        let problems = [
            (Arc::strong_count(&self.clients) > 1, "a session hangs"),
            (!locks.is_empty(), "a lock is left"),
            (
                catalog.all_chunks().any(|chunk| chunk.in_sync().count() < chunk.replicas.len()),
                "a replica stays behind",
            ),
            (catalog.chunks(REPLICATED).iter().any(|chunk| chunk.replicas.len() < 2), "a chunk stays on one node"),
            (catalog.all_hints().next().is_some(), "hints are left"),
        ];
        problems.into_iter().find(|(exists, _)| *exists).map(|(_, problem)| format!("{problem}; locks: {locks:?}"))
    }

    fn stuck_horizon(&self, snapshot: CommitSeq) -> Option<String> {
        let is_stuck = self.nodes.iter().any(|node| node.lock().as_ref().unwrap().horizon < snapshot);
        is_stuck.then(|| "the horizon is stuck".to_owned())
    }

    /// Reads every replica that is in sync, straight from its store.
    fn read_stores(&self, txn: &Transaction, table: TableId) -> Read {
        let (view, mut rows) = (view_of(txn), Vec::new());
        let rows_of = |replica: &Replica| {
            let node = self.nodes[node::index_of(&replica.node)].lock();
            let batches = tables::scan(&node.as_ref().unwrap().store, replica.id, view.snapshot).unwrap();
            let mut rows = batches.iter().flat_map(tables::ids).collect::<Vec<RowId>>();
            rows.sort_unstable();
            rows
        };
        for chunk in txn.catalog().chunks(table).iter() {
            let copies = chunk.in_sync().map(rows_of).collect::<Vec<_>>();
            assert!(
                copies.iter().all(|copy| *copy == copies[0]),
                "the replicas of chunk {} differ: {copies:?}",
                chunk.id
            );
            rows.extend_from_slice(&copies[0]);
        }
        Read { table, view, rows, unchanged: Vec::new(), refreshed: CommitSeq::ZERO }
    }

    /// A node that is up has been told every commit of the snapshot. A read would show that only if it came in time.
    pub fn check_nodes_know(&self, leader: &Cluster, snapshot: CommitSeq) {
        let history = self.history.lock();
        for (name, node) in NODES.into_iter().zip(&self.nodes).filter(|(name, _)| leader.node_up(&(*name).into())) {
            let votes = node.lock().as_ref().map(|node| node.store.status().in_doubt).unwrap_or_default();
            for txn in votes.into_iter().filter(|txn| history.decisions.contains(&(*txn, node::index_of(&name.into()))))
            {
                let is_due = history.sequences[&txn] <= snapshot && history.attempts.iter().any(|it| it.txn == txn);
                assert!(!is_due, "node {name} is up, and does not know that {txn} has committed");
            }
        }
    }

    pub fn start(self: &Arc<Self>, host: Host) {
        match host {
            Host::Server(index) => spawn(host, server::run(Arc::clone(self), index)),
            Host::Node(index) => node::start(self, index),
            Host::Outside => unreachable!("it is no process"),
        }
    }

    /// The disk goes first, so that nothing is written while the process is dropped.
    pub fn kill(&self, host: Host) {
        let disk = self.disk(host);
        if disk.crashed() || percent(50) {
            disk.restart()
        } else {
            disk.kill_process()
        }
        executor::kill(host);
        if let Host::Node(index) = host {
            *self.nodes[index].lock() = None;
        }
        disk.heal();
    }

    pub fn disk(&self, host: Host) -> SimVfs {
        self.disks[&host].clone()
    }

    /// Nothing else may stop a process.
    pub fn check_disk_has_failed(&self, host: Host, error: &Error) {
        let has_failed = self.disk(host).crashed() || !self.disk(host).struck().is_empty();
        assert!(has_failed && self.stricken.lock().contains(&host), "{host:?} has stopped: {error:?}");
    }

    pub fn server(&self, index: usize) -> Option<Arc<Server>> {
        self.servers.lock()[index].upgrade()
    }

    pub fn cluster(&self, index: usize) -> Option<Arc<Cluster>> {
        self.server(index)?.cluster()
    }

    /// The latest of the servers that believe they lead.
    pub fn leader(&self) -> Option<usize> {
        let leaders = (0..HOSTS).filter_map(|index| Some((self.cluster(index)?.sequencer()?.epoch(), index)));
        leaders.max().map(|(_, index)| index)
    }

    /// Starts a statement on every server.
    pub fn probe_all(self: &Arc<Self>) {
        (0..HOSTS).for_each(|index| spawn(Host::Server(index), Client::new(self, index, EXTRA_CLIENT - 1).probe()));
    }

    pub fn note_commit_at(&self, host: Host) {
        self.commits[&host].notify_waiters();
    }

    /// Lets a fault wait for the worst moment, but not for long.
    pub async fn until_commit_at(&self, host: Host) {
        let _ = timeout(Duration::from_millis(600), self.commits[&host].notified()).await;
    }

    pub fn stage(&self) -> Stage {
        *self.stage.lock()
    }

    pub fn has_faults(&self) -> bool {
        self.stage() == Stage::Faults
    }

    pub fn count(&self, event: &str) {
        *self.counts.lock().entry(event.to_owned()).or_default() += 1;
    }
}
