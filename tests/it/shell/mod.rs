//! `seriatim sql` in pipes, and how all client commands connect. `terminal` types into it, and `export` gets rows out.

mod export;
mod terminal;

use crate::cluster::{Process, binary, free_addrs, result_of, run_with_input, scratch_dir};
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::Command;
use tempfile::TempDir;

const PASSWORD: &str = "p:a@s/s";

/// A server with a password, and the home directory of its user.
struct Home {
    server: Process,
    dir: TempDir,
}

impl Home {
    fn new() -> Home {
        let (dir, mut command) = (scratch_dir(), binary());
        command.env("SERIATIM_SUPERUSER_PASSWORD", PASSWORD).current_dir(dir.path());
        command.args("embedded --sql-addr 127.0.0.1:0 --data-dir data --query-memory-mib 16".split(' '));
        Home { server: Process::try_start(command, "sql listening on ", &dir.path().join("log")).unwrap(), dir }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// It finds the server by libpq's variables.
    fn within(&self, mut command: Command) -> Command {
        command.current_dir(self.dir.path()).env("HOME", self.dir.path()).env("PGPASSWORD", PASSWORD);
        command.env("PGHOST", "127.0.0.1").env("PGPORT", self.server.address().port().to_string());
        command
    }

    fn run(&self, arguments: &[&str]) -> Result<String, String> {
        output(self.within(binary()).args(arguments), "")
    }

    fn script(&self, format: &str, script: &str) -> Result<String, String> {
        output(self.within(binary()).args(["sql", "--format", format]), script)
    }
}

/// Standard output after a success, and standard error after a failure.
fn output(command: &mut Command, input: &str) -> Result<String, String> {
    result_of(run_with_input(command, input.as_bytes()))
}

#[track_caller]
fn assert_has(text: &str, parts: &[&str]) {
    assert!(parts.iter().all(|part| text.contains(part)), "{parts:?} in\n{text}");
}

/// Tables, tags and the place of an error are as psql prints them.
#[test]
fn scripts_print_whole_values_in_each_format() {
    let home = Home::new();
    let script = "CREATE TABLE t (id int PRIMARY KEY, name text DEFAULT 'x'); -- a table\n\
                  COPY t FROM STDIN;\n1\t東京都\n20000\ta,\\nb\n3\t\n4\t\\N\n\\.\n\
                  CREATE FUNCTION f() RETURNS int AS $$\nSELECT 1;\n$$ LANGUAGE sql; SELECT * FROM t ORDER BY id";
    let expected = "CREATE TABLE\nCOPY 4\nCREATE FUNCTION\n  id   |  name\n-------+--------\n     1 | 東京都\n     3 |\n     4 |\n \
                    20000 | a,    +\n       | b\n(4 rows)\n";
    assert_eq!(home.script("table", script).unwrap(), expected);
    let csv = "id,name\n1,東京都\n3,\"\"\n4,\n20000,\"a,\nb\"\n";
    assert_eq!(home.script("csv", "BEGIN; SELECT * FROM t ORDER BY id").unwrap(), csv);
    assert_eq!(home.script("table", "COPY (SELECT * FROM t ORDER BY id) TO STDOUT CSV HEADER").unwrap(), csv);
    let json =
        home.script("json", "SELECT 1.50 a, '7' b, 'NaN'::real c, true d, '[1]'::jsonb e, NULL f; SELECT 1 LIMIT 0");
    assert_eq!(json.unwrap(), "[{\"a\":1.50,\"b\":\"7\",\"c\":\"NaN\",\"d\":true,\"e\":[1],\"f\":null}]\n[]\n");
    assert_has(&home.script("table", "SELECT repeat('x', 900), chr(27)").unwrap(), &[&"x".repeat(900), "\\u{1b}"]);
    let paged = home.script("json", "SELECT repeat('x', 1000000) FROM generate_series(1, 6)").unwrap();
    assert_eq!(serde_json::from_str::<Vec<serde_json::Value>>(&paged).unwrap().len(), 6);

    let error = home.script("table", "SELECT 1,\n  '東', nope FROM t; DROP TABLE t").unwrap_err();
    assert_has(&error, &["[42703]\nLINE 2:   '東', nope FROM t\n                ^"]);
    assert_has(&home.script("table", "SHOW TABLES").unwrap_err(), &["\\dt"]);
    assert_has(&home.script("table", "\u{feff}SELECT 1;\r\n\r\nSELECT 1 / 0").unwrap_err(), &["line 3: ", "22012"]);
    let piped = output(
        home.within(binary()).args(["sql", "-c", "\\x", "-c", "COPY t FROM STDIN; SELECT count(*) FROM t"]),
        "5\te\n",
    );
    assert_has(&piped.unwrap(), &["COPY 1", "count | 5"]);

    let script =
        "CREATE TABLE m (time timestamptz); SELECT create_hypertable('m', 'time'); INSERT INTO m VALUES ('2024-01-01');
                  CREATE DATABASE other";
    home.script("csv", script).unwrap();
    let tables = "Schema,Name,Type,Owner\npublic,m,hypertable,postgres\npublic,t,table,postgres\n";
    assert_eq!(home.script("csv", "\\d\n\\dt public.*").unwrap(), tables.repeat(2));
    let described = home.script("table", "\\d t\n\\d m\n\\l\n\\df\n\\dv\n\\di\n\\dn\n\\du\nhelp").unwrap();
    assert_has(
        &described,
        &["'x'::text", "t_pkey PRIMARY KEY (id)", "time, in chunks of 7 days", " other ", "\\timing"],
    );
    assert_eq!(home.script("csv", "\\c other\nSELECT current_database() d;\nexit\nSELECT 2").unwrap(), "d\nother\n");
}

#[test]
fn descriptions_views_and_plans_use_the_names_of_the_user() {
    let home = Home::new();
    let script = r#"CREATE TABLE m (time timestamptz, v int); SELECT create_hypertable('m', 'time');
        CREATE INDEX "by ON v" ON m (v); INSERT INTO m VALUES ('2024-01-01', 1);
        CREATE MATERIALIZED VIEW daily WITH (timescaledb.continuous) AS SELECT sum(v), time_bucket('1 day', time) AS day FROM m GROUP BY 2;
        SELECT add_continuous_aggregate_policy('daily', NULL, NULL, interval '1 hour', initial_start => '2999-01-01')"#;
    home.script("csv", script).unwrap();
    for (command, expected) in [
        ("\\d", "continuous aggregate"),
        ("\\d m", "    by ON v (v)\n"),
        ("\\d daily", "Policy [1000], every 01:00:00"),
        ("TABLE timescaledb_information.jobs", "daily"),
        ("TABLE timescaledb_information.job_stats", "daily"),
        ("TABLE seriatim_information.replicas", "daily"),
        ("SELECT column_name FROM timescaledb_information.dimensions", "day"),
        ("SELECT compress_chunk(c) FROM show_chunks('daily') c", "not enabled on \"daily\""),
        ("EXPLAIN SELECT * FROM daily", "Seq Scan on daily"),
    ] {
        let shown = home.script("table", command).unwrap_or_else(|error| error);
        assert_has(&shown, &[expected]);
        assert!(["_materialized", "btree", "blocker"].iter().all(|word| !shown.contains(word)), "{shown}");
    }
    for (condition, is_blamed) in [
        ("to_char(time, 'YYYY') = '2024'", true),
        ("extract(dow FROM time) = 1", true),
        ("extract(dow FROM time) = 1 AND time > '2020-01-01'", false),
        ("time::date = '2024-01-01'", false),
        ("time <> '2020-01-01' AND abs(v) = 1", false),
    ] {
        let plan = home.script("csv", &format!("EXPLAIN SELECT * FROM m WHERE {condition}")).unwrap();
        assert_eq!(plan.contains("No chunks excluded by time"), is_blamed, "{plan}");
    }
}

#[test]
fn client_commands_connect_as_libpq_does() {
    let (home, closed) = (Home::new(), free_addrs(1)[0]);
    let (address, port) = (home.server.address(), home.server.address().port());
    let without_password =
        |line: &str| output(home.within(binary()).env_remove("PGPASSWORD").args(line.split(' ')), "");
    std::fs::write(home.path("t.csv"), "a,b\n1,2\n").unwrap();
    home.run(&["import", "t.csv", "--table", "t", "--create"]).unwrap();
    let url = format!("postgres://postgres:p%3Aa%40s%2Fs@{closed},{address}/postgres?sslmode=disable");
    for command in ["sql -c SELECT", "export - -t t", "backup backups"] {
        assert_has(&without_password(command).unwrap_err(), &["PGPASSWORD"]);
        without_password(&format!("{command} -d {url}")).unwrap();
    }
    without_password(&format!("sql {url} -c SELECT")).unwrap();
    for wrong in ["sslmode=require", "sslcert=file"] {
        let error = without_password(&format!("sql {url}&{wrong} -c SELECT")).unwrap_err();
        assert!(!error.contains("%3A") && !error.contains(PASSWORD), "{error}");
    }
    assert_has(&home.run(&["sql", "-p", &closed.port().to_string()]).unwrap_err(), &[&closed.port().to_string()]);

    let frozen = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("postgres://{},{closed}?connect_timeout=1", frozen.local_addr().unwrap());
    assert_has(&home.run(&["backup", "backups", "-d", &url]).unwrap_err(), &["timed out", &closed.to_string()]);

    let file = home.path(".pgpass");
    std::fs::write(&file, format!("*:1:*:*:wrong\n127.0.0.1:{port}:*:postgres:p\\:a@s/s\n")).unwrap();
    std::fs::set_permissions(&file, Permissions::from_mode(0o644)).unwrap();
    assert_has(&without_password("sql -c SELECT").unwrap_err(), &["chmod 600"]);
    std::fs::set_permissions(&file, Permissions::from_mode(0o600)).unwrap();
    without_password("sql -c SELECT").unwrap();
    without_password("backup backups").unwrap();

    assert_has(&home.run(&["export", "-h"]).unwrap(), &["Usage:", "Connection:"]);
    assert_has(&home.run(&["completions", "bash"]).unwrap(), &["--sslmode"]);
    home.run(&["man", "man"]).unwrap();
    assert_has(&std::fs::read_to_string(home.path("man/seriatim-export.1")).unwrap(), &["Parquet"]);
}
