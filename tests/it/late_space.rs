//! A space column that comes late meets what was made without it: plans, aggregates, dropped chunks and backups.

use crate::backups::backup::run;
use crate::cluster::{Cluster, Session, Shape, scratch_dir};

/// Twenty devices at each of twenty sites.
const FILL: &str = "INSERT INTO m SELECT 0, s, d, 1 FROM generate_series(1, 20) s, generate_series(1, 20) d";
const BY_DEVICE: &str = "SELECT add_dimension('m', by_hash('device', 2))";

async fn without_space(cluster: &Cluster) -> Session {
    let session = cluster.connect().await;
    let table = "CREATE TABLE m (time integer, site integer, device integer, v integer);
        SELECT create_hypertable('m', 'time', chunk_time_interval => 10);
        CREATE FUNCTION present() RETURNS integer STABLE LANGUAGE sql AS 'SELECT 500';
        SELECT set_integer_now_func('m', 'present')";
    session.run(table).await;
    session
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_cached_plan_does_not_outlive_a_space_column_that_was_rolled_back() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = without_space(&cluster).await;
    session.run("PREPARE counts AS SELECT count(*) FROM m GROUP BY device").await;
    for column in ["device", "site"] {
        session.run(&format!("BEGIN; SELECT add_dimension('m', by_hash('{column}', 2)); {FILL}")).await;
        for _ in 0..4 {
            assert_eq!(session.lines("EXECUTE counts").await, ["20"; 20], "{column}");
        }
        session.run("ROLLBACK").await;
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_replaced_aggregate_keeps_the_space_column_that_has_placed_its_rows() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = without_space(&cluster).await;
    let view = |more: &str| {
        format!(
            "CREATE OR REPLACE MATERIALIZED VIEW sums WITH (timescaledb.continuous) AS
             SELECT time_bucket(10, time), site, device, sum(v) {more} FROM m GROUP BY 1, 2, 3 WITH NO DATA"
        )
    };
    session.run(&view("")).await;
    session.run(&format!("SELECT add_dimension('sums', by_hash('site', 2)); {FILL}")).await;
    session.run("CALL refresh_continuous_aggregate('sums', NULL, NULL)").await;
    // The stored rows are now all that is left.
    session.run(&format!("{BY_DEVICE}; SELECT drop_chunks('m', 10)")).await;
    for more in ["", ", max(v)"] {
        session.run(&view(more)).await;
        assert_eq!(session.number("SELECT sum(sum)::bigint FROM sums WHERE device = 1").await, 20, "{more}");
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_chunk_returns_after_a_late_one_with_fewer_slots() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let (session, mut moments) = (without_space(&cluster).await, Vec::new());
    for statements in [FILL.to_owned(), format!("{BY_DEVICE}; INSERT INTO m VALUES (0, 1, 99, 1)")] {
        session.run(&statements).await;
        moments.push(session.value("SELECT now()").await);
        session.run("SELECT drop_chunks('m', 10)").await;
    }
    for moment in moments.iter().rev() {
        session.run(&format!("CALL seriatim.restore_chunks('m', '{moment}')")).await;
    }
    assert_eq!(session.number("SELECT count(*) FROM m").await, 401);
    assert_eq!(session.number("SELECT count(*) FROM m WHERE device = 1").await, 20);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_restored_table_has_its_old_chunks_on_all_nodes() {
    let (dir, cluster) = (scratch_dir(), Cluster::start(Shape::Embedded).await);
    let (place, session) = (dir.path().to_str().unwrap(), without_space(&cluster).await);
    session.run(&format!("INSERT INTO m SELECT n, 1, n, 1 FROM generate_series(0, 59) n; {BY_DEVICE}")).await;
    run(&cluster, &[], &["backup", place]).unwrap();
    run(&cluster, &[], &["restore", place, "--table", "m", "--as", "saved"]).unwrap();
    let counts = "SELECT count(*) FROM seriatim_information.replicas WHERE table_name = 'saved' GROUP BY node_name";
    assert_eq!(session.lines(counts).await, ["3", "3"]);
    assert_eq!(session.number("SELECT count(*) FROM saved WHERE device = 17").await, 1);
}
