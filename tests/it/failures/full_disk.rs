//! A disk that runs full under a node, the coordinator or what queries spill: statements that need room fail with `53100`,
//! all others go on, and when there is room again everything does, without a restart and with every acknowledged row.

use crate::cluster::{Cluster, Machines, Member, Session, Shape, member_dir, scratch_dir, until_true};
use crate::limits::overload;
use crate::replicas::until;
use crate::tiers::{self, start_embedded, start_three};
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
        let mut file = File::options().create(true).append(true).open(self.dir.join("filler")).unwrap();
        for block in [vec![0; 1 << 20], vec![0; 4096], vec![0; 1]] {
            while file.write_all(&block).is_ok() {}
        }
    }

    /// Leaves so many megabytes.
    fn nearly_fill(&self, mib: u64) {
        self.fill();
        let filler = OpenOptions::new().write(true).open(self.dir.join("filler")).unwrap();
        filler.set_len(filler.metadata().unwrap().len() - (mib << 20)).unwrap();
    }

    fn enlarge(&self, mib: u32) {
        let options = format!("remount,size={mib}m");
        assert!(Command::new("mount").arg("-o").arg(options).arg(&self.dir).status().unwrap().success());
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
    cluster.restart(node);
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
    disk.nearly_fill(1);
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

const DAILY: &str = "CREATE MATERIALIZED VIEW daily WITH (timescaledb.continuous, timescaledb.materialized_only = false) AS \
    SELECT time_bucket('1 day', time) AS day, count(*) AS n FROM t GROUP BY 1 WITH NO DATA";
const ALL_UP: &str = "SELECT bool_and(node_up) FROM timescaledb_information.data_node";

fn drop_before(day: u32) -> String {
    format!("SELECT drop_chunks('t', older_than => timestamptz '2024-01-01' + interval '{day} days')")
}

/// Writes 20 rows with so much noise in each. Returns false if a disk is full.
async fn write_noise(session: &Session, day: u32, bytes: usize) -> bool {
    let mut noise = vec![0_u8; 20 * bytes];
    rand::fill(&mut noise[..]);
    let insert = format!(
        "INSERT INTO t (time, device, noise) SELECT timestamptz '2024-01-01' + interval '{day} days', n, \
         substr($1::bytea, n * {bytes} + 1, {bytes}) FROM generate_series(0, 19) n"
    );
    let Err(error) = session.client.execute(insert.as_str(), &[&noise]).await else { return true };
    assert!(error.code().is_some_and(|code| [FULL, "40001"].contains(&code.code())), "{error:?}");
    false
}

/// Goes on with ever smaller writes after a refusal. Returns the number of rows.
async fn fill_with_rows(session: &Session, day: &mut u32) -> u64 {
    let mut rows = 0;
    for bytes in [50_000, 5000, 500] {
        for _ in 0..60 {
            if !write_noise(session, *day, bytes).await {
                break;
            }
            (rows, *day) = (rows + 20, *day + u32::from(bytes == 50_000));
        }
    }
    assert!(*day < 60, "the disks do not fill");
    rows
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs root: it mounts a file system"]
async fn three_servers_that_rows_have_filled_restart_and_free_space_twice_and_keep_their_aggregate() {
    let mut machines = Machines::on_loopback(&["--trust"]);
    let _disks = [0, 1, 2].map(|machine| SmallDisk::mount(machines.data_dir(machine), 24));
    let mut session = start_three(&mut machines).await;
    table(&session).await;
    session.run("ALTER TABLE t ADD noise bytea").await;
    session.run(DAILY).await;
    let (mut day, mut rows) = (0, 0);
    for _ in 0..2 {
        rows += fill_with_rows(&session, &mut day).await;
        (0..3).for_each(|machine| machines.take(machine).kill());
        (0..3).for_each(|machine| machines.start(machine));
        session = machines.until(0, ALL_UP).await;
        session.run(&drop_before(day - 2)).await;
        until_true("room for rows", async || write_noise(&session, day, 100_000).await).await;
        rows += 20;
        assert_eq!(session.value("SELECT sum(n) FROM daily").await, rows.to_string());
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs root: it mounts a file system"]
async fn chunks_under_an_aggregate_are_dropped_each_time_that_another_program_fills_the_disks() {
    for count in [1_usize, 3] {
        let mut machines = Machines::on_loopback(&["--trust"]);
        let disks = (0..count).map(|machine| SmallDisk::mount(machines.data_dir(machine), 32)).collect::<Vec<_>>();
        let mut session =
            if count == 1 { start_embedded(&mut machines).await } else { start_three(&mut machines).await };
        table(&session).await;
        session.run(DAILY).await;
        session.run(&[0, 1, 2].map(insert).join(";")).await;
        for day in 1..=3 {
            disks.iter().for_each(SmallDisk::fill);
            if day > 1 {
                (0..count).for_each(|machine| machines.take(machine).kill());
                session =
                    if count == 1 { start_embedded(&mut machines).await } else { start_three(&mut machines).await };
            }
            session.run(&drop_before(day)).await;
            let counts = session.lines("SELECT count(*) FROM t; SELECT sum(n) FROM daily").await;
            assert_eq!(counts, [6000 - 2000 * day, 6000].map(|rows| rows.to_string()));
        }
        assert_eq!(session.code(&insert(3)).await, FULL);
        disks.iter().for_each(|disk| disk.enlarge(64));
        until_true("room for rows", async || session.code(&insert(3)).await.is_empty()).await;
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs root: it mounts a file system"]
async fn a_full_disk_is_freed_when_a_forgotten_transaction_is_ended() {
    let (dir, server) = (scratch_dir(), Member::Coordinator(0));
    let _disk = SmallDisk::mount(member_dir(dir.path(), server), 28);
    let cluster = Cluster::start_in(dir, Shape::Embedded, &[]).await;
    let (session, forgotten, mut day) = (cluster.connect().await, cluster.connect().await, 0);
    table(&session).await;
    session.run("ALTER TABLE t ADD noise bytea; CREATE TABLE other (a integer); INSERT INTO other VALUES (1)").await;
    fill_with_rows(&session, &mut day).await;
    forgotten.run("BEGIN ISOLATION LEVEL REPEATABLE READ; TABLE other").await;
    session.run(&drop_before(day + 1)).await;
    assert!(!write_noise(&session, day, 200_000).await);
    session.run("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE state = 'idle in transaction'").await;
    until_true("room for rows", async || write_noise(&session, day, 200_000).await).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs root: it mounts a file system"]
async fn a_new_node_takes_chunks_from_full_ones() {
    let dir = scratch_dir();
    let disks = [0, 1].map(|node| SmallDisk::mount(member_dir(dir.path(), Member::Node(node)), 24));
    let mut cluster = Cluster::start_in(dir, Shape::Processes, &[]).await;
    let session = cluster.connect().await;
    table(&session).await;
    session.run(&insert(0)).await;
    disks.iter().for_each(SmallDisk::fill);
    assert_eq!(session.code(&insert(0)).await, FULL);
    cluster.add_node().await;
    session.run("SELECT attach_data_node('dn3', 't', if_not_attached => true, repartition => false)").await;
    let moves = "SELECT format('CALL timescaledb_experimental.move_chunk(%L, %L, ''dn3'')', \
        '_timescaledb_internal.' || chunk_name, node_name) FROM seriatim_information.replicas WHERE node_name <> 'dn3'";
    for statement in session.lines(moves).await {
        session.run(&statement).await;
    }
    session.run(&insert(0)).await;
    assert_eq!(session.value("SELECT count(*) FROM t").await, "4000");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs root: it mounts a file system"]
async fn fewer_chunks_can_be_dropped_when_the_refresh_of_all_has_no_room() {
    let mut machines = Machines::on_loopback(&["--trust"]);
    let disk = SmallDisk::mount(machines.data_dir(0), 64);
    let session = start_embedded(&mut machines).await;
    table(&session).await;
    session.run("ALTER TABLE t ADD noise bytea").await;
    session.run(&DAILY.replace("GROUP BY 1", "GROUP BY 1, noise")).await;
    for day in 0..13 {
        assert!(write_noise(&session, day, if day == 0 { 500 } else { 50_000 }).await);
    }
    disk.fill();
    let error = session.error(&drop_before(13)).await;
    assert!(error.hint().is_some_and(|hint| hint.contains("Drop fewer chunks")), "{error:?}");
    until_true("a smaller drop", async || session.code(&drop_before(1)).await.is_empty()).await;
    assert_eq!(session.lines("SELECT count(*) FROM t; SELECT sum(n) FROM daily").await, ["240", "260"]);
    session.run("SET seriatim.refresh_before_drop = off").await;
    session.run(&drop_before(13)).await;
    until_true("room for rows", async || write_noise(&session, 13, 50_000).await).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs root: it mounts a file system"]
async fn moves_to_a_full_tier_dir_go_on_after_a_drop_or_on_a_larger_disk() {
    let dir = scratch_dir();
    let disk = SmallDisk::mount(dir.path().join("tier"), 48);
    let mut machines = tiers::machines(&["--tier-dir", disk.dir.to_str().unwrap()]);
    let mut session = start_embedded(&mut machines).await;
    let tier = |range: &str| format!("SELECT tier_chunk(c) FROM show_chunks('t', {range}) c");
    let queued = "TABLE timescaledb_osm.chunks_queued_for_tiering";
    tiers::fill(&session, 5).await;
    session.run(&tier("6000")).await;
    until(&session, queued, &[]).await;
    for (range, is_enlarged) in [("10000, 8000", true), ("8000, 6000", false)] {
        // Moves leave this much free.
        disk.nearly_fill(2);
        session.run(&tier(range)).await;
        machines.take(0).kill();
        session = start_embedded(&mut machines).await;
        tiers::until_status(&machines, "the --tier-dir of data node dn1 has only").await;
        tiers::until_status(&machines, "no storage space").await;
        assert_eq!(session.value(tiers::SUM).await, tiers::sum_of(0..10_000));
        if is_enlarged {
            disk.enlarge(56);
        } else {
            session.run("SELECT drop_chunks('t', 6000)").await;
        }
        until(&session, queued, &[]).await;
    }
    assert_eq!(session.value(tiers::SUM).await, tiers::sum_of(6000..10_000));
}
