//! The series of `bench metrics`, on more hosts. A period is one scrape of all of them, and a chunk ends after half of the scrapes.

use super::trial::{POLL, WAIT_TIMEOUT};
use super::workload::{Workload, Writer, cell};
use crate::answers::Row;
use crate::application::data::{END_S, mix};
use crate::metrics::samples::{
    HOST_SERIES, REQUEST_SAMPLES, compressed, field, instance, labels_of_host, offset_ms, with_sample,
};
use anyhow::Result;
use rand::Rng;
use rand::rngs::StdRng;
use std::ops::Range;
use std::time::Instant;
use tokio_postgres::Client;

const INTERVAL_S: u64 = 60;
const HOST_ROWS: u64 = HOST_SERIES as u64;
/// The metric `node_other_N_total` has five series of each host, from number 5 × N on.
const METRICS: Range<u64> = 15..50;
const KINDS: u64 = 5;

/// Remote write would create the same table.
const SCHEMA: &str = "CREATE TABLE prometheus (time timestamptz, metric text, labels jsonb, value float8, _series text,
         PRIMARY KEY (_series, time), CONSTRAINT series_key CHECK (is_prometheus_series(_series, metric, labels)));
     SELECT create_distributed_hypertable('prometheus', 'time', '_series')";
const MINUTELY: &str = "CREATE MATERIALIZED VIEW minutely WITH (timescaledb.continuous) AS
     SELECT time_bucket('1 minute', time) AS bucket, metric, sum(value) AS total FROM prometheus GROUP BY 1, 2";

const ONE_HOST: &str = "five series of a host";
const ONE_PANEL: &str = "the same, always of one metric";
const WHOLE_HOST: &str = "the sum of a host's latest samples";
const ALL_HOSTS: &str = "the sum of a metric of all hosts";
const AGGREGATED: &str = "a metric in an aggregate by minute";

#[derive(Clone, Copy)]
pub struct Samples {
    hosts: u64,
    scrapes: u64,
}

impl Samples {
    pub fn new(series: u64, scrapes: u64) -> Samples {
        Samples { hosts: series.div_ceil(HOST_ROWS).max(2), scrapes }
    }
}

impl Workload for Samples {
    const TABLE: &'static str = "prometheus";
    const MEMORY_GIB: u32 = 4;
    const BATCH_ROWS: u64 = REQUEST_SAMPLES as u64;
    const TOTALS: &'static str = "count(*), sum(value)";
    const AGGREGATE: (&'static str, &'static str) = ("minutely", MINUTELY);
    const FIXED_QUERIES: &'static [&'static str] = &[ONE_HOST, ONE_PANEL];
    const OTHER_QUERIES: &'static [&'static str] = &[WHOLE_HOST, ALL_HOSTS];
    const AGGREGATE_QUERIES: &'static [&'static str] = &[AGGREGATED];

    fn units(self) -> u64 {
        self.hosts
    }

    fn resized(self, hosts: u64) -> Samples {
        Samples { hosts, ..self }
    }

    fn series_count(self) -> u64 {
        self.hosts * HOST_ROWS
    }

    fn periods_count(self) -> u64 {
        self.scrapes
    }

    fn period_rows(self) -> u64 {
        self.series_count()
    }

    fn start_s(self, period: u64) -> u64 {
        END_S + period * INTERVAL_S - self.scrapes / 2 * INTERVAL_S
    }

    fn middle(self, _loaded_count: u64) -> u64 {
        self.scrapes / 2
    }

    async fn create(self, client: &Client) -> Result<()> {
        Ok(client.batch_execute(SCHEMA).await?)
    }

    async fn write(self, writer: &mut Writer, period: u64, rows: Range<u64>) -> Result<()> {
        let mut body = Vec::new();
        for host in rows.start / HOST_ROWS..rows.end / HOST_ROWS {
            let time_ms = self.start_s(period) * 1000 + offset_ms(host as usize, self.hosts as usize, INTERVAL_S);
            for (series, labels) in (host * HOST_ROWS..).zip(labels_of_host(host as usize)) {
                field(&mut body, 1, &with_sample(&labels, time_ms, sample(series, period) as f64));
            }
        }
        // As an agent does, it repeats a request that a busy server has refused.
        let (body, started) = (compressed(&body), Instant::now());
        loop {
            match writer.http.remote_write(body.clone()).await {
                Err(error) if error.to_string().starts_with("503") && started.elapsed() < WAIT_TIMEOUT => {
                    println!("  a request is sent again: {error}");
                    tokio::time::sleep(POLL).await;
                }
                outcome => return outcome,
            }
        }
    }

    fn seal(self, period: u64) -> Option<String> {
        (period + 1 == self.scrapes).then(|| "SELECT reorder_chunk(c) FROM show_chunks('prometheus') c".to_owned())
    }

    fn discard(self, period: u64) -> String {
        format!("DELETE FROM prometheus WHERE time >= {}", self.start(period))
    }

    fn totals(self, period: u64) -> Row {
        vec![cell(self.series_count()), sum(0..self.series_count(), period..period + 1)]
    }

    fn question(self, name: &str, periods: Range<u64>, rng: &mut StdRng) -> (String, Vec<Row>) {
        let host = rng.random_range(0..self.hosts);
        let number = if name == ONE_PANEL { METRICS.start } else { rng.random_range(METRICS) };
        let (metric, matcher) =
            (format!("node_other_{number}_total"), format!("{{instance=\"{}\"}}", instance(host as usize)));
        let (end, window_s) = (self.start(periods.end), (periods.end - periods.start) * INTERVAL_S);
        let promql = |columns: &str, query: String| format!("SELECT {columns} FROM promql('{query}', {end})");
        let of_metric = |host: u64| (0..KINDS).map(move |kind| host * HOST_ROWS + number * KINDS + kind);
        match name {
            ONE_HOST | ONE_PANEL => {
                let row = |series: u64| vec![Some(format!("kind-{}", series % KINDS)), sum([series], periods.clone())];
                let query = format!("sum_over_time({metric}{matcher}[{window_s}s])");
                (promql("labels ->> 'kind', value", query), of_metric(host).map(row).collect())
            }
            WHOLE_HOST => {
                let total = sum(host * HOST_ROWS..(host + 1) * HOST_ROWS, periods.end - 1..periods.end);
                (promql("value", format!("sum({matcher})")), vec![vec![total]])
            }
            ALL_HOSTS => {
                let total = sum((0..self.hosts).flat_map(of_metric), periods);
                (promql("value", format!("sum(sum_over_time({metric}[{window_s}s]))")), vec![vec![total]])
            }
            AGGREGATED => {
                let row = |period: u64| vec![sum((0..self.hosts).flat_map(of_metric), period..period + 1)];
                let statement = format!("SELECT total FROM minutely WHERE metric = '{metric}' AND bucket < {end}");
                (statement, periods.map(row).collect())
            }
            _ => panic!("{name} is no query"),
        }
    }
}

/// Each series is a counter of whole numbers, so sums are exact.
fn sample(series: u64, scrape: u64) -> u64 {
    let own = mix(series);
    own % 10_000 + scrape * 100 + mix(own ^ scrape) % 100
}

fn sum(series: impl IntoIterator<Item = u64>, scrapes: Range<u64>) -> Option<String> {
    cell(series.into_iter().flat_map(|one| scrapes.clone().map(move |scrape| sample(one, scrape))).sum::<u64>())
}
