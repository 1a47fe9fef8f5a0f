//! Alerting and recording rules as the leader evaluates them. `loading` is about files and the command, `privileges` about who
//! sees and does what, and `outages` about restarts, failovers and full disks. `notifications` follows alerts to their `receivers`,
//! and `api` lists them over HTTP.

mod api;
mod loading;
mod notifications;
mod outages;
mod privileges;
mod receivers;

use crate::cluster::{Cluster, Session, Shape};
use crate::replicas::until;
use serde_json::{Value, json};

/// As remote write creates it.
const SAMPLES: &str = "
    CREATE TABLE prometheus (time timestamptz NOT NULL, metric text, labels jsonb, value float8, _series text,
        PRIMARY KEY (_series, time), CONSTRAINT series_key CHECK (is_prometheus_series(_series, metric, labels)));
    SELECT create_distributed_hypertable('prometheus', 'time', '_series')";

fn load(name: &str, yaml: &str) -> String {
    format!("SELECT seriatim.load_rules('{name}', $yaml${yaml}$yaml$)")
}

/// A file with one group, whose rules are in YAML's flow style.
fn group(keys: &str, rules: &[&str]) -> String {
    format!("groups:\n- {{ name: g, {keys}, rules: [\n  {}\n  ] }}\n", rules.join(",\n  "))
}

/// A sample at the present time. NULL is a stale marker.
fn sample(metric: &str, room: &str, value: &str) -> String {
    format!(
        "INSERT INTO prometheus (time, metric, labels, value)
         VALUES (date_trunc('milliseconds', now()), '{metric}', '{{\"room\": \"{room}\"}}', {value})"
    )
}

