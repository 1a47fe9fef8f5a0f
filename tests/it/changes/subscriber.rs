//! A PostgreSQL subscriber and `pg_recvlogical` get every commit once and in order, while leaders are killed and chunks move.

use crate::backups::backup;
use crate::cluster::{Cluster, Member, Session, Shape, connect, postgres, scratch_database, scratch_dir};
use crate::replicas::{until, until_whole};
use proto::Lsn;
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::time::Duration;
use tokio_postgres::Config;
use tokio_util::sync::CancellationToken;

const TABLES: &str = "CREATE TABLE counter (id integer PRIMARY KEY, n integer);
    CREATE TABLE readings (n integer NOT NULL, device integer);
    CREATE TABLE seats (id integer PRIMARY KEY, guest integer UNIQUE);
    CREATE TABLE finished (n integer)";
/// A subscriber copies a table that has a row filter with `FROM ONLY`.
const SOURCE: &str = "SELECT create_distributed_hypertable('readings', 'n', 'device', chunk_time_interval => 100);
    INSERT INTO counter VALUES (1, 0); INSERT INTO seats VALUES (0, 0), (1, 1);
    CREATE PUBLICATION p FOR TABLE counter, readings WHERE (device >= 0), seats, finished";
/// The subscriber notes each step of the counter.
const TARGET: &str = "CREATE TABLE steps (step integer);
    CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO public.steps VALUES (NEW.n - OLD.n); RETURN NULL; END';
    CREATE TRIGGER note AFTER UPDATE ON counter FOR EACH ROW EXECUTE FUNCTION note(); ALTER TABLE counter ENABLE ALWAYS TRIGGER note";
/// The guests swap their seats in each one.
const TRANSACTION: &str = "UPDATE counter SET n = n + 1; DELETE FROM readings WHERE device = 0;
    INSERT INTO readings SELECT n, device FROM counter, generate_series(0, 3) device;
    UPDATE seats SET guest = guest + 2; UPDATE seats SET guest = 3 - guest";
const CONTENTS: &str = "TABLE counter; SELECT * FROM readings ORDER BY 1, 2; SELECT * FROM seats ORDER BY 1";
const PAUSE: Duration = Duration::from_millis(50);

/// The lines of the transaction that counts to `n`.
fn lines_of(n: i64) -> Vec<String> {
    let mut lines = Vec::from_iter((n > 1).then(|| format!("readings: DELETE: n={} device=0", n - 1)));
    lines.extend((0..2).map(|id| format!("seats: DELETE: id={id}")));
    lines.push(format!("counter: UPDATE: id=1 n={n}"));
    lines.extend((0..4).map(|device| format!("readings: INSERT: n={n} device={device}")));
    lines.extend((0..2).map(|id| format!("seats: INSERT: id={id} guest={}", (id + n) % 2)));
    lines
}

async fn write(config: Config) {
    let mut ticks = tokio::time::interval(PAUSE);
    loop {
        ticks.tick().await;
        let Ok(session) = connect(&config).await else { continue };
        while session.try_rows(TRANSACTION).await.is_ok() {}
    }
}

fn recvlogical(source: &str) -> Command {
    let mut command = Command::new("pg_recvlogical");
    command.args(["--dbname", source, "--slot", "lines", "--no-loop"]);
    command
}

/// The commits before the one that writes to `finished`. After each failure it names the end of its last commit.
fn receive(source: &str, given_up: &CancellationToken) -> Vec<Vec<String>> {
    let (mut commits, mut position, mut is_finished) = (Vec::new(), Lsn(0), false);
    while !is_finished && !given_up.is_cancelled() {
        let mut command = recvlogical(source);
        command.args([
            "--start",
            "--file=-",
            "--fsync-interval=1",
            "--status-interval=1",
            &format!("--startpos={position}"),
        ]);
        let (mut child, mut lines) = (command.stdout(Stdio::piped()).spawn().unwrap(), Vec::new());
        for line in BufReader::new(child.stdout.take().unwrap()).lines().map(Result::unwrap) {
            if let Some(xid) = line.strip_prefix("COMMIT ") {
                position = Lsn(((xid.parse::<u64>().unwrap() + 1) << 20) - 1);
                commits.push(std::mem::take(&mut lines));
            } else if line.starts_with("table public.finished") {
                is_finished = true;
                child.kill().unwrap();
                break;
            }
            lines.extend(line.strip_prefix("table public.").map(|line| line.replace("[integer]:", "=")));
        }
        child.wait().unwrap();
    }
    commits
}

