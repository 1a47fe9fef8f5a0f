//! A block of the delta: rows of one or more committed writes, and which of them were removed since.

use super::rows::DeltaRows;
use crate::manifest::deletes;
use crate::redo::{Removal, RowSet};
use arrow::array::{ArrayRef, BooleanArray, BooleanBufferBuilder, Int64Array};
use proto::{ColumnId, CommitSeq, ReplicaId};
use roaring::RoaringBitmap;
use segment::Seqs;
use segment::address::{Ctids, Part, PartDeletes};
use std::collections::BTreeSet;
use std::ops::{Range, RangeInclusive};
use std::sync::{Arc, LazyLock};
use wal::Lsn;

pub static NO_ROWS: LazyLock<RoaringBitmap> = LazyLock::new(RoaringBitmap::new);

/// What is known of a write's rows beyond their values.
#[derive(Debug, Clone, Copy)]
pub struct DeltaWrite {
    pub part: Part,
    /// The commit that made them visible.
    pub seq: CommitSeq,
    /// The log is needed from here on as long as they are not sealed.
    pub first_lsn: Lsn,
    pub commit_lsn: Lsn,
}

#[derive(Clone)]
pub struct DeltaBlock {
    pub rows: Arc<DeltaRows>,
    writes: Arc<Writes>,
    /// Committed removals, by position in the block.
    deletes: Arc<PartDeletes>,
    /// The positions of staged rows that their transaction has removed again. They let a search pass over the earlier versions of a
    /// row that it changes often. Some may be missing here, because the transaction's removals are what counts.
    withdrawn: Option<Arc<RoaringBitmap>>,
}

struct Writes {
    /// In the order of the rows, with the position of the first.
    list: Vec<(u32, DeltaWrite)>,
    /// Where each part is in the list, by part.
    places: Vec<(Part, u32)>,
    /// The first and the last of them: most searches end here.
    parts: RangeInclusive<Part>,
    seq_max: CommitSeq,
}

impl Writes {
    fn new(list: Vec<(u32, DeltaWrite)>) -> Writes {
        let mut places = list.iter().zip(0..).map(|((_, write), at)| (write.part, at)).collect::<Vec<_>>();
        places.sort_unstable();
        let parts = places[0].0..=places[places.len() - 1].0;
        let seq_max = list.iter().map(|(_, write)| write.seq).max().expect("a block has a write");
        Writes { list, places, parts, seq_max }
    }
}

impl DeltaBlock {
    pub fn new(rows: Arc<DeltaRows>, write: DeltaWrite) -> DeltaBlock {
        DeltaBlock { rows, writes: Arc::new(Writes::new(vec![(0, write)])), deletes: Arc::default(), withdrawn: None }
    }

    /// One block of several that are alike, in their order.
    pub(super) fn merged(blocks: &[DeltaBlock]) -> DeltaBlock {
        let rows = DeltaRows::concatenated(&blocks.iter().map(|block| block.rows.as_ref()).collect::<Vec<_>>());
        let mut list = Vec::with_capacity(blocks.iter().map(|block| block.writes.list.len()).sum());
        let (mut base, mut withdrawn) = (0, RoaringBitmap::new());
        for block in blocks {
            list.extend(block.writes.list.iter().map(|(start, write)| (base + start, *write)));
            withdrawn.extend(block.withdrawn().iter().map(|position| base + position));
            base += block.len();
        }
        let removed = blocks.iter().map(|block| (block.len() as usize, Some(block.deletes.as_ref())));
        let deletes = Arc::new(deletes::carried(removed, None));
        let withdrawn = (!withdrawn.is_empty()).then(|| Arc::new(withdrawn));
        DeltaBlock { rows: Arc::new(rows), writes: Arc::new(Writes::new(list)), deletes, withdrawn }
    }

    /// Staged rows as a commit adds them to its chunk.
    pub fn committed(&self, seq: CommitSeq, first_lsn: Lsn, commit_lsn: Lsn) -> DeltaBlock {
        let list = self.writes.list.iter();
        let list = list.map(|(start, write)| (*start, DeltaWrite { part: write.part, seq, first_lsn, commit_lsn }));
        DeltaBlock { writes: Arc::new(Writes::new(list.collect())), ..self.with_withdrawn_rows() }
    }

