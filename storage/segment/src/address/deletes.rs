//! Which rows of a part have been removed, and by which commits. No row is removed twice.
//!
//! There may be millions of commits, and most remove a row or two. So all but the latest small ones are kept in a `pack`.

use super::pack::{self, Pack};
use proto::CommitSeq;
use roaring::RoaringBitmap;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::{Bound, Range, RangeBounds};
use std::sync::Arc;

/// What a set costs beyond its serialized size.
pub const SET_OVERHEAD_BYTES: usize = 256;
const PACK_OVERHEAD_BYTES: usize = 64;
const ENTRY_BYTES: usize = 32;
const FEW_ROWS_MAX: usize = 3;
const PACKED_COMMITS_MIN: usize = 4;

/// Committed removals of one part.
#[derive(Debug, Clone, Default)]
pub struct PartDeletes {
    all: Arc<RoaringBitmap>,
    /// By their last commits. No entry lies between the commits of another.
    entries: BTreeMap<CommitSeq, Entry>,
    bytes: usize,
    /// The commits that have been added at the end since the last packing.
    appended_count: usize,
}

#[derive(Debug, Clone)]
enum Entry {
    Few { count: u8, rows: [u32; FEW_ROWS_MAX] },
    Many(Arc<RoaringBitmap>),
    Packed(Pack),
}

impl Entry {
    fn new(set: RoaringBitmap) -> Entry {
        if set.len() > FEW_ROWS_MAX as u64 {
            return Entry::Many(Arc::new(set));
        }
        let mut rows = [0; FEW_ROWS_MAX];
        rows.iter_mut().zip(&set).for_each(|(slot, row)| *slot = row);
        Entry::Few { count: set.len() as u8, rows }
    }

    fn bytes(&self) -> usize {
        match self {
            Entry::Few { .. } => ENTRY_BYTES,
            Entry::Many(set) => ENTRY_BYTES + SET_OVERHEAD_BYTES + set.serialized_size(),
            Entry::Packed(pack) => ENTRY_BYTES + PACK_OVERHEAD_BYTES + pack.bytes().len(),
        }
    }

    /// The number of rows, unless it is a pack.
    fn count(&self) -> Option<u64> {
        match self {
            Entry::Few { count, .. } => Some(u64::from(*count)),
            Entry::Many(set) => Some(set.len()),
            Entry::Packed(_) => None,
        }
    }

