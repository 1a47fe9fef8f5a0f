//! Transactions: stage and abort; votes and commits, and `discard`, are apart.
//!
//! ```text
//!           stage            prepare              commit(Prepared)
//! (nothing) ─────▶ Staged ─────────────▶ Prepared ───────────────▶ committed
//!                    │ commit(OnePhase)                               ▲
//!                    └────────────────────────────────────────────────┘
//! discard: stays Staged
//! abort: from Staged and Prepared; a restart: from Staged; a newer epoch: from Staged
//! ```

use super::conflicts::Staging;
use super::record::{Kind, Record, encode, stage_parts};
use super::replica::names_identities;
use super::state::{Phase, RowLock, StagedRemoval, StagedWrite, State, Txn};
use super::{Core, Store, committed_otherwise, refused};
use crate::deletes::{Part, Removal};
use crate::delta::DeltaRows;
use crate::error::{Result, StorageError};
use crate::failpoint;
use crate::log::Lsn;
use parking_lot::MutexGuard;
use proto::{ChunkWrite, ClusterId, SubTxn, TxnId, TxnOutcome, WriteKind};
use std::sync::Arc;

/// Writes that take no longer than a few changes of threads.
const QUICK_BYTES: usize = 64 << 10;

impl Store {
    /// Refuses coordinators of older epochs from now on. Durable on return.
    ///
    /// # Errors
    /// `Fenced` when a newer coordinator was here; another cluster; a failed fsync.
    pub fn fence(&self, cluster: ClusterId, epoch: u64) -> Result<(), StorageError> {
        self.core.check()?;
        let txn = TxnId { cluster, epoch, number: 0 };
        if !self.core.see_epoch(txn)? {
            // Who saw the epoch first may still be making it durable.
            self.core.log_epoch(txn)?;
        }
        self.core.wait_for_older_commits(epoch)
    }

    /// # Errors
    /// `Fenced` when a newer coordinator was here. `NotAttached` when none was: an empty directory in the place of a lost one
    /// would answer that its chunks have no rows.
    pub fn check_epoch(&self, epoch: u64) -> Result<(), StorageError> {
        let state = self.core.state.lock();
        state.identity.as_ref().ok_or(StorageError::NotAttached)?;
        state.check_epoch(epoch)
    }

    /// Whether something of the open transaction is here: not of one all of which was taken back, or failed.
    pub fn holds_rows_of(&self, txn: TxnId) -> bool {
        let state = self.core.state.lock();
        let holds = |entry: &Txn| !entry.staged.is_empty() || !entry.locks.is_empty();
        state.txns.get(&txn).is_some_and(holds)
    }

    /// Whether `stage` may take a while: for memory, for rows on their way into a segment, or to look for keys in one.
    pub fn may_wait(&self, writes: &[ChunkWrite]) -> bool {
        let bytes = writes.iter().map(|write| write.body.len()).sum::<usize>();
        let state = self.core.state.lock();
        let waits = |write: &ChunkWrite| {
            let chunk = state.chunks.get(&write.chunk);
            let searches = !write.layout.keys.is_empty() || names_identities(write);
            chunk.is_some_and(|chunk| chunk.moves() || searches && !chunk.segments.is_empty())
        };
        bytes > QUICK_BYTES || state.bytes + bytes > self.core.options.delta_bytes_max || writes.iter().any(waits)
    }

    /// Adds changes to a transaction, which starts with its first `stage`, under the number of a sub-transaction
    /// (`discard`). In the log on return, not durable; visible to scans of the same transaction only. Waits for memory up
    /// to `stage_wait_max`, and up to `holder_wait_max` for other transactions that remove the same rows or add the same
    /// keys: refused with `LockTimeout` for one of them, it can be repeated.
    ///
    /// # Errors
    /// `BadWrite`, `ChunkDropped`, `Duplicate`, `Conflict`, `LockTimeout`, `DeltaFull`, a full disk, or a transaction
    /// that has ended or voted. The transaction, which now lacks changes, can only be aborted, or the sub-transaction
    /// discarded.
    pub fn stage(&self, txn: TxnId, sub: SubTxn, writes: Vec<ChunkWrite>) -> Result<(), StorageError> {
        self.core.check()?;
        failpoint::pass("d1");
        self.core.see_epoch(txn)?;
        // Who was refused for a time comes again.
        let for_good = |error: &StorageError| !matches!(error, StorageError::LockTimeout { holder: Some(_), .. });
        let lacks = |error: &_| {
            if for_good(error) {
                self.core.note_lack(txn, sub)
            }
        };
        self.add(txn, sub, writes).inspect_err(lacks)
    }

