//! How a transaction's calls to nodes wait for others that hold the same rows or keys.
//!
//! A row or a key is held until its holder's commit is visible. A node frees it earlier, so whoever gets it there, or is refused
//! because of that commit, waits here for the rest of the time. That wait has no limit and cannot deadlock, because a commit
//! that has its sequence waits for no lock.

use crate::{Locks, RowName};
use catalog::CatalogState;
use cluster::locks::{Mode, Object, Owner, Term, Wanted};
use cluster::runtime::sleep;
use cluster::{Link, Reads};
use parking_lot::Mutex;
use proto::{ChunkWrite, CommitSeq, Error, NodeChunks, Result, SqlState, TableId, TxnId, WriteKind};
use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// Between two tries for rows of a transaction that the leader does not know. Either its node is still to be told
/// how it ended, or its gateway's notice is on its way.
const UNKNOWN_PAUSE_MAX: Duration = Duration::from_millis(50);
/// After so many the node's refusal stands: about ten seconds.
const UNKNOWN_TRIES_MAX: u32 = 200;

/// Addresses of a few rows. Many statements seldom want the same many.
const FEW_ROWS_BYTES: usize = 2048;

#[derive(Clone)]
pub(crate) struct Waiter {
    locks: Arc<Locks>,
    epoch: u64,
    owner: Owner,
    /// `None`: without end.
    pub limit: Option<Duration>,
    /// Else the refusal of who is held up stands.
    pub waits: bool,
    /// What a SERIALIZABLE transaction has read, with its snapshot and the catalog of that.
    pub reads: Option<(Arc<Reads>, CommitSeq, Arc<CatalogState>)>,
    /// The table in which a node has last refused rows that somebody else had changed.
    pub contended: Arc<Mutex<Option<TableId>>>,
    given_up: CancellationToken,
}

impl Waiter {
    pub(crate) fn new(locks: Arc<Locks>, epoch: u64, owner: Owner) -> Waiter {
        let (contended, given_up) = (Arc::default(), CancellationToken::new());
        Waiter { locks, epoch, owner, limit: None, waits: true, reads: None, contended, given_up }
    }

    /// Nobody needs what it waits for any more: calls under way come back. Later ones wait again.
    pub(crate) fn give_up(&mut self) {
        std::mem::take(&mut self.given_up).cancel();
    }

    /// The turn at these rows, for when somebody else holds them. It lasts as long as the transaction, which has changed the
    /// rows by then, or looked at them in vain, or until a ROLLBACK TO.
    pub(crate) fn turn(&self, txn: TxnId, writes: &[ChunkWrite]) -> Option<Wanted> {
        // SKIP LOCKED and NOWAIT must not hold up those who wait.
        if self.limit == Some(Duration::ZERO) {
            return None;
        }
        let mode = match writes.first()?.kind {
            WriteKind::Insert | WriteKind::Change | WriteKind::Upsert => return None,
            WriteKind::Delete | WriteKind::Lock => Mode::Exclusive,
            WriteKind::Share => Mode::Share,
        };
        let mut rows = writes.iter().filter(|write| write.kind != WriteKind::Insert);
        let (Some(row), None) = (rows.next().filter(|row| row.body.len() <= FEW_ROWS_BYTES), rows.next()) else {
            return None;
        };
        let mut hasher = DefaultHasher::new();
        (row.chunk, &row.body).hash(&mut hasher);
        let object = Object::Row(hasher.finish());
        Some(Wanted { owner: self.owner, object, mode, term: Term::Transaction(txn.number) })
    }

    /// Waits until snapshots show the commit, or the wait is given up.
    ///
    /// # Errors
    /// The lease has ended.
    pub(crate) async fn await_visible(&self, seq: CommitSeq) -> Result<()> {
        tokio::select! {
            biased;
            visible = self.locks.await_visible(seq) => visible,
            () = self.given_up.cancelled() => Ok(()),
        }
    }

