//! Small requests that ask for much memory, and readers that stay in their seats.

use super::prometheus::{field, integer, sample, send, series};
use super::{Answer, Port, gzip, started};
use crate::cluster::{Cluster, Shape, free_addrs};

const PROTOBUF: &str = "Content-Type: application/x-protobuf";

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it needs a large load"]
async fn small_requests_stay_within_the_budget() {
    let port = Port(free_addrs(1)[0]);
    let cluster =
        Cluster::start_with(Shape::Embedded, &["--memory", "512MiB", "--http-addr", &port.0.to_string()]).await;
    let session = cluster.connect().await;
    let query = |text: &str| port.post("/api/v1/query", &[], format!("query={text}"));
    query(&format!("up{{a=~`{}`}}", r"\pL".repeat(200_000))).is(400, "memory for patterns");
    query(&format!("label_replace(up, `a`, `$10000`, `b`, `{}`)", "()".repeat(10_000))).is(400, "memory for patterns");
    let hosts = (0..10_000).map(|number| format!("host-{number}.example.com")).collect::<Vec<_>>();
    query(&format!("up{{a=~`{}`}}", hosts.join("|"))).is(200, "success");
    query(&format!("label_replace(up, `a`, `$1`, `b`, `({}.*)`)", hosts[..300].join(".*)|("))).is(200, "success");
    std::thread::scope(|scope| {
        for _ in 0..10 {
            scope.spawn(|| assert!(matches!(query("up{a=~`((a{1000}){1000}){1000}`}").status, 400 | 422)));
        }
    });
    query("up{a=~`b.*`}").is(200, "success");
    port.post("/api/v1/read", &[], field(1, b"\x1a\x00".repeat(12_000_000))).is(413, "");
    port.post("/api/v1/read", &[], field(1, b"\x1a\x00".repeat(101))).is(413, "100 matchers");

    let symbols = ["", "__name__", &"x".repeat(1 << 20)].map(|symbol| field(4, symbol)).concat();
    let samples = (0..10_000).flat_map(|time_ms| sample(time_ms, 1.0)).collect::<Vec<_>>();
    let body = [symbols, field(5, [field(1, [1, 2]), samples].concat())].concat();
    send(port, "/api/v1/write", ";proto=io.prometheus.write.v2.Request", &body).is(413, "requests that write");
    port.post("/write", &["Content-Encoding: gzip"], gzip(&b"m v=1\n".repeat(100_000)).repeat(40))
        .is(413, "requests that write");

    assert_eq!(session.code(r"SELECT 'a' ~ repeat('\w', 100000)").await, "2201B");
    assert_eq!(session.code("SELECT 'a' ~ repeat('a?', 5000000)").await, "2201B");
    assert_eq!(session.value(r"SELECT 'é_1' ~ '^\w{1,255}$' AND repeat('a', 256) !~ '^\w{1,255}$'").await, "t");
    let address = r"'^[\w.+-]{1,64}@[\w-]{1,63}(\.[\w-]{1,63})+$'";
    assert_eq!(session.value(&format!("SELECT 'ab@cd.ef' ~ {address} AND 'ab@cd' !~ {address}")).await, "t");
    // Each group refers to the one before it twice.
    let doubling = (1..40).map(|number| format!(r"(\{number}\{number})")).collect::<String>();
    assert_eq!(session.value(&format!("SELECT 'b' ~ '(a){doubling}'")).await, "f");
    let groups = "SELECT regexp_match(repeat('a', 2000000), repeat('(', 90) || '.*' || repeat(')', 90))";
    assert_eq!(session.code(groups).await, "54000");
    let (array, same) = (format!("[[{}0]]", "0,".repeat(10_000)), "0,".repeat(20_000));
    assert_eq!(session.code(&format!("SELECT jsonb_path_match('{array}', '$[{same}0] == 1')")).await, "54000");
    assert!(cluster.peak_memory_mib() <= 640, "{} MiB", cluster.peak_memory_mib());
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn slow_statements_of_the_console_do_not_keep_agents_from_writing() {
    let (_cluster, session, port) = started().await;
    session.run("SELECT pg_advisory_lock(1)").await;
    let waiting = "SELECT count(*) FROM pg_stat_activity WHERE query LIKE 'SELECT pg_advisory_xact_lock%'";
    let mut calls = Vec::new();
    for number in 1..=16_i64 {
        // The first two are as long together as a body may be.
        let text =
            format!("SELECT pg_advisory_xact_lock(1) --{}", "x".repeat(if number <= 2 { 12_499_960 } else { 0 }));
        calls.push(port.begin("/console/sql", &[], text.len(), text.as_bytes()));
        while session.number(waiting).await < number.min(10) {}
    }
    send(port, "/api/v1/write", "", &series("a", &[1.0])).is(204, "");
    port.post("/write", &[], "m v=1").is(204, "");
    port.post("/api/v1/query", &[], "query=1").is(200, "success");
    session.run("SELECT pg_advisory_unlock(1)").await;
    Answer::of(calls.swap_remove(0)).is(200, "");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_collectors_batch_of_the_default_size_is_stored_and_errors_are_in_its_encoding() {
    let (_cluster, session, port) = started().await;
    let attribute =
        |number: u32, (key, value): (&str, &str)| field(number, [field(1, key), field(2, field(1, value))].concat());
    let usual = [
        ("http.request.method", "GET"),
        ("http.response.status_code", "200"),
        ("network.protocol.version", "1.1"),
        ("url.scheme", "https"),
        ("server.address", "checkout.shop.svc.cluster.local"),
        ("server.port", "8443"),
    ];
    let bounds = [0.005, 0.01, 0.025, 0.05, 0.075, 0.1, 0.25, 0.5, 0.75, 1.0, 2.5, 5.0, 7.5, 10.0];
    let buckets = [field(6, 1_u64.to_le_bytes().repeat(15)), field(7, bounds.map(f64::to_le_bytes).concat())].concat();
    let common = [usual.map(|pair| attribute(9, pair)).concat(), buckets].concat();
    let points = (0..8192).flat_map(|number| {
        let route = attribute(9, ("http.route", &format!("/api/v1/customers/{{id}}/orders/{number}")));
        field(1, [route, common.clone()].concat())
    });
    let histogram = field(9, points.chain(integer(2, 2)).collect::<Vec<_>>());
    let metric = field(2, [field(1, "http.server.request.duration"), field(3, "s"), histogram].concat());
    let resource = [("service.name", "checkout"), ("service.instance.id", "627cc493-f310-47de-96bd-71410b7dec09")];
    let body = field(1, [field(1, resource.map(|pair| attribute(1, pair)).concat()), field(2, metric)].concat());
    port.post("/v1/metrics", &[PROTOBUF], body).is(200, "");
    // The count and 15 buckets.
    assert_eq!(session.number("SELECT count(*) FROM prometheus").await, 8192 * 16);

    let answer = port.post("/v1/metrics?db=none", &[PROTOBUF], "").is(404, "does not exist");
    assert!(answer.head.contains("content-type: application/x-protobuf") && answer.body.starts_with(&[8, 5, 18]));
    let answer = port.post("/v1/metrics?db=none", &["Content-Type: application/json"], "{}").is(404, "does not exist");
    assert_eq!(answer.json()["code"], 5);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_new_field_waits_neither_for_a_dump_nor_for_a_writer() {
    let (_cluster, session, port) = started().await;
    port.post("/write", &[], "m v=1 1000").is(204, "");
    session.run("ALTER ROLE postgres SET lock_timeout = '5s'").await;
    session.run("BEGIN; LOCK m IN ACCESS SHARE MODE; UPDATE m SET v = 10").await;
    port.post("/write", &[], "m v=2,w=3 2000").is(204, "");
    session.run("COMMIT").await;
    assert_eq!(session.value("SELECT sum(v), sum(w) FROM m").await, "12|3");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn long_patterns_arrays_and_settings_are_refused_before_they_take_their_memory() {
    let cluster = Cluster::start_with(Shape::Embedded, &["--memory", "512MiB"]).await;
    let session = cluster.connect().await;
    for value in [
        "g::text LIKE repeat('a_%', 100000)",
        "g::text ILIKE repeat('a_%', 100000 + g)",
        "g::text LIKE ANY (ARRAY[repeat('a_%', 100000)])",
        "length(set_config('a.b' || g, repeat('x', 9000000), false))",
    ] {
        assert_eq!(session.code(&format!("SELECT {value} FROM generate_series(1, 2) g")).await, "54000", "{value}");
    }
    let refused = session.client.query("SELECT cardinality($1::bool[])", &[&vec![true; 4_000_000]]).await.unwrap_err();
    assert_eq!(refused.code().map(|code| code.code()), Some("54000"));
    assert_eq!(session.value("SELECT repeat('a', 300001) LIKE repeat('a', 300000) || '%'").await, "t");
    let services = (0..1200).map(|number| format!("svc{number}-[a-z0-9]+")).collect::<Vec<_>>().join("|");
    assert_eq!(session.value(&format!("SELECT 'SVC7-A' ~* '{services}'")).await, "t");
}
