//! `pg_dump` and `psql` as the way out and in again: what was dumped is there afterwards, hypertables too.

use crate::cluster::{Cluster, Shape, connect, postgres, scratch_database};
use crate::psql::{psql, run, text};
use std::collections::BTreeSet;
use std::process::Command;
use tokio_postgres::config::Host;

/// What a plain PostgreSQL knows, too.
pub const TABLES: &str = "
CREATE SCHEMA \"Plant\";
CREATE TYPE state AS ENUM ('on', 'off');
CREATE TYPE timerange AS RANGE (SUBTYPE = time);
CREATE TYPE band AS RANGE (SUBTYPE = float8, SUBTYPE_DIFF = float8mi, MULTIRANGE_TYPE_NAME = \"Plant\".bands);
CREATE TABLE filters (open timemultirange, passed \"Plant\".bands DEFAULT '{[1,2],(3,)}');
INSERT INTO filters VALUES ('{[6:00,14:00)}');
CREATE SEQUENCE tickets START 5;
CREATE DOMAIN percent AS int DEFAULT 50 CHECK (VALUE >= 0) CHECK (VALUE <= 100);
CREATE TABLE devices (id serial PRIMARY KEY, name text NOT NULL UNIQUE, state state DEFAULT 'on', ip inet,
    meta jsonb DEFAULT '{}', price numeric(10,2) CHECK (price > 0), twice numeric GENERATED ALWAYS AS (price * 2) STORED,
    load percent, CHECK (price < 1000));
CREATE TABLE \"Plant\".readings (time timestamptz NOT NULL, device int REFERENCES devices ON DELETE CASCADE, v float8, tags text[]);
CREATE INDEX by_device ON \"Plant\".readings (device, time DESC);
INSERT INTO devices (name, ip, meta, price) VALUES ('a', '10.0.0.1', '{\"x\": 1}', 2.5), (E'tab\\there\\\\n', '::1', 'null', 3), ('ü', NULL, NULL, NULL);
INSERT INTO \"Plant\".readings SELECT '2024-01-01'::timestamptz + i * interval '1 day', 1 + i % 3, i * 0.1, ARRAY['t' || i, NULL] FROM generate_series(0, 40) i;
COMMENT ON TABLE devices IS 'what''s there';
COMMENT ON COLUMN devices.ip IS 'where'; COMMENT ON DOMAIN percent IS 'of all'; COMMENT ON TYPE state IS 's';
COMMENT ON CONSTRAINT devices_pkey ON devices IS 'k'; COMMENT ON INDEX \"Plant\".by_device IS 'i';
CREATE VIEW busy AS SELECT name, count(*) AS n FROM devices JOIN \"Plant\".readings ON device = id GROUP BY name;
CREATE FUNCTION name_of(device int) RETURNS text LANGUAGE sql STABLE AS $$ SELECT name FROM devices WHERE id = device $$;
COMMENT ON FUNCTION name_of(int) IS 'f'; COMMENT ON VIEW busy IS 'v'; COMMENT ON COLUMN busy.n IS 'c';
CREATE FUNCTION above(low float8 DEFAULT 3.9) RETURNS TABLE (device int, v float8) LANGUAGE sql AS 'SELECT device, v FROM \"Plant\".readings WHERE v > low';
CREATE FUNCTION checked() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN NEW.price := round(NEW.price, 1); RETURN NEW; END $$;
CREATE TRIGGER checks BEFORE INSERT OR UPDATE ON devices FOR EACH ROW EXECUTE FUNCTION checked();
CREATE PROCEDURE rename(device int, new text) LANGUAGE plpgsql AS $$ BEGIN UPDATE devices SET name = new WHERE id = device; END $$;
CALL rename(1, 'A2');
CREATE FUNCTION add_device(label text) RETURNS int BEGIN ATOMIC
    INSERT INTO devices (name) VALUES (label) ON CONFLICT (name) DO UPDATE SET price = excluded.price RETURNING id; END;
CREATE FUNCTION busiest() RETURNS bigint RETURN (SELECT max(n) FROM busy);
CREATE TYPE usage AS (state state, load percent); CREATE TYPE shift AS (start timestamptz, parts usage[]);
CREATE TABLE shifts (s shift, peak usage DEFAULT ROW('on', 7), floor percent DEFAULT NULL);
INSERT INTO shifts VALUES (ROW('2024-01-01 08:00+00', ARRAY['(on,1)'::usage]));
CREATE VIEW loads AS SELECT (u.load + 1)::percent AS next, (peak).state FROM shifts, unnest((s).parts) u;
CREATE MATERIALIZED VIEW highest AS SELECT device, max(v) AS v FROM \"Plant\".readings GROUP BY device;
CREATE POLICY cheap ON devices FOR SELECT TO pg_monitor USING (price < current_setting('app.price')::numeric);
CREATE POLICY known ON \"Plant\".readings AS RESTRICTIVE USING (device IN (SELECT id FROM devices)) WITH CHECK (v >= 0);
ALTER TABLE devices ENABLE ROW LEVEL SECURITY;
GRANT SELECT (id, name), UPDATE (ip) ON devices TO pg_monitor WITH GRANT OPTION;
REVOKE ALL ON FUNCTION name_of(int) FROM PUBLIC; GRANT EXECUTE ON FUNCTION name_of(int) TO pg_monitor;
REVOKE ALL ON TYPE state, percent, band, usage FROM PUBLIC; GRANT USAGE ON TYPE state, percent TO pg_monitor WITH GRANT OPTION;
CREATE DOMAIN word AS text COLLATE \"sv-x-icu\";
CREATE TABLE towns (name text NOT NULL COLLATE \"de-x-icu\" CHECK (name < 'ZZ'), swedish word, code text DEFAULT 'x' COLLATE \"C\");
INSERT INTO towns VALUES ('Zwickau', 'Zinkgruvan'), ('Öhringen', 'Örebro'), ('aachen', 'arboga');
CREATE VIEW last_towns AS SELECT max(name) AS name, max(swedish) AS swedish, max(name COLLATE \"C\") AS bytes FROM towns;
CREATE TABLE watched (relation regclass, types regtype[], routine regprocedure, space regnamespace);
INSERT INTO watched VALUES ('\"Plant\".readings', '{state,NULL,int}', 'name_of(int)', '\"Plant\"'), (NULL, NULL, NULL, NULL);
";

pub const QUESTIONS: [&str; 16] = [
    "SELECT t.name, t.swedish < 'Z', l.* FROM towns t, last_towns l ORDER BY t.name",
    "SELECT *, pg_typeof(floor), pg_typeof(next) FROM shifts, loads",
    "SELECT tablename, policyname, permissive, roles, cmd, with_check IS NULL, rowsecurity FROM pg_policies JOIN pg_tables USING (tablename) ORDER BY 2",
    "SELECT attname, attacl FROM pg_attribute WHERE attrelid = 'devices'::regclass AND attacl IS NOT NULL ORDER BY attnum",
    "SELECT proacl, typname, typacl FROM pg_proc, pg_type WHERE proname = 'name_of' AND typacl IS NOT NULL ORDER BY 2",
    "SELECT id, name, state, ip, meta, price, twice, load FROM devices ORDER BY id",
    "SELECT time, device, v, tags FROM \"Plant\".readings ORDER BY time",
    "SELECT * FROM busy ORDER BY name COLLATE \"C\"",
    "SELECT * FROM highest ORDER BY device",
    "SELECT string_agg(description, ' ' ORDER BY description) FROM pg_description WHERE length(description) = 1",
    "SELECT tgname, pg_get_triggerdef(oid) FROM pg_trigger WHERE tgname = 'checks'",
    "SELECT name_of(1), a.* FROM above() a ORDER BY v",
    "SELECT nextval('devices_id_seq'), nextval('tickets')",
    "SELECT conname, contype FROM pg_constraint WHERE conrelid IN ('devices'::regclass, '\"Plant\".readings'::regclass) AND contype <> 'n' ORDER BY conname",
    "SELECT *, pg_typeof(passed) FROM filters",
    "SELECT relation::text, types::text, routine::text, space::text FROM watched ORDER BY 1",
];

pub async fn dumped(host: &str, port: u16, database: &str) -> String {
    let mut command = Command::new("pg_dump");
    command.args(["-h", host, "-p", &port.to_string(), "-U", "postgres", database]);
    command.env("PGTZ", "UTC").env("LC_ALL", "C.UTF-8").env_remove("PGPASSWORD");
    let output = run(command, String::new()).await;
    assert!(output.status.success(), "{}", text(&output.stderr));
    // Each dump has a key of its own.
    text(&output.stdout).lines().filter(|line| !line.contains("restrict")).map(|line| format!("{line}\n")).collect()
}

pub async fn restored(cluster: &Cluster, database: &str, dump: &str) {
    cluster.connect().await.run(&format!("CREATE DATABASE {database}")).await;
    let output = psql(cluster, database, &["-v", "ON_ERROR_STOP=1"], dump).await;
    assert!(output.status.success(), "{}", text(&output.stderr));
}

async fn answers(cluster: &Cluster, database: &str) -> String {
    let output = psql(cluster, database, &["-At", "-v", "ON_ERROR_STOP=1"], &QUESTIONS.join(";\n")).await;
    assert!(output.status.success(), "{}", text(&output.stderr));
    text(&output.stdout)
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs clients: psql and pg_dump"]
async fn a_dump_brings_everything_back() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let (host, port) = (cluster.sql_addr().ip().to_string(), cluster.sql_addr().port());
    cluster.connect().await.run("CREATE DATABASE before").await;
    let script = format!(
        "CREATE EXTENSION IF NOT EXISTS timescaledb;\n{TABLES}
        SELECT create_hypertable('\"Plant\".readings', 'time', 'device', 4, chunk_time_interval => interval '10 days', migrate_data => true);
        SELECT add_dimension('\"Plant\".readings', 'v', 2);
        ALTER TABLE \"Plant\".readings SET (timescaledb.compress, timescaledb.compress_segmentby = 'device', timescaledb.compress_orderby = 'time DESC');
        CREATE MATERIALIZED VIEW weekly WITH (timescaledb.continuous) AS
        SELECT time_bucket('1 week', time), count(*) AS n FROM \"Plant\".readings GROUP BY 1;"
    );
    let output = psql(&cluster, "before", &["-v", "ON_ERROR_STOP=1"], &script).await;
    assert!(output.status.success(), "{}", text(&output.stderr));
    let dump = dumped(&host, port, "before").await;
    restored(&cluster, "after", &dump).await;
    assert_eq!(answers(&cluster, "after").await, answers(&cluster, "before").await);
    let hypertables = "SELECT hypertable_schema, hypertable_name, num_dimensions, num_chunks, compression_enabled FROM \
                       timescaledb_information.hypertables";
    let (before, after) = (connect(&cluster.config("before")).await, connect(&cluster.config("after")).await);
    let after = after.unwrap();
    after.run("CALL refresh_continuous_aggregate('weekly', NULL, NULL)").await;
    assert_eq!(after.value("SELECT count(*), sum(n) FROM weekly").await, "6|41");
    let found = after.rows(hypertables).await;
    assert_eq!(found, before.unwrap().rows(hypertables).await);
    assert_eq!((found.len(), found[0][2].as_deref(), found[0][4].as_deref()), (1, Some("3"), Some("t")));
    restored(&cluster, "again", &dumped(&host, port, "after").await).await;
    // Rows come in another order, and the sequences were asked in between.
    let lines = |dump: &str| {
        let lines = dump.lines().filter(|line| !line.is_empty() && !line.contains("setval"));
        lines.map(str::to_owned).collect::<BTreeSet<_>>()
    };
    let (first, last) = (lines(&dump), lines(&dumped(&host, port, "again").await));
    assert_eq!(last.symmetric_difference(&first).collect::<Vec<_>>(), Vec::<&String>::new());
}

/// What a program of PostgreSQL printed. It must succeed.
pub async fn program(cluster: &Cluster, name: &str, arguments: &[&str]) -> String {
    let mut command = Command::new(name);
    command.args(["-h", "127.0.0.1", "-p", &cluster.sql_addr().port().to_string(), "-U", "postgres"]).args(arguments);
    command.env("PGTZ", "UTC").env("LC_ALL", "C.UTF-8").env_remove("PGPASSWORD");
    let output = run(command, String::new()).await;
    assert!(output.status.success(), "{name} {arguments:?}: {}", text(&output.stderr));
    text(&output.stdout)
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it needs psql and pg_dump"]
async fn parts_of_a_database_without_the_extension_are_dumped() {
    let cluster = Cluster::start(Shape::Embedded).await;
    cluster.connect().await.run("CREATE ROLE app").await;
    program(&cluster, "createdb", &["-O", "app", "-E", "UTF8", "-T", "template0", "plain"]).await;
    let session = connect(&cluster.config("plain")).await.unwrap();
    for statement in [
        "CREATE TABLE t (time timestamptz NOT NULL, device integer); CREATE SCHEMA s; CREATE TABLE s.u (LIKE t)",
        "SELECT create_distributed_hypertable('t', 'time', 'device')",
        "SELECT create_hypertable('s.u', 'time', associated_schema_name => 'elsewhere')",
        "INSERT INTO t VALUES ('2024-01-01', 1); INSERT INTO s.u VALUES ('2024-01-01', 2)",
    ] {
        session.run(statement).await;
    }
    for (options, tables, with_rows) in [
        (&[][..], "public.t s.u", "public.t s.u"),
        (&["-t", "t"][..], "public.t", "public.t"),
        (&["-T", "t"][..], "s.u", "s.u"),
        (&["--exclude-table-data", "s.*"][..], "public.t s.u", "public.t"),
        (&["-n", "s"][..], "s.u", "s.u"),
    ] {
        let dump = program(&cluster, "pg_dump", &[options, &["plain"][..]].concat()).await;
        let named = |start: &str| {
            let names = dump.lines().filter_map(|line| line.strip_prefix(start)?.split(' ').next());
            names.collect::<Vec<_>>().join(" ")
        };
        assert_eq!([named("CREATE TABLE "), named("COPY ")], [tables, with_rows], "{options:?}");
        assert!(!dump.contains("_chunk") && !dump.contains("SCHEMA _timescaledb"), "{dump}");
    }
    restored(&cluster, "after", &program(&cluster, "pg_dump", &["plain"]).await).await;
    let counts = "SELECT count(*) FROM t; SELECT count(*) FROM timescaledb_information.hypertables";
    assert_eq!(connect(&cluster.config("after")).await.unwrap().lines(counts).await, ["1", "2"]);
    assert!(program(&cluster, "pg_dumpall", &[]).await.contains("ALTER DATABASE plain OWNER TO app"));
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it needs psql and pg_dump"]
async fn several_jobs_restore_a_dump() {
    let (cluster, folder) = (Cluster::start(Shape::Embedded).await, tempfile::tempdir().unwrap());
    let file = folder.path().join("dump").display().to_string();
    for database in ["original", "copy"] {
        program(&cluster, "createdb", &[database]).await;
    }
    program(&cluster, "psql", &["-c", include_str!("entangled.sql"), "original"]).await;
    program(&cluster, "pg_dump", &["-Fc", "-f", &file, "original"]).await;
    program(&cluster, "pg_restore", &["--jobs", "6", "-d", "copy", &file]).await;
    let mut dumps = Vec::new();
    for database in ["original", "copy"] {
        let dump = program(&cluster, "pg_dump", &[database]).await;
        // The commands of psql have a random key.
        dumps.push(dump.lines().filter(|line| !line.starts_with('\\')).map(str::to_owned).collect::<BTreeSet<_>>());
    }
    assert_eq!(dumps[0], dumps[1]);
    let question = "SELECT *, 'on'::varchar::mode FROM a_count, a_product";
    assert_eq!(program(&cluster, "psql", &["-Atc", question, "copy"]).await, "30|t|6|3|on\n");
}

/// A dump adds the keys last, and these keys rewrite their tables.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs clients: psql and pg_dump"]
async fn a_dump_keeps_the_computed_keys_of_hypertables() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let schema = "
        CREATE EXTENSION citext;
        CREATE TABLE hits (time timestamptz NOT NULL, host citext, labels jsonb, UNIQUE (host, time), UNIQUE (labels, time));
        SELECT create_hypertable('hits', 'time');
        ALTER TABLE hits SET (timescaledb.compress);
        INSERT INTO hits VALUES ('2025-01-01', 'Web', '1');
        CREATE MATERIALIZED VIEW daily WITH (timescaledb.continuous, timescaledb.materialized_only)
            AS SELECT time_bucket('1 day', time), count(*) FROM hits GROUP BY 1;";
    restored(&cluster, "original", schema).await;
    restored(&cluster, "copy", &program(&cluster, "pg_dump", &["original"]).await).await;
    let copy = connect(&cluster.config("copy")).await.unwrap();
    assert_eq!(copy.code("INSERT INTO hits VALUES ('2025-01-01', 'wEB', '2')").await, "23505");
    assert_eq!(copy.code("INSERT INTO hits VALUES ('2025-01-01', 'db', '1.0')").await, "23505");
    copy.run("CALL refresh_continuous_aggregate('daily', NULL, NULL)").await;
    assert_eq!(copy.lines("SELECT count FROM daily").await, ["1"]);
}

/// Needs no program of PostgreSQL: these are the statements of a dump of release 0.5, in its order.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn an_aggregate_is_restored_before_the_table_that_its_function_reads() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let loader = cluster.connect().await;
    for statement in [
        "SET search_path = ''; SET check_function_bodies = false",
        "CREATE FUNCTION public.cost(kwh bigint) RETURNS bigint LANGUAGE sql STABLE AS 'SELECT kwh * price FROM tariff'",
        "CREATE TABLE public.meter (t timestamptz NOT NULL, kwh integer)",
        r#"SECURITY LABEL FOR seriatim ON TABLE public.meter IS '{"time":"t","interval":604800000000}'"#,
        "CREATE VIEW public.bill AS SELECT time_bucket('1 day', t) AS day, public.cost(sum(kwh)) FROM public.meter GROUP BY 1",
        r#"SECURITY LABEL FOR seriatim ON VIEW public.bill IS '{"materialized_only":false,"has_values":true}'"#,
        "CREATE TABLE public.tariff AS SELECT 2 AS price",
        "INSERT INTO public.meter VALUES ('2025-01-06 10:00Z', 30)",
    ] {
        loader.run(statement).await;
    }
    assert!(loader.take_notices().iter().any(|notice| notice.message().contains("lacks the values")));
    let session = cluster.connect().await;
    session.run("CALL refresh_continuous_aggregate('bill', NULL, NULL)").await;
    session.run("UPDATE tariff SET price = 5").await;
    assert_eq!(session.value("SELECT cost FROM bill").await, "60");
}

/// Needs no program of PostgreSQL: these are the statements of `createdb` and of `pg_dump --create`.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn the_options_of_a_database_are_honoured_or_refused() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    session.run("CREATE ROLE app CREATEDB; CREATE ROLE other").await;
    for (statement, code) in [
        ("CREATE DATABASE a OWNER app TABLESPACE pg_default ENCODING 'UTF8' STRATEGY wal_log TEMPLATE template0", ""),
        ("CREATE DATABASE b WITH TEMPLATE = template0 ENCODING = 'UTF8' LOCALE_PROVIDER = libc LOCALE = 'C.UTF-8'", ""),
        ("ALTER DATABASE b OWNER TO other", ""),
        ("CREATE DATABASE c WITH OWNER = DEFAULT LC_COLLATE 'C' CONNECTION LIMIT = -1 IS_TEMPLATE = False", ""),
        ("CREATE DATABASE d OWNER nobody", "42704"),
        ("CREATE DATABASE d TABLESPACE nowhere", "42704"),
        ("CREATE DATABASE d TEMPLATE nothing", "3D000"),
        ("CREATE DATABASE d OWNER app OWNER other", "42601"),
        ("CREATE DATABASE d COLOUR blue", "42601"),
        ("CREATE DATABASE d TEMPLATE a", "0A000"),
        ("CREATE DATABASE d ENCODING 'LATIN1'", "0A000"),
        ("CREATE DATABASE d LC_COLLATE 'en_US.UTF-8'", "0A000"),
        ("CREATE DATABASE d CONNECTION LIMIT 2", "0A000"),
        ("CREATE DATABASE d ALLOW_CONNECTIONS false", "0A000"),
        ("SET ROLE app", ""),
        ("CREATE DATABASE d OWNER other", "42501"),
        ("ALTER DATABASE a OWNER TO other", "42501"),
        ("ALTER DATABASE b OWNER TO app", "42501"),
        ("RESET ROLE", ""),
    ] {
        assert_eq!(session.code(statement).await, code, "{statement}");
    }
    let owners = "SELECT datname, pg_get_userbyid(datdba) FROM pg_database WHERE length(datname) = 1 ORDER BY 1";
    assert_eq!(session.lines(owners).await, ["a|app", "b|other", "c|postgres"]);
}

/// From a PostgreSQL to this database and back: all answers stay.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs PostgreSQL: set SERIATIM_REFERENCE"]
async fn dumps_go_to_postgres_and_come_from_it() {
    let config = postgres();
    let cluster = Cluster::start(Shape::Embedded).await;
    let postgres = scratch_database(&config).await;
    let [Host::Tcp(host)] = postgres.get_hosts() else { panic!("SERIATIM_REFERENCE names one host, by TCP") };
    let (host, port) = (host.clone(), postgres.get_ports()[0]);
    connect(&postgres).await.unwrap().run(TABLES).await;
    let dump = dumped(&host, port, postgres.get_dbname().unwrap()).await;
    restored(&cluster, "from_postgres", &dump).await;
    let expected = answers(&cluster, "from_postgres").await;
    assert!(expected.contains("what") || expected.lines().count() > 50, "{expected}");
    let back = dumped(&cluster.sql_addr().ip().to_string(), cluster.sql_addr().port(), "from_postgres").await;
    let returned = scratch_database(&config).await;
    let mut command = Command::new("psql");
    let (port, database) = (port.to_string(), returned.get_dbname().unwrap().to_owned());
    command.args(["-X", "-At", "-h", &host, "-p", &port, "-U", returned.get_user().unwrap_or("postgres")]);
    command.args(["-d", &database, "-v", "ON_ERROR_STOP=1"]).env("PGTZ", "UTC").env("LC_ALL", "C.UTF-8");
    // Its numbers were taken once in between.
    let script = format!(
        "{back}\nSET search_path = public;\nSET client_min_messages = warning;\n\\echo ANSWERS\n{}",
        QUESTIONS[..5].join(";\n")
    );
    let output = run(command, script).await;
    assert!(output.status.success(), "{}", text(&output.stderr));
    let output = text(&output.stdout);
    let (_, found) = output.split_once("ANSWERS\n").expect("the script says where its answers begin");
    assert!(!found.is_empty() && expected.starts_with(found), "{found}\n{expected}");
}
