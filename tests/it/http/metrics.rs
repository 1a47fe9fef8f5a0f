//! OTLP, the metadata of metrics, and the limit of new series.

use super::prometheus::{field, integer, sample, send, series};
use super::{gzip, started};
use crate::cluster::Member;
use serde_json::{Value, json};

const JSON: &str = "Content-Type: application/json";

fn attribute(key: &str, text: &str) -> Value {
    json!({"key": key, "value": {"stringValue": text}})
}

fn export(resource: &[Value], metrics: &Value) -> String {
    let resource = json!({"resource": {"attributes": resource}, "scopeMetrics": [{"metrics": metrics}]});
    format!("{:#}", json!({"resourceMetrics": [resource]}))
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn otlp_in_json_gets_the_names_of_prometheus() {
    let (_cluster, session, port) = started().await;
    let list = json!({"key": "0", "value": {"arrayValue": {"values": [{"intValue": "-1"}, {"boolValue": true}]}}});
    let metrics = json!([
        {"name": "cpu.load", "unit": "1", "gauge": {"dataPoints": [
            {"asDouble": 0.9856906946328695, "attributes": [attribute("a_b", "y"), attribute("a.b", "x"), list]},
            {"asDouble": "NaN", "attributes": [attribute("job", "other")]},
            {"timeUnixNano": "200000000000", "flags": 1},
        ]}},
        {"name": "wait", "unit": "s", "summary": {"dataPoints": [
            {"count": "3", "sum": 4.5, "quantileValues": [{"value": 1}, {"quantile": 0.5, "value": 2}]},
        ]}},
        {"name": "steps", "sum": {"aggregationTemporality": 1, "dataPoints": [{"asInt": 1}, {"asInt": 2}]}},
        {"name": "sizes", "exponentialHistogram": {"aggregationTemporality": 1, "dataPoints": [{}]}},
    ]);
    let body = export(&[attribute("service.name", "s"), attribute("os.type", "linux")], &metrics);
    let answer = port.post("/api/v1/otlp/v1/metrics", &[JSON, "Content-Encoding: gzip"], gzip(body.as_bytes()));
    let answer = answer.is(200, r#"steps\": delta"#).is(200, r#"sizes\": delta"#);
    assert_eq!(answer.json()["partialSuccess"]["rejectedDataPoints"], "3");
    let rows = "SELECT concat_ws(' ', _series, date_part('epoch', time), value) FROM prometheus ORDER BY _series, time";
    let expected = [
        r#"cpu_load_ratio{"a_b":"x;y","job":"s","key_0":"[-1,true]"} 0 0.9856906946328695"#,
        r#"cpu_load_ratio{"job":"s"} 0 NaN"#,
        r#"cpu_load_ratio{"job":"s"} 200"#,
        r#"target_info{"job":"s","os_type":"linux"} 0 1"#,
        r#"target_info{"job":"s","os_type":"linux"} 150 1"#,
        r#"target_info{"job":"s","os_type":"linux"} 200 1"#,
        r#"wait_seconds_count{"job":"s"} 0 3"#,
        r#"wait_seconds_sum{"job":"s"} 0 4.5"#,
        r#"wait_seconds{"job":"s","quantile":"0"} 0 1"#,
        r#"wait_seconds{"job":"s","quantile":"0.5"} 0 2"#,
    ];
    assert_eq!(session.lines(rows).await, expected);
    port.post("/v1/metrics", &[JSON], "{}").is(200, "{}");
    port.post("/v1/metrics", &[JSON], &body[..body.len() - 1]).is(400, "json");
    port.post("/v1/metrics", &["Content-Type: application/x-protobuf"], [10_u8, 5, 1]).is(400, "no message");
    port.post("/v1/metrics", &[], "").is(415, "application/json");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn metadata_follows_the_privileges_of_the_samples_and_fails_no_write() {
    let (_cluster, session, port) = started().await;
    let described = |help: &str| field(3, [integer(1, 2), field(2, "up"), field(4, help)].concat());
    send(port, "/api/v1/write", "", &described("Old.")).is(204, "");
    session.run("CREATE ROLE agent LOGIN; CREATE ROLE viewer LOGIN; CREATE ROLE stranger LOGIN").await;
    session.run("GRANT INSERT ON prometheus TO agent; GRANT SELECT ON prometheus TO viewer").await;
    send(port, "/api/v1/write?db=postgres&u=agent", "", &described("New.")).is(204, "");
    send(port, "/api/v1/write?db=postgres&u=viewer", "", &described("Wrong.")).is(204, "");
    let symbols = ["", "__name__", "wait_count", "Waits.", "seconds"].map(|symbol| field(4, symbol)).concat();
    let metadata = field(5, [integer(1, 3), integer(3, 3), integer(4, 4)].concat());
    let second = [symbols, field(5, [field(1, [1, 2]), sample(1, 7.0), metadata].concat())].concat();
    send(port, "/api/v1/write", ";proto=io.prometheus.write.v2.Request", &second).is(204, "");

    let listed =
        |more: &str| port.get(&format!("/api/v1/metadata?db=postgres&{more}")).is(200, "").json()["data"].take();
    let up = json!([{"type": "gauge", "help": "New.", "unit": ""}]);
    let wait = json!([{"type": "histogram", "help": "Waits.", "unit": "seconds"}]);
    assert_eq!(listed("u=viewer"), json!({"up": up, "wait": wait}));
    assert_eq!(listed("metric=wait"), json!({"wait": wait}));
    assert_eq!(listed("limit=1"), json!({"up": up}));
    assert_eq!(listed("u=stranger"), json!({}));

    session.run("ALTER TABLE _prometheus_metadata OWNER TO stranger").await;
    send(port, "/api/v1/write", "", &[described("Unkept."), series("a", &[1.0])].concat()).is(204, "");
    assert_eq!(listed(""), json!({}));
    assert_eq!(
        session.value("SELECT help, value FROM _prometheus_metadata JOIN prometheus USING (metric)").await,
        "New.|1"
    );
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_role_at_its_limit_still_writes_to_known_series() {
    let (mut cluster, session, port) = started().await;
    let write = |role: &str, jobs: &[&str], time_ms: i64| {
        let series = jobs.iter().map(|job| field(1, [&series(job, &[])[2..], &sample(time_ms, 1.0)[..]].concat()));
        send(port, &format!("/api/v1/write?db=postgres&u={role}"), "", &series.flatten().collect::<Vec<_>>())
    };
    write("postgres", &["a"], 1).is(204, "");
    port.post("/write", &[], "m,h=a v=1 1").is(204, "");
    session.run("CREATE ROLE agent LOGIN; GRANT INSERT ON prometheus, m TO agent").await;
    session.run("ALTER ROLE agent SET seriatim.new_series_per_hour = 2; SET ROLE agent").await;
    assert_eq!(session.code("ALTER ROLE agent RESET seriatim.new_series_per_hour").await, "42501");

    write("agent", &["b", "c", "d", "a"], 2).is(400, "3 samples were stored").is(400, "limit of 2 new series");
    // The limiter has not seen this series, as if another server had taken it.
    write("postgres", &["e"], 2).is(204, "");
    write("agent", &["a", "b", "e"], 3).is(204, "");
    port.post("/write?db=postgres&u=agent", &[], "m,h=a v=2 2\nm,h=b v=4 2").is(400, "partial write: line 2: role");
    let points = ["a", "f"].map(|job| json!({"attributes": [attribute("job", job)]}));
    let body = export(&[], &json!([{"name": "up", "gauge": {"dataPoints": points}}]));
    port.post("/v1/metrics?db=postgres&u=agent", &[JSON], body).is(200, r#""rejectedDataPoints":"1""#);
    write("agent", &["g"], 3).is(400, "0 samples were stored");
    port.get("/metrics").is(200, "seriatim_series_limit_dropped_points_total 4");

    session.run("RESET ROLE; ALTER ROLE agent SET seriatim.new_series_per_hour = 0").await;
    cluster.kill_and_restart(Member::Coordinator(0));
    let session = cluster.connect_after_recovery().await;
    write("agent", &["d", "c"], 4).is(400, "1 samples were stored");
    let stored = "SELECT string_agg(labels ->> 'job', '' ORDER BY _series), (SELECT sum(v) FROM m) FROM prometheus";
    assert_eq!(session.value(stored).await, "aaaabbccee|3");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn equal_series_of_different_scopes_stay_apart() {
    let (_cluster, session, port) = started().await;
    let metrics = |value: i64| json!([{"name": "m", "gauge": {"dataPoints": [{"asInt": value}]}}]);
    let attributes = [attribute("pool.id", "7"), attribute("name", "dropped")];
    let scopes = json!([
        {"scope": {"name": "a"}, "metrics": metrics(1)},
        {"scope": {"name": "b"}, "metrics": metrics(2)},
        {"scope": {"name": "\0"}, "metrics": metrics(9)},
        {"metrics": metrics(3)},
        {"scope": {"name": "a", "version": "2"}, "metrics": metrics(4)},
        {"scope": {"name": "a"}, "schemaUrl": "u", "metrics": metrics(5)},
        {"scope": {"name": "a", "attributes": attributes}, "metrics": metrics(6)},
    ]);
    let resource = json!({"attributes": [attribute("service.name", "s"), attribute("os", "linux")]});
    let body = json!({"resourceMetrics": [{"resource": resource, "scopeMetrics": scopes}]}).to_string();
    let answer = port.post("/v1/metrics", &[JSON], &body).is(200, "");
    let expected = [
        r#"m{"job":"s","otel_scope_name":"a"}|1"#,
        r#"m{"job":"s","otel_scope_name":"b"}|2"#,
        r#"m{"job":"s"}|3"#,
        r#"m{"job":"s","otel_scope_name":"a","otel_scope_version":"2"}|4"#,
        r#"m{"job":"s","otel_scope_name":"a","otel_scope_schema_url":"u"}|5"#,
        r#"m{"job":"s","otel_scope_name":"a","otel_scope_pool_id":"7"}|6"#,
        r#"target_info{"job":"s","os":"linux"}|1"#,
    ];
    assert_eq!(session.lines("SELECT _series, value FROM prometheus ORDER BY metric, value").await, expected);
    assert_eq!(answer.json()["partialSuccess"]["rejectedDataPoints"], "1");
}