    /// The same for a reader to whom the transaction's removals may not apply.
    pub fn with_withdrawn_rows(&self) -> DeltaBlock {
        DeltaBlock { withdrawn: None, ..self.clone() }
    }

    pub fn withdrawn(&self) -> &RoaringBitmap {
        self.withdrawn.as_deref().unwrap_or(&NO_ROWS)
    }

    pub(super) fn withdraw(&mut self, positions: RoaringBitmap) {
        if !positions.is_empty() {
            *Arc::make_mut(self.withdrawn.get_or_insert_default()) |= positions;
        }
    }

    #[allow(clippy::len_without_is_empty, reason = "callers need the count")]
    pub fn len(&self) -> u32 {
        self.rows.len() as u32
    }

    pub fn bytes(&self) -> usize {
        self.rows.bytes + (self.writes.list.len() - 1) * (size_of::<(u32, DeltaWrite)>() + size_of::<(Part, u32)>())
    }

    pub fn writes(&self) -> impl Iterator<Item = &DeltaWrite> {
        self.writes.list.iter().map(|(_, write)| write)
    }

    /// Each write, and where its rows are.
    pub fn parts(&self) -> impl Iterator<Item = (Part, Range<u32>)> {
        self.writes().enumerate().map(|(at, write)| (write.part, self.range(at)))
    }

    pub fn deletes(&self) -> &PartDeletes {
        &self.deletes
    }

    /// The write, and where its rows are.
    pub fn find(&self, part: Part) -> Option<(&DeltaWrite, Range<u32>)> {
        if !self.writes.parts.contains(&part) {
            return None;
        }
        self.place(part).map(|at| (&self.writes.list[at].1, self.range(at)))
    }

    fn place(&self, part: Part) -> Option<usize> {
        let at = self.writes.places.binary_search_by_key(&part, |(part, _)| *part).ok()?;
        Some(self.writes.places[at].1 as usize)
    }

    fn range(&self, at: usize) -> Range<u32> {
        let end = self.writes.list.get(at + 1).map_or(self.len(), |(start, _)| *start);
        self.writes.list[at].0..end
    }

    /// The address of a row: its part, and its position in that.
    pub fn address(&self, position: u32) -> (Part, u32) {
        let (start, write) = self.write_at(position);
        (write.part, position - start)
    }

    /// The write that a row came with, and the position of its first row.
    pub fn write_at(&self, position: u32) -> &(u32, DeltaWrite) {
        &self.writes.list[self.writes.list.partition_point(|(start, _)| *start <= position) - 1]
    }

    /// One of the columns that make an address, for some positions.
    pub(crate) fn address_column(
        &self,
        chunk: ReplicaId,
        id: ColumnId,
        positions: &Int64Array,
        ctids: &Ctids,
    ) -> Option<ArrayRef> {
        let each = |value: &dyn Fn(u32) -> i64| -> ArrayRef {
            Arc::new(positions.values().iter().map(|position| value(*position as u32)).collect::<Int64Array>())
        };
        match id {
            ColumnId::CHUNK => Some(each(&|_| i64::from(chunk.0))),
            ColumnId::PART => Some(each(&|position| self.address(position).0.0)),
            ColumnId::ROW => Some(each(&|position| i64::from(self.address(position).1))),
            ColumnId::CTID => Some(ctids.column(positions.values().iter().map(|at| self.address(*at as u32)))),
            _ => None,
        }
    }

    /// Hides rows from snapshots at or above the commit. Gives the parts that have no row left, and which commit took the
    /// last one.
    pub(super) fn remove(&mut self, removal: &Removal, seq: CommitSeq) -> Vec<(CommitSeq, Part)> {
        let positions = self.positions(removal);
        if positions.is_empty() {
            return Vec::new();
        }
        Arc::make_mut(&mut self.deletes).add(seq, &positions);
        let touched = removal.parts.iter().filter_map(|(part, _)| Some((*part, self.find(*part)?.1)));
        touched.filter_map(|(part, rows)| Some((self.deletes.all_removed_by(&rows)?, part))).collect()
    }

