//! Which seeds a search tries, and when it stops.

use dice::number;
use std::time::{Duration, Instant};

#[derive(Debug, Clone, Copy)]
pub struct Budget {
    pub first_seed: u64,
    pub seeds_max: u64,
    /// No seed is begun after this time.
    pub duration_max: Duration,
    /// The search goes on after a failure until it has so many.
    pub failures_max: usize,
}

impl Budget {
    /// Reads `SERIATIM_SEED`, `SERIATIM_ROUNDS`, `SERIATIM_SECONDS` and `SERIATIM_FAILURES`. Without them, the seeds are
    /// `1..=seeds_count`. A seed alone replays that seed, and seconds alone put no limit on the number of seeds.
    pub fn from_environment(seeds_count: u64) -> Budget {
        let (seed, seconds) = (number("SERIATIM_SEED"), number("SERIATIM_SECONDS"));
        let implied = seconds.map(|_| u64::MAX).or(seed.map(|_| 1));
        Budget {
            first_seed: seed.unwrap_or(1),
            seeds_max: number("SERIATIM_ROUNDS").or(implied).unwrap_or(seeds_count),
            duration_max: seconds.map_or(Duration::MAX, Duration::from_secs),
            failures_max: number("SERIATIM_FAILURES").map_or(1, |count| count as usize),
        }
    }

    /// The time counts from this call.
    pub fn seeds(self) -> impl Iterator<Item = u64> {
        let start = Instant::now();
        let seeds = self.first_seed..self.first_seed.saturating_add(self.seeds_max);
        seeds.take_while(move |_| start.elapsed() < self.duration_max)
    }
}
