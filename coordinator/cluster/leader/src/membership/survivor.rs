//! The way back for one server whose group has lost its majority for good. It works on the directory of the stopped server.
//!
//! Afterwards the server is the sole voter of its group, and the places of the other voters are vacant, so empty servers join as they
//! do after any loss of a machine. Three things keep the former members out: their directories are not on record any more, they
//! have seen fewer recoveries (`Coordinator::admit`), and the data nodes are fenced with a far higher epoch than theirs.

use crate::sequencer::log::Machine;
use catalog::{Action, CatalogChange, CatalogState, Loss, ServerChange, VACANT, node_of_member};
use cluster::errors::refused;
use consensus::SurvivingLog;
use proto::{ClusterId, CommitSeq, Error, NodeIdentity, NodeName, NodeStatus, ReplicaId, Result, SqlState};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use vfs::Vfs;
use wal::StorageError;

/// More elections than the lost members can plausibly have held without the survivor.
const TERM_MARGIN: u64 = 10_000;

/// What a recovery needs of the store of the stopped server's data node.
pub trait SurvivingStore {
    fn status(&self) -> NodeStatus;
    fn replicas(&self) -> Vec<ReplicaId>;
    fn is_dropped(&self, replica: ReplicaId) -> bool;
    /// For each replica, a commit after which none has changed it.
    fn last_commits(&self, replicas: &[ReplicaId]) -> Result<Vec<CommitSeq>>;
    /// Shuts out the leaders of earlier epochs, and closes the store. Durable on return.
    fn close_fenced(self, cluster: ClusterId, epoch: u64) -> Result<()>;
}

/// Holds the locks of the server's directories.
pub struct Survivor<S> {
    log: SurvivingLog,
    machine: Machine,
    /// `None` for a server without data.
    store: Option<(S, NodeStatus)>,
    node: NodeName,
}

/// What a recovery would do.
pub struct RecoveryPlan {
    /// As it is before the recovery.
    pub catalog: Arc<CatalogState>,
    pub lost_nodes: BTreeSet<NodeName>,
    pub loss: Loss,
    /// Transactions that the survivor has voted for, and whose outcome it has not heard. They are rolled back.
    pub undecided_count: usize,
    /// Replicas on the survivor with a missing or damaged file.
    pub damaged_count: usize,
    /// The survivor's data node lacks commits that it had acknowledged.
    pub is_stale: bool,
    /// Scheduled backups. They are paused, or they would soon remove the backups that still have the lost rows.
    pub paused_jobs: Vec<u32>,
}

impl<S: SurvivingStore> Survivor<S> {
    /// Opens a server's data directory as a start would. Blocks.
    ///
    /// # Errors
    /// 55000 when it is in use, or not that of a voter in a cluster of servers; XX001 for damage.
    pub fn open(vfs: Arc<dyn Vfs>, dir: &Path, open_store: impl FnOnce(&Path) -> Result<S>) -> Result<Self> {
        let unfit = |text: &str| refused(format!("{} {text}", dir.display()));
        let log = SurvivingLog::open(Arc::clone(&vfs), &dir.join("coordinator"))?;
        let (machine, node) = (log.state::<Machine>()?, node_of_member(log.member()));
        let (voters, servers) = (log.configuration().voters, machine.catalog.servers());
        if !voters.contains(&log.member()) {
            return Err(unfit("belongs to a server without a vote, which has no current catalog")
                .hint("Recover a voter, or restore a backup into a new cluster."));
        }
        let no_server =
            || unfit("does not hold a server that has joined a group").hint("Restore a backup into a new cluster.");
        if voters.len() == 1 && machine.recoveries == 0 {
            return Err(no_server());
        }
        if servers.get(log.member()).is_some_and(|server| server.nodes.is_empty()) {
            return Ok(Survivor { log, machine, store: None, node });
        }
        let node_dir = dir.join(node.as_str());
        if !vfs.exists(&node_dir).map_err(StorageError::io("open", &node_dir))? {
            return Err(no_server());
        }
        let store = open_store(&node_dir)?;
        let (status, identity) =
            (store.status(), NodeIdentity { cluster: machine.catalog.cluster(), name: node.clone() });
        let is_listed = machine.catalog.node(&node).is_ok_and(|listed| listed.incarnation == status.incarnation);
        if !is_listed || status.identity != Some(identity) {
            return Err(no_server());
        }
        Ok(Survivor { log, machine, store: Some((store, status)), node })
    }

    pub fn member(&self) -> u64 {
        self.log.member()
    }

    /// The other voters, with their addresses if the catalog has them.
    pub fn others(&self) -> BTreeMap<u64, Option<String>> {
        let address = |member: u64| self.machine.catalog.servers().get(member).map(|server| server.address.clone());
        let others = self.log.configuration().voters.into_iter().filter(|voter| *voter != self.member());
        others.map(|member| (member, address(member))).collect()
    }

