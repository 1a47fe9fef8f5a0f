//! A hypertable gets its space column late, with the statement that `seriatim status` or `seriatim import` prints.

use super::client;
use crate::cluster::{Cluster, Session, Shape, scratch_dir};
use crate::replicas::until;

const DAILY: &str = "SELECT time_bucket('1 day', time) AS day, device, sum(v) FROM @ GROUP BY 1, 2";
const CHUNKS: &str =
    "SELECT chunk_name, node_name FROM seriatim_information.replicas WHERE table_name = 'm' ORDER BY 1";

/// `twin` is a plain table with the same rows.
async fn insert(session: &Session, time: &str) {
    for table in ["m", "twin"] {
        session.run(&format!("INSERT INTO {table} SELECT '{time}', n, n FROM generate_series(1, 20) n")).await;
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn the_advised_statement_splits_new_chunks_and_leaves_the_old() {
    let cluster = Cluster::start_with_bucket(Shape::Processes, &[]).await;
    let (session, earlier) = (cluster.connect().await, cluster.connect().await);
    let advice = || {
        let output = client(&["status", "--sql-addr", &cluster.sql_addr().to_string()]);
        let text = String::from_utf8(output.stdout).unwrap();
        assert!(text.contains("dn2"), "{text}");
        text.lines().find(|line| line.contains("add_dimension")).map(|line| line.trim().to_owned())
    };
    let tables = "CREATE TABLE m (time timestamptz, device integer, v integer, PRIMARY KEY (time, device));
        CREATE TABLE twin (LIKE m INCLUDING ALL); SELECT create_hypertable('m', 'time', chunk_time_interval => interval '1 day');
        ALTER TABLE m SET (timescaledb.compress, timescaledb.compress_segmentby = 'device')";
    session.run(tables).await;
    for day in ["2024-01-01", "2024-01-02", "2024-01-03"] {
        insert(&session, day).await;
    }
    let daily = DAILY.replace('@', "m");
    session.run(&format!("CREATE MATERIALIZED VIEW daily WITH (timescaledb.continuous) AS {daily}")).await;
    session.run("SELECT compress_chunk(c) FROM show_chunks('m') c").await;
    session.run("SELECT tier_chunk(c) FROM show_chunks('m', older_than => timestamptz '2024-01-02') c").await;
    until(&session, "TABLE timescaledb_osm.chunks_queued_for_tiering", &[]).await;
    assert_eq!(advice(), None);
    for _ in 0..250 {
        session.run("UPDATE m SET v = 1 WHERE time = '2024-01-03' AND device = 1").await;
    }
    let (statement, before) = (advice().unwrap(), session.rows(CHUNKS).await);
    assert_eq!(statement, "SELECT add_dimension('public.m', by_hash('device', 2));");
    assert_eq!(session.value("SELECT seriatim.suggest_dimension('m')").await, statement);

    earlier.run("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT count(*) FROM twin").await;
    session.run(&statement).await;
    assert_eq!((advice(), session.rows(CHUNKS).await), (None, before));
    insert(&session, "2024-01-04").await;
    insert(&session, "2024-01-01 12:00").await;
    // A transaction that began before the change would not hash its rows.
    let error = earlier.try_rows("INSERT INTO m VALUES ('2024-01-04 12:00', 4, 4)").await.unwrap_err();
    assert_eq!(error.code().unwrap().code(), "40001");
    earlier.run("ROLLBACK").await;
    assert_eq!(session.rows(CHUNKS).await.len(), 5);

    let again = "INSERT INTO m SELECT * FROM twin ON CONFLICT DO NOTHING RETURNING 1";
    assert!(session.rows(again).await.is_empty());
    let by_device = (1..=20).map(|device| format!("SELECT time, v FROM @ WHERE device = {device}"));
    let others = [
        DAILY,
        "SELECT device, count(*) FROM @ GROUP BY 1",
        "SELECT a.v, count(*) FROM @ a JOIN @ b USING (device) GROUP BY 1",
    ];
    for query in by_device.chain(others.map(str::to_owned)) {
        let [ours, plain] = ["m", "twin"].map(|table| query.replace('@', table) + " ORDER BY 1, 2");
        assert_eq!(session.rows(&ours).await, session.rows(&plain).await, "{query}");
    }
    session.run("CALL refresh_continuous_aggregate('daily', NULL, NULL)").await;
    let expected = session.rows(&(DAILY.replace('@', "twin") + " ORDER BY 1, 2")).await;
    assert_eq!(session.rows("SELECT * FROM daily ORDER BY 1, 2").await, expected);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn an_import_advises_a_space_column_that_keeps_the_sort_order() {
    let (cluster, dir) = (Cluster::start(Shape::Processes).await, scratch_dir());
    let (address, file) = (cluster.sql_addr().to_string(), dir.path().join("m.csv"));
    std::fs::write(&file, "time,site,sensor,v\n2024-01-01T00:00Z,1,1,5\n2024-01-01T00:00Z,1,2,6\n").unwrap();
    let said = |arguments: &[&str]| {
        let output = client(&[arguments, &["--sql-addr", &address]].concat());
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    };
    let report = said(&["import", file.to_str().unwrap(), "--table", "m", "--create", "--key", "time,site,sensor"]);
    let statement = "SELECT add_dimension('public.m', by_hash('site', 2));";
    assert!(report.contains(statement), "{report}");

    // Another order would make the nodes rewrite every old chunk.
    cluster.connect().await.run(statement).await;
    let notice = said(&["sql", "-c", "SELECT add_reorder_policy('m', 'any')"]);
    assert!(notice.contains("by (site, sensor, time)"), "{notice}");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_key_of_any_type_is_advised_but_a_text_before_a_boolean() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    for (ty, key) in [("numeric(10, 0)", "device"), ("bytea", "device"), ("text", "is_on, device")] {
        let columns = format!("time timestamptz, is_on boolean, device {ty}, PRIMARY KEY ({key}, time)");
        session.run(&format!("CREATE TABLE m ({columns})")).await;
        session.run("SELECT create_hypertable('m', 'time')").await;
        let statement = session.value("SELECT seriatim.suggest_dimension('m')").await;
        assert_eq!(statement, "SELECT add_dimension('public.m', by_hash('device', 2));");
        session.run(&format!("{statement} DROP TABLE m")).await;
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_generated_key_is_advised_if_it_lacks_the_indexed_column() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    session.run("CREATE TABLE m (time timestamptz, id bigserial, device integer, PRIMARY KEY (id, time))").await;
    session.run("SELECT create_hypertable('m', 'time'); CREATE INDEX ON m (device, time)").await;
    let statement = session.value("SELECT seriatim.suggest_dimension('m')").await;
    assert_eq!(statement, "SELECT add_dimension('public.m', by_hash('id', 2));");
    session.run(&statement).await;
}
