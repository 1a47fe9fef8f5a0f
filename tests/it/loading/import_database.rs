//! `seriatim import postgres://…` from the server that `SERIATIM_REFERENCE` names. The source's answers are the right ones.

use crate::backups::dump::{QUESTIONS, TABLES};
use crate::cluster::{Cluster, Session, Shape, binary, connect, outcome_of, postgres, scratch_database, scratch_dir};
use std::process::Command;
use tokio_postgres::Config;
use tokio_postgres::config::Host;

const PASSWORD: &str = "ours";

pub struct Sides {
    pub cluster: Cluster,
    config: Config,
    pub source: Session,
    pub target: Session,
}

impl Sides {
    pub async fn start() -> Sides {
        let server = postgres();
        let dir = scratch_dir();
        let file = dir.path().join("password").display().to_string();
        std::fs::write(&file, PASSWORD).unwrap();
        let cluster = Cluster::adopt(Shape::Embedded, dir, &[], &["--superuser-password-file", &file], PASSWORD).await;
        Sides::between(scratch_database(&server).await, cluster).await
    }

    pub async fn between(config: Config, cluster: Cluster) -> Sides {
        let (source, target) = (connect(&config).await.unwrap(), cluster.connect().await);
        source.run("SET TimeZone = 'UTC'").await;
        Sides { cluster, config, source, target }
    }

    pub fn url(&self) -> String {
        let [Host::Tcp(host)] = self.config.get_hosts() else { panic!("SERIATIM_REFERENCE names one host, by TCP") };
        let (user, port, database) =
            (self.config.get_user().unwrap(), self.config.get_ports()[0], self.config.get_dbname().unwrap());
        format!("postgres://{user}:hush@{host}:{port}/{database}")
    }

    pub fn command(&self) -> Command {
        let mut command = binary();
        command.env("PGPASSWORD", PASSWORD);
        command.args(["import", &self.url(), "--sql-addr", &self.cluster.sql_addr().to_string()]);
        command
    }

    /// Whether it succeeded, and what it printed.
    pub fn import(&self, arguments: &[&str]) -> (bool, String) {
        let (succeeded, said) = outcome_of(self.command().args(arguments));
        assert!(!said.contains("hush") && !said.contains("SCRAM"), "{said}");
        (succeeded, said)
    }

    pub async fn lets_in(&self, role: &str, password: &str) -> bool {
        let mut login = self.cluster.config("postgres");
        connect(login.user(role).password(password)).await.is_ok()
    }

    pub async fn agree(&self, questions: &[&str]) {
        for question in questions {
            let expected = self.source.rows(question).await;
            assert!(!expected.is_empty(), "{question}");
            assert_eq!(self.target.rows(question).await, expected, "{question}");
        }
    }
}

const MORE: &str = r#"
CREATE TABLE "odd ""name""; --" (id bigint GENERATED ALWAYS AS IDENTITY (START WITH 7 INCREMENT BY 3), "a'b" bytea, cells int[][],
    span interval, paid money, f float8);
INSERT INTO "odd ""name""; --" ("a'b", cells, span, paid, f) VALUES ('\x00ff', '{{1,2},{3,4}}', '1 mon -2 days 3 sec', -1234.5, 0.1 + 1e-17::float8),
    (NULL, '{}', NULL, NULL, 'NaN');
