//! Locks between the sessions of a leadership: on tables, advisory ones, and the end of a transaction that holds rows somebody
//! else wants to change. Nodes find out who holds a row, and say so at once; the waiting is done here, where all who wait
//! are known, and a deadlock is found as it comes about.
//!
//! The table is in the leader's memory, and sessions reach it through their gateway's `Locks`. `core` decides who may go on, and
//! `key_ranges` has the locks of exclusion constraints. Locks end with their lease.

mod core;
mod key_ranges;

pub(crate) use key_ranges::KeyRangeLocks;

use self::core::{Core, Need, Ticket};
use cluster::locks::{Mode, Object, Owner, Term, Wanted};
use cluster::runtime::timeout;
use parking_lot::Mutex;
use proto::{Error, Result, SqlState, TableId};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;

/// Locks that may be held at a time.
const LOCKS_MAX: usize = 1_000_000;
/// Each waiter ahead adds this to the patience for a turn. So nobody looks at a long queue more often than at a short one, and a
/// slow commit does not break it up.
const PATIENCE_PER_WAITER: Duration = Duration::from_millis(10);
/// A wait for a turn is listed if so many are ahead.
const LONG_QUEUE: usize = 8;
/// Even the first in a long queue has this much patience. If it went ahead, the holder of the turn could lose and take longer still.
const LONG_QUEUE_PATIENCE: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(crate) struct LockTable {
    state: Mutex<State>,
    key_ranges: key_ranges::LockedRanges,
}

#[derive(Default)]
struct State {
    core: Core,
    asleep: HashMap<Ticket, Arc<Notify>>,
}

impl State {
    fn wake(&mut self, tickets: Vec<Ticket>) {
        for ticket in tickets {
            if let Some(asleep) = self.asleep.get(&ticket) {
                asleep.notify_one();
            }
        }
    }
}

/// A place in the queue, given up when it is dropped.
struct Place<'a> {
    locks: &'a LockTable,
    ticket: Ticket,
    /// The lock, which goes back when it was given to somebody who no longer waits.
    unclaimed: Option<Wanted>,
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        let mut state = self.locks.state.lock();
        state.asleep.remove(&self.ticket);
        let was_given = !state.core.is_waiting(self.ticket);
        let admitted = match self.unclaimed.take().filter(|_| was_given) {
            Some(Wanted { owner, object, mode, term }) => state.core.release(owner, &object, mode, term),
            None => Some(state.core.leave(self.ticket)),
        };
        state.wake(admitted.unwrap_or_default());
    }
}

impl LockTable {
    pub(crate) fn begin(&self, txn: u64, owner: Owner) {
        self.state.lock().core.begin(txn, owner);
    }

    /// The transaction has ended, and with it the locks taken for it.
    pub(crate) fn end(&self, txn: u64, owner: Owner) {
        let mut state = self.state.lock();
        let mut awake = state.core.end(txn);
        awake.extend(state.core.release_all(owner, Term::Transaction(txn)));
        state.wake(awake);
    }

    /// The transaction went back to a savepoint: who waits for its rows looks again.
    pub(crate) fn give_up_rows(&self, txn: u64) {
        let mut state = self.state.lock();
        let awake = state.core.give_up_rows(txn);
        state.wake(awake);
    }

    fn is_open(&self, txn: u64) -> bool {
        self.state.lock().core.is_open(txn)
    }

    fn now(&self) -> u64 {
        self.state.lock().core.now()
    }

    /// Waits until the transaction has ended, or given up rows since the given time; at most for so long.
    ///
    /// # Errors
    /// 40P01 when it waits for the owner, 55P03 when the time is over.
    async fn wait_for_end(&self, owner: Owner, txn: u64, since: u64, limit: Option<Duration>) -> Result<()> {
        let wanted =
            Wanted { owner, object: Object::Transaction(txn), mode: Mode::Share, term: Term::Transaction(txn) };
        let (place, woken) = {
            let mut state = self.state.lock();
            if !state.core.blocks(txn, since) {
                return Ok(());
            }
            if limit == Some(Duration::ZERO) {
                return Err(timed_out());
            }
            self.queue(&mut state, wanted, Need::Exclusion)?
        };
        let ended = in_time(limit, woken.notified()).await;
        drop(place);
        ended
    }

