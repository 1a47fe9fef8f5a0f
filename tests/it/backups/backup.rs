//! `seriatim backup` and `seriatim restore`, and transactions in the past.

use crate::bank::{Bank, Clients};
use crate::cluster::{
    Cluster, Member, Process, Session, Shape, binary, connect, flip_a_bit, outcome_of, required, result_of, scratch_dir,
};
use arrow::array::{ArrayRef, Int32Array, RecordBatch};
use bytes::Bytes;
use dice::Dice;
use flate2::read::GzDecoder;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

/// What it printed, or why it failed.
pub fn run(cluster: &Cluster, variables: &[(&str, &str)], arguments: &[&str]) -> Result<String, String> {
    let mut command = binary();
    command.envs(variables.iter().copied()).args(arguments).args(["--sql-addr", &cluster.sql_addr().to_string()]);
    result_of(tokio::task::block_in_place(|| command.output().unwrap()))
}

pub fn layers(repository: &str) -> Vec<PathBuf> {
    let paths = |dir: PathBuf| std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    paths(Path::new(repository).join("chunks")).flat_map(paths).collect()
}

pub fn manifests(repository: &str) -> Vec<PathBuf> {
    std::fs::read_dir(Path::new(repository).join("backups")).unwrap().map(|entry| entry.unwrap().path()).collect()
}

