//! Moves from TimescaleDB 2.13 with an access node and two data nodes. `SERIATIM_MULTI_NODE` names the folder of its PostgreSQL's programs.

use super::Move;
use crate::cluster::{Cluster, Member, Polling, Session, Shape, connect, free_addrs, required, scratch_dir, stdout_of};
use crate::loading::import_database::Sides;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tempfile::TempDir;
use tokio_postgres::Config;

const SETTINGS: &str = "-c listen_addresses=127.0.0.1 -c unix_socket_directories= -c shared_preload_libraries=timescaledb \
    -c timescaledb.telemetry_level=off -c wal_level=logical -c max_prepared_transactions=20 -c max_worker_processes=24 -c fsync=off \
    -c timezone=UTC";
/// A crash can leave a prepared transaction on a data node.
const HEAL: &str = "SELECT _timescaledb_functions.remote_txn_heal_data_node(oid) FROM pg_foreign_server";
const NEWEST: &str = "SELECT max(n) FROM events";
const QUESTIONS: [&str; 5] = [
    "TABLE devices ORDER BY 1",
    "TABLE readings ORDER BY 1, 2",
    "TABLE events ORDER BY 1, 2, 3",
    "TABLE hourly ORDER BY 1, 2",
    "TABLE daily ORDER BY 1",
];

/// Server 0 is the access node, and the others are `dn1` and `dn2`.
struct MultiNode {
    dir: TempDir,
    ports: Vec<u16>,
}

impl MultiNode {
    async fn start() -> MultiNode {
        let it = MultiNode { dir: scratch_dir(), ports: free_addrs(3).iter().map(|addr| addr.port()).collect() };
        if is_root() {
            stdout_of(Command::new("chown").arg("postgres").arg(it.dir.path()));
        }
        for server in 0..3 {
            stdout_of(it.command("initdb", server).args([
                "-U",
                "postgres",
                "-E",
                "UTF8",
                "--locale=C",
                "-A",
                "trust",
                "-N",
            ]));
            it.start_server(server);
        }
        connect(it.config(0).dbname("postgres")).await.unwrap().run("CREATE DATABASE metrics").await;
        let session = connect(&it.config(0)).await.unwrap();
        session.run("CREATE EXTENSION timescaledb").await;
        for server in 1..3 {
            session
                .run(&format!("SELECT add_data_node('dn{server}', '127.0.0.1', port => {})", it.ports[server]))
                .await;
        }
        for statement in include_str!("multi_node.sql").split_terminator(";\n") {
            session.run(statement).await;
        }
        it
    }

    fn config(&self, server: usize) -> Config {
        let mut config = Config::new();
        config.host("127.0.0.1").port(self.ports[server]).user("postgres").dbname("metrics");
        config
    }

    fn data_dir(&self, server: usize) -> PathBuf {
        self.dir.path().join(server.to_string())
    }

    /// PostgreSQL refuses to run as root.
    fn command(&self, program: &str, server: usize) -> Command {
        let mut command = Command::new(if is_root() { "runuser" } else { "env" });
        if is_root() {
            command.args(["-u", "postgres", "--"]);
        }
        command.arg(Path::new(&required("SERIATIM_MULTI_NODE")).join(program));
        command.arg("-D").arg(self.data_dir(server)).current_dir("/");
        command
    }

    fn start_server(&self, server: usize) {
        let (options, log) =
            (format!("-p {} {SETTINGS}", self.ports[server]), self.data_dir(server).with_extension("log"));
        stdout_of(self.command("pg_ctl", server).args(["start", "-o", &options, "-l"]).arg(log));
    }

    /// Its processes end at once, and the next start recovers from the WAL.
    fn kill(&self, server: usize) {
        // This fails only when it has ended already.
        let _ = self.command("pg_ctl", server).args(["stop", "-m", "immediate"]).output();
    }