    /// As `wait_for_end`, after taking the `turn` at the rows. Returns the clock afterwards, or `None` if the transaction was not open.
    pub(crate) async fn wait_for_rows(
        &self,
        owner: Owner,
        txn: u64,
        since: u64,
        turn: Option<Wanted>,
        limit: Option<Duration>,
    ) -> Result<Option<u64>> {
        if !self.is_open(txn) {
            return Ok(None);
        }
        if let Some(turn) = turn {
            self.acquire_for(Need::Fairness, turn, limit, || false).await?;
        }
        self.wait_for_end(owner, txn, since, limit).await?;
        Ok(Some(self.now()))
    }

    /// Takes the lock, waiting for it if it must.
    ///
    /// # Errors
    /// 40P01 when its holder waits for the owner, 55P03 when the time is over, 53200 when there are too many.
    pub async fn acquire(&self, wanted: Wanted, limit: Option<Duration>) -> Result<()> {
        self.acquire_for(Need::Exclusion, wanted, limit, || false).await
    }

    /// See [`cluster::leader::Request::TakeTurn`].
    pub(crate) async fn take_turn(&self, turn: Wanted, patience: Duration, limit: Option<Duration>) -> Result<()> {
        let waiters_count = || self.state.lock().core.waiters_count(&turn.object);
        let holders = || self.state.lock().core.conflicting_transactions(&turn);
        let (ahead, limit) = (waiters_count(), limit.unwrap_or(Duration::MAX));
        let need = if ahead < LONG_QUEUE { Need::Guess } else { Need::Fairness };
        let patience = (patience + PATIENCE_PER_WAITER * ahead as u32).min(limit);
        let (mut known, mut standstill) = (holders(), Duration::ZERO);
        let goes_on = || {
            let has_moved = std::mem::replace(&mut known, holders()) != known;
            standstill = if has_moved { Duration::ZERO } else { standstill + patience };
            has_moved || waiters_count() >= LONG_QUEUE && standstill < LONG_QUEUE_PATIENCE.min(limit)
        };
        self.acquire_for(need, turn.clone(), Some(patience), goes_on).await
    }

    /// See [`cluster::leader::Request::LongestQueue`].
    pub(crate) fn longest_queue(&self, table: TableId, owner: Owner) -> Option<u64> {
        self.state.lock().core.longest_queue(table, owner)
    }

    /// The `limit` begins anew for as long as it `goes_on`.
    async fn acquire_for(
        &self,
        need: Need,
        wanted: Wanted,
        limit: Option<Duration>,
        mut goes_on: impl FnMut() -> bool,
    ) -> Result<()> {
        let (mut place, woken) = {
            let mut state = self.state.lock();
            check_room(&state.core)?;
            if matches!(wanted.term, Term::Transaction(txn) if !state.core.is_open(txn)) {
                return Err(has_ended());
            }
            if state.core.take(&wanted) {
                return Ok(());
            }
            let (mut place, woken) = self.queue(&mut state, wanted.clone(), need)?;
            place.unclaimed = Some(wanted);
            (place, woken)
        };
        while let Err(error) = in_time(limit, woken.notified()).await {
            if !goes_on() {
                return Err(error);
            }
        }
        // Nothing would release a lock that came after the end of its transaction.
        if place
            .unclaimed
            .as_ref()
            .is_some_and(|wanted| matches!(wanted.term, Term::Transaction(txn) if !self.is_open(txn)))
        {
            return Err(has_ended());
        }
        place.unclaimed = None;
        Ok(())
    }

    /// As [`LockTable::acquire`], but it does not keep others queued behind a long transaction. After `patience` it leaves the queue
    /// until the present holders have ended. Each further attempt has twice the patience, so it cannot starve.
    ///
    /// # Errors
    /// As [`LockTable::acquire`].
    pub async fn acquire_with_backoff(
        &self,
        wanted: Wanted,
        mut patience: Duration,
        limit: Option<Duration>,
    ) -> Result<()> {
        let attempts = async {
            loop {
                match self.acquire(wanted.clone(), Some(patience)).await {
                    Err(error) if error.code == SqlState::LOCK_NOT_AVAILABLE => patience = patience.saturating_mul(2),
                    outcome => return outcome,
                }
                let holders = self.state.lock().core.conflicting_transactions(&wanted);
                for txn in holders {
                    while self.is_open(txn) {
                        self.wait_for_end(wanted.owner, txn, self.now(), None).await?;
                    }
                }
            }
        };
        let Some(limit) = limit else { return attempts.await };
        timeout(limit, attempts).await.map_err(|_| timed_out())?
    }

