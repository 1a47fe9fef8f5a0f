//! The first block of SQL in these pages runs as written. A statement ends with its line; a comment behind it is its answer.

use crate::cluster::{Cluster, Session, Shape};

async fn walked(page: &str) -> (Cluster, Session) {
    let cluster = Cluster::start(Shape::Embedded).await;
    let (session, mut statement, mut answers_count) = (cluster.connect().await, String::new(), 0);
    for line in page.lines().skip_while(|line| *line != "```sql").skip(1).take_while(|line| *line != "```") {
        statement = format!("{statement}\n{line}");
        if let Some((_, answer)) = line.split_once("; -- ") {
            assert_eq!(session.value(&std::mem::take(&mut statement)).await, answer, "{line}");
            answers_count += 1;
        } else if line.ends_with(';') {
            session.run(&std::mem::take(&mut statement)).await;
        }
    }
    assert!(answers_count > 0);
    (cluster, session)
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn aggregates_hyperfunctions_and_jobs_answer_as_shown() {
    walked(include_str!("../../docs/continuous-aggregates.md")).await;
    walked(include_str!("../../docs/hyperfunctions.md")).await;
    walked(include_str!("../../docs/jobs.md")).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn as_of_joins_answer_as_shown_and_run_on_each_node() {
    let (_cluster, session) = walked(include_str!("../../docs/as-of-joins.md")).await;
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
