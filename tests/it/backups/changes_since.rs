//! `FOR SYSTEM_TIME CHANGES SINCE` against a naive model, across DDL and failures, and who may read it.

use crate::cluster::{Cluster, Member, Session, Shape};
use dice::Dice;
use generators::budget::Budget;

/// Each with a statement that removes the rows before the time 10, and one that seals rows if there is such.
const TABLES: [(&str, &str, &str); 3] = [
    ("", "DELETE FROM t WHERE time < 10", ""),
    (
        "; SELECT create_hypertable('t', 'time', 'id', 2, chunk_time_interval => 10);
         ALTER TABLE t SET (timescaledb.compress)",
        "SELECT drop_chunks('t', 10)",
        "SELECT compress_chunk(c, true) FROM show_chunks('t') c",
    ),
    (
        "PARTITION BY RANGE (time); CREATE TABLE early PARTITION OF t FOR VALUES FROM (0) TO (10);
         CREATE TABLE late PARTITION OF t DEFAULT",
        "DROP TABLE early; CREATE TABLE early PARTITION OF t FOR VALUES FROM (0) TO (10)",
        "",
    ),
];

/// Over the rows of a table, most of these would take a shortcut or rely on the key.
const QUERIES: [&str; 11] = [
    "SELECT dense_rank() OVER (ORDER BY _lsn), _change, time, id, v FROM # ORDER BY 1, 2, 3, 4",
    "SELECT count(*) FROM #",
    "SELECT min(time), max(time), count(v) FROM #",
    "SELECT max(time) FROM #",
    "SELECT time FROM # ORDER BY time",
    "SELECT time FROM # ORDER BY time DESC LIMIT 3",
    "SELECT DISTINCT ON (id) id, time FROM # ORDER BY id, time DESC",
    "SELECT time_bucket(5, time), count(*) FROM # GROUP BY 1 ORDER BY 1 LIMIT 2",
    "SELECT id, time, count(*) FROM # WHERE time < 10 AND _change = 'delete' GROUP BY 1, 2 ORDER BY 1, 2",
    "SELECT count(*) FROM t LEFT JOIN # USING (id, time)",
    "SELECT id, (SELECT count(*) FROM # WHERE c.id = t.id AND c.time = t.time) FROM t ORDER BY 1",
];

/// Each update raises `v`, so no two versions are equal.
#[derive(Clone, PartialEq)]
struct Row {
    time: usize,
    id: usize,
    v: usize,
}

/// Applies a statement to the model, and returns it.
fn write(dice: &Dice, rows: &mut Vec<Row>, next_id: &mut usize, drop_early: &str) -> String {
    let rest = dice.below(3);
    match dice.below(12) {
        0 => {
            rows.clear();
            "TRUNCATE t".to_owned()
        }
        1 => {
            rows.retain(|row| row.time >= 10);
            drop_early.to_owned()
        }
        2 | 3 => {
            rows.retain(|row| row.id % 3 != rest);
            format!("DELETE FROM t WHERE id % 3 = {rest}")
        }
        4..=6 => {
            let step = dice.pick(&[0, 7]);
            for row in rows.iter_mut().filter(|row| row.id % 3 == rest) {
                (row.v, row.time) = (row.v + 1, (row.time + step) % 30);
            }
            format!("UPDATE t SET v = v + 1, time = (time + {step}) % 30 WHERE id % 3 = {rest}")
        }
        _ => {
            let (first, last) = (*next_id, *next_id + dice.below(5));
            *next_id = last + 1;
            rows.extend((first..=last).map(|id| Row { time: id * 11 % 30, id, v: 0 }));
            format!("INSERT INTO t SELECT n * 11 % 30, n, 0 FROM generate_series({first}, {last}) n")
        }
    }
}

