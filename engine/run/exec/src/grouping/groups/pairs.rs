//! Numbers for the combinations of two numbers.
//!
//! A value of one key often has few partners at a time: a session has one country, and a customer's earlier days do not come again.
//! Its pairs then form a chain that begins with the newest. That needs no hashing, and a fraction of a hash table's memory.

use super::integers::{Layout, Table};

/// An array of so many cells stays in the cache, and nothing is quicker.
const CACHED_CELLS: usize = if cfg!(test) { 16 } else { 1 << 16 };
/// With so few values on one side, an array is quicker than chains up to a larger size.
const FEW_VALUES: usize = 8;
const FEW_VALUES_CELLS: usize = 16 * CACHED_CELLS;
/// Chains are given up once a row passes more pairs than this on average.
const STEPS_PER_ROW: usize = 2;

#[derive(Default)]
pub(crate) struct Pairs {
    table: Table,
    chains: Option<Chains>,
    /// `chains` get one try.
    was_tried: bool,
}

/// An index of the table's keys. It holds one more than a pair's number, and 0 ends a chain.
#[derive(Default)]
struct Chains {
    /// Whether the values of the left side own the chains. Those of the other side are their partners.
    is_by_left: bool,
    /// The newest pair of each owner.
    newest: Vec<u32>,
    /// For each pair, its owner's previous one.
    previous: Vec<u32>,
    /// The first pair of each partner, or `u32::MAX`. A search need not look at older pairs.
    oldest: Vec<u32>,
    steps_left: usize,
}

impl Pairs {
    /// Each side comes with how many different numbers it has so far.
    pub fn numbers(&mut self, (left, lefts): (&[u32], usize), (right, rights): (&[u32], usize)) -> Vec<u32> {
        let keys = left.iter().zip(right).map(|(left, right)| u64::from(*left) << 32 | u64::from(*right));
        let keys = keys.collect::<Vec<_>>();
        let cells_max = if lefts.min(rights) <= FEW_VALUES { FEW_VALUES_CELLS } else { CACHED_CELLS };
        if !self.was_tried && lefts.saturating_mul(rights) > cells_max {
            self.table.drop_index();
            (self.chains, self.was_tried) = (Some(Chains::of(&self.table.keys, lefts, rights)), true);
        }
        if let Some(chains) = &mut self.chains {
            chains.make_room(lefts, rights);
            match chains.numbers(&keys, &mut self.table.keys) {
                Some(numbers) => return numbers,
                None => self.chains = None,
            }
        }
        let (lefts, rights) = (lefts.next_power_of_two(), rights.next_power_of_two());
        let layout = lefts.checked_mul(rights).map(|cells| Layout { least: 0, low_bits: rights.ilog2(), cells });
        self.table.numbers(&keys, None, layout)
    }

    pub fn len(&self) -> usize {
        self.table.keys.len()
    }

    pub fn size_bytes(&self) -> usize {
        self.table.size_bytes() + self.chains.as_ref().map_or(0, Chains::size_bytes)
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

impl Chains {
    fn of(known: &[u64], lefts: usize, rights: usize) -> Chains {
        let mut chains = Chains { is_by_left: lefts > rights, ..Chains::default() };
        chains.make_room(lefts, rights);
        for key in known {
            chains.link(*key);
        }
        chains
    }

    fn make_room(&mut self, lefts: usize, rights: usize) {
        let (owners, partners) = self.owner_first(lefts, rights);
        self.newest.resize(owners.max(self.newest.len()), 0);
        self.oldest.resize(partners.max(self.oldest.len()), u32::MAX);
    }

    /// New keys are appended to `known`. `None` if the searches take too long; the keys that were appended until then stay.
    fn numbers(&mut self, keys: &[u64], known: &mut Vec<u64>) -> Option<Vec<u32>> {
        let (mut numbers, mut steps_left) = (vec![0; keys.len()], self.steps_left + keys.len() * STEPS_PER_ROW);
        for (key, number) in keys.iter().zip(&mut numbers) {
            let (owner, partner) = self.sides(*key);
            let (mut stored, oldest) = (self.newest[owner], self.oldest[partner]);
            while stored >= oldest && known[stored as usize - 1] != *key {
                (stored, steps_left) = (self.previous[stored as usize - 1], steps_left.checked_sub(1)?);
            }
            if stored < oldest {
                known.push(*key);
                stored = self.link(*key);
            }
            *number = stored - 1;
        }
        self.steps_left = steps_left;
        Some(numbers)
    }

    /// Adds a new pair, and returns one more than its number.
    #[inline]
    fn link(&mut self, key: u64) -> u32 {
        let ((owner, partner), stored) = (self.sides(key), self.previous.len() as u32 + 1);
        self.previous.push(std::mem::replace(&mut self.newest[owner], stored));
        self.oldest[partner] = self.oldest[partner].min(stored);
        stored
    }

    fn sides(&self, key: u64) -> (usize, usize) {
        self.owner_first((key >> 32) as usize, key as u32 as usize)
    }

    fn owner_first(&self, left: usize, right: usize) -> (usize, usize) {
        if self.is_by_left { (left, right) } else { (right, left) }
    }

    fn size_bytes(&self) -> usize {
        (self.newest.capacity() + self.previous.capacity() + self.oldest.capacity()) * size_of::<u32>()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chains_serve_days_that_pass_and_are_given_up_when_old_ones_return() {
        let (mut pairs, customers) = (Pairs::default(), Vec::from_iter(0..100));
        let visit = |pairs: &mut Pairs, day: u32| {
            let found = pairs.numbers((&[day; 100], 50), (&customers, 100));
            assert_eq!(found, Vec::from_iter(day * 100..(day + 1) * 100));
        };
        (0..100).for_each(|turn| visit(&mut pairs, turn / 2));
        assert!(pairs.chains.is_some());
        (0..50).for_each(|day| visit(&mut pairs, day));
        assert!(pairs.chains.is_none());
    }
}
