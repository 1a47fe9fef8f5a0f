//! The console's calls without a browser: saved queries, runs that must have no effect, the time range, and other servers.

use super::{Port, started};
use crate::backups::backup;
use crate::cluster::{Machines, scratch_dir, until_true};
use serde_json::json;
use std::collections::BTreeSet;

const QUERY: &str = r#"{"language": "sql", "text": "SELECT 1"}"#;

fn names(port: Port, login: &str) -> Vec<String> {
    let saved = port.deliver(&format!("/console/saved?{login}"), &[], "").is(200, "").json();
    saved.as_object().unwrap().keys().cloned().collect()
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn saved_queries_are_private_bounded_backed_up_and_go_with_their_role_or_database() {
    let ((source, session, port), dir) = (started().await, scratch_dir());
    session.run("CREATE DATABASE shop").await;
    session.run("CREATE ROLE ann LOGIN; ALTER ROLE ann SET default_transaction_read_only = on; CREATE ROLE bob LOGIN IN ROLE ann").await;
    let (ann, bob) = ("db=shop&u=ann", "db=shop&u=bob");
    let save =
        |login: &str, name: &str, body: &str| port.post(&format!("/console/saved?{login}&save={name}"), &[], body);
    assert_eq!(save(ann, "it's", QUERY).is(200, "").json(), json!({"it's": {"language": "sql", "text": "SELECT 1"}}));
    for other in [bob, "db=shop&u=postgres", "db=postgres&u=ann"] {
        assert!(names(port, other).is_empty());
        names(port, &format!("{other}&delete=it's"));
    }
    save(ann, "a%00", QUERY).is(400, "one line");
    save(ann, "a", "[]").is(400, "needs a text");
    save(ann, "a", &QUERY.replace("SELECT 1", "ALTER ROLE ann PASSWORD 'x'")).is(400, "password");
    let long = QUERY.replace('1', &"1".repeat(60_000));
    for name in 0..100 {
        save(bob, &name.to_string(), if name < 96 { QUERY } else { &long }).is(200, "");
    }
    save(bob, "more", QUERY).is(413, "100 queries");
    save(bob, "0", &long).is(413, "256 KiB");
    save(bob, "renamed&delete=0", QUERY).is(200, "renamed");

    let place = dir.path().to_str().unwrap();
    backup::run(&source, &[], &["backup", place]).unwrap();
    session.run("DROP ROLE bob; CREATE ROLE bob LOGIN").await;
    assert!(names(port, bob).is_empty());
    session.run("DROP DATABASE shop").await;
    session.run("CREATE DATABASE shop").await;
    assert!(names(port, ann).is_empty());
    session.run("DROP DATABASE shop").await;
    backup::run(&source, &[], &["restore", place, "--only-database", "shop"]).unwrap();
    assert_eq!(names(port, ann), ["it's"]);
    let (target, _, port) = started().await;
    backup::run(&target, &[], &["restore", place]).unwrap();
    assert_eq!(names(port, ann), ["it's"]);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_read_only_run_has_no_effect() {
    let ((_cluster, session, port), path) = (started().await, "/console/sql?read_only=yes");
    session
        .run("CREATE TABLE t (time timestamptz NOT NULL); SELECT create_hypertable('t', 'time'); CREATE SEQUENCE s")
        .await;
    session.run("INSERT INTO t VALUES ('2020-01-01'); CREATE VIEW ending AS SELECT pg_terminate_backend(pid) FROM pg_stat_activity").await;
    session.run("CREATE FUNCTION run(text) RETURNS int LANGUAGE plpgsql SECURITY DEFINER AS 'BEGIN EXECUTE $1; RETURN 7; END'").await;
    for sql in [
        "DELETE FROM t",
        "INSERT INTO t VALUES (now())",
        "WITH gone AS (DELETE FROM t RETURNING 1) TABLE gone",
        "EXPLAIN ANALYZE SELECT nextval('s')",
        "SELECT * INTO other FROM t",
        "SELECT * FROM t FOR UPDATE",
        "SELECT nextval('s')",
        "SELECT drop_chunks('t', now())",
        "SELECT pg_advisory_lock(1)",
        "SELECT pg_notify('a', 'b')",
        "SELECT pg_stat_statements_reset()",
        "TABLE ending",
        "SELECT run('DELETE FROM t')",
        "SELECT run('NOTIFY a')",
        "DO 'BEGIN COMMIT; END'",
        "LOCK t",
        "CHECKPOINT",
    ] {
        for before in ["", "ROLLBACK; ", "SET transaction_read_only = off; "] {
            let answer = port.post(path, &[], [before, sql].concat()).json();
            assert_eq!(answer["sqlstate"], "25006", "{before}{sql}: {answer}");
        }
    }
    assert_eq!(session.value("SELECT count(*), nextval('s') FROM t").await, "1|1");
    let reads =
        "SET timezone = 'Asia/Tokyo'; SELECT time, run('TABLE t'), random() < 2, hypertable_size('t') >= 0 FROM t";
    port.post(path, &[], reads).is(200, r#"[["2020-01-01 09:00:00+09","7","t","t"]]"#);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_failed_run_names_what_it_has_committed() {
    let (_cluster, session, port) = started().await;
    session.run("CREATE TABLE t (n int)").await;
    session.run("CREATE PROCEDURE add(n int) LANGUAGE plpgsql AS 'BEGIN INSERT INTO t VALUES (1); COMMIT; INSERT INTO t VALUES (1 / n); END'").await;
    let (insert, whole) = ("INSERT INTO t VALUES (1)", "up to statement 3 are committed: BEGIN; INSERT 0 1; COMMIT.");
    for (sql, added, committed) in [
        (format!("{insert}; SELECT 1 / 0"), 0, None),
        (format!("BEGIN; {insert}; ROLLBACK; BEGIN; TABLE t; COMMIT; SELECT 1 / 0"), 0, None),
        (format!("BEGIN; {insert}; COMMIT; {insert}; SELECT 1 / 0"), 1, Some(whole)),
        (format!("BEGIN; {insert}; END; BEGIN; {insert}"), 1, Some(whole)),
        ("CALL add(0)".to_owned(), 1, Some("may have committed")),
    ] {
        let answer = port.post("/console/sql", &[], sql.as_str()).is(400, "").json();
        match committed {
            Some(text) => {
                assert!(answer["committed"].as_str().is_some_and(|own| own.contains(text)), "{sql}: {answer}")
            }
            None => assert!(answer["committed"].is_null(), "{sql}: {answer}"),
        }
        assert_eq!(session.value("SELECT count(*) FROM t").await, added.to_string(), "{sql}");
        session.run("DELETE FROM t").await;
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_request_that_the_browser_sends_again_runs_once() {
    let (_cluster, session, port) = started().await;
    session.run("CREATE TABLE t (n int)").await;
    port.post("/console/sql?once=7", &[], "INSERT INTO t VALUES (1)").is(200, "INSERT 0 1");
    port.post("/console/sql?once=7", &[], "INSERT INTO t VALUES (1)").is(503, "08007");
    port.post("/console/sql?once=8", &[], "INSERT INTO t VALUES (1)").is(200, "INSERT 0 1");
    assert_eq!(session.value("SELECT count(*) FROM t").await, "2");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn the_time_range_replaces_only_its_placeholders() {
    let (_cluster, _, port) = started().await;
    let run =
        |sql: &str| port.post("/console/sql?from=2024-01-01T00:00Z&to=2024-01-02T00:00Z&step=60+seconds", &[], sql);
    run("SELECT $TO-$from, 2*$step").is(200, r#"[["1 day","00:02:00"]]"#).is(200, r#""uses_range":true"#);
    run("SELECT '$from', $to$ $step $to$ AS a$to -- $to")
        .is(200, r#"[["$from"," $step "]]"#)
        .is(200, r#""uses_range":false"#);
    assert_eq!(run("SELECT 'é', $from, nope, $to").json()["position"], 20);
    port.post("/console/sql?to=now'--", &[], "SELECT $to").is(400, "22007");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn each_server_has_the_samples_of_all_and_the_saved_queries_after_a_failover() {
    let (mut machines, [leader, first, second]) = Machines::three(&[]).await;
    let ([one, other], login) =
        ([first, second].map(|machine| Port(machines.http_addr(machine))), "u=postgres&p=secret");
    one.deliver(&format!("/console/saved?{login}&save=a"), &[], QUERY).is(200, "");
    assert_eq!(names(other, login), ["a"]);
    let sampled = || {
        let samples = one.deliver(&format!("/console/metrics?{login}&latest=1"), &[], "").json();
        samples.as_array().unwrap().iter().map(|sample| sample["server"].as_u64().unwrap()).collect::<BTreeSet<_>>()
    };
    until_true("samples of all servers", async || sampled() == [1, 2, 3].into()).await;
    machines.take(leader).kill();
    machines.until(second, "SELECT count(*) = 2 FROM seriatim_information.servers WHERE up").await;
    assert_eq!(names(other, login), ["a"]);
    assert!(!sampled().contains(&(leader as u64 + 1)));
}