    /// The data nodes of all other voters count as lost. Further ones do only if `also_lost` names them.
    ///
    /// # Errors
    /// 42704 for a name that is no other data node's.
    pub fn plan(&self, also_lost: &[NodeName]) -> Result<RecoveryPlan> {
        let catalog = Arc::clone(&self.machine.catalog);
        let is_other = |node: &NodeName| *node != self.node && catalog.node(node).is_ok();
        if let Some(name) = also_lost.iter().find(|name| !is_other(name)) {
            return Err(Error::new(
                SqlState::UNDEFINED_OBJECT,
                format!("the cluster has no other data node \"{name}\""),
            ));
        }
        let servers = self.others().into_keys().flat_map(|member| {
            catalog.servers().get(member).map_or_else(|| vec![node_of_member(member)], |server| server.nodes.clone())
        });
        let (store, status) = self.store.as_ref().map(|(store, status)| (store, status)).unzip();
        let lost_nodes = servers.filter(is_other).chain(also_lost.iter().cloned()).collect::<BTreeSet<_>>();
        // The node may have been told to drop a replica by a commit that this copy of the log lacks.
        let mut loss = catalog.loss_of(&lost_nodes, |replica| {
            replica.node == self.node && store.is_some_and(|store| store.is_dropped(replica.id))
        });
        loss.changes.push(CatalogChange::Server(ServerChange::NoteVoters(vec![self.member()])));
        let mut paused_jobs = Vec::new();
        for job in catalog.jobs().filter(|job| job.scheduled && matches!(job.action, Action::Backup(_))) {
            loss.changes.push(CatalogChange::AlterJob(job.paused("a recovery")));
            paused_jobs.push(job.id);
        }
        Ok(RecoveryPlan {
            undecided_count: status
                .iter()
                .flat_map(|status| &status.in_doubt)
                .filter(|txn| !self.machine.undone.contains_key(*txn))
                .count(),
            damaged_count: status.map_or(0, |status| status.damaged.len()),
            is_stale: status.is_some_and(|status| status.commit_seq_max < self.machine.acknowledged_by(&self.node)),
            catalog,
            lost_nodes,
            loss,
            paused_jobs,
        })
    }

    /// Durable on return. After a failure it can be planned and run again.
    ///
    /// # Errors
    /// The disk's.
    pub fn recover(self, plan: &RecoveryPlan) -> Result<()> {
        proto::mark!("recovery: one survivor goes on alone");
        let others = self.others();
        let Survivor { log, mut machine, store, node } = self;
        let (store, status) = store.unzip();
        let term = log.term().max(status.as_ref().map_or(0, |status| status.epoch_max)) + TERM_MARGIN;
        let (mut held, mut untouched) = (Vec::new(), BTreeSet::new());
        if let Some(store) = &store {
            held = store.replicas();
            let lasts = held.iter().zip(store.last_commits(&held)?);
            untouched.extend(lasts.filter(|(_, last)| *last <= plan.catalog.seq()).map(|(id, _)| *id));
        }
        machine.seq = CommitSeq::before(term);
        let catalog = Arc::make_mut(&mut machine.catalog);
        catalog.apply_commit(machine.seq, &plan.loss.changes)?;
        catalog.follow_lost_log(&node, &held, &untouched);
        if plan.is_stale {
            // Any chunk may lack rows that a refresh has counted.
            catalog.outdate_finished(&BTreeMap::new());
        }
        // Whatever the survivor has is the truth from now on. It is only told the outcomes that it is waiting for.
        machine.acknowledged.retain(|name, _| *name != node && !plan.lost_nodes.contains(name));
        for (txn, decision) in &mut machine.undone {
            decision.participants.retain(|name| match *name == node {
                true => status.as_ref().is_none_or(|status| status.in_doubt.contains(txn)),
                false => !plan.lost_nodes.contains(name),
            });
        }
        machine.members.extend(others.into_keys().map(|voter| (voter, VACANT)));
        machine.history = None;
        machine.recoveries += 1;
        machine.has_sole_voter = false;
        if let Some(store) = store {
            store.close_fenced(machine.catalog.cluster(), term)?;
        }
        log.replace(term, &machine)
    }
}

/// For a directory with `Machine::has_sole_voter`. Durable on return. Blocks.
pub(crate) fn convert_sole_voter(vfs: Arc<dyn Vfs>, dir: &Path) -> Result<()> {
    let log = SurvivingLog::open(vfs, dir)?;
    let (mut machine, term) = (log.state::<Machine>()?, log.term() + 1);
    machine.has_sole_voter = false;
    log.replace(term, &machine)
}
