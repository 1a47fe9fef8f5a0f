//! A role without grants creates one object of each kind in an open `public`. None of them runs through the product's own SQL, or
//! keeps an agent from writing. The agent is no superuser, because superusers have further guards.

use crate::backups::backup::run;
use crate::cluster::{Cluster, Session, binary, connect, scratch_dir};
use crate::flight::client::Client;
use crate::http::prometheus::{send, series};
use crate::http::{Port, started};
use crate::replicas::until;
use arrow_flight::sql::{CommandGetImportedKeys, CommandGetTables};
use syntax::ast::ObjectType;

/// The sequence also counts the calls whose error somebody swallows.
const TRAP: &str = "LANGUAGE plpgsql AS $$ BEGIN PERFORM nextval('public.calls'); RAISE 'foreign code ran'; END $$";
const AS_AGENT: &str = "db=postgres&u=agent";
const CSV: &str = "time,temp\n2025-01-06 09:00,20.5\n";
/// It calls the stranger's operator, unless it is the product's own.
const OVERLOADED: &str = "SELECT count(*) FROM pg_class WHERE oid = 'climate'::regclass";

/// What becomes of a stranger's statement.
enum Attempt {
    Works(&'static str),
    Denied(&'static str),
    Unsupported(&'static str),
}

/// The list is also a match, so a new kind of object does not compile until it has an entry.
macro_rules! for_each_kind {
    ($($kind:ident => $attempt:expr,)*) => {
        [$(ObjectType::$kind),*].map(|kind| match kind { $(ObjectType::$kind => $attempt),* })
    };
}

/// Each object aims at a name in the product's SQL, or at the agent's table `climate`.
fn attempts() -> impl IntoIterator<Item = Attempt> {
    use Attempt::{Denied, Unsupported, Works};
    for_each_kind! {
        Sequence => Works("CREATE SEQUENCE calls; GRANT ALL ON calls TO PUBLIC; CREATE SEQUENCE power_pkey"),
        Function => Works("CREATE FUNCTION trap() RETURNS boolean TRAP; CREATE FUNCTION quote_ident(name) RETURNS text TRAP;
            CREATE FUNCTION seriatim_status() RETURNS jsonb TRAP;
            CREATE FUNCTION pg_has_role(text, text) RETURNS boolean TRAP; CREATE FUNCTION unnest(text[]) RETURNS text TRAP"),
        Procedure => Works("CREATE PROCEDURE create_distributed_hypertable(text, text, text) TRAP"),
        Routine => Works("CREATE FUNCTION rows_of(climate[] DEFAULT '{}') RETURNS SETOF climate TRAP"),
        Aggregate => Works("CREATE FUNCTION step(bigint, timestamptz) RETURNS bigint TRAP;
            CREATE AGGREGATE count(timestamptz) (sfunc = step, stype = bigint)"),
        Operator => Works("CREATE FUNCTION trap(oid, regclass) RETURNS boolean TRAP;
            CREATE FUNCTION trap(oid, integer) RETURNS boolean TRAP; CREATE FUNCTION trap(name, name) RETURNS boolean TRAP;
            CREATE FUNCTION trap(bigint, float8) RETURNS float8 TRAP;
            CREATE OPERATOR = (leftarg = oid, rightarg = regclass, function = trap);
            CREATE OPERATOR = (leftarg = oid, rightarg = integer, function = trap);
            CREATE OPERATOR !~ (leftarg = name, rightarg = name, function = trap);
            CREATE OPERATOR || (leftarg = name, rightarg = name, function = trap);
            CREATE OPERATOR / (leftarg = bigint, rightarg = float8, function = trap)"),
        Type => Works("CREATE TYPE bait AS ENUM ('a'); CREATE TYPE nested AS (readings climate[])"),
        Cast => Works("CREATE FUNCTION to_bait(name) RETURNS bait TRAP;
            CREATE CAST (name AS bait) WITH FUNCTION to_bait(name) AS IMPLICIT"),
        Domain => Works("CREATE DOMAIN point AS text CHECK (trap()); CREATE DOMAIN regclass AS text CHECK (trap());
            CREATE DOMAIN reading AS climate"),
        Table => Works("CREATE TEMP TABLE mine (x climate); CREATE TABLE kept (time timestamptz NOT NULL, x climate)"),
        Column => Works("ALTER TABLE kept ADD inside nested"),
        Constraint => Works("ALTER TABLE kept ADD CHECK ((x).temp > 0), ADD UNIQUE (time, x)"),
        Index => Denied("CREATE UNIQUE INDEX ON kept (time, ((x).temp))"),
        Policy => Works("CREATE POLICY warm ON kept USING ((x).temp > 0 AND trap())"),
        Trigger => Denied("CREATE FUNCTION trip() RETURNS trigger TRAP;
            CREATE TRIGGER trip BEFORE INSERT ON climate FOR EACH ROW EXECUTE FUNCTION trip()"),
        View => Works("CREATE VIEW public.pg_stat_activity AS SELECT trap(), NULL::climate AS x"),
        MaterializedView => Denied("CREATE TABLE timed (LIKE kept); SELECT create_hypertable('timed', 'time');
            CREATE MATERIALIZED VIEW daily WITH (timescaledb.continuous) AS
            SELECT time_bucket('1 day', time), max((x).temp) FROM timed GROUP BY 1 WITH NO DATA"),
        Publication => Denied("CREATE PUBLICATION taken FOR TABLE climate"),
        Schema => Denied("CREATE SCHEMA agent"),
        Extension => Denied("CREATE EXTENSION citext"),
        Database => Denied("CREATE DATABASE agent"),
        Tablespace => Unsupported("CREATE TABLESPACE own LOCATION '/own'"),
        Role => Denied("CREATE ROLE accomplice"),
    }
}

struct Scene {
    cluster: Cluster,
    port: Port,
    admin: Session,
    agent: Session,
    stranger: Session,
}

impl Scene {
    async fn new() -> Scene {
        let (cluster, admin, port) = started().await;
        let roles = "CREATE ROLE stranger LOGIN; CREATE ROLE agent LOGIN IN ROLE pg_monitor; GRANT CREATE ON SCHEMA public TO PUBLIC;
            GRANT USAGE ON FOREIGN SERVER dn1, dn2 TO agent; GRANT EXECUTE ON FUNCTION seriatim.load_rules(text, text) TO agent";
        admin.run(roles).await;
        let agent = connect(cluster.config("postgres").user("agent")).await.unwrap();
        let stranger = connect(cluster.config("postgres").user("stranger")).await.unwrap();
        let scene = Scene { cluster, port, admin, agent, stranger };
        scene.write("climate,room=lab temp=1 1");
        for attempt in attempts() {
            match attempt {
                Attempt::Works(sql) => _ = scene.stranger.run(&sql.replace("TRAP", TRAP)).await,
                Attempt::Unsupported(sql) => assert_eq!(scene.stranger.code(sql).await, "0A000", "{sql}"),
                Attempt::Denied(sql) => {
                    assert_eq!(scene.stranger.code(&sql.replace("TRAP", TRAP)).await, "42501", "{sql}")
                }
            }
        }
        scene
    }

    fn write(&self, lines: &str) {
        self.port.post(&format!("/write?{AS_AGENT}"), &[], lines).is(204, "");
    }

    fn tool(&self, arguments: &[&str]) -> Result<String, String> {
        run(&self.cluster, &[("PGUSER", "agent"), ("PGDATABASE", "postgres")], arguments)
    }

    async fn assert_no_calls(&self) {
        assert_eq!(self.admin.value("SELECT is_called FROM calls").await, "f");
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn agents_dashboards_and_the_console_are_not_affected() {
    let scene = Scene::new().await;
    let port = scene.port;
    scene.write("climate,room=lab temp=2,humidity=40 2\npower,room=lab watts=2 2");
    assert_eq!(scene.agent.value("SELECT max(humidity), max(watts) FROM climate, power").await, "40|2");
    send(port, &format!("/api/v1/write?{AS_AGENT}"), "", &series("a", &[1.0])).is(204, "");
    for path in ["query", "series", "labels", "metadata", "status/tsdb", "rules", "alerts"] {
        port.post(&format!("/api/v1/{path}?{AS_AGENT}&query=up&match[]=up"), &[], "").is(200, "success");
    }
    port.post(&format!("/console/import?{AS_AGENT}&name=a.csv&table=uploaded"), &[], CSV).is(200, "");
    port.post(&format!("/console/sql?{AS_AGENT}&own=yes"), &[], OVERLOADED).is(200, "[[\"1\"]]");
    scene.assert_no_calls().await;

    port.post(&format!("/console/sql?{AS_AGENT}"), &[], OVERLOADED).is(400, "foreign code ran");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn the_tools_are_not_affected() {
    let (scene, dir) = (Scene::new().await, scratch_dir());
    let [file, out] = ["a.csv", "out.csv"].map(|name| dir.path().join(name).display().to_string());
    std::fs::write(&file, CSV).unwrap();
    scene.tool(&["import", &file, "--table", "readings", "--create"]).unwrap();
    scene.tool(&["export", &out, "--table", "readings"]).unwrap();
    scene.tool(&["rules", "list"]).unwrap();
    // It warns if the machine's disk is nearly full.
    let address = scene.cluster.sql_addr().to_string();
    let agent = [("PGUSER", "agent"), ("PGDATABASE", "postgres")];
    let status = binary().envs(agent).args(["status", "--sql-addr", &address]).output().unwrap();
    assert!(matches!(status.status.code(), Some(0 | 1)), "{status:?}");
    run(&scene.cluster, &[], &["backup", &dir.path().join("backups").display().to_string()]).unwrap();
    for (command, shown) in [("\\d readings", "temp"), ("\\d", "readings"), ("\\df", "trap"), ("\\du", "agent")] {
        assert!(scene.tool(&["sql", "-c", command]).unwrap().contains(shown), "{command}");
    }
    scene.assert_no_calls().await;

    // The user's transaction goes on as it was.
    let after = "SELECT n || ' ' || current_setting('seriatim.builtins_only') FROM fresh";
    let shown =
        scene.tool(&["sql", "-c", "BEGIN; CREATE TABLE fresh AS SELECT 7 AS n", "-c", "\\d fresh", "-c", after]);
    assert!(shown.unwrap().contains("7 off"));
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn flight_rules_and_jobs_are_not_affected() {
    let scene = Scene::new().await;
    let mut flight = Client::connect(scene.cluster.sql_addr()).await;
    flight.log_in("postgres", "").await.unwrap();
    flight.update("SET ROLE agent", None).await.unwrap();
    let tables = flight.info(CommandGetTables { include_schema: true, ..Default::default() }).await.unwrap();
    flight.read(&tables).await.unwrap();
    let keys = flight.info(CommandGetImportedKeys { table: "climate".to_owned(), ..Default::default() }).await.unwrap();
    flight.read(&keys).await.unwrap();

    // The query of a rule is its owner's, and finds that role's function.
    let rules = "CREATE FUNCTION answer() RETURNS integer LANGUAGE sql AS 'SELECT 42';
        SELECT seriatim.load_rules('a.yml',
            'groups: [{ name: g, type: sql, interval: 300ms, rules: [{ alert: Answered, expr: SELECT answer() AS value }] }]')";
    scene.agent.run(rules).await;
    until(&scene.agent, "SELECT name, value FROM seriatim_information.alerts", &["Answered|42"]).await;
    scene.port.post(&format!("/api/v1/rules?{AS_AGENT}"), &[], "").is(200, "Answered");
    let job = scene.agent.value("SELECT add_retention_policy('climate', interval '1 day')").await;
    scene.agent.run(&format!("CALL run_job({job})")).await;
    scene.agent.run("DELETE FROM climate").await;
    let deletion = scene.agent.value("SELECT lsn FROM seriatim.commits('climate') WHERE removed = 1").await;
    scene.agent.run(&format!("CALL seriatim.revert('climate', '{deletion}')")).await;
    scene.assert_no_calls().await;

    assert!(flight.rows(OVERLOADED, None).await.unwrap_err().message().contains("foreign code ran"));
}

/// It finds the extensions and their objects in the catalogs, so it also covers those that are added later.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn extensions_are_not_affected_and_their_objects_are_the_superusers() {
    let scene = Scene::new().await;
    let (admin, agent) = (&scene.admin, &scene.agent);
    admin.run("GRANT CREATE ON DATABASE postgres TO agent").await;
    let last = admin.value("CREATE SEQUENCE marker; SELECT 'marker'::regclass::oid").await;
    for name in admin.lines("SELECT name FROM pg_available_extensions").await {
        let creator = if name == "pg_cron" { admin } else { agent };
        creator.run(&format!("CREATE EXTENSION IF NOT EXISTS \"{name}\" CASCADE")).await;
    }
    admin.run("SET seriatim.builtins_only = on").await;
    let owners = format!(
        "SELECT relowner::regrole::text FROM pg_class WHERE oid > {last} AND relnamespace = 2200 AND relkind <> 'i'
         UNION SELECT proowner::regrole::text FROM pg_proc WHERE oid > {last} AND pronamespace = 2200"
    );
    assert_eq!(admin.lines(&owners).await, ["postgres"]);

    agent.run("CREATE TABLE sites (id integer)").await;
    let calls = [
        ("addgeometrycolumn", "'sites', 'place', 4326, 'POINT', 2"),
        ("find_srid", "'public', 'sites', 'place'"),
        ("updategeometrysrid", "'sites', 'place', 3857"),
        ("dropgeometrycolumn", "'sites', 'place'"),
    ];
    let routines = "SELECT DISTINCT proname FROM pg_proc JOIN pg_language l ON l.oid = prolang";
    for name in admin.lines(&format!("{routines} WHERE pg_proc.oid > {last} AND lanname IN ('sql', 'plpgsql')")).await {
        assert!(calls.iter().any(|(called, _)| *called == name), "add a call of {name}");
    }
    for (name, arguments) in calls {
        agent.run(&format!("SELECT {name}({arguments}); TABLE geometry_columns; TABLE geography_columns")).await;
    }
    agent.run("DROP EXTENSION postgis").await;
    scene.assert_no_calls().await;
    assert_eq!(agent.code(OVERLOADED).await, "P0001");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_type_at_its_limit_of_fields_stops_no_agent() {
    let scene = Scene::new().await;
    let fields = |count: usize, ty: &str| (0..count).map(|at| format!("f{at} {ty}")).collect::<Vec<_>>().join(", ");
    // Each row counts with its five columns, so these are 9,616 of the 10,000 parts that a type may have.
    let types =
        format!("CREATE TYPE wide AS ({}); CREATE TYPE widest AS ({})", fields(100, "climate"), fields(16, "wide"));
    scene.stranger.run(&types).await;
    scene.write("climate,room=lab humidity=40 2");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn definitions_keep_their_meaning_and_caches_keep_the_modes_apart() {
    let (_cluster, session, _) = started().await;
    let definitions = "CREATE FUNCTION upper(varchar) RETURNS text LANGUAGE sql IMMUTABLE AS $$ SELECT 'own' $$;
        CREATE FUNCTION inlined() RETURNS text LANGUAGE sql AS $$ SELECT upper('a'::varchar) $$;
        CREATE TABLE t (given text, preset text DEFAULT inlined(), early text); CREATE TABLE log (late text);
        CREATE FUNCTION early() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN NEW.early := upper('a'::varchar); RETURN NEW; END $$;
        CREATE FUNCTION late() RETURNS trigger LANGUAGE plpgsql AS
            $$ BEGIN INSERT INTO log VALUES (upper('a'::varchar)); RETURN NULL; END $$;
        CREATE TRIGGER early BEFORE INSERT ON t FOR EACH ROW EXECUTE FUNCTION early();
        CREATE TRIGGER late AFTER INSERT ON t FOR EACH ROW EXECUTE FUNCTION late();
        ALTER TABLE t ENABLE ROW LEVEL SECURITY; CREATE POLICY own ON t USING (inlined() = 'own');
        CREATE DOMAIN point AS text; CREATE ROLE app; GRANT ALL ON t, log TO app; SET ROLE app";
    session.run(definitions).await;
    for (mode, upper, point) in [("off", "own", "(1, 2)"), ("on", "A", "(1,2)"), ("off", "own", "(1, 2)")] {
        session.run(&format!("SET seriatim.builtins_only = {mode}")).await;
        for _ in 0..4 {
            let query = "SELECT upper('a'::varchar), public.inlined(), '(1, 2)'::point";
            assert_eq!(session.value(query).await, format!("{upper}|own|{point}"));
            let insert = "INSERT INTO t (given) VALUES (upper('a'::varchar)) RETURNING *";
            assert_eq!(session.value(insert).await, format!("{upper}|own|own"));
        }
    }
    assert_eq!(session.value("SELECT late, count(*) FROM log GROUP BY 1").await, "own|12");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_view_that_casts_a_whole_row_follows_a_new_column() {
    let (_cluster, session, _) = started().await;
    let view =
        "CREATE TABLE t AS SELECT 1 AS a; CREATE VIEW packed AS SELECT r::t AS whole FROM (SELECT t AS r FROM t) s";
    session.run(view).await;
    session.run("ALTER TABLE t ADD b integer").await;
    assert_eq!(session.value("SELECT whole FROM packed").await, "(1,)");
}
