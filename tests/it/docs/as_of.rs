//! The page about as-of joins says which of them run on each data node, which no result of its examples can show.

use super::examples::run_page;
use super::page::Page;
use crate::cluster::{Cluster, Shape};

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn as_of_joins_by_the_space_column_run_on_each_node() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    let failures = run_page(&session, &Page::read("docs/query/as-of-joins.md")).await;
    assert!(failures.is_empty(), "\n{}", failures.join("\n\n"));
    session.run("INSERT INTO quotes SELECT '2024-01-02', n::text, n FROM generate_series(1, 20) n; INSERT INTO trades SELECT * FROM quotes").await;
    for (from, joins_count) in [
        ("ASOF JOIN quotes q MATCH_CONDITION (t.time >= q.time) USING (symbol)", 2),
        ("ASOF JOIN quotes q MATCH_CONDITION (t.time >= q.time)", 1),
        (
            ", LATERAL (SELECT bid FROM quotes WHERE symbol = t.symbol AND time BETWEEN t.time - interval '1 hour' AND t.time ORDER BY time DESC LIMIT 1) q",
            2,
        ),
    ] {
        let plan = session.lines(&format!("EXPLAIN SELECT sum(bid) FROM trades t {from}")).await.join("\n");
        assert_eq!(plan.matches("As-Of Join  (").count(), joins_count, "{plan}");
    }
}
