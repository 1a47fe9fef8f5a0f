//! Unlogged transactions. A crash ends every transaction that has not voted, so the log needs its changes only by the vote.
//!
//! Most transactions log their changes as they stage them. One that spills, that has been open for long, or whose addresses
//! have changed stops doing so, and its earlier records count for nothing. Just before its vote it is logged anew: a reset
//! record, then its private segments, the rows that are still in memory, and its removals as bitmaps. That is bounded by its
//! share of memory, whatever its size.
//!
//! Rows that it has removed again are kept, because logical replication sends them. Rows that it has rolled back must never be
//! sent, so a private segment that has any is written again without them.
//!
//! The log always has some record of an unlogged transaction, so that a restarted node knows that it has lost it.

use super::Core;
use super::private_segment::PrivateSegment;
use super::staged::{RemainingRows, StagedChunk};
use super::state::{StagedRemoval, StagedWrite, State, Txn};
use crate::error::{Result, SYNC, StorageError};
use crate::redo::{Kind, Record, Removal, RowSet, encode, stage_parts};
use parking_lot::MutexGuard;
use proto::{ChunkWrite, ReplicaId, SubTxn, TxnId, WriteKind};
use segment::address::Part;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use wal::Lsn;

/// A transaction is unlogged when the log has grown by so many shares of memory since its first record.
const LAG_SHARES: u64 = 4;
/// A record of removals ends once it has so many bytes.
const REMOVAL_RECORD_BYTES: usize = 1 << 20;
const RECORD_SEGMENTS_MAX: usize = 4096;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Logging {
    /// The log has all its changes. Only such a transaction votes or commits.
    Logged,
    Unlogged,
    /// It is being logged anew. Meanwhile it can end, but not change.
    Relogging,
}

/// The changes of a transaction in one chunk.
struct Changes {
    chunk: ReplicaId,
    segments: Vec<PrivateSegment>,
    rows: Vec<RemainingRows>,
    /// Of all rows but `rows`.
    removed: RowSet,
    /// The rows of `segments` that were rolled back.
    discarded: RowSet,
}

/// The files of the private segments that were written again.
#[derive(Default)]
struct Replaced {
    old: Vec<PathBuf>,
    new: Vec<PathBuf>,
}

impl Core {
    /// A transaction that can vote or commit in one round, with all its changes in the log. May release the lock meanwhile.
    pub(super) fn logged<'a>(&self, state: &'a mut MutexGuard<'_, State>, txn: TxnId) -> Result<&'a mut Txn> {
        while self.staged(state, txn)?.is_unlogged() {
            if state.claims_moving_rows(txn) {
                self.changed.wait(state);
                self.check()?;
            } else {
                self.relog(state, txn)?;
            }
        }
        Ok(state.txns.get_mut(&txn).expect("it was just found"))
    }

    fn relog(&self, state: &mut MutexGuard<'_, State>, txn: TxnId) -> Result<()> {
        let (entry, first) = (self.staged(state, txn)?, self.log.end());
        (entry.logging, entry.first_lsn) = (Logging::Relogging, first);
        entry.staging += 1;
        let changes = entry.staged.iter().map(|(chunk, staged)| Changes {
            chunk: *chunk,
            segments: staged.segments().to_vec(),
            rows: staged.remaining(),
            removed: staged.removed_elsewhere(),
            discarded: staged.discarded().clone(),
        });
        let (mut changes, mut replaced) = (changes.collect::<Vec<_>>(), Replaced::default());
        let logged = MutexGuard::unlocked(state, || {
            changes.iter_mut().try_for_each(|changes| self.drop_discarded(txn, changes, &mut replaced))?;
            self.log_anew(txn, first, changes)
        });
        let unused = if logged.is_ok() && state.txns.get(&txn).is_some() { replaced.old } else { replaced.new };
        unused.iter().for_each(|path| state.garbage.add(path));
        let State { txns, bytes, .. } = &mut **state;
        let entry = txns.get_mut(&txn).ok_or(StorageError::TxnLost(txn))?;
        entry.staging -= 1;
        entry.logging = if logged.is_ok() { Logging::Logged } else { Logging::Unlogged };
        entry.staged = logged?;
        *bytes -= entry.bytes;
        entry.recount();
        *bytes += entry.bytes;
        Ok(())
    }

    /// Replaces each private segment that has discarded rows by one without them.
    fn drop_discarded(&self, txn: TxnId, changes: &mut Changes, replaced: &mut Replaced) -> Result<()> {
        for private in std::mem::take(&mut changes.segments) {
            let Some(discarded) = changes.discarded.get(&private.part()) else {
                changes.segments.push(private);
                continue;
            };
            replaced.old.push(private.segment.path().to_owned());
            let removed = changes.removed.remove(&private.part()).unwrap_or_default();
            let Some((copy, removed)) = self.copy_spilled(txn, changes.chunk, &private, discarded, &removed)? else {
                continue;
            };
            replaced.new.push(copy.segment.path().to_owned());
            if !removed.is_empty() {
                changes.removed.insert(copy.part(), removed);
            }
            changes.segments.push(copy);
        }
        changes.segments.sort_by_key(PrivateSegment::part);
        Ok(())
    }

