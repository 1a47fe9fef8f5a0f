//! A transaction's changes on their way from the replica that has voted for them to the nodes that keep hints.

use super::plan::{CommitHints, Needed};
use crate::sequencer::Sequencer;
use crate::sequencer::census::Taken;
use crate::sequencer::decisions::push;
use catalog::HintPlace;
use cluster::Link;
use cluster::errors::{is_node_failure, replicas_changed, wrong_answer};
use cluster::runtime::sleep;
use futures::TryStreamExt;
use futures::future::join_all;
use proto::failpoint::Bug;
use proto::{CommitSeq, Error, NodeName, NodeTransactions, Reaction, ReplicaId, Result, SqlState, SubTxn, TxnId};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// How often a commit writes hints, if nodes and replicas keep changing meanwhile.
const ROUNDS_MAX: u32 = 8;
/// A commit waits for two checks of a node that is down before it gives up the hints there, but no longer than this.
const GRACE_MAX: Duration = Duration::from_secs(2);
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// Smaller hints are gathered into one call.
const BLOCK_BYTES: usize = 1 << 20;

/// The transaction that holds a commit's hints on one node.
pub(super) struct Companion {
    pub(super) txn: Taken,
    pub(super) link: Link,
    pub(super) generation: u64,
    pub(super) places: Vec<Arc<HintPlace>>,
}

enum Failure {
    OfSource(Error),
    OfTarget(Error),
}

impl CommitHints {
    /// Prepares the hints that `plan` has found missing, or notes that their node does not take them.
    ///
    /// # Errors
    /// The transaction must be aborted: its only replica cannot be read, or the hints' node is short of memory.
    pub(crate) async fn write(&mut self, sequencer: &Arc<Sequencer>, txn: TxnId) -> Result<()> {
        self.rounds += 1;
        if self.rounds > ROUNDS_MAX {
            return Err(replicas_changed());
        }
        let mut by_node = BTreeMap::<NodeName, Vec<Needed>>::new();
        for needed in std::mem::take(&mut self.missing) {
            by_node.entry(needed.place.node.clone()).or_default().push(needed);
        }
        let mut writes = Vec::new();
        for (node, needed) in &by_node {
            writes.push(write_patiently(sequencer, txn, node, needed));
        }
        let outcomes = join_all(writes).await;
        for (node, outcome) in by_node.into_keys().zip(outcomes) {
            match outcome {
                Ok(companion) => self.companions.push(companion),
                Err(Failure::OfSource(error)) if !Bug::HintsEndedForLostSource.is_on() => {
                    return Err(error.reaction(Reaction::Abort));
                }
                Err(Failure::OfTarget(error)) if error.code == SqlState::OUT_OF_MEMORY => return Err(error),
                // The node may have restarted, or have dropped hints that ended meanwhile.
                Err(Failure::OfTarget(error)) if !is_node_failure(&error) && self.rounds < ROUNDS_MAX / 2 => {}
                Err(Failure::OfSource(error) | Failure::OfTarget(error)) => {
                    proto::mark!("retry: a node does not take hints");
                    tracing::warn!(%node, %error, "a data node does not take hints, so new rows may be on one disk only");
                    self.failed.insert(node);
                }
            }
        }
        Ok(())
    }

    /// The commit's record is durable. Nobody waits for the nodes to hear of it, because no query reads hints.
    pub(crate) fn commit(&mut self, sequencer: &Arc<Sequencer>, seq: CommitSeq) {
        for Companion { txn, link, .. } in self.companions.drain(..) {
            sequencer.owed.lock().owe_commit(txn.id, seq, [link.name().clone()]);
            let owner = Arc::clone(sequencer);
            sequencer.spawn(async move {
                push(&owner, txn.id, seq, &link).await;
                drop(txn);
            });
        }
    }
}

async fn write_patiently(
    sequencer: &Arc<Sequencer>,
    txn: TxnId,
    node: &NodeName,
    needed: &[Needed],
) -> Result<Companion, Failure> {
    let link = sequencer.nodes.link(node).map_err(Failure::OfTarget)?;
    let grace = (2 * sequencer.options.check_interval).min(GRACE_MAX);
    let grace = if needed.iter().any(|needed| needed.is_worth_waiting) { grace } else { Duration::ZERO };
    let deadline = sequencer.clock.elapsed() + grace;
    loop {
        let outcome = tokio::select! {
            biased;
            outcome = prepare(sequencer, txn, &link, needed) => outcome,
            error = link.until_passed_over() => Err(Failure::OfTarget(error)),
        };
        let is_down = matches!(&outcome, Err(Failure::OfTarget(error)) if is_node_failure(error) && !link.is_up());
        if !is_down || sequencer.clock.elapsed() >= deadline {
            return outcome;
        }
        proto::mark!("retry: the node for hints is down");
        sleep(RETRY_PAUSE).await;
    }
}

async fn prepare(sequencer: &Arc<Sequencer>, txn: TxnId, link: &Link, needed: &[Needed]) -> Result<Companion, Failure> {
    let down =
        |node: &NodeName| Error::new(SqlState::CONNECTION_FAILURE, format!("data node \"{node}\" is not available"));
    // Without the source the hints may be the last copy, so they must not be given up.
    if let Some(needed) = needed.iter().find(|needed| !sequencer.node_up(&needed.source.node)) {
        return Err(Failure::OfSource(down(&needed.source.node)));
    }
    let generation = link.generation().ok_or_else(|| Failure::OfTarget(down(link.name())))?;
    let (own, sub) = (sequencer.own_txn(), SubTxn::FIRST);
    let (mut block, mut block_bytes, mut continues) = (Vec::new(), 0, false);
    let places = needed.iter().map(|needed| (needed.source.id, &needed.place)).collect::<BTreeMap<_, _>>();
    for (node, replicas) in reads(needed) {
        let holder = sequencer.nodes.link(node).map_err(Failure::OfSource)?;
        let mut writes = holder.staged(txn, replicas).await.map_err(Failure::OfSource)?;
        while let Some(write) = writes.try_next().await.map_err(Failure::OfSource)? {
            let place = places.get(&write.chunk).ok_or_else(|| Failure::OfSource(wrong_answer()))?;
            let Some(hint) = place.chunks.hint_for(write).map_err(|error| Failure::OfSource(error.into()))? else {
                continue;
            };
            if !block.is_empty() && block_bytes + hint.body.len() > BLOCK_BYTES {
                link.stage(own.id, sub, continues, std::mem::take(&mut block)).await.map_err(Failure::OfTarget)?;
                (block_bytes, continues) = (0, true);
            }
            block_bytes += hint.body.len();
            block.push(hint);
        }
    }
    if continues {
        link.stage(own.id, sub, true, block).await.map_err(Failure::OfTarget)?;
        link.prepare(own.id).await.map_err(Failure::OfTarget)?;
    } else {
        link.stage_and_prepare(own.id, sub, block).await.map_err(Failure::OfTarget)?;
    }
    let places = needed.iter().map(|needed| Arc::clone(&needed.place)).collect();
    Ok(Companion { txn: own, link: link.clone(), generation, places })
}

/// The node and the replicas of each call that reads changes back.
fn reads(needed: &[Needed]) -> Vec<(&NodeName, Vec<ReplicaId>)> {
    let mut sources = needed.iter().map(|needed| (&needed.source.node, needed.source.id)).collect::<Vec<_>>();
    sources.sort_unstable();
    let calls = sources.chunk_by(|a, b| a.0 == b.0);
    calls.map(|call| (call[0].0, call.iter().map(|(_, replica)| *replica).collect())).collect()
}
