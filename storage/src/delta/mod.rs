//! A chunk's delta: committed rows that are in no segment yet, in memory, as blocks in the order of the commits.
//!
//! Each write comes as a block of its own. Neighbouring small blocks are merged, eight at a time, so that a reader, or a
//! search for a key, meets few of them however small the commits were; a row is copied about once for each power of eight
//! rows that come after it. An address names the write (`Part`) and the row in it, wherever the block lies.
//!
//! A write passes the chunk's `intake`. Its texts get codes from a `dictionary`, or are kept as `segment::uuids` or plain if they do not
//! repeat, and `watermarks` find out which of its rows could violate a unique key. `budget` bounds the memory of both. The result
//! is `rows`, with statistics and an index for each `column`.
//!
//! A `scan` has a `view` of each block. It skips rows by a `filter`, a `lookup` of their key, their `metadata`, or because only
//! `last_rows` or `selected` series are wanted. Versions that only reads of the past need are `retired`.
//! A best-first scan reads the blocks in the order of their `ranks`. The `series_index` finds series here and in segments.
//! The `indexes` of the table select and order the rows of the blocks that scans have wanted them for.
//!
//! It knows nothing of transactions, and writes no files: the store decides what enters a delta and when it is sealed.
//!
//! Invariants
//! - The rows of a block never change, so a reader that has cloned the block needs no lock.
//! - Merging blocks changes no address.

pub mod series_index;

mod block;
mod budget;
mod column;
mod dictionary;
mod entries;
mod filter;
mod id_filter;
mod indexes;
mod intake;
mod last_rows;
mod lookup;
mod metadata;
mod ranks;
mod request;
mod retired;
mod rows;
mod scan;
mod selected;
mod short_texts;
mod verdict;
mod view;
mod watermarks;

pub use block::{DeltaBlock, DeltaWrite, NO_ROWS};
pub use column::{Bounds, compact, integers, is_integer};
pub(crate) use dictionary::Dictionary;
pub use dictionary::SharedEntries;
pub use indexes::{BlockLookups, IndexQueue};
pub use intake::Intakes;
pub use lookup::KeyLookup;
pub use request::ScanRequest;
pub use retired::Retired;
pub use rows::{DeltaRows, bounds};
pub use scan::DeltaScan;
pub(crate) use selected::KeyDictionary;
pub use view::DeltaView;
pub use watermarks::{Arrival, Stamp};

use crate::redo::{Removal, RowSet};
use proto::CommitSeq;
use roaring::RoaringBitmap;
use segment::address::Part;
use std::collections::BTreeSet;
use std::ops::Range;
use wal::Lsn;

/// A size at which the code takes another path. The store's tests have few rows, and must meet all paths.
const fn threshold(usual: usize, in_tests: usize) -> usize {
    if cfg!(test) { in_tests } else { usual }
}

/// So many neighbours of about one size are merged. Tests have few rows, and should meet merged blocks.
const MERGED_BLOCKS: usize = threshold(8, 3);
/// Blocks that have more rows or bytes stay as they are: what a reader does once for each no longer matters.
const SMALL_ROWS: u32 = 2048;
const SMALL_BYTES: usize = 256 << 10;
/// More small blocks than that are what versions that went have left behind.
const SMALL_BLOCKS_MAX: usize = MERGED_BLOCKS * 4;

#[derive(Default)]
pub struct Delta {
    blocks: Vec<DeltaBlock>,
    bytes: usize,
    /// That of all blocks together.
    stamp: Option<Stamp>,
}

impl Delta {
    pub fn blocks(&self) -> &[DeltaBlock] {
        &self.blocks
    }

    /// The blocks that may have a key of the write that arrived so.
    pub fn blocks_to_search(&self, arrival: Option<&Arrival>) -> &[DeltaBlock] {
        let is_newer = arrival.is_some_and(|arrival| arrival.late.is_none() && arrival.covers(self.stamp.as_ref()));
        if is_newer { &[] } else { &self.blocks }
    }

    pub fn writes(&self) -> impl Iterator<Item = &DeltaWrite> {
        self.blocks.iter().flat_map(|block| block.writes())
    }

    pub fn is_empty(&self) -> bool {
        self.blocks.is_empty()
    }

    /// What it takes in memory.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Rows that are not removed.
    pub fn rows_count(&self) -> u64 {
        self.blocks.iter().map(|block| u64::from(block.len()) - block.deletes().all().len()).sum()
    }

    pub fn push(&mut self, block: DeltaBlock) {
        self.bytes += block.bytes();
        let earlier = (!self.is_empty()).then(|| self.stamp.take());
        self.stamp = Stamp::common(earlier.into_iter().chain([block.rows.stamp.clone()]));
        self.blocks.push(block);
        while let Some(first) = self.due() {
            if !self.merge(first..self.blocks.len(), u32::MAX) {
                break;
            }
        }
    }

