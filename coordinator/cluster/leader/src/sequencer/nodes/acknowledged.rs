//! What each data node has acknowledged, so that a node that returns with less is noticed: one that was started from an
//! old copy of its directory, or whose log has lost its end. `replicas::stale` deals with such a node.
//!
//! A node reports the highest commit sequence that it has. The coordinator keeps a lower bound for that number: in the
//! link as answers arrive, and in the replicated log for later leaders. Two-phase commits are in the log anyway; others
//! are recorded with the next check of the nodes, and at a clean stop.
//!
//! The highest sequence alone does not prove enough. Commits reach a node out of order, asynchronous commits are not
//! durable yet, and imports have no sequence. So a node that has changed is sent a *marker*, a commit without rows
//! whose sequence is taken afterwards. A directory that has this sequence or a higher one has everything from before
//! the marker.
//!
//! Limits: markers are sent once a second, and what is not recorded yet is lost with the leader. So a loss goes
//! unnoticed if it is confined to the node's last second and hits only asynchronous commits, commits that a later one
//! had overtaken, or one-round commits of a leader that failed as well.

use crate::sequencer::Sequencer;
use crate::sequencer::log::{Position, Record};
use cluster::runtime::timeout;
use cluster::{Acknowledged, Link, within};
use futures::future::join_all;
use proto::{
    CommitSeq, DataNode, Error, NodeName, NodeStatus, NodeTransactions, Reaction, Result, SqlState, TxnId, TxnOutcome,
};
use std::sync::Arc;
use std::time::Duration;

/// How long a clean stop waits for the log.
const RECORD_TIMEOUT: Duration = Duration::from_secs(1);

/// What a node must have. It is determined before the node is asked for its status, because it grows meanwhile.
pub(crate) struct Expected {
    pub(crate) seq: CommitSeq,
    /// Decisions that it has voted for and not acknowledged yet.
    decisions: Vec<(TxnId, CommitSeq)>,
    /// Those that it has applied, but perhaps not synced.
    unsynced: Vec<(TxnId, CommitSeq)>,
}

impl Sequencer {
    pub(crate) fn expected_of(&self, link: &Link) -> Expected {
        let recorded = self.tip.lock().acknowledged_by(link.name());
        let seq = recorded.max(link.acknowledged().lock().seq);
        let owed = self.owed.lock();
        Expected { seq, decisions: owed.commits_of(link.name()), unsynced: owed.unsynced_on(link.name()) }
    }

