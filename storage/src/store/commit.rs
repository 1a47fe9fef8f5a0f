//! The steps of a commit, votes and the commit itself: of one transaction, or of several that have nothing to do with each
//! other. One fsync serves them all.

use super::state::{Phase, State};
use super::{Core, Store, committed_otherwise, refused};
use crate::error::{Result, StorageError};
use crate::redo::Kind;
use proto::{CommitMode, CommitSeq, TxnId, TxnStep, failpoint};
use std::collections::BTreeSet;
use wal::Lsn;

/// A vote or a commit that is in the log, and not known to be durable.
struct Logged {
    txn: TxnId,
    step: TxnStep,
    /// Where the transaction was, and is again when this fails.
    before: Phase,
    lsn: Lsn,
}

impl Store {
    /// The yes vote. Durable on return: from then on the transaction can only be told how it ends. Idempotent.
    ///
    /// # Errors
    /// A no: the transaction is to be aborted.
    pub fn prepare(&self, txn: TxnId) -> Result<(), StorageError> {
        self.step_all(&[(txn, TxnStep::Prepare)]).pop().expect("there is one")
    }

    /// Makes the rows visible from `seq` on. Durable on return, or in a mode that is not synced within `sync_delay`. Idempotent
    /// for the same `seq`.
    ///
    /// # Errors
    /// A one-phase commit that failed before anything was logged is to be aborted; `OutcomeUnknown` when it is not known
    /// whether it is durable.
    pub fn commit(&self, txn: TxnId, seq: CommitSeq, mode: CommitMode) -> Result<(), StorageError> {
        self.step_all(&[(txn, TxnStep::Commit(seq, mode))]).pop().expect("there is one")
    }

    /// Whether its changes are in the log, so that its vote needs nothing but an fsync.
    pub fn is_logged(&self, txn: TxnId) -> bool {
        self.core.state.lock().txns.get(&txn).is_some_and(|entry| !entry.is_unlogged())
    }

    /// `prepare` or `commit` of each, and what came of it.
    pub fn step_all(&self, steps: &[(TxnId, TxnStep)]) -> Vec<Result<(), StorageError>> {
        let core = &self.core;
        let _guard = core.stop_on_panic();
        let mut named = BTreeSet::new();
        let logged = steps.iter().map(|(txn, step)| match (named.insert(*txn), step) {
            // It would wait for itself.
            (false, _) => Err(refused(*txn, "is to take two steps at once")),
            (true, TxnStep::Prepare) => core.log_vote(*txn),
            (true, TxnStep::Commit(seq, mode)) => core.log_commit(*txn, *seq, *mode),
        });
        let logged = logged.collect::<Vec<_>>();
        // The fsync of the last one is that of all before it.
        let synced = logged.iter().rev().map(|logged| match logged {
            Ok(Some(logged)) => core.sync_step(logged),
            _ => Ok(()),
        });
        let synced = synced.collect::<Vec<_>>().into_iter().rev();
        let votes = steps.iter().any(|(_, step)| *step == TxnStep::Prepare);
        if votes {
            failpoint::pass("d3");
        }
        let mut state = core.state.lock();
        // This one is dropped before the lock, so that no edit of the manifest rests on half a commit.
        let _locked_guard = core.stop_on_panic();
        let outcomes = logged.into_iter().zip(synced).map(|(logged, synced)| {
            let Some(Logged { txn, step, before, lsn }) = logged? else { return Ok(()) };
            let entry = state.txns.get_mut(&txn).expect("only this call ends the phase it began");
            match (&synced, step) {
                (Ok(()), TxnStep::Prepare) => entry.phase = Phase::Prepared,
                (Ok(()), TxnStep::Commit(seq, _)) => {
                    assert_unsealed(&state, txn, lsn);
                    state.apply(txn, seq, lsn, core.clock.elapsed());
                }
                (Err(_), _) => entry.phase = before,
            }
            synced
        });
        let outcomes = outcomes.collect();
        let due = core.any_due(&state);
        drop(state);
        core.changed.notify_all();
        if due {
            core.wake.try_send(()).ok();
        }
        if votes {
            failpoint::soon("d4");
        }
        if steps.iter().any(|(_, step)| *step != TxnStep::Prepare) {
            failpoint::pass("d8");
        }
        outcomes
    }
}

