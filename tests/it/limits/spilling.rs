//! Joins and DISTINCT aggregates under a role's limit of query memory. They spill, and the role cannot lift the limit.

use crate::cluster::{Cluster, Shape, connect};

/// `n` counts 30,000 rows. `k` is `n` in the first half and 0 in the second, and `gap` is `n` except for one NULL.
const FILL: &str = "CREATE TABLE t (time timestamptz NOT NULL, device int, n int, k int, gap float8, pad text);
    SELECT create_distributed_hypertable('t', 'time', 'device');
    INSERT INTO t SELECT timestamptz '2024-01-01' + n * interval '1 second', n % 10, n, n * (n <= 15000)::int, nullif(n, 7),
        lpad(n::text, 100, '0') FROM generate_series(1, 30000) n;
    CREATE ROLE app LOGIN; GRANT ALL ON t TO app; ALTER ROLE app SET seriatim.query_memory_limit = '1MB'";

const QUERIES: [(&str, &str); 8] = [
    (
        "SELECT count(DISTINCT pad), count(DISTINCT k), sum(DISTINCT k), avg(DISTINCT k)::int, count(gap) FROM t",
        "30000|15001|112507500|7500|29999",
    ),
    (
        "SELECT count(DISTINCT pad), sum(DISTINCT nullif(k, 0)) IS NULL, count(*) FROM t GROUP BY k = 0 ORDER BY k = 0",
        "15000|f|15000 15000|t|15000",
    ),
    ("SELECT count(*) FROM t WHERE gap NOT IN (SELECT n * 2::float8 FROM t)", "14999"),
    ("SELECT count(*) FROM t WHERE n * 2::float8 NOT IN (SELECT gap FROM t)", "0"),
    ("SELECT count(pad) FROM t a WHERE EXISTS (SELECT FROM t b WHERE b.time + interval '1 minute' = a.time)", "29940"),
    (
        "SELECT count(*) FROM t a WHERE NOT EXISTS (SELECT FROM t b WHERE (b.device, b.pad, b.k) = (a.device, a.pad, a.n))",
        "15000",
    ),
    ("SELECT count(a.pad), count(b.pad) FROM t a JOIN t b ON a.k = b.n - 1", "30000|30000"),
    ("SELECT count(*), count(a.pad), count(b.pad) FROM t a FULL JOIN t b ON a.k = b.n", "45000|30000|30000"),
];

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it needs a large load"]
async fn a_role_spills_at_a_limit_that_it_cannot_lift() {
    let cluster = Cluster::start(Shape::Processes).await;
    let admin = cluster.connect().await;
    for statement in FILL.split(';') {
        admin.run(statement).await;
    }
    let mut config = cluster.config(&admin.value("SELECT current_database()").await);
    let app = connect(config.user("app")).await.unwrap();
    for (sql, expected) in QUERIES {
        assert_eq!(app.lines(sql).await.join(" "), expected, "{sql}");
    }
    for (sql, _) in [QUERIES[0], QUERIES[5]] {
        let plan = app.lines(&format!("EXPLAIN ANALYZE {sql}")).await.join("\n");
        assert!(plan.to_lowercase().contains("spill"), "{plan}");
    }

    for lifting in [
        "SET seriatim.query_memory_limit = 0",
        "SELECT set_config('Seriatim.Query_Memory_Limit', '0', false)",
        "ALTER ROLE app RESET seriatim.query_memory_limit",
    ] {
        assert_eq!(app.code(lifting).await, "42501", "{lifting}");
    }
    assert!(connect(config.clone().options("-c seriatim.query_memory_limit=0")).await.is_err());
    app.run("ALTER ROLE app RESET ALL").await;
    let app = connect(&config).await.unwrap();
    // The nodes compute this, and have the plan from the superuser's run.
    let large = "SELECT max(length(repeat(pad, 100000))) FROM t WHERE n = 1";
    assert_eq!(admin.value(large).await, "10000000");
    assert_eq!(app.code(large).await, "53200");

    assert_eq!(app.run("DELETE FROM t WHERE gap NOT IN (SELECT n + 10::float8 FROM t)").await, 9);
    assert_eq!(app.run("UPDATE t SET k = -1 FROM t b WHERE t.pad = b.pad AND t.n + b.n <= 40").await, 11);
}
