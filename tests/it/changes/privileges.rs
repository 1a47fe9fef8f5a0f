//! A stream shows a role only what it could select, also when its rights change meanwhile.

use super::client::{Consumer, PUBLISHED, code_in, newest};
use crate::cluster::{Cluster, Message, RawClient, Shape};
use proto::Lsn;

const SETUP: &str = "CREATE SCHEMA plant; CREATE TABLE plant.t (n integer, note text, site integer, hidden text);
    CREATE PUBLICATION p FOR TABLE plant.t (n, note) WHERE (site IS NULL);
    CREATE ROLE readers; CREATE ROLE cdc LOGIN REPLICATION IN ROLE readers;
    GRANT USAGE ON SCHEMA plant TO readers; GRANT SELECT (n, note, site) ON plant.t TO readers";

fn changes_count(messages: &[Message]) -> usize {
    messages.iter().filter(|message| message.tag == 'd' && message.body[0] == b'w').count()
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn only_a_replication_connection_of_a_replication_role_has_the_commands() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    session.run("CREATE ROLE cdc REPLICATION; CREATE ROLE app LOGIN IN ROLE cdc").await;
    for (user, mode, code) in
        [("app", "database", "42501"), ("cdc", "database", "28000"), ("postgres", "true", "0A000")]
    {
        let mut client = RawClient::open(cluster.sql_addr());
        client.send_startup(&[("user", user), ("database", "postgres"), ("replication", mode)]);
        assert_eq!(code_in(&client.read_to_end()), code, "{user}");
    }
    assert_eq!(session.code("IDENTIFY_SYSTEM").await, "42601");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_stream_ends_with_a_right_and_loses_nothing_when_it_is_given_back() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    session.run(SETUP).await;
    let mut consumer = Consumer::connect(cluster.sql_addr(), "cdc", "postgres");
    consumer.run("CREATE_REPLICATION_SLOT everything LOGICAL test_decoding");
    assert_eq!(consumer.code("START_REPLICATION SLOT everything LOGICAL 0/0"), "42501");
    consumer.run("CREATE_REPLICATION_SLOT s LOGICAL pgoutput");
    let mut position = Lsn(0);
    consumer.start("s", position, PUBLISHED);
    for (taken, given) in [
        ("REVOKE SELECT (note) ON plant.t FROM readers", "GRANT SELECT (note) ON plant.t TO readers"),
        ("REVOKE SELECT (site) ON plant.t FROM readers", "GRANT SELECT (site) ON plant.t TO readers"),
        ("REVOKE USAGE ON SCHEMA plant FROM readers", "GRANT USAGE ON SCHEMA plant TO readers"),
        ("REVOKE readers FROM cdc", "GRANT readers TO cdc"),
        ("ALTER ROLE cdc NOREPLICATION", "ALTER ROLE cdc REPLICATION"),
        ("ALTER PUBLICATION p SET TABLE plant.t", "GRANT SELECT ON plant.t TO readers"),
        ("ALTER TABLE plant.t ENABLE ROW LEVEL SECURITY", "ALTER ROLE cdc BYPASSRLS"),
    ] {
        session.run(&format!("{taken}; INSERT INTO plant.t VALUES (1)")).await;
        let messages = consumer.raw.read_until('Z');
        assert_eq!((code_in(&messages).as_str(), changes_count(&messages)), ("42501", 0), "{taken}");
        assert_eq!(consumer.code(&format!("START_REPLICATION SLOT s LOGICAL 0/0 ({PUBLISHED})")), "42501", "{taken}");
        session.run(given).await;
        consumer.start("s", position, PUBLISHED);
        position = newest(&session).await;
        assert_eq!(consumer.lines_until(position).len(), 3, "{given}");
    }

    // This commit is larger than the buffers of a socket. A new role of the same name is another role.
    session.run("INSERT INTO plant.t SELECT n, repeat('x', 20000) FROM generate_series(1, 3000) n").await;
    while changes_count(&[consumer.raw.read().unwrap()]) == 0 {}
    session.run("DROP ROLE cdc; CREATE ROLE cdc LOGIN REPLICATION BYPASSRLS IN ROLE readers").await;
    let messages = consumer.raw.read_until('E');
    assert_eq!((code_in(&messages).as_str(), changes_count(&messages) < 3000), ("42501", true));

    // The new role may read what was committed before it existed, but not what it could never read of a table that is gone.
    let mut consumer = Consumer::connect(cluster.sql_addr(), "cdc", "postgres");
    consumer.start("s", position, PUBLISHED);
    position = newest(&session).await;
    assert_eq!(consumer.lines_until(position).len(), 3002);
    consumer.stop();
    session.run("CREATE TABLE secrets AS SELECT 1 AS n; ALTER PUBLICATION p ADD TABLE secrets").await;
    session.run("DROP TABLE secrets").await;
    consumer.start("s", position, PUBLISHED);
    let messages = consumer.raw.read_until('Z');
    assert_eq!((code_in(&messages).as_str(), changes_count(&messages)), ("42501", 0));
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_dropped_column_is_sent_only_to_a_role_that_could_read_it() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    for statements in [
        "CREATE TABLE t (n integer, secret text); CREATE PUBLICATION p FOR TABLE t",
        "CREATE ROLE early LOGIN REPLICATION; CREATE ROLE late LOGIN REPLICATION; GRANT SELECT (n, secret) ON t TO early",
        "SELECT pg_create_logical_replication_slot('s', 'pgoutput')",
        "INSERT INTO t VALUES (1, 'hidden')",
        "ALTER TABLE t DROP secret; GRANT SELECT ON t TO late",
    ] {
        session.run(statements).await;
    }
    let mut late = Consumer::connect(cluster.sql_addr(), "late", "postgres");
    late.start("s", Lsn(0), PUBLISHED);
    let messages = late.raw.read_until('Z');
    assert_eq!((code_in(&messages).as_str(), changes_count(&messages)), ("42501", 0));
    let mut early = Consumer::connect(cluster.sql_addr(), "early", "postgres");
    early.start("s", Lsn(0), PUBLISHED);
    assert_eq!(early.lines_until(newest(&session).await).len(), 3);
}