    /// The access node of TimescaleDB 2.13 crashes and restarts whenever a write finds a data node down. So this session is opened
    /// once the writer commits again.
    async fn connect_after_recovery(&self) -> Session {
        let (mut polling, mut first) = (Polling::with_pause_ms(200, 120), None);
        loop {
            if let Ok(session) = connect(&self.config(0)).await
                && session.try_rows(HEAL).await.is_ok()
                && let Ok(newest) = session.try_rows(NEWEST).await
                && *first.get_or_insert_with(|| newest.clone()) != newest
            {
                return session;
            }
            polling.pause(|| "the source's writer has not recovered".to_owned()).await;
        }
    }

    async fn slots_count(&self, server: usize) -> i64 {
        connect(&self.config(server)).await.unwrap().number("SELECT count(*) FROM pg_replication_slots").await
    }

    async fn target(&self) -> Move {
        let sides = Sides::between(self.config(0), Cluster::start(Shape::Processes).await).await;
        Move { follower: None, sides, dir: scratch_dir(), report: String::new() }
    }
}

impl Drop for MultiNode {
    fn drop(&mut self) {
        (0..3).for_each(|server| self.kill(server));
    }
}

fn is_root() -> bool {
    scratch_dir().path().metadata().unwrap().uid() == 0
}

/// Inserts, updates and deletes on both data nodes in each transaction. Those fail while a data node is down.
async fn write(config: Config, is_over: Arc<AtomicBool>) {
    let mut session = connect(&config).await.unwrap();
    let (start, mut polling) = (session.value("SELECT current_date - 2").await, Polling::with_pause_ms(100, 3600));
    for n in (0..).take_while(|_| !is_over.load(Ordering::Relaxed)) {
        // TimescaleDB changes no rows unless constants exclude the compressed chunks.
        let time = |n: i32| format!("timestamptz '{start}' + interval '{} seconds'", n * 3607 % 100_000);
        let (recent, device) = (format!("time >= '{start}'"), n % 8);
        let mut statements = format!(
            "INSERT INTO readings SELECT {}, device, {n} FROM generate_series(0, 7) device; \
             UPDATE readings SET v = v + 1 WHERE {recent} AND time = {}; \
             DELETE FROM readings WHERE {recent} AND time = {} AND device = {device}; \
             INSERT INTO events VALUES ({0}, {device}, {n}); UPDATE devices SET writes = writes + 1 WHERE id = {device}",
            time(n),
            time(n - 2),
            time(n - 3)
        );
        if n % 50 == 49 {
            statements += &format!("; DELETE FROM events WHERE {recent} AND n = {}", n - 5);
        }
        if let Err(error) = session.try_rows(&statements).await {
            // The access node may have crashed too.
            println!("the writer: {error:?}");
            session = connect(&config).await.unwrap_or(session);
        }
        polling.pause(|| "the move takes too long".to_owned()).await;
    }
}

/// Starts the follower again whenever it has stopped, until the writer has made progress and that has arrived on every slot.
async fn supervise(it: &mut Move) {
    let (wanted, mut polling) = (it.sides.source.number(NEWEST).await + 10, Polling::with_pause_ms(200, 180));
    let arrived = format!(
        "SELECT 1 FROM events WHERE n > {wanted} AND EXISTS (SELECT FROM readings WHERE v > {wanted} AND time > current_date - 2)"
    );
    while !it.sides.target.try_rows(&arrived).await.is_ok_and(|rows| !rows.is_empty()) {
        it.sides.source.run(HEAL).await;
        if it.follower.is_none() || it.outcome().is_some() {
            println!("{}", it.said());
            it.follow("");
        }
        polling.pause(|| it.said()).await;
    }
}

