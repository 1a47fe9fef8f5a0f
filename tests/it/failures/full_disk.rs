//! A disk that runs full under a node, the coordinator or what queries spill: statements that need room fail with `53100`,
//! all others go on, and when there is room again everything does, without a restart and with every acknowledged row.

use crate::cluster::{Cluster, Member, Session, Shape, member_dir, scratch_dir};
use crate::limits::overload;
use std::fs::{File, OpenOptions, create_dir_all, remove_file};
use std::io::Write;
use std::path::PathBuf;
use std::process::Command;

const FULL: &str = "53100";
/// More than a sort may keep in 24 MiB.
const ROWS: u64 = 200_000;

/// A file system in memory, with room for a few megabytes.
pub struct SmallDisk {
    dir: PathBuf,
}

impl SmallDisk {
    pub fn mount(dir: PathBuf, mib: u32) -> SmallDisk {
        create_dir_all(&dir).unwrap();
        let size = format!("size={mib}m");
        let mounted = Command::new("mount").args(["-t", "tmpfs", "-o", &size, "seriatim-test"]).arg(&dir).output();
        assert!(mounted.as_ref().is_ok_and(|output| output.status.success()), "{mounted:?}");
        SmallDisk { dir }
    }

    /// Leaves no room at all.
    pub fn fill(&self) {
        let mut file = File::create(self.dir.join("filler")).unwrap();
        for block in [vec![0; 1 << 20], vec![0; 4096], vec![0; 1]] {
            while file.write_all(&block).is_ok() {}
        }
    }

    /// Leaves a megabyte.
    fn nearly_fill(&self) {
        self.fill();
        let filler = OpenOptions::new().write(true).open(self.dir.join("filler")).unwrap();
        filler.set_len(filler.metadata().unwrap().len() - (1 << 20)).unwrap();
    }

    pub fn make_room(&self) {
        remove_file(self.dir.join("filler")).unwrap();
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // Now, or when the last process that uses it has ended.
        let unmounted = Command::new("umount").arg("--lazy").arg(&self.dir).status();
        assert!(unmounted.is_ok_and(|status| status.success()) || std::thread::panicking());
        let _ = std::fs::remove_dir_all(self.dir.parent().expect("it is in a scratch directory"));
    }
}

async fn table(session: &Session) {
    session.run("CREATE TABLE t (time timestamptz NOT NULL, device integer, v bigint, pad text)").await;
    let create = "SELECT create_distributed_hypertable('t', 'time', 'device', chunk_time_interval => interval '1 day')";
    session.run(create).await;
}

