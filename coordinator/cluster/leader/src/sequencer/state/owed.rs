//! What nodes must still be told: the memory that a leadership has beside the log. It has plain maps and no I/O.

use cluster::running::Phase;
use proto::{CommitSeq, NodeName, TxnId};
use std::collections::{BTreeMap, BTreeSet};

/// Aborts a node could not be told of; further ones are left to the sweep.
const ABORTS_OWED_MAX: usize = 10_000;

/// What nodes must still be told, as far as it is not only in the log.
#[derive(Default)]
pub(crate) struct Owed {
    /// Durable decisions, each with the participants that do not have it on disk for certain.
    commits: BTreeMap<TxnId, (CommitSeq, BTreeMap<NodeName, Told>)>,
    /// Transactions to forget that a node could not be told of.
    aborts: BTreeMap<NodeName, BTreeSet<TxnId>>,
    /// One-round commits without an answer yet; `false` when nobody waits for it any more.
    one_phase: BTreeMap<TxnId, (NodeName, bool)>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Told {
    No,
    /// Readers of the node see the commit. It may lose that in a crash, and has the transaction in doubt then.
    Applied,
}

impl Owed {
    pub(crate) fn owe_commit(&mut self, txn: TxnId, seq: CommitSeq, participants: impl IntoIterator<Item = NodeName>) {
        self.commits.insert(txn, (seq, participants.into_iter().map(|node| (node, Told::No)).collect()));
    }

    pub(crate) fn applied(&mut self, txn: &TxnId, node: &NodeName) {
        self.set(txn, node, Told::Applied);
    }

    /// The node has these in doubt, whatever it has applied before.
    pub(crate) fn tell_again(&mut self, node: &NodeName, in_doubt: &[TxnId]) {
        in_doubt.iter().for_each(|txn| self.set(txn, node, Told::No));
    }

    fn set(&mut self, txn: &TxnId, node: &NodeName, now: Told) {
        if let Some(told) = self.commits.get_mut(txn).and_then(|(_, waiting)| waiting.get_mut(node)) {
            *told = now;
        }
    }

    /// The node has synced its log, in a call that began after `unsynced_on` gave these. A process that had lost one of them got no
    /// call before it was told again.
    pub(crate) fn synced(&mut self, node: &NodeName, earlier: &[(TxnId, CommitSeq)]) {
        earlier.iter().for_each(|(txn, _)| self.acknowledged(txn, node));
    }

    /// The commit is durable there.
    pub(crate) fn acknowledged(&mut self, txn: &TxnId, node: &NodeName) {
        if let Some((_, waiting)) = self.commits.get_mut(txn) {
            waiting.remove(node);
        }
    }

    pub(crate) fn is_decided(&self, txn: &TxnId) -> bool {
        self.commits.contains_key(txn)
    }

    /// Decisions the node has not applied.
    pub(crate) fn commits_of(&self, node: &NodeName) -> Vec<(TxnId, CommitSeq)> {
        self.commits_with(node, Told::No)
    }

    /// Those that it has applied, and may not have synced.
    pub(crate) fn unsynced_on(&self, node: &NodeName) -> Vec<(TxnId, CommitSeq)> {
        self.commits_with(node, Told::Applied)
    }

    fn commits_with(&self, node: &NodeName, told: Told) -> Vec<(TxnId, CommitSeq)> {
        let waiting = self.commits.iter().filter(|(_, (_, waiting))| waiting.get(node) == Some(&told));
        waiting.map(|(txn, (seq, _))| (*txn, *seq)).collect()
    }

    pub(crate) fn told_everybody(&self) -> Vec<TxnId> {
        let told = self.commits.iter().filter(|(_, (_, waiting))| waiting.is_empty());
        told.map(|(txn, _)| *txn).collect()
    }

    /// Nobody needs to remember the decision any more.
    pub(crate) fn finished(&mut self, txn: &TxnId) {
        self.commits.remove(txn);
    }

    /// Nodes that were deleted, or have lost their disks, cannot be told anything.
    pub(crate) fn forget_nodes(&mut self, is_gone: impl Fn(&NodeName) -> bool) {
        self.commits.values_mut().for_each(|(_, waiting)| waiting.retain(|node, _| !is_gone(node)));
        self.aborts.retain(|node, _| !is_gone(node));
        self.one_phase.retain(|_, (node, _)| !is_gone(node));
    }

    /// The node has lost these decisions, and need not be told of them.
    pub(crate) fn forget_commits(&mut self, node: &NodeName, until: CommitSeq) {
        for (_, waiting) in self.commits.values_mut().filter(|(seq, _)| *seq <= until) {
            waiting.remove(node);
        }
    }

    pub(crate) fn owe_abort(&mut self, node: NodeName, txn: TxnId) {
        let aborts = self.aborts.entry(node).or_default();
        if aborts.len() < ABORTS_OWED_MAX {
            aborts.insert(txn);
        }
    }

    pub(crate) fn aborts_of(&self, node: &NodeName) -> Vec<TxnId> {
        self.aborts.get(node).into_iter().flatten().copied().collect()
    }

    pub(crate) fn aborted(&mut self, node: &NodeName, txn: &TxnId) {
        let Some(left) = self.aborts.get_mut(node) else { return };
        left.remove(txn);
        if left.is_empty() {
            self.aborts.remove(node);
        }
    }

    pub(crate) fn owe_outcome(&mut self, txn: TxnId, node: NodeName) {
        self.one_phase.insert(txn, (node, true));
    }

    /// Who waited for it knows it.
    pub(crate) fn outcome_known(&mut self, txn: &TxnId) {
        self.one_phase.remove(txn);
    }

    /// Who waited for it has left.
    pub(crate) fn outcome_left(&mut self, txn: &TxnId) {
        if let Some((_, waiting)) = self.one_phase.get_mut(txn) {
            *waiting = false;
        }
    }

    /// One-round commits of which the node must be asked how they ended.
    pub(crate) fn outcomes_of(&self, node: &NodeName) -> Vec<TxnId> {
        self.one_phase.iter().filter(|(_, (name, _))| name == node).map(|(txn, _)| *txn).collect()
    }

    /// Who must still be told or asked about what.
    pub(crate) fn everything(&self) -> Vec<(TxnId, Phase, NodeName)> {
        let commits = self.commits.iter().flat_map(|(txn, (_, nodes))| {
            nodes.iter().filter(|(_, told)| **told == Told::No).map(|(node, _)| (*txn, Phase::Committing, node.clone()))
        });
        let aborts =
            self.aborts.iter().flat_map(|(node, txns)| txns.iter().map(|txn| (*txn, Phase::Aborting, node.clone())));
        let outcomes = self.one_phase.iter().map(|(txn, (node, _))| (*txn, Phase::Unknown, node.clone()));
        commits.chain(aborts).chain(outcomes).collect()
    }

    /// The node was asked. Who still waits for it asks for itself.
    pub(crate) fn outcome_asked(&mut self, txn: &TxnId) {
        if self.one_phase.get(txn).is_some_and(|(_, waiting)| !waiting) {
            self.one_phase.remove(txn);
        }
    }
}
