//! What range joins and the steps of recursive queries read and give, at two sizes.

use crate::cluster::{Cluster, Session, Shape};

/// The sum of the numbers that follow the last `before` in the lines with `title`.
async fn counted(session: &Session, query: &str, title: &str, before: &str) -> u64 {
    let plan = session.lines(&format!("EXPLAIN ANALYZE {query}")).await;
    let number = |line: &String| line.rsplit_once(before)?.1.split([' ', ')']).next()?.parse::<u64>().ok();
    let numbers = plan.iter().filter(|line| line.contains(title)).filter_map(number);
    numbers.reduce(|a, b| a + b).unwrap_or_else(|| panic!("{title} is missing:\n{}", plan.join("\n")))
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn lookups_by_ranges_and_steps_do_not_grow_with_the_table() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    session.run("CREATE TABLE points (time bigint NOT NULL)").await;
    session.run("SELECT create_distributed_hypertable('points', 'time', chunk_time_interval => 2000)").await;
    for size in [2_000, 20_000] {
        session.run(&format!("TRUNCATE points; INSERT INTO points SELECT generate_series(0, {size} - 1)")).await;
        let spans = format!("points JOIN (VALUES (100::bigint), ({size} - 100)) spans (since)");

        let between = format!("SELECT * FROM {spans} ON time BETWEEN since AND since + 9");
        assert_eq!(counted(&session, &between, "Range Join", "rows=").await, 20);
        assert_eq!(counted(&session, &between, " on points", "rows=").await, 20);
        // Each of the two nodes has this line.
        assert!(counted(&session, &between, "Runtime Filter: time, 2 ranges", "nodes: ").await <= 4);

        let previous = format!(
            "SELECT * FROM (SELECT time, rank() OVER (PARTITION BY since ORDER BY time DESC) FROM {spans} ON time < since) s WHERE rank = 1"
        );
        // Two rows for each stream, of which a chunk has one.
        assert!(counted(&session, &previous, "Range Join", "rows=").await <= 20);

        let walk = "WITH RECURSIVE walk (n) AS (SELECT 0::bigint UNION ALL SELECT time FROM walk JOIN points ON time = n + 1 WHERE n < @) TABLE walk";
        assert!(counted(&session, &walk.replace('@', "200"), "Steps that read tables", ": ").await <= 10);
        assert_eq!(counted(&session, &walk.replace('@', "1"), "Steps with kept rows", ": ").await, 0);
    }
}
