//! The machines of one run, and what the test knows of them. A machine has a server and a data node, which can fail separately.

use crate::consumer::{Consumer, Stream};
use crate::executor::{self, Host, between, one_of, percent};
use crate::history::{History, Read, View};
use crate::model::{Model, Observation, Scope};
use crate::network::Network;
use crate::tables::{self, REPLICATED, Rows, SINGLE};
use crate::workload::{TIER_KEEP, Workload};
use bytes::Bytes;
use catalog::CatalogState;
use cluster::runtime::timeout;
use cluster::{ClusterOptions, ReplicaOptions, TierOptions};
use gateway::Cluster;
use leader::lease::Grantor;
use leader::membership::Coordinator;
use parking_lot::Mutex;
use proto::bucket::MemoryBucket;
use proto::{ChunkId, CommitSeq, Error};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;
use storage::vfs::Loss;
use storage::{Import, SimVfs, StorageError, Store};
use tokio::sync::{Notify, oneshot};

pub const MACHINES_MAX: usize = 6;

/// How often each notable event has happened.
pub type Counts = BTreeMap<String, u64>;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stage {
    Starting,
    Faults,
    Settling,
}

/// One run of a server. Only its own tasks keep it alive.
pub struct Server {
    pub coordinator: Arc<Coordinator>,
    pub grantor: Arc<Grantor>,
    pub cluster: Mutex<Weak<Cluster>>,
}

/// One run of a data node.
pub struct Node {
    pub store: Store,
    /// They have all their frames, and are finished together.
    pub imports: Vec<(Import, oneshot::Sender<Result<(), StorageError>>)>,
    /// The exports that other nodes may fetch, by their tickets.
    pub published: BTreeMap<u64, Vec<Bytes>>,
    pub horizon: CommitSeq,
    pub process: u64,
}

#[derive(Clone, Default)]
pub struct Backup {
    pub snapshot: CommitSeq,
    /// The encoded `CatalogBackup` of this snapshot, or of an earlier moment that the layers have too.
    pub moment: Vec<u8>,
    /// The frames of a whole export of each chunk, and then those of each increment.
    pub layers: BTreeMap<ChunkId, Vec<Vec<Bytes>>>,
}

pub struct World {
    pub workload: Workload,
    pub options: ClusterOptions,
    /// The coordinators are those of `seriatim coordinator`, which know of no servers.
    pub has_separate_nodes: bool,
    /// Without one, the nodes of `Workload::Tiers` have directories.
    pub bucket: Option<MemoryBucket>,
    pub network: Arc<Network>,
    /// The indexes of those that were started and have not been removed. A server's number is its index plus one.
    pub machines: Mutex<Vec<usize>>,
    /// The numbers that their servers know. A server that was removed before it learned its number would join again with another one.
    pub known_numbers: Mutex<BTreeSet<u64>>,
    pub servers: Mutex<[Weak<Server>; MACHINES_MAX]>,
    pub nodes: [Mutex<Option<Node>>; MACHINES_MAX],
    /// The hosts that are paused or dead.
    pub stricken: Mutex<BTreeSet<Host>>,
    /// Each running session has a clone.
    pub sessions: Arc<()>,
    pub history: Mutex<History>,
    pub model: Mutex<Model>,
    /// The one that was completed last.
    pub backup: Mutex<Backup>,
    /// The hold of the backups is known to be in force, at this snapshot or an older one.
    pub held: Mutex<Option<CommitSeq>>,
    pub consumer: Mutex<Consumer>,
    pub stream: Mutex<Stream>,
    pub counts: Mutex<Counts>,
    pub stage: Mutex<Stage>,
    /// A node that reports less free space than 100 %, and how much.
    pub short_disk: Mutex<Option<(usize, u64)>>,
    /// When the last such report was made.
    pub last_shortage: Mutex<Option<Duration>>,
    disks: Mutex<BTreeMap<Host, SimVfs>>,
    critical_steps: BTreeMap<Host, Notify>,
}

impl World {
    pub fn new(workload: Workload) -> Arc<World> {
        let bucket = (workload == Workload::Tiers && percent(85)).then(MemoryBucket::default);
        let options = ClusterOptions {
            check_interval: Duration::from_millis(between(100..300)),
            raft_tick: Duration::from_millis(50),
            resolve_timeout: Duration::from_secs(one_of(&[1, 5])),
            log_bytes_max: one_of(&[8 << 10, 1 << 20]),
            reserve_bytes: 0,
            history: Duration::from_secs(match workload {
                Workload::History => 1200,
                _ if workload.has_wrong_clock() => 4,
                _ => 0,
            }),
            slot_age_max: Duration::from_secs(if workload == Workload::Slots && percent(10) { 2 } else { 3600 }),
            purge_within: match workload {
                Workload::Purges => true,
                Workload::Backups | Workload::Slots | Workload::Tiers => percent(40),
                _ => false,
            }
            .then_some(Duration::from_secs(3)),
            replicas: ReplicaOptions {
                replace_after: Duration::from_secs(one_of(&[1, 300])),
                imbalance_bytes_max: Some(1 << 30),
                ..ReplicaOptions::default()
            },
            tier: TierOptions { bucket: bucket.clone().map(|bucket| Arc::new(bucket) as _), keep: TIER_KEEP },
            ..ClusterOptions::default()
        };
        World::with(workload, options, !workload.has_joins() && percent(30), bucket)
    }

