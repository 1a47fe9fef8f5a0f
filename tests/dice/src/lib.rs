//! Random choices for tests, and the environment variables that replay them. The product uses `proto::Rng` instead.
//!
//! Invariants
//! - A seed gives the same choices in every release, whatever integer type is asked for. Recorded seeds depend on that.

use std::hash::{BuildHasher, RandomState};
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};

/// A SplitMix64 generator. Closures and threads can share it.
pub struct Dice(AtomicU64);

impl Dice {
    pub fn new(seed: u64) -> Dice {
        Dice(AtomicU64::new(seed))
    }

    /// Each purpose has its own sequence, so that a new one does not change the others.
    pub fn for_purpose(seed: u64, purpose: &str) -> Dice {
        purpose.bytes().fold(Dice::new(seed), |dice, byte| Dice::new(dice.roll() ^ u64::from(byte)))
    }

    /// Takes `SERIATIM_SEED`, or else a new seed, and prints it.
    pub fn from_environment() -> Dice {
        let seed = number("SERIATIM_SEED").unwrap_or_else(|| RandomState::new().hash_one(0));
        println!("SERIATIM_SEED={seed}");
        Dice::new(seed)
    }

    /// Returns dice that do not depend on how often these are rolled from now on.
    pub fn split(&self) -> Dice {
        Dice::new(self.roll())
    }

    pub fn roll(&self) -> u64 {
        const STEP: u64 = 0x9e37_79b9_7f4a_7c15;
        let state = self.0.fetch_add(STEP, Ordering::Relaxed).wrapping_add(STEP);
        let mixed = (state ^ (state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    pub fn between<T: TryInto<i128> + TryFrom<i128>>(&self, range: Range<T>) -> T {
        let widen = |bound: T| -> i128 { bound.try_into().unwrap_or_else(|_| panic!("a bound is too large")) };
        let (start, end) = (widen(range.start), widen(range.end));
        assert!(start < end, "the range is empty");
        T::try_from(start + i128::from(self.roll()) % (end - start)).unwrap_or_else(|_| unreachable!("it is in range"))
    }

    pub fn below<T: TryInto<i128> + TryFrom<i128> + Default>(&self, end: T) -> T {
        self.between(T::default()..end)
    }

    pub fn percent(&self, chance: usize) -> bool {
        self.below(100) < chance
    }

    pub fn one_in(&self, count: u64) -> bool {
        self.below(count) == 0
    }

    pub fn pick<T: Clone>(&self, items: &[T]) -> T {
        items[self.below(items.len())].clone()
    }

    /// One of the items, unless there are none.
    pub fn choose<T>(&self, items: impl IntoIterator<Item = T>) -> Option<T> {
        let mut items = items.into_iter().collect::<Vec<_>>();
        (!items.is_empty()).then(|| items.swap_remove(self.below(items.len())))
    }

    pub fn shuffle<T>(&self, items: &mut [T]) {
        items.sort_by_cached_key(|_| self.roll());
    }
}

/// A clone repeats the next rolls of the original, without using them up.
impl Clone for Dice {
    fn clone(&self) -> Dice {
        Dice::new(self.0.load(Ordering::Relaxed))
    }
}

/// Yields and prints `count` seeds from 1 on. `SERIATIM_SEED` overrides the first seed, and `SERIATIM_ROUNDS` the count.
pub fn seeds(count: u64) -> impl Iterator<Item = u64> {
    let first = number("SERIATIM_SEED").unwrap_or(1);
    (first..first + number("SERIATIM_ROUNDS").unwrap_or(count)).inspect(|seed| println!("SERIATIM_SEED={seed}"))
}

/// How many times a test repeats its work.
pub fn rounds() -> u64 {
    number("SERIATIM_ROUNDS").unwrap_or(1)
}

/// The value of an environment variable, if it is set.
pub fn number(variable: &str) -> Option<u64> {
    let text = std::env::var(variable).ok()?;
    Some(text.parse().unwrap_or_else(|_| panic!("{variable} must be a number")))
}

#[test]
fn the_numbers_are_those_of_splitmix64() {
    let dice = Dice::new(0);
    assert_eq!(dice.roll(), 0xe220_a839_7b1d_cdaf);
    assert_eq!(dice.below(u64::MAX), 0x6e78_9e6a_a1b9_65f4);
    assert_eq!(dice.between(-128..128_i32), 0x4f - 128);
}
