//! Removals and locks of an open transaction on their way from replica to replica: addresses become identities where they were
//! read, and addresses again where they are staged. The log has addresses only.

use super::history::{Batches, History, Run, taken};
use super::identity::group_of;
use crate::error::{Result, StorageError};
use crate::redo::Removal;
use crate::store::private_segment::PrivateSegment;
use crate::store::state::State;
use crate::store::{Core, Store, refused};
use arrow::array::RecordBatch;
use bytes::Bytes;
use proto::{ChunkLayout, ChunkWrite, MESSAGE_BYTES_MAX, ReplicaId, ScanTally, TxnId, WriteKind};
use roaring::RoaringBitmap;
use segment::address::Part;
use std::collections::{BTreeSet, HashMap};
use std::iter::once;
use std::sync::Arc;
use wal::replication::identity::{self, Group, Identity};

/// Rows that one write of `Store::staged` names.
const CLAIM_ROWS_MAX: usize = if cfg!(test) { 4 } else { 16 << 10 };

/// Whether the write names its rows as `Store::identify` does.
pub(in crate::store) fn names_identities(write: &ChunkWrite) -> bool {
    write.kind != WriteKind::Insert && write.body.starts_with(identity::MAGIC)
}

impl Store {
    /// A body that names on every replica the rows whose addresses the write has.
    ///
    /// # Errors
    /// `OldAddress` when one of them is not at its address any more.
    pub fn identify(&self, txn: TxnId, claim: &ChunkWrite) -> Result<Bytes, StorageError> {
        let (id, mut rows) = (claim.chunk, Arc::new(Removal::decode(&claim.body)?));
        loop {
            let history =
                self.core.history(id, Some(txn), |segment, _| rows.of(Part::segment(segment.number)).is_some())?;
            let groups = history.identify(&rows).inspect_err(|error| self.core.note_damage(id, error))?;
            let found = groups.iter().map(|group| group.rows.len() as u64).sum::<u64>();
            if found == rows.parts.iter().map(|(_, rows)| rows.len()).sum::<u64>() {
                return Ok(identity::encode(&groups));
            }
            if !self.core.state.lock().relocations.translate(id, &mut rows) {
                return Err(StorageError::OldAddress(id));
            }
            proto::mark!("retry: rows moved while they were identified");
        }
    }

    /// What the open transaction has done to the replica, as writes that do the same to another: its locks and removals of
    /// committed rows, then those of its own rows that it has not removed again.
    ///
    /// # Errors
    /// When the transaction is not here, or lacks something.
    pub fn staged(&self, txn: TxnId, id: ReplicaId) -> Result<impl Iterator<Item = Result<ChunkWrite>> + use<>> {
        let segments = |state: &State| state.chunks.get(&id).map(|chunk| Arc::clone(&chunk.segments));
        let has_claims = |state: &State| state.txns.get(&txn).is_some_and(|entry| entry.claims(id).next().is_some());
        let (history, state) = loop {
            let before = segments(&self.core.state.lock());
            let needs_segments = has_claims(&self.core.state.lock());
            let history = self.core.history(id, None, |_, _| needs_segments)?;
            let state = self.core.state.lock();
            // A seal in between may have given the claimed rows addresses that this history lacks.
            if segments(&state).as_ref().map(Arc::as_ptr) == before.as_ref().map(Arc::as_ptr)
                && has_claims(&state) == needs_segments
            {
                break (history, state);
            }
        };
        let entry = state.txns.get(&txn).ok_or(StorageError::TxnLost(txn))?;
        if let Some(broken) = entry.broken {
            return Err(refused(txn, broken.reason));
        }
        let removals = entry.removals(id).iter().map(|staged| (WriteKind::Delete, Arc::clone(&staged.removal)));
        let locks = entry.locks.iter().filter(|lock| lock.chunk == id);
        let locks =
            locks.map(|lock| (if lock.shared { WriteKind::Share } else { WriteKind::Lock }, Arc::clone(&lock.rows)));
        let claims = locks.chain(removals).collect::<Vec<_>>();
        let writes = entry.staged.get(&id).map(|staged| staged.remaining()).unwrap_or_default();
        let spilled = entry.staged.get(&id).into_iter().flat_map(|staged| {
            let removed = move |part: Part| staged.removed().get(&part).cloned().unwrap_or_default();
            staged.segments().iter().map(move |private| (private.clone(), removed(private.part())))
        });
        let spilled = spilled.collect::<Vec<_>>();
        drop(state);
        let claims = claims.into_iter().flat_map(|(kind, rows)| pieces(rows).map(move |rows| (kind, rows)));
        let claims = claims.filter_map(move |(kind, rows)| {
            let layout = history.layout.clone()?;
            match history.identify(&rows) {
                Ok(groups) if groups.is_empty() => None,
                groups => Some(groups.map(|groups| ChunkWrite::new(id, layout, kind, identity::encode(&groups)))),
            }
        });
        let core = Arc::downgrade(&self.core);
        let spilled = spilled.into_iter().flat_map(move |(private, removed)| {
            let core = core.upgrade().ok_or(StorageError::TxnLost(txn));
            let batches = core.and_then(|core| core.remaining_spilled(txn, id, &private, &removed));
            let batches = batches.unwrap_or_else(|error| Box::new(once(Err(error))));
            batches.flat_map(move |versions| match versions {
                Ok(versions) => insertions(id, &private.layout, &versions.batch),
                Err(error) => vec![Err(error)],
            })
        });
        let writes =
            writes.into_iter().flat_map(move |remaining| insertions(id, &remaining.layout, &remaining.rows().plain()));
        Ok(claims.chain(spilled).chain(writes))
    }
}

