//! Each kind of write, on a replicated table that is larger than query memory and than its share of write memory, against a map as the model.

use crate::cluster::{Cluster, Session, Shape};
use std::collections::BTreeMap;

const ROWS: i64 = 5000;
const TINY: [&str; 4] = ["--query-memory-mib", "4", "--write-memory-mib", "16"];
const PAD: &str = "repeat('x', 1000)";

/// The column `v` by `id`.
type Model = BTreeMap<i64, i64>;

async fn compare(session: &Session, sql: &str, model: &Model) {
    let rows = session.rows(sql).await;
    let number = |value: &Option<String>| value.as_ref().unwrap().parse::<i64>().unwrap();
    let found = rows.iter().map(|row| (number(&row[0]), number(&row[1]))).collect::<Model>();
    assert!(rows.len() == model.len() && found == *model, "{sql}: {} rows for {}", rows.len(), model.len());
}

async fn check(session: &Session, table: &str, model: &Model) {
    compare(session, &format!("SELECT id, v FROM {table}"), model).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it needs a large load"]
async fn memory_does_not_limit_the_size_of_a_write() {
    let cluster = Cluster::start_with(Shape::Embedded, &TINY).await;
    let session = cluster.connect().await;
    session.run("SELECT set_default_replication_factor(2)").await;
    session.run("CREATE TABLE t (id bigint PRIMARY KEY, v integer, pad text)").await;
    let mut model = (0..ROWS).map(|id| (id, id % 7)).collect::<Model>();
    let lines = model.iter().map(|(id, v)| format!("{id}\t{v}\t{}\n", "x".repeat(1000)));
    session.copy_in("COPY t FROM STDIN", lines.collect::<String>()).await.unwrap();

    updates(&session, &mut model).await;
    upserts(&session, &mut model).await;
    // The rest does not depend on replicas.
    session.run("SELECT set_default_replication_factor(1)").await;
    session
        .run("CREATE TABLE u (LIKE t); WITH gone AS (DELETE FROM t RETURNING *) INSERT INTO u SELECT * FROM gone")
        .await;
    check(&session, "t", &Model::new()).await;
    triggers(&session, &mut model).await;
    rewrites(&session, &model).await;
    constraints(&session).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_sort_spills_a_batch_that_is_larger_than_memory() {
    let cluster = Cluster::start_with(Shape::Embedded, &TINY).await;
    let session = cluster.connect().await;
    let sql = "SELECT n, repeat('x', 4000) || n FROM generate_series(0, 2999) n ORDER BY n * 1009 % 3000";
    let mut numbers = (0..3000).collect::<Vec<i64>>();
    numbers.sort_by_key(|n| n * 1009 % 3000);
    let expected = numbers.iter().map(|n| format!("{n}|{}{n}", "x".repeat(4000)));
    assert!(session.lines(sql).await.into_iter().eq(expected));
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_merge_sorts_only_if_its_order_can_be_seen() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    session.run("CREATE TABLE t (id integer PRIMARY KEY, v float8); INSERT INTO t VALUES (1, 0), (2, 0)").await;
    for (action, key) in [
        ("MATCHED THEN UPDATE SET v = n", None),
        ("MATCHED THEN UPDATE SET v = random()", Some("row_number")),
        ("NOT MATCHED THEN INSERT VALUES (n)", Some("row_number")),
    ] {
        let sql = format!("EXPLAIN MERGE INTO t USING generate_series(1, 5000) n ON id = n WHEN {action}");
        let plan = session.lines(&sql).await;
        assert_eq!(plan.iter().find_map(|line| line.trim().strip_prefix("Sort Key: ")), key, "{plan:#?}");
    }
}

async fn updates(session: &Session, model: &mut Model) {
    session.run("BEGIN; UPDATE t SET v = v + 1").await;
    // Each row takes the key that another gives up, and all of them are the transaction's own.
    *model = model.iter().map(|(id, v)| (ROWS - 1 - id, v + 1)).collect();
    compare(session, &format!("UPDATE t SET id = {ROWS} - 1 - id RETURNING id, v"), model).await;
    session.run("SAVEPOINT s; DELETE FROM t; ROLLBACK TO s; COMMIT").await;
    compare(session, "SELECT * FROM t FOR UPDATE", model).await;
}

async fn upserts(session: &Session, model: &mut Model) {
    // The keys come in no order. Half of them are new, and they repeat after `ROWS` rows.
    let id = |n: i64| n * 1009 % ROWS + ROWS / 2;
    let source =
        |count: i64| format!("SELECT n * 1009 % {ROWS} + {ROWS} / 2, n, {PAD} FROM generate_series(0, {count} - 1) n");
    let upsert = |count| {
        format!(
            "INSERT INTO t {} ON CONFLICT (id) DO UPDATE SET v = t.v + excluded.v WHERE excluded.v % 3 = 0",
            source(count)
        )
    };
    assert_eq!(session.code(&upsert(ROWS + 1)).await, "21000");
    session.run(&upsert(ROWS)).await;
    for n in 0..ROWS {
        model.entry(id(n)).and_modify(|v| *v += if n % 3 == 0 { n } else { 0 }).or_insert(n);
    }
    let actions = "WHEN MATCHED AND n % 4 = 0 THEN UPDATE SET v = t.v - n WHEN MATCHED THEN DELETE";
    session.run(&format!("MERGE INTO t USING ({}) s (id, n, pad) ON t.id = s.id {actions}", source(ROWS))).await;
    for n in 0..ROWS {
        let v = model.remove(&id(n)).unwrap();
        model.extend((n % 4 == 0).then_some((id(n), v - n)));
    }
    session.run(&format!("INSERT INTO t {} ON CONFLICT DO NOTHING", source(2 * ROWS))).await;
    (0..2 * ROWS).for_each(|n| _ = model.entry(id(n)).or_insert(n));
    check(session, "t", model).await;
}

async fn triggers(session: &Session, model: &mut Model) {
    let definitions = "CREATE TABLE log (id bigint, v integer);
        CREATE FUNCTION log_all() RETURNS trigger LANGUAGE plpgsql AS
            'BEGIN INSERT INTO log SELECT id, n.v - o.v FROM o JOIN n USING (id); RETURN NULL; END';
        CREATE FUNCTION log_one() RETURNS trigger LANGUAGE plpgsql AS
            'BEGIN INSERT INTO log VALUES (-OLD.id, NEW.v); RETURN NULL; END';
        CREATE TRIGGER a AFTER UPDATE ON u REFERENCING OLD TABLE o NEW TABLE n EXECUTE FUNCTION log_all();
        CREATE TRIGGER b AFTER UPDATE ON u FOR EACH ROW WHEN (NEW.id % 1000 = 1) EXECUTE FUNCTION log_one()";
    session.run(definitions).await;
    session.run("UPDATE u SET v = 2 * v").await;
    let mut log = model.clone();
    model.values_mut().for_each(|v| *v *= 2);
    log.extend(model.iter().filter(|(id, _)| *id % 1000 == 1).map(|(id, v)| (-id, *v)));
    check(session, "log", &log).await;
}

async fn rewrites(session: &Session, model: &Model) {
    session.run("CREATE TABLE h AS SELECT * FROM u; ALTER TABLE h ALTER COLUMN v TYPE bigint").await;
    session.run("SELECT create_hypertable('h', 'id', chunk_time_interval => 2000, migrate_data => true)").await;
    session.run("CREATE MATERIALIZED VIEW m AS SELECT * FROM h WITH NO DATA; REFRESH MATERIALIZED VIEW m").await;
    check(session, "m", model).await;
}

/// The keys themselves are long.
async fn constraints(session: &Session) {
    let tables = "CREATE TABLE parent (k text PRIMARY KEY, id bigint);
        CREATE TABLE child (k text REFERENCES parent ON UPDATE CASCADE ON DELETE CASCADE, id bigint);
        CREATE TABLE periods (id integer, v integer, pad text, EXCLUDE USING gist (int4range(id, v) WITH &&))";
    session.run(tables).await;
    let keys = |last: i64| format!("SELECT n || {PAD}, n FROM generate_series(1, {last}) n");
    session.run(&format!("INSERT INTO parent {}", keys(2000))).await;
    assert_eq!(session.code(&format!("INSERT INTO child {}", keys(2001))).await, "23503");
    session.run(&format!("INSERT INTO child {}", keys(2000))).await;
    session.run(&format!("UPDATE parent SET k = (id + 1) || {PAD}; DELETE FROM parent WHERE id % 2 = 0")).await;
    let children = (1..2000).step_by(2).map(|id| (id, id + 1)).collect();
    compare(session, "SELECT id, split_part(k, 'x', 1) FROM child", &children).await;

    let periods = format!("INSERT INTO periods SELECT n, n + 3, {PAD} FROM generate_series(0, 999) n");
    assert_eq!(session.code(&periods).await, "23P01");
    session.run(&format!("{periods} ON CONFLICT DO NOTHING")).await;
    check(session, "periods", &(0..1000).step_by(3).map(|id| (id, id + 3)).collect()).await;
}
