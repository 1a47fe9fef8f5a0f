//! `ctid`s. A `tid` has 48 bits, which cannot hold an address. So a part gets a range of numbers when a scan first asks for its
//! `ctid`s, and keeps it while it exists and the process runs.
//!
//! ```text
//! block   10 bits: the node's number   22 bits: the row's number / 65,535
//! offset  the row's number % 65,535 + 1
//! ```
//! Ranges are handed out in a cycle, so a number comes again only after all others have been used.

use super::Part;
use arrow::array::{ArrayRef, StringArray};
use proto::{ReplicaId, Tid};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

const BLOCK_BITS: u32 = 22;
/// PostgreSQL has no offset 0.
const OFFSETS_COUNT: u64 = u16::MAX as u64;
const NUMBERS_COUNT: u64 = OFFSETS_COUNT << BLOCK_BITS;
/// The ranges of parts that are gone are kept until there are so many ranges.
const SWEEP_RANGES_MIN: usize = 16 << 10;

/// The ranges of one store.
pub struct CtidMap {
    /// By their first number.
    ranges: BTreeMap<u64, PartRange>,
    starts: HashMap<(ReplicaId, Part), u64>,
    next: u64,
    /// It stands in for the node's number if the coordinator has sent none.
    spare_node_number: u32,
    sweep_at: usize,
}

#[derive(Clone, Copy, PartialEq)]
struct PartRange {
    chunk: ReplicaId,
    part: Part,
    rows_count: u64,
}

/// What a `ctid` stands for.
#[derive(Debug, PartialEq)]
pub enum Named {
    Row(ReplicaId, Part, u32),
    /// It is this node's, but its part is long gone, or it dates from before a restart.
    Forgotten,
    OtherNode,
}

/// The `ctid`s of the parts that one scan reads.
#[derive(Clone, Default)]
pub struct Ctids {
    first_block: u32,
    starts: Option<Arc<HashMap<Part, u64>>>,
}

impl CtidMap {
    /// Each start of a store needs another `seed`, so that an old `ctid` is unlikely to name another row.
    pub fn new(seed: u64) -> CtidMap {
        let mixed = xxhash_rust::xxh3::xxh3_64(&seed.to_le_bytes());
        CtidMap {
            ranges: BTreeMap::new(),
            starts: HashMap::new(),
            next: mixed % NUMBERS_COUNT,
            spare_node_number: (mixed >> 48) as u32,
            sweep_at: SWEEP_RANGES_MIN,
        }
    }

    /// Numbers the parts, each of which comes with its count of rows. `None` if no range is left for one.
    pub fn number(
        &mut self,
        node_number: u32,
        chunk: ReplicaId,
        parts: impl Iterator<Item = (Part, u64)>,
    ) -> Option<Ctids> {
        let parts = parts.filter(|(_, rows_count)| *rows_count > 0);
        let starts = parts.map(|(part, rows_count)| Some((part, self.start(PartRange { chunk, part, rows_count })?)));
        let starts = Some(Arc::new(starts.collect::<Option<_>>()?));
        Some(Ctids { first_block: self.first_block(node_number), starts })
    }

    pub fn find(&self, node_number: u32, ctid: Tid) -> Named {
        let block = u64::from(ctid.block ^ self.first_block(node_number));
        if block >> BLOCK_BITS != 0 || ctid.offset == 0 {
            return Named::OtherNode;
        }
        let number = block * OFFSETS_COUNT + u64::from(ctid.offset - 1);
        match self.ranges.range(..=number).next_back() {
            Some((start, range)) if number - start < range.rows_count => {
                Named::Row(range.chunk, range.part, (number - start) as u32)
            }
            _ => Named::Forgotten,
        }
    }

    /// Whether the ranges have doubled since the last sweep.
    pub fn needs_sweep(&self) -> bool {
        self.ranges.len() >= self.sweep_at
    }

    /// Forgets the parts that are gone.
    pub fn sweep(&mut self, mut exists: impl FnMut(ReplicaId, Part) -> bool) {
        self.ranges.retain(|_, range| exists(range.chunk, range.part));
        self.starts = self.ranges.iter().map(|(start, range)| ((range.chunk, range.part), *start)).collect();
        self.sweep_at = SWEEP_RANGES_MIN.max(2 * self.ranges.len());
    }

    fn first_block(&self, node_number: u32) -> u32 {
        (if node_number == 0 { self.spare_node_number } else { node_number }) << BLOCK_BITS
    }

    fn start(&mut self, range: PartRange) -> Option<u64> {
        let key = (range.chunk, range.part);
        if let Some(&start) = self.starts.get(&key) {
            if self.ranges[&start] == range {
                return Some(start);
            }
            // The number of a private segment has been given again.
            self.ranges.remove(&start);
            self.starts.remove(&key);
        }
        let start = self.gap(self.next, range.rows_count).or_else(|| self.gap(0, range.rows_count))?;
        self.next = start + range.rows_count;
        self.ranges.insert(start, range);
        self.starts.insert(key, start);
        Some(start)
    }

    /// The first of so many free numbers in a row. No range may span `from`.
    fn gap(&self, mut from: u64, count: u64) -> Option<u64> {
        for (start, taken) in self.ranges.range(from..) {
            if from + count <= *start {
                break;
            }
            from = start + taken.rows_count;
        }
        (from + count <= NUMBERS_COUNT).then_some(from)
    }
}

impl Ctids {
    /// The column `ColumnId::CTID` of the rows at these addresses.
    ///
    /// # Panics
    /// If a part has not been numbered.
    pub fn column(&self, addresses: impl Iterator<Item = (Part, u32)>) -> ArrayRef {
        let starts = self.starts.as_deref().expect("a scan for ctids numbers its parts");
        let texts = addresses.map(|(part, row)| {
            let number = starts[&part] + u64::from(row);
            let block = self.first_block | (number / OFFSETS_COUNT) as u32;
            Some(Tid { block, offset: (number % OFFSETS_COUNT) as u16 + 1 }.to_string())
        });
        Arc::new(texts.collect::<StringArray>())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use arrow::array::AsArray;

    fn ctid(ctids: &Ctids, part: i64, row: u32) -> Tid {
        Tid::parse(ctids.column([(Part(part), row)].into_iter()).as_string::<i32>().value(0)).unwrap()
    }

    #[test]
    fn numbers_come_again_only_when_their_part_is_gone() {
        let (mut map, chunk, third) = (CtidMap { next: 0, ..CtidMap::new(1) }, ReplicaId(1), NUMBERS_COUNT / 3);
        let first = map.number(2, chunk, [1, 2, 3].map(|part| (Part(part), third)).into_iter()).unwrap();
        for (part, row) in [(1, 0), (1, 65_534), (1, 65_535), (2, 0), (3, u32::MAX)] {
            assert_eq!(map.find(2, ctid(&first, part, row)), Named::Row(chunk, Part(part), row));
            assert_eq!(map.find(3, ctid(&first, part, row)), Named::OtherNode);
        }
        assert!(map.number(2, chunk, [(Part(4), 10)].into_iter()).is_none());
        map.sweep(|_, part| part != Part(2));
        assert_eq!(map.find(2, ctid(&first, 2, 0)), Named::Forgotten);
        let second = map.number(2, chunk, [(Part(3), third), (Part(4), 10)].into_iter()).unwrap();
        assert_eq!([ctid(&second, 3, 5), ctid(&second, 4, 0)], [ctid(&first, 3, 5), ctid(&first, 2, 0)]);
    }
}
