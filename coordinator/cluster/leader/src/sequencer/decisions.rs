//! Tells a node of a decision. One that does not confirm it must not serve readers.

use crate::sequencer::Sequencer;
use cluster::Link;
use proto::{CommitMode, CommitSeq, Error, NodeTransactions, TxnId};

/// Tells an up node of a durable decision, as the transaction itself would.
pub(crate) async fn push(sequencer: &Sequencer, txn: TxnId, seq: CommitSeq, link: &Link) {
    match link.commit(txn, seq, CommitMode::Prepared).await {
        Ok(()) => sequencer.owed.lock().acknowledged(&txn, link.name()),
        Err(error) => take_down(link, txn, error),
    }
}

pub(crate) fn take_down(link: &Link, txn: TxnId, error: Error) {
    if link.is_up() {
        proto::mark!("recovery: a node has not confirmed a commit");
        tracing::error!(node = %link.name(), %txn, %error, "a data node has not confirmed a commit");
        link.set_down(error);
    }
}