impl Core {
    /// `None`: it has voted already.
    fn log_vote(&self, txn: TxnId) -> Result<Option<Logged>> {
        self.check()?;
        self.see_epoch(txn)?;
        let (before, head) = {
            let mut state = self.state.lock();
            if state.txns.get(&txn).is_some_and(|entry| entry.phase == Phase::Prepared) {
                return Ok(None);
            }
            let entry = self.logged(&mut state, txn)?;
            let before = std::mem::replace(&mut entry.phase, Phase::Preparing);
            (before, entry.record(txn, Kind::Prepare))
        };
        let lsn = self.append_step(txn, before, &head, 0)?;
        failpoint::pass("d2");
        Ok(Some(Logged { txn, step: TxnStep::Prepare, before, lsn }))
    }

    /// `None`: it is committed already, and durable.
    fn log_commit(&self, txn: TxnId, seq: CommitSeq, mode: CommitMode) -> Result<Option<Logged>> {
        self.check()?;
        while failpoint::is_dying() {
            // Between its vote and its death a node hears nothing more.
            std::thread::yield_now();
        }
        failpoint::pass("d5");
        if !mode.follows_vote() {
            self.see_epoch(txn)?;
        }
        let mut state = self.state.lock();
        self.wait_while_committing(&mut state, txn)?;
        match state.ended.get(txn) {
            Some(Some(at)) if at == seq => {
                drop(state);
                if mode.is_synced() {
                    self.sync_committed()?;
                }
                return Ok(None);
            }
            Some(Some(at)) => return Err(committed_otherwise(txn, at)),
            Some(None) => return Err(refused(txn, "has ended without a commit")),
            None => {}
        }
        let entry = match mode {
            CommitMode::OnePhase | CommitMode::Asynchronous => self.logged(&mut state, txn)?,
            CommitMode::Prepared | CommitMode::Recorded => {
                let entry = state.txns.get_mut(&txn).filter(|entry| entry.phase == Phase::Prepared);
                entry.ok_or_else(|| refused(txn, "was not prepared here"))?
            }
        };
        let before = entry.phase;
        entry.phase = Phase::Committing { floor: self.log.end() };
        let head = entry.record(txn, Kind::Commit(seq));
        drop(state);
        let buffer_bytes = if mode == CommitMode::Recorded { self.options.log_buffer_bytes } else { 0 };
        let lsn = self.append_step(txn, before, &head, buffer_bytes)?;
        Ok(Some(Logged { txn, step: TxnStep::Commit(seq, mode), before, lsn }))
    }

    /// The transaction is where it was `before` when its step cannot be logged.
    fn append_step(&self, txn: TxnId, before: Phase, head: &[u8], buffer_bytes: usize) -> Result<Lsn> {
        self.with_reserve(|| self.try_append(&[head], buffer_bytes)).inspect_err(|_| {
            if let Some(entry) = self.state.lock().txns.get_mut(&txn) {
                entry.phase = before;
            }
            self.changed.notify_all();
        })
    }

    fn sync_step(&self, logged: &Logged) -> Result<()> {
        match logged.step {
            TxnStep::Prepare => self.sync_log(logged.lsn),
            TxnStep::Commit(_, mode) if !mode.is_synced() => {
                self.sync_later(logged.lsn);
                Ok(())
            }
            TxnStep::Commit(..) => {
                let unknown = |source| StorageError::OutcomeUnknown { txn: logged.txn, source: Box::new(source) };
                self.sync_log(logged.lsn).map_err(unknown)
            }
        }
    }
}

/// `State::apply` skips the chunks that are sealed beyond the commit, which is right only in recovery.
fn assert_unsealed(state: &State, txn: TxnId, commit_lsn: Lsn) {
    let mut chunks =
        state.txns.get(&txn).into_iter().flat_map(|entry| entry.chunks()).filter_map(|id| state.chunks.get(&id));
    assert!(chunks.all(|chunk| chunk.sealed_before <= commit_lsn), "no seal or import passes a commit in flight");
}
