//! Rows that go from the nodes' pages to a client without an operator in between.

use crate::cluster::{Cluster, Session, Shape};

const ROWS: usize = 6000;

/// Twice, because the second scan picks its rows from cached pages.
async fn check(session: &Session, exists: fn(usize) -> bool) {
    for step in [1, 10, 1, 10] {
        let row = |n: usize| {
            let page = (!n.is_multiple_of(7)).then(|| format!("{:0100}", n % 1500));
            let time = format!("2024-01-01 {:02}:{:02}:{:02}", n / 3600, n / 60 % 60, n % 60);
            let values = [time, format!("d{}", n % 3), n.to_string(), format!("only {n}"), "later".to_owned()];
            values.into_iter().map(Some).chain([page]).collect::<Vec<_>>()
        };
        let expected = (0..ROWS).step_by(step).filter(|n| exists(*n)).map(row).collect::<Vec<_>>();
        let sql = format!("SELECT time, device, n, note, added, page FROM t WHERE digit < {}", 10 / step);
        let mut found = session.rows(&sql).await;
        found.sort();
        assert!(found == expected, "{sql}");
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn texts_arrive_the_same_from_any_dictionary() {
    let cluster = Cluster::start(Shape::Processes).await;
    let session = cluster.connect().await;
    session
        .run("CREATE TABLE t (time timestamp NOT NULL, device text, n bigint, digit int, note text, page text)")
        .await;
    session.run("SELECT create_distributed_hypertable('t', 'time', 'device')").await;
    let insert = format!(
        "INSERT INTO t SELECT timestamp '2024-01-01' + n * interval '1 second', 'd' || n % 3, n, n % 10, 'only ' || n, \
         CASE WHEN n % 7 > 0 THEN lpad((n % 1500)::text, 100, '0') END FROM generate_series(0, {ROWS} - 1) AS n"
    );
    session.run(&insert).await;
    session.run("ALTER TABLE t ADD added text DEFAULT 'later'").await;
    check(&session, |_| true).await;
    session.run("ALTER TABLE t SET (timescaledb.compress)").await;
    session.run("SELECT compress_chunk(c) FROM show_chunks('t') c").await;
    check(&session, |_| true).await;
    session.run("DELETE FROM t WHERE n % 11 = 0").await;
    check(&session, |n| !n.is_multiple_of(11)).await;
}
