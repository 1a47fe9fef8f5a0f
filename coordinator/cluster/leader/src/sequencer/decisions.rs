//! Tells a node of a decision. One that does not confirm it must not serve readers.
//!
//! A node's vote is durable, so it can be told again and need not sync its commit. But `seriatim recover` may be left with that
//! node and one voter: its own server, or any voter if that has no vote. So before the client is answered, the decision must be in the
//! raft log of each such voter, or else in the node's own log.

use crate::sequencer::Sequencer;
use crate::sequencer::commit::core::Input;
use cluster::Link;
use cluster::runtime::timeout;
use proto::failpoint::Bug;
use proto::{CommitMode, CommitSeq, Error, NodeTransactions, Result, TxnId};
use std::time::Duration;

/// One commit in so many is synced, and proves that the earlier ones are durable. A new leader tells all others again.
const SYNCED_EVERY: u64 = 64;
/// How long a commit waits for a server whose log is behind the majority's, before it has the node sync.
const LAG_MAX: Duration = Duration::from_millis(5);

/// Tells a participant of a decision that has just become durable.
pub(crate) async fn tell(sequencer: &Sequencer, txn: TxnId, seq: CommitSeq, link: &Link) -> Input {
    let node = link.name().clone();
    let may_lag = !seq.0.is_multiple_of(SYNCED_EVERY);
    if may_lag && let Some(stored) = sequencer.log.stored_beside(&node) {
        if let Err(error) = link.commit(txn, seq, CommitMode::Recorded).await {
            return Input::Told(node, Err(error));
        }
        if Bug::DecisionOnOtherServers.is_on() || timeout(LAG_MAX, stored).await.is_ok() {
            return Input::Applied(node);
        }
        proto::mark!("retry: a node syncs a decision that its server lacks");
    }
    Input::Told(node, commit_durably(sequencer, txn, seq, link).await)
}

/// Tells an up node of a durable decision, as the transaction itself would.
pub(crate) async fn push(sequencer: &Sequencer, txn: TxnId, seq: CommitSeq, link: &Link) {
    match commit_durably(sequencer, txn, seq, link).await {
        Ok(()) => sequencer.owed.lock().acknowledged(&txn, link.name()),
        Err(error) => take_down(link, txn, error),
    }
}

async fn commit_durably(sequencer: &Sequencer, txn: TxnId, seq: CommitSeq, link: &Link) -> Result<()> {
    let earlier = sequencer.owed.lock().unsynced_on(link.name());
    link.commit(txn, seq, CommitMode::Prepared).await?;
    sequencer.owed.lock().synced(link.name(), &earlier);
    Ok(())
}

pub(crate) fn take_down(link: &Link, txn: TxnId, error: Error) {
    if link.is_up() {
        proto::mark!("recovery: a node has not confirmed a commit");
        tracing::error!(node = %link.name(), %txn, %error, "a data node has not confirmed a commit");
        link.set_down(error);
    }
}
