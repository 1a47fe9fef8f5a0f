//! The state of a leadership: the log, the commit lock and the tables that the leader keeps in memory.

use crate::sequencer::ids::Ids;
use crate::sequencer::locks::LockTable;
use crate::sequencer::log::{DecisionLog, Machine};
use crate::sequencer::positions;
use crate::sequencer::sequence_cache::SequenceCache;
use crate::sequencer::state::{
    CatalogLog, ChangeMaps, Changes, History, Inventory, Leases, Mailboxes, NewChunks, Owed, Purging, Replication,
    SlotOwners, Tiering, WriteShares,
};
use catalog::CatalogState;
use cluster::clocks::Clocks;
use cluster::leader::SharedSnapshot;
use cluster::running::{OWN_LEASE, Phase};
use cluster::status::{Roster, RulesReport};
use cluster::tasks::repeat_for;
use cluster::{ClusterOptions, Link, Mirror, NodeConnector, Snapshot};
use parking_lot::{Mutex, MutexGuard, RwLock};
use proto::failpoint::Bug;
use proto::{CommitSeq, Error, NodeName, Positions, Result};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// Incarnations of members as they introduced themselves.
pub type Met = Arc<Mutex<BTreeMap<u64, u64>>>;

/// The leader's side of the cluster. It lives as long as a leadership.
pub struct Sequencer {
    pub mirror: Arc<Mirror>,
    pub log: Arc<dyn DecisionLog>,
    /// What all appended records add up to, durable or not. Holding it is the commit lock: validate, take a sequence,
    /// append, in one order for all.
    pub(crate) tip: Mutex<Machine>,
    /// `tip`'s catalog, for those who must not take the commit lock.
    pub(crate) newest: RwLock<Arc<CatalogState>>,
    pub(crate) catalog_log: Mutex<CatalogLog>,
    /// Noted and looked at under the commit lock.
    pub(crate) changes: Mutex<Changes>,
    pub(crate) change_maps: RwLock<ChangeMaps>,
    pub(crate) leases: Mutex<Leases>,
    /// The transactions that the leader is ending, by their numbers.
    pub deciding: Mutex<BTreeMap<u64, Phase>>,
    pub(crate) locks: Arc<LockTable>,
    pub(crate) owed: Mutex<Owed>,
    pub(crate) new_chunks: NewChunks,
    pub(crate) sequence_cache: SequenceCache,
    /// Exported snapshots, by their identifiers.
    pub(crate) exports: Mutex<BTreeMap<String, (SharedSnapshot, Arc<Snapshot>)>>,
    pub(crate) mailboxes: Mailboxes,
    pub(crate) history: Mutex<History>,
    /// Held from the making of a record of the history until it is durable, so that no older record follows a newer one.
    pub(crate) recording: tokio::sync::Mutex<()>,
    pub(crate) slot_owners: Mutex<SlotOwners>,
    pub(crate) positions: Positions,
    /// The count of this epoch's last durable `Record::ReservePositions`.
    pub(crate) reserved_positions: AtomicU64,
    pub(crate) replication: Replication,
    pub(crate) tiering: Tiering,
    pub(crate) purging: Purging,
    inventory: Mutex<Inventory>,
    pub(crate) ids: Ids,
    /// Names in the middle of `add_node`.
    pub(crate) joining: Mutex<BTreeSet<NodeName>>,
    pub(crate) met: OnceLock<Met>,
    /// Of the coordinators' group.
    pub(crate) roster: OnceLock<Arc<Roster>>,
    pub(crate) rules_report: OnceLock<Box<dyn Fn() -> RulesReport + Send + Sync>>,
    pub(crate) write_shares: Mutex<WriteShares>,
}

impl Deref for Sequencer {
    type Target = Mirror;

    fn deref(&self) -> &Mirror {
        &self.mirror
    }
}

