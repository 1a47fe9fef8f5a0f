//! Sub-queries over several nodes: as joins and run for each row they answer alike, and are run no more often than needed.

use super::cluster::{Cluster, WAYS, hypertable, rows, statement, text};
use crate::context::QueryContext;
use crate::{Engine, ExplainOptions};
use arrow::compute::concat_batches;
use futures::TryStreamExt;
use proto::{ManualClock, Shortcut};
use std::sync::Arc;
use std::sync::atomic::Ordering;

async fn answered(cluster: &Arc<Cluster>, sql: &str, push_down: bool, unnest: bool) -> Vec<String> {
    let mut context = cluster.context(push_down);
    if !unnest {
        context.settings.shortcuts =
            context.settings.shortcuts.without(Shortcut::Unnest).without(Shortcut::SubqueryBatches);
    }
    answered_in(cluster, sql, &context).await
}

async fn answered_in(cluster: &Cluster, sql: &str, context: &QueryContext) -> Vec<String> {
    let prepared = cluster.engine.prepare(&statement(sql), &[], context).unwrap_or_else(|e| panic!("{sql}: {e}"));
    let result = cluster.engine.run(&prepared, &[], context).await.unwrap_or_else(|e| panic!("{sql}: {e}"));
    let batches = result.stream.try_collect::<Vec<_>>().await.unwrap_or_else(|e| panic!("{sql}: {e}"));
    batches.first().map_or_else(Vec::new, |first| text(&concat_batches(&first.schema(), &batches).unwrap(), false))
}

/// Its time stands still, so that a busy machine makes no batch slow.
fn patient_cluster() -> Arc<Cluster> {
    let mut cluster = Cluster::new(&["dn1", "dn2"]);
    Arc::get_mut(&mut cluster).unwrap().engine = Engine::new(&Default::default(), Arc::new(ManualClock::default()));
    cluster
}

