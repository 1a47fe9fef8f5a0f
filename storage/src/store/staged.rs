//! What an open transaction has staged in one chunk.
//!
//! Its rows form a delta of their own, whose small blocks are merged, and its removals are also kept as one set. So a search for
//! a key or an address stays quick in a transaction of very many statements. Rows that were spilled are in private segments.

use super::private_segment::{Garbage, PrivateSegment};
use super::relocation::Relocation;
use super::state::{CTID_READERS_MAX, StagedRemoval, StagedWrite};
use crate::delta::{Delta, DeltaBlock, DeltaRows, DeltaWrite};
use crate::redo::{Removal, RowSet, unite};
use arrow::array::BooleanArray;
use proto::{ChunkLayout, CommitSeq, QueryId, SubTxn};
use roaring::RoaringBitmap;
use segment::address::Part;
use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use wal::Lsn;

#[derive(Default)]
pub(super) struct StagedChunk {
    /// Rows that are not in the log yet. They hold their keys, but have no address, and nobody reads them.
    arriving: Vec<StagedWrite>,
    /// The other rows, with commit sequence 0. Until the commit, removals only mark them as withdrawn.
    delta: Delta,
    /// One for each write in `delta`.
    logged: Vec<LoggedWrite>,
    /// Ordered by number.
    segments: Vec<PrivateSegment>,
    /// Consecutive removals of one subtransaction are one entry.
    removals: Vec<StagedRemoval>,
    removals_bytes: usize,
    /// The union of `removals`.
    removed: Arc<RowSet>,
    /// The rows of `segments` that were rolled back. They are among the `removed` ones.
    discarded: RowSet,
    /// Nothing here belongs to a later subtransaction.
    sub_max: Option<SubTxn>,
    /// A scan has given out the addresses of the rows of earlier subtransactions.
    addressed_until: Option<SubTxn>,
    /// The most recent queries that have read `ColumnId::CTID`, each with the number of segments that it saw.
    ctid_readers: VecDeque<(QueryId, usize)>,
}

struct LoggedWrite {
    sub: SubTxn,
    part: Part,
    rows_count: u32,
    /// Shared by consecutive writes.
    layout: Arc<ChunkLayout>,
}

/// The rows of one block that its transaction has not removed again.
pub(super) struct RemainingRows {
    pub(super) layout: Arc<ChunkLayout>,
    all: Arc<DeltaRows>,
    /// `None`: the rows have no addresses yet.
    removed: Option<(DeltaBlock, Arc<RowSet>)>,
}

impl RemainingRows {
    /// All rows of the block, and the positions of those that are removed.
    pub(super) fn with_removed(&self) -> (&Arc<DeltaRows>, RoaringBitmap) {
        (&self.all, self.removed.as_ref().map(|(block, set)| block.positions_of(set)).unwrap_or_default())
    }

    /// Copies them if any is removed.
    pub(super) fn rows(&self) -> Arc<DeltaRows> {
        let (_, removed) = self.with_removed();
        if removed.is_empty() {
            return Arc::clone(&self.all);
        }
        let kept = (0..self.all.len() as u32).map(|row| !removed.contains(row));
        Arc::new(self.all.filtered(&BooleanArray::from(kept.collect::<Vec<_>>())))
    }
}

impl StagedChunk {
    pub(super) fn add_write(&mut self, write: StagedWrite) {
        self.sub_max = self.sub_max.max(Some(write.sub));
        self.arriving.push(write);
    }

    /// The record of rows that were added is in the log now, and they have this address.
    pub(super) fn set_logged(&mut self, rows: &Arc<DeltaRows>, part: Part) {
        let at = self.arriving.iter().position(|write| Arc::ptr_eq(&write.rows, rows));
        let StagedWrite { sub, layout, rows, .. } =
            self.arriving.remove(at.expect("nothing is discarded during a stage"));
        let same = self.logged.last().map(|last| Arc::clone(&last.layout)).filter(|last| **last == layout);
        let layout = same.unwrap_or_else(|| Arc::new(layout));
        self.logged.push(LoggedWrite { sub, part, rows_count: rows.len() as u32, layout });
        let write = DeltaWrite { part, seq: CommitSeq::ZERO, first_lsn: Lsn(0), commit_lsn: Lsn(0) };
        self.delta.push(DeltaBlock::new(rows, write));
    }

    pub(super) fn add_removal(&mut self, staged: StagedRemoval) {
        self.sub_max = self.sub_max.max(Some(staged.sub));
        add_to(Arc::make_mut(&mut self.removed), &staged);
        self.delta.withdraw(&staged.removal);
        if let Some(last) = self.removals.last_mut().filter(|last| last.sub == staged.sub) {
            self.removals_bytes -= last.removal.bytes;
            Arc::make_mut(&mut last.removal).absorb(&staged.removal);
            self.removals_bytes += last.removal.bytes;
        } else {
            self.removals_bytes += staged.removal.bytes;
            self.removals.push(staged);
        }
    }

