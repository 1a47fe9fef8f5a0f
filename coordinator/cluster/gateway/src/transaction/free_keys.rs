//! What a SERIALIZABLE transaction learns from an insert that it rolls back to a savepoint.
//!
//! An insert that succeeds shows that its unique keys are free among the newest rows. While it stands, it holds those keys, so they
//! are still free at the commit. Once it is undone, nothing holds them, and it counts as a read of its chunks.

use super::state::Transaction;
use cluster::ReadSet;
use proto::{ChunkId, Result, SqlState, SubTxn};
use std::collections::{BTreeMap, BTreeSet};

/// The chunks that have got new keys after a savepoint.
#[derive(Default)]
pub(crate) struct FreeKeys {
    /// Whether the transaction is SERIALIZABLE and has a savepoint.
    are_noted: bool,
    /// The nodes may still refuse these.
    sent: BTreeSet<ChunkId>,
    /// Each with the last sub-transaction whose keys it has accepted.
    accepted: BTreeMap<ChunkId, SubTxn>,
    /// One of them had changed since the snapshot, which may therefore show a key that was found free.
    may_contradict_snapshot: bool,
}

impl FreeKeys {
    pub(super) fn note(&mut self, chunks: impl Iterator<Item = ChunkId>) {
        if self.are_noted {
            self.sent.extend(chunks);
        }
    }
}

impl Transaction {
    /// Says whether it is SERIALIZABLE and has a savepoint, for the writes that follow.
    pub fn set_serializable_savepoint(&mut self, has_one: bool) {
        self.free_keys.are_noted = has_one;
    }

    /// The nodes have accepted all keys that were sent.
    ///
    /// # Errors
    /// `40001` if the snapshot may show one of the keys, and something that was read has changed. The insert then fits neither before
    /// those changes nor after them.
    pub(super) async fn accept_keys(&mut self) -> Result<()> {
        let chunks = std::mem::take(&mut self.free_keys.sent);
        if chunks.is_empty() {
            return Ok(());
        }
        let written = ReadSet::of_chunks(chunks.clone(), self.snapshot.seq());
        match Box::pin(self.cluster.locks.check_reads(written)).await {
            Err(error) if error.code == SqlState::SERIALIZATION_FAILURE => {
                Box::pin(self.check_reads()).await?;
                self.free_keys.may_contradict_snapshot = true;
            }
            checked => checked?,
        }
        let sub = self.staging.sub();
        self.free_keys.accepted.extend(chunks.into_iter().map(|chunk| (chunk, sub)));
        Ok(())
    }

    /// Turns the inserts of this and all later sub-transactions into reads.
    pub(super) fn roll_back_keys(&mut self, sub: SubTxn) {
        self.free_keys.sent.clear();
        if !self.free_keys.accepted.is_empty() {
            let reads = self.reads();
            reads.note_chunks(self.free_keys.accepted.iter().filter(|(_, last)| **last >= sub).map(|(id, _)| *id));
        }
    }

    /// For a transaction that ends without changes. It is as if it had run alone at its snapshot, unless its inserts saw later rows.
    ///
    /// # Errors
    /// `40001` if they may have.
    pub(super) async fn check_undone_keys(&mut self) -> Result<()> {
        if self.free_keys.may_contradict_snapshot { Box::pin(self.check_reads()).await } else { Ok(()) }
    }

    async fn check_reads(&mut self) -> Result<()> {
        let reads = self.reads().at(self.snapshot.seq());
        self.cluster.locks.check_reads(reads).await
    }
}