/// What `--verify` printed, if it found damage. It is given no cluster.
fn damage(repository: &str) -> Option<String> {
    let output = tokio::task::block_in_place(|| binary().args(["backup", repository, "--verify"]).output().unwrap());
    (!output.status.success()).then(|| String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

/// 20,000 rows in six chunks.
async fn fill(session: &Session) {
    for statement in [
        "CREATE TABLE t (time timestamptz NOT NULL, device integer, v bigint, pad text, UNIQUE (device, time))",
        "SELECT create_distributed_hypertable('t', 'time', 'device'); ALTER TABLE t SET (timescaledb.compress)",
        "INSERT INTO t SELECT timestamptz '2024-01-01' + n * interval '1 minute', n % 10, n, md5(n::text) FROM generate_series(1, 20000) n",
        "SELECT compress_chunk(c) FROM show_chunks('t') c",
    ] {
        session.run(statement).await;
    }
}

const SUM: &str = "SELECT count(*), sum(v) FROM t";

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_cluster_comes_back_on_other_nodes_as_it_was_at_any_backup() {
    let (dir, source) = (scratch_dir(), Cluster::start(Shape::Embedded).await);
    let (place, session) = (dir.path().to_str().unwrap(), source.connect().await);
    fill(&session).await;
    for statement in [
        "CREATE ROLE reader LOGIN; GRANT SELECT ON t TO reader",
        "CREATE TYPE mood AS ENUM ('low', 'high'); CREATE TEMPORARY TABLE scratch AS SELECT 1",
        "CREATE TABLE notes (id serial PRIMARY KEY, mood mood, price numeric, gone text, twice integer GENERATED ALWAYS AS (id * 2) STORED)",
        "INSERT INTO notes (mood, price) VALUES ('low', 1.50), ('high', NULL)",
        "ALTER TABLE notes DROP gone; ALTER TABLE notes ADD later text COLLATE unicode NOT NULL DEFAULT 'x'",
        "CREATE VIEW total AS SELECT sum(v) FROM t; SELECT add_retention_policy('t', interval '100 years')",
        "CREATE DATABASE other",
    ] {
        session.run(statement).await;
    }
    connect(&source.config("other")).await.unwrap().run("CREATE TABLE there AS SELECT 42 AS n").await;
    let first = run(&source, &[], &["backup", place]).unwrap();
    assert!(first.contains("9 of 9 chunks written"), "{first}");
    assert!(run(&source, &[], &["backup", place]).unwrap().contains("0 of 9 chunks written, 0 bytes"));
    session
        .run("DELETE FROM t WHERE v = 10; UPDATE t SET v = 0 WHERE v = 20; UPDATE notes SET later = 'y' WHERE id = 2")
        .await;
    let second = run(&source, &[], &["backup", place]).unwrap();
    let bytes = |said: &str| said.rsplit(' ').nth(1).unwrap().parse::<u64>().unwrap();
    assert!(second.contains("2 of 9 chunks") && bytes(&second) * 20 < bytes(&first), "{first}{second}");
    assert!(run(&source, &[], &["restore", place]).unwrap_err().contains("this cluster is in use"));

    let earlier = Cluster::start(Shape::Embedded).await;
    let names = run(&earlier, &[], &["restore", place, "--list"]).unwrap();
    assert!(run(&earlier, &[], &["restore", place, "--at", "2001-01-01"]).unwrap_err().contains("no backup that old"));
    run(&earlier, &[], &["restore", place, "--at", names.lines().next().unwrap()]).unwrap();
    assert_eq!(earlier.connect().await.lines(SUM).await, ["20000|200010000"]);

    session.run("CREATE TABLE brief AS SELECT 1").await;
    run(&source, &[], &["backup", place]).unwrap();
    session.run("DROP TABLE brief").await;
    let before = layers(place).len();
    assert_eq!(run(&source, &[], &["backup", place, "--keep", "1"]).unwrap().matches("removed").count(), 4);
    assert!(layers(place).len() < before);

    let mut target = Cluster::start(Shape::Processes).await;
    target.add_node().await;
    target.connect().await.run("SELECT seriatim.set_default_replication_factor(2)").await;
    run(&target, &[], &["restore", place]).unwrap();
    // Its own counters must not give the backup's numbers again.
    target.connect().await.run("CREATE TABLE newer AS SELECT 7 AS n").await;
    [Member::Coordinator(0), Member::Node(0)].into_iter().for_each(|member| target.kill(member));
    target.restart(Member::Coordinator(0));
    let restored = target.connect_after_recovery().await;
    assert_eq!(restored.lines(SUM).await, ["19999|200009970"]);
    assert_eq!(
        restored.lines("SELECT * FROM notes ORDER BY id").await,
        session.lines("SELECT * FROM notes ORDER BY id").await
    );
    for query in [
        "SELECT * FROM total",
        "SELECT chunk_name, range_start, is_compressed FROM timescaledb_information.chunks ORDER BY 1",
        "SELECT job_id, proc_name, config FROM timescaledb_information.jobs",
        "SELECT has_table_privilege('reader', 't', 'SELECT'), has_table_privilege('reader', 'notes', 'SELECT')",
    ] {
        assert_eq!(restored.lines(query).await, session.lines(query).await, "{query}");
    }
    assert_eq!(restored.lines("SELECT later FROM notes WHERE later < 'Y' ORDER BY id").await, ["x", "y"]);
    assert!(restored.number("INSERT INTO notes (mood) VALUES ('low') RETURNING id::bigint").await > 2);
    assert_eq!(restored.code("INSERT INTO t VALUES ('2024-01-01 00:01', 1)").await, "23505");
    assert_eq!(restored.number("SELECT n::bigint FROM newer").await, 7);
    let slices = "SELECT num_partitions FROM timescaledb_information.dimensions WHERE column_name = 'device'";
    assert_eq!([session.value(slices).await, restored.value(slices).await], ["2", "3"]);
    assert_eq!(connect(&target.config("other")).await.unwrap().number("SELECT n::bigint FROM there").await, 42);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it needs a large load"]
async fn backups_under_load_add_up_to_whole_transactions() {
    let (dir, source) = (scratch_dir(), Cluster::start(Shape::Processes).await);
    let (place, session) = (dir.path().to_str().unwrap(), source.connect().await);
    let bank = Arc::new(Bank::open(&session).await);
    let clients = Clients::start(&bank, &source.configs(), 3, 0, &Dice::new(1));
    let mut acknowledged = bank.acknowledged();
    while acknowledged.len() < 300 && !clients.has_failed() {
        session.run("SELECT compress_chunk(c) FROM show_chunks('ledger') c").await;
        acknowledged = bank.acknowledged();
        run(&source, &[], &["backup", place]).unwrap();
    }
    clients.stop().await;
    let target = Cluster::start(Shape::Embedded).await;
    run(&target, &[], &["restore", place]).unwrap();
    bank.check_copy(&target.connect().await, &acknowledged).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_damaged_backup_leaves_nothing_that_looks_whole() {
    let (dir, source, target) =
        (scratch_dir(), Cluster::start(Shape::Embedded).await, Cluster::start(Shape::Embedded).await);
    let place = dir.path().to_str().unwrap();
    fill(&source.connect().await).await;
    run(&source, &[], &["backup", place]).unwrap();
    let layer = layers(place).into_iter().max().unwrap();
    let whole = std::fs::read(&layer).unwrap();
    let mut flipped = whole.clone();
    flipped[whole.len() / 2] ^= 1;
    // The last frame has 17 bytes with its length.
    for damaged in [&flipped[..], &whole[..whole.len() / 2], &whole[..whole.len() - 17], &[]] {
        std::fs::write(&layer, damaged).unwrap();
        let said = run(&target, &[], &["restore", place]).unwrap_err();
        assert!(said.contains(layer.file_name().unwrap().to_str().unwrap()), "{said}");
        assert_eq!(target.connect().await.code(SUM).await, "55000");
        assert!(damage(place).unwrap().contains(layer.file_name().unwrap().to_str().unwrap()));
    }
    std::fs::remove_file(&layer).unwrap();
    assert!(run(&target, &[], &["restore", place]).unwrap_err().contains("is missing"));
    let status = || printed(&["status", "--sql-addr", &target.sql_addr().to_string()]);
    assert!(status().contains("critical: a restore is unfinished"), "{}", status());
    assert!(run(&source, &[], &["backup", place]).unwrap().contains("1 of 6 chunks written"));
    run(&target, &[], &["restore", place]).unwrap();
    assert!(!status().contains("unfinished"), "{}", status());
    assert_eq!(target.connect().await.lines(SUM).await, ["20000|200010000"]);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_backup_does_not_build_on_a_damaged_file() {
    let (dir, source, target) =
        (scratch_dir(), Cluster::start(Shape::Embedded).await, Cluster::start(Shape::Embedded).await);
    let (place, session) = (dir.path().to_str().unwrap(), source.connect().await);
    session.run("CREATE TABLE a AS SELECT generate_series(1, 1000) AS n; CREATE TABLE b AS SELECT * FROM a").await;
    run(&source, &[], &["backup", place]).unwrap();
    assert_eq!(damage(place), None);

    flip_a_bit(&layers(place)[0]);
    assert!(run(&source, &[], &["backup", place]).unwrap().contains("1 of 2 chunks written"));
    assert!(damage(place).unwrap().contains("1 of 2 backups are damaged"));
    assert!(run(&source, &[], &["backup", place, "--keep", "1"]).unwrap().contains("0 of 2 chunks written"));
    assert_eq!(damage(place), None);

    std::fs::write(&layers(place)[0], b"").unwrap();
    let said = run(&source, &[], &["backup", place, "--trust-base", "--keep", "1"]).unwrap();
    assert!(said.contains("1 of 2 chunks written"), "{said}");

    flip_a_bit(&manifests(place)[0]);
    assert!(damage(place).unwrap().contains(".json.gz is damaged"));
    assert!(run(&source, &[], &["backup", place, "--keep", "1"]).unwrap().contains("2 of 2 chunks written"));
    assert_eq!(damage(place), None);

    flip_a_bit(&layers(place)[0]);
    assert!(run(&target, &[], &["restore", place]).unwrap_err().contains("--skip-damaged"));
    let said = run(&target, &[], &["restore", place, "--skip-damaged"]).unwrap();
    assert_eq!(said.matches("left out chunk").count(), 1, "{said}");
    let counts = target.connect().await.lines("SELECT count(*) FROM a; SELECT count(*) FROM b").await;
    assert_eq!(counts, if said.contains("table public.a") { ["0", "1000"] } else { ["1000", "0"] });
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn the_newest_backup_has_one_history_whatever_directories_and_clocks_did() {
    let (dir, aside, mut source) = (scratch_dir(), scratch_dir(), Cluster::start(Shape::Embedded).await);
    let (place, process) = (dir.path().to_str().unwrap(), Member::Coordinator(0));
    let (data, copy) = (source.data_dir(process), aside.path().join("data"));
    source.connect().await.run("CREATE TABLE t AS SELECT 'before the copy' AS what").await;
    source.terminate(process);
    assert!(Command::new("cp").arg("-a").arg(&data).arg(&copy).status().unwrap().success());
    source.restart(process);
    source.connect_after_recovery().await.run("INSERT INTO t VALUES ('given up')").await;
    run(&source, &[], &["backup", place]).unwrap();
    source.terminate(process);
    std::fs::remove_dir_all(&data).unwrap();
    std::fs::rename(&copy, &data).unwrap();
    source.restart(process);
    let session = source.connect_after_recovery().await;
    for _ in 0..5 {
        session.run("INSERT INTO t VALUES ('after going back')").await;
    }
    run(&source, &[], &["backup", place, "--keep", "1"]).unwrap();

    // As if the clock had been in 2096.
    let manifest = manifests(place).remove(0);
    let (_, rest) = manifest.file_name().unwrap().to_str().unwrap().split_once('-').unwrap();
    std::fs::rename(&manifest, manifest.with_file_name(format!("4000000000000000-{rest}"))).unwrap();
    session.run("INSERT INTO t VALUES ('last')").await;
    run(&source, &[], &["backup", place]).unwrap();
    let target = Cluster::start(Shape::Embedded).await;
    run(&target, &[], &["restore", place]).unwrap();
    let counts = target.connect().await.lines("SELECT what, count(*) FROM t GROUP BY 1 ORDER BY 1").await;
    assert_eq!(counts, ["after going back|5", "before the copy|1", "last|1"]);
    assert!(run(&source, &[], &["backup", place, "--keep", "2"]).unwrap().contains("removed 2096"));
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_column_that_was_added_with_a_long_default_is_restored() {
    let (dir, source) = (scratch_dir(), Cluster::start(Shape::Embedded).await);
    let (place, session) = (dir.path().to_str().unwrap(), source.connect().await);
    session.run("CREATE TABLE t AS SELECT generate_series(1, 20000) AS n").await;
    session.run(&format!("ALTER TABLE t ADD note text DEFAULT '{}'", "n".repeat(4000))).await;
    run(&source, &[], &["backup", place]).unwrap();
    let target = Cluster::start_with(Shape::Embedded, &["--write-memory-mib", "64"]).await;
    run(&target, &[], &["restore", place]).unwrap();
    assert_eq!(target.connect().await.number("SELECT sum(length(note)) FROM t").await, 80_000_000);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn files_are_private_and_leftovers_are_removed() {
    let (dir, source) = (scratch_dir(), Cluster::start(Shape::Embedded).await);
    let place = dir.path().to_str().unwrap();
    std::fs::set_permissions(place, std::fs::Permissions::from_mode(0o755)).unwrap();
    source.connect().await.run("CREATE TABLE t AS SELECT 1 AS n").await;
    run(&source, &[], &["backup", place]).unwrap();
    let (layer, manifest) = (layers(place).remove(0), manifests(place).remove(0));
    for file in [&layer, &manifest] {
        let modes = [file.as_path(), file.parent().unwrap()].map(|path| path.metadata().unwrap().permissions().mode());
        assert_eq!(modes.map(|mode| mode & 0o777), [0o600, 0o700], "{}", file.display());
    }

    // What a backup that was killed leaves: a finished layer and an unfinished one.
    for name in ["1-0-7-7", "2-0-7-7#1"] {
        std::fs::write(layer.with_file_name(name), b"rows").unwrap();
    }
    let foreign = dir.path().join("chunks/another-cluster/1-0-7");
    std::fs::create_dir(foreign.parent().unwrap()).unwrap();
    std::fs::write(&foreign, b"rows").unwrap();
    run(&source, &[], &["backup", place, "--keep", "1"]).unwrap();
    assert!(layers(place).len() == 2 && layer.exists() && foreign.exists());
}

/// A statement of `seriatim restore`, with the bytes that follow it.
async fn send(session: &Session, statement: &str, bytes: Bytes) {
    session.copy_in(statement, bytes).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn only_the_restore_that_began_last_writes_to_the_cluster() {
    let (dir, source, mut target) =
        (scratch_dir(), Cluster::start(Shape::Embedded).await, Cluster::start(Shape::Embedded).await);
    let (place, session) = (dir.path().to_str().unwrap(), source.connect().await);
    session.run("CREATE TABLE t AS SELECT 1 AS n; CREATE SEQUENCE s").await;
    let rows = format!("RESTORE ROWS OF {}", session.value("SELECT oid FROM pg_class WHERE relname = 't'").await);
    run(&source, &[], &["backup", place]).unwrap();
    let manifest = manifests(place).remove(0);
    let manifest: serde_json::Value =
        serde_json::from_reader(GzDecoder::new(std::fs::File::open(manifest).unwrap())).unwrap();
    let catalog = Bytes::from(manifest["catalog"].as_str().unwrap().to_owned());

    let (early, interrupted) = (target.connect().await, target.connect().await);
    early.run("BEGIN; CREATE ROLE early").await;
    send(&interrupted, "RESTORE CATALOG", catalog.clone()).await;
    assert_eq!(early.code("COMMIT").await, "55000");
    target.kill_and_restart(Member::Coordinator(0));
    let (first, second) = (target.connect_after_recovery().await, target.connect().await);
    assert_eq!(first.error("RESTORE END").await.message(), "the leader has changed during the restore");

    send(&first, "RESTORE CATALOG", catalog.clone()).await;
    for statement in [
        "INSERT INTO t VALUES (2)",
        "DELETE FROM t",
        "TRUNCATE t",
        "CREATE TABLE other (n integer)",
        "CREATE DATABASE other",
        "CREATE ROLE other",
        "SELECT setval('s', 7)",
    ] {
        assert_eq!(second.code(statement).await, "55000", "{statement}");
    }

    // The first restore stalls before a commit.
    let values: ArrayRef = Arc::new(Int32Array::from(vec![1]));
    let batch = RecordBatch::try_from_iter_with_nullable([("n", values, true)]).unwrap();
    let body = proto::ipc::encode_body(&batch).unwrap();
    first.run("BEGIN").await;
    send(&first, &rows, body.clone()).await;
    send(&second, "RESTORE CATALOG", catalog).await;
    assert_ne!(first.code("COMMIT").await, "");
    first.run("ROLLBACK").await;
    assert_eq!(first.code(&rows).await, "55000");
    for statement in ["RESTORE SEQUENCE", "RESTORE SEGMENTS", "RESTORE END"] {
        assert_eq!(first.error(statement).await.message(), "another restore has taken over", "{statement}");
    }
    second.run("BEGIN").await;
    send(&second, &rows, body).await;
    second.run("COMMIT").await;
    second.run("RESTORE END").await;
    assert_eq!(first.lines("SELECT n FROM t").await, ["1"]);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn the_past_can_be_read_and_backed_up() {
    let cluster = Cluster::start_with(Shape::Embedded, &["--history", "1h", "--node-check-interval", "50ms"]).await;
    let session = cluster.connect().await;
    fill(&session).await;
    let mut moments = Vec::new();
    for (statement, sum) in [
        ("INSERT INTO t VALUES ('2024-01-01', 1, 5)", "20001|200010005"),
        ("DELETE FROM t WHERE v > 4", "4|10"),
        ("TRUNCATE t; INSERT INTO t VALUES ('2024-01-01', 1, 7)", "1|7"),
    ] {
        session.run(statement).await;
        moments.push((session.value("SELECT now()").await, sum));
    }
    session.run("DROP TABLE t").await;
    // Time for vacuum, compaction and the removal of files.
    session.run("SELECT pg_sleep(1.5)").await;
    for (time, sum) in &moments {
        assert_eq!(session.lines(&format!("BEGIN AS OF SYSTEM TIME '{time}'; {SUM}")).await, [*sum]);
        assert_eq!(session.code("DELETE FROM t").await, "25006");
        session.run("ROLLBACK").await;
    }
    for (statement, code) in [
        ("BEGIN AS OF SYSTEM TIME '-2 hours'", "72000"),
        ("BEGIN AS OF SYSTEM TIME '2999-01-01'", "22023"),
        ("BEGIN AS OF SYSTEM TIME 'then'", "22007"),
        ("BEGIN; SET TRANSACTION AS OF SYSTEM TIME '-1 second'; SELECT * FROM t", "42P01"),
        ("BEGIN; SELECT 1; SET TRANSACTION AS OF SYSTEM TIME 'now'", "25001"),
        ("BEGIN AS OF SYSTEM TIME 'now'; SET TRANSACTION READ WRITE", "25001"),
        ("SET TRANSACTION AS OF SYSTEM TIME 'now'", "25P01"),
        ("BACKUP CATALOG", "55000"),
        ("RESTORE ROWS OF 16384", "55000"),
    ] {
        assert_eq!(session.code(statement).await, code, "{statement}");
        session.run("ROLLBACK").await;
    }
    let (dir, target) = (scratch_dir(), Cluster::start(Shape::Embedded).await);
    let place = dir.path().to_str().unwrap();
    session.run("CREATE ROLE visitor LOGIN").await;
    assert!(
        run(&cluster, &[], &["backup", place, "-U", "visitor", "-d", "postgres"]).unwrap_err().contains("superuser")
    );
    run(&cluster, &[], &["backup", place, "--as-of", &moments[0].0]).unwrap();
    run(&target, &[], &["restore", place]).unwrap();
    assert_eq!(target.connect().await.lines(SUM).await, [moments[0].1]);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs clients: Python with moto"]
async fn a_bucket_serves_as_a_folder_does() {
    let python = required("SERIATIM_PYTHON");
    let (dir, mut command) = (scratch_dir(), Command::new(python));
    command.arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/clients/s3_server.py"));
    let server = Process::try_start(command, "s3 listening on ", &dir.path().join("log")).unwrap();
    let endpoint = format!("http://{}", server.address());
    let variables = [
        ("AWS_ENDPOINT", &endpoint[..]),
        ("AWS_ALLOW_HTTP", "true"),
        ("AWS_ACCESS_KEY_ID", "test"),
        ("AWS_SECRET_ACCESS_KEY", "test"),
        ("NO_PROXY", "*"),
    ];
    let (source, target) = (Cluster::start(Shape::Embedded).await, Cluster::start(Shape::Embedded).await);
    let session = source.connect().await;
    fill(&session).await;
    // More than is sent in one part.
    let noise = (0..17 << 20).map(|_| rand::random()).collect::<Vec<u8>>();
    session.run("CREATE TABLE large (noise bytea)").await;
    session.client.execute("INSERT INTO large VALUES ($1)", &[&noise]).await.unwrap();
    let refusal =
        run(&source, &[variables[0], variables[2], variables[3], variables[4]], &["backup", "s3://backups/db"]);
    assert!(refusal.unwrap_err().contains("AWS_ALLOW_HTTP"));
    assert!(run(&source, &variables, &["backup", "s3://nowhere/db"]).unwrap_err().contains("NoSuchBucket"));
    run(&source, &variables, &["backup", "s3://backups/db"]).unwrap();
    session.run("DELETE FROM t WHERE v = 10").await;
    assert!(run(&source, &variables, &["backup", "s3://backups/db", "--keep", "1"]).unwrap().contains("1 of 7 chunks"));
    run(&target, &variables, &["restore", "s3://backups/db"]).unwrap();
    let session = target.connect().await;
    assert_eq!(session.lines(SUM).await, ["19999|200009990"]);
    assert!(session.client.query_one("SELECT * FROM large", &[]).await.unwrap().get::<_, Vec<u8>>(0) == noise);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_restored_cluster_runs_no_job_that_can_delete_until_somebody_decides() {
    let (dir, source) = (scratch_dir(), Cluster::start(Shape::Embedded).await);
    let (place, session) = (dir.path().to_str().unwrap(), source.connect().await);
    for statement in [
        "CREATE TABLE t (time timestamptz NOT NULL); SELECT create_hypertable('t', 'time'); ALTER TABLE t SET (timescaledb.compress)",
        "CREATE PROCEDURE purge(id integer, config jsonb) LANGUAGE sql AS 'DELETE FROM t'",
        "SELECT add_retention_policy('t', interval '30 days', initial_start => '2200-01-01')",
        "SELECT add_job('purge', '1 day', initial_start => '2200-01-01')",
        "SELECT add_job('purge', '1 day', scheduled => false)",
        "SELECT add_compression_policy('t', interval '1 day', initial_start => '2200-01-01')",
    ] {
        session.run(statement).await;
    }
    run(&source, &[], &["backup", place]).unwrap();
    let target = Cluster::start(Shape::Embedded).await;
    let said = run(&target, &[], &["restore", place]).unwrap();
    assert!(said.contains("(retention of t) is paused") && said.matches("scheduled => true").count() == 2, "{said}");
    let (session, jobs) = (target.connect().await, "FROM timescaledb_information.jobs ORDER BY job_id");
    assert_eq!(session.lines(&format!("SELECT scheduled {jobs}")).await, ["f", "f", "f", "t"]);
    let ids = session.lines(&format!("SELECT job_id {jobs}")).await;
    for (call, reminders_count) in [
        (format!("alter_job({}, max_retries => 3)", ids[0]), 2),
        (format!("alter_job({}, scheduled => true)", ids[0]), 1),
        (format!("alter_job({}, scheduled => false)", ids[1]), 0),
        (format!("seriatim.pause_job({}, 'an import')", ids[0]), 1),
    ] {
        session.run(&format!("SELECT {call}")).await;
        let said = printed(&["status", "--sql-addr", &target.sql_addr().to_string()]);
        assert_eq!(said.matches("was paused by").count(), reminders_count, "{call}: {said}");
    }
}

/// Both streams of a command, whatever its exit code.
pub fn printed(arguments: &[&str]) -> String {
    tokio::task::block_in_place(|| outcome_of(binary().args(arguments)).1)
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn the_backup_of_an_empty_replacement_neither_hides_nor_removes_those_of_the_lost_cluster() {
    let (dir, lost) = (scratch_dir(), Cluster::start(Shape::Embedded).await);
    let (place, session) = (dir.path().to_str().unwrap(), lost.connect().await);
    session.run("CREATE TABLE t AS SELECT 7 AS v").await;
    let id = session.value("SELECT seriatim_status()::jsonb ->> 'cluster'").await;
    let replacement = Cluster::start(Shape::Embedded).await;
    for cluster in [&lost, &replacement, &replacement] {
        run(cluster, &[], &["backup", place, "--keep", "1"]).unwrap();
    }
    assert_eq!(manifests(place).len(), 2);
    let listed = printed(&["restore", place, "--list"]);
    assert!(listed.contains(&id) && listed.matches(": 1 from").count() == 2, "{listed}");
    for arguments in [&["restore", place][..], &["restore", place, "--at", "2200-01-01"][..]] {
        let said = run(&replacement, &[], arguments).unwrap_err();
        assert!(said.contains("has no rows") && said.contains(&id), "{said}");
    }
    run(&replacement, &[], &["restore", place, "--cluster", &id]).unwrap();
    assert_eq!(replacement.connect().await.lines(SUM).await, ["1|7"]);
}