/// Two thousand rows a day that do not compress, for devices on both nodes.
fn insert(day: u32) -> String {
    format!(
        "INSERT INTO t SELECT timestamptz '2024-01-01' + interval '{day} days', n % 20, n, \
         md5(n::text || '{day}') || md5('{day}' || n::text) || md5(n::text || 'x{day}') FROM generate_series(1, 2000) AS n"
    )
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs root: it mounts a file system"]
async fn rows_are_refused_while_the_disk_of_a_node_is_full() {
    let dir = scratch_dir();
    let node = Member::Node(0);
    let disk = SmallDisk::mount(member_dir(dir.path(), node), 48);
    let mut cluster = Cluster::start_in(dir, Shape::Processes, &[]).await;
    let session = cluster.connect().await;
    table(&session).await;
    let mut rows = 0;
    for day in 0..20 {
        rows += session.run(&insert(day)).await;
    }
    disk.fill();
    let mut day = 20;
    // What the log's file has room for is still taken.
    let code = loop {
        match session.code(&insert(day)).await {
            code if code.is_empty() => rows += 2000,
            code => break code,
        }
        day += 1;
        assert!(day < 1000);
    };
    assert_eq!(code, FULL);
    let count = "SELECT count(*) FROM t";
    for _ in 0..3 {
        assert_eq!(session.code(&insert(day)).await, FULL);
        assert_eq!(session.value(count).await, rows.to_string());
    }
    // A way out that needs no other file to go.
    session.run("SELECT drop_chunks('t', older_than => timestamptz '2024-01-09')").await;
    let left = session.value(count).await;
    assert_eq!(left.parse::<u64>().unwrap(), rows - 8 * 2000);
    disk.make_room();
    session.run(&insert(day)).await;
    let rows = session.value(count).await;
    disk.fill();
    cluster.terminate(node);
    let restarted = cluster.try_restart(node);
    if restarted.is_err() {
        disk.make_room();
        cluster.restart(node);
    }
    let session = cluster.connect_after_recovery().await;
    assert_eq!(session.value(count).await, rows);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs root: it mounts a file system"]
async fn the_catalog_cannot_change_while_the_disk_of_the_coordinator_is_full() {
    let dir = scratch_dir();
    let coordinator = Member::Coordinator(0);
    let disk = SmallDisk::mount(member_dir(dir.path(), coordinator), 16);
    let mut cluster = Cluster::start_in(dir, Shape::Processes, &[]).await;
    let session = cluster.connect().await;
    table(&session).await;
    session.run(&insert(0)).await;
    disk.fill();
    session.run("SET statement_timeout = '20s'").await;
    let mut made = 0;
    let code = loop {
        match session.code(&format!("CREATE TABLE made{made} (a integer)")).await {
            code if code.is_empty() => made += 1,
            code => break code,
        }
        assert!(made < 10_000);
    };
    assert_eq!(code, FULL);
    assert_eq!(session.value("SELECT count(*) FROM t").await, "2000");
    // One node decides alone, in chunks that are there.
    session.run("INSERT INTO t VALUES ('2024-01-01', 7, 1, 'x')").await;
    assert_eq!(session.value("SELECT count(*) FROM t").await, "2001");
    disk.make_room();
    // It is looked for ten times a second.
    while session.code("CREATE TABLE more (a integer)").await == FULL {}
    session.run(&insert(1)).await;
    let tables = "SELECT count(*) FROM pg_class WHERE relname LIKE 'made%'";
    assert_eq!(session.value(tables).await, made.to_string());
    assert_eq!(session.value("SELECT count(*) FROM t").await, "4001");
    // The danger: one that starts with hardly any room takes commits until one of them waits for ever.
    cluster.terminate(coordinator);
    remove_file(disk.dir.join("coordinator").join("RESERVE")).unwrap();
    disk.nearly_fill();
    cluster.restart(coordinator);
    let session = cluster.connect_after_recovery().await;
    assert_eq!(session.code("CREATE TABLE late (a integer)").await, FULL);
    disk.make_room();
    while session.code("CREATE TABLE late (a integer)").await == FULL {}
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs root: it mounts a file system"]
async fn a_query_that_fills_the_disk_it_spills_to_fails_alone() {
    let dir = scratch_dir();
    let data = member_dir(dir.path(), Member::Coordinator(0));
    let disk = SmallDisk::mount(data, 200);
    let cluster = Cluster::start_in(dir, Shape::Embedded, &["--query-memory-mib", "24"]).await;
    let (session, other) = (cluster.connect().await, cluster.connect().await);
    overload::table(&session, ROWS).await;
    disk.fill();
    let sort = "SELECT sum(r * k) FROM (SELECT k, row_number() OVER (ORDER BY pad) - 1 AS r FROM t) s";
    let (sorted, counted) = tokio::join!(session.code(sort), other.value("SELECT count(*) FROM t"));
    assert_eq!((sorted, counted), (FULL.to_owned(), ROWS.to_string()));
    disk.make_room();
    session.run("INSERT INTO t VALUES ('2024-01-01', 1, 1, 1, 'x')").await;
    assert_eq!(session.value("SELECT count(*) FROM t").await, (ROWS + 1).to_string());
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs root: it mounts a file system"]
async fn history_gives_way_even_if_the_log_has_no_room_to_say_so() {
    let (dir, server) = (scratch_dir(), Member::Coordinator(0));
    let disk = SmallDisk::mount(member_dir(dir.path(), server), 64);
    let mut cluster = Cluster::start_in(dir, Shape::Embedded, &[]).await;
    let session = cluster.connect().await;
    table(&session).await;
    session.run(&format!("{}; ALTER TABLE t SET (timescaledb.compress)", insert(0))).await;
    session.run("SELECT compress_chunk(c) FROM show_chunks('t') c").await;
    let past = format!("SELECT count(*) FROM t FOR SYSTEM_TIME AS OF '{}'", session.value("SELECT now()").await);
    session.run("DROP TABLE t").await;
    assert_eq!(session.value(&past).await, "2000");
    disk.fill();
    while session.code("COMMENT ON SCHEMA public IS 'filling the log'").await != FULL {}
    let has_segments = || std::fs::read_dir(disk.dir.join("dn1/segments")).unwrap().next().is_some();
    for _ in (0..600).take_while(|_| has_segments()) {
        session.run("SELECT pg_sleep(0.1)").await;
    }
    assert!(!has_segments());
    assert_eq!(session.code(&past).await, "72000");
    assert!(cluster.log(server).contains("the history is shortened"));
}
