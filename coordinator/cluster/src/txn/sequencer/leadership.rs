//! A leadership: the log, the commit lock and the leader's tables, opened together and closed together.

use super::change_map::ChangeMaps;
use super::history::History;
use super::ids::Ids;
use super::leases::Leases;
use super::owed::Owed;
use super::replicas::Replication;
use super::sequence_cache::SequenceCache;
use super::updates::CatalogLog;
use crate::ingest::NewChunks;
use crate::runtime::{sleep, timeout};
use crate::txn::InjectedBug;
use crate::txn::admin::Mailboxes;
use crate::txn::clocks::Clocks;
use crate::txn::coordinator::Met;
use crate::txn::leader::requests::SharedSnapshot;
use crate::txn::locks::LockTable;
use crate::txn::running::OWN_LEASE;
use crate::txn::serializable::Changes;
use crate::txn::status::Roster;
use crate::txn::tasks::repeat_for;
use crate::txn::{ClusterOptions, DecisionLog, Machine, Mirror, NodeConnector, Phase, Position, Record, Snapshot};
use catalog::CatalogState;
use futures::future::{join, join_all};
use parking_lot::{Mutex, RwLock};
use proto::{ClusterId, CommitSeq, NodeChunks, NodeName, Result};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::oneshot;

/// How long a new leadership waits for its nodes before it serves clients.
const NODES_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a new leadership waits for the records of its members before it serves clients.
const MEMBERS_TIMEOUT: Duration = Duration::from_secs(1);
/// How long the others wait for a node that does not answer.
const HORIZON_TIMEOUT: Duration = Duration::from_secs(1);

/// The leader's side of the cluster. It lives as long as a leadership.
pub struct Sequencer {
    pub(crate) mirror: Arc<Mirror>,
    pub(crate) log: Arc<dyn DecisionLog>,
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
    pub(crate) deciding: Mutex<BTreeMap<u64, Phase>>,
    pub(crate) locks: Arc<LockTable>,
    pub(crate) owed: Mutex<Owed>,
    pub(crate) new_chunks: NewChunks,
    pub(crate) sequence_cache: SequenceCache,
    /// Exported snapshots, by their identifiers.
    pub(crate) exports: Mutex<BTreeMap<String, (SharedSnapshot, Arc<Snapshot>)>>,
    pub(crate) mailboxes: Mailboxes,
    pub(crate) history: Mutex<History>,
    pub(crate) replication: Replication,
    pub(crate) ids: Ids,
    /// Names in the middle of `add_node`.
    pub(crate) joining: Mutex<BTreeSet<NodeName>>,
    met: OnceLock<Met>,
    /// Of the coordinators' group.
    pub(crate) roster: OnceLock<Arc<Roster>>,
}

impl Deref for Sequencer {
    type Target = Mirror;

    fn deref(&self) -> &Mirror {
        &self.mirror
    }
}

impl Sequencer {
    /// Begins where the log ends, as the only one who writes it: brings up the nodes that answer soon, and goes on watching
    /// them all. `identity` is for a cluster that has none yet.
    ///
    /// # Errors
    /// The log's. A node that does not answer is none: it stays down and is called again.
    pub(crate) async fn begin_leadership(
        clocks: Arc<Clocks>,
        options: ClusterOptions,
        log: Arc<dyn DecisionLog>,
        mut machine: Machine,
        epoch: u64,
        identity: ClusterId,
        connector: Arc<dyn NodeConnector>,
    ) -> Result<Arc<Sequencer>> {
        if machine.catalog.cluster() == ClusterId::NONE {
            let record = Record::Found { cluster: identity, version: proto::version::protocol() };
            log.sync(log.append(&record)?).await?;
            machine.apply(&record)?;
        }
        let has_history = machine.history.is_some();
        let sequencer = Arc::new(Sequencer::new(clocks, options, log, machine, epoch, connector));
        // The log keeps changes to the catalog only from its first record of the history on.
        if !has_history {
            sequencer.record_history().await;
        }
        let checked = sequencer.watch();
        sequencer.advance_horizon();
        sequencer.announce_indexes();
        sequencer.watch_disks();
        sequencer.keep_replicas();
        sequencer.keep_markers();
        sequencer.keep_change_maps();
        sequencer
            .repeat(sequencer.options.horizon_interval, |sequencer| async move { sequencer.record_history().await });
        let checked = join(checked, sequencer.reserve_first_ids());
        // Who takes longer comes up while clients are served.
        let _ = timeout(NODES_TIMEOUT, checked).await;
        sequencer.repair_removed_replicas().await;
        Ok(sequencer)
    }

