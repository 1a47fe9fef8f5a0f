//! What the clients that append did and saw, and what must be true of it. A broken rule is a panic.
//!
//! During the run, the rules are checked for the attempts whose outcome a client has heard. At the end, the rows on the nodes
//! decide the other attempts, and everything is checked again.

use crate::tables::{self, Key, RowId};
use catalog::CatalogState;
use proto::{CommitSeq, TableId, TxnId};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

/// A server that goes by the clocks of others may be off by as much as their answers were late.
const TIME_ERROR_MAX: Duration = Duration::from_millis(500);

/// What a statement was given.
#[derive(Debug, Clone)]
pub struct View {
    pub snapshot: CommitSeq,
    /// The attempts that have altered the tables in its catalog.
    pub alterations: Vec<usize>,
}

impl View {
    pub fn of(catalog: &CatalogState, snapshot: CommitSeq) -> View {
        View { snapshot, alterations: tables::alterations(catalog) }
    }
}

/// A transaction that writes rows, or else alters the tables.
#[derive(Debug)]
pub struct Attempt {
    pub txn: TxnId,
    /// As of the moment when it had its locks.
    pub view: View,
    /// The first row is never removed, so it shows whether the attempt has happened.
    pub rows: Vec<Key>,
    pub removed: Option<RowId>,
    pub locked: Option<RowId>,
    pub has_advisory_lock: bool,
    pub idempotency_key: Option<u64>,
    /// `None`: not known yet.
    pub has_happened: Option<bool>,
    /// The sequence with which its commit was acknowledged.
    pub acknowledged: Option<CommitSeq>,
    /// It was acknowledged as a member of a group, whose sequence it shares.
    pub is_member: bool,
    pub is_asynchronous: bool,
    /// Its node lost power before this asynchronous commit had to be durable. At the end: it is lost.
    pub may_be_lost: bool,
}

#[derive(Debug, Clone)]
pub struct Read {
    pub table: TableId,
    pub view: View,
    pub rows: Vec<RowId>,
    /// The rows of the chunks that were said to be unchanged since `refreshed`.
    pub unchanged: Vec<RowId>,
    pub refreshed: CommitSeq,
    /// It must show no asynchronous commit that is lost later.
    pub is_durable: bool,
}

impl Read {
    pub fn new(table: TableId, view: View) -> Read {
        Read { table, view, rows: Vec::new(), unchanged: Vec::new(), refreshed: CommitSeq::ZERO, is_durable: false }
    }
}

#[derive(Debug, Default)]
pub struct History {
    pub attempts: Vec<Attempt>,
    reads: Vec<Read>,
    /// The last sequence with which a node was asked to commit each transaction.
    pub sequences: BTreeMap<TxnId, CommitSeq>,
    /// Each decision that was sent, with the index of its node.
    pub decisions: BTreeSet<(TxnId, usize)>,
    /// Those that the node was not asked to sync, each with an entry that the raft log of its server must reach instead.
    pub records_needed: BTreeMap<(TxnId, usize), u64>,
    /// The transactions that a node was asked to abort.
    pub aborted: BTreeSet<TxnId>,
    /// The newest commit that any client has heard of, or snapshot that it has read.
    pub known: CommitSeq,
    /// When each commit was asked for and acknowledged.
    answers: BTreeMap<CommitSeq, Range<Duration>>,
    /// The asynchronous attempts that each node has committed and need not have synced, in its order.
    unsynced: BTreeMap<usize, Vec<usize>>,
    /// The same for each power cut.
    endangered: Vec<Vec<usize>>,
}

impl History {
    pub fn acknowledge(&mut self, number: usize, seq: CommitSeq) {
        let attempt = &mut self.attempts[number];
        attempt.acknowledged = Some(seq);
        attempt.has_happened = Some(true);
        if attempt.idempotency_key.is_some() {
            // The answer may be that of an earlier attempt. Only a node can tell, and all of them may be down.
            attempt.has_happened = self.sequences.get(&attempt.txn).map(|own| *own == seq);
            self.answers.remove(&seq);
        }
    }