    /// As `await_visible`, for all commits that have changed the chunks of the writes so far.
    ///
    /// # Errors
    /// Also the node's.
    pub(crate) async fn await_changes(&self, link: &Link, writes: &[ChunkWrite]) -> Result<()> {
        let chunks = writes.iter().map(|write| write.chunk).collect::<Vec<_>>();
        let last = link.last_commits(chunks).await?.into_iter().fold(CommitSeq::ZERO, CommitSeq::max);
        self.await_visible(last).await
    }

    /// The error to report for writes that a node has refused. After a duplicate key, the next snapshot shows the row that has it.
    /// A SERIALIZABLE transaction that may have read the key as absent gets `40001` instead.
    pub(crate) async fn refused(&self, link: &Link, writes: &[ChunkWrite], error: Error) -> Error {
        let may_be_race = [SqlState::SERIALIZATION_FAILURE, SqlState::UNIQUE_VIOLATION].contains(&error.code);
        // SKIP LOCKED and NOWAIT wait in no queue.
        if may_be_race && self.limit != Some(Duration::ZERO) {
            *self.contended.lock() = writes.first().map(|write| write.layout.table);
        }
        if error.code != SqlState::UNIQUE_VIOLATION {
            return error;
        }
        // The key is taken, whatever becomes of the node or the lease now.
        let _ = self.await_changes(link, writes).await;
        let Some((reads, snapshot, base)) = &self.reads else { return error };
        let roots = writes.iter().map(|write| base.root_of(write.layout.table)).collect::<BTreeSet<_>>();
        self.locks.check_reads(reads.at(*snapshot).within(&roots, base)).await.err().unwrap_or(error)
    }

    /// The call's answer, repeated as often as another transaction stood in its way and has ended since. A call without
    /// a `turn` that has waited twice queues at its chunk, so that the end of each further holder wakes only one such call.
    ///
    /// # Errors
    /// The call's; 40P01 for a deadlock, 55P03 when the time is over, 57014 when it was given up.
    pub(crate) async fn repeat<T, C: Future<Output = Result<T>>>(
        &self,
        txn: TxnId,
        writes: &[ChunkWrite],
        mut turn: Option<Wanted>,
        call: impl Fn() -> C,
    ) -> Result<T> {
        let queue = writes.first().filter(|_| turn.is_none() && self.limit != Some(Duration::ZERO)).map(RowName::near);
        let (mut unknown, mut has_waited, mut place) = (0, false, None);
        loop {
            let since = self.locks.clock();
            let (blocker, refusal) = match call().await {
                Err(error) => match error.blocked_by() {
                    Some(blocker) if self.waits => (*blocker, error),
                    _ => return Err(error),
                },
                answer => return answer,
            };
            let waited = async {
                if blocker.epoch == self.epoch
                    && self.locks.wait_for_rows(self.owner, blocker.number, since, turn.clone(), self.limit).await?
                {
                    proto::mark!("retry: the holder of a row has ended");
                    turn = None;
                    if std::mem::replace(&mut has_waited, true)
                        && let Some(queue) = queue
                    {
                        let place = place.get_or_insert_with(|| self.locks.join_queue(queue, txn.number, self.owner));
                        Box::pin(place.wait_to_repeat(self.limit)).await?;
                    }
                    return Ok(());
                }
                proto::mark!("retry: the leader does not know the holder of a row");
                unknown += 1;
                if unknown > UNKNOWN_TRIES_MAX {
                    return Err(refusal);
                }
                sleep(Duration::from_millis(1 << unknown.min(6)).min(UNKNOWN_PAUSE_MAX)).await;
                Ok(())
            };
            tokio::select! {
                biased;
                waited = waited => waited?,
                () = self.given_up.cancelled() => {
                    return Err(Error::new(SqlState::QUERY_CANCELED, "canceling statement due to user request"));
                }
            }
        }
    }
}