/// The source's next refresh makes its aggregates what those here are already.
async fn check(it: &Move) {
    for job in [1000, 1001] {
        it.sides.source.run(&format!("CALL run_job({job})")).await;
    }
    it.sides.agree(&QUESTIONS).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs multi-node: set SERIATIM_MULTI_NODE"]
async fn a_cluster_without_writers_is_imported_in_one_run() {
    let source = MultiNode::start().await;
    let mut it = source.target().await;
    // Swapped addresses would apply the changes of the wrong replicas.
    let swapped = format!("--source-data-node dn1=postgres://postgres:hush@127.0.0.1:{}/metrics", source.ports[2]);
    it.import(&format!("--follow {swapped}"), false, "is another database").await;
    it.import("", true, "public.hourly: filled; rows copied: 192").await;
    assert!(!it.report.contains("note:"), "{}", it.report);
    check(&it).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs multi-node: set SERIATIM_MULTI_NODE"]
async fn rows_and_aggregates_are_equal_after_writes_housekeeping_and_kills() {
    let source = MultiNode::start().await;
    let (mut it, is_over) = (source.target().await, Arc::new(AtomicBool::new(false)));
    let writer = tokio::spawn(write(source.config(0), Arc::clone(&is_over)));
    it.follow("");
    it.until("the comparison", async |it| it.said().contains("all rows are compared")).await;
    assert!(it.said().contains("public.daily: filled"), "{}", it.said());

    // This row lies before the policy's window, so the aggregates do not count it.
    it.sides.source.run("INSERT INTO readings VALUES (current_date - 6 + interval '1 minute', 1, 1000)").await;
    for statement in [
        // This can meet the importer in a deadlock across the data nodes.
        "SELECT compress_chunk(c, true) FROM show_chunks('readings', older_than => current_date - 4) c",
        "SELECT drop_chunks('readings', older_than => current_date - 11)",
        "CALL run_job(1000)",
        // The access node now reads the other replica of each chunk that is being written to.
        "SELECT _timescaledb_functions.set_chunk_default_data_node(c, CASE srvname WHEN 'dn1' THEN 'dn2' ELSE 'dn1' END::name) \
         FROM show_chunks('readings', newer_than => current_date - 3) c JOIN pg_foreign_table ON ftrelid = c \
             JOIN pg_foreign_server s ON s.oid = ftserver",
    ] {
        it.sides.source.run(statement).await;
    }
    supervise(&mut it).await;
    it.follower = None;
    let chunk = "SELECT format('%L, %L, %L', chunk_schema || '.' || chunk_name, data_nodes[1], \
        CASE data_nodes[1] WHEN 'dn1' THEN 'dn2' ELSE 'dn1' END) \
        FROM timescaledb_information.chunks WHERE hypertable_name = 'events' ORDER BY range_start LIMIT 1";
    let chunk = it.sides.source.value(chunk).await;
    it.sides.source.run(&format!("CALL timescaledb_experimental.move_chunk({chunk})")).await;
    supervise(&mut it).await;

    source.kill(1);
    it.until("the stop", async |it| it.outcome() == Some(false)).await;
    source.start_server(1);
    it.sides.source = source.connect_after_recovery().await;
    supervise(&mut it).await;

    it.sides.cluster.kill_and_restart(Member::Node(0));
    it.sides.target = it.sides.cluster.connect_after_recovery().await;
    it.sides.target.run("SET TimeZone = 'UTC'").await;
    supervise(&mut it).await;
    it.follower = None;
    it.import("--finish", false, "is still being written to").await;

    is_over.store(true, Ordering::Relaxed);
    writer.await.unwrap();
    it.import("--finish", true, "on the data node dn2 is dropped").await;
    println!("{}", it.report);
    check(&it).await;
    for server in 0..3 {
        assert_eq!(source.slots_count(server).await, 0);
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs multi-node: set SERIATIM_MULTI_NODE"]
async fn a_replica_stands_in_for_a_data_node_that_stays_down() {
    let source = MultiNode::start().await;
    let mut it = source.target().await;
    it.sides.source.run("DROP TABLE events").await;
    it.follow("");
    it.until("the comparison", async |it| it.said().contains("all rows are compared")).await;
    source.kill(2);
    it.until("the stop", async |it| it.outcome() == Some(false)).await;

    it.sides.source = connect(&source.config(0)).await.unwrap();
    it.sides.source.run("SELECT alter_data_node('dn2', available => false)").await;
    it.follow("");
    it.until_all_equal().await;
    it.sides.source.run("INSERT INTO readings SELECT current_date - 3 + interval '1 minute', id, 5 FROM devices").await;
    it.until_all_equal().await;
    it.import("--finish", true, "note: the data node dn2 may keep its WAL").await;
    it.until_all_equal().await;
    assert_eq!(source.slots_count(1).await, 0);
}
