//! Commit sequences: their allocation, and the snapshot that lies below every commit still under way.
//!
//! Invariants
//! - A sequence is given once. The upper bits are the coordinator's epoch, whose record is durable before the first one
//!   is given: so later epochs are above all earlier ones, although one-round commits leave no record.
//! - `snapshot` never goes back, and no open commit is at or below it.
//! - On the leader `oldest` goes back only for a reader of the history. No snapshot that is held is below it.
//! - Only the leader opens sequences. A gateway elsewhere raises its copy to the snapshots that it is sent.

use parking_lot::Mutex;
use proto::CommitSeq;
use proto::failpoint::Bug;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::watch;

pub struct Sequence {
    state: Mutex<State>,
    snapshot: AtomicU64,
    readers: Arc<Readers>,
}

/// How many read each snapshot, by the oid of the only database that they read.
type Readers = Mutex<BTreeMap<(CommitSeq, Option<u32>), usize>>;

/// A snapshot that somebody reads: what it shows stays as long as this lives.
pub struct Snapshot {
    seq: CommitSeq,
    /// Dropped chunks stay only if they were in this database.
    pub database: Option<u32>,
    /// The oldest snapshot at which one of its statements reads a table.
    earlier: Mutex<Option<Arc<Snapshot>>>,
    readers: Arc<Readers>,
}

impl Snapshot {
    /// `seq` is asked under the lock, so that `Sequence::oldest` cannot pass it meanwhile.
    fn held(readers: &Arc<Readers>, database: Option<u32>, seq: impl FnOnce() -> CommitSeq) -> Arc<Snapshot> {
        let mut counts = readers.lock();
        let seq = seq();
        *counts.entry((seq, database)).or_default() += 1;
        Arc::new(Snapshot { seq, database, earlier: Mutex::default(), readers: Arc::clone(readers) })
    }

    /// A younger one. What it shows is still there, because this one is held.
    pub fn later(&self, seq: CommitSeq) -> Arc<Snapshot> {
        assert!(seq >= self.seq, "what an older snapshot showed may be gone");
        Snapshot::held(&self.readers, self.database, || seq)
    }

    /// The same one, for a reader of a single database.
    pub fn confined(&self, database: u32) -> Arc<Snapshot> {
        Snapshot::held(&self.readers, Some(database), || self.seq)
    }

    /// Holds `other` for as long as it is held itself.
    pub fn keep(&self, other: Arc<Snapshot>) {
        let mut earlier = self.earlier.lock();
        if earlier.as_ref().is_none_or(|earlier| other.seq < earlier.seq) {
            *earlier = Some(other);
        }
    }

    pub fn seq(&self) -> CommitSeq {
        self.seq
    }
}

impl Drop for Snapshot {
    fn drop(&mut self) {
        let (mut readers, key) = (self.readers.lock(), (self.seq, self.database));
        let count = readers.get_mut(&key).expect("it was counted");
        *count -= 1;
        if *count == 0 {
            readers.remove(&key);
        }
    }
}

struct State {
    last: u64,
    open: BTreeSet<u64>,
    /// Each is dropped when snapshots include its sequence, which wakes only those who wait for that one.
    awaited: BTreeMap<CommitSeq, watch::Sender<()>>,
}

impl State {
    fn snapshot(&self) -> CommitSeq {
        CommitSeq(self.open.first().filter(|_| !Bug::SnapshotAboveOpen.is_on()).map_or(self.last, |first| first - 1))
    }
}

impl Sequence {
    pub fn new(epoch: u64) -> Sequence {
        let CommitSeq(last) = CommitSeq::before(epoch);
        let state = Mutex::new(State { last, open: BTreeSet::new(), awaited: BTreeMap::new() });
        Sequence { state, snapshot: AtomicU64::new(last), readers: Arc::default() }
    }

    /// The next commit. Hides it and all that follow until it is closed.
    pub fn open(&self) -> CommitSeq {
        let mut state = self.state.lock();
        state.last += 1;
        let seq = state.last;
        state.open.insert(seq);
        CommitSeq(seq)
    }

    /// Every live participant has the commit, or it was aborted. Closing twice is fine.
    pub fn close(&self, seq: CommitSeq) {
        let mut state = self.state.lock();
        state.open.remove(&seq.0);
        self.publish(&mut state);
    }

