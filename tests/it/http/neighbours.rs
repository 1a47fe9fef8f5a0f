//! One bad series, point or line does not cost the others of its request.

use super::prometheus::{field, integer, sample, send, series};
use super::started;
use serde_json::json;

const WRITE: &str = "/api/v1/write";
const SECOND: &str = ";proto=io.prometheus.write.v2.Request";
const LATIN_1: &[u8] = b"M\xfcnchen";

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn remote_write_leaves_out_only_the_bad_series() {
    let (_cluster, session, port) = started().await;
    let label = |name: &[u8], value: &[u8]| field(1, [field(1, name), field(2, value)].concat());
    let (name, one) = (label(b"__name__", b"odd"), sample(1, 1.0));
    let first = [
        ([name.clone(), label(b"city", LATIN_1), one.clone()], "not UTF-8"),
        ([name.clone(), label(LATIN_1, b"a"), one.clone()], "not UTF-8"),
        ([label(b"__name__", LATIN_1), Vec::new(), one.clone()], "not UTF-8"),
        ([name.clone(), name.clone(), one.clone()], "a label twice"),
        ([name.clone(), Vec::new(), sample(i64::MAX, 1.0)], "outside the years"),
        ([name, integer(1, 7), one.clone()], "malformed"),
    ];
    for (number, (bad, why)) in first.into_iter().enumerate() {
        let good = |place: &str| series(&format!("{place} {number}"), &[1.0]);
        let body = [good("before"), field(1, bad.concat()), good("after")].concat();
        send(port, WRITE, "", &body).is(400, "2 samples were stored").is(400, why);
    }
    assert_eq!(session.value("SELECT count(*), max(metric) FROM prometheus").await, "12|up");

    let symbols = [field(4, ""), field(4, "__name__"), field(4, "two"), field(4, "city"), field(4, LATIN_1)].concat();
    let of = |references: &[u8], rest: &[u8]| field(5, [field(1, references), rest.to_vec()].concat());
    let second = [(vec![1, 2, 3, 4], "not UTF-8"), (vec![1, 2, 3, 9], "symbols"), (vec![1, 2, 3], "symbols")];
    for (time_ms, (bad, why)) in (1..).zip(second) {
        let body = [symbols.clone(), of(&bad, &one), of(&[1, 2], &sample(time_ms, 1.0))].concat();
        send(port, WRITE, SECOND, &body).is(400, "1 samples were stored").is(400, why);
    }
    assert_eq!(session.value("SELECT count(*) FROM prometheus WHERE metric = 'two'").await, "3");

    let exemplars = send(port, WRITE, SECOND, &[symbols, of(&[1, 2], &field(4, ""))].concat()).is(204, "");
    assert!(exemplars.head.contains("exemplars-written: 1"));

    let stale = f64::from_bits(0x7ff0_0000_0000_0002);
    let body = [series("a", &[7.0, stale]), series("a", &[stale, 8.0])].concat();
    send(port, WRITE, "", &body).is(204, "");
    let values = "SELECT value FROM prometheus WHERE labels ->> 'job' = 'a' ORDER BY time";
    assert_eq!(session.lines(values).await, ["7", "8"]);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn otlp_and_line_protocol_leave_out_only_the_bad_points() {
    let (_cluster, session, port) = started().await;
    let deep = (0..20).fold(json!({}), |inner, _| json!({"arrayValue": {"values": [inner]}}));
    let attributes = json!([{"key": "a", "value": deep}]);
    let scopes = |points: serde_json::Value| json!([{"metrics": [{"name": "g", "gauge": {"dataPoints": points}}]}]);
    let body = json!({"resourceMetrics": [
        {"resource": {"attributes": attributes}, "scopeMetrics": scopes(json!([{"asInt": 1}]))},
        {"scopeMetrics": scopes(json!([{"attributes": attributes}, {"asDouble": "none"}, {"asInt": 7}]))},
    ]});
    let answer = port.post("/v1/metrics", &["Content-Type: application/json"], body.to_string()).is(200, "16 levels");
    assert_eq!(answer.json()["partialSuccess"]["rejectedDataPoints"], "3");
    assert_eq!(session.lines("SELECT value FROM prometheus").await, ["7"]);

    session.run("CREATE TABLE m (time timestamptz, v smallint)").await;
    let lines = [&b"m v=1i 1\nm v=70000i\nm,city="[..], LATIN_1, &b" v=2i\nm v=4i"[..]].concat();
    port.post("/write", &[], lines).is(400, "dropped=2");
    assert_eq!(session.value("SELECT sum(v) FROM m").await, "5");
}
