//! The statistics behind `pg_stat_statements`: calls, rows and times for each role, database and normalized statement.
//!
//! `normalize` says which statements count as the same, and `execution` follows one to its end. The statistics are kept in
//! memory only. SQL is stored without its constants, and PromQL without its times. `databases` has the totals of each database.

mod databases;
mod execution;
mod normalize;

pub use databases::{Counter, DatabaseStatistics};
pub use execution::{Execution, SessionWait, WaitEvent};
pub use normalize::{promql_text, query_id};

use parking_lot::Mutex;
use proto::Clock;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

/// PostgreSQL's default of `pg_stat_statements.max`.
const ENTRIES_MAX: usize = 5000;
/// A full table loses this many entries at once, so that few statements pay for the search.
const EVICTED_COUNT: usize = ENTRIES_MAX / 20;
/// The weight that earlier calls keep at each eviction.
const USAGE_DECAY: f64 = 0.99;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Key {
    pub role_oid: u32,
    pub database_oid: u32,
    pub query_id: i64,
}

#[derive(Debug, Clone, Default)]
pub struct Entry {
    pub text: Arc<str>,
    pub calls: u64,
    pub rows: u64,
    pub min_ms: f64,
    pub max_ms: f64,
    pub mean_ms: f64,
    /// The sum of the squared distances from the mean.
    squares: f64,
    /// Its calls, of which older ones weigh less.
    usage: f64,
}

pub struct StatementStatistics {
    clock: Arc<dyn Clock>,
    state: Mutex<State>,
    pub databases: DatabaseStatistics,
}

#[derive(Default)]
struct State {
    entries: HashMap<Key, Entry>,
    evictions_count: u64,
    reset_us: i64,
}

impl StatementStatistics {
    pub fn new(clock: Arc<dyn Clock>) -> StatementStatistics {
        StatementStatistics {
            state: Mutex::new(State { reset_us: clock.now_us(), ..State::default() }),
            clock,
            databases: DatabaseStatistics::default(),
        }
    }

    pub fn entries(&self) -> Vec<(Key, Entry)> {
        self.state.lock().entries.iter().map(|(key, entry)| (*key, entry.clone())).collect()
    }

    /// How often the table was full since the last complete reset, and the time of that reset.
    pub fn evictions(&self) -> (u64, i64) {
        let state = self.state.lock();
        (state.evictions_count, state.reset_us)
    }

    /// Removes the entries that match. A field that is 0 matches everything.
    pub fn reset(&self, which: Key) {
        let mut state = self.state.lock();
        state.entries.retain(|key, _| {
            ![0, key.role_oid].contains(&which.role_oid)
                || ![0, key.database_oid].contains(&which.database_oid)
                || ![0, key.query_id].contains(&which.query_id)
        });
        if state.entries.is_empty() {
            *state = State { reset_us: self.clock.now_us(), ..State::default() };
        }
    }

    /// `rows` and `took` are the totals of all the calls, of which there is at least one.
    fn record(&self, key: Key, sql: &str, calls: u64, rows: u64, took: Duration) {
        if let Some(entry) = self.state.lock().entries.get_mut(&key) {
            return entry.add(calls, rows, took);
        }
        let new = Entry { text: normalize::normalized(sql).into(), min_ms: f64::INFINITY, ..Entry::default() };
        let mut state = self.state.lock();
        if state.entries.len() >= ENTRIES_MAX {
            state.evict();
        }
        state.entries.entry(key).or_insert(new).add(calls, rows, took);
    }
}

impl State {
    fn evict(&mut self) {
        self.entries.values_mut().for_each(|entry| entry.usage *= USAGE_DECAY);
        let mut usages = self.entries.iter().map(|(key, entry)| (entry.usage, *key)).collect::<Vec<_>>();
        usages.select_nth_unstable_by(EVICTED_COUNT, |a, b| a.0.total_cmp(&b.0));
        for (_, key) in &usages[..EVICTED_COUNT] {
            self.entries.remove(key);
        }
        self.evictions_count += 1;
    }
}

impl Entry {
    pub fn total_ms(&self) -> f64 {
        self.mean_ms * self.calls as f64
    }

    /// The standard deviation of the population.
    pub fn stddev_ms(&self) -> f64 {
        (self.squares.max(0.0) / self.calls as f64).sqrt()
    }

    /// Welford's method, with a weight.
    fn add(&mut self, calls: u64, rows: u64, took: Duration) {
        let weight = calls as f64;
        let each_ms = took.as_secs_f64() * 1e3 / weight;
        let distance = each_ms - self.mean_ms;
        self.calls += calls;
        self.rows += rows;
        self.usage += weight;
        self.mean_ms += distance * (weight / self.calls as f64);
        self.squares += weight * distance * (each_ms - self.mean_ms);
        self.min_ms = self.min_ms.min(each_ms);
        self.max_ms = self.max_ms.max(each_ms);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::SystemClock;

    fn key(query_id: i64) -> Key {
        Key { role_oid: 10, database_oid: 5, query_id }
    }

    #[test]
    fn calls_that_ran_together_count_as_equally_long() {
        let statistics = StatementStatistics::new(Arc::new(SystemClock::new()));
        // 2, 4, 4, 4, 5, 5, 7 and 9 have the mean 5 and the deviation 2.
        for (calls, total_ms) in [(1, 2), (3, 12), (2, 10), (1, 7), (1, 9)] {
            statistics.record(key(1), "SELECT 1", calls, calls, Duration::from_millis(total_ms));
        }
        let (_, entry) = statistics.entries().remove(0);
        let figures = [entry.min_ms, entry.max_ms, entry.mean_ms, entry.stddev_ms(), entry.total_ms()];
        assert_eq!(figures.map(|ms| (ms * 1e3).round() as i64), [2000, 9000, 5000, 2000, 40_000]);
    }

    #[test]
    fn a_flood_of_different_statements_leaves_the_frequent_one() {
        let statistics = StatementStatistics::new(Arc::new(SystemClock::new()));
        statistics.record(key(1), "SELECT 1", 10, 0, Duration::ZERO);
        (2..2 * ENTRIES_MAX as i64).for_each(|id| statistics.record(key(id), "x", 1, 0, Duration::ZERO));
        let entries = statistics.entries();
        assert!(entries.len() <= ENTRIES_MAX && entries.iter().any(|(found, _)| *found == key(1)));
        assert_eq!(statistics.evictions().0, 20);
        statistics.reset(key(1));
        assert_eq!(statistics.entries().len(), entries.len() - 1);
        statistics.reset(key(0));
        assert_eq!((statistics.entries().len(), statistics.evictions().0), (0, 0));
    }
}
