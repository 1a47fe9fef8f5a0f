//! New addresses for rows that a seal, a spill or a compaction has moved into a segment.
//!
//! Removals and locks that are staged follow their rows at once. Addresses that a scan gave out are translated when they come
//! back, as long as the relocation is kept; after that they cause a `Conflict`. Relocations exist only in memory, so a
//! transaction that depends on one is unlogged (`relog`).

use super::StoreOptions;
use super::rewrite::Positions;
use super::state::{State, Txn};
use crate::delta::DeltaBlock;
use crate::redo::{Removal, RowSet};
use arrow::array::UInt32Array;
use proto::ReplicaId;
use roaring::RoaringBitmap;
use segment::address::Part;
use std::collections::{HashMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;

/// The relocations that are kept take at most this part of the write memory, in addition to it.
pub(super) const KEPT_PART: usize = 8;
/// Each removal looks through all of them.
const KEPT_MAX: usize = 4096;

/// Where the rows of one new segment came from.
pub(super) struct Relocation {
    chunk: ReplicaId,
    segment: Part,
    /// The rows of each write, counted through all writes.
    writes: HashMap<Part, Range<u32>>,
    /// The position of each of these rows in the segment. `None`: they kept their order.
    positions: Option<Vec<u32>>,
    /// The rows that came from other segments. The rest of those segments may be in other new ones.
    compacted: Positions,
}

impl Relocation {
    /// `order` is what `segment::write` returned for the blocks.
    pub(super) fn new(
        chunk: ReplicaId,
        number: u64,
        blocks: &[&DeltaBlock],
        order: Option<&UInt32Array>,
    ) -> Relocation {
        let (mut writes, mut base) = (HashMap::new(), 0);
        for block in blocks {
            writes.extend(block.parts().map(|(part, rows)| (part, base + rows.start..base + rows.end)));
            base += block.len();
        }
        let positions = order.map(|order| {
            let mut positions = vec![0; order.len()];
            order.values().iter().zip(0u32..).for_each(|(old, new)| positions[*old as usize] = new);
            positions
        });
        Relocation { chunk, segment: Part::segment(number), writes, positions, compacted: Positions::default() }
    }

    pub(super) fn of_compaction(chunk: ReplicaId, number: u64, compacted: Positions) -> Relocation {
        Relocation { chunk, segment: Part::segment(number), writes: HashMap::new(), positions: None, compacted }
    }

    pub(super) fn parts(&self) -> impl Iterator<Item = Part> {
        self.writes.keys().copied()
    }

    pub(super) fn has_moved(&self, part: Part) -> bool {
        self.writes.contains_key(&part) || self.compacted.has(part)
    }

    /// Gives the rows their new addresses; whether any has one.
    pub(super) fn translate(&self, rows: &mut Arc<Removal>) -> bool {
        if !rows.parts.iter().any(|(part, _)| self.has_moved(*part)) {
            return false;
        }
        let (mut set, mut moved) = (RowSet::new(), Vec::new());
        let position = |old: u32| self.positions.as_ref().map_or(old, |positions| positions[old as usize]);
        for (part, rows) in &rows.parts {
            // An address beyond its write stays as it is, and is refused later.
            match self.writes.get(part).filter(|write| rows.max() < Some(write.end - write.start)) {
                Some(write) => moved.extend(rows.iter().map(|row| position(write.start + row))),
                None => {
                    let found = self.compacted.find(*part, rows);
                    moved.extend(found.iter().map(|(_, new)| *new));
                    let left = rows - found.iter().map(|(former, _)| *former).collect::<RoaringBitmap>();
                    set.extend((!left.is_empty()).then_some((*part, left)));
                }
            }
        }
        if moved.is_empty() {
            return false;
        }
        moved.sort_unstable();
        set.entry(self.segment).or_default().extend(moved);
        *rows = Arc::new(Removal::of_set(set));
        true
    }

    fn bytes(&self) -> usize {
        let writes_bytes = self.writes.capacity() * size_of::<(Part, Range<u32>)>();
        writes_bytes + self.positions.as_deref().map_or(0, size_of_val) + self.compacted.bytes()
    }
}

/// The most recent relocations of rows whose addresses somebody may hold.
#[derive(Default)]
pub(super) struct Relocations {
    kept: VecDeque<Relocation>,
    bytes: usize,
    /// Counts all relocations, kept or not.
    pub(super) count: u64,
}

impl Relocations {
    pub(super) fn keep(&mut self, relocation: Relocation, options: &StoreOptions) {
        self.bytes += relocation.bytes();
        while (self.bytes > options.delta_bytes_max / KEPT_PART || self.kept.len() >= KEPT_MAX)
            && let Some(oldest) = self.kept.pop_front()
        {
            self.bytes -= oldest.bytes();
        }
        self.kept.push_back(relocation);
    }

    /// As `Relocation::translate`.
    pub(super) fn translate(&self, chunk: ReplicaId, rows: &mut Arc<Removal>) -> bool {
        let here = self.kept.iter().filter(|relocation| relocation.chunk == chunk);
        here.filter(|relocation| relocation.translate(rows)).count() > 0
    }
}

impl State {
    /// Makes the removals and locks of all transactions follow committed rows that were sealed or compacted.
    pub(super) fn relocate(&mut self, relocation: &Relocation) {
        self.relocations.count += 1;
        for (_, entry) in self.txns.filter_mut(|entry| entry.claims(relocation.chunk).next().is_some()) {
            if entry.relocate(relocation) {
                assert!(entry.is_unlogged(), "rows stay where they are while the log needs their addresses");
                self.bytes -= entry.bytes;
                entry.recount();
                self.bytes += entry.bytes;
            }
        }
    }
}

impl Txn {
    /// Whether it removes or locks any of the rows.
    pub(super) fn relocate(&mut self, relocation: &Relocation) -> bool {
        let mut any = self.staged.get_mut(&relocation.chunk).is_some_and(|staged| staged.relocate(relocation));
        for lock in self.locks.iter_mut().filter(|lock| lock.chunk == relocation.chunk) {
            any |= relocation.translate(&mut lock.rows);
        }
        any
    }
}
