//! Texts and names with quotes, backslashes and comment marks come back unchanged through every way of writing and defining.

use crate::cluster::{Server, Session};
use dice::Dice;

const PIECES: &[&str] =
    &["'", "''", "\\", "\\'", "\"", "\"\"", "\\\"", "--", "/*", "*/", "$$", ";", "%", "\n", " ", "ü", "a"];

/// Statements that end with a query for the text. `{t}` is its literal; `{f}` quotes the body of a function.
const WAYS: &[&str] = &[
    "INSERT INTO t VALUES (2, {t}) RETURNING i; SELECT a FROM t WHERE i = 2",
    "INSERT INTO t SELECT 2, {t}; SELECT a FROM t WHERE i = 2",
    "INSERT INTO t VALUES (2, {t} || ''), (3, {t}) RETURNING i; SELECT DISTINCT a FROM t WHERE i > 1",
    "UPDATE t SET a = {t} RETURNING i; SELECT a FROM t",
    "UPDATE t SET (a, i) = (SELECT {t}, 1 ORDER BY {t} || '' LIMIT 1); SELECT a FROM t",
    "UPDATE t SET list[1] = {t}; SELECT list[1] FROM t",
    "UPDATE t SET i = 2 RETURNING {t}",
    "INSERT INTO t VALUES (1, 'z') ON CONFLICT (i) DO UPDATE SET a = {t} WHERE length({t}) = {n}; SELECT a FROM t",
    "MERGE INTO t USING (SELECT 1 AS i) s ON t.i = s.i WHEN MATCHED AND length({t}) = {n} THEN UPDATE SET a = {t};
     SELECT a FROM t",
    "MERGE INTO t USING (SELECT 2 AS i) s ON t.i = s.i WHEN NOT MATCHED THEN INSERT VALUES (2, {t});
     SELECT a FROM t WHERE i = 2",
    "WITH w AS (INSERT INTO t VALUES (2, {t}) RETURNING a) SELECT a FROM w",
    "PREPARE p (text) AS UPDATE t SET a = $1; EXECUTE p({t}); DEALLOCATE p; SELECT a FROM t",
    "CREATE TABLE d (i int, a text DEFAULT {t}); INSERT INTO d (i) VALUES (1); SELECT a FROM d",
    "ALTER TABLE t ALTER a SET DEFAULT {t} || ''; UPDATE t SET a = DEFAULT; SELECT a FROM t",
    "ALTER TABLE t ADD b text DEFAULT {t}; INSERT INTO t VALUES (2); SELECT DISTINCT b FROM t",
    "ALTER TABLE t ALTER a TYPE varchar USING {t}; SELECT a FROM t",
    "CREATE TABLE d (i int, a text GENERATED ALWAYS AS ({t} || '') STORED); INSERT INTO d VALUES (1); SELECT a FROM d",
    "CREATE TABLE d (a text CHECK (a = {t}), CHECK (length({t}) = {n})); INSERT INTO d VALUES ({t}); SELECT a FROM d",
    "CREATE DOMAIN o AS text DEFAULT {t} CHECK (length({t}) = {n}); CREATE TABLE d (i int, a o);
     INSERT INTO d VALUES (1); SELECT a FROM d",
    "CREATE TYPE e AS ENUM ({t}); CREATE TABLE d (a e); INSERT INTO d VALUES ({t}) RETURNING a",
    "CREATE UNIQUE INDEX ON t ((i / 10)) WHERE length({t}) = {n}; INSERT INTO t VALUES (2) ON CONFLICT DO NOTHING;
     SELECT {t} FROM t",
    "CREATE TABLE d AS SELECT {t}::text AS a; SELECT a FROM d",
    "CREATE VIEW v (a) AS SELECT {t}::text; SELECT a FROM v",
    "CREATE VIEW v AS SELECT * FROM t WHERE length({t}) = {n}; UPDATE v SET a = {t}; SELECT a FROM t",
    "CREATE MATERIALIZED VIEW v AS SELECT {t}::text AS a; REFRESH MATERIALIZED VIEW v; SELECT a FROM v",
    "CREATE ROLE reader_of_texts; GRANT SELECT ON t TO reader_of_texts; ALTER TABLE t ENABLE ROW LEVEL SECURITY;
     CREATE POLICY p ON t USING (length({t}) = {n}); SET LOCAL ROLE reader_of_texts; SELECT {t} FROM t",
    "CREATE FUNCTION f(x int, y text DEFAULT {t}) RETURNS text LANGUAGE sql AS {f} SELECT y {f}; SELECT f(i) FROM t",
    "CREATE FUNCTION f(x int) RETURNS text LANGUAGE sql AS {f} SELECT {t} {f}; SELECT f(i) FROM t",
    "CREATE FUNCTION f(x text) RETURNS SETOF text LANGUAGE plpgsql AS {f} BEGIN RETURN NEXT x; END {f};
     SELECT * FROM f({t})",
    "CREATE FUNCTION f(x int) RETURNS text LANGUAGE plpgsql AS {f} DECLARE y text := {t};
     BEGIN IF length({t}) = {n} THEN RETURN y; END IF; RETURN NULL; END {f}; SELECT f(i) FROM t",
    "CREATE FUNCTION f() RETURNS trigger LANGUAGE plpgsql AS {f} BEGIN NEW.a := {t}; RETURN NEW; END {f};
     CREATE TRIGGER g BEFORE UPDATE ON t FOR EACH ROW WHEN (length({t}) = {n}) EXECUTE FUNCTION f();
     UPDATE t SET i = 2; SELECT a FROM t",
    "CREATE FUNCTION f() RETURNS trigger LANGUAGE plpgsql AS {f} BEGIN NEW.a := TG_ARGV[0]; RETURN NEW; END {f};
     CREATE TRIGGER g BEFORE UPDATE ON t FOR EACH ROW EXECUTE FUNCTION f({t}); UPDATE t SET i = 2; SELECT a FROM t",
    "CREATE PROCEDURE p(x text) LANGUAGE plpgsql AS {f} BEGIN UPDATE t SET a = x; END {f}; CALL p({t}); SELECT a FROM t",
    "DO {f} DECLARE x text; BEGIN x := {t}; UPDATE t SET a = x WHERE x = {t}; END {f}; SELECT a FROM t",
    "SET LOCAL app.text = {t}; SELECT current_setting('app.text') FROM t",
    "COMMENT ON TABLE t IS {t}; SELECT obj_description('t'::regclass)",
    "SELECT max({t}) OVER (ROWS BETWEEN CURRENT ROW AND 1 FOLLOWING EXCLUDE TIES) FROM t",
    // The same characters in a name.
    "CREATE TABLE d (i int PRIMARY KEY, {q} text CHECK ({q} = {t})); INSERT INTO d VALUES (1, {t});
     INSERT INTO d VALUES (1, {t}) ON CONFLICT (i) DO UPDATE SET {q} = excluded.{q} RETURNING {q};
     CREATE VIEW v AS SELECT {q} FROM d; UPDATE v SET {q} = {q} || ''; SELECT {q} FROM v",
];

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn random_texts_come_back_unchanged() {
    let dice = Dice::from_environment();
    let server = Server::start().await;
    let session = server.connect().await;
    session
        .run("CREATE TABLE t (i int PRIMARY KEY, a text, list text[]); INSERT INTO t VALUES (1, 'first', '{x}')")
        .await;
    let random = |_| (0..dice.between(1..8)).map(|_| dice.pick(PIECES)).collect::<String>();
    let known = ["x''y", "C:\\'s", "a\"\"b\\\"c"].map(str::to_owned);
    let mut failures = Vec::new();
    for text in known.into_iter().chain((0..3).map(random)) {
        for way in WAYS {
            failures.extend(check(&session, way, &text).await.err());
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

async fn check(session: &Session, way: &str, text: &str) -> Result<(), String> {
    let sql = way
        .replace("{t}", &format!("'{}'", text.replace('\'', "''")))
        .replace("{q}", &format!("\"{}\"", text.replace('"', "\"\"")))
        .replace("{n}", &text.chars().count().to_string())
        .replace("{f}", "$body$");
    session.run("BEGIN").await;
    let answer = session.client.simple_query(&sql).await;
    session.run("ROLLBACK").await;
    let messages = answer.map_err(|error| format!("{sql}: {error:?}"))?;
    // The rows of the last statement stand between its description and its end.
    let last = messages.iter().rev().skip(1).map_while(|message| match message {
        tokio_postgres::SimpleQueryMessage::Row(row) => Some(row.get(0)),
        _ => None,
    });
    match last.collect::<Vec<_>>() {
        rows if rows == [Some(text)] => Ok(()),
        rows => Err(format!("{sql}: {rows:?}")),
    }
}
