//! Rolling upgrades, and the clean stop that they rest on. Each case runs from this build to one that poses as the next
//! release, and from the binary of the previous release to this build.

use crate::cluster::{
    Machines, Process, Session, binary_path, command_of, connect, files_with_extension, required, until_true,
};
use crate::continuous::finished::{check_bills, make_bills, refresh_bills};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio_postgres::Config;

const FINALIZE: &str = "SELECT seriatim.finalize_upgrade()";

struct Release {
    program: String,
    poses_as_next: bool,
}

impl Release {
    fn previous() -> Release {
        Release { program: required("SERIATIM_PREVIOUS_BINARY"), poses_as_next: false }
    }

    fn this() -> Release {
        Release { program: binary_path(), poses_as_next: false }
    }

    fn next() -> Release {
        Release { program: binary_path(), poses_as_next: true }
    }

    fn start(&self, machines: &mut Machines, machine: usize) {
        machines.program.clone_from(&self.program);
        machines.start_with(machine, if self.poses_as_next { &[("SERIATIM_NEXT_RELEASE", "1")] } else { &[] });
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn three_servers_are_upgraded_under_load_with_a_way_back_until_it_is_finalized() {
    upgrade_under_load(&Release::this(), &Release::next()).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs the previous release: set SERIATIM_PREVIOUS_BINARY"]
async fn three_servers_of_the_previous_release_are_upgraded_under_load() {
    upgrade_under_load(&Release::previous(), &Release::this()).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it waits for many restarts or elections"]
async fn a_stop_lets_the_transactions_of_all_servers_end_and_two_releases_run_the_scripts() {
    stop_and_run_scripts(&Release::this(), &Release::next()).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs the previous release: set SERIATIM_PREVIOUS_BINARY"]
async fn this_release_runs_the_scripts_in_one_cluster_with_the_previous_one() {
    stop_and_run_scripts(&Release::previous(), &Release::this()).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs the previous release: set SERIATIM_PREVIOUS_BINARY"]
async fn the_features_of_the_previous_release_need_no_finalized_upgrade() {
    let (mut machines, _) = three_servers(&Release::previous()).await;
    restart(&mut machines, 0, &Release::this()).await;
    let definitions =
        "CREATE EXTENSION citext; CREATE TYPE pair AS (a int, b bit(3)); CREATE PUBLICATION everything FOR ALL TABLES;
        CREATE TABLE notes (note citext PRIMARY KEY CHECK (pg_column_size(note) < 99), place point, pair pair);
        INSERT INTO notes VALUES ('A', '(1,2)', '(3,101)')";
    machines.until(0, "SELECT true").await.run(definitions).await;
    restart(&mut machines, 0, &Release::previous()).await;
    let session = machines.until(0, "SELECT true").await;
    assert_eq!(session.value("SELECT * FROM notes WHERE note = 'a'").await, "A|(1,2)|(3,101)");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs the previous release: set SERIATIM_PREVIOUS_BINARY"]
async fn promql_reads_the_lines_of_the_previous_release_from_its_nodes() {
    let (mut machines, _) = three_servers(&Release::previous()).await;
    let (port, login) = (crate::http::Port(machines.http_addr(0)), format!("?p={}", Machines::PASSWORD));
    let lines = (1..=9).map(|room| format!("climate,room={room} temp={room} 1\n")).collect::<String>();
    port.post(&format!("/write{login}"), &[], lines).is(204, "");
    restart(&mut machines, 0, &Release::this()).await;
    port.post(&format!("/api/v1/query{login}"), &[], "time=1&query=sum(climate_temp{room!='5'})").is(200, r#""40""#);
    port.post(&format!("/api/v1/labels{login}"), &[], "").is(200, r#"["__name__","room"]"#);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs the previous release: set SERIATIM_PREVIOUS_BINARY"]
async fn chunks_that_the_previous_release_dropped_return_with_a_warning() {
    let (mut machines, session) = three_servers(&Release::previous()).await;
    let drop_all = "SELECT drop_chunks('log', timestamptz '2026-02-01')";
    session.run("SELECT create_hypertable('log', 'time')").await;
    session.run("INSERT INTO log (n) VALUES (1)").await;
    let mut since = session.value("SELECT now()").await;
    session.run(drop_all).await;
    for machine in 0..3 {
        restart(&mut machines, machine, &Release::this()).await;
    }
    let session = machines.until(0, &format!("{FINALIZE} > 0")).await;
    for warns in [true, false] {
        session.run(&format!("CALL seriatim.restore_chunks('log', '{since}')")).await;
        let notices = session.take_notices();
        assert_eq!(notices.iter().any(|it| it.message().contains("check their values")), warns, "{notices:?}");
        assert_eq!(session.value("SELECT n FROM log").await, "1");
        since = session.value("SELECT now()").await;
        session.run(drop_all).await;
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs the previous release: set SERIATIM_PREVIOUS_BINARY"]
async fn aggregates_of_the_previous_release_keep_their_history_when_they_begin_to_keep_their_values() {
    let (mut machines, session) = three_servers(&Release::previous()).await;
    make_bills(&session).await;
    restart(&mut machines, 0, &Release::this()).await;
    let session = machines.until(0, "SELECT true").await;
    let mutable = "CREATE MATERIALIZED VIEW recent WITH (timescaledb.continuous) AS
        SELECT time_bucket('1 day', t), sum(kwh) FROM meter WHERE t < now() GROUP BY 1";
    session.run("CREATE FUNCTION rate() RETURNS int STABLE LANGUAGE sql AS 'SELECT count(*)::int FROM tariff'").await;
    let stable = "CREATE MATERIALIZED VIEW rated WITH (timescaledb.continuous) AS
        SELECT time_bucket('1 day', t), sum(kwh) * rate() AS rated FROM meter GROUP BY 1";
    session.run("ALTER TABLE meter ADD starts int[]").await;
    let arrays = "CREATE MATERIALIZED VIEW kinds WITH (timescaledb.continuous) AS
        SELECT time_bucket('1 day', t), count(DISTINCT starts) FROM meter GROUP BY 1";
    let needs_finalizing = ["ALTER FUNCTION cost STABLE", mutable, stable, arrays];
    for statement in needs_finalizing {
        assert_eq!(session.code(statement).await, "55000", "{statement}");
    }
    refresh_bills(&session).await;
    session.run("UPDATE tariff SET price = 3").await;
    check_bills(&session, ["30", "60", "90"]).await;
    check_bills(&machines.until(1, "SELECT true").await, ["30", "60", "90"]).await;

    for machine in 1..3 {
        restart(&mut machines, machine, &Release::this()).await;
    }
    let session = machines.until(0, &format!("{FINALIZE} > 0")).await;
    // In a block, a drop makes no refresh of its own, so these rows become history before the conversion.
    session.run("BEGIN; SELECT drop_chunks('meter', older_than => timestamptz '2025-01-08 00:00Z'); COMMIT").await;
    let unrefreshed = "INSERT INTO meter VALUES ('2025-01-09 10:00Z', 'oven', 1)";
    session.run(unrefreshed).await;
    refresh_bills(&session).await;
    session.run(&format!("UPDATE tariff SET price = 5; {unrefreshed}")).await;
    refresh_bills(&session).await;
    check_bills(&session, ["30", "60", "90"]).await;
    let days = session.lines("SELECT sum, computed < now() FROM stamped ORDER BY day").await;
    assert_eq!(days, ["10|t", "20|t", "30|t", "2|f"]);
    for statement in needs_finalizing {
        session.run(statement).await;
    }
    check_bills(&session, ["30", "60", "90"]).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs the previous release: set SERIATIM_PREVIOUS_BINARY"]
async fn aggregates_of_the_previous_release_keep_their_layout() {
    let (mut machines, session) = three_servers(&Release::previous()).await;
    let source = "CREATE TABLE meter (t timestamptz NOT NULL, id int, kwh numeric(8, 2));
        SELECT create_hypertable('meter', 't'); INSERT INTO meter VALUES ('2001-01-01', 1, 10);
        CREATE TABLE tariff AS SELECT 1 AS id, 2::numeric(6, 4) AS price, timestamptz '2000-01-01' AS since";
    session.run(source).await;
    let aggregates = [
        ("by_clock", "sum(kwh * price)", "since < clock_timestamp()"),
        ("by_statement", "sum(kwh * price)", "since < statement_timestamp()"),
        ("untaxed", "sum(kwh * price) + sum(kwh * price * 0)", "true"),
    ];
    for (name, cost, condition) in aggregates {
        let definition = format!(
            "CREATE MATERIALIZED VIEW {name} WITH (timescaledb.continuous) AS
             SELECT time_bucket('1 day', t), {cost} AS cost FROM meter JOIN tariff USING (id) WHERE {condition} GROUP BY 1"
        );
        session.run(&definition).await;
    }
    session.run("SELECT drop_chunks('meter', timestamptz '2002-01-01')").await;
    for machine in 0..3 {
        restart(&mut machines, machine, &Release::this()).await;
    }
    for step in ["SELECT true".to_owned(), format!("{FINALIZE} > 0")] {
        let session = machines.until(0, &step).await;
        for (name, ..) in aggregates {
            session.run(&format!("CALL refresh_continuous_aggregate('{name}', NULL, NULL)")).await;
            assert_eq!(session.lines(&format!("SELECT cost FROM {name}")).await, ["20.000000"], "{name}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs the previous release: set SERIATIM_PREVIOUS_BINARY"]
async fn a_key_of_the_previous_release_keeps_its_order_of_nulls() {
    let (mut machines, session) = three_servers(&Release::previous()).await;
    session.run("CREATE TABLE sets (a int[]); CREATE UNIQUE INDEX ON sets (array_sort(a))").await;
    session.run("INSERT INTO sets VALUES ('{1,NULL}')").await;
    restart(&mut machines, 0, &Release::this()).await;
    let session = machines.until(0, "SELECT true").await;
    assert_eq!(session.code("INSERT INTO sets VALUES ('{NULL,1}')").await, "23505");
    assert_eq!(session.value("SELECT array_sort(a) FROM sets").await, "{1,NULL}");
    assert_eq!(session.code("CREATE VIEW sorted AS SELECT array_sort(a) FROM sets").await, "55000");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs the previous release: set SERIATIM_PREVIOUS_BINARY"]
async fn nodes_of_the_previous_release_need_no_new_function() {
    let (mut machines, _) = three_servers(&Release::previous()).await;
    restart(&mut machines, 0, &Release::this()).await;
    let session = machines.until(0, "SELECT true").await;
    assert_eq!(session.code("SELECT * FROM seriatim.commits('log')").await, "55000");
    session.run("SELECT create_distributed_hypertable('log', 'time', 'n', replication_factor => 1)").await;
    session.run("INSERT INTO log (n) SELECT n / 2 FROM generate_series(0, 19) n").await;
    session.run("PREPARE lowest (bigint) AS SELECT n FROM log ORDER BY n FETCH FIRST $1 ROWS WITH TIES").await;
    assert_eq!(session.lines("EXECUTE lowest (3)").await, ["0", "0", "1", "1"]);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs the previous release: set SERIATIM_PREVIOUS_BINARY"]
async fn collate_clauses_of_the_previous_release_work_before_the_upgrade_is_finalized() {
    let (mut machines, _) = three_servers(&Release::previous()).await;
    restart(&mut machines, 0, &Release::this()).await;
    let session = machines.until(0, "SELECT true").await;
    let bytewise = r#"CREATE DOMAIN code AS text COLLATE "POSIX";
        CREATE TABLE words (w text COLLATE "C" CHECK (w COLLATE "default" > 'A'), c code);
        ALTER TABLE words ALTER w TYPE varchar COLLATE "C";
        CREATE UNIQUE INDEX ON words (lower(w COLLATE "C"));
        CREATE INDEX ON words (w COLLATE "en-x-icu");
        CREATE VIEW sorted AS SELECT w COLLATE "C" AS w FROM words ORDER BY c COLLATE "POSIX";
        CREATE TABLE copied AS SELECT w COLLATE "C" AS w FROM words"#;
    session.run(bytewise).await;
    session.take_notices();
    session.run(r#"ALTER TABLE words ADD en text COLLATE "en-x-icu""#).await;
    let notices = session.take_notices();
    assert!(notices.iter().any(|it| it.message().contains("the upgrade is not finalized")), "{notices:?}");
    session.run("INSERT INTO words VALUES ('a', 'a', 'a'), ('B', 'B', 'B')").await;
    let lowest = "SELECT min(en), (SELECT min(w) FROM sorted) FROM words";
    assert_eq!(machines.until(1, "SELECT true").await.value(lowest).await, "B|B");
    let linguistic = r#"ALTER TABLE words ALTER en TYPE text COLLATE "en-x-icu""#;
    assert_eq!(session.code(linguistic).await, "55000");

    for machine in 1..3 {
        restart(&mut machines, machine, &Release::this()).await;
    }
    let session = machines.until(0, &format!("{FINALIZE} > 0")).await;
    session.run(linguistic).await;
    assert_eq!(session.value(lowest).await, "a|B");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs the previous release: set SERIATIM_PREVIOUS_BINARY"]
async fn a_server_of_the_previous_release_meets_no_zone_late_space_column_or_index_of_labels() {
    let (mut machines, _) = three_servers(&Release::previous()).await;
    machines.variables = vec![("SERIATIM_ZONE", "east".to_owned())];
    // The last restart leaves the lead with this release.
    for (machine, release) in [Release::this(), Release::this(), Release::previous()].iter().enumerate() {
        restart(&mut machines, machine, release).await;
    }
    let session = machines.until(0, Machines::THREE_UP).await;
    let zones = "SELECT count(s.zone) FROM seriatim_information.servers s";
    assert_eq!(session.number(zones).await, 0);
    let statements = [
        "CREATE TABLE prometheus (time timestamptz, metric text, labels jsonb, value float8, _series text,
            PRIMARY KEY (_series, time), CONSTRAINT series_key CHECK (is_prometheus_series(_series, metric, labels)))",
        "SELECT create_distributed_hypertable('prometheus', 'time', '_series', 1, replication_factor => 3)",
        "INSERT INTO prometheus (time, metric, labels, value)
         SELECT '2024-01-01', 'up', jsonb_build_object('host', n::text), n FROM generate_series(1, 20) n",
        "SELECT create_distributed_hypertable('log', 'time', replication_factor => 3)",
        "INSERT INTO log (n) SELECT generate_series(1, 100)",
        "SELECT add_dimension('log', by_hash('n', 2))",
        "CREATE INDEX ON log (id)",
        "SELECT reorder_chunk(c) FROM show_chunks('log') c",
        "SELECT reorder_chunk(c) FROM show_chunks('prometheus') c",
    ];
    for statement in statements {
        session.run(statement).await;
    }
    let old_dir = machines.data_dir(2).join("dn3");
    until_true("an index", async || !files_with_extension(&old_dir, "index").is_empty()).await;
    let answers = r#"SELECT (SELECT sum(n) FROM log WHERE n IN (7, 8, 9)), value
        FROM promql('up{host="12"}', timestamptz '2024-01-01 00:01')"#;
    for machine in 0..3 {
        assert_eq!(machines.until(machine, "SELECT true").await.value(answers).await, "24|12");
    }

    restart(&mut machines, 2, &Release::this()).await;
    machines.until(0, &format!("{FINALIZE} > 0")).await;
    assert_eq!(machines.until(0, &format!("SELECT ({zones}) = 3")).await.value(answers).await, "24|12");
}

/// Windows need no new format, so they are made before the upgrade is finalized.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs the previous release: set SERIATIM_PREVIOUS_BINARY"]
async fn the_previous_release_copies_reads_and_compacts_windows() {
    let (mut machines, session) = three_servers(&Release::previous()).await;
    let table = "CREATE TABLE readings (time timestamptz NOT NULL, sensor int, n bigint, note text);
        SELECT create_distributed_hypertable('readings', 'time', replication_factor => 2, data_nodes => '{dn1,dn2}');
        ALTER TABLE readings SET (timescaledb.compress, timescaledb.compress_segmentby = 'sensor')";
    let seal = "SELECT compress_chunk(c, true) FROM show_chunks('readings') c";
    session.run(table).await;
    for first in [0, 20_000, 40_000] {
        let insert = format!(
            "INSERT INTO readings SELECT to_timestamp(n), n % 200, n, repeat(md5(n::text), 8)
             FROM generate_series({first}, {first} + 19999) n"
        );
        session.run(&insert).await;
        session.run(seal).await;
    }
    // With little memory, the window has so many segments that the previous release combines them.
    machines.variables = vec![("SERIATIM_MEMORY", "256MiB".to_owned())];
    restart(&mut machines, 0, &Release::this()).await;
    machines.variables.clear();
    let (own_dir, copy_dir) = (machines.data_dir(0).join("dn1"), machines.data_dir(2).join("dn3"));
    let manifest = || String::from_utf8_lossy(&std::fs::read(own_dir.join("MANIFEST")).unwrap()).into_owned();
    until_true("a window of four segments", async || manifest().contains(r#""position":3"#)).await;

    let session = machines.until(0, Machines::THREE_UP).await;
    let chunk = session.value("SELECT show_chunks('readings')").await;
    session.run("SELECT attach_data_node('dn3', 'readings')").await;
    session.run("DELETE FROM readings WHERE sensor = 5").await;
    session.run(seal).await;
    session.run(&format!("CALL timescaledb_experimental.copy_chunk('{chunk}', 'dn1', 'dn3')")).await;
    restart(&mut machines, 0, &Release::previous()).await;
    for dir in [own_dir, copy_dir] {
        until_true("a compaction", async || files_with_extension(&dir, "parquet").len() < 4).await;
    }
    let session = machines.until(0, Machines::THREE_UP).await;
    let replicas = "SELECT num_rows FROM seriatim.verify_replicas('readings') WHERE problem IS NULL";
    assert_eq!(session.lines(replicas).await, ["59700"; 3]);
    let sum = session.number("SELECT sum(n)::bigint FROM readings WHERE sensor IN (5, 117)").await;
    assert_eq!(sum, (117..60_000).step_by(200).sum::<i64>());
}

async fn three_servers(release: &Release) -> (Machines, Session) {
    let mut machines = Machines::on_loopback(&["--node-check-interval", "200ms", "--stop-timeout", "25s"]);
    (0..3).for_each(|machine| release.start(&mut machines, machine));
    all_ready(&machines).await;
    let session = machines.until(0, "SELECT true").await;
    let tables = "CREATE TABLE sources (id int PRIMARY KEY); INSERT INTO sources VALUES (1);
        CREATE TABLE log (time timestamptz NOT NULL DEFAULT '2026-01-01', n bigint, id serial, source int DEFAULT 1 REFERENCES sources)";
    session.run(tables).await;
    (machines, session)
}

async fn all_ready(machines: &Machines) {
    for machine in 0..3 {
        machines.until_http(machine, "/readyz", "ready").await;
    }
}

async fn restart(machines: &mut Machines, machine: usize, release: &Release) {
    machines.until_http(machine, "/safe-to-stop", "safe").await;
    tokio::task::block_in_place(|| {
        machines.take(machine).terminate();
        release.start(machines, machine);
    });
    all_ready(machines).await;
}

/// Writes and reads until `is_done`, and returns the numbers that it has written. It repeats a statement only after 40001 or the
/// end of its connection, so a number that is stored twice shows a commit that was not reported.
async fn client(servers: Vec<Config>, own: usize, is_done: Arc<AtomicBool>) -> Vec<usize> {
    let (mut written, mut ticks) = (Vec::new(), tokio::time::interval(std::time::Duration::from_millis(100)));
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    for server in servers.iter().cycle().skip(own) {
        ticks.tick().await;
        let Ok(session) = connect(server).await else { continue };
        loop {
            if is_done.load(Ordering::Relaxed) {
                return written;
            }
            let n = 3 * written.len() + own;
            let insert = format!("INSERT INTO log (n) VALUES ({n})");
            let both = format!("{insert}; SELECT count(*) FROM log WHERE n % 3 = {own}");
            match session.try_rows(if n.is_multiple_of(2) { &both } else { &insert }).await {
                Ok(rows) => {
                    written.push(n);
                    assert!(
                        rows.iter().all(|row| row[0] == Some(written.len().to_string())),
                        "{rows:?} after {written:?}"
                    );
                }
                Err(error) => match error.code().map(|code| code.code()) {
                    Some("40001") => {}
                    Some("57P01") | None => break,
                    Some(_) => panic!("{error:?}"),
                },
            }
            ticks.tick().await;
        }
    }
    unreachable!("the servers are tried in a cycle")
}

async fn upgrade_under_load(old: &Release, new: &Release) {
    let (mut machines, session) = three_servers(old).await;
    session.run("SELECT create_distributed_hypertable('log', 'time', 'n')").await;
    let version = session.value(FINALIZE).await.parse::<u32>().unwrap();
    let (servers, is_done) =
        ((0..3).map(|machine| machines.config(machine)).collect::<Vec<_>>(), Arc::<AtomicBool>::default());
    let clients = [0, 1, 2].map(|own| tokio::spawn(client(servers.clone(), own, Arc::clone(&is_done))));
    for machine in 0..3 {
        restart(&mut machines, machine, new).await;
    }
    restart(&mut machines, 1, old).await;
    let session = machines.until(0, "SELECT true").await;
    let refusal = session.error(FINALIZE).await;
    assert!(refusal.message().contains("server 2 runs the previous release"), "{refusal:?}");
    let is_bare = async || session.lines("EXPLAIN SELECT count(*) FROM log").await.concat().contains("another release");
    assert!(is_bare().await);
    restart(&mut machines, 1, new).await;
    assert!(!is_bare().await);
    machines.until(2, &format!("{FINALIZE} = {}", version + 1)).await;
    is_done.store(true, Ordering::Relaxed);
    let mut written = BTreeSet::new();
    for client in clients {
        written.extend(client.await.unwrap());
    }
    assert_eq!(
        session.lines("SELECT n FROM log ORDER BY n").await,
        written.iter().map(usize::to_string).collect::<Vec<_>>()
    );
    assert_eq!(session.number("SELECT count(*) - count(DISTINCT id) FROM log").await, 0);

    let leader = (0..3).find(|machine| machines.leads(*machine)).unwrap();
    machines.take(leader).kill();
    let dir = machines.data_dir(leader);
    let (mut node, mut coordinator) = (command_of(&old.program), command_of(&old.program));
    node.args(["node", "--node-addr", "127.0.0.1:0", "--data-dir"]).arg(dir.join(format!("dn{}", leader + 1)));
    coordinator.args(["coordinator", "--trust", "--sql-addr", "127.0.0.1:0", "--data-dir"]).arg(&dir);
    // A real release need not change the format of the nodes.
    for (command, kind) in new.poses_as_next.then_some((node, "node")).into_iter().chain([(coordinator, "sql")]) {
        let refusal =
            Process::try_start(command, &format!("{kind} listening on "), &dir.with_extension(kind)).err().unwrap();
        assert!(refusal.contains("has format version"), "{refusal}");
    }
}

async fn stop_and_run_scripts(old: &Release, new: &Release) {
    let (mut machines, session) = three_servers(old).await;
    session.run("SELECT create_distributed_hypertable('log', 'time', 'n', replication_factor => 1)").await;
    session.run("CREATE ROLE visitor").await;
    session.run("SET ROLE visitor").await;
    assert_eq!(session.code(FINALIZE).await, "42501");
    let leader = (0..3).find(|machine| machines.leads(*machine)).unwrap();
    let (follower, last) = ((leader + 1) % 3, (leader + 2) % 3);
    let other = machines.until(last, "SELECT true").await;
    for (machine, release) in [(follower, new), (leader, old)] {
        let own = machines.until(machine, "SELECT true").await;
        let insert = "INSERT INTO log (n) SELECT generate_series(1, 30); SELECT count(*) FROM log";
        for session in [&own, &other] {
            session.run(&format!("BEGIN; {insert}")).await;
        }
        let process = machines.take(machine);
        let stopped = tokio::task::spawn_blocking(move || process.terminate());
        machines.until_http(machine, "/readyz", "not ready: it is stopping").await;
        own.run(&format!("{insert}; COMMIT")).await;
        assert!(own.try_rows(insert).await.is_err());
        // The server has no sessions left, but its node has the only copy of some rows of the other transaction.
        let mut ticks = tokio::time::interval(std::time::Duration::from_millis(500));
        for _ in 0..4 {
            ticks.tick().await;
            other.run(insert).await;
        }
        other.run("COMMIT").await;
        stopped.await.unwrap();
        release.start(&mut machines, machine);
        all_ready(&machines).await;
    }
    assert!(machines.log(leader).contains("hands the lead over"));
    assert_eq!(other.number("SELECT count(*) FROM log").await, 2 * 7 * 30);
    for (machine, names) in [(follower, ["added_defaults", "delete"]), (last, ["sorted_union", "using"])] {
        crate::slt::run_named(&names, &machines.config(machine)).await;
    }
}