    fn new(
        clocks: Arc<Clocks>,
        options: ClusterOptions,
        log: Arc<dyn DecisionLog>,
        machine: Machine,
        epoch: u64,
        connector: Arc<dyn NodeConnector>,
    ) -> Sequencer {
        let catalog = Arc::clone(&machine.catalog);
        let mut owed = Owed::default();
        for (txn, decision) in machine.undone.iter().filter(|_| !InjectedBug::ForgetUndone.is_on()) {
            proto::mark!("recovery: a new leader inherits an unfinished commit");
            owed.owe_commit(*txn, decision.seq, decision.participants.iter().cloned());
        }
        let clock = Arc::clone(&clocks.clock);
        let mirror = Arc::new(Mirror::new(epoch, OWN_LEASE, Arc::clone(&catalog), clock, connector, options));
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
            replication: Replication::new(mirror.clock.elapsed()),
            ids: Ids::new(&machine, &new_chunks),
            new_chunks,
            sequence_cache: SequenceCache::default(),
            joining: Mutex::default(),
            met: OnceLock::new(),
            roster: OnceLock::new(),
            tip: Mutex::new(machine),
            mirror,
        }
    }

    pub(crate) fn repeat<F: Future<Output = ()> + Send>(
        self: &Arc<Self>,
        pause: Duration,
        work: impl FnMut(Arc<Sequencer>) -> F + Send + 'static,
    ) {
        repeat_for(self, pause, work);
    }

    /// Stops watching nodes and waits for commits and aborts under way. What is not finished is in the log.
    pub async fn close(&self) {
        self.stop.cancel();
        let finish = async {
            self.end_leases(|_| true).await;
            self.all_tasks().await;
            self.record_history().await;
            self.record_acknowledged_at_stop().await;
            self.return_unused_ids().await;
        };
        tokio::select! {
            biased;
            () = finish => return,
            reason = self.log.ended() => self.end(reason),
        }
        self.all_tasks().await;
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
    pub async fn wait_for_lease(&self) -> Result<()> {
        self.check()?;
        if InjectedBug::NoLeaderLease.is_on() {
            return Ok(());
        }
        self.log.wait_for_lease().await
    }

    /// From now on members of the coordinators' group are noted in the log when they are met for the first time.
    pub(crate) fn follow_members(&self, met: Met) {
        let _ = self.met.set(met);
    }

    /// Records the members that were met so far, so that no empty directory can take their places once clients have
    /// written. It does not wait for members that are missing.
    pub(crate) async fn record_members(&self) {
        if let Some(position) = self.note_members() {
            // A log that has ended is noticed by `watch`.
            let _ = timeout(MEMBERS_TIMEOUT, self.log.sync(position)).await;
        }
    }

    /// Gives the position of the last record, if there was a new member.
    fn note_members(&self) -> Option<Position> {
        let met = self.met.get()?.lock().clone();
        let (mut tip, mut last) = (self.tip.lock(), None);
        for (member, incarnation) in met {
            let record = Record::Member { member, incarnation };
            if !tip.members.contains_key(&member)
                && let Ok(position) = self.log.append(&record)
            {
                tip.apply(&record).expect("a member is never refused");
                last = Some(position);
            }
        }
        last
    }

    /// The answer comes when every node was called once.
    fn watch(self: &Arc<Self>) -> oneshot::Receiver<()> {
        let (sequencer, stop, log) = (Arc::downgrade(self), self.stop.clone(), Arc::clone(&self.log));
        self.spawn(async move {
            tokio::select! {
                biased;
                () = stop.cancelled() => {}
                reason = log.ended() => {
                    if let Some(sequencer) = sequencer.upgrade() {
                        sequencer.end(reason);
                    }
                }
            }
        });
        let (sequencer, stop) = (Arc::downgrade(self), self.stop.clone());
        let interval = self.options.check_interval;
        let (checked, answer) = oneshot::channel();
        let first = Arc::clone(self);
        self.spawn(async move {
            let watching = async {
                first.check_nodes().await;
                drop(first);
                // Nobody waits for it any more if it took long.
                let _ = checked.send(());
                loop {
                    sleep(interval).await;
                    // A sequencer that was dropped without `close` ends its watch too.
                    let Some(sequencer) = sequencer.upgrade() else { return };
                    sequencer.tick().await;
                }
            };
            // A node that was being brought up is brought up again by whoever comes next.
            tokio::select! {
                biased;
                () = stop.cancelled() => {}
                () = watching => {}
            }
        });
        answer
    }

    /// Tells the nodes, as long as the cluster is there, which versions of rows may go.
    fn advance_horizon(self: &Arc<Self>) {
        let mut told = CommitSeq::ZERO;
        self.repeat(self.options.horizon_interval, move |sequencer| {
            sequencer.note_moment();
            let horizon = sequencer.sequence.oldest();
            let is_news = std::mem::replace(&mut told, horizon) < horizon;
            async move {
                let up = sequencer.nodes.all().into_iter().filter(|link| is_news && link.is_up());
                let calls = join_all(up.map(|link| async move { link.advance_horizon(horizon).await }));
                // One that misses it hears the next.
                let _ = timeout(HORIZON_TIMEOUT, calls).await;
            }
        });
    }

    /// One round of housekeeping. The watch calls it; tests may.
    pub async fn tick(self: &Arc<Self>) {
        if self.ended.is_cancelled() {
            return;
        }
        self.note_members();
        self.record_acknowledged();
        self.keep_ids_reserved();
        self.nodes.follow(&self.catalog());
        self.check_nodes().await;
        self.owed.lock().forget_nodes(|node| self.catalog().node(node).is_err());
        self.finish_commits();
        self.drop_garbage().await;
        self.log.flush();
    }
}