    /// Whether the lock was free, and is now taken.
    ///
    /// # Errors
    /// 53200 when there are too many.
    pub fn try_acquire(&self, wanted: &Wanted) -> Result<bool> {
        let mut state = self.state.lock();
        check_room(&state.core)?;
        Ok(state.core.take(wanted))
    }

    /// Gives back one that was taken; `false`: there was none.
    pub fn release(&self, owner: Owner, object: &Object, mode: Mode, term: Term) -> bool {
        let mut state = self.state.lock();
        let admitted = state.core.release(owner, object, mode, term);
        let held = admitted.is_some();
        state.wake(admitted.unwrap_or_default());
        held
    }

    /// Gives back what a session has taken for itself. If the session has left a commit running, that transaction keeps
    /// the locks until it is visible.
    pub fn release_session(&self, owner: Owner, committing: Option<u64>) {
        let mut state = self.state.lock();
        if let Some(txn) = committing.filter(|txn| state.core.is_open(*txn)) {
            return state.core.change_term(owner, Term::Session, Term::Transaction(txn));
        }
        let admitted = state.core.release_all(owner, Term::Session);
        state.wake(admitted);
    }

    /// Who runs the open transaction with this number.
    pub(crate) fn owner_of(&self, txn: u64) -> Option<Owner> {
        self.state.lock().core.owner_of(txn)
    }

    pub(crate) fn awaited(&self) -> Vec<Wanted> {
        self.state.lock().core.awaited()
    }

    /// The sessions that hold what this one waits for, or are ahead of it in the queue. 0 stands for a transaction without
    /// a session, as in PostgreSQL.
    pub fn blocking_pids(&self, pid: i32) -> Vec<i32> {
        let Ok(owner) = u64::try_from(pid).map(Owner) else { return Vec::new() };
        let blockers = self.state.lock().core.blockers_of(owner);
        blockers.into_iter().map(|owner| owner.pid().unwrap_or(0)).collect()
    }

    /// For `pg_locks`: what is held (`true`), and what is waited for.
    pub fn everything(&self) -> Vec<(Wanted, bool)> {
        self.state.lock().core.everything()
    }

    fn queue<'a>(&'a self, state: &mut State, wanted: Wanted, need: Need) -> Result<(Place<'a>, Arc<Notify>)> {
        let ticket = state.core.wait(&wanted, need).map_err(|cycle| deadlock(&wanted, &cycle))?;
        let woken = Arc::new(Notify::new());
        state.asleep.insert(ticket, Arc::clone(&woken));
        let admitted = state.core.reorder(ticket);
        state.wake(admitted);
        Ok((Place { locks: self, ticket, unclaimed: None }, woken))
    }
}

fn check_room(core: &Core) -> Result<()> {
    match core.held_count() < LOCKS_MAX {
        true => Ok(()),
        false => {
            let hint = format!("There are {LOCKS_MAX} locks already.");
            Err(Error::new(SqlState::OUT_OF_MEMORY, "out of shared memory").hint(hint))
        }
    }
}

async fn in_time(limit: Option<Duration>, woken: impl Future<Output = ()>) -> Result<()> {
    let Some(limit) = limit else {
        woken.await;
        return Ok(());
    };
    timeout(limit, woken).await.map_err(|_| timed_out())
}

/// For a request that was overtaken by the end of its transaction.
pub(crate) fn has_ended() -> Error {
    Error::new(SqlState::QUERY_CANCELED, "the transaction has ended")
}

fn timed_out() -> Error {
    Error::new(SqlState::LOCK_NOT_AVAILABLE, "canceling statement due to lock timeout")
}

