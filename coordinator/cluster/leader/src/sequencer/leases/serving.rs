//! The leader's answer to each request of a gateway, apart from commits.

use crate::sequencer::holdings::Holdings;
use crate::sequencer::state::Moment;
use cluster::leader::{Answer, Request, SharedSnapshot};
use cluster::locks::Wanted;
use proto::{Error, Result, SqlState};

impl Holdings {
    /// Large futures are boxed, because every request pays for the largest.
    pub(crate) async fn answer(&self, request: Request) -> Result<Answer> {
        let (sequencer, locks, done) = (&self.sequencer, &self.sequencer.locks, |()| Answer::Done);
        match request {
            Request::Lock { wanted, patience, limit } => {
                self.note_holder(&wanted);
                match patience {
                    None => locks.acquire(wanted, limit).await.map(done),
                    Some(patience) => Box::pin(locks.acquire_with_backoff(wanted, patience, limit)).await.map(done),
                }
            }
            Request::TryLock(wanted) => {
                self.note_holder(&wanted);
                locks.try_acquire(&wanted).map(Answer::Flag)
            }
            Request::TryLocks(all) => {
                for (taken_count, wanted) in all.iter().enumerate() {
                    self.note_holder(wanted);
                    if !locks.try_acquire(wanted)? {
                        return Ok(Answer::Count(taken_count));
                    }
                }
                Ok(Answer::Count(all.len()))
            }
            Request::Unlock(Wanted { owner, object, mode, term }) => {
                Ok(Answer::Flag(locks.release(owner, &object, mode, term)))
            }
            Request::LockKeys { txn, sub, constraint, ranges, limit } => {
                self.key_ranges(txn)?.acquire(sub, constraint, ranges, limit).await.map(done)
            }
            Request::WaitForRows { owner, blocker, since, turn, limit } => {
                locks.wait_for_rows(owner, blocker, since, turn, limit).await.map(Answer::Waited)
            }
            Request::TakeTurn { turn, patience, limit } => {
                Box::pin(locks.take_turn(turn, patience, limit)).await.map(done)
            }
            Request::LongestQueue { table, owner } => Ok(Answer::Queue(locks.longest_queue(table, owner))),
            Request::RolledBack { txn, sub } => {
                if let Ok(Some(key_ranges)) = self.with(txn, |held| held.key_ranges.clone()) {
                    key_ranges.release_since(sub);
                }
                locks.give_up_rows(txn);
                Ok(Answer::Done)
            }
            Request::ListLocks => Ok(Answer::Locks(locks.everything())),
            Request::BlockingPids(pid) => Ok(Answer::Pids(locks.blocking_pids(pid))),
            Request::ListTransactions => Ok(Answer::Transactions(sequencer.transactions())),
            Request::NewChunks { txn, sites } => {
                let chunks = self.open_chunks(txn, *sites)?;
                Box::pin(sequencer.secure_ids()).await.map(|()| Answer::Chunks(chunks))
            }
            Request::Enter { txn, chunks } => {
                let passage = sequencer.replication.barriers.pass(chunks).await;
                self.with(txn, |held| held.passage = Some(passage)).map(done)
            }
            Request::Commit(_) | Request::LockAndCommit(..) | Request::CommitById(_) => {
                unreachable!("the lease takes commits itself")
            }
            Request::Outcome { txn, after } => sequencer.outcome(txn, after).await.map(Answer::Verdict),
            Request::AwaitVisible(seq) => {
                sequencer.wait_visible(seq).await;
                sequencer.check().map(done)
            }
            Request::CheckReads(reads) => sequencer.changes.lock().check(&reads).map(done),
            Request::NewId(kind) => Box::pin(sequencer.new_id(kind)).await.map(Answer::Id),
            Request::NextNumbers { sequence, count } => {
                Box::pin(sequencer.next_numbers(&sequence, count)).await.map(Answer::Numbers)
            }
            Request::LockAndNextNumbers { wanted, limit, sequence, count } => {
                Box::pin(sequencer.lock_and_next_numbers(wanted, limit, &sequence, count)).await.map(Answer::Numbers)
            }
            Request::SetNumber { sequence, position } => {
                Box::pin(sequencer.set_number(&sequence, position)).await.map(done)
            }
            Request::Positions(ids) => {
                Ok(Answer::Positions(ids.into_iter().map(|id| sequencer.sequence_cache.position(id)).collect()))
            }
            Request::Changed { table, after } => Ok(Answer::Changed(sequencer.changed(table, after))),
            Request::HasLateRows(archived) => {
                Ok(Answer::Flag(sequencer.change_maps.read().check_archived(&archived).is_err()))
            }
            Request::IsBeingWritten(chunk) => Ok(Answer::Flag(sequencer.is_being_written(chunk))),
            Request::SecureChanges(chunks) => Box::pin(sequencer.ask_last_commits(&chunks)).await.map(done),
            Request::Moment { time_us, known } => {
                let Moment { time_us, snapshot: held, catalog } =
                    sequencer.history.lock().moment(sequencer, time_us)?;
                let catalog = Some(catalog.build(&sequencer.catalog())?).filter(|catalog| catalog.seq() != known);
                let snapshot = SharedSnapshot {
                    seq: held.seq(),
                    database: None,
                    as_of_us: Some(time_us),
                    catalog,
                    exporter: None,
                };
                Ok(Answer::Snapshot { snapshot, pin: self.pin(held) })
            }
            Request::Export { txn, identifier, snapshot } => self.export(txn, identifier, snapshot).map(done),
            Request::Import(identifier) => {
                let (snapshot, held) = sequencer.exports.lock().get(&identifier).cloned().ok_or_else(|| {
                    Error::new(
                        SqlState::INVALID_PARAMETER_VALUE,
                        format!("invalid snapshot identifier: \"{identifier}\""),
                    )
                })?;
                Ok(Answer::Snapshot { snapshot, pin: self.pin(held) })
            }
            Request::Admin(request) => {
                let answer = Box::pin(sequencer.admin(self.lease, self.ended.clone(), *request)).await?;
                Ok(Answer::Admin(Box::new(answer)))
            }
        }
    }
}