    /// From where on the last blocks are to be merged: eight are of one size, and none behind them is larger.
    fn due(&self) -> Option<usize> {
        let (mut largest, mut count) = (0, 0);
        let last = self.blocks.iter().enumerate().rev().take(MERGED_BLOCKS * MERGED_BLOCKS);
        for (at, block) in last.take_while(|(_, block)| is_small(block)) {
            let size = size_class(block);
            if size > largest {
                (largest, count) = (size, 0);
            }
            count += usize::from(size == largest);
            if count == MERGED_BLOCKS {
                return Some(at);
            }
        }
        None
    }

    /// Puts neighbours together up to so many rows, where they are small and alike. Whether there were any.
    fn merge(&mut self, range: Range<usize>, rows_max: u32) -> bool {
        let mut groups: Vec<Vec<DeltaBlock>> = Vec::new();
        for block in &self.blocks[range.clone()] {
            let fits = |group: &Vec<DeltaBlock>| {
                let rows = group.iter().map(DeltaBlock::len).sum::<u32>();
                is_small(&group[0])
                    && rows.saturating_add(block.len()) <= rows_max
                    && group[0].rows.is_like(&block.rows)
                    && (group[0].rows.has_forms_of(&block.rows) || group.iter().chain([block]).all(is_tiny))
            };
            match groups.last_mut().filter(|group| is_small(block) && fits(group)) {
                Some(group) => group.push(block.clone()),
                None => groups.push(vec![block.clone()]),
            }
        }
        let merges = groups.len() < range.len();
        if merges {
            let merged = groups.into_iter().map(|mut group| match group.len() {
                1 => group.remove(0),
                _ => DeltaBlock::merged(&group),
            });
            self.blocks.splice(range, merged);
            self.count_bytes();
        }
        merges
    }

    fn count_bytes(&mut self) {
        self.bytes = self.blocks.iter().map(DeltaBlock::bytes).sum();
    }

    /// The write, the block that has it, and where its rows are in that.
    pub fn find(&self, part: Part) -> Option<(&DeltaBlock, &DeltaWrite, Range<u32>)> {
        // Who asks mostly means a young one.
        self.blocks.iter().rev().find_map(|block| block.find(part).map(|(write, rows)| (block, write, rows)))
    }

    /// Hides rows from snapshots at or above the commit. Gives the parts that have no row left, and which commit took the
    /// last one.
    pub fn remove(&mut self, removal: &Removal, seq: CommitSeq) -> Vec<(CommitSeq, Part)> {
        self.blocks.iter_mut().flat_map(|block| block.remove(removal, seq)).collect()
    }

    /// For staged rows: notes that their transaction has removed these.
    pub fn withdraw(&mut self, removal: &Removal) {
        self.blocks.iter_mut().for_each(|block| block.withdraw(block.positions(removal)));
    }

    /// As `withdraw`, for all that the transaction removes now.
    pub fn set_withdrawn(&mut self, removed: &RowSet) {
        for block in &mut self.blocks {
            *block = block.with_withdrawn_rows();
            block.withdraw(block.positions_of(removed));
        }
    }

    /// Whether one of the rows is removed.
    pub fn is_any_removed(&self, part: Part, rows: &RoaringBitmap) -> bool {
        self.find(part).is_some_and(|(block, _, range)| {
            let removed = block.deletes().all();
            !removed.is_empty() && rows.iter().any(|row| removed.contains(range.start + row))
        })
    }

    /// Blocks with only these writes.
    pub fn only(&self, parts: &BTreeSet<Part>) -> Vec<DeltaBlock> {
        self.blocks.iter().filter_map(|block| block.only(parts)).collect()
    }

    /// Forgets writes.
    pub fn forget(&mut self, gone: &BTreeSet<Part>) {
        self.keep_without(|write| gone.contains(&write.part));
        if self.blocks.iter().filter(|block| is_small(block)).count() > SMALL_BLOCKS_MAX {
            self.merge(0..self.blocks.len(), SMALL_ROWS);
        }
    }

    /// Forgets what was committed before a position of the log.
    pub fn forget_before(&mut self, before: Lsn) {
        self.keep_without(|write| write.commit_lsn < before);
        self.blocks.shrink_to_fit();
    }

    fn keep_without(&mut self, leaves: impl Fn(&DeltaWrite) -> bool) {
        self.blocks = std::mem::take(&mut self.blocks).into_iter().filter_map(|block| block.without(&leaves)).collect();
        self.stamp = Stamp::common(self.blocks.iter().map(|block| block.rows.stamp.clone()));
        self.count_bytes();
    }

    /// What was committed before a position of the log.
    pub fn before(&self, before: Lsn) -> Vec<DeltaBlock> {
        self.blocks.iter().filter_map(|block| block.clone().without(|write| write.commit_lsn >= before)).collect()
    }
}

fn is_small(block: &DeltaBlock) -> bool {
    block.len() < SMALL_ROWS && block.bytes() < SMALL_BYTES
}

/// Whether it may be decoded, under the store's lock, to be merged with a block of other forms.
fn is_tiny(block: &DeltaBlock) -> bool {
    block.len() < SMALL_ROWS / MERGED_BLOCKS as u32
}

fn size_class(block: &DeltaBlock) -> u32 {
    block.len().max(1).ilog2() / 3
}
