//! A gateway's access to the leader's lock table. It remembers what is held, so that the leader hears nothing of
//! transactions and sessions that hold nothing.
//!
//! When a lock is granted, the mirror shows what its previous holder has committed.

mod row_queues;

pub use row_queues::{RowName, RowTurn};

use cluster::errors::wrong_answer;
use cluster::leader::{Answer, Leader, Notice, Request, wait};
use cluster::locks::{Mode, Object, Owner, Term, Wanted};
use cluster::running::first_number;
use cluster::{Mirror, ReadSet};
use parking_lot::Mutex;
use proto::{CommitSeq, Result};
use row_queues::RowQueues;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Owners that are no session.
const NAMELESS: u64 = 1 << 32;

pub struct Locks {
    mirror: Arc<Mirror>,
    leader: Arc<dyn Leader>,
    next_nameless: AtomicU64,
    /// The latest known time of the lock table's clock. If it is outdated, a wait ends early and is repeated.
    clock: AtomicU64,
    /// Sessions that may hold locks of their own.
    sessions: Mutex<BTreeSet<Owner>>,
    row_queues: RowQueues,
}

impl Locks {
    pub(crate) fn new(mirror: Arc<Mirror>, leader: Arc<dyn Leader>) -> Locks {
        let next_nameless = AtomicU64::new(first_number(mirror.lease) + NAMELESS);
        Locks {
            mirror,
            leader,
            next_nameless,
            clock: AtomicU64::new(0),
            sessions: Mutex::default(),
            row_queues: RowQueues::default(),
        }
    }

    /// An owner for a transaction without a session.
    pub fn nameless(&self) -> Owner {
        Owner(self.next_nameless.fetch_add(1, Ordering::Relaxed))
    }

    /// Takes the lock, waiting for it if it must.
    ///
    /// # Errors
    /// 40P01 when its holder waits for the owner, 55P03 when the time is over, 53200 when there are too many.
    pub async fn acquire(&self, wanted: Wanted, limit: Option<Duration>) -> Result<()> {
        self.lock(wanted, None, limit).await
    }

    /// As [`Locks::acquire`], but at first others queue behind it for at most `patience`.
    ///
    /// # Errors
    /// As [`Locks::acquire`].
    pub async fn acquire_with_backoff(
        &self,
        wanted: Wanted,
        patience: Duration,
        limit: Option<Duration>,
    ) -> Result<()> {
        self.lock(wanted, Some(patience), limit).await
    }

    async fn lock(&self, wanted: Wanted, patience: Option<Duration>, limit: Option<Duration>) -> Result<()> {
        if self.holds(&wanted) {
            return self.mirror.check();
        }
        self.note_holder(&wanted);
        self.leader.call(Request::Lock { wanted: wanted.clone(), patience, limit }).await?;
        self.with_held_locks(&wanted, BTreeSet::insert);
        Ok(())
    }

    /// Whether it is a table lock or an advisory lock that its transaction is known to have.
    pub fn holds(&self, wanted: &Wanted) -> bool {
        self.with_held_locks(wanted, |held, lock| held.contains(&lock))
    }

    /// Takes all of them, in one round trip if they are free. While it waits for one it holds no later one, so two callers with the
    /// same order do not deadlock.
    ///
    /// # Errors
    /// As [`Locks::acquire`].
    pub(crate) async fn acquire_all(&self, mut wanted: &[Wanted], limit: Option<Duration>) -> Result<()> {
        while let [busy, rest @ ..] = &wanted[self.try_all(wanted).await?..] {
            self.acquire(busy.clone(), limit).await?;
            wanted = rest;
        }
        Ok(())
    }

    /// As `acquire_all`, for table locks, some of which their transaction may have. Returns whether it lacked any.
    ///
    /// # Errors
    /// As [`Locks::acquire`].
    pub async fn acquire_tables(&self, mut wanted: Vec<Wanted>, limit: Option<Duration>) -> Result<bool> {
        wanted.retain(|lock| !self.holds(lock));
        self.acquire_all(&wanted, limit).await?;
        for lock in &wanted {
            self.with_held_locks(lock, BTreeSet::insert);
        }
        self.mirror.check().map(|()| !wanted.is_empty())
    }

    /// Takes them up to the first that is not free, in one round trip. Returns how many it has taken.
    pub(crate) async fn try_all(&self, wanted: &[Wanted]) -> Result<usize> {
        wanted.iter().for_each(|lock| self.note_holder(lock));
        let request = match wanted {
            [] => return Ok(0),
            [lock] => Request::TryLock(lock.clone()),
            _ => Request::TryLocks(wanted.to_vec()),
        };
        match self.leader.call(request).await? {
            Answer::Flag(is_taken) => Ok(usize::from(is_taken)),
            Answer::Count(count) => Ok(count),
            _ => Err(wrong_answer()),
        }
    }

    /// Whether the lock was free, and is now taken.
    ///
    /// # Errors
    /// 53200 when there are too many.
    pub fn try_acquire(&self, wanted: &Wanted) -> Result<bool> {
        self.note_holder(wanted);
        Ok(matches!(wait(self.leader.call(Request::TryLock(wanted.clone())))?, Answer::Flag(true)))
    }

