//! The last hour of this process's metrics, so that the console's graphs have a past when it is opened.

use super::Process;
use crate::http::answer::in_json;
use crate::http::client::Client;
use crate::http::request::Request;
use axum::http::StatusCode;
use axum::response::Response;
use proto::metrics::{BOUNDS_US, METRICS};
use proto::{Clock, Result};
use serde_json::json;
use service::console::{SAMPLES, Sample};
use std::sync::Arc;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(5);

type Histogram = [u64; BOUNDS_US.len() + 1];

/// The counters since the start.
struct Totals {
    elapsed: Duration,
    statements: Histogram,
    errors: u64,
    rows_written: u64,
    log_bytes: u64,
    segment_bytes: u64,
}

/// The samples of all servers. The parameter `latest` limits how many each gives.
pub async fn samples(client: &mut Client, request: &Request) -> Result<Response> {
    let count = request.parameter("latest").and_then(|count| count.parse().ok()).unwrap_or(usize::MAX);
    let samples = client.worker.sql_session().console()?.samples(count).await?;
    Ok(in_json(StatusCode::OK, &samples.into()))
}

/// Takes samples until it is dropped.
pub async fn record(process: &Arc<dyn Process>, clock: &dyn Clock) {
    let mut before = Totals::now(clock);
    loop {
        tokio::time::sleep(INTERVAL).await;
        let process = Arc::clone(process);
        let usage = tokio::task::spawn_blocking(move || (process.memory_bytes(), process.disk_free_bytes()));
        let (memory_bytes, disk_free_bytes) = usage.await.unwrap_or_default();
        let after = Totals::now(clock);
        let mut sample = after.rates_since(&before);
        sample["time"] = (clock.now_us() / 1_000_000).into();
        (sample["memory_bytes"], sample["disk_free_bytes"]) = (memory_bytes.into(), disk_free_bytes.into());
        SAMPLES.add(sample);
        before = after;
    }
}

impl Totals {
    fn now(clock: &dyn Clock) -> Totals {
        Totals {
            elapsed: clock.elapsed(),
            statements: METRICS.statement_counts(),
            errors: METRICS.errors_count(),
            rows_written: METRICS.rows_written.value(),
            log_bytes: METRICS.log_bytes.value(),
            segment_bytes: METRICS.segment_bytes.value(),
        }
    }

    /// The rates are per second.
    fn rates_since(&self, before: &Totals) -> Sample {
        let rate = |count: u64| count as f64 / (self.elapsed - before.elapsed).as_secs_f64();
        let statements: Histogram = std::array::from_fn(|at| self.statements[at] - before.statements[at]);
        json!({
            "statements": rate(statements.iter().sum()),
            "errors": rate(self.errors - before.errors),
            "rows_written": rate(self.rows_written - before.rows_written),
            "log_bytes": rate(self.log_bytes - before.log_bytes),
            "segment_bytes": rate(self.segment_bytes - before.segment_bytes),
            "p50_us": quantile_us(&statements, 0.5),
            "p99_us": quantile_us(&statements, 0.99),
        })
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
