//! Numbers for the combinations of two numbers.
//!
//! One key often decides the other, as a session decides its country. A pair is then found at the place of that key, without hashing.

use super::integers::{Layout, Table};
use foldhash::HashMap;

/// An array of so many cells stays in the cache, and nothing is quicker.
const CACHED_CELLS: usize = if cfg!(test) { 16 } else { 1 << 16 };
/// A side decides the other while at most one pair in so many is an exception.
const PAIRS_PER_EXCEPTION: usize = 8;

#[derive(Default)]
pub(crate) struct Pairs {
    table: Table,
    decided: Option<Decided>,
    /// `decided` gets one try.
    was_tried: bool,
}

/// An index of the table's keys.
struct Decided {
    /// Where the deciding side lies in a key.
    shift: u32,
    /// For each of its values, the number of the first pair that had it.
    firsts: Vec<u32>,
    exceptions: HashMap<u64, u32>,
}

impl Pairs {
    /// Each side comes with how many different numbers it has so far.
    pub fn numbers(&mut self, (left, lefts): (&[u32], usize), (right, rights): (&[u32], usize)) -> Vec<u32> {
        let keys = left.iter().zip(right).map(|(left, right)| u64::from(*left) << 32 | u64::from(*right));
        if !self.was_tried && lefts.saturating_mul(rights) > CACHED_CELLS {
            let shift = if lefts > rights { 32 } else { 0 };
            let mut decided = Decided { shift, firsts: Vec::new(), exceptions: HashMap::default() };
            decided.numbers(std::mem::take(&mut self.table).keys.into_iter(), &mut self.table.keys);
            (self.decided, self.was_tried) = (Some(decided), true);
        }
        self.decided.take_if(|decided| decided.exceptions.len() * PAIRS_PER_EXCEPTION > self.table.keys.len());
        if let Some(decided) = &mut self.decided {
            return decided.numbers(keys, &mut self.table.keys);
        }
        let (lefts, rights) = (lefts.next_power_of_two(), rights.next_power_of_two());
        let layout = lefts.checked_mul(rights).map(|cells| Layout { least: 0, low_bits: rights.ilog2(), cells });
        self.table.numbers(&keys.collect::<Vec<_>>(), None, layout)
    }

    pub fn len(&self) -> usize {
        self.table.keys.len()
    }

    pub fn size_bytes(&self) -> usize {
        self.table.size_bytes() + self.decided.as_ref().map_or(0, Decided::size_bytes)
    }

    /// The left and right numbers of the wanted pairs; `None`: of all.
    pub fn halves(self, wanted: Option<&[u32]>) -> (Vec<u32>, Vec<u32>) {
        let (keys, halves) = (self.table.keys, |key: u64| ((key >> 32) as u32, key as u32));
        match wanted {
            Some(wanted) => wanted.iter().map(|number| halves(keys[*number as usize])).unzip(),
            None => keys.into_iter().map(halves).unzip(),
        }
    }
}

impl Decided {
    /// New keys are appended to `known`.
    fn numbers(&mut self, keys: impl Iterator<Item = u64>, known: &mut Vec<u64>) -> Vec<u32> {
        let numbers = keys.map(|key| {
            let (side, next) = ((key >> self.shift) as u32 as usize, known.len() as u32);
            if side >= self.firsts.len() {
                self.firsts.resize((side + 1).next_power_of_two(), u32::MAX);
            }
            let first = self.firsts[side].min(next);
            self.firsts[side] = first;
            let is_first = known.get(first as usize).is_none_or(|first| *first == key);
            let number = if is_first { first } else { *self.exceptions.entry(key).or_insert(next) };
            if number == next {
                known.push(key);
            }
            number
        });
        numbers.collect()
    }

    fn size_bytes(&self) -> usize {
        size_of_val(&self.firsts[..]) + self.exceptions.capacity() * size_of::<(u64, u32)>()
    }
}