    /// Returns the changes as recovery would find them. Savepoints no longer matter, so all belong to one subtransaction.
    fn log_anew(&self, txn: TxnId, first: Lsn, changes: Vec<Changes>) -> Result<BTreeMap<ReplicaId, StagedChunk>> {
        if changes.iter().any(|changes| !changes.segments.is_empty()) {
            let dir = self.segments_dir();
            let synced = self.vfs.sync_dir(&dir).map_err(StorageError::io(SYNC, &dir));
            synced.inspect_err(|error| self.poison(error.to_string()))?;
        }
        let append = |kind: Kind| {
            let record = Record { txn, first, kind };
            let head = encode(&record);
            match &record.kind {
                Kind::Stage(_, writes) => self.append_rows(txn, &stage_parts(&head, writes)),
                _ => self.append_rows(txn, &[&head]),
            }
        };
        {
            let _after_earlier_resets = self.resetting.lock();
            append(Kind::Reset)?;
        }
        changes.into_iter().map(|changes| Ok((changes.chunk, changes.log(&append)?))).collect()
    }

    /// Unlogs the transactions that keep too much of the log.
    pub(super) fn release_log(&self) -> Result<()> {
        self.release_log_before(Lsn(self.log.end().0.saturating_sub(LAG_SHARES * self.share_bytes() as u64)))
    }

    /// Unlogs the transactions that need the log before this position, unless they have voted.
    pub(super) fn release_log_before(&self, position: Lsn) -> Result<()> {
        // A reset record must never follow the records of a vote.
        let _before_any_vote = self.resetting.lock();
        let mut resets = Vec::new();
        {
            let mut state = self.state.lock();
            let end = self.log.end();
            let lags = |entry: &Txn| entry.may_spill() && entry.first_lsn < position;
            for (txn, entry) in state.txns.filter_mut(lags) {
                entry.unlog();
                entry.first_lsn = end;
                resets.push(entry.record(*txn, Kind::Reset));
            }
        }
        // The same state writes the same log.
        resets.sort();
        resets.iter().try_for_each(|head| self.append_log(&[head]).map(drop))
    }
}

impl Changes {
    fn log(self, append: &impl Fn(Kind) -> Result<Lsn>) -> Result<StagedChunk> {
        let (chunk, sub, mut staged) = (self.chunk, SubTxn::FIRST, StagedChunk::default());
        for segments in self.segments.chunks(RECORD_SEGMENTS_MAX) {
            let records = segments.iter().map(|private| private.segment.record.clone()).collect();
            append(Kind::Segments(chunk, segments[segments.len() - 1].layout.as_ref().clone(), records))?;
        }
        self.segments.into_iter().for_each(|private| staged.add_segment(private));
        let mut removed = self.removed;
        for block in self.rows {
            let ((rows, own_removed), layout) = (block.with_removed(), block.layout.as_ref().clone());
            let body = proto::ipc::encode_body(&rows.plain()).map_err(|error| StorageError::BadWrite(error.message))?;
            let write = ChunkWrite::new(chunk, layout.clone(), WriteKind::Insert, body);
            let lsn = append(Kind::Stage(sub, vec![write]))?;
            staged.add_write(StagedWrite { sub, chunk, layout, rows: Arc::clone(rows) });
            staged.set_logged(rows, Part::batch(lsn, 0));
            if !own_removed.is_empty() {
                removed.insert(Part::batch(lsn, 0), own_removed);
            }
        }
        while !removed.is_empty() {
            let (mut set, mut bytes) = (RowSet::new(), 0);
            while bytes < REMOVAL_RECORD_BYTES
                && let Some((part, rows)) = removed.pop_first()
            {
                bytes += rows.serialized_size();
                set.insert(part, rows);
            }
            let removal = Arc::new(Removal::of_set(set));
            append(Kind::Removal(chunk, Arc::clone(&removal)))?;
            staged.add_removal(StagedRemoval { sub, removal });
        }
        Ok(staged)
    }
}

impl State {
    /// Whether a seal or a compaction is about to give new addresses to rows that the transaction removes or locks.
    fn claims_moving_rows(&self, txn: TxnId) -> bool {
        let entry = &self.txns[&txn];
        let mut claimed = entry.chunks().chain(entry.locks.iter().map(|lock| lock.chunk));
        claimed.any(|id| {
            let Some(chunk) = self.chunks.get(&id).filter(|chunk| chunk.moves()) else { return false };
            entry.claims(id).flat_map(|rows| &rows.parts).any(|(part, _)| chunk.is_moving(*part))
        })
    }
}

impl Txn {
    pub(super) fn is_unlogged(&self) -> bool {
        self.logging == Logging::Unlogged
    }

    pub(super) fn unlog(&mut self) {
        assert!(self.may_spill(), "a transaction that votes stays in the log");
        self.logging = Logging::Unlogged;
    }
}
