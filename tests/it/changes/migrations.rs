//! Random commits of DDL and writes, beside a PostgreSQL subscriber that runs the same DDL when it would for a PostgreSQL publisher.
//! It must have our rows after each one. A commit that is refused must succeed in parts, as its hint says.

use crate::cluster::{Cluster, Session, Shape, connect, postgres, scratch_database};
use crate::replicas::until;
use dice::Dice;
use generators::budget::Budget;

const COMMITS_COUNT: usize = 40;
const TABLES: [&str; 5] = ["a", "b", "other.a", "third.a", "parts"];
const SCHEMA: &str = "CREATE SCHEMA other; CREATE TYPE mood AS ENUM ('low', 'high'); CREATE TABLE marks (n int);
    CREATE TABLE a (id int NOT NULL, k int, v int, m mood); CREATE TABLE b (LIKE a); CREATE TABLE other.a (LIKE a);
    CREATE SCHEMA third; CREATE TABLE third.a (LIKE a);
    CREATE TABLE parts (LIKE a) PARTITION BY RANGE (id); CREATE TABLE low PARTITION OF parts FOR VALUES FROM (0) TO (4);
    CREATE TABLE high PARTITION OF parts FOR VALUES FROM (4) TO (MAXVALUE); ALTER TABLE a ADD CONSTRAINT key0 PRIMARY KEY (id)";
const SOURCE: &str = "SELECT create_hypertable('b', 'id', chunk_time_interval => 4, create_default_indexes => false);
    CREATE PUBLICATION marks FOR TABLE marks; CREATE PUBLICATION p";
const PUBLISH_ALL: &str = "ALTER PUBLICATION p SET TABLE a, b, other.a, third.a, parts;
    ALTER PUBLICATION p SET (publish = 'insert, update, delete, truncate', publish_via_partition_root)";

/// In all statements, `#` is a table and `?` is a small number. A statement that fails is left out.
const WRITES: &[&str] = &[
    "INSERT INTO # (id, k, v, m) VALUES (?, ?, NULL, 'high')",
    "INSERT INTO # (id, k, v) VALUES (?, 2?, ?) ON CONFLICT (id) DO UPDATE SET v = excluded.v",
    "UPDATE # SET v = id + ?, m = 'high' WHERE id >= ?",
    "UPDATE # SET v = ? WHERE id = ?",
    "UPDATE # SET w = k",
    "UPDATE # SET id = id + 5 WHERE id = ?",
    "UPDATE # SET k = k + 1000; UPDATE # SET k = 1007 - k",
    "DELETE FROM # WHERE id % 4 = ?",
    "DELETE FROM # WHERE id IN (SELECT id FROM # GROUP BY id HAVING count(*) > 1)",
    "TRUNCATE #; INSERT INTO # (id, k, v, m) SELECT n, n, n + ?, 'low' FROM generate_series(0, 7) n",
];
const ADD_COLUMN: &str = "ALTER TABLE # ADD w int DEFAULT ?";
const DDL: &[&str] = &[
    ADD_COLUMN,
    "ALTER TABLE # DROP w",
    "ALTER TABLE # DROP v; ALTER TABLE # ADD v int DEFAULT ?",
    "ALTER TABLE # RENAME k TO x; ALTER TABLE # RENAME v TO k; ALTER TABLE # RENAME x TO v",
    "ALTER TABLE # ALTER v TYPE bigint USING v + 1",
    "ALTER TABLE # ADD CONSTRAINT key? PRIMARY KEY (id)",
    "ALTER TABLE # ADD CONSTRAINT key? PRIMARY KEY (id, k)",
    "ALTER TABLE # ADD CONSTRAINT key? UNIQUE (k)",
    "ALTER TABLE # DROP CONSTRAINT IF EXISTS key0, DROP CONSTRAINT IF EXISTS key?, DROP CONSTRAINT IF EXISTS key?",
    "ALTER TABLE # REPLICA IDENTITY FULL",
    "ALTER TABLE # REPLICA IDENTITY DEFAULT",
    "ALTER TABLE a RENAME TO x; ALTER TABLE b RENAME TO a; ALTER TABLE x RENAME TO b",
    "ALTER SCHEMA other RENAME TO x; ALTER SCHEMA third RENAME TO other; ALTER SCHEMA x RENAME TO third",
    "ALTER TYPE mood RENAME VALUE 'low' TO 'x'; ALTER TYPE mood RENAME VALUE 'high' TO 'low'; ALTER TYPE mood RENAME VALUE 'x' TO 'high'",
    "ALTER TABLE parts DETACH PARTITION low",
    "ALTER TABLE parts ATTACH PARTITION low FOR VALUES FROM (0) TO (4)",
];
/// These come after a commit's writes, and are undone before the next ones. So the subscriber must still get everything.
const NARROWINGS: &[&str] = &[
    "ALTER PUBLICATION p SET TABLE # WHERE (id > ?)",
    "ALTER PUBLICATION p SET TABLE # (id, k)",
    "ALTER PUBLICATION p DROP TABLE #",
    "ALTER PUBLICATION p SET (publish = 'insert')",
    "ALTER PUBLICATION p SET (publish_via_partition_root = false)",
];