async fn heard(session: &Session) -> Value {
    serde_json::from_str(session.notification().await.payload()).unwrap()
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn rules_record_series_and_raise_alerts_that_views_and_listeners_see() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    let rules = |hot: &str| {
        let rules = [
            "{ record: clock, expr: 'time()' }",
            "{ record: broken, expr: 'label_replace(vector(1), \"a\", \"x\", \"\", \"\") or vector(2)', labels: { a: same } }",
            "{ record: twice, expr: '2 * clock' }",
            "{ record: copy, expr: temp }",
            hot,
            "{ alert: Later, expr: 'temp > 30', for: 1h }",
        ];
        load("a.yml", &group("interval: 300ms, query_offset: 0s", &rules))
    };
    let hot = "{ alert: Hot, expr: 'copy > 30', for: 1ms, annotations: { summary: '{{ $labels.room }} is at {{ $value }}' } }";
    session.run("LISTEN seriatim_alerts").await;
    assert_eq!(session.value(&rules(hot)).await, "1");
    let listed = "SELECT name, state, health, warning FROM seriatim_information.rules ORDER BY position";
    let [no_temp, no_copy] = ["temp", "copy"].map(|name| format!("no series has ever matched {name}"));
    let (copy, later) = (format!("copy||ok|{no_temp}"), format!("Later|inactive|ok|{no_temp}"));
    let silent = format!("Hot|inactive|ok|{no_copy}");
    until(&session, listed, &["clock||ok|", "broken||err|", "twice||ok|", &copy, &silent, &later]).await;

    session.run(&sample("temp", "lab", "35.5")).await;
    let fired = heard(&session).await;
    assert_eq!((&fired["name"], &fired["state"], &fired["value"]), (&json!("Hot"), &json!("firing"), &json!(35.5)));
    assert_eq!(fired["annotations"], json!({"summary": "lab is at 35.5"}));
    until(
        &session,
        listed,
        &["clock||ok|", "broken||err|", "twice||ok|", "copy||ok|", "Hot|firing|ok|", "Later|pending|ok|"],
    )
    .await;
    let alerts = "SELECT name, state, labels ->> 'room', value, fired_at > active_at FROM seriatim_information.alerts ORDER BY 1";
    assert_eq!(session.lines(alerts).await, ["Hot|firing|lab|35.5|t", "Later|pending|lab|35.5|"]);
    let series = "SELECT labels ->> 'alertname', labels ->> 'alertstate' FROM promql('ALERTS', now()) ORDER BY 1";
    assert_eq!(session.lines(series).await, ["Hot|firing", "Later|pending"]);

    // A reload keeps the alerts of a rule with the same name and labels, and ends the series of one that is gone.
    let since = "SELECT active_at FROM seriatim_information.alerts WHERE name = 'Later'";
    let active_at = session.value(since).await;
    session.run(&rules("{ alert: Warm, expr: 'copy > 20' }")).await;
    assert_eq!(heard(&session).await["name"], "Warm");
    assert_eq!(session.value(since).await, active_at);
    assert_eq!(session.lines(series).await, ["Later|pending", "Warm|firing"]);

    session.run(&sample("temp", "lab", "NULL")).await;
    assert_eq!(heard(&session).await["state"], "resolved");
    assert_eq!(session.value("SELECT count(*) FROM promql('ALERTS or copy', now())").await, "0");
    assert_eq!(session.value("SELECT count(*) FROM seriatim_information.alerts").await, "0");

    // Each tick has read what it had written, and no tick was a run of the job.
    let chained = "SELECT bool_and(coalesce(b.value = 2 * a.value, false) AND abs(a.value - extract(epoch FROM a.time)) < 0.001)
                   FROM prometheus a LEFT JOIN prometheus b ON b.metric = 'twice' AND b.time = a.time WHERE a.metric = 'clock'";
    assert_eq!(session.value(chained).await, "t");
    assert_eq!(session.value("SELECT count(*) FROM timescaledb_information.job_history").await, "0");

    assert_eq!(session.value("SELECT seriatim.remove_rules('a.yml')").await, "1");
    until(&session, "SELECT count(*) FROM promql('clock', now())", &["0"]).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn sql_rules_only_read_and_keep_their_alerts_when_they_fail() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    let tables = "CREATE TABLE readings (time timestamptz, device text, temp numeric); CREATE TABLE log (n int);
                  INSERT INTO readings VALUES (now(), 'a', -10.5), (now(), 'b', -20), (now() - interval '2 hours', 'c', 0);
                  CREATE FUNCTION logged() RETURNS int LANGUAGE sql AS 'INSERT INTO log VALUES (1) RETURNING n'";
    session.run(tables).await;
    let rules = [
        "{ alert: Writes, expr: 'SELECT logged() AS value' }",
        "{ alert: Warm, expr: \"SELECT device, temp AS value FROM readings WHERE time > $1 - interval '1 hour' AND temp > -15\" }",
        "{ alert: Bare, expr: 'SELECT NULL::text AS nothing' }",
        "{ alert: Text, expr: 'SELECT chr(97) AS value' }",
        "{ alert: Many, expr: 'SELECT n FROM generate_series(1, 3) n' }",
    ];
    session.run("LISTEN seriatim_alerts").await;
    session.run(&load("plant.yml", &group("type: sql, interval: 300ms, limit: 2", &rules))).await;
    assert_eq!(heard(&session).await["labels"], json!({"alertname": "Warm", "device": "a"}));
    assert_eq!(heard(&session).await["labels"], json!({"alertname": "Bare"}));
    let alerts = "SELECT name, value FROM seriatim_information.alerts ORDER BY position";
    assert_eq!(session.lines(alerts).await, ["Warm|-10.5", "Bare|1"]);
    let failing = "SELECT name FROM seriatim_information.rules WHERE health = 'err' ORDER BY position";
    assert_eq!(session.lines(failing).await, ["Writes", "Text", "Many"]);
    assert_eq!(session.value("SELECT count(*), to_regclass('prometheus') FROM log").await, "0|");

    session.run("DROP TABLE readings").await;
    until(&session, failing, &["Writes", "Warm", "Text", "Many"]).await;
    assert_eq!(session.lines(alerts).await, ["Warm|-10.5", "Bare|1"]);
    assert!(!session.was_notified().await);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_rule_records_native_histograms_unless_they_are_invalid() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    session.run(SAMPLES).await;
    // Of the observations -1.5, 0, 3 and 3.5.
    let waits = r"ALTER TABLE prometheus ADD histogram bytea; INSERT INTO prometheus (time, metric, labels, histogram)
        VALUES (date_trunc('second', now()), 'waits', '{}', '\x010400000000000000e03f00000000000000144004010104010201020101')";
    session.run(waits).await;
    let rules = [
        "{ record: twice, expr: 'waits * 2' }",
        "{ record: negative, expr: 'waits * -1' }",
        "{ alert: Any, expr: twice }",
    ];
    session.run(&load("a.yml", &group("interval: 300ms, query_offset: 0s", &rules))).await;
    until(&session, "SELECT health FROM seriatim_information.rules ORDER BY position", &["ok", "err", "ok"]).await;
    assert_eq!(session.value("SELECT value FROM seriatim_information.alerts").await, "0");
    for (function, expected) in [("histogram_count", "8"), ("histogram_sum", "10")] {
        assert_eq!(session.value(&format!("SELECT value FROM promql('{function}(twice)', now())")).await, expected);
    }
    session.run("DELETE FROM prometheus WHERE metric = 'waits'").await;
    until(&session, "SELECT count(*) FROM promql('histogram_count(twice)', now())", &["0"]).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn the_rules_of_the_manual_find_a_hot_sensor_and_a_silent_one() {
    let (_cluster, session, port) = crate::http::started().await;
    let now = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs();
    let reporting = (now - 60..now + 600).step_by(30).map(|time| format!("climate,room=lab temp=35.5 {time}\n"));
    let lines = format!("{}climate,room=hall temp=21 {}", reporting.collect::<String>(), now - 3600);
    port.post("/write?precision=s", &[], lines).is(204, "");
    let page = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/docs/prometheus/alerts.md")).unwrap();
    let rules = page.split("```").find_map(|block| block.strip_prefix("yaml")).unwrap();
    session.run(&load("climate.yml", &rules.replace("interval: 10s", "interval: 500ms"))).await;
    let summaries = "SELECT annotations ->> 'summary' FROM seriatim_information.alerts ORDER BY position";
    until(&session, summaries, &["The lab is at 35.5 degrees.", "The sensor in the hall has stopped reporting."]).await;
    assert_eq!(session.value("SELECT count(warning) FROM seriatim_information.rules").await, "0");
}