    /// A node has seen this sequence: later ones must be above it.
    pub fn raise_to(&self, seq: CommitSeq) {
        let mut state = self.state.lock();
        state.last = state.last.max(seq.0);
        self.publish(&mut state);
    }

    fn publish(&self, state: &mut State) {
        let snapshot = state.snapshot();
        assert!(snapshot >= self.snapshot(), "the snapshot never goes back");
        self.snapshot.store(snapshot.0, Ordering::SeqCst);
        while let Some(passed) = state.awaited.first_entry().filter(|first| *first.key() <= snapshot) {
            passed.remove();
        }
    }

    pub fn snapshot(&self) -> CommitSeq {
        CommitSeq(self.snapshot.load(Ordering::SeqCst))
    }

    /// The same, for somebody who reads it.
    pub fn read(&self) -> Arc<Snapshot> {
        Snapshot::held(&self.readers, None, || self.snapshot())
    }

    /// The same, for the reader of `former`.
    pub fn read_again(&self, former: &Snapshot) -> Arc<Snapshot> {
        Snapshot::held(&self.readers, former.database, || self.snapshot())
    }

    /// A snapshot that the history, or the other side of a lease, has held until now.
    pub fn inherit(&self, seq: CommitSeq, database: Option<u32>) -> Arc<Snapshot> {
        Snapshot::held(&self.readers, database, || seq)
    }

    /// The oldest snapshot that is read in each database. That of `None` also covers all future readers.
    pub fn oldest_by_database(&self) -> Vec<(Option<u32>, CommitSeq)> {
        let (readers, mut oldest) = (self.readers.lock(), BTreeMap::new());
        for (seq, database) in readers.keys().copied().chain([(self.snapshot(), None)]) {
            oldest.entry(database).or_insert(seq);
        }
        oldest.into_iter().collect()
    }

    /// No older snapshot is read now. Later, only one from the history can be.
    pub fn oldest(&self) -> CommitSeq {
        self.oldest_in(None)
    }

    /// The same for the database with this oid, or for all with `None`.
    pub fn oldest_in(&self, database: Option<u32>) -> CommitSeq {
        let readers = self.readers.lock();
        let oldest = readers.keys().find(|(_, own)| own.zip(database).is_none_or(|(own, database)| own == database));
        oldest.map_or_else(|| self.snapshot(), |(seq, _)| *seq)
    }

    /// Waits until snapshots include `seq`.
    pub async fn passed(&self, seq: CommitSeq) {
        let mut awaited = {
            let mut state = self.state.lock();
            if state.snapshot() >= seq {
                return;
            }
            state.awaited.entry(seq).or_default().subscribe()
        };
        // Nothing is ever sent.
        let _ = awaited.changed().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_stays_below_every_open_commit_and_never_goes_back() {
        let sequence = Sequence::new(3);
        let start = sequence.snapshot();
        let (a, b, c) = (sequence.open(), sequence.open(), sequence.open());
        assert!(start < a && a < b && b < c);
        sequence.close(c);
        assert_eq!(sequence.snapshot(), start, "a is open");
        sequence.close(a);
        assert_eq!(sequence.snapshot(), a, "b is open");
        sequence.close(b);
        sequence.close(b);
        assert_eq!(sequence.snapshot(), c);
        assert!(Sequence::new(4).open() > c);
    }

    #[test]
    fn the_oldest_snapshot_is_the_first_that_is_still_read() {
        let sequence = Sequence::new(1);
        let commit = || {
            let seq = sequence.open();
            sequence.close(seq);
            seq
        };
        let a = commit();
        let (first, second) = (sequence.read(), sequence.read());
        let b = commit();
        let third = sequence.read();
        let c = commit();
        assert_eq!((first.seq(), third.seq(), sequence.oldest()), (a, b, a));
        drop(first);
        assert_eq!(sequence.oldest(), a);
        drop(second);
        assert_eq!(sequence.oldest(), b);
        drop(third);
        assert_eq!(sequence.oldest(), c);
    }

    #[tokio::test]
    async fn a_session_waits_for_its_own_commit() {
        let sequence = Sequence::new(1);
        let (a, b) = (sequence.open(), sequence.open());
        sequence.close(b);
        let close_a = async { sequence.close(a) };
        tokio::join!(sequence.passed(b), close_a);
        assert_eq!(sequence.snapshot(), b);
    }
}
