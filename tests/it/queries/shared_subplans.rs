//! Subplans that are computed once, and joins that correct their estimates. A session without these shortcuts is the model.

use crate::cluster::{Cluster, Member, Session, Shape};
use generators::nesting::nested;
use std::iter::repeat_n;

const TABLES: &str = "
    CREATE TABLE devices AS SELECT n AS id, n % 7 AS site FROM generate_series(0, 89) n;
    CREATE TABLE readings (time timestamptz NOT NULL, device integer, day integer, n integer, note text);
    SELECT create_distributed_hypertable('readings', 'time', 'device', replication_factor => 2);
    INSERT INTO readings SELECT timestamptz '2024-01-01 00:00+00' + n * interval '1 second', n % 100, n / 4000, n, 'n' || n
        FROM generate_series(0, 39999) n;
    CREATE ROLE tenant; GRANT SELECT ON readings, devices TO tenant;
    ALTER TABLE readings ENABLE ROW LEVEL SECURITY; CREATE POLICY own ON readings USING (device > 0)";

const DAILY: &str = "WITH w AS (SELECT device, day, sum(n) s, count(*) c FROM readings GROUP BY 1, 2)";

/// Each with how many of its scans read `readings`. `@` stands for `DAILY`.
const QUERIES: [(&str, usize); 13] = [
    ("@ SELECT a.device, a.s, b.c FROM w a JOIN w b ON a.device = b.device AND a.day = b.day + 1", 1),
    ("@ SELECT device, s FROM w WHERE s = (SELECT max(s) FROM w)", 1),
    ("@ SELECT s FROM w WHERE day < 8 UNION ALL SELECT s + 100 / day FROM w WHERE day > 0", 1),
    (
        "@, v AS (SELECT day, max(s) m FROM w GROUP BY 1) SELECT device, x.m FROM w JOIN v ON s = m LEFT JOIN v x ON x.day = v.day + 1",
        1,
    ),
    ("@ SELECT count(*) FROM (SELECT s FROM w LIMIT 1) a, w b WHERE b.s > 0", 1),
    (
        "WITH w AS (SELECT site, avg(n) m FROM readings JOIN devices ON id = device GROUP BY 1) SELECT * FROM w a JOIN w b ON a.m < b.m",
        1,
    ),
    ("SELECT (SELECT sum(n) FROM readings), (SELECT avg(day) FROM readings)", 1),
    ("WITH w AS (SELECT n FROM readings WHERE note LIKE '%999%') SELECT * FROM w a FULL JOIN w b ON a.n = b.n + 1", 1),
    // The conditions of each reader, or the keys that it is joined with, leave little.
    ("@ SELECT * FROM w a JOIN w b USING (device) WHERE a.day = 1 AND b.day = 2", 2),
    (
        "@ SELECT s FROM w JOIN devices ON id = device AND site = 1 UNION ALL SELECT s FROM w JOIN devices ON id = device + 0 * c",
        2,
    ),
    // Only the rows of the other reader would divide by zero.
    (
        "SELECT sum(100 / day) FROM readings WHERE day > 0 GROUP BY day UNION ALL SELECT sum(n) FROM readings GROUP BY day",
        2,
    ),
    ("SELECT sum(n) FROM readings WHERE device > 0 GROUP BY day UNION ALL SELECT sum(n) FROM readings GROUP BY day", 2),
    ("SELECT (SELECT sum(random()) FROM readings) = (SELECT sum(random()) + 0 FROM readings)", 2),
];

struct Twins {
    cluster: Cluster,
    session: Session,
    model: Session,
}

impl Twins {
    async fn start() -> Twins {
        let cluster = Cluster::start(Shape::Processes).await;
        let (session, model) = (cluster.connect().await, cluster.connect().await);
        session.run(TABLES).await;
        model.run("SET seriatim.disable_shortcuts = 'shared_subplans, adaptive_joins'").await;
        Twins { cluster, session, model }
    }

    async fn compare(&self, query: &str) {
        let (mut found, mut expected) = (self.session.lines(query).await, self.model.lines(query).await);
        found.sort();
        expected.sort();
        assert_eq!(found, expected, "{query}");
    }

    /// Returns the plan as it has run.
    async fn check(&self, query: &str) -> String {
        let plan = self.session.lines(&format!("EXPLAIN ANALYZE {query}")).await.join("\n");
        self.compare(query).await;
        plan
    }
}

