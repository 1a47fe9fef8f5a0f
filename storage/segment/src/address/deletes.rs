//! Which rows of a part have been removed, and by which commits. No row is removed twice.

use proto::CommitSeq;
use roaring::RoaringBitmap;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::{Bound, Range, RangeBounds};
use std::sync::Arc;

/// What a set costs beyond its serialized size.
pub const SET_OVERHEAD_BYTES: usize = 256;
/// What a part needs to remember a commit that removed few rows.
const COMMIT_BYTES: usize = 32;
const FEW_ROWS_MAX: usize = 3;

/// Committed removals of one part.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct PartDeletes {
    all: Arc<RoaringBitmap>,
    by_seq: BTreeMap<CommitSeq, RemovedRows>,
    /// How many of these are bitmaps.
    bitmaps_count: usize,
}

/// What one commit has removed. There may be millions of commits, and most remove a row or two.
#[derive(Debug, Clone, PartialEq)]
enum RemovedRows {
    Few { count: u8, rows: [u32; FEW_ROWS_MAX] },
    Many(Arc<RoaringBitmap>),
}

impl RemovedRows {
    fn new(set: &RoaringBitmap) -> RemovedRows {
        if set.len() > FEW_ROWS_MAX as u64 {
            return RemovedRows::Many(Arc::new(set.clone()));
        }
        let mut rows = [0; FEW_ROWS_MAX];
        rows.iter_mut().zip(set).for_each(|(slot, row)| *slot = row);
        RemovedRows::Few { count: set.len() as u8, rows }
    }

    fn len(&self) -> u64 {
        match self {
            RemovedRows::Few { count, .. } => u64::from(*count),
            RemovedRows::Many(set) => set.len(),
        }
    }

    fn set(&self) -> Cow<'_, RoaringBitmap> {
        match self {
            RemovedRows::Few { count, rows } => Cow::Owned(rows[..usize::from(*count)].iter().collect()),
            RemovedRows::Many(set) => Cow::Borrowed(set),
        }
    }
}

impl PartDeletes {
    pub fn add(&mut self, seq: CommitSeq, rows: &RoaringBitmap) {
        if rows.is_empty() {
            return;
        }
        // A union copies each container that it changes.
        match rows.len() <= FEW_ROWS_MAX as u64 {
            true => Arc::make_mut(&mut self.all).extend(rows),
            false => *Arc::make_mut(&mut self.all) |= rows,
        }
        let removed = match self.by_seq.get_mut(&seq) {
            Some(RemovedRows::Many(known)) => return *Arc::make_mut(known) |= rows,
            Some(few) => RemovedRows::new(&(few.set().as_ref() | rows)),
            None => RemovedRows::new(rows),
        };
        self.bitmaps_count += usize::from(matches!(removed, RemovedRows::Many(_)));
        self.by_seq.insert(seq, removed);
    }

    /// A tree that was filled in ascending order is half empty.
    pub fn shrink_to_fit(&mut self) {
        self.by_seq = std::mem::take(&mut self.by_seq).into_iter().collect();
    }

    /// About the memory that grows with the number of commits.
    pub fn bytes(&self) -> usize {
        self.by_seq.len() * COMMIT_BYTES + self.bitmaps_count * SET_OVERHEAD_BYTES
    }

    pub fn all(&self) -> &RoaringBitmap {
        &self.all
    }

    pub fn by_seq(&self) -> impl Iterator<Item = (CommitSeq, Cow<'_, RoaringBitmap>)> {
        self.within(..)
    }

    /// The removals of these commits.
    pub fn within(
        &self,
        seqs: impl RangeBounds<CommitSeq>,
    ) -> impl Iterator<Item = (CommitSeq, Cow<'_, RoaringBitmap>)> {
        let from_start = self.by_seq.range((seqs.start_bound().cloned(), Bound::Unbounded));
        from_start.take_while(move |(seq, _)| seqs.contains(seq)).map(|(seq, rows)| (*seq, rows.set()))
    }

    /// The last commit up to `until` that has removed a row.
    pub fn last_commit(&self, until: CommitSeq) -> Option<CommitSeq> {
        self.by_seq.range(..=until).next_back().map(|(seq, _)| *seq)
    }

    /// Each commit, with the number of rows that were removed up to it.
    pub fn running_counts(&self) -> impl Iterator<Item = (CommitSeq, u64)> {
        self.by_seq.iter().scan(0, |count, (seq, rows)| {
            *count += rows.len();
            Some((*seq, *count))
        })
    }

    /// The removals that are left when some removed rows are gone for good; positions close the gaps.
    pub fn leaving_out(&self, gone: &RoaringBitmap) -> PartDeletes {
        let mut left = PartDeletes::default();
        for (seq, rows) in self.by_seq() {
            let rows = rows.as_ref() - gone;
            // A position sinks by the number of rows that go before it.
            left.add(seq, &rows.iter().map(|row| row - gone.rank(row) as u32).collect());
        }
        left
    }

    /// Which commit removed the last of these rows; `None` while one is left.
    pub fn all_removed_by(&self, rows: &Range<u32>) -> Option<CommitSeq> {
        let count = |removed: &RoaringBitmap| removed.range_cardinality(rows.clone());
        if rows.is_empty() || count(&self.all) < rows.len() as u64 {
            return None;
        }
        self.by_seq.iter().rev().find(|(_, removed)| count(&removed.set()) > 0).map(|(seq, _)| *seq)
    }

    /// What a snapshot does not see.
    pub fn hidden(&self, snapshot: CommitSeq) -> Arc<RoaringBitmap> {
        let mut hidden = Arc::clone(&self.all);
        // Readers are mostly young, so that little comes after them; and no row is removed twice.
        let later = self.by_seq.range((Bound::Excluded(snapshot), Bound::Unbounded));
        later.for_each(|(_, rows)| *Arc::make_mut(&mut hidden) -= rows.set().as_ref());
        hidden
    }
}