/// A figure of EXPLAIN ANALYZE, over all operators.
fn count(shown: &str, name: &str) -> usize {
    shown.lines().filter_map(|line| line.trim().strip_prefix(name)?.strip_prefix(": ")?.parse::<usize>().ok()).sum()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn joins_answer_as_runs_do() {
    let cluster = Cluster::new(&["dn1", "dn2", "dn3"]);
    let devices = "(SELECT DISTINCT device FROM conditions WHERE device < 12) d";
    for sql in [
        "SELECT count(*) FROM conditions WHERE device IN (SELECT device FROM metrics WHERE temp > 95)".to_owned(),
        "SELECT count(*) FROM conditions WHERE device NOT IN (SELECT device FROM metrics WHERE temp > 95)".to_owned(),
        "SELECT count(*) FROM conditions WHERE device NOT IN (SELECT device FROM metrics WHERE temp > 95 AND device > 0)
         OR temp > 99"
            .to_owned(),
        format!("SELECT device, (device, device % 3) IN (SELECT device, 1 FROM metrics WHERE temp > 90) FROM {devices}"),
        format!("SELECT device, 0 NOT IN (SELECT nullif(m.device % 3, 1) FROM metrics m WHERE m.device = d.device) FROM {devices}"),
        format!("SELECT device, device IN (SELECT device FROM metrics WHERE temp > 98) FROM {devices}"),
        format!("SELECT device, (SELECT max(temp) FROM metrics m WHERE m.device = d.device) FROM {devices}"),
        format!("SELECT device, (SELECT count(*) FROM metrics m WHERE m.device = d.device AND temp > 99) FROM {devices}"),
        format!(
            "SELECT device, (SELECT temp FROM metrics m WHERE m.device = d.device ORDER BY time DESC LIMIT 1) FROM {devices}"
        ),
        format!(
            "SELECT d.device, l.time, l.host FROM {devices} LEFT JOIN LATERAL
             (SELECT time, host FROM metrics m WHERE m.device = d.device AND temp > 99 ORDER BY time DESC LIMIT 2) l ON true"
        ),
        format!("SELECT device FROM {devices} WHERE EXISTS (SELECT 1 FROM metrics m WHERE m.device > d.device + 19)"),
    ] {
        let expected = answered(&cluster, &sql, true, false).await;
        assert!(expected.len() > 1, "{sql}");
        for (push_down, shuffle) in WAYS {
            *cluster.shuffle.lock() = shuffle;
            let joined = answered(&cluster, &sql, push_down, true).await;
            assert_eq!(joined, expected, "push-down {push_down}, shuffles {shuffle:?}: {sql}");
        }
    }
}

/// Thousands of rows must not cost thousands of runs when their values are few.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_inner_plan_is_run_once_for_equal_values() {
    let cluster = patient_cluster();
    let sql = "SELECT count((SELECT max(m.temp) FROM metrics m WHERE m.device < c.device)) FROM conditions c";
    let options = ExplainOptions::new(true, false);
    let shown = cluster.explained(sql, true, &options).await.lines(&options).join("\n");
    // 30 devices, and NULL.
    assert!(count(&shown, "Runs") < 31, "{shown}");
    assert!(shown.contains("Known without a run: 2969\n"), "{shown}");
    assert!(shown.contains("Not a join: "), "{shown}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn not_in_over_two_columns_is_run_only_for_rows_with_a_null() {
    let cluster = Cluster::new(&["dn1", "dn2"]);
    let sql = "SELECT count(*) FROM conditions WHERE (device, device + 1) NOT IN (SELECT device, 3 FROM metrics WHERE device > 0)";
    let options = ExplainOptions::new(true, false);
    let shown = cluster.explained(sql, true, &options).await.lines(&options).join("\n");
    assert!(shown.contains("Runs: 1\n"), "{shown}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_subquery_that_can_fail_is_still_a_join() {
    let (cluster, options) = (Cluster::new(&["dn1", "dn2"]), ExplainOptions::new(false, false));
    for sql in [
        "SELECT z.* FROM conditions c, LATERAL (SELECT m.temp * 2 FROM metrics m WHERE m.device = c.device) z",
        "SELECT (SELECT m.temp FROM metrics m WHERE m.device = c.device ORDER BY 1 / m.temp LIMIT 1) FROM conditions c",
        "SELECT 1 FROM (SELECT * FROM conditions LIMIT 9) c WHERE 2 IN (SELECT m.temp::int FROM metrics m WHERE m.device = c.device)",
    ] {
        let shown = cluster.explained(sql, true, &options).await.lines(&options).join("\n");
        assert!(!shown.contains("Not a join: "), "{shown}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ten_times_the_outer_rows_take_only_a_few_more_runs() {
    let (cluster, options) = (patient_cluster(), ExplainOptions::new(true, false));
    let near = "metrics m WHERE m.time BETWEEN c.time - interval '10 minutes' AND c.time";
    for inner in [
        format!("SELECT avg(temp), count(*) FROM {near}"),
        format!("SELECT DISTINCT host FROM {near}"),
        format!("SELECT host, count(*) FROM {near} GROUP BY ROLLUP (host)"),
        format!("SELECT rank() OVER (ORDER BY abs(m.temp - c.temp)) FROM {near} ORDER BY 1 LIMIT 2"),
        format!(
            "SELECT first(host, device), last(host, temp), array_agg(host) FROM (SELECT * FROM {near} ORDER BY host) s"
        ),
        format!("SELECT temp FROM {near} UNION ALL SELECT c.temp"),
        format!(
            "SELECT * FROM generate_series(1, c.device % 3) n FULL JOIN (SELECT device FROM {near}) d ON device = n"
        ),
        "SELECT temp FROM metrics m WHERE m.time < c.time ORDER BY time DESC LIMIT 2".to_owned(),
        "SELECT temp FROM metrics m WHERE m.time > c.time LIMIT 1".to_owned(),
        "SELECT temp FROM metrics WHERE time = (SELECT min(time) FROM metrics m WHERE m.time > c.time)".to_owned(),
    ] {
        // One row runs alone. With its stages and their widening, a batch takes eight runs at most.
        for (rows, runs_max) in [(50, 1 + 2 * 8), (500, 1 + 3 * 8)] {
            let sql =
                format!("SELECT l.* FROM (SELECT * FROM conditions ORDER BY time LIMIT {rows}) c, LATERAL ({inner}) l");
            let shown = cluster.explained(&sql, true, &options).await.lines(&options).join("\n");
            assert!((2..=runs_max).contains(&count(&shown, "Runs")), "{sql}\n{shown}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_limit_above_ends_the_batches() {
    let (cluster, options) = (patient_cluster(), ExplainOptions::new(true, false));
    let sql =
        "SELECT l.* FROM generate_series(1, 1000) n, LATERAL (SELECT count(*) FROM metrics WHERE device < n) l LIMIT 5";
    let shown = cluster.explained(sql, true, &options).await.lines(&options).join("\n");
    assert_eq!(count(&shown, "Runs"), 2, "{shown}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_nearest_rows_are_found_without_reading_the_history() {
    let batches_with = async |days: u64| {
        let (cluster, mut counts) = (patient_cluster(), Vec::new());
        let read = || cluster.stores.values().map(|store| store.batches_read.load(Ordering::SeqCst)).sum::<usize>();
        let mut def = hypertable(5, "history", &["dn1", "dn2"], 1);
        def.columns[0].nullable = false;
        cluster.load(def.clone(), &rows(&def, 200 * days as usize, days, 5));
        let recent_s = (super::cluster::START_US / 1_000_000) as u64 + (days - 11) * 86_400;
        for condition in ["true".to_owned(), format!("time < to_timestamp({recent_s} + n)")] {
            let (inner, before) = (format!("SELECT temp FROM history WHERE device = n AND {condition}"), read());
            let sql = format!("SELECT * FROM generate_series(0, 29) n, LATERAL ({inner} ORDER BY time DESC LIMIT 3) l");
            assert_eq!(answered(&cluster, &sql, true, true).await[1..].len(), 90);
            counts.push(read() - before);
        }
        counts
    };
    let (short, long) = (batches_with(100).await, batches_with(500).await);
    assert!(short.iter().zip(&long).all(|(short, long)| *long < 2 * short), "{short:?} and {long:?} batches");
}

/// Volatile subqueries over the outer value `n`, with all kinds of operators.
const VOLATILE: [&str; 9] = [
    "SELECT rank() OVER (ORDER BY time) FROM metrics WHERE device = n % 30 AND random() < 2
     ORDER BY 1 DESC LIMIT 2 + floor(random())::int",
    "SELECT count(*) FROM metrics m JOIN placed p USING (device) WHERE m.device < n % 9 AND random() < 2",
    "SELECT count(*) FROM metrics m JOIN placed p ON m.temp + n % 9 = p.device + p.temp AND random() < 2",
    "SELECT sum(x) FROM generate_series(1, n % 4) x, generate_series(1, 3) y WHERE random() < 2",
    "SELECT device FROM metrics WHERE temp = n AND random() < 2 UNION SELECT device FROM placed WHERE temp = n",
    "WITH w AS MATERIALIZED (SELECT temp FROM metrics WHERE device = n % 30 AND random() < 2)
     SELECT count(*) FROM w WHERE temp < (SELECT max(temp) FROM w)",
    "WITH RECURSIVE r (k) AS (SELECT n % 7 UNION ALL SELECT k + 1 FROM r WHERE k < 6) SELECT sum(k) FROM r WHERE random() < 2",
    "SELECT (SELECT count(*) FROM placed WHERE device < x + n % 9) FROM generate_series(1, 2) x WHERE random() < 2",
    "SELECT CASE WHEN random() < 2 THEN (SELECT 100 / (1 + count(*)) FROM placed WHERE device < n % 9) END",
];

fn for_outer_rows(count: usize, inner: &str) -> String {
    format!("SELECT n, l.* FROM generate_series(1, {count}) n, LATERAL ({inner}) l")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reused_plans_and_kept_rows_answer_as_new_plans_do() {
    let cluster = patient_cluster();
    for inner in VOLATILE {
        let (sql, mut context) = (for_outer_rows(40, inner), cluster.context(true));
        context.settings.shortcuts = context.settings.shortcuts.without(Shortcut::SubqueryCache);
        let expected = answered_in(&cluster, &sql, &context).await;
        assert!(expected.len() > 5, "{sql}");
        for (push_down, shuffle) in WAYS {
            *cluster.shuffle.lock() = shuffle;
            let reused = answered(&cluster, &sql, push_down, true).await;
            assert_eq!(reused, expected, "push-down {push_down}, shuffles {shuffle:?}: {sql}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn further_outer_rows_need_neither_a_plan_nor_a_node() {
    let (cluster, options) = (patient_cluster(), ExplainOptions::new(true, false));
    let read = || cluster.stores.values().map(|store| store.batches_read.load(Ordering::SeqCst)).sum::<usize>();
    for inner in VOLATILE {
        let mut counts = Vec::new();
        for rows in [40, 400] {
            let (sql, before) = (for_outer_rows(rows, inner), read());
            let shown = cluster.explained(&sql, true, &options).await.lines(&options).join("\n");
            assert!(count(&shown, "Runs") >= rows && count(&shown, "Planned again") < 40, "{sql}\n{shown}");
            counts.push(read() - before);
        }
        assert!(counts[1] <= 4 * counts[0], "{counts:?} batches for {inner}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_small_side_of_a_join_is_kept() {
    let (cluster, options) = (patient_cluster(), ExplainOptions::new(true, false));
    let def = hypertable(5, "history", &["dn1", "dn2"], 7);
    cluster.load(def.clone(), &rows(&def, 5000, 30, 5));
    let inner = "SELECT count(*) FROM history h JOIN placed p USING (device) WHERE p.temp < n AND random() < 2";
    let (sql, mut context) = (for_outer_rows(40, inner), cluster.context(true));
    let shown = cluster.explained(&sql, true, &options).await.lines(&options).join("\n");
    assert_eq!(count(&shown, "Kept scans"), 1, "{shown}");
    context.settings.shortcuts = context.settings.shortcuts.without(Shortcut::SubqueryCache);
    assert_eq!(answered(&cluster, &sql, true, true).await, answered_in(&cluster, &sql, &context).await);
}
