//! What a process counts, for monitoring: atomics that every layer adds to, and their text for Prometheus. Adding takes no
//! lock and reading waits for nobody, so that a hanging disk does not hang the monitoring.
//!
//! Names of tables, roles and databases never get here, nor any text of a statement.

use std::fmt::Write;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

/// Upper ends of what durations are counted in.
pub const BOUNDS_US: [u64; 10] =
    [500, 1_000, 2_500, 10_000, 25_000, 100_000, 500_000, 2_500_000, 10_000_000, 60_000_000];

/// Statements by the first word of their tag.
const KINDS: [&str; 8] = ["select", "insert", "update", "delete", "copy", "define", "transaction", "other"];

/// Of SQLSTATE; the last stands for all others.
const ERROR_CLASSES: [&str; 13] = ["08", "22", "23", "25", "28", "40", "42", "53", "54", "55", "57", "XX", "other"];

pub static METRICS: LazyLock<Metrics> = LazyLock::new(Metrics::default);

#[derive(Default)]
pub struct Counter(AtomicU64);

impl Counter {
    pub fn add(&self, count: u64) {
        self.0.fetch_add(count, Ordering::Relaxed);
    }

    pub fn value(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

#[derive(Default)]
pub struct Gauge(AtomicI64);

impl Gauge {
    /// Counts one more until the returned value is dropped.
    pub fn enter(&'static self) -> Entered {
        self.0.fetch_add(1, Ordering::Relaxed);
        Entered(self)
    }

    pub fn add(&self, change: i64) {
        self.0.fetch_add(change, Ordering::Relaxed);
    }

    pub fn value(&self) -> i64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// One of what a [`Gauge`] counts.
pub struct Entered(&'static Gauge);

impl Drop for Entered {
    fn drop(&mut self) {
        self.0.0.fetch_sub(1, Ordering::Relaxed);
    }
}

#[derive(Default)]
pub struct Durations {
    buckets: [Counter; BOUNDS_US.len() + 1],
    sum_us: Counter,
}

impl Durations {
    pub fn add(&self, took: Duration) {
        let us = took.as_micros() as u64;
        self.buckets[BOUNDS_US.partition_point(|bound| *bound < us)].add(1);
        self.sum_us.add(us);
    }

    fn write(&self, name: &str, label: &str, out: &mut String) {
        let mut count = 0;
        let comma = if label.is_empty() { "" } else { "," };
        for (number, bucket) in self.buckets.iter().enumerate() {
            count += bucket.value();
            let bound = BOUNDS_US.get(number).map_or("+Inf".to_owned(), |us| (*us as f64 / 1e6).to_string());
            let _ = writeln!(out, "{name}_bucket{{{label}{comma}le=\"{bound}\"}} {count}");
        }
        let braced = if label.is_empty() { String::new() } else { format!("{{{label}}}") };
        let _ = writeln!(out, "{name}_sum{braced} {}", self.sum_us.value() as f64 / 1e6);
        let _ = writeln!(out, "{name}_count{braced} {count}");
    }
}

/// A metric whose owner computes it for each scrape. It has no samples while its value is unknown.
pub struct Sampled {
    name: &'static str,
    help: &'static str,
    /// `gauge` or `counter`.
    kind: &'static str,
    /// The labels as they are printed, and the value.
    samples: Vec<(String, f64)>,
}

impl Sampled {
    pub fn single(name: &'static str, help: &'static str, value: Option<f64>) -> Sampled {
        Sampled { name, help, kind: "gauge", samples: value.map(|value| (String::new(), value)).into_iter().collect() }
    }

    /// As [`Sampled::single`], for a value that only grows.
    pub fn counter(name: &'static str, help: &'static str, value: Option<f64>) -> Sampled {
        Sampled { kind: "counter", ..Sampled::single(name, help, value) }
    }

    /// One sample for each value of `label`.
    pub fn labelled(
        name: &'static str,
        help: &'static str,
        label: &str,
        samples: impl IntoIterator<Item = (String, f64)>,
    ) -> Sampled {
        let samples = samples.into_iter().map(|(text, value)| {
            let text = text.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n");
            (format!("{{{label}=\"{text}\"}}"), value)
        });
        Sampled { name, help, kind: "gauge", samples: samples.collect() }
    }
}

#[derive(Default)]
pub struct Metrics {
    statements: [Durations; KINDS.len()],
    errors: [Counter; ERROR_CLASSES.len()],
    /// Rows and bytes of results.
    pub rows_sent: Counter,
    pub bytes_sent: Counter,
    /// New rows, also those that take the place of others.
    pub rows_written: Counter,
    /// Points that were left out because their role had reached its limit of new series.
    pub points_over_limit: Counter,
    /// Samples that were discarded because another replica of their agent is stored.
    pub deduplicated_samples: Counter,
    pub sessions: Gauge,
    pub queries_waiting: Gauge,
    pub queries_requeued: Counter,
    /// Calls of the binder, which a cached statement does not need.
    pub bindings: Counter,
    /// Rewrites of plans that were given up after an error.
    pub rewrites_failed: Counter,
    /// Of transactions that changed something.
    pub commits: Durations,
    pub fragments: Durations,
    pub node_calls: Counter,
    pub catalog_steps: Counter,
    pub catalog_reads: Counter,
    pub log_bytes: Counter,
    pub log_syncs: Counter,
    pub seals: Durations,
    pub compactions: Durations,
    pub segment_bytes: Counter,
    pub replica_bytes: Counter,
    pub replica_barriers: Durations,
    pub tier_requests: Counter,
    pub tier_failures: Counter,
    pub tier_read_bytes: Counter,
    pub tier_written_bytes: Counter,
    pub tier_blocking_reads: Counter,
    pub tier_cache_bytes: Gauge,
    /// Evaluations of single rules, and of whole groups.
    pub rules: Durations,
    pub rules_evaluated: Counter,
    pub rules_failed: Counter,
    pub ticks: Durations,
    pub ticks_due: Counter,
    pub ticks_skipped: Counter,
    pub ticks_unstored: Counter,
    /// Alerts, counted once for each Alertmanager.
    pub notifications_sent: Counter,
    pub notifications_failed: Counter,
    pub notifications_dropped: Counter,
    pub leases: Counter,
    pub lease_frames: Counter,
    pub lease_heartbeats: Counter,
    pub lease_bytes: Counter,
}

impl Metrics {
    /// A statement has come to its end; `tag` as PostgreSQL's clients get it.
    pub fn statement(&self, tag: &str, took: Duration) {
        let kind = match tag.split(' ').next().unwrap_or_default() {
            "SELECT" | "FETCH" | "SHOW" | "EXPLAIN" => 0,
            "INSERT" => 1,
            "UPDATE" => 2,
            "DELETE" => 3,
            "COPY" => 4,
            "CREATE" | "ALTER" | "DROP" | "GRANT" | "REVOKE" | "TRUNCATE" | "COMMENT" => 5,
            "BEGIN" | "START" | "COMMIT" | "ROLLBACK" | "SAVEPOINT" | "RELEASE" => 6,
            _ => 7,
        };
        self.statements[kind].add(took);
    }

    pub fn error(&self, state: &str) {
        let class = ERROR_CLASSES.iter().position(|class| state.starts_with(class));
        self.errors[class.unwrap_or(ERROR_CLASSES.len() - 1)].add(1);
    }

    /// How many statements of any kind fell under each of [`BOUNDS_US`], and at the end how many took longer.
    pub fn statement_counts(&self) -> [u64; BOUNDS_US.len() + 1] {
        std::array::from_fn(|bucket| self.statements.iter().map(|kind| kind.buckets[bucket].value()).sum())
    }

    pub fn errors_count(&self) -> u64 {
        self.errors.iter().map(Counter::value).sum()
    }

    /// In Prometheus' text format.
    pub fn text(&self, sampled: &[Sampled]) -> String {
        let mut out = String::new();
        let head = |out: &mut String, name: &str, kind: &str, help: &str| {
            let _ = write!(out, "# HELP {name} {help}\n# TYPE {name} {kind}\n");
        };
        let name = "seriatim_statement_seconds";
        head(&mut out, name, "histogram", "Statements by kind, from their start to their last row.");
        for (kind, durations) in KINDS.iter().zip(&self.statements) {
            durations.write(name, &format!("kind=\"{kind}\""), &mut out);
        }
        head(&mut out, "seriatim_errors_total", "counter", "Statements that failed, by the class of their SQLSTATE.");
        for (class, count) in ERROR_CLASSES.iter().zip(&self.errors) {
            let _ = writeln!(out, "seriatim_errors_total{{class=\"{class}\"}} {}", count.value());
        }
        for (name, durations, help) in [
            ("seriatim_commit_seconds", &self.commits, "Commits of transactions that changed something."),
            ("seriatim_fragment_seconds", &self.fragments, "Parts of queries that this process ran as a data node."),
            ("seriatim_seal_seconds", &self.seals, "Rows in memory that became segments."),
            ("seriatim_compaction_seconds", &self.compactions, "Segments that became one."),
            ("prometheus_rule_evaluation_duration_seconds", &self.rules, "Evaluations of rules."),
            ("prometheus_rule_group_duration_seconds", &self.ticks, "Ticks of groups of rules, with their commits."),
            (
                "seriatim_replica_barrier_seconds",
                &self.replica_barriers,
                "Commits held up for a replica to get in sync.",
            ),
        ] {
            head(&mut out, name, "histogram", help);
            durations.write(name, "", &mut out);
        }
        for (name, counter, help) in [
            ("seriatim_result_rows_total", &self.rows_sent, "Rows of results."),
            ("seriatim_result_bytes_total", &self.bytes_sent, "Their size as columns."),
            ("seriatim_requeued_queries_total", &self.queries_requeued, "Queries that went back into the queue."),
            ("seriatim_bindings_total", &self.bindings, "Statements and expressions that were bound."),
            ("seriatim_failed_rewrites_total", &self.rewrites_failed, "Rewrites of plans that failed."),
            ("seriatim_written_rows_total", &self.rows_written, "Rows inserted, copied and updated."),
            (
                "seriatim_series_limit_dropped_points_total",
                &self.points_over_limit,
                "Points left out because of a role's limit of new series.",
            ),
            (
                "seriatim_deduplicated_samples_total",
                &self.deduplicated_samples,
                "Samples discarded from standby agents.",
            ),
            (
                "seriatim_node_calls_total",
                &self.node_calls,
                "Calls of statements that this process got as a data node.",
            ),
            ("seriatim_catalog_steps_total", &self.catalog_steps, "Steps of walks over the catalog."),
            (
                "seriatim_catalog_reads_total",
                &self.catalog_reads,
                "Rows of system catalogs that were made, and objects that were listed for them.",
            ),
            ("seriatim_log_syncs_total", &self.log_syncs, "Times the log was made durable."),
            ("seriatim_log_bytes_total", &self.log_bytes, "Bytes appended to the log."),
            ("seriatim_segment_bytes_total", &self.segment_bytes, "Bytes of new segments."),
            ("seriatim_replica_bytes_total", &self.replica_bytes, "Bytes copied to replicas that were behind."),
            ("seriatim_tier_requests_total", &self.tier_requests, "Requests to the bucket, including retries."),
            ("seriatim_tier_failures_total", &self.tier_failures, "Requests to the bucket that failed."),
            ("seriatim_tier_read_bytes_total", &self.tier_read_bytes, "Bytes read from the bucket."),
            ("seriatim_tier_written_bytes_total", &self.tier_written_bytes, "Bytes written to the bucket."),
            ("seriatim_tier_blocking_reads_total", &self.tier_blocking_reads, "Cache misses that blocked a thread."),
            ("prometheus_rule_evaluations_total", &self.rules_evaluated, "Evaluations of rules."),
            ("prometheus_rule_evaluation_failures_total", &self.rules_failed, "Evaluations of rules that failed."),
            ("prometheus_rule_group_iterations_total", &self.ticks_due, "Ticks of groups, evaluated or skipped."),
            ("prometheus_rule_group_iterations_missed_total", &self.ticks_skipped, "Ticks that were skipped."),
            ("seriatim_unstored_rule_ticks_total", &self.ticks_unstored, "Ticks whose samples could not be stored."),
            ("prometheus_notifications_sent_total", &self.notifications_sent, "Alerts in requests to Alertmanagers."),
            ("prometheus_notifications_errors_total", &self.notifications_failed, "Alerts in requests that failed."),
            ("prometheus_notifications_dropped_total", &self.notifications_dropped, "Alerts that were never sent."),
            (
                "seriatim_leases_total",
                &self.leases,
                "Leases that this process has got from a leader in another process.",
            ),
            (
                "seriatim_lease_frames_total",
                &self.lease_frames,
                "Frames with requests that this process received from gateways while it led.",
            ),
            ("seriatim_lease_heartbeats_total", &self.lease_heartbeats, "Frames that it received from idle gateways."),
            ("seriatim_lease_bytes_total", &self.lease_bytes, "Bytes of all frames that it exchanged with gateways."),
        ] {
            head(&mut out, name, "counter", help);
            let _ = writeln!(out, "{name} {}", counter.value());
        }
        let version = [(env!("CARGO_PKG_VERSION").to_owned(), 1.0)];
        let own = [
            Sampled::labelled("seriatim_build_info", "Always 1. The label has the version.", "version", version),
            Sampled::single("seriatim_sessions", "Open sessions.", Some(self.sessions.value() as f64)),
            Sampled::single(
                "seriatim_waiting_queries",
                "Queries that wait in the queue.",
                Some(self.queries_waiting.value() as f64),
            ),
            Sampled::single(
                "seriatim_tier_cache_bytes",
                "Bytes of the bucket that are cached on disk.",
                Some(self.tier_cache_bytes.value() as f64),
            ),
        ];
        for Sampled { name, help, kind, samples } in own.iter().chain(sampled) {
            head(&mut out, name, kind, help);
            for (labels, value) in samples {
                let _ = writeln!(out, "{name}{labels} {value}");
            }
        }
        out
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_counted_in_every_bucket_above_them() {
        let metrics = Metrics::default();
        metrics.statement("INSERT 0 5", Duration::from_micros(700));
        metrics.statement("INSERT 0 1", Duration::from_secs(100));
        metrics.error("42P01");
        metrics.error("99999");
        let text = metrics.text(&[Sampled::labelled("seriatim_node_up", "", "node", [("a\"\\\n".to_owned(), 1.0)])]);
        for line in [
            "seriatim_statement_seconds_bucket{kind=\"insert\",le=\"0.0005\"} 0",
            "seriatim_statement_seconds_bucket{kind=\"insert\",le=\"0.001\"} 1",
            "seriatim_statement_seconds_bucket{kind=\"insert\",le=\"60\"} 1",
            "seriatim_statement_seconds_bucket{kind=\"insert\",le=\"+Inf\"} 2",
            "seriatim_statement_seconds_count{kind=\"insert\"} 2",
            "seriatim_errors_total{class=\"42\"} 1",
            "seriatim_errors_total{class=\"other\"} 1",
            r#"seriatim_node_up{node="a\"\\\n"} 1"#,
        ] {
            assert!(text.lines().any(|found| found == line), "{line} is missing in\n{text}");
        }
    }
}
