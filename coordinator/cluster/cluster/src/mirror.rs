//! What a server knows of the cluster without asking: the snapshot, the catalog and the states of the nodes.
//!
//! The leader writes its own mirror as it commits, and the gateway in its process reads that one. Every other gateway
//! has a copy, into which it installs the leader's updates.
//!
//! Invariants
//! - A mirror never goes back.
//! - Its catalog, node states and removals are no older than its snapshot.

use crate::clocks::{Clocks, Verdict};
use crate::errors::{refused, wrong_answer};
use crate::leader::{CatalogUpdate, Update, Welcome};
use crate::removals::Removals;
use crate::running::{OWN_LEASE, Running};
use crate::tasks::PanicHook;
use crate::{ClusterOptions, NodeConnector, Nodes, OverdueJobs, Sequence};
use catalog::{Catalog, CatalogState, Hints};
use definitions::{ChunkDef, Replica};
use futures::future::join_all;
use parking_lot::{Mutex, RwLock};
use proto::failpoint::Bug;
use proto::{Clock, ClusterId, CommitSeq, DataNode, Error, NodeName, Result, TxnId};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

pub struct Mirror {
    pub clock: Arc<dyn Clock>,
    /// Of the coordinators' group.
    pub clocks: OnceLock<Arc<Clocks>>,
    pub options: ClusterOptions,
    pub id: ClusterId,
    pub epoch: u64,
    pub lease: u32,
    /// It has only durable commits.
    pub catalog: Catalog,
    pub sequence: Sequence,
    pub nodes: Nodes,
    pub removals: RwLock<Removals>,
    pub running: Mutex<Running>,
    /// The leadership is about to end, because the leader hands over.
    pub is_handing_over: AtomicBool,
    /// The scheduler keeps them up to date in the leader's mirror.
    pub overdue_jobs: Mutex<OverdueJobs>,
    pub(crate) tasks: Mutex<JoinSet<()>>,
    pub stop: CancellationToken,
    /// The lease or the leadership is over, for the reason in `end`.
    pub ended: CancellationToken,
    end: Arc<OnceLock<Error>>,
    /// It is called when a task panics, and ends the lease. The leader resigns instead.
    pub on_panic: Arc<PanicHook>,
}

impl Mirror {
    pub fn new(
        epoch: u64,
        lease: u32,
        catalog: Arc<CatalogState>,
        clock: Arc<dyn Clock>,
        connector: Arc<dyn NodeConnector>,
        options: ClusterOptions,
    ) -> Mirror {
        let nodes = Nodes::new(connector, options.timeouts.clone());
        nodes.follow(&catalog);
        let (end, ended) = (Arc::new(OnceLock::new()), CancellationToken::new());
        Mirror {
            clock,
            clocks: OnceLock::new(),
            options,
            id: catalog.cluster(),
            epoch,
            lease,
            catalog: Catalog::new(catalog),
            sequence: Sequence::new(epoch),
            nodes,
            removals: RwLock::default(),
            running: Mutex::new(Running::new(lease)),
            is_handing_over: AtomicBool::new(false),
            overdue_jobs: Mutex::default(),
            tasks: Mutex::default(),
            stop: CancellationToken::new(),
            ended: ended.clone(),
            end: Arc::clone(&end),
            on_panic: Arc::new(move |reason: Error| {
                end.get_or_init(|| reason);
                ended.cancel();
            }),
        }
    }

    /// The mirror of a gateway that has just got a lease.
    ///
    /// # Errors
    /// When the welcome lacks the catalog.
    pub fn join(
        welcome: Welcome,
        clock: Arc<dyn Clock>,
        connector: Arc<dyn NodeConnector>,
        options: ClusterOptions,
    ) -> Result<Arc<Mirror>> {
        let Welcome { epoch, lease, mut update } = welcome;
        let Some(CatalogUpdate::Whole(catalog)) = update.catalog.take() else { return Err(wrong_answer()) };
        let mirror = Mirror::new(epoch, lease, catalog, clock, connector, options);
        mirror.install(update)?;
        Ok(Arc::new(mirror))
    }

    /// # Errors
    /// When a change of the catalog cannot be applied here. The lease must end then.
    pub fn install(&self, update: Update) -> Result<()> {
        self.is_handing_over.store(update.is_handing_over, Ordering::Relaxed);
        if let Some(changed) = update.catalog {
            let catalog = match changed {
                CatalogUpdate::Whole(catalog) => catalog,
                CatalogUpdate::Commits(commits) => {
                    let mut catalog = CatalogState::clone(&self.catalog());
                    commits.iter().try_for_each(|(seq, changes)| catalog.apply_commit(*seq, changes))?;
                    Arc::new(catalog)
                }
            };
            self.nodes.follow(&catalog);
            self.catalog.publish(catalog);
        }
        for (name, state) in update.nodes {
            self.nodes.link(&name)?.adopt(state, |process| self.connect(&name, process));
        }
        if let Some(removals) = update.removals {
            self.removals.write().merge(removals);
        }
        if update.snapshot > self.snapshot() {
            self.sequence.raise_to(update.snapshot);
        }
        Ok(())
    }

