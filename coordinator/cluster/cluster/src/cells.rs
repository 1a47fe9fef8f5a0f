//! A chunk's time is cut into cells. A transaction notes the cells that it changes, and its commit brings them to the
//! leader's change maps.

use proto::{ChunkId, TimeRange};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Five minutes each, in a chunk of seven days.
pub const CELLS_COUNT: usize = 2016;
pub const MINUTE_US: u64 = 60_000_000;

/// Whole minutes where that is fine enough, as buckets are.
#[inline]
pub fn cell_width(chunk: TimeRange) -> u64 {
    let width = (chunk.length() - 1) / CELLS_COUNT as u64 + 1;
    if width > MINUTE_US / 4 { width.next_multiple_of(MINUTE_US) } else { width }
}

/// `None` beyond the end of the chunk.
#[inline]
pub fn cell_range(chunk: TimeRange, cell: usize) -> Option<TimeRange> {
    let start = |cell: usize| chunk.start().saturating_add_unsigned(cell_width(chunk).saturating_mul(cell as u64));
    TimeRange::new(start(cell), start(cell + 1).min(chunk.end()))
}

/// What one transaction has changed of a chunk.
#[derive(Clone, Serialize, Deserialize)]
pub enum Cells {
    All,
    Some(Box<[u64; CELLS_COUNT.div_ceil(64)]>),
}

pub type Written = BTreeMap<ChunkId, Cells>;

pub fn set_bits(words: &[u64]) -> impl Iterator<Item = usize> {
    let words = words.iter().enumerate().filter(|(_, word)| **word != 0);
    words.flat_map(|(at, word)| (0..64).filter(move |bit| word & (1 << bit) != 0).map(move |bit| at * 64 + bit))
}