struct Pair {
    source: Session,
    target: Session,
    dice: Dice,
}

impl Pair {
    async fn migrate(&self, number: usize) {
        let (dice, table) = (&self.dice, self.dice.pick(&TABLES));
        let first = if dice.percent(40) { dice.pick(DDL) } else { "" };
        let last = dice.pick(if dice.percent(20) { NARROWINGS } else { DDL });
        // A subscriber does not run DDL that the same commit undoes.
        let may_undo = first == last || (first.contains("CONSTRAINT") && last.contains("CONSTRAINT"));
        let last = if may_undo { "" } else { last };
        self.source.run("BEGIN").await;
        let (before, mut writes) = (self.attempt(first, table).await, String::new());
        for _ in 0..=dice.below(3) {
            writes += &self.attempt(dice.pick(WRITES), table).await;
        }
        let after = self.attempt(last, table).await;
        println!("{before}{writes}{after}");
        self.target.run(&before).await;
        if last == ADD_COLUMN {
            self.target.run(&after).await;
        }
        if self.is_refused("COMMIT").await {
            self.source.run(&before).await;
            if self.is_refused(&format!("{writes}{after}")).await {
                assert_ne!(last, ADD_COLUMN, "a column with a constant default is always safe");
                self.source.run(&writes).await;
                self.source.run(&after).await;
            }
        }
        self.catch_up(number).await;
        if NARROWINGS.contains(&last) {
            self.source.run(PUBLISH_ALL).await;
        } else if last != ADD_COLUMN {
            self.target.run(&after).await;
        }
        assert_eq!(contents(&self.target).await, contents(&self.source).await);
    }

    /// Runs the statements in the source's open transaction. Returns their text, which is empty if they have failed.
    async fn attempt(&self, pattern: &str, table: &str) -> String {
        let mut sql = pattern.replace('#', table) + "; ";
        while sql.contains('?') {
            sql = sql.replacen('?', &self.dice.below(4).to_string(), 1);
        }
        self.source.run("SAVEPOINT step").await;
        let code = self.source.code(&sql).await;
        assert!(!code.starts_with("XX"), "{sql}");
        if !code.is_empty() {
            self.source.run("ROLLBACK TO step").await;
            sql.clear();
        }
        sql
    }

    async fn is_refused(&self, sql: &str) -> bool {
        let code = self.source.code(sql).await;
        assert!(code.is_empty() || code == "0A000", "{sql}: {code}");
        !code.is_empty()
    }

    async fn catch_up(&self, mark: usize) {
        self.source.run(&format!("INSERT INTO marks VALUES ({mark})")).await;
        until(&self.target, &format!("SELECT count(*) FROM marks WHERE n = {mark}"), &["1"]).await;
    }
}

async fn contents(session: &Session) -> Vec<String> {
    let queries = TABLES.iter().chain(&["low"]).map(|table| format!("SELECT '{table}', * FROM {table}"));
    let mut lines = session.lines(&queries.collect::<Vec<_>>().join("; ")).await;
    lines.sort();
    lines
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs PostgreSQL"]
async fn a_subscriber_has_our_rows_after_random_migrations() {
    for seed in Budget::from_environment(1).seeds() {
        println!("SERIATIM_SEED={seed}");
        let cluster = Cluster::start(Shape::Embedded).await;
        let target = connect(&scratch_database(&postgres()).await).await.unwrap();
        let pair = Pair { source: cluster.connect().await, target, dice: Dice::for_purpose(seed, "migrations") };
        for statements in [SCHEMA, SOURCE, PUBLISH_ALL] {
            pair.source.run(statements).await;
        }
        let address = cluster.sql_addr();
        let source = format!("host={} port={} user=postgres dbname=postgres", address.ip(), address.port());
        let subscribe =
            format!("CREATE SUBSCRIPTION s CONNECTION '{source}' PUBLICATION p, marks WITH (copy_data = false)");
        pair.target.run(SCHEMA).await;
        pair.target.run(&subscribe).await;
        for table in TABLES {
            pair.source.run(&format!("INSERT INTO {table} SELECT n, n, -n, 'low' FROM generate_series(0, 7) n")).await;
        }
        pair.catch_up(0).await;
        for number in 1..=COMMITS_COUNT {
            pair.migrate(number).await;
        }
        pair.target.run("DROP SUBSCRIPTION s").await;
    }
}
