//! PromQL over the tables of line protocol. `tests/clients/line_protocol_comparison.py` compares it with VictoriaMetrics and with
//! remote write.

use super::prometheus::{field, remote_read, sample, send, series};
use super::{Answer, Port, started};
use crate::cluster::Session;
use crate::replicas::until;

/// Times are in seconds.
fn write(port: Port, lines: &str) {
    port.post("/write?precision=s", &[], lines).is(204, "");
}

fn ask(port: Port, role: &str, endpoint: &str, form: &str) -> Answer {
    port.post(&format!("/api/v1/{endpoint}?db=postgres&u={role}&time=60"), &[], form)
}

/// The values at second 60. Later runs take their plans from the cache.
#[track_caller]
fn check(port: Port, role: &str, query: &str, expected: &[&str]) {
    for _ in 0..3 {
        let answer = ask(port, role, "query", &format!("query=sort({query})")).is(200, "").json();
        let values = answer["data"]["result"].as_array().unwrap().iter().map(|one| one["value"][1].as_str().unwrap());
        assert_eq!(values.collect::<Vec<_>>(), expected, "{query}");
    }
}

fn in_sql(query: &str) -> String {
    format!("SELECT labels - '__name__', value FROM promql('{query}', to_timestamp(60)) ORDER BY value")
}

async fn plan(session: &Session, query: &str) -> String {
    session.lines(&format!("EXPLAIN ANALYZE {}", in_sql(query))).await.join("\n")
}