    pub fn acknowledge_member(&mut self, number: usize, seq: CommitSeq) {
        self.acknowledge(number, seq);
        self.attempts[number].is_member = true;
        self.known = self.known.max(seq);
    }

    pub fn note_answer(&mut self, seq: CommitSeq, span: Range<Duration>) {
        self.known = self.known.max(seq);
        self.answers.insert(seq, span);
    }

    /// The node has committed without an fsync. That excuses a loss only if the client has asked for it.
    pub fn note_unsynced(&mut self, node: usize, txn: TxnId) {
        let number = self.attempts.iter().rposition(|attempt| attempt.txn == txn && attempt.is_asynchronous);
        self.unsynced.entry(node).or_default().extend(number);
    }

    pub fn note_synced(&mut self, node: usize) {
        self.unsynced.remove(&node);
    }

    pub fn note_power_cut(&mut self, node: usize) {
        let Some(unsynced) = self.unsynced.remove(&node) else { return };
        unsynced.iter().for_each(|number| self.attempts[*number].may_be_lost = true);
        self.endangered.push(unsynced);
    }

    pub fn had_commits_by(&self, moment: Duration) -> bool {
        self.answers.values().any(|span| span.end + TIME_ERROR_MAX < moment)
    }

    /// Of a read of the past under this leader. The last commits of earlier leaders may count as made when it took over.
    pub fn check_moment(&self, moment: Duration, snapshot: CommitSeq, epoch: u64) {
        for (seq, span) in &self.answers {
            let is_right = if *seq <= snapshot {
                span.start < moment + TIME_ERROR_MAX
            } else {
                moment < span.end + TIME_ERROR_MAX || seq.epoch() != epoch
            };
            assert!(is_right, "the snapshot as of {moment:?} is {snapshot}, but {seq} was committed in {span:?}");
        }
    }

    pub fn add_read(&mut self, read: Read) {
        self.check_read(&read);
        self.known = self.known.max(read.view.snapshot);
        self.reads.push(read);
    }

    fn seq_of(&self, attempt: &Attempt) -> Option<CommitSeq> {
        attempt.acknowledged.or_else(|| self.sequences.get(&attempt.txn).copied())
    }

    /// `None`: not known.
    fn is_visible(&self, attempt: &Attempt, snapshot: CommitSeq) -> Option<bool> {
        Some(attempt.has_happened.filter(|_| !attempt.may_be_lost)? && self.seq_of(attempt)? <= snapshot)
    }

    fn check_read(&self, read: &Read) {
        let (snapshot, seen) = (read.view.snapshot, read.rows.iter().copied().collect::<BTreeSet<_>>());
        assert_eq!(seen.len(), read.rows.len(), "a read at {snapshot} shows a row twice");
        let removals = self.attempts.iter().filter_map(|it| Some((it.removed?, self.is_visible(it, snapshot))));
        let removals = removals.filter(|(_, is_visible)| *is_visible != Some(false)).collect::<BTreeMap<_, _>>();
        for (number, attempt) in self.attempts.iter().enumerate() {
            let Some(is_visible) = self.is_visible(attempt, snapshot) else { continue };
            if attempt.rows.is_empty() && is_visible {
                assert!(read.view.alterations.contains(&number), "a catalog is older than its snapshot {snapshot}");
            }
            for position in (0..attempt.rows.len()).filter(|at| attempt.rows[*at].table == read.table) {
                let row = (number, position);
                let Some(is_removed) = removals.get(&row).copied().unwrap_or(Some(false)) else { continue };
                let is_due = is_visible && !is_removed;
                let verb = if is_due { "lacks" } else { "must not show" };
                assert!(seen.contains(&row) == is_due, "a read at {snapshot} {verb} row {row:?} of {attempt:?}");
            }
        }
        for (number, _) in &read.unchanged {
            let was_there = self.is_visible(&self.attempts[*number], read.refreshed);
            assert!(
                was_there != Some(false),
                "an aggregate takes a chunk for unchanged that attempt {number} has changed"
            );
        }
    }

