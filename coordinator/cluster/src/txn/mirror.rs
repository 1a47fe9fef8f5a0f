//! What a server knows of the cluster without asking: the snapshot, the catalog and the states of the nodes.
//!
//! The leader writes its own mirror as it commits, and the gateway in its process reads that one. Every other gateway
//! has a copy, into which it installs the leader's updates.
//!
//! Invariants
//! - A mirror never goes back.
//! - Its catalog, node states and removals are no older than its snapshot.

use super::clocks::Clocks;
use super::leader::requests::wrong_answer;
use super::leader::update::CatalogUpdate;
use super::leader::{Update, Welcome};
use super::removals::Removals;
use super::running::Running;
use super::{ClusterOptions, NodeConnector, Nodes, Sequence};
use catalog::{Catalog, CatalogState};
use parking_lot::{Mutex, RwLock};
use proto::{Clock, ClusterId, CommitSeq, Error, NodeName, Result, TxnId};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

pub struct Mirror {
    pub(crate) clock: Arc<dyn Clock>,
    /// Of the coordinators' group.
    pub(crate) clocks: OnceLock<Arc<Clocks>>,
    pub(crate) options: ClusterOptions,
    pub(crate) id: ClusterId,
    pub(crate) epoch: u64,
    pub(crate) lease: u32,
    /// It has only durable commits.
    pub(crate) catalog: Catalog,
    pub(crate) sequence: Sequence,
    pub(crate) nodes: Nodes,
    pub(crate) removals: RwLock<Removals>,
    pub(crate) running: Mutex<Running>,
    /// The leadership is about to end; see `health::handover`.
    pub(crate) is_handing_over: AtomicBool,
    pub(crate) tasks: Mutex<JoinSet<()>>,
    pub(crate) stop: CancellationToken,
    /// The lease or the leadership is over, for the reason in `end`.
    pub(crate) ended: CancellationToken,
    end: OnceLock<Error>,
}

impl Mirror {
    pub(crate) fn new(
        epoch: u64,
        lease: u32,
        catalog: Arc<CatalogState>,
        clock: Arc<dyn Clock>,
        connector: Arc<dyn NodeConnector>,
        options: ClusterOptions,
    ) -> Mirror {
        let nodes = Nodes::new(connector, options.timeouts.clone());
        nodes.follow(&catalog);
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
            tasks: Mutex::default(),
            stop: CancellationToken::new(),
            ended: CancellationToken::new(),
            end: OnceLock::new(),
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
            self.nodes.link(&name)?.adopt(state, self);
        }
        if let Some(removals) = update.removals {
            self.removals.write().merge(removals);
        }
        if update.snapshot > self.snapshot() {
            self.sequence.raise_to(update.snapshot);
        }
        Ok(())
    }

    pub fn epoch(&self) -> u64 {
        self.epoch
    }

    /// It is 0 in the leader's process.
    pub fn lease_number(&self) -> u32 {
        self.lease
    }

    pub(crate) fn txn_id(&self, number: u64) -> TxnId {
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
}
