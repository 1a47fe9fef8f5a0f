//! Random choices by SplitMix64. Recorded seeds depend on the exact numbers, and `StdRng` may change its own with any release.

use std::cell::Cell;

pub struct Dice(Cell<u64>);

impl Dice {
    /// Each purpose has its own sequence, so that a new one does not change the others.
    pub fn new(seed: u64, purpose: &str) -> Dice {
        purpose.bytes().fold(Dice(Cell::new(seed)), |dice, byte| Dice(Cell::new(dice.roll() ^ u64::from(byte))))
    }

    pub fn roll(&self) -> u64 {
        let state = self.0.get().wrapping_add(0x9e37_79b9_7f4a_7c15);
        self.0.set(state);
        let mixed = (state ^ (state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    pub fn below(&self, end: usize) -> usize {
        (self.roll() % end as u64) as usize
    }

    pub fn percent(&self, chance: usize) -> bool {
        self.below(100) < chance
    }

    pub fn pick<T: Clone>(&self, items: &[T]) -> T {
        items[self.below(items.len())].clone()
    }

    /// One of the items, unless there are none.
    pub fn choose<T>(&self, items: impl IntoIterator<Item = T>) -> Option<T> {
        let mut items = items.into_iter().collect::<Vec<_>>();
        (!items.is_empty()).then(|| items.swap_remove(self.below(items.len())))
    }
}
