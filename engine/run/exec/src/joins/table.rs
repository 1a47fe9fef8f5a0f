//! Finds the first row that has a code. The denser the codes, the less that takes: an array, a bitmap, or a hash table.
//!
//! The latter two first test one bit for each code, without a branch. That is all that most rows of a selective join cost.

use crate::joins::NONE;

/// An array may have so many cells for each row, and a bitmap so many bits.
const CELLS_PER_ROW: u64 = 4;
const BITS_PER_ROW: u64 = 128;
/// Both may be as large as if there were so many more rows. They are then still cleared within microseconds.
const FREE_ROWS: u64 = 4096;
const FILTER_BITS_PER_SLOT: usize = 8;

pub(crate) enum Table {
    /// The last cell is empty, and stands for all greater codes.
    Array(Vec<u32>),
    /// So does the last word.
    Bitmap {
        words: Vec<u64>,
        /// How many bits the earlier words have.
        ranks: Vec<u32>,
        /// One for each bit.
        rows: Vec<u32>,
    },
    Hash {
        filter: Vec<u64>,
        /// Open addressing with linear probing, at most half full.
        slots: Vec<u32>,
        codes: Vec<u64>,
    },
}

impl Table {
    /// Enters the rows whose element of `firsts` is not `NONE`, and sets that to the first row with the same key. Their codes are at most
    /// `code_max`. If that is `u64::MAX`, rows with equal codes have the same key only if they `are_equal`.
    pub fn new(codes: Vec<u64>, code_max: u64, firsts: &mut [u32], are_equal: impl Fn(usize, usize) -> bool) -> Table {
        let room = codes.len() as u64 + FREE_ROWS;
        if code_max < room * CELLS_PER_ROW {
            let mut cells = vec![NONE; code_max as usize + 2];
            enter(&mut cells, firsts, |_, row| codes[row] as usize);
            return Table::Array(cells);
        }
        if code_max < room * BITS_PER_ROW {
            let (mut words, mut count) = (vec![0_u64; code_max as usize / 64 + 2], 0);
            codes
                .iter()
                .zip(&*firsts)
                .filter(|(_, first)| **first != NONE)
                .for_each(|(code, _)| set(&mut words, *code));
            let ranks = words.iter().map(|word| {
                count += word.count_ones();
                count - word.count_ones()
            });
            let ranks = ranks.collect::<Vec<_>>();
            let mut rows = vec![NONE; count as usize];
            enter(&mut rows, firsts, |_, row| rank(&words, &ranks, codes[row]));
            return Table::Bitmap { words, ranks, rows };
        }
        let mut slots = vec![NONE; (2 * codes.len()).next_power_of_two().max(256)];
        let mut filter = vec![0; slots.len() * FILTER_BITS_PER_SLOT / 64];
        enter(&mut slots, firsts, |slots, row| {
            set(&mut filter, filter_bit(slots, codes[row]));
            slot(slots, codes[row], |known| codes[known] == codes[row] && are_equal(known, row))
        });
        Table::Hash { filter, slots, codes }
    }

    /// The row for each value, or `NONE`. `are_equal` gets a row and the position of a value.
    pub fn find<T: Copy>(
        &self,
        values: &[T],
        code: impl Fn(T) -> u64,
        are_equal: impl Fn(usize, usize) -> bool,
    ) -> Vec<u32> {
        match self {
            Table::Array(cells) => {
                let last = cells.len() as u64 - 1;
                values.iter().map(|value| cells[code(*value).min(last) as usize]).collect()
            }
            Table::Bitmap { words, ranks, rows } => {
                let (mut found, last) = (vec![NONE; values.len()], words.len() as u64 * 64 - 1);
                for at in positions(values, |value| has(words, code(value).min(last))) {
                    found[at as usize] = rows[rank(words, ranks, code(values[at as usize]))];
                }
                found
            }
            Table::Hash { filter, slots, codes } => {
                let mut found = vec![NONE; values.len()];
                for at in positions(values, |value| has(filter, filter_bit(slots, code(value)))) {
                    let (at, code) = (at as usize, code(values[at as usize]));
                    found[at] = slots[slot(slots, code, |known| codes[known] == code && are_equal(known, at))];
                }
                found
            }
        }
    }
}

/// Where the wanted values are. It has no branch, which nothing could predict.
pub(crate) fn positions<T: Copy>(values: &[T], is_wanted: impl Fn(T) -> bool) -> Vec<u32> {
    let (mut positions, mut count) = (vec![0; values.len()], 0);
    for (at, value) in values.iter().enumerate() {
        positions[count] = at as u32;
        count += usize::from(is_wanted(*value));
    }
    positions.truncate(count);
    positions
}

fn enter(cells: &mut [u32], firsts: &mut [u32], mut cell_of: impl FnMut(&[u32], usize) -> usize) {
    for (row, first) in firsts.iter_mut().enumerate().filter(|(_, first)| **first != NONE) {
        let at = cell_of(cells, row);
        *first = cells[at].min(row as u32);
        cells[at] = *first;
    }
}

fn set(words: &mut [u64], bit: u64) {
    words[bit as usize / 64] |= 1 << (bit % 64);
}

fn has(words: &[u64], bit: u64) -> bool {
    (words[bit as usize / 64] >> (bit % 64)) & 1 == 1
}

fn rank(words: &[u64], ranks: &[u32], bit: u64) -> usize {
    let at = bit as usize / 64;
    (ranks[at] + (words[at] & ((1 << (bit % 64)) - 1)).count_ones()) as usize
}

/// One multiplication would leave clusters for some regular steps, such as those of times.
fn filter_bit(slots: &[u32], code: u64) -> u64 {
    const ODD: u64 = 0x9E37_79B9_7F4A_7C15;
    let wide = u128::from(code) * u128::from(ODD);
    let hash = (wide as u64 ^ (wide >> 64) as u64).wrapping_mul(ODD);
    hash >> (64 - (slots.len() * FILTER_BITS_PER_SLOT).trailing_zeros())
}

/// Where a key is, or would be.
fn slot(slots: &[u32], code: u64, has_key: impl Fn(usize) -> bool) -> usize {
    let mut at = filter_bit(slots, code) as usize / FILTER_BITS_PER_SLOT;
    while slots[at] != NONE && !has_key(slots[at] as usize) {
        at = (at + 1) & (slots.len() - 1);
    }
    at
}
