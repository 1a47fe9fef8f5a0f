//! SERIALIZABLE: transactions end as if they had run one after the other, or one of them fails.

use crate::cluster::{Cluster, Server, Session, Shape};

const BEGIN: &str = "BEGIN ISOLATION LEVEL SERIALIZABLE";

/// Both commit; one must have failed by then, and be told `40001`.
async fn one_fails(a: &Session, b: &Session) {
    let codes = [a.code("COMMIT").await, b.code("COMMIT").await];
    assert!(codes == ["", "40001"] || codes == ["40001", ""], "{codes:?}");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn who_only_reads_never_fails_and_the_level_is_shown() {
    let server = Server::start().await;
    let (a, b) = (server.connect().await, server.connect().await);
    a.run("CREATE TABLE readings (v integer)").await;
    a.run("INSERT INTO readings VALUES (1)").await;
    a.run(BEGIN).await;
    assert_eq!(a.value("SHOW transaction_isolation").await, "serializable");
    assert_eq!(a.number("SELECT sum(v) FROM readings").await, 1);
    b.run("SET default_transaction_isolation = 'serializable'").await;
    b.run("INSERT INTO readings VALUES (2)").await;
    assert_eq!(a.number("SELECT sum(v) FROM readings").await, 1);
    a.run("COMMIT").await;
    assert_eq!(a.number("SELECT sum(v) FROM readings").await, 3);
}

/// PostgreSQL would refuse one of these without an index.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn other_chunks_of_a_hypertable_are_nobodys_business_and_new_ones_are() {
    let cluster = Cluster::start(Shape::Processes).await;
    let (a, b) = (cluster.connect().await, cluster.connect().await);
    a.run("CREATE TABLE m (time timestamptz NOT NULL, v integer)").await;
    a.run("SELECT create_hypertable('m', 'time', chunk_time_interval => interval '1 day')").await;
    a.run("INSERT INTO m VALUES ('2024-05-01 01:00+00', 1), ('2024-05-02 01:00+00', 2)").await;
    let day =
        |day: u32| format!("SELECT sum(v) FROM m WHERE time >= '2024-05-0{day}' AND time < '2024-05-0{}'", day + 1);
    let insert = |day: u32| format!("INSERT INTO m VALUES ('2024-05-0{day} 02:00+00', 10)");
    for (session, number) in [(&a, 1), (&b, 2)] {
        session.run(BEGIN).await;
        assert_eq!(session.number(&day(number)).await, i64::from(number));
        session.run(&insert(number)).await;
    }
    a.run("COMMIT").await;
    b.run("COMMIT").await;
    // A day without rows is read, too.
    for (session, number) in [(&a, 3), (&b, 4)] {
        session.run(BEGIN).await;
        assert_eq!(session.value(&format!("SELECT count(*) FROM m WHERE time >= '2024-05-0{number}'")).await, "0");
    }
    a.run(&insert(5)).await;
    b.run(&insert(5)).await;
    one_fails(&a, &b).await;
    assert_eq!(a.number("SELECT count(*) FROM m").await, 5);
}