    /// Whether the node that gave `status` has lost a commit or a vote.
    ///
    /// # Errors
    /// The node's.
    pub(crate) async fn is_stale(&self, node: &dyn DataNode, status: &NodeStatus, expected: &Expected) -> Result<bool> {
        // A vote is durable before its sequence is taken, so a log with that sequence or a later one has the vote.
        let lacks_vote =
            |(txn, seq): &(TxnId, CommitSeq)| *seq > status.commit_seq_max && !status.in_doubt.contains(txn);
        if status.commit_seq_max < expected.seq || expected.unsynced.iter().any(lacks_vote) {
            return Ok(true);
        }
        for (txn, seq) in &expected.decisions {
            // It may have committed one of an earlier leader so long ago that it has forgotten the transaction.
            let may_be_forgotten = txn.epoch < self.epoch && *seq <= status.commit_seq_max;
            if may_be_forgotten || status.in_doubt.contains(txn) {
                continue;
            }
            if within(self.nodes.timeouts().call, node.outcome(*txn)).await? == TxnOutcome::Unknown {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Sends markers for as long as the leadership lasts.
    pub(crate) fn keep_markers(self: &Arc<Self>) {
        let interval = self.options.check_interval.max(self.options.marker_interval_min);
        let mut has_marked_restore = false;
        self.repeat(interval, move |sequencer| {
            // The imports of a restore pass only the links of its gateway. So all nodes are marked during it, and once after it.
            let catalog = sequencer.catalog();
            if catalog.was_restored() && !std::mem::replace(&mut has_marked_restore, !catalog.is_restoring()) {
                sequencer.nodes.all().iter().for_each(|link| link.acknowledged().lock().needs_marker = true);
            }
            async move { sequencer.mark_changed_nodes().await }
        });
    }

    pub async fn mark_changed_nodes(self: &Arc<Self>) {
        let mut changed = self.nodes.all();
        let has_changed = |link: &Link| std::mem::take(&mut link.acknowledged().lock().needs_marker);
        changed.retain(|link| {
            link.is_up() && (has_changed(link) || !self.owed.lock().unsynced_on(link.name()).is_empty())
        });
        let marks = changed.into_iter().map(|link| async move {
            // Its next commit asks for another.
            if let Err(error) = self.mark(&link).await {
                tracing::debug!(node = %link.name(), %error, "a data node did not take a marker");
            }
        });
        join_all(marks).await;
    }

    /// From now on the node counts as stale if it lacks anything that it has now. That is durable with the next commit.
    ///
    /// # Errors
    /// The node's, the log's.
    pub async fn mark(self: &Arc<Self>, link: &Link) -> Result<()> {
        let taken = self.own_txn();
        let (txn, seq) = (taken.id, self.unused_sequence());
        let earlier = self.owed.lock().unsynced_on(link.name());
        match link.commit_marker(txn, seq).await {
            Ok(true) => {
                link.acknowledged().lock().raise(seq);
                self.owed.lock().synced(link.name(), &earlier);
                self.record_acknowledged_by(link).map(drop)
            }
            Ok(false) => {
                let text = format!("data node \"{}\" is short of memory for writes", link.name());
                Err(Error::new(SqlState::OUT_OF_MEMORY, text).reaction(Reaction::Retry))
            }
            Err(error) => {
                // An open transaction would keep the node's log from being shortened.
                if link.abort(txn).await.is_err() && !link.is_up() {
                    let mut owed = self.owed.lock();
                    owed.owe_outcome(txn, link.name().clone());
                    owed.outcome_left(&txn);
                }
                Err(error)
            }
        }
    }

    /// Appends to the log what it does not know yet, and gives the position of the last such record. What the log
    /// refuses is tried again the next time.
    pub(crate) fn record_acknowledged(&self) -> Option<Position> {
        self.nodes.all().iter().filter_map(|link| self.record_acknowledged_by(link).ok().flatten()).max()
    }

    fn record_acknowledged_by(&self, link: &Link) -> Result<Option<Position>> {
        let (mut tip, node) = (self.tip.lock(), link.name());
        let seq = link.acknowledged().lock().seq;
        if seq <= tip.acknowledged_by(node) || tip.catalog.node(node).is_err() {
            return Ok(None);
        }
        let record = Record::Acknowledged { node: node.clone(), seq };
        tip.apply_once(&record, || self.log.append(&record)).map(Some)
    }

    /// The same before a clean stop, which waits a moment for the records to be durable.
    pub(crate) async fn record_acknowledged_at_stop(&self) {
        if let Some(position) = self.record_acknowledged() {
            let _ = timeout(RECORD_TIMEOUT, self.log.sync(position)).await;
        }
    }

    /// Stops expecting of the node what it took part in up to `until`. Durable on return.
    ///
    /// # Errors
    /// The log's.
    pub(crate) async fn forget_acknowledged(&self, node: &NodeName, until: CommitSeq) -> Result<()> {
        let (link, record) = (self.nodes.link(node)?, Record::Forget { node: node.clone(), until });
        let position = {
            let mut tip = self.tip.lock();
            let position = tip.apply_once(&record, || self.log.append(&record))?;
            *link.acknowledged().lock() = Acknowledged::default();
            position
        };
        self.owed.lock().forget_commits(node, until);
        self.log.sync(position).await
    }
}