    fn add(&self, txn: TxnId, sub: SubTxn, writes: Vec<ChunkWrite>) -> Result<()> {
        let core = &self.core;
        let writes = writes.into_iter().map(|write| core.addressed(txn, write)).collect::<Result<Vec<_>>>()?;
        let staging = decode(sub, &writes)?;
        let bytes = staging.bytes;
        core.reserve(&mut core.state.lock(), bytes)?;
        // Locks end with the process. That the transaction was here must be known, or its commit would lack something.
        let writes = if staging.locks.is_empty() { writes } else { Vec::new() };
        let written = staging.writes.iter().map(|(index, write)| (*index, write.chunk, Arc::clone(&write.rows)));
        let written = written.collect::<Vec<_>>();
        let first_lsn = core.admit(txn, staging).inspect_err(|_| core.state.lock().bytes -= bytes)?;
        let record = Record { txn, first: first_lsn, kind: Kind::Stage(sub, writes) };
        let head = encode(&record);
        let Kind::Stage(_, writes) = &record.kind else { unreachable!("it was made a stage record above") };
        let appended = core.append_rows(&stage_parts(&head, writes));
        let mut state = core.state.lock();
        let Some(entry) = state.txns.get_mut(&txn) else {
            return Err(StorageError::TxnLost(txn));
        };
        entry.staging -= 1;
        let lsn = appended?;
        let before = entry.bytes;
        for (index, chunk, rows) in written {
            entry.set_logged(chunk, &rows, Part::batch(lsn, index));
        }
        let after = entry.bytes;
        state.bytes = state.bytes + after - before;
        Ok(())
    }

    /// Forgets the transaction. Idempotent; fine for one that was never staged. Not synced: when the record is lost, the
    /// transaction is in doubt again and its coordinator says the same.
    ///
    /// # Errors
    /// When it is committed or being committed.
    pub fn abort(&self, txn: TxnId) -> Result<(), StorageError> {
        let core = &self.core;
        core.check()?;
        failpoint::pass("d10");
        core.check_cluster(&core.state.lock(), txn)?;
        let head = {
            let mut state = core.state.lock();
            core.wait_while_committing(&mut state, txn)?;
            if let Some(Some(seq)) = state.ended.get(txn) {
                return Err(committed_otherwise(txn, seq));
            }
            let head = state.txns.get(&txn).map(|entry| entry.record(txn, Kind::Abort));
            if state.txns.get(&txn).is_some_and(|entry| entry.phase == Phase::Preparing) {
                return Err(refused(txn, "is being prepared"));
            }
            state.forget(txn);
            head
        };
        core.changed.notify_all();
        head.map_or(Ok(()), |head| match core.append_log(&[&head]) {
            Err(error) if !error.is_disk_full() => Err(error),
            _ => Ok(()),
        })
    }

    /// How the transaction stands here. `Unknown` also for commits so old that they are no longer remembered.
    pub fn outcome(&self, txn: TxnId) -> Result<TxnOutcome, StorageError> {
        self.core.check()?;
        let mut state = self.core.state.lock();
        self.core.wait_while_committing(&mut state, txn)?;
        if let Some(Some(seq)) = state.ended.get(txn) {
            return Ok(TxnOutcome::Committed(seq));
        }
        Ok(match state.txns.get(&txn).map(|entry| entry.phase) {
            None => TxnOutcome::Unknown,
            Some(Phase::Prepared) => TxnOutcome::Prepared,
            Some(_) => TxnOutcome::Staged,
        })
    }
}

