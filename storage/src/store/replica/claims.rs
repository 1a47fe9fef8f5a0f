//! Removals and locks of an open transaction on their way from replica to replica: addresses become identities where they were
//! read, and addresses again where they are staged. The log has addresses only.

use super::history::{History, overlaps, taken};
use super::identity::{self, Group, Identity};
use crate::deletes::{Part, Removal};
use crate::error::{Result, StorageError};
use crate::store::staged::RemainingRows;
use crate::store::{Core, Store, refused};
use bytes::Bytes;
use proto::{ChunkLayout, ChunkWrite, ReplicaId, TxnId, WriteKind};
use std::collections::HashMap;
use std::sync::Arc;

/// Whether the write names its rows as `Store::identify` does.
pub(in crate::store) fn names_identities(write: &ChunkWrite) -> bool {
    write.kind != WriteKind::Insert && write.body.starts_with(identity::MAGIC)
}

impl Store {
    /// A body that names on every replica the rows whose addresses the write has.
    ///
    /// # Errors
    /// `Conflict` when one of them is not at its address any more.
    pub fn identify(&self, txn: TxnId, claim: &ChunkWrite) -> Result<Bytes, StorageError> {
        let (id, rows) = (claim.chunk, Removal::decode(&claim.body)?);
        let history =
            self.core.history(id, Some(txn), |segment, _| rows.of(Part::segment(segment.number)).is_some())?;
        let groups = history.identify(&rows).inspect_err(|error| self.core.note_damage(id, error))?;
        let found = groups.iter().map(|group| group.rows.len() as u64).sum::<u64>();
        match found == rows.parts.iter().map(|(_, rows)| rows.len()).sum::<u64>() {
            true => Ok(identity::encode(&groups)),
            false => Err(StorageError::Conflict(id)),
        }
    }

    /// What the open transaction has done to the replica, as writes that do the same to another: its locks and removals of
    /// committed rows, then those of its own rows that it has not removed again.
    ///
    /// # Errors
    /// When the transaction is not here, or lacks something.
    pub fn staged(&self, txn: TxnId, id: ReplicaId) -> Result<impl Iterator<Item = Result<ChunkWrite>> + use<>> {
        // What it claims stays where it is, so that this history has it.
        let history = self.core.history(id, None, |_, _| true)?;
        let state = self.core.state.lock();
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
        drop(state);
        let claims = claims.into_iter().filter_map(move |(kind, rows)| {
            let layout = history.layout.clone()?;
            match history.identify(&rows) {
                Ok(groups) if groups.is_empty() => None,
                groups => {
                    Some(groups.map(|groups| ChunkWrite { chunk: id, layout, kind, body: identity::encode(&groups) }))
                }
            }
        });
        Ok(claims.chain(writes.into_iter().map(move |rows| insertion(id, &rows))))
    }
}

fn insertion(chunk: ReplicaId, remaining: &RemainingRows) -> Result<ChunkWrite> {
    let batch = taken(&remaining.rows.batch, &remaining.positions)?;
    let body = proto::ipc::encode_body(&batch).map_err(|error| StorageError::BadWrite(error.message))?;
    Ok(ChunkWrite { chunk, layout: ChunkLayout::clone(&remaining.layout), kind: WriteKind::Insert, body })
}

impl History {
    /// Of those among the rows that it has.
    fn identify(&self, rows: &Removal) -> Result<Vec<Group>> {
        let mut groups = Vec::new();
        for run in &self.runs {
            for versions in run.at(&run.positions(rows))? {
                groups.extend(Group::of(&versions?)?);
            }
        }
        Ok(groups)
    }
}

/// Which of several equal rows a transaction takes: the first in this order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Claim {
    OwnLock,
    Free,
    Others,
    OwnRemoval,
}

impl Core {
    /// The write with this replica's addresses, where it has identities.
    ///
    /// # Errors
    /// `Conflict` when a row is not here: another transaction has removed it.
    pub(in crate::store) fn addressed(&self, txn: TxnId, write: ChunkWrite) -> Result<ChunkWrite> {
        if !names_identities(&write) {
            return Ok(write);
        }
        let (id, groups) = (write.chunk, identity::decode(&write.body)?);
        self.pin(&mut self.state.lock(), id)?;
        let history =
            self.history(id, Some(txn), |segment, _| groups.iter().any(|group| overlaps(segment, &group.bounds.seqs)))?;
        let found = history.find(&groups).inspect_err(|error| self.note_damage(id, error))?;
        let mut counts = HashMap::<Identity, usize>::new();
        groups.iter().flat_map(|group| &group.rows).for_each(|row| *counts.entry(*row).or_default() += 1);
        let (mut addresses, mut claims) = (Vec::new(), None);
        for (row, mut equal) in found {
            if equal.len() > counts[&row] {
                let claims = claims.get_or_insert_with(|| self.claims(txn, &write));
                equal.sort_by_cached_key(|(part, row)| {
                    let on_it = claims.iter().filter(|(_, rows)| rows.contains(*part, *row));
                    on_it.map(|(claim, _)| *claim).max().unwrap_or(Claim::Free)
                });
            }
            addresses.extend(equal.get(..counts[&row]).ok_or(StorageError::Conflict(id))?);
        }
        Ok(ChunkWrite { body: Removal::encode(&addresses)?, ..write })
    }

    /// What open transactions hold in the chunk, as far as it matters to the write.
    fn claims(&self, txn: TxnId, write: &ChunkWrite) -> Vec<(Claim, Arc<Removal>)> {
        let mut claims = Vec::new();
        for (holder, entry) in &self.state.lock().txns {
            let claim = |own| if *holder == txn { own } else { Claim::Others };
            let removals = entry.removals(write.chunk).iter();
            claims.extend(removals.map(|staged| (claim(Claim::OwnRemoval), Arc::clone(&staged.removal))));
            let locks = entry.locks.iter().filter(|lock| lock.chunk == write.chunk);
            let locks = locks.filter(|lock| !(lock.shared && write.kind == WriteKind::Share));
            claims.extend(locks.map(|lock| (claim(Claim::OwnLock), Arc::clone(&lock.rows))));
        }
        claims
    }
}
