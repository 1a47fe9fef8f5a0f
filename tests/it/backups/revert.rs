//! `seriatim.commits` and `seriatim.revert`, and a second rescue. The right rows are those that the table had before the commit.

use super::backup;
use crate::cluster::{Cluster, Session, Shape, scratch_dir};
use dice::Dice;

const ROWS: &str = "SELECT t::text FROM t ORDER BY 1";

/// The statement that reverts the table's last commit.
async fn undo_of_last(session: &Session, table: &str) -> String {
    let position = session.value(&format!("SELECT lsn FROM seriatim.commits('{table}') LIMIT 1")).await;
    format!("CALL seriatim.revert('{table}', '{position}')")
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn reverting_random_commits_passes_through_each_earlier_state() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    for seed in dice::seeds(2) {
        let dice = Dice::new(seed);
        let key = if seed % 2 == 0 { ", PRIMARY KEY (_time, key)" } else { "" };
        let columns =
            "_time int NOT NULL, key int, v numeric, note json, twice numeric GENERATED ALWAYS AS (2 * v) STORED";
        session.run(&format!("DROP TABLE IF EXISTS t; CREATE TABLE t ({columns}{key})")).await;
        session.run("SELECT create_hypertable('t', '_time', chunk_time_interval => 4)").await;
        let mut states = Vec::new();
        for step in 0..7 {
            let (before, at) = (session.lines(ROWS).await, dice.below(8));
            let insert =
                format!("INSERT INTO t SELECT i / 2, 0, 1 FROM generate_series({at}, 15) i ON CONFLICT DO NOTHING");
            let statement = match [0, 5, 0].get(step).copied().unwrap_or_else(|| dice.below(7)) {
                0 => insert,
                1 => format!("UPDATE t SET v = v * 1.0 WHERE _time >= {at}"),
                2 => format!("UPDATE t SET note = '[{step}]', key = key + {} WHERE _time <= {at}", 1 << step),
                3 => format!("DELETE FROM t WHERE _time = {at}"),
                4 => format!("DELETE FROM t WHERE _time <= {at}; {insert}"),
                5 => "SELECT drop_chunks('t', older_than => 4)".to_owned(),
                _ => "TRUNCATE t".to_owned(),
            };
            session.run(&statement).await;
            if session.lines(ROWS).await != before {
                states.push((undo_of_last(&session, "t").await, before, statement));
            }
        }
        for (undo, before, statement) in states.iter().rev() {
            session.run(undo).await;
            assert_eq!(session.lines(ROWS).await, *before, "seed {seed}: {statement}");
            if statement.contains("drop_chunks") {
                assert_eq!(session.code(&undo_of_last(&session, "t").await).await, "0A000");
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_revert_destroys_nothing_that_came_later() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    session
        .run(
            "CREATE TABLE t (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, v int);
             CREATE TABLE parts (id int REFERENCES t ON DELETE CASCADE);
             CREATE FUNCTION revert() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.v = NEW.v * 10; RETURN NEW; END';
             CREATE TRIGGER scale BEFORE INSERT OR UPDATE ON t FOR EACH ROW EXECUTE FUNCTION revert();
             CREATE ROLE visitor;
             CREATE SCHEMA seriatim;
             CREATE PROCEDURE seriatim.revert(text, text) LANGUAGE sql AS 'SELECT 1';
             INSERT INTO t (v) VALUES (1), (2)",
        )
        .await;
    let insert = undo_of_last(&session, "t").await;
    session.run("INSERT INTO parts VALUES (1)").await;
    assert_eq!(session.code(&insert).await, "23503");
    session.run("UPDATE t SET v = 3 WHERE id = 1").await;
    let update = undo_of_last(&session, "t").await;
    session.run("DELETE FROM t WHERE id = 2").await;
    let counts = session.lines("SELECT added || '/' || removed FROM seriatim.commits('t', '-10 hours')").await;
    assert_eq!(counts, ["0/1", "1/1", "2/0"]);
    for (statement, code) in [
        (insert, "55000"),
        (format!("{update}; {update}"), "25001"),
        (format!("SET LOCAL ROLE visitor; {update}"), "42501"),
        ("SET LOCAL ROLE visitor; SELECT * FROM seriatim.commits('t')".to_owned(), "42501"),
        ("CALL seriatim.revert('t', 'FFFF/0')".to_owned(), "22023"),
    ] {
        assert_eq!(session.code(&statement).await, code, "{statement}");
    }
    session.run(&update).await;
    assert_eq!(session.code(&update).await, "55000");
    session.run("INSERT INTO t (v) VALUES (4)").await;
    assert_eq!(session.lines(ROWS).await, ["(1,10)", "(3,40)"]);
    assert_eq!(session.number("SELECT count(*) FROM parts").await, 1);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_second_rescue_restores_its_own_time() {
    let (cluster, dir) = (Cluster::start(Shape::Embedded).await, scratch_dir());
    let (session, place, mut times) = (cluster.connect().await, dir.path().to_str().unwrap(), Vec::new());
    session.run("CREATE TABLE t (n int)").await;
    for _ in 0..3 {
        times.push(session.value("SELECT now()").await);
        session.run("INSERT INTO t VALUES (1)").await;
    }
    for rows_count in [2, 0, 1] {
        let copy = format!("copy{rows_count}");
        backup::run(&cluster, &[], &["backup", place, "--as-of", &times[rows_count]]).unwrap();
        backup::run(&cluster, &[], &["restore", place, "--table", "t", "--as", &copy]).unwrap();
        assert_eq!(session.number(&format!("SELECT count(*) FROM {copy}")).await, rows_count as i64);
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn settings_and_later_definitions_do_not_change_what_a_revert_means() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    let tree = "a int PRIMARY KEY, parent int REFERENCES t ON DELETE SET NULL";
    for (columns, rows, mistake, later, expected) in [
        ("a float8", "(0.3)", "UPDATE t SET a = 0.1::float8 + 0.2", "SET extra_float_digits = 0", Some("(0.3)")),
        ("a int", "(1), (2)", "DELETE FROM t WHERE a = 1", "ALTER TABLE t ADD b serial", None),
        ("a int", "(1), (2)", "DELETE FROM t WHERE a = 1", "ALTER TABLE t ALTER a TYPE int USING a * 100", None),
        (tree, "(1, NULL), (2, 1)", "DELETE FROM t WHERE a = 1", "SELECT 1", Some("(1,) (2,1)")),
        (tree, "(1, NULL)", "INSERT INTO t VALUES (2, 1), (3, 2)", "SELECT 1", Some("(1,)")),
    ] {
        session.run(&format!("DROP TABLE IF EXISTS t; CREATE TABLE t ({columns}); INSERT INTO t VALUES {rows}")).await;
        session.run(mistake).await;
        let undo = undo_of_last(&session, "t").await;
        session.run(later).await;
        match expected {
            Some(rows) => {
                session.run(&format!("{undo}; RESET ALL")).await;
                assert_eq!(session.lines(ROWS).await.join(" "), rows, "{mistake}; {later}");
            }
            None => assert_eq!(session.code(&undo).await, "55000"),
        }
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_commit_is_reverted_only_once() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    session.run("CREATE TABLE t (n int); INSERT INTO t VALUES (1), (2)").await;
    session.run("DELETE FROM t").await;
    let delete = undo_of_last(&session, "t").await;
    session.run(&delete).await;
    let revert = undo_of_last(&session, "t").await;
    session.run("UPDATE t SET n = n * 10").await;
    let update = undo_of_last(&session, "t").await;
    assert_eq!(session.code(&delete).await, "55000");
    for statement in [&update, &revert, &delete] {
        session.run(statement).await;
    }
    assert_eq!(session.lines(ROWS).await, ["(1)", "(2)"]);

    // The rows are put back by hand, and then changed.
    session.run("DELETE FROM t").await;
    let delete = undo_of_last(&session, "t").await;
    session.run("INSERT INTO t VALUES (1), (2)").await;
    session.run("UPDATE t SET n = n * 10").await;
    assert_eq!(session.code(&delete).await, "55000");
}

/// The model is a stack of the commits that are in force. Each changes all rows, so only the last one can be reverted.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn of_random_commits_to_the_same_rows_only_the_last_in_force_can_be_reverted() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    for seed in dice::seeds(1) {
        let (dice, mut all, mut in_force) =
            (Dice::new(seed), Vec::<String>::new(), Vec::<(String, Vec<String>)>::new());
        session.run("DROP TABLE IF EXISTS t; CREATE TABLE t AS SELECT 0 AS n").await;
        for step in 1..14 {
            let before = session.lines(ROWS).await;
            if before.is_empty() || (!in_force.is_empty() && dice.percent(20)) {
                let (undo, rows) = in_force.pop().unwrap();
                session.run(&undo).await;
                assert_eq!(session.lines(ROWS).await, rows, "seed {seed}");
            } else {
                let update = format!("UPDATE t SET n = {step}");
                session.run(if dice.percent(50) { "DELETE FROM t" } else { update.as_str() }).await;
                all.push(undo_of_last(&session, "t").await);
                in_force.push((all[all.len() - 1].clone(), before));
            }
            for undo in &all[all.len().saturating_sub(3)..] {
                if in_force.last().is_none_or(|(last, _)| last != undo) {
                    assert_eq!(session.code(undo).await, "55000", "seed {seed}");
                }
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_revert_brings_back_what_foreign_keys_took_along() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    session
        .run(
            "CREATE TABLE t (id int PRIMARY KEY); CREATE TABLE goods (id int PRIMARY KEY);
             CREATE TABLE orders (id int PRIMARY KEY, t int REFERENCES t ON DELETE CASCADE);
             CREATE TABLE items (o int REFERENCES orders ON DELETE CASCADE, g int REFERENCES goods);
             CREATE TABLE notes (t int REFERENCES t ON DELETE SET NULL); CREATE TABLE other (n int);
             INSERT INTO t VALUES (1), (2); INSERT INTO goods VALUES (3); INSERT INTO orders VALUES (4, 1), (5, 2);
             INSERT INTO items VALUES (4, 3); INSERT INTO notes VALUES (1); CREATE ROLE clerk;
             GRANT SELECT ON ALL TABLES IN SCHEMA public TO clerk; ALTER TABLE t OWNER TO clerk",
        )
        .await;
    let contents = "SELECT * FROM t ORDER BY 1; TABLE goods; SELECT * FROM orders ORDER BY 1; TABLE items; TABLE notes";
    let before = session.lines(contents).await;
    session.run("DELETE FROM t WHERE id = 1; DELETE FROM goods; INSERT INTO other VALUES (1)").await;
    let (undo, of_orders) = (undo_of_last(&session, "t").await, undo_of_last(&session, "orders").await);
    assert_eq!(session.code(&format!("SET LOCAL ROLE clerk; {undo}")).await, "42501");
    session.run(&format!("{undo}; {of_orders}")).await;
    assert_eq!(session.lines(contents).await, before);
    assert_eq!(session.lines("TABLE other").await, ["1"]);
    assert_eq!(session.code(&of_orders).await, "55000");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn half_a_move_and_a_new_column_are_not_reverted_and_a_short_list_says_so() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    session
        .run(
            "CREATE TABLE t (n int, v int) PARTITION BY LIST (n); CREATE TABLE one PARTITION OF t FOR VALUES IN (1);
             CREATE TABLE two PARTITION OF t FOR VALUES IN (2); INSERT INTO t VALUES (1, 0)",
        )
        .await;
    session.run("UPDATE t SET n = 2").await;
    for partition in ["one", "two"] {
        assert_eq!(session.code(&undo_of_last(&session, partition).await).await, "55000");
    }
    session.run(&undo_of_last(&session, "t").await).await;
    assert_eq!(session.lines(ROWS).await, ["(1,0)"]);

    session.run("CREATE TABLE plain AS SELECT 1 AS n, 2 AS v").await;
    session.run("ALTER TABLE plain ADD id uuid DEFAULT gen_random_uuid()").await;
    assert_eq!(session.code(&undo_of_last(&session, "plain").await).await, "55000");
    session.run("ALTER TABLE plain DROP v, ADD v int").await;
    session.take_notices();
    assert_eq!(session.number("SELECT count(*) FROM seriatim.commits('plain')").await, 0);
    assert!(session.take_notices().iter().any(|notice| notice.message().contains("cannot be listed")));
}
