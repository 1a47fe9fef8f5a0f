//! One table or one database out of a backup, into a running cluster.

use crate::backups::backup::{layers, run};
use crate::cluster::{Cluster, Member, Shape, connect, flip_a_bit, scratch_dir};

const DEFINITIONS: &str = "
    CREATE ROLE keeper; CREATE ROLE reader; CREATE ROLE guests;
    CREATE TYPE mood AS ENUM ('low', 'high'); CREATE SEQUENCE tickets;
    CREATE FUNCTION is_shown(m mood) RETURNS boolean LANGUAGE sql IMMUTABLE AS $$ SELECT m = 'high' $$;
    CREATE FUNCTION stamp() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN NEW.note := NEW.note || '!'; RETURN NEW; END $$;
    CREATE TABLE sites (id integer PRIMARY KEY); INSERT INTO sites VALUES (1);
    CREATE TABLE notes (id serial PRIMARY KEY, site integer REFERENCES sites, mood mood DEFAULT 'high', moods mood[],
        note text, ticket bigint DEFAULT nextval('tickets'));
    CREATE UNIQUE INDEX lowered ON notes (lower(note)); COMMENT ON CONSTRAINT notes_pkey ON notes IS 'the key';
    CREATE TRIGGER stamp BEFORE INSERT ON notes FOR EACH ROW EXECUTE FUNCTION stamp();
    INSERT INTO notes (site, mood, moods, note) VALUES (1, 'low', '{low,high}', 'a'), (1, 'high', NULL, 'b');
    ALTER TABLE notes OWNER TO keeper; GRANT SELECT ON notes TO reader; ALTER TABLE notes ENABLE ROW LEVEL SECURITY;
    CREATE POLICY shown ON notes USING (is_shown(mood));
    CREATE POLICY no_guests ON notes AS RESTRICTIVE TO guests USING (false);
    CREATE VIEW cheerful AS SELECT note FROM notes WHERE mood > 'low';
    CREATE SCHEMA closed; CREATE TABLE closed.pay AS SELECT 1 AS n; GRANT SELECT ON closed.pay TO PUBLIC;
    CREATE TABLE p (n integer PRIMARY KEY) PARTITION BY RANGE (n);
    CREATE TABLE p_low PARTITION OF p FOR VALUES FROM (0) TO (10); CREATE TABLE rest PARTITION OF p DEFAULT;
    INSERT INTO p VALUES (1), (20);
    CREATE VIEW open_sites AS SELECT id FROM sites WHERE id > 1;
    CREATE TABLE plans (site integer); CREATE POLICY shown ON plans USING (site IN (SELECT id FROM open_sites));
    CREATE DOMAIN positive AS integer CHECK (VALUE > 0);
    CREATE FUNCTION less(n positive) RETURNS positive LANGUAGE plpgsql IMMUTABLE AS $$ BEGIN RETURN n - 1; END $$;
    CREATE TABLE stock (n integer DEFAULT less(3))";

