//! Prometheus' query API: its JSON and errors, the choice of the database, and the end of a slow query. The language is compared
//! with Prometheus by `tests/clients/promql_comparison.py` and `promqltest.py`.

use super::prometheus::{send, series};
use super::started;
use crate::cluster::Session;
use serde_json::json;

/// It takes hours, and little memory.
const SLOW: &str = "query=max_over_time(stddev_over_time(vector(1)[5d:1s])[5d:1s])";

const JOBS: [&str; 6] = ["a", "b", "c", "d", "e", "f"];

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn answers_and_errors_are_those_of_prometheus() {
    let (_cluster, session, port) = started().await;
    let get = |path: &str| port.get_from("localhost", &format!("/db/my%20metrics/api/v1/{path}"));
    get("labels").is(404, "not_found");
    session.run("CREATE DATABASE \"my metrics\"").await;
    get("query?query=1%2B1&time=4").is(200, r#"{"status":"success","data":{"resultType":"scalar","result":[4,"2"]}}"#);
    get("labels").is(200, r#""data":[]"#);
    let samples = [series("a", &[1e-7, 2.5]), series("b\"", &[f64::INFINITY])].concat();
    send(port, "/db/my%20metrics/api/v1/write", "", &samples).is(204, "");
    port.post("/api/v1/query", &[], "query=up&time=1").is(200, r#""result":[]"#);

    for (path, part) in [
        (
            "query?query=up&time=1970-01-01T00:00:01.5Z",
            r#"{"metric":{"__name__":"up","job":"b\""},"value":[1.500,"+Inf"]}"#,
        ),
        ("query?query=up&time=2&lookback_delta=1s", r#""result":[]"#),
        ("query?query=up[1m]&time=1", r#""values":[[0.001,"1e-07"],[0.002,"2.5"]]"#),
        ("query?query='a'&time=-0.5", r#""string","result":[-0.500,"a"]"#),
        ("query?query=quantile(2,up)&time=1", r#""warnings":["PromQL warning: quantile value should be"#),
        ("query_range?query=count(up)&start=0&end=400&step=2m", r#"[{"metric":{},"values":[[120,"2"],[240,"2"]]}]"#),
        ("series?match[]=up&limit=1", r#"[{"__name__":"up","job":"a"}],"warnings":["results truncated due to limit"]"#),
        ("labels?match[]=none&match[]=up", r#"["__name__","job"]"#),
        ("label/U__j_6f_b/values", r#"["a","b\""]"#),
        ("label/job/values?start=1000000", r#""data":[]"#),
        ("status/tsdb?end=10", r#""seriesCountByMetricName":[{"name":"up","value":2}]"#),
        ("status/tsdb?end=10&limit=1", r#""labelValueCountByLabelName":[{"name":"job","value":2}]"#),
        ("status/tsdb?end=10&match[]=none", r#""numSeries":0"#),
        ("status/buildinfo", r#""version":"3."#),
        ("rules", r#"{"groups":[]}"#),
        ("query_exemplars?query=up", r#""data":[]"#),
    ] {
        get(path).is(200, part);
    }
    let large = get("query_range?query=up/3&start=1&end=111&step=0.01").is(200, "");
    assert!(large.head.contains("application/json"));
    assert_eq!(large.json()["data"]["result"][1]["values"][11_000], json!([111, "+Inf"]));

    for (path, status, kind, part) in [
        ("query?query=sum(", 400, "bad_data", "parse error"),
        ("query?query=info(up)", 400, "bad_data", "experimental function"),
        ("query?query=up&time=noon", 400, "bad_data", "valid timestamp"),
        ("query_range?query=up&start=0&end=11001&step=1", 400, "bad_data", "11,000 points"),
        ("query_range?query=up[1m]&start=0&end=1&step=1", 400, "bad_data", "range vector"),
        ("series", 400, "bad_data", "no match[]"),
        ("query?query=up*on()up&time=1", 422, "execution", "many-to-many"),
    ] {
        assert_eq!(get(path).is(status, part).json()["errorType"], kind, "{path}");
    }
    session.run("CREATE ROLE stranger LOGIN").await;
    get("query?query=up&u=stranger").is(403, "permission denied");
    port.get_from("other.example.com", "/api/v1/labels").is(403, "needs a password");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn native_histograms_are_shown_beside_floats() {
    let (_cluster, session, port) = started().await;
    let get = |path: &str| port.get_from("localhost", &format!("/api/v1/{path}")).is(200, "").json();
    send(port, "/api/v1/write", "", &series("a", &[1.0])).is(204, "");
    session.run("ALTER TABLE prometheus ADD COLUMN histogram bytea").await;
    // The observations -1.5, 0, 3 and 3.5 in schema 0, whose zero bucket ends at 0.5.
    let bytes = "010400 000000000000e03f 00 0000000000001440 04 01 01040102 01020101".replace(' ', "");
    let insert = "INSERT INTO prometheus (time, metric, labels, histogram) SELECT to_timestamp(s), metric, labels";
    session.run(&format!(r"{insert}, '\x{bytes}' FROM prometheus, generate_series(1, 2) s")).await;

    let buckets = json!([[1, "-2", "-1", "1"], [3, "-0.5", "0.5", "1"], [0, "2", "4", "2"]]);
    let (shown, metric) =
        (json!({"count": "4", "sum": "5", "buckets": buckets}), json!({"__name__": "up", "job": "a"}));
    assert_eq!(get("query?query=up&time=3")["data"]["result"], json!([{"metric": metric, "histogram": [3, shown]}]));
    let both = json!([{"metric": metric, "values": [[0.001, "1"]], "histograms": [[1, shown], [2, shown]]}]);
    assert_eq!(get("query?query=up[1m]&time=3")["data"]["result"], both);
    let empty = get("query?query=sum(rate(up[2s]))&time=2.5");
    assert_eq!(empty["data"]["result"][0]["histogram"][1], json!({"count": "0", "sum": "0"}));
    assert!(empty["infos"].is_null() && empty["warnings"].is_null(), "{empty}");
    let mixed = get("query?query=sum(rate(up[1m]))&time=3");
    assert_eq!(mixed["data"]["result"], json!([]));
    assert!(mixed["warnings"][0].as_str().unwrap().contains("a mix of histograms and floats"), "{mixed}");
    // This answer has several parts, and is sent in pieces.
    let large = get("query_range?query=up&start=1&end=111&step=0.01");
    assert_eq!(large["data"]["result"][0]["histograms"][11_000], json!([111, shown]));
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn sql_and_remote_write_give_a_series_the_same_key() {
    let (_cluster, session, port) = started().await;
    let get = || port.get_from("localhost", "/api/v1/query?query=sum(up)&time=1");
    send(port, "/api/v1/write", "", &series("a", &[1.0])).is(204, "");
    session.run(r#"UPDATE prometheus SET labels = '{"job": "b"}'"#).await;
    send(port, "/api/v1/write", "", &series("b", &[2.0])).is(204, "");
    assert_eq!(session.number("SELECT count(*) FROM prometheus").await, 1);
    // The later requests use a cached plan.
    for _ in 0..3 {
        assert!(get().is(200, r#"[1,"2"]"#).json()["infos"].is_null());
    }
    session.run("ALTER TABLE prometheus DROP CONSTRAINT series_key").await;
    get().is(200, "CONSTRAINT series_key");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_policy_that_hides_some_series_of_a_metric_does_not_hide_its_name() {
    let (_cluster, session, port) = started().await;
    let get = |path: &str| port.get_from("localhost", &format!("/db/postgres/api/v1/label/{path}"));
    send(port, "/api/v1/write", "", &[series("a", &[1.0]), series("b", &[2.0]), series("c", &[3.0])].concat())
        .is(204, "");
    session.run("CREATE ROLE viewer LOGIN; GRANT SELECT ON prometheus TO viewer").await;
    session
        .run("ALTER TABLE prometheus ENABLE ROW LEVEL SECURITY; CREATE POLICY seen ON prometheus USING (false)")
        .await;
    get("job/values").is(200, r#"["a","b","c"]"#);
    for (policy, job) in [(r#"_series LIKE '%"a"}'"#, "a"), ("value = 2", "b"), (r#"_series > 'up{"job":"b"}'"#, "c")] {
        session.run(&format!("ALTER POLICY seen ON prometheus USING ({policy})")).await;
        get("__name__/values?u=viewer").is(200, r#"["up"]"#);
        get("job/values?u=viewer&match[]=up").is(200, &format!(r#"["{job}"]"#));
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn only_a_request_that_may_take_long_wakes_the_query_threads() {
    let (cluster, session, port) = started().await;
    let wakes = |query: &str| {
        let before = cluster.wake_ups("query");
        for _ in 0..4 {
            port.post("/api/v1/query?time=60", &[], format!("query={query}")).is(200, r#"[60,"2"]"#);
        }
        cluster.wake_ups("query") != before
    };
    // A busy machine disturbs many rounds.
    assert!((0..200).any(|_| !wakes("2")));
    for query in ["max_over_time(vector(2)[2s:1s])", "vector(2)+or+up{a=~'b{2}'}"] {
        assert!((0..5).all(|_| wakes(query)), "{query}");
    }
    session.run("ALTER ROLE postgres SET seriatim.disable_shortcuts = 'small_queries'").await;
    assert!((0..5).all(|_| wakes("2")));
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_small_request_keeps_its_budget_of_allocations() {
    let (_cluster, _session, port) = started().await;
    send(port, "/api/v1/write", "", &JOBS.map(|job| series(job, &[1.0, 2.0])).concat()).is(204, "");
    for path in ["query?time=1&query=up%7Bjob='c'%7D", "label/job/values"] {
        let mut least = u64::MAX;
        // The first runs make the plans, and background tasks allocate too.
        let is_met = (0..300).any(|_| {
            let before = port.allocations();
            port.get_from("localhost", &format!("/api/v1/{path}")).is(200, r#""c""#);
            least = least.min(port.allocations() - before);
            least <= 1650
        });
        assert!(is_met, "{path}: {least} allocations");
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_repeated_request_follows_writes_policies_and_privileges_as_a_plain_one_does() {
    let (_cluster, session, port) = started().await;
    send(port, "/api/v1/write", "", &JOBS.map(|job| series(job, &[1.0, 2.0, 4.0, 8.0, 16.0])).concat()).is(204, "");
    let roles =
        "CREATE ROLE quick LOGIN; CREATE ROLE plain LOGIN; ALTER ROLE plain SET seriatim.disable_shortcuts = 'all'";
    session.run(roles).await;
    let get = |path: &str, role: &str, status| {
        let path = path.replace('{', "%7B").replace('}', "%7D").replace('|', "%7C");
        let answer = port.get_from("localhost", &format!("/db/postgres/api/v1/{path}&u={role}"));
        String::from_utf8_lossy(&answer.is(status, "").body).into_owned()
    };
    let paths = [
        "query?time=0.004&query=up{job='c'}[3ms]",
        "query_range?start=0&end=0.006&step=0.002&query=sum(sum_over_time(up{job!~'a|e'}[3ms]))",
        "query?time=0.003&query=sum({job=~'b|c|f'})",
        "label/job/values?start=0.002&end=0.003",
        "series?match[]=up{job!='d'}&start=0.005",
    ];
    for change in [
        "GRANT SELECT ON prometheus TO quick, plain",
        "ALTER TABLE prometheus SET (timescaledb.compress); SELECT compress_chunk(c) FROM show_chunks('prometheus') c",
        "DELETE FROM prometheus WHERE labels ->> 'job' = 'b' AND value > 1; UPDATE prometheus SET value = 32 WHERE value = 4",
        "ALTER TABLE prometheus ENABLE ROW LEVEL SECURITY; CREATE POLICY seen ON prometheus USING (value <> 32)",
        r#"ALTER POLICY seen ON prometheus USING (_series >= 'up{"job":"c"}' AND time <= '1970-01-01 00:00:00.003+00')"#,
    ] {
        session.run(change).await;
        for path in paths {
            let expected = get(path, "plain", 200);
            for run in 0..6 {
                assert_eq!(get(path, "quick", 200), expected, "run {run} of {path} after {change}");
            }
        }
    }
    session.run("REVOKE SELECT ON prometheus FROM quick").await;
    assert!(paths.iter().all(|path| get(path, "quick", 403).contains("permission denied")));
}

async fn until_queries_run(session: &Session, count: i64) {
    let running = "SELECT count(*) FROM pg_stat_activity WHERE application_name = 'panel' AND state = 'active'";
    for _ in 0..5000 {
        if session.number(running).await == count {
            return;
        }
    }
    panic!("the number of running queries does not become {count}");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_slow_query_ends_with_its_timeout_or_its_client() {
    let ((_cluster, session, port), agent) = (started().await, ["User-Agent: panel"]);
    port.post("/api/v1/query?timeout=100ms", &agent, SLOW).is(503, r#""errorType":"timeout""#);
    until_queries_run(&session, 0).await;
    let waiting = port.begin("/api/v1/query?timeout=1d", &agent, SLOW.len(), SLOW.as_bytes());
    until_queries_run(&session, 1).await;
    let shown =
        session.value("SELECT query FROM pg_stat_activity WHERE application_name = 'panel' AND state = 'active'").await;
    assert!(shown.starts_with(&SLOW.replace("query=", "PromQL: ")), "{shown}");
    drop(waiting);
    until_queries_run(&session, 0).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn statistics_count_each_expression_whatever_its_time() {
    let (_cluster, session, port) = started().await;
    port.post("/write", &[], "climate t=1 1").is(204, "");
    for form in ["query=up[5m]&time=1", "query=up[5m]&time=2", "query=up[6m]", "query=up{a='--'}+%23+it's"] {
        port.post("/api/v1/query", &[], form).is(200, "success");
        // The statement behind the request is then planned again.
        session.run("CREATE TABLE other (n int); DROP TABLE other").await;
    }
    let counted =
        session.lines("SELECT query, calls FROM pg_stat_statements WHERE query ~* 'promql|^http' ORDER BY 1").await;
    assert_eq!(
        counted,
        ["HTTP write to climate|1", "PromQL: up[5m]|2", "PromQL: up[6m]|1", "PromQL: up{a='--'} # it's|1"]
    );
}
