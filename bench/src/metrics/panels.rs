//! The requests of a dashboard for node_exporter: its variables, panels of one host, and panels of all hosts.

use super::samples::{INTERVAL_S, Scrapes, instance};
use crate::http::Connection;
use crate::report::Timing;
use anyhow::{Context, Result};
use serde_json::Value;
use std::net::SocketAddr;
use std::time::Instant;

const INSTANCES: usize = 15;
const RANGE: &str = "query_range?query";
/// The name, the route with its parameter, and that parameter's value.
const PANELS: [(&str, &str, &str); 14] = [
    ("hosts", "label/instance/values?match[]", "node_load1"),
    ("values of a label", "label/instance/values?limit", "40000"),
    ("label names", "labels?limit", "40000"),
    ("metric names", "label/__name__/values?limit", "40000"),
    ("host: CPU", RANGE, "sum by (mode) (rate(node_cpu_seconds_total{HOST}[1m]))"),
    ("host: memory", RANGE, "1 - node_memory_MemAvailable_bytes{HOST} / node_memory_MemTotal_bytes{HOST}"),
    ("host: load", RANGE, "node_load1{HOST}"),
    ("host: network", RANGE, r#"8 * irate(node_network_receive_bytes_total{HOST, device!="lo"}[1m])"#),
    ("host: disks", RANGE, r#"rate(node_disk_written_bytes_total{HOST, device=~"sd.*|nvme.*"}[1m])"#),
    ("host: file systems", "query?query", "node_filesystem_avail_bytes{HOST} / node_filesystem_size_bytes{HOST}"),
    ("all: CPU", RANGE, r#"sum by (region) (rate(node_cpu_seconds_total{mode!="idle"}[1m]))"#),
    ("all: network", RANGE, "sum(rate(node_network_transmit_bytes_total[1m]))"),
    ("all: highest load", "query?query", "topk(5, avg_over_time(node_load1[5m]))"),
    ("all: latency", RANGE, "histogram_quantile(0.99, sum by (le) (rate(http_request_duration_seconds_bucket[1m])))"),
];

/// Sums that differ by a smaller part count as equal.
const TOLERANCE: f64 = 1e-6;

pub struct Panel {
    /// Its rows are the series or label values that were returned.
    pub timing: Timing,
    /// The first run, which may fill caches and is not part of `timing`.
    pub first_ms: f64,
    /// The sum of all finite values that were returned.
    sum: f64,
}

impl Panel {
    pub fn has_values_of(&self, other: &Panel) -> bool {
        is_close(self.sum, other.sum)
    }
}

pub fn is_close(sum: f64, other: f64) -> bool {
    (sum - other).abs() <= TOLERANCE * other.abs()
}

/// Each run of a panel is for another host.
pub async fn time(addr: SocketAddr, scrapes: &Scrapes) -> Result<Vec<Panel>> {
    let (mut connection, mut panels) = (Connection::open(addr).await?, Vec::new());
    let Scrapes { hosts, start_s, end_s, .. } = scrapes;
    for (name, route, text) in PANELS {
        let (mut times_ms, mut rows, mut sum) = (Vec::new(), 0, 0.0);
        for number in 0..=INSTANCES {
            let text = text.replace("HOST", &format!(r#"job="node", instance="{}""#, instance(number * 71 % hosts)));
            let text = form_urlencoded::byte_serialize(text.as_bytes()).collect::<String>();
            let target = format!("/api/v1/{route}={text}&start={start_s}&end={end_s}&time={end_s}&step={INTERVAL_S}");
            let started = Instant::now();
            let answer = connection.get(&target).await.context(name)?;
            times_ms.push(started.elapsed().as_secs_f64() * 1e3);
            let (results_count, results_sum) = count_and_sum(&answer).context(name)?;
            rows += results_count;
            sum += results_sum;
        }
        panels.push(Panel { timing: Timing::new(name, times_ms.split_off(1), rows), first_ms: times_ms[0], sum });
    }
    Ok(panels)
}

/// The number of series or label values in an answer, and the sum of its finite values.
pub fn count_and_sum(answer: &[u8]) -> Result<(u64, f64)> {
    let data = &serde_json::from_slice::<Value>(answer)?["data"];
    let results = data.get("result").unwrap_or(data).as_array().context("the answer has no results")?;
    Ok((results.len() as u64, results.iter().map(sum_of).sum()))
}

fn sum_of(series: &Value) -> f64 {
    let points = series["values"].as_array().into_iter().flatten().chain(series.get("value"));
    points.filter_map(|point| point[1].as_str()?.parse::<f64>().ok()).filter(|value| value.is_finite()).sum()
}