fn scans_count(plan: &str) -> usize {
    plan.matches(" on readings").count()
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_subplan_is_computed_once_where_that_is_cheaper() {
    let mut twins = Twins::start().await;
    let nodes_count = scans_count(&twins.check("SELECT sum(n) FROM readings").await);
    for (query, count) in QUERIES {
        let plan = twins.check(&query.replace('@', DAILY)).await;
        assert_eq!(scans_count(&plan), count * nodes_count, "{query}\n{plan}");
    }
    let by_device = QUERIES[0].0.replace('@', DAILY);
    let with_window = by_device.replace("count(*)", "rank() OVER (PARTITION BY device ORDER BY day)");
    for query in [&by_device, &with_window] {
        let plan = twins.check(query).await;
        assert!(!plan.contains("Not pushed down") && !plan.contains("Broadcast"), "{plan}");
    }

    // A cached plan keeps no rows, and shares only while the constants are equal.
    for (a, b) in [(5, 5), (6, 6), (7, 7), (8, 8), (8, 9)] {
        twins.session.run("INSERT INTO readings VALUES ('2024-01-01 00:00+00', 1, 1, 50, '')").await;
        let part = |least| format!("SELECT sum(n) FROM readings WHERE n > {least} GROUP BY device");
        twins.compare(&format!("{} UNION ALL {}", part(a), part(b))).await;
    }

    twins.session.run("SET ROLE tenant").await;
    twins.model.run("SET ROLE tenant").await;
    let hidden =
        "WITH w AS (SELECT day, sum(100 / device) s FROM readings GROUP BY 1) SELECT * FROM w a JOIN w b USING (day)";
    assert_eq!(scans_count(&twins.check(hidden).await), nodes_count);
    assert_eq!(twins.session.code(&hidden.replace("/ device", "/ (device - 1)")).await, "22012");

    twins.cluster.kill(Member::Node(1));
    twins.compare(&by_device).await;
}

/// The optimizer turns `coalesce` into a CASE, and the schemas above it still have the metadata of its first argument.
/// The answers are PostgreSQL's.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn nested_copies_of_a_coalesce_keep_their_answers() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    let level = "SELECT coalesce(i, '1') AS i FROM (
        WITH w AS (SELECT x.i FROM t, LATERAL (SELECT * FROM (@) y WHERE y.i = t.i) x)
        SELECT i FROM w UNION SELECT i FROM w) x";
    let query = nested("SELECT i FROM t", repeat_n(level, 5));
    for ty in ["integer", "varchar(3)"] {
        session.run(&format!("CREATE TABLE t (i {ty}); INSERT INTO t VALUES ('1'), ('2'), (NULL)")).await;
        assert_eq!(session.lines(&format!("SELECT i FROM ({query}) x WHERE i > '0' ORDER BY i")).await, ["1", "2"]);
        session.run("DROP TABLE t").await;
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_join_corrects_a_wrong_estimate() {
    let twins = Twins::start().await;
    // The planner does not know the length of these texts.
    let wide = "(SELECT n, repeat(note, 400) t FROM readings WHERE day = 3)";
    let plan = twins.check(&format!("SELECT sum(strpos(t, r.note)) FROM {wide} w JOIN readings r USING (n)")).await;
    assert!(plan.contains("the other side was sent"), "{plan}");

    let joined = format!("SELECT device, sum(strpos(t, r.note)) s FROM {wide} w JOIN readings r USING (n) GROUP BY 1");
    let plan = twins.check(&format!("WITH v AS ({joined}) SELECT * FROM v WHERE s >= (SELECT avg(s) FROM v)")).await;
    assert!(plan.contains("Shared Subplan") && plan.contains("given up"), "{plan}");

    // Nor does it know what a subquery gives, so it expects millions of rows.
    let few = "(SELECT x.n + y.n n FROM readings x JOIN readings y USING (device) WHERE x.n < (SELECT 3) OFFSET 0)";
    let plan = twins.check(&format!("SELECT count(*), sum(b.n) FROM {few} a LEFT JOIN {few} b ON a.n = b.n + 1")).await;
    assert!(plan.contains("one side had few rows; broadcast"), "{plan}");
}