    fn set(&self) -> Option<Cow<'_, RoaringBitmap>> {
        match self {
            Entry::Few { count, rows } => Some(Cow::Owned(rows[..usize::from(*count)].iter().collect())),
            Entry::Many(set) => Some(Cow::Borrowed(&**set)),
            Entry::Packed(_) => None,
        }
    }

    fn pack(&self) -> Option<&Pack> {
        if let Entry::Packed(pack) = self { Some(pack) } else { None }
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
        if self.last_commit(CommitSeq::MAX) < Some(seq) {
            if self.appended_count == pack::COMMITS_MAX {
                self.shrink_to_fit();
            }
            self.appended_count += 1;
        } else if let Some(pack) = self.pack_around(seq).cloned() {
            // Its last commit replaces it.
            pack.commits().for_each(|(seq, rows)| self.insert(seq, Entry::new(rows.collect())));
        }
        let known = self.entries.remove(&seq);
        self.bytes -= known.as_ref().map_or(0, Entry::bytes);
        let known = match known {
            Some(Entry::Many(set)) => Arc::unwrap_or_clone(set),
            other => other.and_then(|few| few.set().map(Cow::into_owned)).unwrap_or_default(),
        };
        self.insert(seq, Entry::new(known | rows));
    }

    /// Returns false, and adds nothing, unless its commits come after all others.
    pub fn append(&mut self, pack: Pack) -> bool {
        let mut last = pack.first_commit();
        if self.last_commit(CommitSeq::MAX) >= Some(last) {
            return false;
        }
        let all = Arc::make_mut(&mut self.all);
        for (seq, rows) in pack.commits() {
            all.extend(rows);
            last = seq;
        }
        self.insert(last, Entry::Packed(pack));
        true
    }

    /// Packs the small commits, and builds the tree anew: one that was filled in ascending order is half empty.
    pub fn shrink_to_fit(&mut self) {
        let (entries, mut kept) = (Vec::from_iter(std::mem::take(&mut self.entries)), Vec::new());
        let is_small = |entry: &Entry| entry.count().is_some_and(|count| count <= pack::ROWS_MAX);
        let runs = entries.chunk_by(|one, next| is_small(&one.1) && is_small(&next.1));
        for run in runs.flat_map(|run| run.chunks(pack::COMMITS_MAX)) {
            if run.len() < PACKED_COMMITS_MIN {
                kept.extend_from_slice(run);
                continue;
            }
            let commits = run.iter().map(|(seq, entry)| (*seq, Vec::from_iter(&*entry.set().expect("it is small"))));
            kept.push((run[run.len() - 1].0, Entry::Packed(Pack::new(&commits.collect::<Vec<_>>()))));
        }
        self.entries = kept.into_iter().collect();
        (self.bytes, self.appended_count) = (self.entries.values().map(Entry::bytes).sum(), 0);
    }

    /// About the memory that grows with the number of commits.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn all(&self) -> &RoaringBitmap {
        &self.all
    }

    pub fn by_seq(&self) -> impl Iterator<Item = (CommitSeq, Cow<'_, RoaringBitmap>)> {
        self.within(..)
    }

    /// In the order of their commits. With the `unpacked` commits, these are all.
    pub fn packs(&self) -> impl Iterator<Item = &Pack> {
        self.entries.values().filter_map(Entry::pack)
    }

    pub fn unpacked(&self) -> impl Iterator<Item = (CommitSeq, Cow<'_, RoaringBitmap>)> {
        self.entries.iter().filter_map(|(seq, entry)| Some((*seq, entry.set()?)))
    }

    /// The removals of these commits.
    pub fn within(
        &self,
        seqs: impl RangeBounds<CommitSeq>,
    ) -> impl Iterator<Item = (CommitSeq, Cow<'_, RoaringBitmap>)> {
        let from_start = (seqs.start_bound().cloned(), Bound::<CommitSeq>::Unbounded);
        let commits = self.entries.range(from_start).flat_map(move |(last, entry)| {
            let packed =
                entry.pack().into_iter().flat_map(Pack::commits).filter(move |(seq, _)| from_start.contains(seq));
            let packed = packed.map(|(seq, rows)| (seq, Cow::<RoaringBitmap>::Owned(rows.collect::<RoaringBitmap>())));
            packed.chain(entry.set().map(|rows| (*last, rows)))
        });
        commits.take_while(move |(seq, _)| seqs.contains(seq))
    }

    /// The last commit up to `until` that has removed a row.
    pub fn last_commit(&self, until: CommitSeq) -> Option<CommitSeq> {
        match self.pack_around(until) {
            Some(pack) => pack.commits().map(|(seq, _)| seq).take_while(|seq| *seq <= until).last(),
            None => self.entries.range(..=until).next_back().map(|(seq, _)| *seq),
        }
    }

    /// Each commit, with the number of rows that were removed up to it.
    pub fn running_counts(&self) -> impl Iterator<Item = (CommitSeq, u64)> {
        let counts = self.entries.iter().flat_map(|(last, entry)| {
            let packed = entry.pack().into_iter().flat_map(Pack::commits).map(|(seq, rows)| (seq, rows.len() as u64));
            packed.chain(entry.count().map(|count| (*last, count)))
        });
        counts.scan(0, |sum, (seq, count)| {
            *sum += count;
            Some((seq, *sum))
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

    /// The removals of these rows.
    pub fn only(&self, wanted: &RoaringBitmap) -> PartDeletes {
        let mut left = PartDeletes::default();
        self.by_seq().for_each(|(seq, rows)| left.add(seq, &(rows.as_ref() & wanted)));
        left
    }

    /// Which commit removed the last of these rows; `None` while one is left.
    pub fn all_removed_by(&self, rows: &Range<u32>) -> Option<CommitSeq> {
        let count = |removed: &RoaringBitmap| removed.range_cardinality(rows.clone());
        if rows.is_empty() || count(&self.all) < rows.len() as u64 {
            return None;
        }
        self.entries.iter().rev().find_map(|(last, entry)| {
            let first = entry.pack().map_or(*last, Pack::first_commit);
            self.within(first..=*last).filter(|(_, removed)| count(removed) > 0).map(|(seq, _)| seq).max()
        })
    }

    /// What a snapshot does not see.
    pub fn hidden(&self, snapshot: CommitSeq) -> Arc<RoaringBitmap> {
        let mut hidden = Arc::clone(&self.all);
        // Readers are mostly young, so that little comes after them; and no row is removed twice.
        let later = self.within((Bound::Excluded(snapshot), Bound::Unbounded));
        later.for_each(|(_, rows)| *Arc::make_mut(&mut hidden) -= rows.as_ref());
        hidden
    }

    fn pack_around(&self, seq: CommitSeq) -> Option<&Pack> {
        self.entries.range(seq..).next()?.1.pack().filter(|pack| pack.first_commit() <= seq)
    }

    fn insert(&mut self, last: CommitSeq, entry: Entry) {
        self.bytes += entry.bytes();
        self.bytes -= self.entries.insert(last, entry).map_or(0, |former| former.bytes());
    }
}

impl PartialEq for PartDeletes {
    fn eq(&self, other: &PartDeletes) -> bool {
        self.all == other.all && self.by_seq().eq(other.by_seq())
    }
}