    pub(super) fn take_removals(&mut self) -> Vec<StagedRemoval> {
        (self.removed, self.removals_bytes) = (Arc::default(), 0);
        self.delta.set_withdrawn(&self.removed);
        std::mem::take(&mut self.removals)
    }

    fn recount_removals(&mut self) {
        self.removed = Arc::new(union(self.removals.iter()));
        self.removals_bytes = self.removals.iter().map(|staged| staged.removal.bytes).sum();
        self.delta.set_withdrawn(&self.removed);
    }

    pub(super) fn add_segment(&mut self, private: PrivateSegment) {
        assert!(self.segments.last().is_none_or(|last| last.part() < private.part()), "one spill follows the other");
        self.segments.push(private);
    }

    /// Forgets rows that are in a segment now; whether somebody may hold their addresses.
    pub(super) fn forget_spilled(&mut self, relocation: &Relocation) -> bool {
        let sub_min = self.logged.extract_if(.., |write| relocation.has_moved(write.part)).map(|write| write.sub).min();
        self.delta.forget(&relocation.parts().collect());
        sub_min < self.addressed_until
    }

    /// Makes its removals follow their rows; whether there were any.
    pub(super) fn relocate(&mut self, relocation: &Relocation) -> bool {
        let any = self.removed.keys().any(|part| relocation.has_moved(*part));
        if any {
            for staged in &mut self.removals {
                relocation.translate(&mut staged.removal);
            }
            self.recount_removals();
        }
        any
    }

    /// The segments that lose only some of their rows when these subtransactions are discarded.
    pub(super) fn split_by(&self, subs: &Range<SubTxn>) -> impl Iterator<Item = &PrivateSegment> {
        self.segments.iter().filter(move |private| is_split(private, subs))
    }