    /// Goes through the commits in their order. Each must have seen the earlier ones whose locks conflict with its own.
    pub fn check_commits(&self) {
        let happened = self
            .attempts
            .iter()
            .enumerate()
            .filter(|(_, attempt)| attempt.has_happened == Some(true) && !attempt.may_be_lost);
        let mut commits = happened.filter_map(|(number, it)| Some((self.seq_of(it)?, number))).collect::<Vec<_>>();
        commits.sort_unstable();
        let (mut last, mut last_locked, mut last_alteration) = (CommitSeq::ZERO, CommitSeq::ZERO, None);
        let (mut keys, mut idempotency_keys, mut removed) = (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
        let mut last_holders = BTreeMap::new();
        for (seq, number) in commits {
            let attempt = &self.attempts[number];
            let View { snapshot, alterations } = &attempt.view;
            assert!(seq > last || attempt.is_member, "two commits have the sequence {seq}");
            assert!(
                last_alteration.is_none_or(|it| alterations.contains(&it)),
                "an outdated definition was used by {attempt:?}"
            );
            if attempt.rows.is_empty() {
                assert!(*snapshot >= last, "ALTER TABLE has missed the commit {last}: {attempt:?}");
                last_alteration = Some(number);
            }
            if attempt.has_advisory_lock {
                assert!(
                    *snapshot >= last_locked,
                    "the holder of an advisory lock has missed the commit {last_locked}: {attempt:?}"
                );
                last_locked = seq;
            }
            if let Some(previous) = attempt.locked.and_then(|row| last_holders.insert(row, seq)) {
                assert!(
                    *snapshot >= previous,
                    "the holder of a row lock has missed the commit {previous}: {attempt:?}"
                );
            }
            assert!(attempt.rows.iter().all(|key| keys.insert(*key)), "a unique key was committed twice: {attempt:?}");
            assert!(attempt.removed.is_none_or(|row| removed.insert(row)), "a row was removed twice: {attempt:?}");
            assert!(
                attempt.idempotency_key.is_none_or(|key| idempotency_keys.insert(key)),
                "an idempotency key was committed twice"
            );
            last = seq;
        }
    }

    /// `last` has a read of each table, from after the end of all transactions. Returns how many asynchronous commits were lost.
    pub fn check_all(&mut self, last: &[Read]) -> usize {
        let witnesses = last.iter().flat_map(|read| &read.rows).filter(|row| row.1 == 0).map(|row| row.0);
        let happened = witnesses.chain(last[0].view.alterations.iter().copied()).collect::<BTreeSet<_>>();
        for (number, attempt) in self.attempts.iter_mut().enumerate() {
            let told = attempt.has_happened.replace(happened.contains(&number));
            attempt.may_be_lost &= !happened.contains(&number);
            assert!(
                told.is_none() || attempt.may_be_lost || told == attempt.has_happened,
                "a client was told the wrong outcome of {attempt:?}"
            );
        }
        let keys = happened.iter().filter_map(|number| self.attempts[*number].idempotency_key).collect::<BTreeSet<_>>();
        for attempt in self.attempts.iter().filter(|attempt| attempt.acknowledged.is_some()) {
            assert!(
                attempt.idempotency_key.is_none_or(|key| keys.contains(&key)),
                "no commit has the key of {attempt:?}"
            );
        }
        self.check_commits();
        self.reads.iter().for_each(|read| self.check_read(read));
        self.check_losses()
    }

    /// An asynchronous commit is lost completely, and only together with the later ones of its node.
    fn check_losses(&mut self) -> usize {
        for order in &self.endangered {
            let is_tail_lost = order.is_sorted_by_key(|number| self.attempts[*number].may_be_lost);
            assert!(is_tail_lost, "an asynchronous commit has outlived an earlier one: {order:?}");
        }
        let lost_count = self.attempts.iter_mut().map(|it| usize::from(std::mem::take(&mut it.may_be_lost))).sum();
        self.reads.iter().filter(|read| read.is_durable).for_each(|read| self.check_read(read));
        lost_count
    }
}
