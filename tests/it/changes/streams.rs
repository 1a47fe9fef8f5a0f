//! How a stream begins, resumes, waits and ends.

use super::client::{Consumer, LINES, code_in, newest};
use crate::cluster::{Cluster, Member, Session, Shape};
use crate::replicas::until;
use proto::Lsn;

const ACTIVE: &str = "SELECT active FROM pg_replication_slots";

/// With the table `t` and the slot `s`.
async fn prepared(shape: Shape) -> (Cluster, Session, Consumer) {
    let cluster = Cluster::start(shape).await;
    let (session, mut consumer) = (cluster.connect().await, Consumer::superuser(cluster.sql_addr()));
    session.run("CREATE TABLE t (n integer)").await;
    consumer.run("CREATE_REPLICATION_SLOT s LOGICAL test_decoding (SNAPSHOT 'nothing')");
    (cluster, session, consumer)
}

fn insert_of(n: u32) -> [String; 3] {
    ["BEGIN".to_owned(), format!("table public.t: INSERT: n[integer]:{n}"), "COMMIT".to_owned()]
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_stream_begins_where_its_snapshot_ends() {
    let (cluster, session, mut consumer) = prepared(Shape::Embedded).await;
    session.run("INSERT INTO t VALUES (1)").await;
    let exported = consumer.run("CREATE_REPLICATION_SLOT exported LOGICAL test_decoding");
    session.run("INSERT INTO t VALUES (2)").await;
    let import =
        format!("BEGIN ISOLATION LEVEL REPEATABLE READ; SET TRANSACTION SNAPSHOT '{}'; TABLE t; END", exported[2]);
    assert_eq!(session.lines(&import).await, ["1"]);
    consumer.start("exported", Lsn(0), LINES);
    assert_eq!(consumer.lines_until(newest(&session).await), insert_of(2));
    assert_eq!(cluster.connect().await.code(&import).await, "22023");
    consumer.stop();

    consumer.run("BEGIN READ ONLY ISOLATION LEVEL REPEATABLE READ");
    consumer.run("CREATE_REPLICATION_SLOT used TEMPORARY LOGICAL test_decoding (SNAPSHOT 'use')");
    session.run("INSERT INTO t VALUES (3)").await;
    assert_eq!(consumer.run("SELECT n FROM t ORDER BY n; COMMIT"), ["1", "2"]);
    consumer.start("used", Lsn(0), LINES);
    assert_eq!(consumer.lines_until(newest(&session).await), insert_of(3));
    drop(consumer);
    until(&session, "SELECT slot_name FROM pg_replication_slots ORDER BY 1", &["exported", "s"]).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_commit_is_repeated_with_the_same_positions_until_its_end_is_confirmed() {
    let (_cluster, session, mut consumer) = prepared(Shape::Embedded).await;
    session.run("INSERT INTO t VALUES (1)").await;
    session.run("INSERT INTO t VALUES (3), (2)").await;
    let end = newest(&session).await;
    let mut read = |from: Lsn, confirmed: Lsn| {
        consumer.start("s", from, LINES);
        let messages = consumer.read_until(end);
        consumer.confirm(confirmed);
        consumer.stop();
        messages
    };
    let all = read(Lsn(0), Lsn(0));
    assert_eq!(all.len(), 7);
    assert_eq!(read(all[2].0, Lsn(0)), all[3..]);
    assert_eq!(read(Lsn(0), all[5].0), all);
    assert_eq!(read(Lsn(0), all[6].0), all[3..]);
    assert!(read(Lsn(0), Lsn(0)).is_empty());
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn wrong_commands_are_refused() {
    let (cluster, _session, mut consumer) = prepared(Shape::Embedded).await;
    consumer.run("CREATE_REPLICATION_SLOT o LOGICAL pgoutput");
    let cases = [
        ("IDENTIFY_SYSTEM;", ""),
        ("IDENTIFY_SYSTEM now", "42601"),
        ("BASE_BACKUP", "0A000"),
        ("CREATE_REPLICATION_SLOT s LOGICAL pgoutput", "42710"),
        ("CREATE_REPLICATION_SLOT x PHYSICAL", "0A000"),
        ("CREATE_REPLICATION_SLOT x LOGICAL wal2json", "58P01"),
        ("CREATE_REPLICATION_SLOT x LOGICAL pgoutput (TWO_PHASE)", "0A000"),
        ("CREATE_REPLICATION_SLOT x LOGICAL pgoutput USE_SNAPSHOT", "25000"),
        ("DROP_REPLICATION_SLOT x", "42704"),
        ("START_REPLICATION SLOT s LOGICAL 0", "42601"),
        ("START_REPLICATION SLOT s LOGICAL 7E5FFFFF/1E", "55000"),
        ("START_REPLICATION SLOT s LOGICAL 0/0 (colour 'red')", "22023"),
        ("START_REPLICATION SLOT o LOGICAL 0/0 (proto_version '1')", "22023"),
        ("START_REPLICATION SLOT o LOGICAL 0/0 (proto_version '5', publication_names 'p')", "0A000"),
        ("START_REPLICATION SLOT o LOGICAL 0/0 (proto_version '4', streaming 'x', publication_names 'p')", "22023"),
        ("START_REPLICATION SLOT o LOGICAL 0/0 (proto_version '4', origin 'x', publication_names 'p')", "22023"),
        (
            "START_REPLICATION SLOT o LOGICAL 0/0 (proto_version '4', streaming 'parallel', origin 'any', publication_names 'p')",
            "42704",
        ),
        ("ALTER_REPLICATION_SLOT o (FAILOVER true, TWO_PHASE false)", ""),
        ("ALTER_REPLICATION_SLOT o (TWO_PHASE true)", "0A000"),
        ("ALTER_REPLICATION_SLOT x (FAILOVER)", "42704"),
        ("START_REPLICATION SLOT o LOGICAL 0/0 (proto_version '1', publication_names 'p')", "42704"),
    ];
    assert_eq!(
        cases.map(|(command, _)| (command, consumer.code(command))),
        cases.map(|(command, code)| (command, code.to_owned()))
    );
    consumer.start("s", Lsn(0), LINES);
    let mut other = Consumer::superuser(cluster.sql_addr());
    assert_eq!(other.code("START_REPLICATION SLOT s LOGICAL 0/0"), "55006");
    other.raw.query("DROP_REPLICATION_SLOT s WAIT");
    consumer.raw.send('d', b"r");
    assert_eq!(code_in(&consumer.raw.read_to_end()), "08P01");
    assert_eq!(code_in(&other.raw.read_until('Z')), "");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_stream_that_is_ended_frees_its_slot() {
    let (mut cluster, session, mut consumer) = prepared(Shape::Embedded).await;
    consumer.start("s", Lsn(0), LINES);
    session.run("SELECT pg_cancel_backend(active_pid) FROM pg_replication_slots").await;
    assert_eq!(code_in(&consumer.raw.read_until('Z')), "57014");
    consumer.start("s", Lsn(0), LINES);
    session.run("SELECT pg_terminate_backend(active_pid) FROM pg_replication_slots").await;
    assert_eq!(code_in(&consumer.raw.read_to_end()), "57P01");

    // This client reads nothing either, so the sender cannot even write.
    session.run("CREATE TABLE wide AS SELECT repeat('x', 10000) FROM generate_series(1, 2000)").await;
    let mut silent = Consumer::superuser(cluster.sql_addr());
    silent.run("SET wal_sender_timeout = '1s'");
    silent.start("s", Lsn(0), LINES);
    until(&session, ACTIVE, &["f"]).await;

    let mut last = Consumer::superuser(cluster.sql_addr());
    last.start("s", newest(&session).await, LINES);
    cluster.terminate(Member::Coordinator(0));
    assert_eq!(code_in(&last.raw.read_to_end()), "57P01");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_stream_waits_for_a_node_and_ends_with_its_leader() {
    let (mut cluster, session, _) = prepared(Shape::Group).await;
    session.run("INSERT INTO t VALUES (1)").await;
    let (end, leader) = (newest(&session).await, cluster.leader().await);
    let mut addr = cluster.sql_addr();
    addr.set_port(cluster.config_of((leader + 1) % 3).get_ports()[0]);
    (0..2).for_each(|node| cluster.kill(Member::Node(node)));
    let mut consumer = Consumer::superuser(addr);
    consumer.start("s", Lsn(0), LINES);
    while !cluster.log(Member::Coordinator((leader + 1) % 3)).contains("waits for a replica") {
        consumer.confirm(Lsn(0));
        assert!(consumer.read_until(Lsn(0)).is_empty());
    }
    (0..2).for_each(|node| cluster.restart(Member::Node(node)));
    assert_eq!(consumer.lines_until(end), insert_of(1));
    cluster.kill(Member::Coordinator(leader));
    assert_eq!(code_in(&consumer.raw.read_to_end()), "57P01");
}
