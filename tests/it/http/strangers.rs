//! What a role without grants has put into an open `public` never runs through the product's own SQL, and gets no rows.

use super::prometheus::{send, series};
use super::{Port, started};
use crate::backups::backup::run;
use crate::cluster::{Session, scratch_dir};

const STRANGER: &str = "GRANT CREATE ON SCHEMA public TO PUBLIC; CREATE ROLE stranger LOGIN; SET ROLE stranger;
    CREATE FUNCTION trip() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE 'the stranger''s code ran'; END $$;
    CREATE SEQUENCE calls; RESET ROLE";
const SAMPLES: &str =
    "(time timestamptz, metric text, labels jsonb, value float8, _series text, PRIMARY KEY (_series, time))";
const CSV: &str = "time,temp\n2025-01-06 09:00,20.5\n";

async fn as_stranger(session: &Session, sql: &str) {
    session.run(&format!("SET ROLE stranger; {sql}; RESET ROLE")).await;
}

fn trigger_on(table: &str) -> String {
    format!("CREATE TRIGGER trip BEFORE INSERT ON {table} FOR EACH ROW EXECUTE FUNCTION trip()")
}

/// The first query of the map of chunks, as the page's script has it.
fn console_query() -> String {
    let script = include_str!("../../../coordinator/protocols/frontend/console/cluster/chunks.js");
    let between = |start: &str, end: char| script.split_once(start).unwrap().1.split_once(end).unwrap().0;
    between("const HYPERTABLES = `", '`').replace("${NAME}", between("const NAME = \"", '"'))
}

