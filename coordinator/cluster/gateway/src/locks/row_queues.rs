//! Queues at hot rows. Writers that want the same row would each read it, be refused by its node, wait, and begin again. In a
//! queue each reads it once, when its turn has come.
//!
//! A statement that is the only one on its server to name its rows goes ahead, and the leader hears nothing. Any other, and one that
//! has lost a race, takes its turn at the leader, where the writers of all servers wait in order.
//!
//! This is an optimization only, and the nodes' locks decide. The wait may be for rows that the statement would not see, so it goes
//! on without a turn when the queue stands still.

use super::Locks;
use cluster::errors::wrong_answer;
use cluster::leader::{Answer, Notice, Request};
use cluster::locks::{Mode, Object, Owner, Term, Wanted};
use cluster::runtime::timeout;
use parking_lot::Mutex;
use proto::{ChunkWrite, Result, SqlState, TableId};
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// For how long a short queue may stand still. It doubles with each of a statement's first lost races.
const PATIENCE: Duration = Duration::from_millis(100);
const DOUBLINGS_MAX: u32 = 4;
/// The patience is at most this part of `lock_timeout`, which begins only when a node has refused the statement.
const TIMEOUT_PART: u32 = 8;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum RowName {
    /// A hash of the values that some of the table's columns have.
    Key(TableId, u64),
    /// Chunk, part and row of one version. Nobody waits for it.
    Address((i64, i64, i64)),
}

impl RowName {
    /// Any rows of the table, for statements that name none and keep losing races.
    pub fn any_of(table: TableId) -> RowName {
        RowName::Key(table, u64::MAX)
    }

    /// Any rows of the write's chunk, for calls that its node keeps refusing.
    pub(crate) fn near(write: &ChunkWrite) -> RowName {
        RowName::Key(write.layout.table, write.chunk.0.into())
    }
}

pub(super) type RowQueues = Mutex<HashMap<RowName, Queue>>;

pub(super) struct Queue {
    /// Held by a member that has gone ahead without the leader.
    ahead: Arc<Semaphore>,
    /// Who has the turn, and those who wait.
    members: usize,
}

/// A transaction's place in a queue, given up when it is dropped.
pub struct RowTurn {
    locks: Arc<Locks>,
    pub row: RowName,
    txn: u64,
    owner: Owner,
    ahead: Arc<Semaphore>,
    permit: Option<OwnedSemaphorePermit>,
    /// It has the leader's lock.
    is_granted: bool,
}

impl Locks {
    /// The rows at which somebody of this server has the turn now, or waits for it.
    pub fn queued_rows(&self) -> HashSet<RowName> {
        self.row_queues.lock().keys().copied().collect()
    }

    pub(crate) fn join_queue(self: &Arc<Self>, row: RowName, txn: u64, owner: Owner) -> RowTurn {
        let mut queues = self.row_queues.lock();
        let queue = queues.entry(row).or_insert_with(|| Queue { ahead: Arc::new(Semaphore::new(1)), members: 0 });
        queue.members += 1;
        let ahead = Arc::clone(&queue.ahead);
        let permit = if queue.members == 1 { Arc::clone(&ahead).try_acquire_owned().ok() } else { None };
        RowTurn { locks: Arc::clone(self), row, txn, owner, ahead, permit, is_granted: false }
    }

    /// See [`Request::LongestQueue`].
    ///
    /// # Errors
    /// The lease has ended.
    pub async fn longest_queue(&self, table: TableId, owner: Owner) -> Result<Option<RowName>> {
        let Answer::Queue(hash) = self.leader.call(Request::LongestQueue { table, owner }).await? else {
            return Err(wrong_answer());
        };
        Ok(hash.map(|hash| RowName::Key(table, hash)))
    }
}

impl RowTurn {
    /// Whether it need not wait, because nobody else of this server was in the queue.
    pub fn is_first(&self) -> bool {
        self.permit.is_some()
    }

    /// Before a statement's first run: waits until it has the turn, or the queue stands still.
    ///
    /// # Errors
    /// The lease has ended; 53200 when there are too many locks.
    pub async fn wait(&mut self, lock_timeout: Option<Duration>) -> Result<()> {
        if self.is_first() || !Box::pin(self.ask_leader(PATIENCE, lock_timeout)).await? {
            return Ok(());
        }
        let patience = lock_timeout.map_or(PATIENCE, |limit| PATIENCE.min(limit / TIMEOUT_PART));
        let permit = timeout(patience, Arc::clone(&self.ahead).acquire_owned()).await;
        self.permit = permit.ok().and_then(|permit| permit.ok()).filter(|_| !self.is_granted);
        Ok(())
    }

    /// As [`RowTurn::wait`], for a statement that has lost so many `races`, and is rolled back.
    ///
    /// # Errors
    /// As [`RowTurn::wait`].
    pub async fn wait_again(&mut self, races: u32, lock_timeout: Option<Duration>) -> Result<()> {
        if self.is_granted {
            return Ok(());
        }
        self.permit = None;
        self.is_granted = self.locks.try_all(&[self.wanted()]).await? == 1;
        if !self.is_granted {
            proto::mark!("retry: the loser of a race queues for its rows");
            // Those who wait behind it for the row's former version follow it into this queue.
            self.locks.release_turns(self.txn);
            self.ask_leader(PATIENCE * (1 << races.min(DOUBLINGS_MAX)), lock_timeout).await?;
        }
        Ok(())
    }

    /// As [`RowTurn::wait`], before a refused call is repeated.
    pub(crate) async fn wait_to_repeat(&mut self, lock_timeout: Option<Duration>) -> Result<()> {
        if !self.is_granted {
            proto::mark!("retry: a call that was refused again queues at its chunk");
            self.ask_leader(PATIENCE, lock_timeout).await?;
        }
        Ok(())
    }

    /// Whether it has got the turn.
    async fn ask_leader(&mut self, patience: Duration, lock_timeout: Option<Duration>) -> Result<bool> {
        self.locks.announce(self.txn);
        let limit = lock_timeout.map(|limit| limit / TIMEOUT_PART);
        match self.locks.leader.call(Request::TakeTurn { turn: self.wanted(), patience, limit }).await {
            Ok(_) => self.is_granted = true,
            Err(error) if error.code == SqlState::LOCK_NOT_AVAILABLE => {
                proto::mark!("retry: the queue at a row stands still");
            }
            Err(error) => return Err(error),
        }
        Ok(self.is_granted)
    }

    fn wanted(&self) -> Wanted {
        let RowName::Key(table, hash) = self.row else { unreachable!("SKIP LOCKED does not wait") };
        let object = Object::RowQueue(table, hash);
        Wanted { owner: self.owner, object, mode: Mode::Exclusive, term: Term::Transaction(self.txn) }
    }
}

impl Drop for RowTurn {
    fn drop(&mut self) {
        // Otherwise the end of the transaction releases it.
        if self.is_granted && self.locks.mirror.running.lock().open.contains_key(&self.txn) {
            self.locks.leader.notify(Notice::Unlock(self.wanted()));
        }
        let mut queues = self.locks.row_queues.lock();
        let queue = queues.get_mut(&self.row).expect("it is a member");
        queue.members -= 1;
        if queue.members == 0 {
            queues.remove(&self.row);
        }
    }
}