impl Sequencer {
    pub(crate) fn new(
        clocks: Arc<Clocks>,
        options: ClusterOptions,
        log: Arc<dyn DecisionLog>,
        machine: Machine,
        epoch: u64,
        connector: Arc<dyn NodeConnector>,
    ) -> Sequencer {
        let catalog = Arc::clone(&machine.catalog);
        let mut owed = Owed::default();
        for (txn, decision) in machine.undone.iter().filter(|_| !Bug::ForgetUndone.is_on()) {
            proto::mark!("recovery: a new leader inherits an unfinished commit");
            owed.owe_commit(*txn, decision.seq, decision.participants.iter().cloned());
        }
        let clock = Arc::clone(&clocks.clock);
        let mut mirror = Mirror::new(epoch, OWN_LEASE, Arc::clone(&catalog), clock, connector, options);
        // Sessions keep the mirror, and must not keep the log's directory locked.
        let weak_log = Arc::downgrade(&log);
        mirror.on_panic = Arc::new(move |reason: Error| weak_log.upgrade().iter().for_each(|log| log.resign(&reason)));
        let mirror = Arc::new(mirror);
        let agreed_us = mirror.clocks.get_or_init(|| clocks).agreed_now_us();
        let new_chunks = NewChunks::new(&catalog);
        Sequencer {
            log,
            newest: RwLock::new(Arc::clone(&catalog)),
            catalog_log: Mutex::new(CatalogLog::new(catalog.seq())),
            changes: Mutex::default(),
            change_maps: RwLock::new(ChangeMaps::new(epoch, &catalog)),
            leases: Mutex::default(),
            deciding: Mutex::default(),
            locks: Arc::default(),
            owed: Mutex::new(owed),
            exports: Mutex::default(),
            mailboxes: Mailboxes::default(),
            history: Mutex::new(History::new(
                mirror.options.history,
                agreed_us,
                mirror.clock.as_ref(),
                &mirror.sequence,
                &machine,
            )),
            recording: tokio::sync::Mutex::default(),
            slot_owners: Mutex::default(),
            positions: positions::of_leader(epoch, &machine),
            reserved_positions: AtomicU64::new(0),
            replication: Replication { began: mirror.clock.elapsed(), ..Replication::default() },
            tiering: Tiering::default(),
            purging: Purging::new(machine.purges.clone()),
            inventory: Mutex::new(Inventory::new(&catalog, BTreeSet::new())),
            ids: Ids::new(&machine, &new_chunks),
            new_chunks,
            sequence_cache: SequenceCache::default(),
            joining: Mutex::default(),
            met: OnceLock::new(),
            roster: OnceLock::new(),
            rules_report: OnceLock::new(),
            write_shares: Mutex::default(),
            tip: Mutex::new(machine),
            mirror,
        }
    }

    /// As of the current catalog.
    pub(crate) fn inventory(&self) -> MutexGuard<'_, Inventory> {
        let mut inventory = self.inventory.lock();
        inventory.follow(&self.catalog(), self.nodes.all().iter().flat_map(Link::damaged).collect());
        inventory
    }

    /// For tests: whether the inventory agrees with a walk of the whole catalog.
    pub fn is_inventory_exact(&self) -> bool {
        self.inventory().is_exact()
    }

    pub(crate) fn repeat<F: Future<Output = ()> + Send>(
        self: &Arc<Self>,
        pause: Duration,
        work: impl FnMut(Arc<Sequencer>) -> F + Send + 'static,
    ) {
        repeat_for(self, pause, work);
    }

    /// Waits until snapshots show the commit; not behind one that failed, which hides all that follow.
    pub(crate) async fn wait_visible(&self, seq: CommitSeq) {
        tokio::select! {
            biased;
            () = self.sequence.passed(seq) => {}
            () = self.ended.cancelled() => {}
        }
    }

    /// Waits until what is shown here is certain to have all that was committed anywhere: not at all, as a rule.
    ///
    /// # Errors
    /// Why nothing can be committed any more.
    pub async fn confirm_leadership(&self) -> Result<()> {
        self.check()?;
        if Bug::UnconfirmedLeader.is_on() {
            return Ok(());
        }
        self.log.confirm_leadership().await
    }
}
