//! What a stream says: the same as PostgreSQL's for the same statements, and otherwise the same rows in a safe order.

use super::client::{Consumer, LINES, PUBLISHED, newest};
use crate::cluster::{Cluster, Session, Shape, connect, postgres, postgres_server, scratch_database};
use dice::Dice;
use proto::Lsn;
use std::collections::BTreeMap;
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
async fn a_commit_arrives_in_a_safe_order_and_maintenance_sends_nothing() {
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
        ("INSERT INTO t VALUES (4, 4); DELETE FROM t WHERE k = 4", "t: INSERT: k=4 u=4, t: DELETE: k=4"),
        (
            "UPDATE t SET k = 4 WHERE k = 3; UPDATE t SET k = 3 WHERE k = 4",
            "t: DELETE: k=3, t: INSERT: k=4 u=3, t: DELETE: k=4, t: INSERT: k=3 u=3",
        ),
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

const COMMITS_COUNT: usize = 12;
const KEYS: [&str; 3] = ["", ", PRIMARY KEY (k)", ", PRIMARY KEY (k), UNIQUE (u)"];
const KINDS: [&str; 7] =
    ["insert", "insert, update, delete", "insert, update", "insert, delete", "update", "delete", "update, delete"];
/// Each `?` is a digit. A statement that fails is rolled back.
const STATEMENTS: [&str; 8] = [
    "INSERT INTO t VALUES (?, ?, ?)",
    "INSERT INTO t VALUES (?, ?, ?), (?, ?, ?)",
    "INSERT INTO t VALUES (?, ?, ?) ON CONFLICT (k) DO UPDATE SET v = excluded.v",
    "UPDATE t SET v = (v + 1) % 10 WHERE k >= ?",
    "UPDATE t SET u = ? WHERE k = ?",
    "UPDATE t SET k = ? WHERE k = ?",
    "DELETE FROM t WHERE k = ?",
    "DELETE FROM t WHERE k >= ?",
];

/// How often each row was added, less how often it was removed.
#[derive(Debug, Default, PartialEq)]
struct Balance(BTreeMap<String, i64>);

impl Balance {
    fn add(&mut self, rows: &[String], count: i64) {
        rows.iter().for_each(|row| *self.0.entry(row.clone()).or_default() += count);
        self.0.retain(|_, count| *count != 0);
    }

    /// Whether these rows could be in a table with so many unique columns.
    fn is_table(&self, unique_count: usize) -> bool {
        let count = |at: usize, row: &String| {
            self.0.iter().filter(|(other, _)| other[at..=at] == row[at..=at]).map(|(_, count)| count).sum::<i64>()
        };
        self.0.iter().all(|(row, copies)| *copies > 0 && (0..unique_count).all(|at| count(at, row) == 1))
    }
}

/// The removed and the added rows of a line of `pgoutput`.
fn rows_in(line: &str) -> (Vec<String>, Vec<String>) {
    let digits = line.split(r"t\x00\x00\x00\x01").skip(1).map(|value| &value[..1]).collect::<Vec<_>>();
    let mut removed = digits.chunks(3).map(|row| row.concat()).collect::<Vec<_>>();
    let added = if line.starts_with('D') { None } else { removed.pop() };
    (removed, Vec::from_iter(added))
}

/// Runs some statements in the open transaction. Returns them, and what those of these kinds have done.
async fn write(session: &Session, dice: &Dice, kinds: &str) -> (String, Balance) {
    let (mut text, mut sent, contents) = (String::new(), Balance::default(), "SELECT concat(k, u, v) FROM t");
    let mut before = session.lines(contents).await;
    for _ in 0..=dice.below(4) {
        let mut sql = dice.pick(&STATEMENTS).to_owned();
        while sql.contains('?') {
            sql = sql.replacen('?', &dice.below(4).to_string(), 1);
        }
        if !session.code(&format!("SAVEPOINT step; {sql}")).await.is_empty() || dice.percent(10) {
            session.run("ROLLBACK TO step").await;
            continue;
        }
        let after = session.lines(contents).await;
        let kind = ["delete", "update", "insert"][(after.len().cmp(&before.len()) as i8 + 1) as usize];
        if kinds.contains(kind) {
            sent.add(&before, -1);
            sent.add(&after, 1);
        }
        (text, before) = (format!("{text}{sql}; "), after);
    }
    (text, sent)
}

/// The model takes the difference that each statement makes to the table, if its kind is published.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn random_commits_send_what_their_statements_have_done() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    for seed in dice::seeds(6) {
        let (dice, unique_count) = (Dice::new(seed), (seed % 3) as usize);
        let kinds = if seed % 2 == 0 { KINDS[0] } else { dice.pick(&KINDS[1..]) };
        session
            .run(&format!(
                "CREATE TABLE t (k int, u int, v int{}); ALTER TABLE t REPLICA IDENTITY FULL;
                 CREATE PUBLICATION p FOR TABLE t WITH (publish = '{kinds}')",
                KEYS[unique_count]
            ))
            .await;
        let (mut consumer, mut replica) = (Consumer::superuser(cluster.sql_addr()), Balance::default());
        consumer.run("CREATE_REPLICATION_SLOT s LOGICAL pgoutput");
        consumer.start("s", Lsn(0), PUBLISHED);
        for _ in 0..COMMITS_COUNT {
            session.run("BEGIN").await;
            let (text, expected) = write(&session, &dice, kinds).await;
            let code = session.code("COMMIT").await;
            if !code.is_empty() {
                assert!(code == "0A000" && kinds != KINDS[1] && text.contains("UPDATE"), "seed {seed}: {text}{code}");
                continue;
            }
            consumer.confirm(Lsn(0));
            let mut found = Balance::default();
            for line in consumer.lines_until(newest(&session).await) {
                let (removed, added) = rows_in(&line);
                for balance in [&mut found, &mut replica] {
                    balance.add(&removed, -1);
                    balance.add(&added, 1);
                }
                assert!(kinds != KINDS[1] || replica.is_table(unique_count), "seed {seed}: {text}{replica:?}");
            }
            assert_eq!(found, expected, "seed {seed}, publish = '{kinds}': {text}");
        }
        consumer.stop();
        consumer.run("DROP_REPLICATION_SLOT s");
        session.run("DROP PUBLICATION p; DROP TABLE t").await;
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_publication_of_inserts_gets_each_inserted_row_and_no_other() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let (session, mut consumer) = (cluster.connect().await, Consumer::superuser(cluster.sql_addr()));
    session
        .run(
            "CREATE TABLE t (k int PRIMARY KEY, u int, v int); CREATE TABLE h (k int NOT NULL, u int, v int);
             SELECT create_hypertable('h', 'k', chunk_time_interval => 2);
             CREATE PUBLICATION p FOR TABLE t, h WITH (publish = 'insert')",
        )
        .await;
    consumer.run("CREATE_REPLICATION_SLOT s LOGICAL pgoutput");
    consumer.start("s", Lsn(0), PUBLISHED);
    for (statements, code, expected) in [
        ("INSERT INTO h VALUES (1, 1, 1); INSERT INTO t VALUES (1, 1, 1)", "", "111 111"),
        ("UPDATE h SET v = 2; UPDATE t SET k = 2", "", ""),
        ("INSERT INTO h VALUES (3, 3, 3); DELETE FROM h", "", "333"),
        ("DELETE FROM t; INSERT INTO t VALUES (2, 4, 4); DELETE FROM t; INSERT INTO t VALUES (2, 5, 5)", "", "244 255"),
        ("INSERT INTO t VALUES (6, 6, 6); UPDATE t SET v = 7", "", "666"),
        ("INSERT INTO t VALUES (6, 0, 0), (8, 8, 8) ON CONFLICT (k) DO UPDATE SET v = excluded.v", "", "888"),
        ("INSERT INTO h VALUES (9, 9, 9); UPDATE h SET v = 0", "0A000", ""),
        ("INSERT INTO h VALUES (9, 9, 9); TRUNCATE h", "0A000", ""),
    ] {
        assert_eq!(session.code(statements).await, code, "{statements}");
        consumer.confirm(Lsn(0));
        let lines = consumer.lines_until(newest(&session).await);
        assert!(lines.iter().all(|line| line.starts_with(['B', 'I', 'C'])), "{statements}: {lines:?}");
        let added = lines.iter().flat_map(|line| rows_in(line).1).collect::<Vec<_>>();
        assert_eq!(added.join(" "), expected, "{statements}");
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_commit_that_would_omit_the_rows_of_an_outbox_is_refused() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let (session, mut consumer) = (cluster.connect().await, Consumer::superuser(cluster.sql_addr()));
    session.run("CREATE TABLE outbox (k int PRIMARY KEY); CREATE PUBLICATION p FOR TABLE outbox").await;
    consumer.run("CREATE_REPLICATION_SLOT s LOGICAL test_decoding");
    consumer.start("s", Lsn(0), LINES);
    let event = "INSERT INTO outbox VALUES (1); DELETE FROM outbox";
    for sql in [
        format!("ALTER TABLE outbox ADD note text; {event}"),
        format!("{event}; ALTER TABLE outbox ADD CHECK (k > 1)"),
        format!("{event}; TRUNCATE outbox"),
    ] {
        assert_eq!(session.code(&sql).await, "0A000", "{sql}");
    }
    session.run(&format!("CREATE TABLE other (); TRUNCATE outbox; {event}")).await;
    let lines = consumer.lines_until(newest(&session).await).join(", ");
    assert!(lines.contains("INSERT: k[integer]:1, table public.outbox: DELETE: k[integer]:1"), "{lines}");
}