fn pieces(rows: Arc<Removal>) -> impl Iterator<Item = Removal> {
    let parts = Arc::unwrap_or_clone(rows).parts.into_iter();
    let mut addresses = parts.flat_map(|(part, rows)| rows.into_iter().map(move |row| (part, row)));
    std::iter::repeat_with(move || Removal::of_addresses(addresses.by_ref().take(CLAIM_ROWS_MAX).collect()))
        .take_while(|piece| !piece.parts.is_empty())
}

/// As many writes as it takes for each to fit into a message.
fn insertions(chunk: ReplicaId, layout: &ChunkLayout, batch: &RecordBatch) -> Vec<Result<ChunkWrite>> {
    let rows = (0..batch.num_rows() as u32).collect::<Vec<_>>();
    let (mut pending, mut writes) = (vec![&rows[..]], Vec::new());
    let encode =
        |batch: RecordBatch| proto::ipc::encode_body(&batch).map_err(|error| StorageError::BadWrite(error.message));
    while let Some(rows) = pending.pop().filter(|rows| !rows.is_empty()) {
        match taken(batch, rows).and_then(encode) {
            Ok(body) if body.len() > MESSAGE_BYTES_MAX / 2 && rows.len() > 1 => {
                pending.extend(rows.rchunks(rows.len().div_ceil(2)))
            }
            body => writes.push(body.map(|body| ChunkWrite::new(chunk, layout.clone(), WriteKind::Insert, body))),
        }
    }
    writes
}

impl History {
    /// Of those among the rows that it has.
    fn identify(&self, rows: &Removal) -> Result<Vec<Group>> {
        let mut groups = Vec::new();
        for run in &self.runs {
            for versions in run.at(&run.positions(rows))? {
                groups.extend(group_of(&versions?, self.keys.first(), &self.dropped.ignored)?);
            }
        }
        Ok(groups)
    }
}

/// So many of these rows are wanted.
type EqualRows = (usize, Vec<(Part, u32)>);

/// Which of several equal rows a transaction takes: the first in this order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Claim {
    OwnLock,
    Free,
    Others,
    OwnRemoval,
}

impl Core {
    fn remaining_spilled(
        &self,
        txn: TxnId,
        id: ReplicaId,
        private: &PrivateSegment,
        removed: &RoaringBitmap,
    ) -> Result<Batches> {
        let open = self.open_segment(id, &private.segment, &ScanTally::default())?.ok_or(StorageError::TxnLost(txn))?;
        let remaining = (0..open.record.rows as u32).filter(|row| !removed.contains(*row)).collect();
        Run::Segment(id, open, Arc::default()).at(&remaining)
    }

