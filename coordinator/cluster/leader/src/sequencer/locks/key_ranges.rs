//! Exclusive locks on ranges of the keys of an exclusion constraint. A key is a byte string that begins with the constraint's oid.
//!
//! Whoever wants a range that is locked waits for the transaction that holds it, so deadlocks are found as they are for rows. Those who
//! find the same key locked again take turns, so that the end of each further holder wakes only one of them.

use super::{LockTable, Need, has_ended};
use cluster::locks::{KeyRange, Mode, Object, Owner, Term, Wanted};
use parking_lot::{Mutex, MutexGuard};
use proto::{Result, SubTxn};
use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::sync::Arc;
use std::time::Duration;

/// A transaction whose locks take more memory than this locks all keys of a constraint instead of further ranges.
const HELD_BYTES_MAX: usize = 16 << 20;
/// The memory of a lock apart from its keys.
const LOCK_BYTES: usize = 128;

/// The end and the transaction of each locked range, by its start. No two overlap.
pub(crate) type LockedRanges = Mutex<BTreeMap<Vec<u8>, (Vec<u8>, u64)>>;

/// The locks of one transaction.
pub(crate) struct KeyRangeLocks {
    locks: Arc<LockTable>,
    txn: u64,
    owner: Owner,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// Counts releases. One cancels the request that is under way.
    releases: u64,
    /// The start of each range, in the order in which they were locked.
    held: Vec<(SubTxn, Vec<u8>)>,
    held_bytes: usize,
    /// The constraints of which it holds all keys.
    escalated: Vec<(SubTxn, u32)>,
}

/// The right to try a key next, given up when it is dropped.
struct Turn<'a>(&'a LockTable, Wanted);

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        let Wanted { owner, object, mode, term } = &self.1;
        self.0.release(*owner, object, *mode, *term);
    }
}

impl KeyRangeLocks {
    pub(crate) fn new(locks: Arc<LockTable>, txn: u64, owner: Owner) -> KeyRangeLocks {
        KeyRangeLocks { locks, txn, owner, state: Mutex::default() }
    }

    /// Locks these ranges, or all keys. It goes in ascending order, so two single statements do not deadlock.
    ///
    /// # Errors
    /// 40P01 for a deadlock, 55P03 when a wait exceeds the limit.
    pub(crate) async fn acquire(
        &self,
        sub: SubTxn,
        constraint: u32,
        ranges: Option<Vec<KeyRange>>,
        limit: Option<Duration>,
    ) -> Result<()> {
        let (releases, ranges) = {
            let state = self.state.lock();
            if state.escalated.iter().any(|(_, oid)| *oid == constraint) {
                return Ok(());
            }
            (state.releases, ranges.filter(|_| state.held_bytes < proto::budget::share(128, 0..=HELD_BYTES_MAX)))
        };
        let escalates = ranges.is_none();
        let all = constraint.to_be_bytes().to_vec()..(constraint + 1).to_be_bytes().to_vec();
        let mut ranges = ranges.unwrap_or_else(|| Vec::from([all]));
        ranges.sort_unstable_by(|a, b| a.start.cmp(&b.start));
        // All that is wanted below this key is held.
        let mut reached = Vec::new();
        for range in ranges {
            reached = reached.max(range.start);
            let (mut has_waited, mut turn) = (false, None);
            while reached < range.end {
                let since = self.locks.now();
                let holder = self.advance(&mut *self.unless_released(releases)?, sub, &mut reached, &range.end);
                match holder {
                    None => (has_waited, turn) = (false, None),
                    Some(_) if has_waited && turn.is_none() => {
                        turn = Some(Box::pin(self.take_turn(&reached, limit)).await?)
                    }
                    Some(holder) => {
                        self.locks.wait_for_end(self.owner, holder, since, limit).await?;
                        has_waited = true;
                    }
                }
            }
        }
        self.unless_released(releases)?.escalated.extend(escalates.then_some((sub, constraint)));
        Ok(())
    }

    async fn take_turn(&self, key: &[u8], limit: Option<Duration>) -> Result<Turn<'_>> {
        proto::mark!("retry: a key of an exclusion constraint is locked again");
        let object = Object::Row(BuildHasherDefault::<DefaultHasher>::new().hash_one(key));
        let wanted = Wanted { owner: self.owner, object, mode: Mode::Exclusive, term: Term::Transaction(self.txn) };
        self.locks.acquire_for(Need::Fairness, wanted.clone(), limit, || false).await?;
        Ok(Turn(&self.locks, wanted))
    }

    fn unless_released(&self, releases: u64) -> Result<MutexGuard<'_, State>> {
        Some(self.state.lock()).filter(|state| state.releases == releases).ok_or_else(has_ended)
    }

    /// Moves `from` past a range that it holds, or that is free and that it locks now. Otherwise returns the holder.
    fn advance(&self, state: &mut State, sub: SubTxn, from: &mut Vec<u8>, end: &[u8]) -> Option<u64> {
        let mut locked = self.locks.key_ranges.lock();
        let before = locked.range::<[u8], _>((Unbounded, Included(from.as_slice()))).next_back();
        match before.map(|(_, lock)| lock).filter(|(until, _)| until.as_slice() > from.as_slice()) {
            Some((_, holder)) if *holder != self.txn => return Some(*holder),
            Some((until, _)) => from.clone_from(until),
            None => {
                let next = locked.range::<[u8], _>((Included(from.as_slice()), Excluded(end))).next();
                let until = next.map_or(end, |(start, _)| start.as_slice()).to_vec();
                state.held_bytes += bytes_of(from);
                locked.insert(from.clone(), (until.clone(), self.txn));
                state.held.push((sub, std::mem::replace(from, until)));
            }
        }
        None
    }

    /// Releases the locks of this subtransaction and the later ones. The caller then wakes those who wait for the transaction.
    pub(crate) fn release_since(&self, sub: SubTxn) {
        let mut state = self.state.lock();
        state.releases += 1;
        state.escalated.retain(|(own, _)| *own < sub);
        while let Some((_, start)) = state.held.pop_if(|(own, _)| *own >= sub) {
            state.held_bytes -= bytes_of(&start);
            self.locks.key_ranges.lock().remove(&start);
        }
    }
}

impl Drop for KeyRangeLocks {
    fn drop(&mut self) {
        self.release_since(SubTxn::FIRST);
    }
}

/// The start is kept twice, and the end is about as long.
fn bytes_of(start: &[u8]) -> usize {
    LOCK_BYTES + 3 * start.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn each_of_many_who_want_one_key_waits_only_a_few_times() {
        const WRITERS: u64 = 100;
        let locks = Arc::new(LockTable::default());
        let write = async |txn: u64| {
            locks.begin(txn, Owner(txn));
            let ranges = KeyRangeLocks::new(Arc::clone(&locks), txn, Owner(txn));
            ranges.acquire(SubTxn::FIRST, 1, None, None).await.unwrap();
            tokio::task::yield_now().await;
            assert!(locks.key_ranges.lock().values().map(|(_, holder)| *holder).eq([txn]));
            drop(ranges);
            locks.end(txn, Owner(txn));
        };
        futures::future::join_all((1..=WRITERS).map(&write)).await;
        assert!((WRITERS..=3 * WRITERS).contains(&locks.now()), "{} waits", locks.now());
        assert!(locks.everything().is_empty());
    }
}