CREATE SEQUENCE restarted; SELECT setval('restarted', 900, false);
CREATE TABLE parts (n int, note text) PARTITION BY RANGE (n);
CREATE TABLE parts_low PARTITION OF parts FOR VALUES FROM (0) TO (10);
CREATE TABLE parts_high PARTITION OF parts DEFAULT;
INSERT INTO parts SELECT n, repeat('x', 1000) || n FROM generate_series(1, 20000) n;
CREATE VIEW late AS SELECT 1 AS n;
CREATE FUNCTION from_busy() RETURNS bigint LANGUAGE sql AS 'SELECT sum(n)::bigint FROM busy';
CREATE OR REPLACE VIEW late AS SELECT count(*)::int AS n FROM highest;
"#;

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs PostgreSQL: set SERIATIM_REFERENCE"]
async fn a_database_comes_over_with_its_roles_and_once() {
    let sides = Sides::start().await;
    let role = sides.config.get_dbname().unwrap();
    sides.source.run(&format!("{TABLES}{MORE}")).await;
    let access = format!(
        "CREATE ROLE {role} LOGIN NOINHERIT PASSWORD 'open sesame' IN ROLE pg_monitor; ALTER ROLE {role} SET search_path = \"Plant\", public;
         ALTER TABLE parts OWNER TO {role}; ALTER FUNCTION from_busy() OWNER TO {role}; GRANT USAGE ON SCHEMA \"Plant\" TO {role}"
    );
    sides.source.run(&access).await;
    let (done, said) = sides.import(&["--dry-run"]);
    assert!(done && said.contains("trigger checks of public.devices"), "{said}");
    assert_eq!(sides.target.value("SELECT count(*) FROM pg_tables WHERE schemaname = 'public'").await, "0");
    let (done, said) = sides.import(&[]);
    assert!(done && said.contains("public.parts: 20000 rows"), "{said}");
    sides.agree(&QUESTIONS).await;
    sides
        .agree(&[
            r#"INSERT INTO "odd ""name""; --" (f) VALUES (1) RETURNING id"#,
            r#"SELECT * FROM "odd ""name""; --" ORDER BY id"#,
            "SELECT count(*), sum(n), sum(length(note)), from_busy(), (SELECT n FROM late) FROM parts",
            "SELECT obj_description('devices'::regclass), col_description('devices'::regclass, 4)",
            "SELECT conname FROM pg_constraint WHERE conname LIKE 'devices_p%' OR contype = 'f' AND conname LIKE 'readings%' ORDER BY 1",
            "SELECT nextval('restarted')",
            "SELECT tableowner FROM pg_tables WHERE tablename = 'parts'",
            &format!("SELECT rolinherit, rolcanlogin, pg_has_role(rolname, 'pg_monitor', 'MEMBER') FROM pg_authid WHERE rolname = '{role}'"),
            &format!("SELECT rolconfig, has_schema_privilege(rolname, 'Plant', 'USAGE') FROM pg_roles WHERE rolname = '{role}'"),
        ])
        .await;
    assert!(sides.lets_in(role, "open sesame").await);
    assert!(!sides.lets_in(role, "open barley").await);
    // What happened here since stays.
    let next = sides.target.value("DELETE FROM parts WHERE n > 5; SELECT nextval('tickets') + 1").await;
    let (done, said) = sides.import(&[]);
    assert!(!done && said.contains("has only 5 of the source's 20000 rows"), "{said}");
    let (done, said) = sides.import(&["--skip", "parts"]);
    assert!(done && said.contains("public.devices: was loaded before"), "{said}");
    assert_eq!(sides.target.value("SELECT count(*), nextval('tickets') FROM parts").await, format!("5|{next}"));
    // The role stays, because other tests import it too, and their next run would report its membership as revoked.
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs PostgreSQL: set SERIATIM_REFERENCE"]
async fn texts_sort_as_in_the_source_database() {
    let mut sides = Sides::start().await;
    let name = format!("{}_swedish", sides.config.get_dbname().unwrap());
    let locale = "TEMPLATE template0 ENCODING UTF8 LOCALE_PROVIDER icu ICU_LOCALE 'sv-SE' LOCALE 'C'";
    sides.source.run(&format!("CREATE DATABASE {name} {locale}")).await;
    let own = connect(sides.config.dbname(&name)).await.unwrap();
    let admin = std::mem::replace(&mut sides.source, own);
    let source = r#"CREATE DOMAIN word AS text;
        CREATE TABLE sites (name varchar(9), word word, code text COLLATE "C", doc jsonb);
        INSERT INTO sites SELECT s, s, s, to_jsonb(s) FROM unnest('{apple, Banana, Öl, Élan, Zoo}'::text[]) AS s"#;
    sides.source.run(source).await;
    let (done, said) = sides.import(&[]);
    assert!(done, "{said}");
    let columns = ["name", "word", "code"].map(|key| format!("SELECT name FROM sites ORDER BY {key}"));
    sides.agree(&columns.each_ref().map(String::as_str)).await;
    // A session gets the database's setting when it begins.
    sides.target = sides.cluster.connect().await;
    sides.agree(&["SELECT name FROM sites ORDER BY doc #>> '{}'"]).await;
    admin.run(&format!("DROP DATABASE {name} WITH (FORCE)")).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs PostgreSQL: set SERIATIM_REFERENCE"]
async fn what_cannot_come_is_named_and_tried_again() {
    let sides = Sides::start().await;
    let source = "CREATE TABLE shapes (id int, at circle); INSERT INTO shapes VALUES (1, '<(1,2),3>');
        CREATE TABLE taken (n int); INSERT INTO taken VALUES (1);
        CREATE TABLE big (n int, note text); INSERT INTO big SELECT n, repeat('x', 1000) FROM generate_series(1, 20000) n;
        CREATE TABLE guarded (n int); INSERT INTO guarded VALUES (1); ALTER TABLE guarded ENABLE ROW LEVEL SECURITY;
        CREATE POLICY near ON guarded USING (point(n, n) <@ box '(0,0),(5,5)');
        GRANT SELECT ON guarded, big TO pg_monitor; CREATE RULE never AS ON DELETE TO guarded DO INSTEAD NOTHING";
    sides.source.run(source).await;
    // The first of the transactions of `big` gets through.
    let target =
        "CREATE TABLE taken AS SELECT 2 AS n; CREATE TABLE big (n int CONSTRAINT low CHECK (n < 19000), note text)";
    sides.target.run(target).await;
    let (done, said) = sides.import(&[]);
    let left_out = [
        "table public.shapes",
        "rows of public.taken",
        "rows of public.big",
        "row-level security of public.guarded",
        "rule never",
    ];
    assert!(!done && left_out.iter().all(|what| said.contains(&format!("left out: {what}"))), "{said}");
    let readable = "SELECT has_table_privilege('pg_monitor', 'guarded', 'SELECT'), has_table_privilege('pg_monitor', 'big', 'SELECT')";
    assert_eq!(sides.target.value(readable).await, "f|f");
    assert_eq!(sides.target.value("SELECT count(*) BETWEEN 1 AND 19000 FROM big").await, "t");
    sides.target.run("CREATE TABLE shapes (id int, at text); ALTER TABLE big DROP CONSTRAINT low").await;
    sides.source.run("DROP RULE never ON guarded; ALTER POLICY near ON guarded USING (n < 5)").await;
    let (done, said) = sides.import(&["--skip", "taken"]);
    assert!(done, "{said}");
    sides.agree(&["SELECT id, at::text FROM shapes", "SELECT count(*), sum(n) FROM big", readable]).await;
    assert_eq!(sides.target.value("SELECT * FROM taken").await, "2");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs TimescaleDB: set SERIATIM_REFERENCE"]
async fn hypertables_come_with_aggregates_and_policies() {
    let sides = Sides::start().await;
    assert!(
        sides.source.value("SHOW shared_preload_libraries").await.contains("timescaledb"),
        "SERIATIM_REFERENCE names no TimescaleDB"
    );
    sides.source.run("CREATE EXTENSION timescaledb").await;
    sides
        .source
        .run("CREATE TABLE devices AS SELECT generate_series(1, 3) AS id; ALTER TABLE devices ADD PRIMARY KEY (id)")
        .await;
    sides.source.run(include_str!("import_database.sql")).await;
    let (done, said) = sides.import(&[]);
    assert!(done, "{said}");
    sides
        .agree(&[
            "SELECT * FROM metrics ORDER BY time",
            "SELECT * FROM ticks ORDER BY n",
            "SELECT * FROM daily ORDER BY day",
            "SELECT has_table_privilege('pg_monitor', 'daily', 'SELECT'), has_table_privilege('pg_monitor', 'hourly', 'SELECT')",
            "SELECT hypertable_name, column_name, time_interval, integer_interval, integer_now_func, num_partitions \
             FROM timescaledb_information.dimensions WHERE hypertable_schema = 'public' ORDER BY 1, dimension_number",
            "SELECT * FROM timescaledb_information.compression_settings ORDER BY attname",
            "SELECT proc_name, schedule_interval, config - 'hypertable_id' - 'mat_hypertable_id' \
             FROM timescaledb_information.jobs WHERE job_id >= 1000 ORDER BY job_id",
        ])
        .await;
    let paused = "SELECT proc_name FROM timescaledb_information.jobs WHERE NOT scheduled ORDER BY job_id";
    assert_eq!(sides.target.lines(paused).await, ["policy_retention", "policy_retention", "tidy"]);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs TimescaleDB: set SERIATIM_REFERENCE"]
async fn aggregates_keep_the_buckets_whose_rows_are_gone() {
    let sides = Sides::start().await;
    for statement in include_str!("import_history.sql").split_terminator(";\n") {
        sides.source.run(statement).await;
    }
    let (done, said) = sides.import(&[]);
    let (ahead, _) = said.split_once("public.rooms: 8 rows").expect(&said);
    for line in [
        "public.hourly: 17280 rows from 2024-08-30 00:00:00+00 to 2024-11-27 23:00:00+00 will be copied",
        "public.hundreds: 1 row at 300 will be computed again",
        "left out: history of public.unnamed",
        "will be left out: view public.products",
    ] {
        assert!(!done && ahead.contains(line), "{line}: {said}");
    }
    assert!(!said.contains("will be left out: history"), "{said}");
    assert_eq!(sides.target.value("SELECT count(*) FROM hourly").await, "23080");
    sides.source.run("CALL refresh_continuous_aggregate('hundreds', 300, 400)").await;
    let questions = [
        "TABLE hourly ORDER BY 1, 2",
        "SELECT * FROM daily WHERE day >= '2024-11-01' ORDER BY 1, 2",
        "TABLE monthly ORDER BY 1",
        r#"TABLE "Berlin's {bucket}""#,
        "TABLE peaks ORDER BY 1, 2",
        "TABLE sides ORDER BY 1, 2",
        "TABLE total",
        "TABLE means ORDER BY 1",
        "TABLE sums ORDER BY 1",
        "TABLE yearly",
        "TABLE hundreds ORDER BY 1",
    ];
    sides.agree(&questions).await;
    sides.agree(&["SELECT time_bucket('1 month', time), count(*), sum(kwh) FROM power GROUP BY 1 ORDER BY 1"]).await;

    // As if the import had been interrupted before it had finished any aggregate.
    assert!(sides.target.run("DELETE FROM seriatim_imports WHERE target LIKE 'refresh of %'").await > 0);
    sides.source.run("DROP MATERIALIZED VIEW products").await;
    sides.source.run("DROP AGGREGATE product(integer)").await;
    let (_, said) = sides.import(&[]);
    assert!(said.contains("rows copied: 17280") && !said.contains("same command"), "{said}");
    sides.target.run("SELECT drop_chunks('power', older_than => timestamptz '2024-12-15')").await;
    sides.agree(&questions).await;

    // The month that has lost nothing goes on.
    for side in [&sides.source, &sides.target] {
        side.run("INSERT INTO power VALUES ('2024-12-28 04:45+00', 1, 5, 230)").await;
        for view in ["hourly", "daily", "monthly"] {
            side.run(&format!("CALL refresh_continuous_aggregate('{view}', '2024-12-01', NULL)")).await;
        }
    }
    sides.agree(&["TABLE monthly ORDER BY 1"]).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs TimescaleDB: set SERIATIM_REFERENCE"]
async fn aggregates_keep_the_buckets_whose_function_gives_other_results() {
    let sides = Sides::start().await;
    for statement in [
        "CREATE EXTENSION IF NOT EXISTS timescaledb",
        "CREATE TABLE meter (t timestamptz NOT NULL, kwh integer)",
        "SELECT create_hypertable('meter', 't')",
        "INSERT INTO meter VALUES ('2025-01-06 10:00Z', 10), ('2025-01-07 10:00Z', 20), ('2025-01-08 10:00Z', 30)",
        "CREATE TABLE tariff AS SELECT 2 AS price",
        "CREATE FUNCTION cost(kwh bigint) RETURNS bigint LANGUAGE sql STABLE AS 'SELECT kwh * price FROM public.tariff'",
        "CREATE MATERIALIZED VIEW bill WITH (timescaledb.continuous) AS
         SELECT time_bucket('1 day', t) AS day, cost(sum(kwh)) FROM meter GROUP BY 1",
        "UPDATE tariff SET price = 5",
    ] {
        sides.source.run(statement).await;
    }
    let (done, said) = sides.import(&[]);
    assert!(done && said.contains("because joined tables or functions may have changed"), "{said}");
    sides.agree(&["TABLE bill ORDER BY day"]).await;
}
