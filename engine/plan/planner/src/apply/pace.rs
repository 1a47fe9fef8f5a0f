//! How many outer rows the next run takes. The first row runs alone, and then batches grow, so that a LIMIT above ends the work early.
//!
//! A batch can be slower than its rows one by one: a single run may stop at its first match, or count rows without reading them, where
//! the join meets all pairs. No estimate tells that reliably. So a batch gets about half the time that single runs would take.

use std::time::Duration;

pub const GROWTH: usize = 8;
/// It is below the rows that a join sends to the nodes.
const ROWS_MAX: usize = GROWTH.pow(6);
/// Batches stop growing when they yield this much.
const RESULT_BYTES: usize = 8 << 20;
/// Each plan that a batch runs gets the time of this many single runs, whatever its rows are.
pub const RUNS_PER_PLAN: usize = 6;
/// A first batch that takes less has mostly been planned, so the next size is skipped.
const PLANNING_TIME: Duration = Duration::from_millis(15);
/// A batch gets this much more time, in case the machine is busy.
const SPARE_TIME: Duration = Duration::from_millis(40);
/// After a slow batch, this many times its rows run alone. That bounds the share of the time which is lost to further tries.
const BACK_OFF: usize = 4;
const ROWS_AFTER_FAILURE: usize = 32;
/// So many single runs call the nodes before small tables are kept. That costs about as much as reading these and planning again.
const RUNS_BEFORE_KEEPING: usize = 16;
/// A cached statement plans only its batches. About so many lookups take as long as that.
const RUNS_PER_PLANNING: usize = 32;

#[derive(Debug)]
pub struct Pace {
    batch_rows: usize,
    /// Rows that run alone before the next batch.
    single_rows: usize,
    single_runs_count: u32,
    single_runs_time: Duration,
    /// The number of single runs after which tables are kept next. A table that took too long gets more time then.
    keeping_at: usize,
    /// If no more rows are left, they run alone unless that is slow.
    few_rows: usize,
}

impl Pace {
    pub const START: Pace = Pace {
        batch_rows: GROWTH,
        single_rows: 1,
        single_runs_count: 0,
        single_runs_time: Duration::ZERO,
        keeping_at: RUNS_BEFORE_KEEPING,
        few_rows: 0,
    };

    pub const CACHED: Pace = Pace {
        batch_rows: GROWTH * GROWTH,
        keeping_at: 2 * RUNS_PER_PLANNING,
        few_rows: RUNS_PER_PLANNING,
        ..Pace::START
    };

    pub fn rows(&self) -> usize {
        if self.single_rows > 0 { 1 } else { self.batch_rows }
    }

    pub fn time_for(&self, rows: usize, plans: usize) -> Duration {
        SPARE_TIME + self.time_alone(rows / 2 + plans * RUNS_PER_PLAN)
    }

    /// Whether the `rows` that were found for a batch are too few to plan one.
    pub fn are_few(&self, rows: usize) -> bool {
        rows <= self.few_rows && rows < self.batch_rows && self.time_alone(rows) < PLANNING_TIME
    }

    fn time_alone(&self, rows: usize) -> Duration {
        (self.single_runs_time / self.single_runs_count.max(1)).saturating_mul(rows as u32)
    }

    pub fn ran_alone(&mut self, time: Duration) {
        self.single_rows = self.single_rows.saturating_sub(1);
        self.single_runs_count = self.single_runs_count.saturating_add(1);
        self.single_runs_time += time;
    }

    /// The number of single runs so far, if it is time to keep small tables. It is then not due again for a while.
    pub fn take_keeping(&mut self) -> Option<usize> {
        let runs_count = self.single_runs_count as usize;
        if runs_count < self.keeping_at {
            return None;
        }
        self.keeping_at = runs_count.saturating_mul(GROWTH);
        Some(runs_count)
    }

    pub fn ran_batch(&mut self, rows: usize, bytes: usize, time: Duration) {
        let growth = if rows == GROWTH && time < PLANNING_TIME { GROWTH * GROWTH } else { GROWTH };
        self.batch_rows = (self.batch_rows * growth).min(rows * RESULT_BYTES / bytes.max(1)).clamp(GROWTH, ROWS_MAX);
    }

    /// A larger batch may still be quicker, if most of the time goes to a scan.
    pub fn was_slow(&mut self, rows: usize) {
        self.ran_batch(rows, 0, Duration::MAX);
        self.single_rows = rows * BACK_OFF;
    }

    /// A smaller batch may fit into memory, or lack the row that fails.
    pub fn failed(&mut self, rows: usize) {
        self.batch_rows = (rows / GROWTH).max(GROWTH);
        self.single_rows = ROWS_AFTER_FAILURE;
    }

    pub fn go_alone(&mut self, rows: usize) {
        self.single_rows = rows;
    }
}
