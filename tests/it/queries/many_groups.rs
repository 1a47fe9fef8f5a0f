//! The steps that rows take through ordered aggregates and sorts with large limits.

use super::explain::{analyzed, scans, sum};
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

    let page = "SELECT id FROM visits ORDER BY time DESC LIMIT 1 OFFSET 2100";
    assert_eq!(session.value(page).await, "37900");
    let plan = analyzed(&session, page).await;
    let read =
        sum(&scans(&plan), |scan| &scan["Rows decoded"]) + sum(&scans(&plan), |scan| &scan["Rows in memory"]["count"]);
    assert!((2100..25_000).contains(&read), "{plan}");
}