    /// Forgets what was staged under these numbers. `spilled` has those rows of the segments that are `split_by` them.
    pub(super) fn discard(&mut self, subs: &Range<SubTxn>, spilled: &RowSet, garbage: &Garbage) {
        if self.sub_max < Some(subs.start) {
            return;
        }
        self.arriving.retain(|write| !subs.contains(&write.sub));
        let gone = self.logged.extract_if(.., |write| subs.contains(&write.sub)).map(|write| write.part);
        self.delta.forget(&gone.collect::<BTreeSet<_>>());
        if self.removals.extract_if(.., |staged| subs.contains(&staged.sub)).count() > 0 {
            self.recount_removals();
        } else {
            // A block that has lost rows has lost its marks.
            self.delta.set_withdrawn(&self.removed);
        }
        for mut private in std::mem::take(&mut self.segments) {
            if is_split(&private, subs) {
                let rows = RowSet::from([(private.part(), spilled[&private.part()].clone())]);
                unite(self.discarded.entry(private.part()).or_default(), &spilled[&private.part()]);
                // Under this number the removal is seen, and discarded, exactly when the segment is.
                self.add_removal(StagedRemoval { sub: private.sub_min, removal: Arc::new(Removal::of_set(rows)) });
                if subs.contains(&private.sub_max) {
                    private.sub_max = SubTxn(subs.start.0 - 1);
                }
            } else if subs.contains(&private.sub_min) {
                garbage.add(private.segment.path());
                continue;
            }
            self.segments.push(private);
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.arriving.is_empty() && self.logged.is_empty() && self.segments.is_empty() && self.removals.is_empty()
    }

    /// What it takes in memory.
    pub(super) fn bytes(&self) -> usize {
        self.delta.bytes() + self.arriving().map(|rows| rows.bytes).sum::<usize>() + self.removals_bytes
    }

    pub(super) fn spillable_bytes(&self) -> usize {
        self.delta.bytes()
    }

    pub(super) fn segments(&self) -> &[PrivateSegment] {
        &self.segments
    }

    /// The segments with rows of the subtransactions before `until`.
    pub(super) fn segments_before(&self, until: SubTxn) -> impl Iterator<Item = &PrivateSegment> {
        self.segments.iter().filter(move |private| private.sub_min < until)
    }

    /// The subtransaction and the number of rows of each write in `blocks`.
    pub(super) fn writes(&self) -> impl Iterator<Item = (Part, (SubTxn, u32))> {
        self.logged.iter().map(|write| (write.part, (write.sub, write.rows_count)))
    }

    pub(super) fn note_addressed(&mut self, until: SubTxn) {
        self.addressed_until = self.addressed_until.max(Some(until));
    }

    /// Notes that the query reads `ColumnId::CTID`. False if rows that it sees were spilled since it last did.
    pub(super) fn keeps_ctids(&mut self, query: QueryId, until: SubTxn) -> bool {
        let now = self.segments_before(until).count();
        if let Some((_, seen)) = self.ctid_readers.iter().find(|(reader, _)| *reader == query) {
            return *seen == now;
        }
        self.ctid_readers.truncate(CTID_READERS_MAX - 1);
        self.ctid_readers.push_front((query, now));
        true
    }

    pub(super) fn arriving(&self) -> impl Iterator<Item = &Arc<DeltaRows>> {
        self.arriving.iter().map(|write| &write.rows)
    }

    pub(super) fn in_memory(&self) -> impl Iterator<Item = &Arc<DeltaRows>> {
        self.blocks().iter().map(|block| &block.rows).chain(self.arriving())
    }

    pub(super) fn blocks(&self) -> &[DeltaBlock] {
        self.delta.blocks()
    }

    /// The blocks for a reader of the subtransactions before `until`. A later one may have withdrawn rows that it still sees.
    pub(super) fn blocks_before(&self, until: SubTxn) -> impl Iterator<Item = DeltaBlock> {
        let sees_all = self.sub_max < Some(until);
        self.blocks().iter().map(move |block| if sees_all { block.clone() } else { block.with_withdrawn_rows() })
    }

    /// That of the last write; `None` if there are only removals.
    pub(super) fn layout(&self) -> Option<&ChunkLayout> {
        let spilled = self.segments.last().map(|private| &*private.layout);
        self.logged.last().map(|write| &*write.layout).or(spilled)
    }

    /// The layout of the last write in `blocks`, with the keys that all of them were checked against.
    pub(super) fn common_layout(&self) -> Option<Arc<ChunkLayout>> {
        let mut layout = ChunkLayout::clone(&self.logged.last()?.layout);
        for same in self.logged.chunk_by(|a, b| Arc::ptr_eq(&a.layout, &b.layout)) {
            layout.keys.retain(|key| same[0].layout.keys.contains(key));
        }
        Some(Arc::new(layout))
    }

    /// How many rows a write or a segment has; `None` if it is not one of these.
    pub(super) fn rows_of(&self, part: Part) -> Option<u64> {
        if part.is_segment() {
            let at = self.segments.binary_search_by_key(&part, PrivateSegment::part).ok()?;
            return Some(self.segments[at].segment.record.rows);
        }
        self.delta.find(part).map(|(_, _, rows)| rows.len() as u64)
    }

    pub(super) fn removals(&self) -> &[StagedRemoval] {
        &self.removals
    }

    pub(super) fn removed(&self) -> &RowSet {
        &self.removed
    }

    pub(super) fn discarded(&self) -> &RowSet {
        &self.discarded
    }

    /// What it removes, except of its own rows in memory.
    pub(super) fn removed_elsewhere(&self) -> RowSet {
        let elsewhere = self.removed.iter().filter(|(part, _)| part.is_segment() || self.delta.find(**part).is_none());
        elsewhere.map(|(part, rows)| (*part, rows.clone())).collect()
    }

    pub(super) fn removes(&self, part: Part, row: u32) -> bool {
        self.removed.get(&part).is_some_and(|rows| rows.contains(row))
    }

    /// Whether the row is in a private segment, and no rollback can bring it back. Discarded rows are among these.
    pub(super) fn has_dropped(&self, part: Part, row: u32) -> bool {
        self.segments.iter().find(|private| private.part() == part).is_some_and(|private| {
            self.removals.iter().any(|staged| staged.sub == private.sub_min && staged.removal.contains(part, row))
        })
    }

    /// The rows that are hidden from a reader of the subtransactions before `until`: those that they have removed, and those
    /// in memory that later ones have added.
    pub(super) fn hidden(&self, until: SubTxn) -> Arc<RowSet> {
        if self.sub_max < Some(until) {
            return Arc::clone(&self.removed);
        }
        let mut hidden = union(self.removals.iter().filter(|staged| staged.sub < until));
        for write in self.logged.iter().filter(|write| write.sub >= until) {
            hidden.entry(write.part).or_default().insert_range(0..write.rows_count);
        }
        Arc::new(hidden)
    }

    /// Its rows in memory, block by block.
    pub(super) fn remaining(&self) -> Vec<RemainingRows> {
        let layout = self.common_layout();
        let logged = self.blocks().iter().map(|block| RemainingRows {
            layout: layout.clone().expect("a block has a write"),
            all: Arc::clone(&block.rows),
            removed: Some((block.clone(), Arc::clone(&self.removed))),
        });
        let arriving = self.arriving.iter().map(|write| RemainingRows {
            layout: Arc::new(write.layout.clone()),
            all: Arc::clone(&write.rows),
            removed: None,
        });
        logged.chain(arriving).collect()
    }
}

fn is_split(private: &PrivateSegment, subs: &Range<SubTxn>) -> bool {
    let overlaps = private.sub_min < subs.end && subs.start <= private.sub_max;
    overlaps && !(subs.contains(&private.sub_min) && subs.contains(&private.sub_max))
}

fn add_to(set: &mut RowSet, staged: &StagedRemoval) {
    for (part, rows) in &staged.removal.parts {
        unite(set.entry(*part).or_default(), rows);
    }
}

fn union<'a>(removals: impl Iterator<Item = &'a StagedRemoval>) -> RowSet {
    let mut set = RowSet::new();
    removals.for_each(|staged| add_to(&mut set, staged));
    set
}