impl Core {
    /// Notes a newer coordinator: durably, and its predecessor's unprepared transactions are over. Whether it was news.
    ///
    /// # Errors
    /// `Fenced` for an older epoch than one seen; another cluster.
    pub(super) fn see_epoch(&self, txn: TxnId) -> Result<bool> {
        let mut state = self.state.lock();
        self.check_cluster(&state, txn)?;
        state.check_epoch(txn.epoch)?;
        if txn.epoch == state.epoch_max {
            return Ok(false);
        }
        state.epoch_max = txn.epoch;
        let stale = state.txns.iter().filter(|(id, entry)| id.epoch < txn.epoch && entry.phase == Phase::Staged);
        let stale = stale.map(|(id, _)| *id).collect::<Vec<_>>();
        stale.into_iter().for_each(|txn| state.forget(txn));
        drop(state);
        self.changed.notify_all();
        self.log_epoch(txn)?;
        Ok(true)
    }

    fn log_epoch(&self, txn: TxnId) -> Result<()> {
        let head = encode(&Record { txn, first: Lsn(0), kind: Kind::Epoch });
        self.append_log(&[&head]).and_then(|lsn| self.sync_log(lsn))
    }

    fn check_cluster(&self, state: &State, txn: TxnId) -> Result<()> {
        match &state.identity {
            Some(identity) if identity.cluster == txn.cluster => Ok(()),
            Some(_) => Err(StorageError::Identity("the data node belongs to another cluster".to_owned())),
            None => Err(StorageError::NotAttached),
        }
    }

    /// Waits until `bytes` more fit; one write always fits into an empty store.
    fn reserve(&self, state: &mut MutexGuard<State>, bytes: usize) -> Result<()> {
        let max = self.options.delta_bytes_max;
        while state.bytes > 0 && state.bytes + bytes > max {
            self.wake.try_send(()).ok();
            let timed_out = self.changed.wait_for(state, self.options.stage_wait_max).timed_out();
            self.check()?;
            if timed_out && state.bytes > 0 && state.bytes + bytes > max {
                return Err(StorageError::DeltaFull { bytes: state.bytes, max });
            }
        }
        state.bytes += bytes;
        Ok(())
    }

    /// Waits until the changes stand in nobody's way, and registers them: before their record is appended, so that the
    /// log is not cut in between, and nobody else removes the same rows or adds the same keys.
    fn admit(&self, txn: TxnId, staging: Staging) -> Result<Lsn> {
        let since = self.clock.elapsed();
        loop {
            let probes = self.probe(&staging)?;
            let mut state = self.state.lock();
            let mut outdated = false;
            self.wait_while_busy(&mut state, txn, since, |state| {
                self.may_stage(state, txn, &staging)?;
                let removals = staging.removals.iter().map(|(chunk, removal)| (*chunk, removal, false));
                let claims = removals.chain(staging.locks.iter().map(|lock| (lock.chunk, &lock.rows, lock.shared)));
                let busy = claims.map(|(chunk, rows, shared)| self.removal_busy(state, txn, chunk, rows, shared));
                if let Some(busy) = busy.filter_map(|busy| busy.transpose()).next() {
                    return busy.map(Some);
                }
                outdated = !probes.current(state);
                if outdated { Ok(None) } else { self.keys_busy(state, txn, &staging, &probes) }
            })?;
            if !outdated {
                return Ok(self.register(&mut state, txn, staging));
            }
        }
    }

    fn may_stage(&self, state: &State, txn: TxnId, staging: &Staging) -> Result<()> {
        let chunks = staging.writes.iter().map(|(_, write)| write.chunk);
        let chunks = chunks.chain(staging.removals.iter().map(|(chunk, _)| *chunk));
        let chunks = chunks.chain(staging.locks.iter().map(|lock| lock.chunk));
        for id in chunks {
            if state.dropped.contains(id) {
                return Err(StorageError::ChunkDropped(id));
            }
            if state.importing.contains(&id) {
                return Err(StorageError::TxnLost(txn));
            }
            state.chunks.get(&id).map_or(Ok(()), |chunk| chunk.check())?;
        }
        if state.ended.get(txn).is_some() {
            return Err(StorageError::TxnLost(txn));
        }
        state.check_epoch(txn.epoch)?;
        match state.txns.get(&txn) {
            Some(entry) if entry.phase != Phase::Staged => Err(refused(txn, "has voted already")),
            // Its removals are gone: rows that should take their places would meet the old ones.
            Some(Txn { broken: Some(broken), .. }) => Err(refused(txn, broken.reason)),
            Some(entry) if staging.sub < entry.sub_min => Err(refused(txn, "was taken back to a savepoint since")),
            _ => Ok(()),
        }
    }

