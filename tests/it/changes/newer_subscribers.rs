//! A subscriber chooses its queries and its protocol by the version that we report.

use crate::cluster::{Cluster, Shape, connect, postgres, scratch_database};
use crate::replicas::until;

const TABLES: &str =
    "CREATE TABLE plain (id integer PRIMARY KEY, twice integer GENERATED ALWAYS AS (id * 2) STORED, note text);
    CREATE TABLE readings (n integer NOT NULL, device integer, secret text);
    CREATE TABLE whole (k integer) PARTITION BY LIST (k); CREATE TABLE part PARTITION OF whole DEFAULT";
/// Both publications have `plain` and the rows of `part`, in different ways.
const SOURCE: &str = "SELECT create_hypertable('readings', 'n', chunk_time_interval => 2);
    CREATE PUBLICATION a FOR TABLE plain, whole WITH (publish_via_partition_root);
    CREATE PUBLICATION b FOR TABLE plain (id, note), part, readings (n, device) WHERE (device > 0)";
const CONTENTS: &str = "SELECT concat_ws(' ', (SELECT array_agg(plain ORDER BY id) FROM plain), (SELECT array_agg(k ORDER BY k) FROM whole),
    (SELECT array_agg(n ORDER BY n) FROM readings WHERE device > 0))";
const STATES: &str = "SELECT DISTINCT srsubstate FROM pg_subscription_rel";

fn insert(n: i32) -> String {
    format!(
        "INSERT INTO plain (id, note) VALUES ({n}, 'new'); INSERT INTO whole VALUES ({n}); INSERT INTO readings VALUES ({n}, 0, 'x'), ({n}, 1, 'x')"
    )
}

/// `later` is an option that is changed while the subscription is disabled.
async fn follow_with(options: &str, later: &str) {
    let cluster = Cluster::start(Shape::Embedded).await;
    let (session, target) = (cluster.connect().await, connect(&scratch_database(&postgres()).await).await.unwrap());
    for statements in [TABLES, SOURCE, &insert(1)] {
        session.run(statements).await;
    }
    target.run(TABLES).await;
    let source =
        format!("host={} port={} user=postgres dbname=postgres", cluster.sql_addr().ip(), cluster.sql_addr().port());
    target.run(&format!("CREATE SUBSCRIPTION s CONNECTION '{source}' PUBLICATION a, b {options}")).await;
    until(&target, STATES, &["r"]).await;
    session.run(&insert(2)).await;
    session.run("UPDATE plain SET note = 'changed' WHERE id = 1; DELETE FROM readings WHERE n = 1").await;
    until(&target, CONTENTS, &[r#"{"(1,2,changed)","(2,4,new)"} {1,2} {2}"#]).await;
    assert_eq!(target.lines("TABLE readings").await, target.lines("SELECT 2, 1, NULL").await);

    session.run("CREATE TABLE added AS SELECT 7 AS n; ALTER PUBLICATION a ADD TABLE added").await;
    target.run("CREATE TABLE added (n integer)").await;
    target.run("ALTER SUBSCRIPTION s REFRESH PUBLICATION").await;
    until(&target, "TABLE added", &["7"]).await;
    until(&target, STATES, &["r"]).await;
    target.run("ALTER SUBSCRIPTION s DISABLE").await;
    until(&session, "SELECT active FROM pg_replication_slots", &["f"]).await;
    target.run(&format!("ALTER SUBSCRIPTION s SET ({later})")).await;
    target.run("DROP SUBSCRIPTION s").await;
    assert_eq!(session.number("SELECT count(*) FROM pg_replication_slots").await, 0);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs PostgreSQL 18: set SERIATIM_REFERENCE"]
async fn postgres_18_subscribes_with_its_defaults() {
    follow_with("", "streaming = off").await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs PostgreSQL 18: set SERIATIM_REFERENCE"]
async fn postgres_18_subscribes_with_the_options_that_15_lacks() {
    follow_with("WITH (binary, origin = none, failover)", "failover = false").await;
}
