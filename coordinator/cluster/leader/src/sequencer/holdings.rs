//! What the leader holds for one lease: locks, snapshots, new chunks and passages through barriers.
//!
//! The lease and each of its requests under way share it, and everything is released when the last of them is gone.

use crate::sequencer::Sequencer;
use crate::sequencer::locks::{KeyRangeLocks, has_ended};
use crate::sequencer::state::Passage;
use catalog::Placement;
use cluster::Snapshot;
use cluster::leader::{Notice, SharedSnapshot, Sites};
use cluster::locks::{Owner, Term, Wanted};
use cluster::placement::Site;
use cluster::running::OWN_LEASE;
use definitions::ChunkDef;
use parking_lot::Mutex;
use proto::failpoint::Bug;
use proto::{ChunkId, NodeName, Result, SubTxn, TableId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio_util::sync::CancellationToken;

pub(crate) struct Holdings {
    pub(crate) sequencer: Arc<Sequencer>,
    pub(crate) lease: u32,
    pub(crate) ended: CancellationToken,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    transactions: BTreeMap<u64, HeldFor>,
    /// Sessions that may hold locks of their own.
    sessions: BTreeSet<Owner>,
    /// The oldest ones that the gateway reads.
    snapshots: Vec<Arc<Snapshot>>,
    /// Older snapshots that the gateway was given, and has not reported yet.
    pins: BTreeMap<u64, Arc<Snapshot>>,
    last_pin: u64,
}

/// What is held for one transaction.
pub(crate) struct HeldFor {
    owner: Owner,
    pub(crate) key_ranges: Option<Arc<KeyRangeLocks>>,
    /// New chunks that other transactions may write to as well.
    chunks: BTreeSet<(TableId, ChunkId)>,
    pub(crate) passage: Option<Passage>,
    exports: Vec<String>,
}

impl Holdings {
    pub(crate) fn new(
        sequencer: Arc<Sequencer>,
        lease: u32,
        ended: CancellationToken,
        snapshots: Vec<Arc<Snapshot>>,
    ) -> Holdings {
        Holdings { sequencer, lease, ended, state: Mutex::new(State { snapshots, ..State::default() }) }
    }

    pub(crate) fn take_notice(&self, notice: Notice) {
        let sequencer = &self.sequencer;
        match notice {
            Notice::Begin { txn, owner } => {
                sequencer.locks.begin(txn, owner);
                let held =
                    HeldFor { owner, key_ranges: None, chunks: BTreeSet::new(), passage: None, exports: Vec::new() };
                self.state.lock().transactions.insert(txn, held);
            }
            Notice::End { txn, untold } => {
                untold.into_iter().for_each(|node| sequencer.owed.lock().owe_abort(node, sequencer.txn_id(txn)));
                self.release(txn);
            }
            Notice::Leave { txn } => drop(self.with(txn, |held| held.passage.take())),
            Notice::Unlock(Wanted { owner, object, mode, term }) => {
                sequencer.locks.release(owner, &object, mode, term);
            }
            Notice::UnlockSession { owner, committing } => {
                self.state.lock().sessions.remove(&owner);
                sequencer.locks.release_session(owner, committing);
            }
            Notice::ReleaseChunks { txn, mut chunks } => {
                if self.with(txn, |held| chunks.retain(|chunk| held.chunks.remove(chunk))).is_ok() {
                    sequencer.new_chunks.release(&chunks);
                }
            }
            Notice::Unpin(pin) => drop(self.state.lock().pins.remove(&pin)),
            Notice::Slot(notice) => sequencer.take_slot_notice(self.lease, notice),
            Notice::Report(report) => {
                // The new ones are held before the former ones go.
                let snapshots =
                    report.oldest.iter().map(|(database, seq)| sequencer.sequence.inherit(*seq, *database)).collect();
                self.state.lock().snapshots = if Bug::HorizonOfLeader.is_on() { Vec::new() } else { snapshots };
                sequencer.leases.lock().note_report(self.lease, report);
            }
        }
    }

    /// # Errors
    /// The transaction has ended.
    pub(crate) fn with<T>(&self, txn: u64, work: impl FnOnce(&mut HeldFor) -> T) -> Result<T> {
        self.state.lock().transactions.get_mut(&txn).map(work).ok_or_else(has_ended)
    }

    pub(crate) fn note_holder(&self, wanted: &Wanted) {
        if wanted.term == Term::Session {
            self.state.lock().sessions.insert(wanted.owner);
        }
    }

    pub(crate) fn key_ranges(&self, txn: u64) -> Result<Arc<KeyRangeLocks>> {
        self.with(txn, |held| {
            let (locks, owner) = (Arc::clone(&self.sequencer.locks), held.owner);
            Arc::clone(held.key_ranges.get_or_insert_with(|| Arc::new(KeyRangeLocks::new(locks, txn, owner))))
        })
    }

    /// The chunk for each site: one that exists, another transaction's, or a new one.
    pub(crate) fn open_chunks(&self, txn: u64, sites: Sites) -> Result<Vec<Arc<ChunkDef>>> {
        let (sequencer, Sites { table, nodes, factor, left_out, points }) = (&self.sequencer, sites);
        let (placement, catalog) = (Placement { nodes, factor }, sequencer.catalog());
        // Retention may go by the time at which a chunk was created.
        let now_us = sequencer.agreed_now_us().unwrap_or_else(|| sequencer.clock.now_us());
        let is_up = &|node: &NodeName| sequencer.node_up(node) && !left_out.contains(node);
        let mut chunks = Vec::new();
        for (time, slot) in points {
            let site =
                Site { table: &table, placement: &placement, servers: catalog.servers(), time, slot, now_us, is_up };
            let chunk = sequencer.new_chunks.open(&site, || Arc::clone(&sequencer.newest.read()))?;
            // A transaction counts once among the users of a chunk.
            if self.with(txn, |held| held.chunks.insert((table.id, chunk.id))) != Ok(true) {
                sequencer.new_chunks.release(&[(table.id, chunk.id)]);
            }
            chunks.push(chunk);
        }
        Ok(chunks)
    }

    pub(crate) fn export(&self, txn: u64, identifier: String, snapshot: SharedSnapshot) -> Result<()> {
        self.with(txn, |held| {
            let hold = self.sequencer.sequence.inherit(snapshot.seq, snapshot.database);
            self.sequencer.exports.lock().insert(identifier.clone(), (snapshot, hold));
            held.exports.push(identifier);
        })
    }

    pub(crate) fn pin(&self, snapshot: Arc<Snapshot>) -> u64 {
        let state = &mut *self.state.lock();
        state.last_pin += 1;
        state.pins.insert(state.last_pin, snapshot);
        state.last_pin
    }

    pub(crate) fn release_all(&self) {
        let mut state = self.state.lock();
        let (transactions, sessions) =
            (Vec::from_iter(state.transactions.keys().copied()), std::mem::take(&mut state.sessions));
        drop(state);
        transactions.into_iter().for_each(|txn| self.release(txn));
        sessions.into_iter().for_each(|owner| self.sequencer.locks.release_session(owner, None));
    }

    /// Snapshots must already show whatever the transaction has committed.
    pub(crate) fn release(&self, txn: u64) {
        let Some(held) = self.state.lock().transactions.remove(&txn) else { return };
        if !held.chunks.is_empty() {
            self.sequencer.new_chunks.release(&Vec::from_iter(held.chunks));
        }
        for identifier in &held.exports {
            self.sequencer.exports.lock().remove(identifier);
        }
        if let Some(key_ranges) = &held.key_ranges {
            key_ranges.release_since(SubTxn::FIRST);
        }
        self.sequencer.locks.end(txn, held.owner);
    }
}

impl Drop for Holdings {
    fn drop(&mut self) {
        // After the leadership a commit may stay invisible here, so nobody must get its locks.
        let leads = self.sequencer.check().is_ok();
        if leads {
            self.release_all();
        }
        self.sequencer.leases.lock().release(self.lease);
        if leads && self.lease != OWN_LEASE {
            self.sequencer.start_sweep();
        }
    }
}
