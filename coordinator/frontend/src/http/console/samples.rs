//! The last hour of this process's metrics, so that the console's graphs have a past when it is opened.

use super::Process;
use parking_lot::Mutex;
use proto::Clock;
use proto::metrics::{BOUNDS_US, METRICS};
use serde_json::{Value, json};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(5);
const SAMPLES_MAX: usize = 720;

type Histogram = [u64; BOUNDS_US.len() + 1];

#[derive(Default)]
pub struct Samples(Mutex<VecDeque<Sample>>);

/// The counters are totals since the start.
struct Sample {
    elapsed: Duration,
    statements: Histogram,
    errors: u64,
    rows_written: u64,
    log_bytes: u64,
    segment_bytes: u64,
    memory_bytes: Option<u64>,
    disk_free_bytes: Option<u64>,
}

impl Samples {
    /// Takes samples until it is dropped.
    pub async fn record(&self, process: &Arc<dyn Process>, clock: &dyn Clock) {
        loop {
            let process = Arc::clone(process);
            let usage = tokio::task::spawn_blocking(move || (process.memory_bytes(), process.disk_free_bytes()));
            let (memory_bytes, disk_free_bytes) = usage.await.unwrap_or_default();
            self.add(Sample {
                elapsed: clock.elapsed(),
                statements: METRICS.statement_counts(),
                errors: METRICS.errors_count(),
                rows_written: METRICS.rows_written.value(),
                log_bytes: METRICS.log_bytes.value(),
                segment_bytes: METRICS.segment_bytes.value(),
                memory_bytes,
                disk_free_bytes,
            });
            tokio::time::sleep(INTERVAL).await;
        }
    }

    fn add(&self, sample: Sample) {
        let mut samples = self.0.lock();
        if samples.len() == SAMPLES_MAX {
            samples.pop_front();
        }
        samples.push_back(sample);
    }

    /// One object for each interval, with counters as rates for a second. The times ascend even if the clock was set back.
    pub fn to_json(&self, clock: &dyn Clock) -> Value {
        let start_seconds = clock.now_us() as f64 / 1e6 - clock.elapsed().as_secs_f64();
        let samples = self.0.lock();
        let intervals = samples.iter().zip(samples.iter().skip(1)).map(|(before, after)| {
            let rate = |count: u64| count as f64 / (after.elapsed - before.elapsed).as_secs_f64();
            let statements: Histogram = std::array::from_fn(|at| after.statements[at] - before.statements[at]);
            json!({
                "time": (start_seconds + after.elapsed.as_secs_f64()).round(),
                "statements": rate(statements.iter().sum()),
                "errors": rate(after.errors - before.errors),
                "rows_written": rate(after.rows_written - before.rows_written),
                "log_bytes": rate(after.log_bytes - before.log_bytes),
                "segment_bytes": rate(after.segment_bytes - before.segment_bytes),
                "p50_us": quantile_us(&statements, 0.5),
                "p99_us": quantile_us(&statements, 0.99),
                "memory_bytes": after.memory_bytes,
                "disk_free_bytes": after.disk_free_bytes,
            })
        });
        intervals.collect()
    }
}

/// Interpolates within a bucket, as Prometheus does. `None`: there was no statement.
fn quantile_us(counts: &Histogram, quantile: f64) -> Option<f64> {
    let (mut rank, mut low) = (counts.iter().sum::<u64>() as f64 * quantile, 0.0);
    if rank == 0.0 {
        return None;
    }
    for (count, high) in counts.iter().zip(BOUNDS_US).map(|(count, high)| (*count as f64, high as f64)) {
        if rank <= count {
            return Some(low + (high - low) * rank / count);
        }
        (rank, low) = (rank - count, high);
    }
    Some(low)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantiles_are_interpolated_and_end_at_the_last_bound() {
        // Two statements took up to 0.5 ms, four between 1 and 2.5 ms, and two more than a minute.
        let counts = [2, 0, 4, 0, 0, 0, 0, 0, 0, 0, 2];
        assert_eq!([0.125, 0.5, 0.99].map(|quantile| quantile_us(&counts, quantile)), [250.0, 1750.0, 60e6].map(Some));
        assert_eq!(quantile_us(&Histogram::default(), 0.5), None);
    }
}