fn deadlock(wanted: &Wanted, cycle: &[Owner]) -> Error {
    let process =
        |owner: &Owner| owner.pid().map_or_else(|| "a background process".to_owned(), |pid| format!("process {pid}"));
    let others = cycle.iter().skip(1).chain(cycle.first());
    let lines =
        cycle.iter().zip(others).map(|(owner, other)| format!("{} waits for {}.", process(owner), process(other)));
    let detail = lines.collect::<Vec<_>>().join("\n");
    let what = format!("{} on {}", wanted.mode.name(), wanted.object);
    Error::new(SqlState::DEADLOCK_DETECTED, "deadlock detected")
        .detail(detail)
        .context(format!("while waiting for {what}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster::locks::AdvisoryKey;

    fn advisory(owner: u64, key: i64) -> Wanted {
        let object = Object::Advisory { database: "d".to_owned(), key: AdvisoryKey::Whole(key) };
        Wanted { owner: Owner(owner), object, mode: Mode::Exclusive, term: Term::Session }
    }

    #[tokio::test]
    async fn a_lock_goes_from_one_to_the_next_and_a_place_given_up_is_nobodys() {
        let locks = Arc::new(LockTable::default());
        locks.acquire(advisory(1, 7), None).await.unwrap();
        let limit = Some(Duration::from_millis(50));
        let error = locks.acquire(advisory(2, 7), limit).await.unwrap_err();
        assert_eq!(error.code, SqlState::LOCK_NOT_AVAILABLE);
        let next = tokio::spawn({
            let locks = Arc::clone(&locks);
            async move { locks.acquire(advisory(3, 7), None).await }
        });
        tokio::task::yield_now().await;
        assert!(!next.is_finished());
        locks.release_session(Owner(1), None);
        next.await.unwrap().unwrap();
        assert!(!locks.try_acquire(&advisory(2, 7)).unwrap() && locks.try_acquire(&advisory(3, 7)).unwrap());
    }

    #[tokio::test]
    async fn a_lock_that_came_when_nobody_waited_any_more_is_free() {
        let locks = LockTable::default();
        locks.acquire(advisory(1, 7), None).await.unwrap();
        let mut waiting = Box::pin(locks.acquire(advisory(2, 7), None));
        assert!(futures::poll!(&mut waiting).is_pending());
        locks.release_session(Owner(1), None);
        assert!(!locks.try_acquire(&advisory(3, 7)).unwrap());
        drop(waiting);
        assert!(locks.try_acquire(&advisory(3, 7)).unwrap());
    }

    #[tokio::test]
    async fn locks_outlive_the_end_of_an_earlier_transaction_of_the_session() {
        let locks = LockTable::default();
        let of = |owner, txn| Wanted { term: Term::Transaction(txn), ..advisory(owner, 7) };
        locks.begin(10, Owner(1));
        locks.begin(11, Owner(1));
        assert!(locks.try_acquire(&of(1, 11)).unwrap());
        locks.end(10, Owner(1));
        assert!(!locks.try_acquire(&of(2, 12)).unwrap());
        locks.end(11, Owner(1));
        assert!(locks.try_acquire(&of(2, 12)).unwrap());
    }

    #[test]
    fn a_session_that_ends_during_its_commit_keeps_its_locks_until_the_commit_has_ended() {
        let locks = LockTable::default();
        assert!(locks.try_acquire(&advisory(1, 7)).unwrap());
        locks.begin(10, Owner(1));
        locks.release_session(Owner(1), Some(10));
        assert!(!locks.try_acquire(&advisory(2, 7)).unwrap());
        locks.end(10, Owner(1));
        assert!(locks.try_acquire(&advisory(2, 7)).unwrap());
    }

    #[tokio::test]
    async fn who_waits_for_a_transaction_goes_on_when_it_ends_or_gives_up_rows() {
        let locks = Arc::new(LockTable::default());
        locks.begin(10, Owner(1));
        locks.begin(20, Owner(2));
        for ends in [false, true] {
            let since = locks.now();
            let waiting = tokio::spawn({
                let locks = Arc::clone(&locks);
                async move { locks.wait_for_end(Owner(2), 10, since, None).await }
            });
            tokio::task::yield_now().await;
            assert!(!waiting.is_finished());
            let error = locks.wait_for_end(Owner(1), 20, since, None).await.unwrap_err();
            assert_eq!(error.code, SqlState::DEADLOCK_DETECTED);
            assert_eq!(error.detail.unwrap(), "process 1 waits for process 2.\nprocess 2 waits for process 1.");
            if ends {
                locks.end(10, Owner(1))
            } else {
                locks.give_up_rows(10)
            }
            waiting.await.unwrap().unwrap();
        }
    }
}
