//! What a stream says: the same as PostgreSQL's for the same statements, and otherwise each commit's net effect.

use super::client::{Consumer, LINES, PUBLISHED, newest};
use crate::cluster::{Cluster, Session, Shape, connect, postgres, postgres_server, scratch_database};
use proto::Lsn;
use std::net::SocketAddr;

const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/it/changes/statements.sql");
const STREAMS: [(&str, &str); 4] = [
    ("test_decoding", LINES),
    ("pgoutput", PUBLISHED),
    ("pgoutput", "proto_version '2', publication_names 'P', binary 'true', streaming 'on'"),
    ("pgoutput", "proto_version '3', publication_names '\"Some, too\", added', messages"),
];

/// The first two streams run beside the statements, and the others begin after them.
async fn streams_of(session: &Session, addr: SocketAddr, preparation: &str) -> Vec<Vec<String>> {
    let (script, database) =
        (std::fs::read_to_string(SCRIPT).unwrap(), session.value("SELECT current_database()").await);
    let (definitions, changes) = script.split_once("\n\n").unwrap();
    for statement in definitions.split(";\n").chain([preparation]) {
        session.run(statement).await;
    }
    let mut consumers = STREAMS.map(|_| Consumer::connect(addr, "postgres", &database));
    for (at, (consumer, (plugin, options))) in consumers.iter_mut().zip(STREAMS).enumerate() {
        consumer.run("SET wal_sender_timeout = 0");
        consumer.run(&format!("CREATE_REPLICATION_SLOT {database}_{at} TEMPORARY LOGICAL {plugin} NOEXPORT_SNAPSHOT"));
        if at < 2 {
            consumer.start(&format!("{database}_{at}"), Lsn(0), options);
        }
    }
    for statement in changes.split_terminator(";\n") {
        session.run(statement).await;
    }
    (2..STREAMS.len()).for_each(|at| consumers[at].start(&format!("{database}_{at}"), Lsn(0), STREAMS[at].1));
    let end = newest(session).await;
    consumers.iter_mut().map(|consumer| consumer.lines_until(end)).collect()
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs PostgreSQL"]
async fn the_messages_are_those_of_postgres() {
    let reference = connect(&scratch_database(&postgres()).await).await.unwrap();
    let expected = streams_of(&reference, postgres_server().address, "SET TIME ZONE 'UTC'").await;
    let cluster = Cluster::start(Shape::Processes).await;
    let distribute = "SELECT create_distributed_hypertable('readings', 'time')";
    let found = streams_of(&cluster.connect().await, cluster.sql_addr(), distribute).await;
    for ((found, expected), stream) in found.iter().zip(&expected).zip(STREAMS) {
        assert!(expected.len() > 30, "{stream:?}: {expected:?}");
        for at in 0..found.len().max(expected.len()) {
            assert_eq!(found.get(at), expected.get(at), "{stream:?}, after {:#?}", &found[at.saturating_sub(4)..at]);
        }
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_commit_arrives_as_its_net_effect_and_maintenance_sends_nothing() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let (session, mut consumer) = (cluster.connect().await, Consumer::superuser(cluster.sql_addr()));
    session
        .run("CREATE TABLE t (k integer PRIMARY KEY, u integer UNIQUE); INSERT INTO t VALUES (1, 1), (2, 2), (3, 3)")
        .await;
    session
        .run("CREATE TABLE h (n integer NOT NULL); SELECT create_hypertable('h', 'n', chunk_time_interval => 10)")
        .await;
    consumer.run("CREATE_REPLICATION_SLOT s LOGICAL test_decoding");
    consumer.start("s", Lsn(0), LINES);
    let cases = [
        ("INSERT INTO t VALUES (4, 4); DELETE FROM t WHERE k = 4", ""),
        ("INSERT INTO t VALUES (4, 4); UPDATE t SET u = 5 WHERE k = 4", "t: INSERT: k=4 u=5"),
        ("DELETE FROM t WHERE k = 4; INSERT INTO t VALUES (4, 6)", "t: UPDATE: k=4 u=6"),
        ("UPDATE t SET k = 0 WHERE k = 4", "t: DELETE: k=4, t: INSERT: k=0 u=6"),
        (
            "UPDATE t SET u = NULL WHERE k IN (1, 2); UPDATE t SET u = coalesce(u, 3 - k) WHERE k > 0",
            "t: DELETE: k=1, t: DELETE: k=2, t: UPDATE: k=3 u=3, t: INSERT: k=1 u=2, t: INSERT: k=2 u=1",
        ),
        (
            "INSERT INTO h VALUES (25), (1); DELETE FROM t WHERE k = 0",
            "t: DELETE: k=0, h: INSERT: n=1, h: INSERT: n=25",
        ),
        ("ALTER TABLE h SET (timescaledb.compress); SELECT compress_chunk(c) FROM show_chunks('h') c", ""),
        ("UPDATE h SET n = 24 WHERE n = 25", "h: DELETE: n=25, h: INSERT: n=24"),
        ("SELECT drop_chunks('h', older_than => 10)", ""),
        (
            "INSERT INTO h VALUES (26); TRUNCATE h; INSERT INTO h VALUES (27)",
            "h: TRUNCATE: (no-flags), h: INSERT: n=27",
        ),
    ];
    for (statements, changes) in cases {
        session.run(statements).await;
        let found = consumer.lines_until(newest(&session).await).join(", ");
        let expected = if changes.is_empty() { String::new() } else { format!("BEGIN, {changes}, COMMIT") };
        assert_eq!(found.replace("table public.", "").replace("[integer]:", "="), expected, "{statements}");
        // The next statement may commit nothing.
        consumer.confirm(Lsn(0));
    }
}

/// The sender has neither the memory for one of these commits, nor the temporary space for all of them.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow"]
async fn a_backlog_that_is_larger_than_memory_and_temporary_space_arrives_in_order() {
    let cluster = Cluster::start_with(Shape::Processes, &["--query-memory-mib", "16", "--spill-mib", "8"]).await;
    let (session, mut consumer) = (cluster.connect().await, Consumer::superuser(cluster.sql_addr()));
    session.run("CREATE TABLE t (k integer PRIMARY KEY, v text)").await;
    consumer.run("SET wal_sender_timeout = 0");
    consumer.run("CREATE_REPLICATION_SLOT s LOGICAL test_decoding");
    let (value, mut expected) = (["md5(random()::text)"; 16].join(" || "), Vec::new());
    for round in 0..8 {
        let rows = format!("SELECT k, {value} FROM generate_series(4000, 1, -1) k");
        session.run(&format!("INSERT INTO t {rows} ON CONFLICT (k) DO UPDATE SET v = excluded.v")).await;
        let action = if round == 0 { "INSERT" } else { "UPDATE" };
        let line = format!("format('table public.t: {action}: k[integer]:%s v[text]:%L', k, v)");
        expected
            .extend(session.lines(&format!("SELECT 'BEGIN'; SELECT {line} FROM t ORDER BY k; SELECT 'COMMIT'")).await);
    }
    consumer.start("s", Lsn(0), LINES);
    let found = consumer.read_until(newest(&session).await);
    assert!(found.is_sorted_by(|earlier, later| earlier.0 < later.0));
    assert!(found.iter().map(|(_, line)| line).eq(&expected), "{} of {} lines", found.len(), expected.len());
}
