//! Hands out the rows of an index in the order of a scan's bound. Each prefix has a cursor for its values and one for its NULLs, and
//! the rows with unknown keys have another.

use super::file::SortedIndex;
use super::indexer::is_plain;
use super::key::{AFTER_PARTS, NULL, first_value};
use super::lookup::Lookups;
use super::reader::Reader;
use proto::test_mode::Threshold;
use proto::{MovingBound, Rank, RankedParts, ScanTally};
use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;
use std::sync::Arc;

/// A row that is read by itself costs as much as ranking so many rows of a scan: by a plain column, and by a computed value.
const PLAIN_STEP_ROWS: usize = 256;
const COMPUTED_STEP_ROWS: usize = 8;
/// So many rows are always worth trying, and four times as many as the reader wants.
const FEW_STEPS: Threshold<usize> = Threshold { usual: 256, in_tests: 8 };
const BUFFER_ROWS_MAX: u64 = 1024;

/// It gives each row once, removed ones too. The reader tests them.
pub struct OrderedRows {
    index: Arc<SortedIndex>,
    bound: MovingBound,
    tally: Arc<ScanTally>,
    /// By the rank of their next row.
    cursors: RankedParts<Cursor>,
    left_count: u64,
    steps_count: u64,
    steps_max: u64,
    is_broken: bool,
}

struct Cursor {
    /// Those that are not in the buffer yet.
    ordinals: Range<u64>,
    ranks: Ranks,
    buffer: VecDeque<(Rank, u32)>,
    /// It doubles, because most cursors give no row at all.
    buffer_rows: u64,
}

enum Ranks {
    Same(Rank),
    /// The value follows so many bytes of each key.
    After(usize),
}

impl Lookups {
    /// At least the rows that qualify. `None` if no index gives their order, or if it is as quick to read all `rows_count` of them.
    pub fn ordered(
        &self,
        indexes: &dyn Fn(usize) -> Option<Arc<SortedIndex>>,
        bound: &MovingBound,
        rows_count: usize,
        tally: &Arc<ScanTally>,
    ) -> Option<OrderedRows> {
        let order = self.order.as_ref().filter(|_| rows_count > 2 * bound.rows_count)?;
        let index = order.values.index_in(indexes)?;
        let step_rows = if is_plain(index.key()) { PLAIN_STEP_ROWS } else { COMPUTED_STEP_ROWS };
        let steps_max = (FEW_STEPS.get() + 4 * bound.rows_count + rows_count / step_rows) as u64;
        let (mut reader, mut all) = (Reader::new(&index, tally), Vec::new());
        all.push((0..index.footer.unknown_count, Ranks::Same(Rank::Unknown)));
        // Values that were cut may have become equal.
        for prefix in BTreeSet::from_iter(&order.values.prefixes.0) {
            let (start, end) = order.values.ends(prefix);
            all.push((reader.ordinals(&start, &end)?, Ranks::After(prefix.len())));
            if order.has_nulls {
                let [start, end] = [NULL, AFTER_PARTS].map(|last| [prefix.as_slice(), [last].as_slice()].concat());
                let rank = if bound.order.nulls_first { Rank::NullFirst } else { Rank::NullLast };
                all.push((reader.ordinals(&start, &end)?, Ranks::Same(rank)));
            }
        }
        let (mut cursors, mut left_count) = (RankedParts::new(bound, []), 0);
        for (ordinals, ranks) in all {
            left_count += ordinals.end - ordinals.start;
            let mut cursor = Cursor { ordinals, ranks, buffer: VecDeque::new(), buffer_rows: 1 };
            cursor.fill(&mut reader, bound)?;
            if let Some(rank) = cursor.rank() {
                cursors.push(rank, cursor);
            }
        }
        Some(OrderedRows {
            index: Arc::clone(&index),
            bound: bound.clone(),
            tally: Arc::clone(tally),
            cursors,
            left_count,
            steps_count: 0,
            steps_max,
            is_broken: false,
        })
    }
}

impl OrderedRows {
    /// No row that it has not given yet is better. `None` if none of them can beat the bound.
    pub fn best(&self) -> Option<&Rank> {
        self.cursors.best()
    }

    /// Whether the caller must scan the rows that it has not got: too many have been of no use, or the file cannot be read.
    pub fn has_given_up(&self) -> bool {
        self.is_broken || (self.steps_count >= self.steps_max && self.left_count > self.steps_count)
    }

    /// The position of the best row.
    pub fn pop(&mut self) -> Option<u32> {
        let mut cursor = self.cursors.pop()?;
        let (rank, row) = cursor.buffer.pop_front().expect("a broken index is not asked again");
        (self.left_count, self.steps_count) = (self.left_count - 1, self.steps_count + 1);
        if cursor.buffer.is_empty() && cursor.fill(&mut Reader::new(&self.index, &self.tally), &self.bound).is_none() {
            self.is_broken = true;
            self.cursors.push(rank, cursor);
        } else if let Some(rank) = cursor.rank() {
            self.cursors.push(rank, cursor);
        }
        Some(row)
    }
}

impl Cursor {
    fn rank(&self) -> Option<Rank> {
        self.buffer.front().map(|(rank, _)| rank.clone())
    }

    /// Reads the next rows into the empty buffer. `None` if the file cannot be read.
    fn fill(&mut self, reader: &mut Reader<'_>, bound: &MovingBound) -> Option<()> {
        let (Range { start, end }, descending) = (self.ordinals.clone(), bound.order.descending);
        let count = self.buffer_rows.min(end - start);
        let (next, rest) = if descending {
            (end - count..end, start..end - count)
        } else {
            (start..start + count, start + count..end)
        };
        (self.ordinals, self.buffer_rows) = (rest, BUFFER_ROWS_MAX.min(2 * self.buffer_rows));
        let mut key = Vec::new();
        reader.visit(next, |leaf, entry, rows| {
            let rank = match &self.ranks {
                Ranks::Same(rank) => rank.clone(),
                Ranks::After(prefix_bytes) => {
                    leaf.copy_key(entry, &mut key);
                    let (value, is_cut) = first_value(&key[*prefix_bytes..]);
                    // A whole value is greater than its beginning, by an unknown amount.
                    bound.rank((!(is_cut && descending)).then_some(value))
                }
            };
            for row in rows {
                match descending {
                    true => self.buffer.push_front((rank.clone(), row)),
                    false => self.buffer.push_back((rank.clone(), row)),
                }
            }
            true
        })
    }
}
