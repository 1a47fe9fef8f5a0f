//! Joins over rows that nodes in processes of their own send each other: that they do, and that a query which is ended, or
//! loses a node, ends everywhere.

use crate::cluster::{Cluster, Member, Session, Shape};

const ROWS: u64 = 200_000;

/// Two hypertables whose values of `k` lie on any node. `heavy` matches in millions of pairs.
async fn cluster() -> (Cluster, Session) {
    let cluster = Cluster::start(Shape::Processes).await;
    let session = cluster.connect().await;
    for name in ["a", "b"] {
        session
            .run(&format!("CREATE TABLE {name} (time timestamptz NOT NULL, device integer, k bigint, heavy integer)"))
            .await;
        session.run(&format!("SELECT create_distributed_hypertable('{name}', 'time', 'device')")).await;
        let insert = format!(
            "INSERT INTO {name} SELECT timestamptz '2024-01-01 00:00+00' + n * interval '10 seconds', n % 50, \
             n * 1009 % {ROWS}, n % 7 FROM generate_series(0, {}) AS n",
            ROWS - 1
        );
        session.run(&insert).await;
    }
    (cluster, session)
}

const JOIN: &str = "SELECT count(*), sum(a.k), sum(b.k) FROM a JOIN b ON a.k = b.k";
const HEAVY: &str = "SELECT max(a.k + b.k) FROM a JOIN b ON a.heavy = b.heavy";

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn nodes_send_each_other_what_they_join_and_stop_when_nobody_wants_it() {
    let (mut cluster, session) = cluster().await;
    let sum = (ROWS * (ROWS - 1) / 2).to_string();
    let expected = vec![vec![Some(ROWS.to_string()), Some(sum.clone()), Some(sum)]];
    for shuffle in ["auto", "on", "off"] {
        session.run(&format!("SET seriatim.shuffle = {shuffle}")).await;
        assert_eq!(session.rows(JOIN).await, expected, "{shuffle}");
    }
    session.run("SET seriatim.shuffle = on").await;
    let plan = session.lines(&format!("EXPLAIN {JOIN}")).await;
    assert!(plan.iter().any(|line| line.contains("Shuffle: rows of a by (k)")), "{plan:#?}");

    // The keys of a later join reach the scans below the shuffle. Consecutive ones are sent as their range.
    session.run("SET seriatim.disable_shortcuts = 'join_order, eager_aggregation'").await;
    for (keys, filter, count) in [("(0), (6)", "heavy, 2 values", 57_143), ("(5), (6)", "heavy, a range", 57_142)] {
        let query = format!("SELECT count(*) FROM a JOIN b USING (k) JOIN (VALUES {keys}) v (n) ON n = a.heavy");
        let plan = session.lines(&format!("EXPLAIN ANALYZE {query}")).await.join("\n");
        assert!(plan.contains("Shuffle") && plan.contains(filter), "{plan}");
        assert_eq!(session.number(&query).await, count);
    }

    // What was begun ends with the statement: the next one has the nodes for itself.
    session.run("SET statement_timeout = 1000").await;
    for _ in 0..3 {
        let error = session.error(HEAVY).await;
        assert_eq!(error.code().code(), "57014", "six billion pairs take longer: {error:?}");
    }
    session.run("SET statement_timeout = 0").await;
    assert_eq!(session.rows(JOIN).await, expected);

    // The node that is left is not taken for lost, and is asked again at once when the other is back.
    cluster.kill(Member::Node(1));
    let error = session.error(JOIN).await;
    assert_eq!(&error.code().code()[..2], "08", "{error:?}");
    cluster.restart(Member::Node(1));
    let session = cluster.connect_after_recovery().await;
    session.run("SET seriatim.shuffle = on").await;
    assert_eq!(session.rows(JOIN).await, expected);
}

/// `m` is broadcast only if it has one row. It has begun to run when its second row makes the coordinator cut the plan again.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_side_may_turn_out_too_large_below_a_shuffle() {
    let (_cluster, session) = cluster().await;
    session.run(&format!("INSERT INTO b SELECT time, device, k + {ROWS} * n FROM b, generate_series(1, 2) n")).await;
    let expected = [format!("{}|{}", 3 * ROWS, (0..3 * ROWS).sum::<u64>())];
    for shuffle in ["auto", "on"] {
        session.run(&format!("SET seriatim.shuffle = {shuffle}")).await;
        for side in [
            "SELECT k FROM a WHERE k < 3 GROUP BY k HAVING min(heavy) = max(heavy)",
            "SELECT k FROM a x JOIN a y USING (k) WHERE k < 3 AND x.heavy - y.heavy = 0",
        ] {
            let query = format!("SELECT count(*), sum(b.k) FROM a CROSS JOIN ({side}) m JOIN b ON b.k = a.k * 3 + m.k");
            assert_eq!(session.lines(&query).await, expected, "{shuffle}: {query}");
        }
    }
}
