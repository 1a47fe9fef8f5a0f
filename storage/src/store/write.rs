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

use super::conflicts::{Busy, Staging};
use super::keys::key_search::{Probe, probes};
use super::replica::names_identities;
use super::state::{Chunk, Phase, RowLock, StagedRemoval, StagedWrite, State, Txn};
use super::{Core, Store, committed_otherwise, refused};
use crate::delta::{DeltaRows, Intakes};
use crate::error::{Result, StorageError};
use crate::redo::{Kind, Record, Removal, encode, stage_parts};
use parking_lot::MutexGuard;
use proto::{ChunkWrite, ClusterId, CommitSeq, ReplicaId, SubTxn, TxnId, TxnOutcome, WriteKind, failpoint, in_place};
use segment::address::Part;
use std::sync::Arc;
use wal::Lsn;

/// How often rows are looked up by their identities, if they move meanwhile.
const LOOKUPS_MAX: usize = 8;
/// Writes that take no longer than a few changes of threads.
const QUICK_BYTES: usize = 64 << 10;
/// A few rows.
const BRIEF_BYTES: usize = 8 << 10;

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
            chunk.is_some_and(|chunk| chunk.moves()) || searches && state.all_segments(write.chunk).next().is_some()
        };
        bytes > QUICK_BYTES || !self.core.has_room(&state, None, bytes) || writes.iter().any(waits)
    }

    /// Whether these are a few rows that are likely to need nothing but memory, and perhaps the cached pages of their keys.
    pub fn are_brief(&self, writes: &[ChunkWrite]) -> bool {
        let bytes = writes.iter().map(|write| write.body.len()).sum::<usize>();
        let state = self.core.state.lock();
        let waits = |write: &ChunkWrite| {
            let is_slow =
                |chunk: &Chunk| chunk.moves() || !write.layout.keys.is_empty() && chunk.tiered().next().is_some();
            state.chunks.get(&write.chunk).is_some_and(is_slow) || names_identities(write)
        };
        bytes <= BRIEF_BYTES && self.core.has_room(&state, None, bytes) && !writes.iter().any(waits)
    }

    /// Adds changes to a transaction, which starts with its first `stage`, under the number of a sub-transaction
    /// (`discard`). Not durable on return; visible to scans of the same transaction only. Waits for memory
    /// (see `stage_wait_max`), and up to `holder_wait_max` for other transactions that remove the same rows or add the same
    /// keys: refused with `LockTimeout` for one of them, it can be repeated.
    ///
    /// # Errors
    /// `BadWrite`, `ChunkDropped`, `Duplicate`, `Conflict`, `LockTimeout`, `DeltaFull`, a full disk, or a transaction
    /// that has ended or voted. The transaction, which now lacks changes, can only be aborted, or the sub-transaction
    /// discarded.
    pub fn stage(&self, txn: TxnId, sub: SubTxn, writes: Vec<ChunkWrite>) -> Result<(), StorageError> {
        self.stage_for(txn, sub, None, writes)
    }

    /// As `stage`. `seq` is the sequence of the transaction's commit, if it has one already.
    ///
    /// # Errors
    /// Also `Overtaken`, which leaves the transaction as it was.
    pub(crate) fn stage_for(
        &self,
        txn: TxnId,
        sub: SubTxn,
        seq: Option<CommitSeq>,
        writes: Vec<ChunkWrite>,
    ) -> Result<()> {
        self.core.check()?;
        failpoint::pass("d1");
        self.core.see_epoch(txn)?;
        if writes.iter().map(|write| write.body.len()).sum::<usize>() > QUICK_BYTES {
            self.core.delay_write();
        }
        // Who was refused for a time comes again.
        let for_good = |error: &StorageError| {
            !matches!(error, StorageError::LockTimeout { holder: Some(_), .. } | StorageError::Overtaken)
        };
        let lacks = |error: &_| {
            if for_good(error) {
                self.core.note_lack(txn, sub)
            }
        };
        match writes.iter().any(names_identities) {
            true => self.add_identified(txn, sub, seq, &writes),
            false if writes.iter().any(|write| write.kind == WriteKind::Upsert) => {
                self.add_upserts(txn, sub, seq, writes)
            }
            false => self.add(txn, sub, seq, writes, Vec::new()),
        }
        .inspect_err(lacks)
    }

    fn add_identified(&self, txn: TxnId, sub: SubTxn, seq: Option<CommitSeq>, writes: &[ChunkWrite]) -> Result<()> {
        let relocations = || self.core.state.lock().relocations.count;
        let mut lookups = 1;
        loop {
            let before = relocations();
            let addressed = writes.iter().map(|write| self.core.addressed(txn, write.clone()));
            let identified = writes.iter().filter(|write| names_identities(write)).map(|write| write.chunk).collect();
            match addressed.collect::<Result<Vec<_>>>().and_then(|writes| self.add(txn, sub, seq, writes, identified)) {
                Err(StorageError::Conflict(_) | StorageError::OldAddress(_))
                    if lookups < LOOKUPS_MAX && relocations() != before =>
                {
                    proto::mark!("retry: rows moved while they were looked up");
                    lookups += 1
                }
                added => return added,
            }
        }
    }

    fn add(
        &self,
        txn: TxnId,
        sub: SubTxn,
        seq: Option<CommitSeq>,
        writes: Vec<ChunkWrite>,
        identified: Vec<ReplicaId>,
    ) -> Result<()> {
        let staging = Staging { identified, ..decode(sub, seq, &writes, &self.core.intakes)? };
        let probes = probes(&staging)?;
        self.add_decoded(txn, writes, staging, probes)
    }

    pub(super) fn add_decoded(
        &self,
        txn: TxnId,
        writes: Vec<ChunkWrite>,
        staging: Staging,
        probes: Vec<Probe>,
    ) -> Result<()> {
        let (core, sub) = (&self.core, staging.sub);
        let (bytes, has_locks) = (staging.bytes, !staging.locks.is_empty());
        core.reserve(txn, bytes)?;
        let written = staging.writes.iter().map(|(index, write)| (*index, write.chunk, Arc::clone(&write.rows)));
        let written = written.collect::<Vec<_>>();
        let (first, is_unlogged) = core.admit(txn, staging, probes).inspect_err(|_| {
            core.state.lock().bytes -= bytes;
            core.changed.notify_all();
        })?;
        // Locks end with the process. That the transaction was here must be known, or its commit would lack something.
        let writes = if has_locks || is_unlogged { Vec::new() } else { writes };
        let record = Record { txn, first, kind: Kind::Stage(sub, writes) };
        let head = encode(&record);
        let Kind::Stage(_, writes) = &record.kind else { unreachable!("it was made a stage record above") };
        let appended = core.append_rows(txn, &stage_parts(&head, writes));
        let mut state = core.state.lock();
        let State { txns, bytes, unlogged_count, .. } = &mut *state;
        let entry = txns.get_mut(&txn).ok_or(StorageError::TxnLost(txn))?;
        entry.staging -= 1;
        let lsn = appended?;
        *bytes -= entry.bytes;
        for (index, chunk, rows) in written {
            *unlogged_count += u64::from(is_unlogged);
            let part = if is_unlogged { Part::unlogged(*unlogged_count) } else { Part::batch(lsn, index) };
            entry.change(chunk, |staged| staged.set_logged(&rows, part));
        }
        *bytes += entry.bytes;
        core.check_shares(&mut state, txn);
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
            let head = state.txns.get(&txn).map(|entry| (entry.record(txn, Kind::Abort), entry.phase));
            if state.txns.get(&txn).is_some_and(|entry| entry.phase == Phase::Preparing) {
                return Err(refused(txn, "is being prepared"));
            }
            let _guard = core.stop_on_panic();
            state.forget(txn);
            head
        };
        core.changed.notify_all();
        let appended = match head {
            None => return Ok(()),
            // Recovery discards it anyway. Clients that keep repeating a refused write must not use up the headroom.
            Some((head, Phase::Staged)) => core.append_rows(txn, &[&head]),
            Some((head, _)) => core.append_log(&[&head]),
        };
        match appended {
            Err(error) if !error.is_disk_full() => Err(error),
            _ => Ok(()),
        }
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

    /// Waits until the changes stand in nobody's way, and registers them: before their record is appended, so that the
    /// log is not cut in between, and nobody else removes the same rows or adds the same keys.
    fn admit(&self, txn: TxnId, mut staging: Staging, mut probes: Vec<Probe>) -> Result<(Lsn, bool)> {
        let mut is_relocated = false;
        loop {
            probes.iter_mut().try_for_each(|probe| self.search(txn, &staging.writes[probe.write].1, probe))?;
            let mut state = self.state.lock();
            state.txns.update_index();
            let mut outdated = false;
            self.wait_while_busy(&mut state, txn, self.clock.elapsed(), |state| {
                self.may_stage(state, txn, &staging)?;
                if let Some(chunk) = state.tiers.adopting.filter(|id| staging.chunks().any(|other| other == *id)) {
                    return Ok(Some(Busy { chunk, holder: None }));
                }
                for (chunk, removal) in &mut staging.removals {
                    is_relocated |= state.relocations.translate(*chunk, removal);
                }
                for lock in &mut staging.locks {
                    state.relocations.translate(lock.chunk, &mut lock.rows);
                }
                let removals = staging.removals.iter().map(|(chunk, removal)| (*chunk, removal, false));
                let claims = removals.chain(staging.locks.iter().map(|lock| (lock.chunk, &lock.rows, lock.shared)));
                let busy = claims.map(|(chunk, rows, shared)| self.removal_busy(state, txn, chunk, rows, shared));
                if let Some(busy) = busy.filter_map(|busy| busy.transpose()).next() {
                    return busy.map(Some);
                }
                staging.check_removed_once(state, txn)?;
                outdated =
                    probes.iter().any(|probe| probe.unsearched(state, &staging.writes[probe.write].1).next().is_some());
                if outdated { Ok(None) } else { self.keys_busy(state, txn, &mut staging, &probes) }
            })?;
            if staging.is_overtaken(&state) {
                proto::mark!("retry: a later commit overtook one that came with its rows");
                return Err(StorageError::Overtaken);
            }
            if !outdated {
                return Ok(self.register(&mut state, txn, staging, is_relocated));
            }
            proto::mark!("retry: a segment appeared during the search for keys");
        }
    }

    fn may_stage(&self, state: &State, txn: TxnId, staging: &Staging) -> Result<()> {
        for id in staging.chunks() {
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
            Some(entry) if !entry.may_spill() => Err(refused(txn, "has voted already")),
            // It may lack removals: rows that should take their places would meet the old ones.
            Some(Txn { broken: Some(broken), .. }) => Err(refused(txn, broken.reason)),
            Some(entry) if staging.sub < entry.sub_min => Err(refused(txn, "was taken back to a savepoint since")),
            _ => Ok(()),
        }
    }

    /// Returns the transaction's first position in the log, and whether it is unlogged. `is_relocated`: the removals came with
    /// addresses that recovery would not find.
    fn register(&self, state: &mut State, txn: TxnId, staging: Staging, is_relocated: bool) -> (Lsn, bool) {
        let predecessor = staging.predecessor(state);
        let entry = state.txns.entry(txn).or_insert_with(|| Txn::new(self.log.end()));
        entry.predecessor = entry.predecessor.max(predecessor);
        entry.staging += 1;
        if is_relocated {
            entry.unlog();
        }
        state.bytes -= staging.bytes + entry.bytes;
        let sub = staging.sub;
        for (id, removal) in staging.removals {
            entry.change(id, |staged| staged.add_removal(StagedRemoval { sub, removal }));
            if let Some(chunk) = state.chunks.get_mut(&id).filter(|_| entry.is_unlogged()) {
                // A long statement still has addresses to send.
                chunk.pinned_until = self.clock.elapsed() + self.options.address_pin;
            }
        }
        staging.locks.into_iter().for_each(|lock| entry.add_lock(lock));
        for (_, write) in staging.writes {
            entry.change(write.chunk, |staged| staged.add_write(write));
        }
        state.bytes += entry.bytes;
        (entry.first_lsn, entry.is_unlogged())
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
        // A `stage` whose append has failed releases the lock before it marks the transaction as broken.
        if entry.staged.values().any(|staged| staged.arriving().next().is_some()) {
            return Err(refused(txn, "has rows that are not in the log"));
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
            in_place::blocking(|| self.changed.wait(state));
            self.check()?;
        }
        Ok(())
    }
}

pub(super) fn decode(sub: SubTxn, seq: Option<CommitSeq>, writes: &[ChunkWrite], intakes: &Intakes) -> Result<Staging> {
    let (removals, identified, locks) = Default::default();
    let mut staging =
        Staging { sub, seq, writes: Vec::new(), removals, identified, locks, keeps_keys: false, bytes: 0 };
    for (index, write) in writes.iter().enumerate() {
        match write.kind {
            WriteKind::Insert => {
                let rows = Arc::new(DeltaRows::decode(write, intakes)?);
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
            WriteKind::Change | WriteKind::Upsert => {
                return Err(StorageError::BadWrite("a change by key was not resolved".to_owned()));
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