const READINGS: &str = "
    CREATE TABLE t (time timestamptz NOT NULL, v integer);
    SELECT create_hypertable('t', 'time', chunk_time_interval => interval '1 day');
    INSERT INTO t VALUES ('2024-01-01', 1), ('2024-01-02', 2), ('2024-01-03', 4)";

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_table_comes_back_with_what_it_needs_and_is_no_more_open() {
    let (dir, cluster) = (scratch_dir(), Cluster::start(Shape::Embedded).await);
    let (place, session) = (dir.path().to_str().unwrap(), cluster.connect().await);
    session.run(DEFINITIONS).await;
    run(&cluster, &[], &["backup", place]).unwrap();
    let restore = |table: &str, name: &str| run(&cluster, &[], &["restore", place, "--table", table, "--as", name]);
    let read = |table: &str| format!("SET ROLE reader; SELECT note FROM {table}; RESET ROLE");
    assert!(restore("notes", "notes").unwrap_err().contains("--as"));
    assert!(restore("nothing", "x").unwrap_err().contains("the backup has no table public.nothing"));

    session.run("ALTER TYPE mood ADD VALUE 'fair' BEFORE 'high'").await;
    session.run("DELETE FROM notes; ALTER DEFAULT PRIVILEGES FOR ROLE keeper GRANT ALL ON TABLES TO PUBLIC").await;
    assert!(restore("notes", "saved").unwrap().contains("foreign key notes_site_fkey"));
    assert_eq!(session.lines("SELECT moods, note FROM saved WHERE mood < 'fair'::mood").await, ["{low,high}|a!"]);
    assert_eq!(session.lines(&read("saved")).await, ["b!"]);
    assert_eq!(session.value("SELECT has_table_privilege('reader', 'saved', 'DELETE')").await, "f");
    assert_eq!(session.lines("INSERT INTO saved (note) VALUES ('c') RETURNING id > 2, ticket, note").await, ["t|3|c!"]);
    assert_eq!(session.code("INSERT INTO saved (note) VALUES ('A')").await, "23505");
    let comment = "SELECT obj_description(oid, 'pg_constraint') FROM pg_constraint WHERE conname = 'saved_pkey'";
    assert_eq!(session.value(comment).await, "the key");

    session.run("CREATE OR REPLACE FUNCTION is_shown(m mood) RETURNS boolean LANGUAGE sql AS 'SELECT true'").await;
    assert!(restore("notes", "hidden").unwrap().contains("without its policies"));
    assert_eq!(session.lines(&read("hidden")).await, [""; 0]);
    assert!(!restore("plans", "same").unwrap().contains("without its policies"));
    session.run("CREATE OR REPLACE VIEW open_sites AS SELECT id FROM sites; ALTER SEQUENCE tickets RESTART").await;
    assert!(restore("plans", "wider").unwrap().contains("without its policies"));
    assert!(restore("notes", "repeating").unwrap().contains("sequence public.tickets may repeat numbers"));
    session.run("ALTER FUNCTION stamp() OWNER TO reader").await;
    assert!(restore("notes", "refused").unwrap_err().contains("another owner"));
    restore("closed.pay", "public.\"Pay\"").unwrap();
    assert_eq!(session.value("SELECT has_table_privilege('reader', '\"Pay\"', 'SELECT')").await, "f");

    restore("p", "q").unwrap();
    restore("p_low", "alone").unwrap();
    session.run("DROP TABLE p; INSERT INTO q VALUES (2); INSERT INTO alone VALUES (50)").await;
    let sums = "SELECT sum(n) FROM q; SELECT sum(n) FROM q_low; SELECT sum(n) FROM alone";
    assert_eq!(session.lines(sums).await, ["23", "3", "51"]);

    // There the same oids belong to other objects, and the reader is no member of the restricted role.
    let other = Cluster::start(Shape::Embedded).await;
    let there = other.connect().await;
    there.run("CREATE TABLE own (a serial, b serial, c serial, d serial, e serial); CREATE ROLE reader").await;
    run(&other, &[], &["restore", place, "--table", "notes"]).unwrap();
    assert_eq!(there.lines("INSERT INTO notes (note) VALUES ('c') RETURNING ticket > 2, note").await, ["t|c!"]);
    assert_eq!(there.lines(&read("notes")).await, [""; 0]);
    assert_eq!(there.value("SELECT tableowner FROM pg_tables WHERE tablename = 'notes'").await, "keeper");
    run(&other, &[], &["restore", place, "--table", "stock"]).unwrap();
    assert_eq!(there.code("SELECT less(1)").await, "23514");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_database_comes_back_beside_its_original() {
    let (dir, mut cluster) = (scratch_dir(), Cluster::start(Shape::Embedded).await);
    let (place, session) = (dir.path().to_str().unwrap(), cluster.connect().await);
    for statements in [
        DEFINITIONS,
        READINGS,
        "CREATE MATERIALIZED VIEW daily WITH (timescaledb.continuous) AS SELECT time_bucket('1 day', time), sum(v) FROM t GROUP BY 1",
        "SELECT drop_chunks('t', timestamptz '2024-01-02')",
        "SELECT add_retention_policy('t', interval '500 years'); CREATE TEMPORARY TABLE brief AS SELECT 1",
    ] {
        session.run(statements).await;
    }
    run(&cluster, &[], &["backup", place]).unwrap();
    assert!(run(&cluster, &[], &["restore", place, "--only-database", "postgres"]).unwrap_err().contains("--as"));
    run(&cluster, &[], &["restore", place, "--only-database", "postgres", "--as", "saved"]).unwrap();
    session.run("DROP TABLE notes, sites, t, p CASCADE; DROP TYPE mood CASCADE; DROP SEQUENCE tickets").await;
    cluster.kill_and_restart(Member::Coordinator(0));
    cluster.connect_after_recovery().await;

    let saved = connect(&cluster.config("saved")).await.unwrap();
    saved.run("CREATE TABLE later (id serial); INSERT INTO notes (note) VALUES ('c'); INSERT INTO t VALUES ('2024-01-03', 4)").await;
    saved.run("CALL refresh_continuous_aggregate('daily', NULL, NULL)").await;
    assert_eq!(saved.lines("SELECT sum FROM daily ORDER BY 1").await, ["1", "2", "8"]);
    assert_eq!(saved.lines("SELECT * FROM cheerful ORDER BY 1").await, ["b!", "c!"]);
    assert_eq!(saved.code("SELECT less(1)").await, "23514");
    assert_eq!(saved.code("DELETE FROM sites").await, "23503");
    assert_eq!(saved.lines("SELECT scheduled FROM timescaledb_information.jobs").await, ["f"]);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_table_writes_to_all_nodes_of_a_larger_cluster() {
    let (dir, source) = (scratch_dir(), Cluster::start(Shape::Embedded).await);
    let (place, mut target) = (dir.path().to_str().unwrap(), Cluster::start(Shape::Processes).await);
    let table = "CREATE TABLE t (time timestamptz NOT NULL, device integer);
        SELECT create_distributed_hypertable('t', 'time', 'device');
        INSERT INTO t SELECT '2024-01-01', generate_series(1, 100)";
    source.connect().await.run(table).await;
    run(&source, &[], &["backup", place]).unwrap();
    target.add_node().await;
    run(&target, &[], &["restore", place, "--table", "t"]).unwrap();
    let session = target.connect().await;
    session.run("INSERT INTO t SELECT '2025-01-01', generate_series(1, 100)").await;
    let nodes = "SELECT count(DISTINCT data_nodes) FROM timescaledb_information.chunks GROUP BY range_start ORDER BY range_start";
    assert_eq!(session.lines(nodes).await, ["2", "3"]);
    assert_eq!(session.number("SELECT count(*) FROM t WHERE device = 7").await, 2);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_table_brings_its_composite_types_and_domains() {
    let (dir, cluster) = (scratch_dir(), Cluster::start(Shape::Embedded).await);
    let (place, session) = (dir.path().to_str().unwrap(), cluster.connect().await);
    session.run("CREATE DOMAIN digit AS int CHECK (VALUE < 10); CREATE TYPE dial AS (name text, shown digit)").await;
    session.run("CREATE TABLE t (d dial, n digit DEFAULT 2::digit); INSERT INTO t VALUES (('a', 1))").await;
    session.run("CREATE TABLE log AS SELECT t::t FROM t").await;
    run(&cluster, &[], &["backup", place]).unwrap();
    run(&cluster, &[], &["restore", place, "--only-database", "postgres", "--as", "saved"]).unwrap();
    let saved = connect(&cluster.config("saved")).await.unwrap();
    assert_eq!(saved.lines("SELECT (t).d.shown, pg_typeof((t).n) FROM log").await, ["1|digit"]);
    session.run("DROP TABLE log, t; ALTER TYPE dial DROP ATTRIBUTE name").await;
    assert!(run(&cluster, &[], &["restore", place, "--table", "t"]).unwrap_err().contains("other fields"));
    session.run("DROP TYPE dial; ALTER DOMAIN digit ADD CHECK (VALUE > 5)").await;
    assert!(run(&cluster, &[], &["restore", place, "--table", "t"]).unwrap_err().contains("other constraints"));
    session.run("DROP DOMAIN digit").await;
    run(&cluster, &[], &["restore", place, "--table", "t"]).unwrap();
    for session in [session, saved] {
        assert_eq!(session.lines("UPDATE t SET n = DEFAULT RETURNING *").await, ["(a,1)|2"]);
        assert_eq!(session.code("UPDATE t SET d.shown = 10").await, "23514");
        assert_eq!(session.code("UPDATE t SET n = 10").await, "23514");
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_table_brings_the_extensions_of_its_types() {
    let (dir, cluster) = (scratch_dir(), Cluster::start(Shape::Embedded).await);
    let (place, session) = (dir.path().to_str().unwrap(), cluster.connect().await);
    session.run("CREATE SCHEMA geo; CREATE EXTENSION earthdistance SCHEMA geo CASCADE").await;
    session.run("CREATE EXTENSION citext; CREATE EXTENSION pg_trgm; CREATE DOMAIN email AS citext").await;
    session.run("CREATE TABLE t (who email, place geo.earth); INSERT INTO t VALUES ('A@b')").await;
    session.run("CREATE DATABASE empty").await;
    run(&cluster, &[], &["backup", place]).unwrap();
    run(&cluster, &[], &["restore", place, "-d", "empty", "--from-database", "postgres", "--table", "t"]).unwrap();
    let copy = connect(&cluster.config("empty")).await.unwrap();
    let extensions =
        "SELECT extname, extnamespace::regnamespace FROM pg_extension WHERE extname <> 'plpgsql' ORDER BY 1";
    assert_eq!(copy.lines(extensions).await, ["citext|public", "cube|geo", "earthdistance|geo"]);
    assert_eq!(copy.lines("SELECT pg_typeof(who) FROM t WHERE who = 'a@B'::citext").await, ["email"]);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_bad_chunk_fails_the_whole_table_or_is_named() {
    let (dir, cluster) = (scratch_dir(), Cluster::start(Shape::Embedded).await);
    let (place, session) = (dir.path().to_str().unwrap(), cluster.connect().await);
    session.run(READINGS).await;
    run(&cluster, &[], &["backup", place]).unwrap();
    session.run("DROP TABLE t").await;
    flip_a_bit(&layers(place).into_iter().max().unwrap());
    assert!(run(&cluster, &[], &["restore", place, "--table", "t"]).unwrap_err().contains("--skip-damaged"));
    assert_eq!(session.code("SELECT * FROM t").await, "42P01");
    let said = run(&cluster, &[], &["restore", place, "--table", "t", "--skip-damaged"]).unwrap();
    assert!(said.contains("time >= '2024-01-03 00:00:00+00' AND time < '2024-01-04 00:00:00+00'"), "{said}");
    assert_eq!(session.number("SELECT sum(v) FROM t").await, 3);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn restored_values_name_the_objects_that_they_named() {
    let (dir, cluster) = (scratch_dir(), Cluster::start(Shape::Embedded).await);
    let (place, session) = (dir.path().to_str().unwrap(), cluster.connect().await);
    let objects = "CREATE TABLE a (i int); CREATE TYPE mood AS ENUM ('low'); CREATE SCHEMA s;
        CREATE FUNCTION f(int) RETURNS int LANGUAGE sql AS 'SELECT 1'";
    let settings = "CREATE TABLE settings (n int, target regclass, targets regclass[], ty regtype, f regprocedure, s regnamespace);
        INSERT INTO settings VALUES (1, 'a', '{a,NULL,pg_class}', 'mood', 'f(int)', 's'); INSERT INTO settings VALUES (2)";
    session.run(objects).await;
    session.run(settings).await;
    run(&cluster, &[], &["backup", place]).unwrap();
    run(&cluster, &[], &["restore", place, "--only-database", "postgres", "--as", "copy"]).unwrap();
    session.run("CREATE DATABASE other").await;
    connect(&cluster.config("other")).await.unwrap().run(objects).await;
    run(&cluster, &[], &["restore", place, "-d", "other", "--table", "settings", "--from-database", "postgres"])
        .unwrap();

    let shown = "SELECT concat_ws('|', target::text, targets[1]::text, targets[3]::text, ty::text, f::text, s::text)
        FROM settings ORDER BY n";
    for database in ["copy", "other"] {
        let restored = connect(&cluster.config(database)).await.unwrap();
        assert_eq!(restored.lines(shown).await, ["a|a|pg_class|mood|f(integer)|s", ""], "{database}");
    }
}