    /// Copies of all machines as they are now, with the same bucket and a network of their own. They are not started, and will have
    /// no sessions. Each shares its `Host` with its original, so a kill or a pause would strike both.
    pub fn fork(&self) -> Arc<World> {
        let copy = World::with(self.workload, self.options.clone(), self.has_separate_nodes, self.bucket.clone());
        *copy.machines.lock() = self.machines();
        *copy.stage.lock() = Stage::Settling;
        self.disks.lock().iter().for_each(|(host, disk)| copy.replace_disk(*host, disk.fork()));
        copy
    }

    fn with(
        workload: Workload,
        options: ClusterOptions,
        has_separate_nodes: bool,
        bucket: Option<MemoryBucket>,
    ) -> Arc<World> {
        let hosts = || (0..MACHINES_MAX).flat_map(Host::of_machine);
        Arc::new(World {
            workload,
            options,
            has_separate_nodes,
            bucket,
            network: Arc::default(),
            machines: Mutex::default(),
            known_numbers: Mutex::default(),
            servers: Mutex::default(),
            nodes: Default::default(),
            stricken: Mutex::default(),
            sessions: Arc::default(),
            history: Mutex::default(),
            model: Mutex::default(),
            backup: Mutex::default(),
            held: Mutex::default(),
            consumer: Mutex::default(),
            stream: Mutex::default(),
            counts: Mutex::default(),
            short_disk: Mutex::default(),
            last_shortage: Mutex::default(),
            stage: Mutex::new(Stage::Starting),
            disks: Mutex::new(hosts().map(|host| (host, SimVfs::new(between(0..u64::MAX)))).collect()),
            critical_steps: hosts().map(|host| (host, Notify::new())).collect(),
        })
    }

    /// Ends the process. Without power, what it has not synced may be lost.
    pub fn kill(&self, host: Host, loses_power: bool) {
        // The disk goes first, so that nothing is written while the process is dropped.
        let disk = self.disk(host);
        let may_lose_writes = loses_power || self.has_disk_failed(host);
        if loses_power || disk.crashed() {
            disk.restart_with(if percent(50) { Loss::Random } else { Loss::Behind(0) });
        } else {
            disk.kill_process();
        }
        executor::kill(host);
        if let Host::Node(index) = host {
            *self.nodes[index].lock() = None;
            if may_lose_writes {
                self.history.lock().note_power_cut(index);
            }
        }
        disk.heal();
    }

    pub fn disk(&self, host: Host) -> SimVfs {
        self.disks.lock()[&host].clone()
    }

    /// The host must not be running. The disk may be a fork of one that was in use.
    pub fn replace_disk(&self, host: Host, disk: SimVfs) {
        disk.kill_process();
        self.disks.lock().insert(host, disk);
    }

    fn has_disk_failed(&self, host: Host) -> bool {
        self.disk(host).crashed() || !self.disk(host).struck().is_empty()
    }

    /// Nothing else may stop a process.
    pub fn check_disk_has_failed(&self, host: Host, error: &Error) {
        assert!(self.has_disk_failed(host) && self.stricken.lock().contains(&host), "{host:?} has stopped: {error:?}");
    }

    pub fn machines(&self) -> Vec<usize> {
        self.machines.lock().clone()
    }

    /// The hosts in this machine's zone.
    pub fn zone_around(&self, index: usize) -> Vec<Host> {
        let is_near = |other: &usize| self.workload.zone_of(*other) == self.workload.zone_of(index);
        self.machines().into_iter().filter(is_near).flat_map(Host::of_machine).collect()
    }

    pub fn server(&self, index: usize) -> Option<Arc<Server>> {
        self.servers.lock()[index].upgrade()
    }

    /// `None` while the server has no lease.
    pub fn cluster(&self, index: usize) -> Option<Arc<Cluster>> {
        self.server(index)?.cluster.lock().upgrade().filter(|cluster| cluster.check().is_ok())
    }

    /// The last entry that the leader of this epoch has committed. Workloads with other entries than records get `None`.
    pub fn committed_entry(&self, epoch: u64) -> Option<u64> {
        let is_leader = |index: &usize| self.cluster(*index).is_some_and(|cluster| cluster.epoch() == epoch);
        let leader = self.leader().filter(|index| matches!(self.workload, Workload::Appends) && is_leader(index))?;
        Some(self.server(leader)?.coordinator.introduce().log.committed.index)
    }

    /// The latest of the servers that believe they lead.
    pub fn leader(&self) -> Option<usize> {
        let leaders = (0..MACHINES_MAX)
            .filter_map(|index| Some((self.cluster(index).filter(|it| !it.is_remote())?.epoch(), index)));
        leaders.max().map(|(_, index)| index)
    }

    /// Notes all rows of all tables, as a backup or the stores have them. No crash may take any of them back.
    pub fn note_contents(&self, catalog: &CatalogState, snapshot: CommitSeq, rows: Rows) -> [Read; 2] {
        let reads = [REPLICATED, SINGLE].map(|table| {
            let ids = rows.iter().filter(|(key, _)| key.table == table).map(|(_, row)| row.id()).collect();
            Read { rows: ids, is_durable: true, ..Read::new(table, View::of(catalog, snapshot)) }
        });
        reads.iter().for_each(|read| self.history.lock().add_read(read.clone()));
        let updated = rows.into_iter().filter(|(key, _)| tables::is_updated(key.table)).collect();
        self.model.lock().observations.push(Observation::new(catalog, snapshot, Scope::All, updated));
        reads
    }

    /// The host is in the middle of a commit, a rollback, a copy or a change of servers.
    pub fn note_critical_step(&self, host: Host) {
        self.critical_steps[&host].notify_waiters();
    }

    /// Lets a fault wait for the worst moment, but not for long.
    pub async fn until_critical_step(&self, host: Host) {
        let _ = timeout(Duration::from_millis(600), self.critical_steps[&host].notified()).await;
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
