//! Chance, and the time that it lets pass.

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::time::Duration;

#[derive(Clone)]
pub struct Dice(Arc<Mutex<StdRng>>);

impl Dice {
    pub fn new(seed: u64) -> Dice {
        Dice(Arc::new(Mutex::new(StdRng::seed_from_u64(seed))))
    }

    /// One whose rolls do not depend on how often this one is rolled from now on.
    pub fn split(&self) -> Dice {
        Dice::new(self.among(0..u64::MAX))
    }

    pub fn among(&self, numbers: Range<u64>) -> u64 {
        self.0.lock().unwrap().random_range(numbers)
    }

    pub fn percent(&self, percent: u64) -> bool {
        self.among(0..100) < percent
    }

    pub fn one_of<T: Clone>(&self, all: &[T]) -> Option<T> {
        all.get(self.among(0..all.len().max(1) as u64) as usize).cloned()
    }

    pub async fn delay(&self, ms: Range<u64>) {
        tokio::time::sleep(Duration::from_millis(self.among(ms))).await;
    }
}