    /// The write with this replica's addresses, where it has identities.
    ///
    /// # Errors
    /// `Conflict` when a row is not here because another transaction has removed it, or when equal rows have moved meanwhile.
    pub(in crate::store) fn addressed(&self, txn: TxnId, write: ChunkWrite) -> Result<ChunkWrite> {
        if !names_identities(&write) {
            return Ok(write);
        }
        let found = self.equal_rows(txn, &write)?;
        self.choose_rows(txn, write, found)
    }

    /// For each identity of the write, how often it is named, and the addresses of all rows that have it.
    pub(in crate::store) fn equal_rows(&self, txn: TxnId, write: &ChunkWrite) -> Result<Vec<EqualRows>> {
        let (id, groups) = (write.chunk, identity::decode(&write.body)?);
        self.pin(&mut self.state.lock(), id)?;
        let mut counts = HashMap::<Identity, usize>::new();
        groups.iter().flat_map(|group| &group.rows).for_each(|row| *counts.entry(*row).or_default() += 1);
        let find = |wants_withdrawn: bool| {
            self.find_claimed(txn, write, &groups, wants_withdrawn).inspect_err(|error| self.note_damage(id, error))
        };
        // The transaction may have removed very many versions of a row, and those are the last choice.
        let mut found = find(false)?;
        if found.iter().any(|(row, equal)| equal.len() < counts[row]) {
            found = find(true)?;
        }
        Ok(found.into_iter().map(|(row, equal)| (counts[&row], equal)).collect())
    }

    /// Takes the wanted number of each, in the order of `Claim`.
    pub(in crate::store) fn choose_rows(
        &self,
        txn: TxnId,
        write: ChunkWrite,
        found: Vec<EqualRows>,
    ) -> Result<ChunkWrite> {
        let choices = found.iter().filter(|(count, equal)| equal.len() > *count).flat_map(|(_, equal)| equal);
        let parts = choices.map(|(part, _)| *part).collect::<BTreeSet<_>>();
        let claims = if parts.is_empty() { Vec::new() } else { self.claims(txn, &write, &parts)? };
        let mut addresses = Vec::new();
        for (count, mut equal) in found {
            if equal.len() > count {
                equal.sort_by_cached_key(|(part, row)| {
                    let on_it = claims.iter().filter(|(_, rows)| rows.contains(*part, *row));
                    on_it.map(|(claim, _)| *claim).max().unwrap_or(Claim::Free)
                });
            }
            addresses.extend(equal.get(..count).ok_or(StorageError::Conflict(write.chunk))?);
        }
        Ok(ChunkWrite { body: Removal::encode(&addresses)?, ..write })
    }

    /// What open transactions hold in the chunk, as far as it matters to the write.
    ///
    /// # Errors
    /// `OldAddress` when one of the parts has gone. Claims have followed its rows, so all would look free at their old addresses.
    fn claims(&self, txn: TxnId, write: &ChunkWrite, parts: &BTreeSet<Part>) -> Result<Vec<(Claim, Arc<Removal>)>> {
        let state = self.state.lock();
        let (own, chunk) = (state.staged(txn, write.chunk), state.chunks.get(&write.chunk));
        let rows_of = |part: Part| own.and_then(|own| own.rows_of(part)).or_else(|| chunk?.rows_of(part));
        if parts.iter().any(|part| rows_of(*part).is_none()) {
            return Err(StorageError::OldAddress(write.chunk));
        }
        let mut claims = Vec::new();
        for (holder, entry) in state.txns.iter() {
            let claim = |own| if *holder == txn { own } else { Claim::Others };
            let removals = entry.removals(write.chunk).iter();
            claims.extend(removals.map(|staged| (claim(Claim::OwnRemoval), Arc::clone(&staged.removal))));
            let locks = entry.locks.iter().filter(|lock| lock.chunk == write.chunk);
            let locks = locks.filter(|lock| !(lock.shared && write.kind == WriteKind::Share));
            claims.extend(locks.map(|lock| (claim(Claim::OwnLock), Arc::clone(&lock.rows))));
        }
        Ok(claims)
    }
}