    /// Returns the transaction's first position in the log.
    fn register(&self, state: &mut State, txn: TxnId, staging: Staging) -> Lsn {
        let entry = state.txns.entry(txn).or_insert_with(|| Txn::new(self.log.end()));
        entry.staging += 1;
        entry.bytes += staging.bytes;
        let sub = staging.sub;
        for (chunk, removal) in staging.removals {
            entry.staged.entry(chunk).or_default().add_removal(StagedRemoval { sub, removal });
        }
        entry.locks.extend(staging.locks);
        for (_, write) in staging.writes {
            entry.staged.entry(write.chunk).or_default().add_write(write);
        }
        entry.first_lsn
    }

    /// Notes that a transaction could not be given changes.
    fn note_lack(&self, txn: TxnId, sub: SubTxn) {
        let mut state = self.state.lock();
        if state.ended.get(txn).is_some() || txn.epoch < state.epoch_max {
            return;
        }
        let entry = state.txns.entry(txn).or_insert_with(|| Txn::new(self.log.end()));
        if entry.phase == Phase::Staged && sub >= entry.sub_min {
            entry.break_at(sub, "lacks changes that could not be added to it");
        }
    }

    /// A transaction that can vote or commit in one round.
    pub(super) fn staged<'a>(&self, state: &'a mut State, txn: TxnId) -> Result<&'a mut Txn> {
        let State { txns, dropped, .. } = state;
        let entry = txns.get_mut(&txn).ok_or(StorageError::TxnLost(txn))?;
        if entry.phase != Phase::Staged || entry.staging > 0 {
            return Err(refused(txn, "is busy with another call"));
        }
        if let Some(broken) = entry.broken {
            return Err(refused(txn, broken.reason));
        }
        let gone = entry.chunks().find(|chunk| dropped.contains(*chunk));
        gone.map_or(Ok(entry), |chunk| Err(StorageError::ChunkDropped(chunk)))
    }

    /// What an older coordinator is committing would else appear under a snapshot that was read without it.
    fn wait_for_older_commits(&self, epoch: u64) -> Result<()> {
        let mut state = self.state.lock();
        let older = |(id, entry): (&TxnId, &Txn)| id.epoch < epoch && matches!(entry.phase, Phase::Committing { .. });
        while state.txns.iter().any(older) {
            self.changed.wait(&mut state);
            self.check()?;
        }
        Ok(())
    }

    pub(super) fn wait_while_committing(&self, state: &mut MutexGuard<State>, txn: TxnId) -> Result<()> {
        let committing =
            |state: &State| state.txns.get(&txn).is_some_and(|entry| matches!(entry.phase, Phase::Committing { .. }));
        while committing(state) {
            self.changed.wait(state);
            self.check()?;
        }
        Ok(())
    }
}

fn decode(sub: SubTxn, writes: &[ChunkWrite]) -> Result<Staging> {
    let mut staging = Staging { sub, writes: Vec::new(), removals: Vec::new(), locks: Vec::new(), bytes: 0 };
    for (index, write) in writes.iter().enumerate() {
        match write.kind {
            WriteKind::Insert => {
                let rows = Arc::new(DeltaRows::decode(&write.body, &write.layout)?);
                staging.bytes += rows.bytes;
                let (chunk, layout) = (write.chunk, write.layout.clone());
                let staged = StagedWrite { sub, chunk, layout, rows };
                staging.writes.push((index, staged));
            }
            WriteKind::Delete => {
                let removal = Arc::new(Removal::decode(&write.body)?);
                staging.bytes += removal.bytes;
                staging.removals.push((write.chunk, removal));
            }
            WriteKind::Lock | WriteKind::Share => {
                let rows = Arc::new(Removal::decode(&write.body)?);
                staging.bytes += rows.bytes;
                let shared = write.kind == WriteKind::Share;
                staging.locks.push(RowLock { sub, chunk: write.chunk, rows, shared });
            }
        }
    }
    // They are not in the log, the others are.
    match staging.locks.is_empty() || (staging.writes.is_empty() && staging.removals.is_empty()) {
        true => Ok(staging),
        false => Err(StorageError::BadWrite("locks of rows come by themselves".to_owned())),
    }
}