/// A series of remote write with one label.
fn written(metric: &str, room: &str, samples: &[(i64, f64)]) -> Vec<u8> {
    let labels = [("__name__", metric), ("room", room)];
    let labels = labels.map(|(name, value)| field(1, [field(1, name), field(2, value)].concat()));
    let samples = samples.iter().flat_map(|(time_ms, value)| sample(*time_ms, *value));
    field(1, labels.into_iter().flatten().chain(samples).collect::<Vec<_>>())
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn cached_plans_follow_new_tables_new_fields_and_changes_by_sql() {
    let (_cluster, session, port) = started().await;
    let all = |expected: &[&str]| check(port, "postgres", "{__name__=~'climate_.*'}", expected);
    all(&[]);
    write(port, "climate,room=lab temp=35.5,note=\"7\" 1");
    all(&["35.5"]);
    write(port, "climate,room=lab wet=t,room=2i 2\nclimate,floor=1,room=lab temp=20 2\nclimate_out wind=3u 2");
    all(&["1", "2", "3", "20", "35.5"]);
    ask(port, "postgres", "label/__name__/values", "")
        .is(200, r#"["climate_out_wind","climate_room","climate_temp","climate_wet"]"#);
    session
        .run("DROP TABLE climate_out; ALTER TABLE climate DROP wet; ALTER TABLE climate ALTER temp TYPE numeric")
        .await;
    all(&["2", "20", "35.5"]);

    // Series stay apart whatever their keys are.
    session.run("ALTER TABLE climate DROP floor; BEGIN").await;
    session.run("INSERT INTO climate (time, temp, _series, _nanos) VALUES (to_timestamp(3), 5, 'by hand', 0)").await;
    let expected = [
        r#"{"_series": "by hand"}|5"#,
        r#"{"room": "lab", "_series": "floor=1,room=lab"}|20"#,
        r#"{"room": "lab"}|35.5"#,
    ];
    assert_eq!(session.lines(&in_sql("climate_temp")).await, expected);
    session.run("ROLLBACK; ALTER TABLE climate RENAME TO air").await;
    all(&[]);
    check(port, "postgres", "air_temp", &["20", "35.5"]);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_series_has_one_sample_in_a_millisecond_whichever_tables_it_is_in() {
    let (_cluster, _session, port) = started().await;
    let lines = "a,room=x b_c=1 1000002\na,room=x b_c=9 1000001\na,room=x other=9 1000003\na,room=x b_c=9 3000500
                 a_b,room=x c=2 2900000\na_b,room=x c=9 2000000";
    port.post("/write", &[], lines).is(204, "");
    send(port, "/api/v1/write", "", &written("a_b_c", "x", &[(3, 3.0), (4, 4.0)])).is(204, "");
    check(port, "postgres", "count(a_b_c)", &["1"]);
    check(port, "postgres", "sum_over_time(a_b_c[1m])", &["10"]);
    let united = written("a_b_c", "x", &[(1, 1.0), (2, 2.0), (3, 3.0), (4, 4.0)]);
    assert_eq!(remote_read(port, 0, "__name__", "a_b_c"), field(1, united));
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn series_of_two_tables_meet_when_they_are_read_in_shares() {
    let (_cluster, session, port) = started().await;
    let rooms = (0..1500).map(|number| format!("{number:0400}"));
    write(port, &rooms.clone().map(|room| format!("climate,room={room} temp=1 10\n")).collect::<String>());
    let later = rooms.flat_map(|room| written("climate_temp", &room, &[(20_000, 3.0)]));
    send(port, "/api/v1/write", "", &later.collect::<Vec<_>>()).is(204, "");
    session.run("SET seriatim.query_memory_limit = '1MB'").await;
    assert_eq!(session.value(&in_sql("sum(idelta(climate_temp[1m]))")).await, "{}|3000");
    assert!(plan(&session, "count(climate_temp)").await.contains("share"));
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_reader_sees_what_its_grants_and_policies_allow() {
    let (_cluster, session, port) = started().await;
    write(port, "climate,room=lab temp=1,secret=7 1\nclimate,room=lab temp=2 2\nclimate,room=hall temp=3 1");
    send(port, "/api/v1/write", "", &[series("a", &[8.0]), written("climate_secret", "x", &[(1, 9.0)])].concat())
        .is(204, "");
    let refused = |query: &str, why: &str| {
        (0..3).for_each(|_| drop(ask(port, "viewer", "query", &format!("query={query}")).is(403, why)));
    };
    let all = |expected: &[&str]| check(port, "viewer", "{__name__=~'..*'}", expected);

    session.run("CREATE ROLE viewer LOGIN; GRANT SELECT ON prometheus TO viewer").await;
    all(&["8", "9"]);
    check(port, "viewer", "climate_secret", &["9"]);
    refused("climate_temp", "table climate");
    session.run("GRANT SELECT (time, room, temp) ON climate TO viewer").await;
    refused("climate_temp", "table climate");
    session.run("GRANT SELECT (_series) ON climate TO viewer; REVOKE SELECT ON prometheus FROM viewer").await;
    all(&["2", "3"]);
    refused("climate_secret", "table climate");
    refused("up", "table prometheus");
    ask(port, "viewer", "label/__name__/values", "").is(200, r#"["climate_temp"]"#);

    session.run("ALTER TABLE climate ENABLE ROW LEVEL SECURITY; CREATE POLICY seen ON climate USING (temp < 2)").await;
    all(&["1"]);
    ask(port, "viewer", "label/room/values", "").is(200, r#"["lab"]"#);
    let by_table =
        "CREATE TABLE rooms AS SELECT 'hall' AS name; ALTER POLICY seen ON climate USING (room IN (TABLE rooms))";
    session.run(by_table).await;
    refused("climate_temp", "table rooms");
    session.run("GRANT SELECT ON rooms TO viewer").await;
    all(&["3"]);
    session.run("REVOKE SELECT ON rooms FROM viewer; ALTER POLICY seen ON climate USING (true)").await;
    all(&["2", "3"]);
    session.run("GRANT SELECT ON rooms TO viewer").await;
    let by_function =
        "CREATE FUNCTION closed() RETURNS text STABLE LANGUAGE plpgsql AS 'BEGIN RETURN (SELECT name FROM rooms); END';
                       ALTER POLICY seen ON climate USING (room <> closed())";
    session.run(by_function).await;
    all(&["2"]);
    session.run("SET ROLE viewer; SET row_security = off").await;
    assert_eq!(session.code(&in_sql("climate_temp")).await, "42501");
    session.run("RESET ROLE; REVOKE USAGE ON SCHEMA public FROM PUBLIC").await;
    refused("climate_temp", "schema public");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_strangers_table_adds_no_series_and_runs_no_code() {
    let (_cluster, session, port) = started().await;
    write(port, "disk_io time=1 1");
    session.run("GRANT CREATE ON SCHEMA public TO PUBLIC").await;
    let planted =
        "CREATE ROLE viewer LOGIN; GRANT SELECT ON disk_io TO viewer; CREATE ROLE stranger LOGIN; SET ROLE stranger;
        CREATE TABLE disk (time timestamptz NOT NULL, io_time float8, free float8, _series text, _nanos smallint);
        SELECT create_hypertable('disk', 'time'); INSERT INTO disk VALUES (to_timestamp(2), 666, 666, '', 0);
        CREATE FUNCTION trip() RETURNS bool LANGUAGE plpgsql AS $$ BEGIN RAISE 'the code ran'; END $$;
        ALTER TABLE disk ENABLE ROW LEVEL SECURITY; CREATE POLICY trip ON disk USING (trip());
        CREATE VIEW prometheus AS SELECT trip(); GRANT SELECT ON disk, prometheus TO PUBLIC; RESET ROLE";
    session.run(planted).await;
    for role in ["postgres", "viewer"] {
        check(port, role, "disk_io_time", &["1"]);
        ask(port, role, "label/__name__/values", "").is(200, r#"["disk_io_time"]"#);
    }
    session.run("DROP VIEW prometheus").await;
    check(port, "viewer", "disk_free", &[]);
    check(port, "stranger", "disk_free", &["666"]);
    // An owner that cannot log in is trusted with rows, but not with code.
    session.run("ALTER ROLE stranger NOLOGIN").await;
    ask(port, "viewer", "query", "query=disk_free").is(403, "does not trust");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn the_nodes_read_only_the_tables_series_and_times_of_a_selector() {
    let (_cluster, session, port) = started().await;
    let lines = (0..1200).map(|at| format!("climate,room=r{} temp={at} {}\n", at % 20, at / 20));
    write(port, &(lines.collect::<String>() + "cpu,host=a temp=1 1"));
    for query in [r#"sum(rate(climate_temp{room="r1"}[10s]))"#, r#"count_over_time({room=~"r[1]"}[10s])"#] {
        let plan = plan(&session, query).await;
        assert!(plan.contains("Computes:") && plan.contains("Rows in memory: 9 of"), "{plan}");
        assert!(!plan.contains("on cpu") && !plan.contains("Removed by Filter"), "{plan}");
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_selector_with_the_start_of_a_name_costs_no_more_beside_many_tables() {
    let (_cluster, session, port) = started().await;
    write(port, "climate temp=1 1");
    // The first runs make the plans, and background tasks allocate too.
    let cost = || {
        let before = port.allocations();
        ask(port, "postgres", "query", "query=climate_temp or {__name__=~'cli.*'} or node_load1").is(200, "climate");
        port.allocations() - before
    };
    let alone = (0..20).map(|_| cost()).min().unwrap();
    let tables = (0..100).map(|n| format!("CREATE TABLE m{n} (time timestamptz, a int, b int, _series text);"));
    session.run(&tables.collect::<String>()).await;
    assert!((0..300).any(|_| cost() < alone + 100), "{} instead of {alone}", cost());
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_rule_warns_until_its_first_line_arrives_and_then_fires() {
    let (_cluster, session, port) = started().await;
    let rules = "groups: [{ name: g, interval: 300ms, query_offset: 0s, rules: [
        { alert: Hot, expr: climate_temp > 30 }, { alert: Cold, expr: climate_temp < 0 }, { alert: Wet, expr: climate_rain } ] }]";
    session.run(&format!("SELECT seriatim.load_rules('a.yml', '{rules}')")).await;
    let listed = "SELECT state, warning FROM seriatim_information.rules ORDER BY position";
    let [no_temp, no_rain] = ["temp", "rain"].map(|name| format!("inactive|no series has ever matched climate_{name}"));
    until(&session, listed, &[no_temp.as_str(), &no_temp, &no_rain]).await;
    write(port, "climate,room=lab temp=35.5");
    until(&session, listed, &["firing|", "inactive|", &no_rain]).await;
    assert_eq!(session.value("SELECT labels ->> 'room', value FROM seriatim_information.alerts").await, "lab|35.5");
}
