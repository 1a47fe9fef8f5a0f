//! The steps that rows take through aggregates and sorts with large limits.

use super::explain::{analyzed, nodes, scans, sum};
use crate::cluster::{Cluster, Shape};

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn rows_are_not_sorted_or_read_needlessly() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    let load = "CREATE TABLE visits (time timestamptz NOT NULL, site int, kind int, id int);
        SELECT create_hypertable('visits', 'time', 'site', 2, chunk_time_interval => interval '1 hour');
        INSERT INTO visits SELECT to_timestamp(n), n % 10, n % 3, n FROM generate_series(1, 40000) n";
    for sql in load.split(';') {
        session.run(sql).await;
    }
    let plan = analyzed(&session, "SELECT array_agg(site ORDER BY id) FROM visits WHERE id < 99 GROUP BY kind").await;
    assert!(!plan.to_string().contains("Sort"), "{plan}");

    let sent = async |sql: &str| sum(&nodes(&analyzed(&session, sql).await), |node| &node["Actual Rows"]);
    for sql in [
        "SELECT id, count(*) FROM visits GROUP BY id ORDER BY id LIMIT 3",
        "SELECT count(*) FROM visits GROUP BY id, kind LIMIT 3",
    ] {
        assert!((3..1000).contains(&sent(sql).await), "{sql}");
    }
    // A node unites many states only if that halves them.
    let sets = |keys: &str| {
        format!("SELECT count(*), sum(n) FROM (SELECT count(*) n FROM visits GROUP BY GROUPING SETS ({keys})) s")
    };
    assert_eq!(sent(&sets("(id), (id, kind), (kind)")).await, 120_000);
    let repeated = sets("(id), (kind), (site), ()");
    assert!(sent(&repeated).await < 40_100);
    assert_eq!(session.value(&format!("SELECT t::text FROM ({repeated}) t")).await, "(40014,160000)");

    let page = "SELECT id FROM visits ORDER BY time DESC LIMIT 1 OFFSET 2100";
    assert_eq!(session.value(page).await, "37900");
    let plan = analyzed(&session, page).await;
    let read =
        sum(&scans(&plan), |scan| &scan["Rows decoded"]) + sum(&scans(&plan), |scan| &scan["Rows in memory"]["count"]);
    assert!((2100..25_000).contains(&read), "{plan}");
}
