//! A coordinator over nodes in memory that fail on demand, on a disk that does too.

#![allow(clippy::unwrap_used, reason = "all of this is test code")]

use crate::lease::HeldLease;
use crate::membership::{Coordinator, Seat};
use crate::sequencer::Sequencer;
use catalog::CatalogChange;
use catalog::testing::conditions;
use cluster::admin::NewNode;
use cluster::testing::{DEVICES, FakeNode, NEW_YEAR_US, Network, fixed_clock, rows};
use cluster::{ClusterOptions, NodeConnector};
use definitions::TableDef;
use gateway::{Cluster, Transaction};
use parking_lot::Mutex;
use proto::{CommitSeq, NodeName, Result, Rng, TxnId};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;
use vfs::SimVfs;

struct SeededRng(AtomicU64);

impl Rng for SeededRng {
    fn next_u64(&self) -> u64 {
        self.0.fetch_add(0x9e37_79b9_7f4a_7c15, Ordering::Relaxed)
    }
}

/// A disk, a network with `dn1` and `dn2`, and a coordinator that comes and goes.
pub struct World {
    pub vfs: SimVfs,
    pub network: Arc<Network>,
    pub dn1: Arc<FakeNode>,
    pub dn2: Arc<FakeNode>,
    pub log_bytes_max: u64,
    sequencer: Mutex<Weak<Sequencer>>,
}

impl World {
    pub fn new(seed: u64) -> World {
        let network = Arc::new(Network::default());
        let (dn1, dn2) = (network.add("127.0.0.1:7001", 11), network.add("127.0.0.1:7002", 12));
        World { vfs: SimVfs::new(seed), network, dn1, dn2, log_bytes_max: 1 << 20, sequencer: Mutex::default() }
    }

    pub async fn try_open(&self) -> Result<Arc<Cluster>> {
        let options = ClusterOptions {
            // Tests call `tick`.
            check_interval: Duration::from_secs(3600),
            horizon_interval: Duration::from_secs(3600),
            resolve_timeout: Duration::from_millis(120),
            log_bytes_max: self.log_bytes_max,
            reserve_bytes: 0,
            ..ClusterOptions::default()
        };
        let (vfs, rng) = (Arc::new(self.vfs.clone()), Arc::new(SeededRng(AtomicU64::new(7))));
        let connector = Arc::clone(&self.network) as Arc<dyn NodeConnector>;
        let dir = Path::new("/coordinator");
        let coordinator = Coordinator::open(vfs, Arc::new(fixed_clock()), rng, dir, Seat::alone(), connector, options)?;
        Ok(self.led_by(coordinator.lead().await?))
    }

    /// Returns the gateway in that leader's process, which keeps the leader alive.
    pub fn led_by(&self, sequencer: Arc<Sequencer>) -> Arc<Cluster> {
        *self.sequencer.lock() = Arc::downgrade(&sequencer);
        HeldLease::own(sequencer).cluster
    }

    /// The one that was opened last.
    pub fn sequencer(&self) -> Arc<Sequencer> {
        self.sequencer.lock().upgrade().unwrap()
    }

    pub async fn open(&self) -> Arc<Cluster> {
        self.try_open().await.unwrap()
    }

    /// With both nodes and the tutorial's table.
    pub async fn with_table(seed: u64) -> (World, Arc<Cluster>, TableDef) {
        let world = World::new(seed);
        let (cluster, table) = world.make_table().await;
        (world, cluster, table)
    }

    pub async fn make_table(&self) -> (Arc<Cluster>, TableDef) {
        let cluster = self.open().await;
        add(&cluster, "dn1", 7001).await.unwrap();
        add(&cluster, "dn2", 7002).await.unwrap();
        let table = conditions(cluster.new_oid(), &["dn1", "dn2"]);
        let mut txn = cluster.begin();
        txn.change(CatalogChange::CreateTable(table.clone())).unwrap();
        txn.commit().await.unwrap();
        (cluster, table)
    }
}

pub async fn add(cluster: &Arc<Cluster>, name: &str, port: i32) -> Result<()> {
    let new = NewNode {
        name: NodeName::from(name),
        host: "127.0.0.1".to_owned(),
        port: Some(port),
        database: "postgres".to_owned(),
        owner: "postgres".to_owned(),
    };
    cluster.add_node(new).await.map(drop)
}

pub async fn insert(cluster: &Arc<Cluster>, table: &TableDef, devices: &[i32]) -> (TxnId, Result<CommitSeq>) {
    let mut txn = cluster.begin();
    let id = txn.id();
    let outcome = match txn.write(table, rows(table, [NEW_YEAR_US].into_iter(), devices)).await {
        Ok(_) => txn.commit().await,
        Err(error) => {
            txn.abort().await;
            Err(error)
        }
    };
    (id, outcome)
}

pub async fn begin_insert(cluster: &Arc<Cluster>, table: &TableDef) -> Transaction {
    let mut txn = cluster.begin();
    txn.write(table, rows(table, [NEW_YEAR_US].into_iter(), &DEVICES)).await.unwrap();
    txn.flush().await.unwrap();
    txn
}