/// Moves a replica of the counter, and of the two newest chunks, to the third node.
async fn move_chunks(session: &Session) {
    until_whole(session).await;
    let moves = "SELECT format('%L, %L, %L', coalesce('_timescaledb_internal.' || chunk_name, table_name), min(node_name::text),
            'dn' || 6 - sum(right(node_name, 1)::integer))
        FROM seriatim_information.replicas WHERE table_name IN ('counter', 'readings')
        GROUP BY table_name, chunk_name HAVING count(*) = 2 ORDER BY table_name, length(chunk_name) DESC, chunk_name DESC LIMIT 3";
    for arguments in session.lines(moves).await {
        session.run(&format!("CALL timescaledb_experimental.move_chunk({arguments})")).await;
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs PostgreSQL"]
async fn every_commit_arrives_once_and_in_order() {
    let failovers_count = std::env::var("SERIATIM_FAULTS").map_or(1, |count| count.parse::<usize>().unwrap());
    let mut cluster = Cluster::start_with(Shape::Group, &["--node-check-interval", "200ms", "--history", "0s"]).await;
    cluster.add_node().await;
    let (mut session, target) = (cluster.led().await, connect(&scratch_database(&postgres()).await).await.unwrap());
    for statements in ["SELECT seriatim.set_default_replication_factor(2)", TABLES, SOURCE] {
        session.run(statements).await;
    }
    // The subscriber begins at the leader, and `pg_recvlogical` at another server.
    let leader = cluster.leader().await;
    let [first, second] = [leader, leader + 1].map(|first| {
        let ports = [0, 1, 2].map(|at| cluster.config_of((first + at) % 3).get_ports()[0].to_string()).join(",");
        format!("host={0},{0},{0} port={ports} user=postgres dbname=postgres", cluster.sql_addr().ip())
    });
    assert!(recvlogical(&second).arg("--create-slot").status().unwrap().success());
    let given_up = CancellationToken::new();
    let _guard = given_up.clone().drop_guard();
    let receiver = tokio::task::spawn_blocking(move || receive(&second, &given_up));
    let writer = tokio::spawn(write(cluster.config("postgres")));
    until(&session, "SELECT n > 2 FROM counter", &["t"]).await;
    target.run(&format!("{TABLES}; {TARGET}")).await;
    target.run(&format!("CREATE SUBSCRIPTION s CONNECTION '{first}' PUBLICATION p")).await;
    until(&target, "SELECT DISTINCT srsubstate FROM pg_subscription_rel", &["r"]).await;
    for _ in 0..failovers_count {
        move_chunks(&session).await;
        let leader = Member::Coordinator(cluster.leader().await);
        cluster.kill(leader);
        drop(cluster.led().await);
        cluster.restart(leader);
        session = cluster.connect_after_recovery().await;
        let count = session.number("SELECT n::bigint FROM counter").await;
        until(&target, &format!("SELECT n > {count} + 3 FROM counter"), &["t"]).await;
    }
    // The writer's last transaction commits before this one, or fails.
    writer.abort();
    session.run("ALTER TABLE counter ADD CHECK (n < 0) NOT VALID; INSERT INTO finished VALUES (1)").await;
    until(&target, "TABLE finished", &["1"]).await;
    target.run("DROP SUBSCRIPTION s").await;
    assert_eq!(target.lines(CONTENTS).await, session.lines(CONTENTS).await);
    assert_eq!(target.lines("SELECT DISTINCT step FROM steps").await, ["1"]);
    assert_eq!(session.lines("SELECT slot_name FROM pg_replication_slots").await, ["lines"]);
    let count = session.number("SELECT n::bigint FROM counter").await;
    assert_eq!(receiver.await.unwrap(), (1..=count).map(lines_of).collect::<Vec<_>>());
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs PostgreSQL"]
async fn a_subscriber_has_our_rows_after_chunks_are_put_back() {
    let (dir, cluster) = (scratch_dir(), Cluster::start(Shape::Embedded).await);
    let (session, target) = (cluster.connect().await, connect(&scratch_database(&postgres()).await).await.unwrap());
    let (place, addr) = (dir.path().to_str().unwrap(), cluster.sql_addr());
    session.run(TABLES).await;
    session.run(SOURCE).await;
    session.run("INSERT INTO readings SELECT n, n % 4 FROM generate_series(0, 299, 7) n").await;
    target.run(TABLES).await;
    let source = format!("host={} port={} user=postgres dbname=postgres", addr.ip(), addr.port());
    target.run(&format!("CREATE SUBSCRIPTION s CONNECTION '{source}' PUBLICATION p")).await;
    until(&target, "SELECT DISTINCT srsubstate FROM pg_subscription_rel", &["r"]).await;
    for way in ["history", "backup", "after a truncation"] {
        let call = format!("CALL seriatim.restore_chunks('readings', '{}'", session.value("SELECT now()").await);
        backup::run(&cluster, &[], &["backup", place]).unwrap();
        session.run("SELECT drop_chunks('readings', 200)").await;
        session.run("INSERT INTO readings VALUES (1, 1)").await;
        match way {
            "history" => {
                assert_eq!(
                    session.code(&format!("BEGIN; {call}); DELETE FROM readings WHERE n = 7; COMMIT")).await,
                    "0A000"
                );
                session.run(&format!("{call})")).await;
            }
            "backup" => {
                backup::run(&cluster, &[], &["restore", place, "--table", "readings", "--chunks"]).unwrap();
            }
            _ => {
                session.run("TRUNCATE readings").await;
                assert_eq!(session.code(&format!("{call})")).await, "55000");
                session.run(&format!("{call}, publish => true)")).await;
            }
        }
        assert_eq!(session.run("UPDATE readings SET n = n + 1 WHERE n BETWEEN 7 AND 13").await, 1);
        let mark = session.value("UPDATE counter SET n = n + 1 RETURNING n").await;
        until(&target, "SELECT n FROM counter", &[&mark]).await;
        assert_eq!(target.lines(CONTENTS).await, session.lines(CONTENTS).await, "{way}");
    }
    target.run("DROP SUBSCRIPTION s").await;
}