    /// As `Cluster::sync`, and the same request takes this table lock if it is free.
    ///
    /// # Errors
    /// The lease has ended; 53200 when there are too many locks.
    pub async fn sync_and_try(&self, wanted: Wanted) -> Result<()> {
        if self.holds(&wanted) {
            return self.leader.sync().await;
        }
        self.note_holder(&wanted);
        if matches!(self.leader.call(Request::TryLock(wanted.clone())).await?, Answer::Flag(true)) {
            self.with_held_locks(&wanted, BTreeSet::insert);
        }
        Ok(())
    }

    /// The lock counts as held from now on. The commit of its transaction must take it.
    pub(crate) fn assume(&self, wanted: &Wanted) {
        self.with_held_locks(wanted, BTreeSet::insert);
    }

    /// Gives back one that was taken; `false`: there was none.
    pub fn release(&self, owner: Owner, object: &Object, mode: Mode, term: Term) -> bool {
        let held = Wanted { owner, object: object.clone(), mode, term };
        self.with_held_locks(&held, |held, lock| held.remove(&lock));
        matches!(wait(self.leader.call(Request::Unlock(held))), Ok(Answer::Flag(true)))
    }

    /// Gives back what a session has taken for itself, without waiting for the leader. If the session has left a commit
    /// running, that transaction keeps the locks until it is visible.
    pub fn release_session(&self, owner: Owner) {
        if !self.sessions.lock().remove(&owner) {
            return;
        }
        let committing = self.mirror.running.lock().committing_for(owner);
        self.leader.notify(Notice::UnlockSession { owner, committing });
    }

    /// The sessions that this one waits for. 0 stands for a transaction without a session.
    pub fn blocking_pids(&self, pid: i32) -> Result<Vec<i32>> {
        let Answer::Pids(pids) = wait(self.leader.call(Request::BlockingPids(pid)))? else {
            return Err(wrong_answer());
        };
        Ok(pids)
    }

    /// For `pg_locks`: what is held (`true`), and what is waited for.
    pub fn everything(&self) -> Result<Vec<(Wanted, bool)>> {
        let Answer::Locks(locks) = wait(self.leader.call(Request::ListLocks))? else { return Err(wrong_answer()) };
        Ok(locks)
    }

    /// Must precede everything that the transaction holds on the leader or on a node.
    pub(crate) fn announce(&self, txn: u64) {
        let mut running = self.mirror.running.lock();
        if let Some(open) = running.open.get_mut(&txn).filter(|open| !open.is_announced) {
            open.is_announced = true;
            self.leader.notify(Notice::Begin { txn, owner: open.progress.owner });
        }
    }

    pub(crate) fn clock(&self) -> u64 {
        self.clock.load(Ordering::Relaxed)
    }

    /// See [`Request::WaitForRows`]. `false` if the leader does not know the blocker.
    pub(crate) async fn wait_for_rows(
        &self,
        owner: Owner,
        blocker: u64,
        since: u64,
        turn: Option<Wanted>,
        limit: Option<Duration>,
    ) -> Result<bool> {
        if let Some(turn @ Wanted { term: Term::Transaction(txn), .. }) = &turn
            && let Some(open) = self.mirror.running.lock().open.get_mut(txn)
        {
            open.turns.push(turn.clone());
        }
        let request = Request::WaitForRows { owner, blocker, since, turn, limit };
        let Answer::Waited(clock) = self.leader.call(request).await? else { return Err(wrong_answer()) };
        self.clock.fetch_max(clock.unwrap_or(0), Ordering::Relaxed);
        Ok(clock.is_some())
    }

    /// Before ROLLBACK TO: whoever waits in line behind the transaction then waits only for the rows that it keeps. A statement that
    /// merely runs again keeps its turn, unless it has to queue first.
    pub fn release_turns(&self, txn: u64) {
        let turns = self.mirror.running.lock().open.get_mut(&txn).map(|open| std::mem::take(&mut open.turns));
        turns.into_iter().flatten().for_each(|turn| self.leader.notify(Notice::Unlock(turn)));
    }

    /// On return the mirror shows this commit.
    pub(crate) async fn await_visible(&self, seq: CommitSeq) -> Result<()> {
        if self.mirror.sequence.snapshot() >= seq {
            return Ok(());
        }
        self.leader.call(Request::AwaitVisible(seq)).await.map(drop)
    }

    /// # Errors
    /// `40001` if something that was read has changed.
    pub(crate) async fn check_reads(&self, reads: ReadSet) -> Result<()> {
        self.leader.call(Request::CheckReads(reads)).await.map(drop)
    }

    fn note_holder(&self, wanted: &Wanted) {
        match wanted.term {
            Term::Transaction(txn) => self.announce(txn),
            Term::Session => drop(self.sessions.lock().insert(wanted.owner)),
        }
    }

    /// `false` unless it is a table lock or an advisory lock for an open transaction.
    fn with_held_locks(
        &self,
        wanted: &Wanted,
        work: impl FnOnce(&mut BTreeSet<(Object, Mode)>, (Object, Mode)) -> bool,
    ) -> bool {
        let (Object::Table(_) | Object::Advisory { .. }, Term::Transaction(txn)) = (&wanted.object, wanted.term) else {
            return false;
        };
        self.mirror
            .running
            .lock()
            .open
            .get_mut(&txn)
            .is_some_and(|open| work(&mut open.held_locks, (wanted.object.clone(), wanted.mode)))
    }
}