fn read_up(port: Port, role: &str) -> super::Answer {
    port.post(&format!("/api/v1/series?db=postgres&u={role}&match[]=up"), &[], "")
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn own_statements_call_no_overload_and_use_no_domain() {
    let ((cluster, session, port), dir) = (started().await, scratch_dir());
    session.run(STRANGER).await;
    for signature in [
        "quote_ident(name)",
        "create_hypertable(text, text)",
        "create_hypertable(text, text, chunk_time_interval interval)",
        "create_distributed_hypertable(text, text, text)",
        "approximate_row_count(text)",
        "unnest(text[])",
        "unnest(float8[])",
    ] {
        let body = "BEGIN RETURN nextval('calls')::text; END";
        as_stranger(&session, &format!("CREATE FUNCTION {signature} RETURNS text LANGUAGE plpgsql AS $$ {body} $$"))
            .await;
    }
    as_stranger(&session, "CREATE DOMAIN oid AS integer CHECK (false); CREATE DOMAIN name AS text CHECK (false)").await;

    // The table's own trigger still finds its table along the search path, and makes the second write use ON CONFLICT.
    port.post("/write", &[], "cpu,host=a v=1 1").is(204, "");
    let audit = "CREATE TABLE audit (v float8);
        CREATE FUNCTION keep() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN INSERT INTO audit VALUES (NEW.v); RETURN NEW; END $$;
        CREATE TRIGGER keep AFTER UPDATE ON cpu FOR EACH ROW EXECUTE FUNCTION keep()";
    session.run(audit).await;
    port.post("/write", &[], "cpu,host=a v=2 1").is(204, "");
    assert_eq!(session.value("TABLE audit").await, "2");

    port.post("/console/sql", &[], console_query()).is(200, "public.cpu");
    port.post("/console/import?db=postgres&name=a.csv&table=dropped", &[], CSV).is(200, "");
    let [file, out] = ["a.csv", "out.csv"].map(|name| dir.path().join(name).display().to_string());
    std::fs::write(&file, CSV).unwrap();
    run(&cluster, &[], &["import", &file, "--table", "readings", "--create"]).unwrap();
    run(&cluster, &[], &["export", &out, "--table", "readings"]).unwrap();
    assert!(run(&cluster, &[], &["sql", "-c", "\\d readings"]).unwrap().contains("temp"));
    session.run("CREATE TABLE typed (time timestamptz NOT NULL); SELECT create_hypertable('typed', 'time')").await;

    assert_eq!(session.number("SELECT count(*) FROM timescaledb_information.hypertables").await, 4);
    assert_eq!(session.value("SELECT is_called FROM calls").await, "f");
    // The overloads still serve their owner.
    as_stranger(&session, "SELECT create_hypertable('typed', 'time')").await;
    assert_eq!(session.value("SELECT is_called FROM calls").await, "t");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn tables_that_are_picked_by_name_are_trusted_by_owner() {
    let ((cluster, session, port), dir) = (started().await, scratch_dir());
    session.run(STRANGER).await;

    let notes = "CREATE TABLE seriatim_imports (contents text, target text, part bigint, rows bigint)";
    as_stranger(&session, &format!("{notes}; {}", trigger_on("seriatim_imports"))).await;
    let file = dir.path().join("a.csv").display().to_string();
    std::fs::write(&file, CSV).unwrap();
    let import = |more: &[&str]| {
        run(&cluster, &[], &[&["import", file.as_str(), "--table", "readings", "--create"][..], more].concat())
    };
    assert!(import(&["--type", "temp=real); DROP SEQUENCE calls; --"]).unwrap_err().contains("only a type"));
    assert!(import(&[]).unwrap().contains("1 rows loaded"));
    assert!(import(&[]).unwrap().contains("was loaded before"));
    assert_eq!(
        port.post("/console/import?db=postgres&name=a.csv&table=readings", &[], CSV).is(200, "").json()["loaded"],
        0
    );

    as_stranger(&session, "CREATE TABLE cpu (time timestamptz, v float8); CREATE VIEW prometheus AS SELECT 1").await;
    port.post("/write", &[], "good v=1\ncpu v=1").is(400, "does not trust");
    assert_eq!(session.number("SELECT count(*) FROM good").await, 1);
    read_up(port, "postgres").is(403, "does not trust");
    session.run("ALTER TABLE cpu OWNER TO postgres; DROP VIEW prometheus").await;
    port.post("/write", &[], "cpu v=1").is(204, "");

    // The role of an agent creates the table of samples. The administrator reads it, and writes to it while it has no code.
    as_stranger(&session, &format!("CREATE TABLE prometheus_samples {SAMPLES}")).await;
    session.run("CREATE ROLE agent LOGIN; GRANT USAGE ON FOREIGN SERVER dn1, dn2 TO agent").await;
    let write = |role: &str| send(port, &format!("/api/v1/write?db=postgres&u={role}"), "", &series(role, &[1.0]));
    write("agent").is(204, "");
    write("postgres").is(204, "");
    assert_eq!(
        session.value("SELECT count(*), (SELECT count(*) FROM prometheus_samples) FROM prometheus").await,
        "2|0"
    );
    session.run(&format!("SET ROLE agent; {}; RESET ROLE", trigger_on("prometheus"))).await;
    write("postgres").is(403, "rights of a superuser");
    read_up(port, "postgres").is(200, "agent");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn code_needs_more_trust_than_data() {
    let ((cluster, session, port), dir) = (started().await, scratch_dir());
    session.run(STRANGER).await;
    let roles = "CREATE ROLE agent LOGIN; CREATE ROLE app LOGIN; CREATE ROLE staff; CREATE ROLE keeper;
        GRANT USAGE ON FOREIGN SERVER dn1, dn2 TO agent; GRANT staff TO stranger, agent, postgres";
    session.run(roles).await;
    let line = |role: &str, line: &str| port.post(&format!("/write?db=postgres&u={role}"), &[], line);
    let table = |name: &str| format!("CREATE TABLE {name} (time timestamptz, v float8); GRANT ALL ON {name} TO PUBLIC");

    as_stranger(&session, &format!("{}; {}; ALTER TABLE g1 OWNER TO staff", table("g1"), trigger_on("g1"))).await;
    line("agent", "g1 v=1").is(400, "does not trust");
    line("postgres", "g1 v=1").is(400, "does not trust");
    as_stranger(&session, &format!("{}; SELECT create_hypertable('g2', 'time', replication_factor => 1)", table("g2")))
        .await;
    line("agent", "g2 v=1").is(400, "does not trust");
    session.run(&format!("{}; ALTER TABLE kept OWNER TO keeper", table("kept"))).await;
    line("agent", "kept v=1").is(204, "");

    as_stranger(&session, "CREATE TABLE prometheus (a integer)").await;
    let write = |role: &str| send(port, &format!("/api/v1/write?db=postgres&u={role}"), "", &series(role, &[1.0]));
    write("agent").is(204, "");
    for change in [
        "REVOKE USAGE ON FOREIGN SERVER dn1, dn2 FROM agent",
        "ALTER TABLE prometheus_samples OWNER TO app",
        "ALTER TABLE prometheus_samples ADD COLUMN ingested timestamptz DEFAULT now()",
    ] {
        session.run(change).await;
        write("postgres").is(204, "");
        read_up(port, "postgres").is(200, "agent");
    }

    session.run(&format!("{}; ALTER ROLE stranger NOLOGIN", trigger_on("g2"))).await;
    line("agent", "g1 v=1").is(400, "does not trust");
    line("agent", "g2 v=1").is(400, "does not trust");

    // A cluster of servers has this grant from the start.
    session.run("GRANT USAGE ON FOREIGN SERVER dn1, dn2 TO PUBLIC").await;
    line("agent", "g2 v=1").is(400, "does not trust");
    session.run("REVOKE USAGE ON FOREIGN SERVER dn1, dn2 FROM PUBLIC").await;

    // Roles that keep their notes apart do not load a file twice, whichever of them comes first.
    session.run("CREATE TABLE readings (time timestamptz, temp float8); GRANT ALL ON readings TO PUBLIC").await;
    for (first, second) in [("app", "postgres"), ("postgres", "app")] {
        let file = dir.path().join(format!("{first}.csv")).display().to_string();
        std::fs::write(&file, format!("time,temp\n2025-01-0{0} 09:00,1.5\n2025-01-0{0} 10:00,2.5\n", first.len()))
            .unwrap();
        let import = |role: &str| {
            run(&cluster, &[("PGUSER", role), ("PGDATABASE", "postgres")], &["import", &file, "--table", "readings"])
        };
        import(first).unwrap();
        assert!(import(second).unwrap().contains("2 rows are in the table already"));
    }
    assert_eq!(session.number("SELECT count(*) FROM readings").await, 4);
}