    /// Calls the nodes again that only this gateway has lost.
    pub async fn reconnect(&self) {
        let calls = self.nodes.all().into_iter().map(|link| async move {
            link.reconnect(self.clock.elapsed(), |process| self.connect(link.name(), process)).await;
        });
        join_all(calls).await;
    }

    fn connect(&self, name: &NodeName, process: Option<u64>) -> Result<Arc<dyn DataNode>> {
        let node = self.nodes.connector.connect(name, &self.catalog().node(name)?.address())?;
        process.map_or(Ok(()), |process| node.bind_to(process))?;
        Ok(node)
    }

    pub fn epoch(&self) -> u64 {
        self.epoch
    }

    /// Whether the leader is in another process.
    pub fn is_remote(&self) -> bool {
        self.lease != OWN_LEASE
    }

    pub fn txn_id(&self, number: u64) -> TxnId {
        TxnId { cluster: self.id, epoch: self.epoch, number }
    }

    pub fn id(&self) -> ClusterId {
        self.id
    }

    /// The newest durable catalog. A reader who needs rows takes `begin` instead: it reads the snapshot first, so that
    /// the catalog has every chunk the snapshot shows.
    pub fn catalog(&self) -> Arc<CatalogState> {
        self.catalog.current()
    }

    /// Everything committed at or below it can be read on every node that is up.
    pub fn snapshot(&self) -> CommitSeq {
        self.sequence.snapshot()
    }

    pub fn nodes(&self) -> &Nodes {
        &self.nodes
    }

    pub fn node_up(&self, name: &NodeName) -> bool {
        self.nodes.is_up(name)
    }

    /// Nothing can be committed any more, for this reason.
    pub fn end(&self, reason: Error) {
        if self.end.set(reason.clone()).is_ok() {
            tracing::warn!(%reason, epoch = self.epoch, "the cluster is closed here");
        }
        self.ended.cancel();
    }

    /// # Errors
    /// Why nothing can be committed any more.
    pub fn check(&self) -> Result<()> {
        self.end.get().map_or(Ok(()), |reason| Err(reason.clone()))
    }

    /// Waits until nothing can be committed here any more: the lease has ended, or the log has failed.
    pub async fn ended(&self) {
        self.ended.cancelled().await;
    }

    /// Fires when `ended` returns.
    pub fn ended_token(&self) -> CancellationToken {
        self.ended.clone()
    }

    /// Before something is dropped or run because of its age. `now_us` is the time that the age is counted from.
    ///
    /// # Errors
    /// 55000 if the other servers do not bear that time out.
    pub fn check_clock(&self, now_us: i64) -> Result<()> {
        if self.clocks.get().is_none_or(|clocks| clocks.vouches_for(now_us)) || Bug::AnyClockDropsRows.is_on() {
            return Ok(());
        }
        Err(refused("this server's clock cannot be trusted")
            .detail(
                "It differs from those of the other servers by more than a minute, or did when the transaction began.",
            )
            .hint("Correct the clock, or connect to another server."))
    }

    /// See `Clocks::agreed_now_us`.
    pub fn agreed_now_us(&self) -> Option<i64> {
        let clocks = self.clocks.get().filter(|_| !Bug::HistoryByOwnClock.is_on());
        clocks.map_or_else(|| Some(self.clock.now_us()), |clocks| clocks.agreed_now_us())
    }

    /// Whether jobs may act on this server's wall clock. They run only on the leader.
    pub fn is_clock_trusted(&self) -> bool {
        !self.is_remote() && self.clocks.get().is_none_or(|clocks| clocks.verdict() == Verdict::Trusted)
    }

    /// The hints that have all that the replica lacks, if they can be read.
    pub fn hints_for<'a>(&self, catalog: &'a CatalogState, chunk: &ChunkDef, replica: &Replica) -> Option<&'a Hints> {
        let hints = catalog.hints(chunk.id).filter(|hints| hints.complete(replica))?;
        hints.place.replicas().iter().all(|stored| self.nodes.is_sound(stored)).then_some(hints)
    }

    /// The replica that is catching up from hints, because no replica in sync can be read.
    pub fn replaying<'a>(&self, catalog: &CatalogState, chunk: &'a ChunkDef) -> Option<&'a Replica> {
        let is_stranded = !chunk.in_sync().any(|replica| self.nodes.is_sound(replica));
        chunk.replicas.iter().find(|replica| {
            is_stranded && self.nodes.is_sound(replica) && self.hints_for(catalog, chunk, replica).is_some()
        })
    }

    /// For an operator who is about to give up the latest commits on a chunk.
    ///
    /// # Errors
    /// 55000 while hints are bringing them back.
    pub fn check_not_replaying(&self, chunk: &ChunkDef) -> Result<()> {
        let Some(replica) = self.replaying(&self.catalog(), chunk) else { return Ok(()) };
        let text = format!("data node \"{}\" is catching up from hints, so no commit has to be given up", replica.node);
        Err(refused(text).hint("Wait until seriatim_information.replicas shows it as in sync."))
    }
}