    /// The positions of what a removal takes here.
    pub fn positions(&self, removal: &Removal) -> RoaringBitmap {
        let mut positions = RoaringBitmap::new();
        let mut also = |start: u32, rows: &RoaringBitmap| positions.extend(rows.iter().map(|row| start + row));
        if self.writes.list.len() < removal.parts.len() {
            for (start, write) in &self.writes.list {
                removal.of(write.part).into_iter().for_each(|rows| also(*start, rows));
            }
        } else {
            for (part, rows) in &removal.parts {
                self.find(*part).into_iter().for_each(|(_, range)| also(range.start, rows));
            }
        }
        positions
    }

    /// The positions of the set's rows that are here.
    pub fn positions_of(&self, set: &RowSet) -> RoaringBitmap {
        let here =
            set.range(self.writes.parts.clone()).filter_map(|(part, rows)| Some((self.find(*part)?.1.start, rows)));
        // Later writes have lower parts, and a bitmap grows fastest at its end.
        here.rev().flat_map(|(start, rows)| rows.iter().map(move |row| start + row)).collect()
    }

    /// The positions of the rows that these commits have added.
    pub fn added_by(&self, seqs: &RangeInclusive<CommitSeq>) -> RoaringBitmap {
        let mut added = RoaringBitmap::new();
        if self.writes.seq_max >= *seqs.start() {
            for (at, _) in self.writes().enumerate().filter(|(_, write)| seqs.contains(&write.seq)) {
                added.insert_range(self.range(at));
            }
        }
        added
    }

    /// What a snapshot does not see; `None`: it sees no row.
    pub fn hidden(&self, snapshot: CommitSeq) -> Option<Arc<RoaringBitmap>> {
        // No commit has removed a staged row.
        let mut hidden = self.withdrawn.clone().unwrap_or_else(|| self.deletes.hidden(snapshot));
        if self.writes.seq_max > snapshot {
            let rows = Arc::make_mut(&mut hidden);
            for at in (0..self.writes.list.len()).filter(|at| self.writes.list[*at].1.seq > snapshot) {
                rows.insert_range(self.range(at));
            }
        }
        (hidden.len() < u64::from(self.len())).then_some(hidden)
    }

    /// What is left without some of the writes: none, or as it was, or a new block.
    pub(super) fn without(self, leaves: impl Fn(&DeltaWrite) -> bool) -> Option<DeltaBlock> {
        let staying = (0..self.writes.list.len()).filter(|at| !leaves(&self.writes.list[*at].1)).collect::<Vec<_>>();
        self.keeping(&staying)
    }

    /// What is left with only these writes.
    pub(super) fn only(&self, parts: &BTreeSet<Part>) -> Option<DeltaBlock> {
        let mut staying =
            parts.range(self.writes.parts.clone()).filter_map(|part| self.place(*part)).collect::<Vec<_>>();
        staying.sort_unstable();
        self.keeping(&staying)
    }

    /// `staying` has ascending places in the list of writes.
    fn keeping(&self, staying: &[usize]) -> Option<DeltaBlock> {
        if staying.is_empty() || staying.len() == self.writes.list.len() {
            return staying.first().map(|_| self.clone());
        }
        let (mut mask, mut gone) = (BooleanBufferBuilder::new(self.len() as usize), RoaringBitmap::new());
        let mut keep = |rows: Range<u32>| {
            gone.insert_range(mask.len() as u32..rows.start);
            mask.append_n(rows.start as usize - mask.len(), false);
            mask.append_n(rows.len(), true);
        };
        let (mut list, mut next) = (Vec::with_capacity(staying.len()), 0);
        for at in staying {
            list.push((next, self.writes.list[*at].1));
            next += self.range(*at).len() as u32;
            keep(self.range(*at));
        }
        keep(self.len()..self.len());
        let rows = Arc::new(self.rows.filtered(&BooleanArray::new(mask.finish(), None)));
        let deletes = Arc::new(self.deletes.leaving_out(&gone));
        Some(DeltaBlock { rows, writes: Arc::new(Writes::new(list)), deletes, withdrawn: None })
    }

    /// The commit of each row.
    pub fn seqs(&self) -> Seqs {
        Seqs::Runs(self.writes().enumerate().map(|(at, write)| (write.seq.0 as i64, self.range(at).len())).collect())
    }
}