async fn changes_from_now(session: &Session, table: &str) -> String {
    format!("{table} FOR SYSTEM_TIME CHANGES SINCE '{}'", session.value("SELECT now()").await)
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow"]
async fn changes_are_the_differences_between_the_states_of_a_model() {
    let cluster = Cluster::start(Shape::Processes).await;
    let session = cluster.connect().await;
    for seed in Budget::from_environment(3).seeds() {
        println!("SERIATIM_SEED={seed}");
        let (dice, (kind, drop_early, seal)) =
            (Dice::for_purpose(seed, "changes"), TABLES[seed as usize % TABLES.len()]);
        session.run(&format!("SELECT seriatim.set_default_replication_factor({})", 1 + dice.below(2))).await;
        session.run(&format!("CREATE TABLE t (time int, id int, v int, PRIMARY KEY (id, time)) {kind}")).await;
        let (mut rows, mut next_id, mut starts) = (Vec::<Row>::new(), 0, Vec::new());
        let mut log = vec!["(-1, '', 0, 0, 0)".to_owned()];
        for commit in 0..24 {
            starts.push(changes_from_now(&session, "t").await);
            let mut next = rows.clone();
            let writes = (0..=dice.below(3)).map(|_| write(&dice, &mut next, &mut next_id, drop_early));
            let (writes, commits) = (writes.collect::<Vec<_>>().join("; "), dice.percent(90));
            session.run(&format!("BEGIN; {writes}; {}", if commits { "COMMIT" } else { "ROLLBACK" })).await;
            if commits {
                for (change, these, others) in [("delete", &rows, &next), ("insert", &next, &rows)] {
                    let changed = these.iter().filter(|row| !others.contains(row));
                    log.extend(changed.map(|Row { time, id, v }| format!("({commit}, '{change}', {time}, {id}, {v})")));
                }
                rows = next;
            }
            if dice.percent(25) {
                session.run(seal).await;
            }
            let first = dice.below(commit + 1);
            let model = format!(
                "(SELECT * FROM (VALUES {}) log (_lsn, _change, time, id, v) WHERE _lsn >= {first}) c",
                log.join(", ")
            );
            for query in [QUERIES[0], QUERIES[1 + commit % (QUERIES.len() - 1)]] {
                let found = session.lines(&query.replace('#', &format!("{} c", starts[first]))).await;
                assert_eq!(found, session.lines(&query.replace('#', &model)).await, "{query} after {writes}");
            }
        }
        session.run("DROP TABLE t").await;
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn changes_show_nobody_more_than_they_could_see_at_each_moment() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    let policy = "ALTER TABLE t# ENABLE ROW LEVEL SECURITY; CREATE POLICY p ON t# USING (a = 0)";
    let (grant, revoke) = ("GRANT SELECT ON t# TO r#", "REVOKE SELECT ON t# FROM r#");
    let one_column = "REVOKE SELECT ON t# FROM r#; GRANT SELECT (a) ON t# TO r#";
    // What holds before the window, while the rows are written, and afterwards; what is read; its result or error.
    let cases = [
        ("", "", "", "sum(secret)", "6"),
        (policy, "", "", "sum(secret)", "2"),
        ("", "", policy, "sum(secret)", "2"),
        (revoke, "", "ALTER TABLE t# OWNER TO r#", "sum(secret)", "6"),
        (one_column, "", "", "sum(a) + count(DISTINCT _lsn)", "4"),
        (one_column, "", "", "sum(secret)", "42501"),
        ("", "", revoke, "count(*)", "42501"),
        (revoke, "", grant, "count(*)", "42501"),
        ("", revoke, grant, "count(*)", "42501"),
        ("", one_column, "GRANT SELECT ON t# TO r#; ALTER TABLE t# RENAME secret TO b", "sum(b)", "42501"),
        ("", policy, "ALTER TABLE t# DISABLE ROW LEVEL SECURITY", "count(*)", "42501"),
    ];
    for (number, (before, between, after, read, expected)) in cases.into_iter().enumerate() {
        let own = |sql: &str| sql.replace('#', &number.to_string());
        session.run(&own(&format!("CREATE ROLE r#; CREATE TABLE t# (a int, secret int); {grant}; {before}"))).await;
        let read = own(&format!("SELECT {read} FROM {}", changes_from_now(&session, "t#").await));
        for sql in [between, "INSERT INTO t# VALUES (0, 1), (1, 2)", "DELETE FROM t#", after, "SET ROLE r#"] {
            session.run(&own(sql)).await;
        }
        let code = session.code(&read).await;
        let found = if code.is_empty() { session.value(&read).await } else { code };
        assert_eq!(found, expected, "{before}; {between}; {after}");
        session.run("RESET ROLE").await;
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_serializable_read_of_changes_conflicts_with_later_ones_and_a_read_of_the_past_does_not() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let (reader, writer) = (cluster.connect().await, cluster.connect().await);
    reader.run("CREATE TABLE t AS SELECT 1 AS a; CREATE TABLE seen (a int)").await;
    let changes = changes_from_now(&reader, "t").await;
    writer.run("TRUNCATE t; INSERT INTO t VALUES (2)").await;
    let (past, write) = (changes.replace("CHANGES SINCE", "AS OF"), "INSERT INTO t SELECT count(*) FROM seen");
    let begin = "BEGIN ISOLATION LEVEL SERIALIZABLE";
    for (source, meanwhile, code) in [(&changes, "", ""), (&changes, write, "40001"), (&past, write, "")] {
        reader.run(&format!("{begin}; INSERT INTO seen SELECT a FROM {source}")).await;
        writer.run(&format!("{begin}; {meanwhile}; COMMIT")).await;
        assert_eq!(reader.code("COMMIT").await, code, "{source}; {meanwhile}");
    }
    let plan = reader.lines(&format!("EXPLAIN SELECT a FROM {changes} WHERE _change = 'delete'")).await.concat();
    assert!(plan.contains("is_added") && !plan.contains('\0'), "{plan:?}");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn changes_keep_their_positions_under_the_next_leader_and_on_another_node() {
    let mut cluster = Cluster::start(Shape::Group).await;
    let session = cluster.connect().await;
    session.run("SELECT seriatim.set_default_replication_factor(1)").await;
    session.run("CREATE TABLE t AS SELECT 1 AS a").await;
    let changes = changes_from_now(&session, "t").await;
    session.run("UPDATE t SET a = 2").await;
    let positions = format!("SELECT _lsn FROM {changes} ORDER BY 1 LIMIT 2");
    let before = session.lines(&positions).await;
    let from = session.value("SELECT node_name FROM seriatim_information.replicas").await;
    let to = if from == "dn1" { "dn2" } else { "dn1" };
    session.run(&format!("CALL timescaledb_experimental.move_chunk('t', '{from}', '{to}')")).await;
    session.run("TRUNCATE t").await;
    cluster.terminate(Member::Coordinator(cluster.leader().await));
    let session = cluster.led().await;
    session.run("INSERT INTO t VALUES (3)").await;
    let all = session.lines(&format!("SELECT _change, a FROM {changes} ORDER BY _lsn, _change")).await;
    assert_eq!(all, ["delete|1", "insert|2", "delete|2", "insert|3"]);
    assert_eq!(session.lines(&positions).await, before);
}
