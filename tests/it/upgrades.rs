//! Rolling upgrades, and the clean stop that they rest on. Each case runs from this build to one that poses as the next
//! release, and from the binary of the previous release to this build.

use crate::cluster::{Machines, Process, Session, binary_path, command_of, connect, required};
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
        INSERT INTO notes VALUES ('A', '(1,2)', '(3,101)'); CREATE EXTENSION vector; CREATE EXTENSION pg_cron;
        CREATE TABLE ships (name text COLLATE \"de-x-icu\" UNIQUE NULLS NOT DISTINCT, profile vector(3),
            words tsvector GENERATED ALWAYS AS (to_tsvector('english', name)) STORED);
        INSERT INTO ships VALUES ('Zander'), ('aal'); SELECT cron.schedule('0 0 29 2 *', 'SELECT 1')";
    machines.until(0, "SELECT true").await.run(definitions).await;
    restart(&mut machines, 0, &Release::previous()).await;
    let session = machines.until(0, "SELECT true").await;
    assert_eq!(session.value("SELECT * FROM notes WHERE note = 'a'").await, "A|(1,2)|(3,101)");
    assert_eq!(session.value("SELECT min(name) FROM ships").await, "aal");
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
async fn nodes_of_the_previous_release_need_no_new_function() {
    let (mut machines, _) = three_servers(&Release::previous()).await;
    restart(&mut machines, 0, &Release::this()).await;
    let session = machines.until(0, "SELECT true").await;
    session.run("SELECT create_distributed_hypertable('log', 'time', 'n', replication_factor => 1)").await;
    session.run("INSERT INTO log (n) SELECT n / 2 FROM generate_series(0, 19) n").await;
    session.run("PREPARE lowest (bigint) AS SELECT n FROM log ORDER BY n FETCH FIRST $1 ROWS WITH TIES").await;
    assert_eq!(session.lines("EXECUTE lowest (3)").await, ["0", "0", "1", "1"]);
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
