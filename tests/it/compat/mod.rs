//! Data directories of released commits: today's binary opens them whole, answers as theirs did, takes writes, and opens
//! them again.
//!
//! `tests/compat/COMMIT/` has what the binary of that commit left behind a kill -9, with rows still in its logs:
//! `embedded.tar.gz` (one process), `cluster.tar.gz` (a coordinator and two nodes), `group.tar.gz` (three coordinators and
//! two nodes), each filled by the statements of `tests/compat/filled.sql`. `expected.txt` has queries, each behind `> `, and
//! what it answered to them. Such an answer changes only when it was wrong.
//!
//! After a commit that changes a format on disk, the log's, a segment's, the manifest's or the catalog's, the next one adds a
//! directory here, named by it:
//!
//! | directory | what was new |
//! |---|---|
//! | `81e22bd` | the first release |
//! | `b8da413` | columns of `numeric` hold every value |
//! | `fcc8d7d` | the catalog has sequences, foreign keys, conditions and enums |
//! | `18753da` | the catalog has materialized views |
//! | `68de591` | the catalog has functions and procedures |
//! | `c07ed91` | the catalog has triggers |
//! | `57d6938` | triggers run statements, jobs run procedures of users, functions give rows |
//! | `5535502` | privileges on databases and schemas |
//! | `84afa75` | chunks have replicas; `backup.tar.gz` is a backup |
//! | `92bcf52` | continuous aggregates, summaries of hyperfunctions, records of jobs' runs |
//! | `828fa8b` | row-level policies, privileges on columns and functions, further dimensions; `money`, `timetz`, nested arrays |
//! | `9065d92` | functions run as their owner and with settings, foreign keys can be deferred; `numeric` of up to 1,000 digits |
//! | `240a223` | unique indexes that are partial or over expressions; views keep `security_barrier` and their zone |
//! | `dcef10c` | known backups, what nodes acknowledged, the zone of materialized views, the bucket rule of partials |
//! | `ade5db7` | definitions as bound trees, overloaded functions |
//! | `6e92f1e` | partitions, range types, exclusion constraints, transition tables, `uuid` hypertables |
//! | `ad2b6ba` | spilled segments, edits of the manifest, backup policies, domains in routines |
//! | `5f96ad8` | binary log entries, the cluster version, the list of servers |
//! | `6f80fe4` | reserved ids, rules, holds, publications, slots; tiered segments and packed removals (node format 6) |
//! | `0b99137` | dropped chunks, converted columns, grown row types, reminders of paused jobs |
//! | `7984474` | finished rows, collations, text search, triggers of views, shapes, vectors, late space columns |
//! | `6c780fc` | stored bodies, privileges revoked from owners, closed schemas, purges, periods of history (coordinator format 23, node format 7) |
//!
//! `SERIATIM_COMPAT=COMMIT cargo test --test it -- --ignored compat::record` makes it, with the binary that is built. It asks what the
//! directory before it was asked, and the queries behind `-- > ` in `filled.sql`.
//!
//! The releases `ab3e325`, `d63bcdb`, `aa2d92c` and `0a517079` were recorded from outside, each with its own `filled.sql`. They also have
//! `servers.tar.gz` (three processes of `seriatim server`), and their queries include some that must fail, whose answer is `ERROR` and the message.

mod spellings;

use crate::backups::backup;
use crate::cluster::{
    BUCKET, Cluster, Member, Polling, Process, Session, Shape, binary, connect, error_of, free_addrs, required,
    scratch_dir, start_when_port_is_free, until_true,
};
use crate::replicas::until_whole;
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use std::fmt::Write;
use std::fs::{File, create_dir_all, read_to_string};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use tempfile::TempDir;

/// The commits that changed a format. The first is also the first release.
const FORMATS: [&str; 22] = [
    "81e22bd", "b8da413", "fcc8d7d", "18753da", "68de591", "c07ed91", "57d6938", "5535502", "84afa75", "92bcf52",
    "828fa8b", "9065d92", "240a223", "dcef10c", "ade5db7", "6e92f1e", "ad2b6ba", "5f96ad8", "6f80fe4", "0b99137",
    "7984474", "6c780fc",
];

const FIRST_WITH_BACKUP: usize = 8;
/// Earlier clusters keep reporting PostgreSQL 15.
const FIRST_AS_POSTGRES_18: usize = 20;
const NEWEST: usize = FORMATS.len() - 1;

const SECOND_RELEASE: &str = "ab3e325";
const PREVIOUS_RELEASE: &str = "0a517079";
/// They are not among `FORMATS`, because `record` cannot continue from their queries.
const LATER_RELEASES: [&str; 4] = [SECOND_RELEASE, "d63bcdb", "aa2d92c", PREVIOUS_RELEASE];
/// Their archives name the folders of coordinators differently from `Cluster`.
const RENAMED: [(&str, &str); 5] = [
    ("data", "coordinator1"),
    ("c", "coordinator1"),
    ("c1", "coordinator1"),
    ("c2", "coordinator2"),
    ("c3", "coordinator3"),
];
/// Where the catalog in `servers.tar.gz` expects the data nodes.
const SERVER_NODE_PORTS: [u16; 3] = [17963, 17964, 17965];

/// Of the superuser in these directories.
pub const PASSWORD: &str = "compat";

/// The name of an archive, and where the nodes in it were told to listen: below the ports that systems give to clients.
fn place(shape: Shape) -> (&'static str, &'static [u16]) {
    match shape {
        Shape::Embedded => ("embedded", &[]),
        Shape::Processes => ("cluster", &[17944, 17945]),
        Shape::Group => ("group", &[17954, 17955]),
    }
}

/// Beside the data directories. `Cluster` finds a bucket by itself.
fn tier_folder(shape: Shape) -> &'static str {
    if shape == Shape::Embedded { "tier" } else { BUCKET }
}

fn tier_dir_flag(dir: &Path) -> Option<String> {
    let tier = dir.join(tier_folder(Shape::Embedded));
    tier.exists().then(|| format!("--tier-dir={}", tier.display()))
}

fn folder(release: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/compat").join(release)
}

pub fn unpack(release: &str, name: &str) -> TempDir {
    let (dir, archive) = (scratch_dir(), File::open(folder(release).join(name).with_extension("tar.gz")).unwrap());
    tar::Archive::new(GzDecoder::new(archive)).unpack(dir.path()).unwrap();
    for (from, to) in RENAMED.into_iter().filter(|(from, _)| dir.path().join(from).is_dir()) {
        std::fs::rename(dir.path().join(from), dir.path().join(to)).unwrap();
    }
    dir
}

/// The folders in `dir`.
fn pack(release: &str, name: &str, dir: &Path) {
    let file = File::create(folder(release).join(name).with_extension("tar.gz")).unwrap();
    let mut archive = tar::Builder::new(GzEncoder::new(file, Compression::best()));
    for entry in std::fs::read_dir(dir).unwrap().map(Result::unwrap) {
        if entry.path().is_dir() {
            archive.append_dir_all(entry.file_name(), entry.path()).unwrap();
        }
    }
    archive.into_inner().unwrap().finish().unwrap();
}

/// Values parted by `|`, NULL as `∅`.
async fn answers<'a>(session: &Session, queries: impl Iterator<Item = &'a str>) -> String {
    let mut text = String::new();
    for query in queries {
        writeln!(text, "> {query}").unwrap();
        let rows = session.try_rows(query).await.unwrap_or_else(|error| {
            writeln!(text, "ERROR {}", error_of(&error).message()).unwrap();
            Vec::new()
        });
        for row in rows {
            let values = row.into_iter().map(|value| value.unwrap_or_else(|| "∅".to_owned()));
            writeln!(text, "{}", values.collect::<Vec<_>>().join("|")).unwrap();
        }
    }
    text
}

async fn check_answers(session: &Session, release: &str) {
    let expected = read_to_string(folder(release).join("expected.txt")).unwrap();
    let found = answers(session, expected.lines().filter_map(|line| line.strip_prefix("> "))).await;
    for (found, expected) in found.lines().zip(expected.lines()) {
        assert_eq!(found, expected, "{release}");
    }
    assert_eq!(found, expected, "{release}");
}

const NOT_IN_BACKUPS: &str =
    "SELECT slot_name, plugin FROM pg_replication_slots; SELECT count(*) FROM timescaledb_osm.tiered_chunks;
    SELECT name FROM seriatim_information.backup_policies WHERE restorable_from < restorable_until";

/// Into a chunk that is sealed, into a new one, over rows of segments and of logs.
const WRITES: [&str; 6] = [
    "INSERT INTO readings (time, site, sensor, temp) VALUES ('2024-01-02 00:05+00', 2, 'new', 2.5), \
     ('2024-02-01 00:00+00', 1, 'new', 1.5)",
    "UPDATE readings SET amps = 2.5 WHERE site = 0 AND time < '2024-01-02'",
    "DELETE FROM last_seen WHERE device = 'dev9'",
    "INSERT INTO last_seen VALUES ('2024-03-01 00:02+00', 'dev2', 2000) \
     ON CONFLICT (device, time) DO UPDATE SET v = excluded.v",
    "INSERT INTO sites VALUES (4, 'west', NULL, NULL)",
    "CREATE TABLE later AS SELECT id, name FROM sites",
];

const WRITTEN: [(&str, &[&str]); 5] = [
    ("SELECT count(*), count(*) FILTER (WHERE amps = 2.5) FROM readings", &["560|20"]),
    (
        "SELECT time, site, temp, added FROM readings WHERE sensor = 'new' ORDER BY time",
        &["2024-01-02 00:05:00+00|2|2.5|42", "2024-02-01 00:00:00+00|1|1.5|42"],
    ),
    ("SELECT count(*), max(v) FROM last_seen", &["450|2000"]),
    ("SELECT count(*) FROM sites", &["4"]),
    ("SELECT count(*) FROM later", &["4"]),
];

async fn take_writes(session: &Session, release: &str) {
    let taken = session.error("INSERT INTO last_seen VALUES ('2024-03-01 00:01+00', 'dev1', 1)").await;
    assert_eq!(taken.code().code(), "23505", "{release}");
    for write in WRITES {
        session.run(write).await;
    }
}

async fn check_written(session: &Session, release: &str) {
    for (query, expected) in WRITTEN {
        assert_eq!(session.lines(query).await, expected, "{release}: {query}");
    }
}

fn releases_and_newest() -> Vec<&'static str> {
    [FORMATS[0], FORMATS[NEWEST]].into_iter().chain(LATER_RELEASES).collect()
}

async fn opens_whole(shape: Shape, commits: &[&str]) {
    let (name, ports) = place(shape);
    for &release in commits {
        let dir = unpack(release, name);
        let (tier, has_tier) = (tier_dir_flag(dir.path()), dir.path().join(tier_folder(shape)).exists());
        let mut cluster = Cluster::adopt(shape, dir, ports, tier.as_deref().as_slice(), PASSWORD).await;
        let session = cluster.connect_after_recovery().await;
        if has_tier {
            assert_eq!(session.lines(NOT_IN_BACKUPS).await, ["office|pgoutput", "2", "held"], "{release}");
        }
        check_answers(&session, release).await;
        take_writes(&session, release).await;
        drop(session);
        for member in cluster.members() {
            cluster.terminate(member);
        }
        for member in cluster.members().into_iter().rev() {
            cluster.restart(member);
        }
        let session = cluster.connect_after_recovery().await;
        check_written(&session, release).await;
        let versions = "SELECT current_setting('server_version'), current_setting('seriatim.timescaledb_version')";
        let is_recent = release == PREVIOUS_RELEASE || FORMATS[FIRST_AS_POSTGRES_18..].contains(&release);
        let expected = if is_recent { "18.6|2.28.3" } else { "15.18|2.13.1" };
        assert_eq!(session.lines(versions).await, [expected], "{release}");
        if release == FORMATS[0] && matches!(shape, Shape::Processes) {
            takes_replicas(&mut cluster, &session).await;
        }
    }
}

/// Either node alone has all rows afterwards.
async fn takes_replicas(cluster: &mut Cluster, session: &Session) {
    session.run("SELECT seriatim.set_default_replication_factor(2)").await;
    session.run("SELECT set_replication_factor(hypertable_name::text, 2) FROM timescaledb_information.hypertables WHERE is_distributed").await;
    for node in [Member::Node(0), Member::Node(1)] {
        until_whole(session).await;
        cluster.kill(node);
        check_written(session, FORMATS[0]).await;
        cluster.restart(node);
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn one_process_opens_what_released_ones_left() {
    opens_whole(Shape::Embedded, &releases_and_newest()).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_cluster_opens_what_released_ones_left() {
    opens_whole(Shape::Processes, &releases_and_newest()).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: the gate runs it on a cluster of another shape"]
async fn a_group_opens_what_released_ones_left() {
    opens_whole(Shape::Group, &releases_and_newest()).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it opens each format between the releases in three shapes"]
async fn the_formats_between_releases_are_opened_and_restored() {
    for shape in [Shape::Embedded, Shape::Processes, Shape::Group] {
        opens_whole(shape, &FORMATS[1..NEWEST]).await;
    }
    restores(&FORMATS[FIRST_WITH_BACKUP..NEWEST]).await;
}

/// In each table of this directory, a TRUNCATE beside another writer has listed a chunk that was garbage. The nodes have removed
/// the chunks of `plain` and `hyper`, but not yet that of `kept`. `hyper` also has a sound chunk.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn tables_that_list_a_dropped_chunk_can_be_used_again() {
    let cluster = Cluster::adopt(Shape::Embedded, unpack("d63bcdb", "dropped_chunks"), &[], &[], PASSWORD).await;
    let session = cluster.connect_after_recovery().await;
    until_true("the rows", async || session.try_rows("SELECT n FROM plain").await.is_ok()).await;
    for (table, expected) in [("plain", &["3"][..]), ("hyper", &["3", "7"]), ("kept", &["1", "2", "3"])] {
        session.run(&format!("INSERT INTO {table} VALUES ('2025-01-01', 3)")).await;
        assert_eq!(session.lines(&format!("SELECT n FROM {table} ORDER BY n")).await, expected, "{table}");
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_range_type_of_an_earlier_release_gets_its_multirange_type() {
    let cluster = Cluster::adopt(Shape::Embedded, unpack("5f96ad8", "embedded"), &[], &[], PASSWORD).await;
    let session = cluster.connect_after_recovery().await;
    session.run("CREATE TABLE hours_multirange (id int); CREATE VIEW opened AS SELECT open FROM opening_hours").await;
    let united = "SELECT range_agg(open), pg_typeof(range_agg(open)) FROM opened";
    assert_eq!(session.error(united).await.code().code(), "55000");
    session.run("SELECT seriatim.finalize_upgrade()").await;
    assert_eq!(session.lines(united).await, ["{[06:00:00,14:00:00]}|hours_multirange1"]);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_revert_and_a_newer_backup_need_the_finalized_upgrade() {
    let dir = unpack(LATER_RELEASES[2], "embedded");
    let tier = tier_dir_flag(dir.path());
    let cluster = Cluster::adopt(Shape::Embedded, dir, &[], tier.as_deref().as_slice(), PASSWORD).await;
    let session = cluster.connect_after_recovery().await;
    session.run("CREATE TABLE prices (n int); INSERT INTO prices VALUES (1), (2)").await;
    session.run("DELETE FROM prices WHERE n = 1").await;
    let position = session.value("SELECT lsn FROM seriatim.commits('prices') WHERE removed = 1").await;
    session.run("ALTER TABLE prices ALTER n TYPE int USING n * 100").await;
    let newer = unpack(FORMATS[NEWEST], "backup");
    let restore = ["restore", newer.path().to_str().unwrap(), "--table", "readings", "--as", "saved"];
    let refusal = backup::run(&cluster, &[("PGPASSWORD", PASSWORD)], &restore).unwrap_err();
    assert!(refusal.contains("before the upgrade is finalized"), "{refusal}");

    session.run("SELECT seriatim.finalize_upgrade()").await;
    assert_eq!(session.code(&format!("CALL seriatim.revert('prices', '{position}')")).await, "55000");
    assert_eq!(session.lines("SELECT n FROM prices").await, ["200"]);
    backup::run(&cluster, &[("PGPASSWORD", PASSWORD)], &restore).unwrap();
}

/// Starts the servers of `servers.tar.gz`. Waits for a node's port while another run of this test holds it.
async fn start_servers(dir: &Path, peers: &str) -> Vec<Process> {
    let mut servers = Vec::new();
    for (member, port) in (1..).zip(SERVER_NODE_PORTS) {
        let data_dir = dir.join(format!("s{member}"));
        let start = || {
            let mut command = binary();
            command.args(["server", "--peers", peers, "--member", &format!("{member}"), "--data-dir"]).arg(&data_dir);
            command.args(["--sql-addr", &free_addrs(1)[0].to_string(), "--node-addr", &format!("127.0.0.1:{port}")]);
            Process::try_start(command, "sql listening on ", &data_dir.with_extension("log"))
        };
        servers.push(start_when_port_is_free(start).await);
    }
    servers
}

/// A session at this server, once a leader has brought up all three data nodes.
async fn served(server: &Process) -> Session {
    let ready = "SET TIME ZONE 'UTC'; SELECT count(*) FROM readings; SELECT count(*) FROM power; \
                 SELECT ping_data_node('dn1') AND ping_data_node('dn2') AND ping_data_node('dn3')";
    let mut config = tokio_postgres::Config::new();
    config.host("127.0.0.1").port(server.address().port()).user("postgres").password(PASSWORD);
    let mut polling = Polling::for_seconds(60);
    loop {
        if let Ok(session) = connect(&config).await
            && session.try_rows(ready).await.is_ok_and(|rows| rows.last() == Some(&vec![Some("t".to_owned())]))
        {
            return session;
        }
        polling.pause(|| format!("the servers do not get ready\n{}", server.log_tail())).await;
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn three_servers_open_what_released_ones_left() {
    for release in LATER_RELEASES {
        let dir = unpack(release, "servers");
        let peers = free_addrs(3).iter().map(SocketAddr::to_string).collect::<Vec<_>>().join(",");
        let servers = start_servers(dir.path(), &peers).await;
        let session = served(&servers[0]).await;
        check_answers(&session, release).await;
        take_writes(&session, release).await;
        drop(session);
        servers.into_iter().for_each(Process::kill);
        let servers = start_servers(dir.path(), &peers).await;
        check_written(&served(&servers[0]).await, release).await;
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn backups_of_later_releases_are_restored_and_take_writes() {
    for release in LATER_RELEASES {
        let (dir, mut cluster) = (unpack(release, "backup"), Cluster::start(Shape::Embedded).await);
        let place = dir.path().join("backup");
        let place = place.to_str().unwrap();
        backup::run(&cluster, &[], &["backup", place, "--verify"]).unwrap();
        backup::run(&cluster, &[], &["restore", place]).unwrap();
        let session = cluster.connect().await;
        check_answers(&session, release).await;
        take_writes(&session, release).await;
        drop(session);
        cluster.kill_and_restart(Member::Coordinator(0));
        check_written(&cluster.connect_after_recovery().await, release).await;
        // The backups of another cluster stay whole beside those of this one.
        backup::run(&cluster, &[], &["backup", place, "--keep", "1"]).unwrap();
        assert_eq!(backup::run(&cluster, &[], &["backup", place, "--verify"]).unwrap().matches(": ok").count(), 2);
    }
}

/// The second release put the first pass of a repeated hour into the bucket of the second. The rows of 2023 are dropped, those
/// of 2024 are not; `repeated_hour.sql` has the statements. Vienna's hours start with those of UTC, so each has two of the rows.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn an_aggregate_of_the_second_release_has_both_passes_of_a_repeated_hour() {
    let cluster = Cluster::adopt(Shape::Embedded, unpack(SECOND_RELEASE, "repeated_hour"), &[], &[], PASSWORD).await;
    let session = cluster.connect_after_recovery().await;
    let expected = [
        "2023-10-28 23:00:00+00|2|3",
        "2023-10-29 00:00:00+00|2|12",
        "2023-10-29 01:00:00+00|2|48",
        "2023-10-29 02:00:00+00|2|192",
        "2024-10-26 23:00:00+00|2|3",
        "2024-10-27 00:00:00+00|2|12",
        "2024-10-27 01:00:00+00|2|48",
        "2024-10-27 02:00:00+00|2|192",
    ];
    let raw = "SELECT date_trunc('hour', time), count(*), sum(mm) FROM rain GROUP BY 1 ORDER BY 1";
    assert_eq!(session.lines(raw).await, expected[4..]);
    assert_eq!(session.lines("SELECT * FROM hourly ORDER BY 1").await, expected);
    session.run("CALL refresh_continuous_aggregate('hourly', NULL, NULL)").await;
    assert_eq!(session.lines("SELECT * FROM hourly ORDER BY 1").await, expected);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_backup_of_the_newest_format_is_restored() {
    restores(&FORMATS[NEWEST..]).await;
}

async fn restores(commits: &[&str]) {
    for release in commits {
        let (place, cluster) = (unpack(release, "backup"), Cluster::start(Shape::Embedded).await);
        backup::run(&cluster, &[], &["restore", place.path().to_str().unwrap()]).unwrap();
        check_answers(&cluster.connect().await, release).await;
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_database_and_a_table_come_out_of_a_backup_with_definitions_as_text() {
    let (dir, cluster) = (unpack(SECOND_RELEASE, "backup"), Cluster::start(Shape::Embedded).await);
    let place = dir.path().join("backup");
    let place = place.to_str().unwrap();
    backup::run(&cluster, &[], &["restore", place, "--table", "readings"]).unwrap();
    backup::run(&cluster, &[], &["restore", place, "--only-database", "postgres", "--as", "saved"]).unwrap();
    let (saved, count) = (connect(&cluster.config("saved")).await.unwrap(), "SELECT count(*) FROM readings");
    assert_eq!(cluster.connect().await.number(count).await, saved.number(count).await);
    take_writes(&saved, SECOND_RELEASE).await;
    check_written(&saved, SECOND_RELEASE).await;
}

/// Checks nothing: writes the directories of a release.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "by hand: it records the data directories of SERIATIM_COMPAT"]
async fn record() {
    let release = required("SERIATIM_COMPAT");
    let newest = FORMATS.iter().rfind(|known| **known != release).expect("the first one is there");
    let newest = folder(newest).join("expected.txt");
    let (newest, folder) = (read_to_string(newest).unwrap(), folder(&release));
    let filling = read_to_string(folder.with_file_name("filled.sql")).unwrap();
    create_dir_all(&folder).unwrap();
    for shape in [Shape::Embedded, Shape::Processes, Shape::Group] {
        let (name, ports) = place(shape);
        let (dir, secret) = (scratch_dir(), scratch_dir());
        let (path, secret_file) = (dir.path().to_owned(), secret.path().join("password"));
        std::fs::write(&secret_file, PASSWORD).unwrap();
        create_dir_all(path.join(tier_folder(shape))).unwrap();
        let tier = tier_dir_flag(&path);
        let mut options = vec![
            "--superuser-password-file",
            secret_file.to_str().unwrap(),
            "--backup-to",
            secret.path().to_str().unwrap(),
        ];
        options.extend(tier.as_deref());
        if matches!(shape, Shape::Embedded) {
            // The last transaction spills.
            options.extend(["--write-memory-mib", "16"]);
        }
        let mut cluster = Cluster::adopt(shape, dir, ports, &options, PASSWORD).await;
        let session = cluster.connect().await;
        for (index, port) in (1..).zip(ports) {
            session.run(&format!("SELECT add_data_node('dn{index}', host => '127.0.0.1', port => {port})")).await;
        }
        for statement in filling.split_inclusive(";\n") {
            session.run(statement).await;
        }
        let queries = newest.lines().filter_map(|line| line.strip_prefix("> "));
        let added = filling.lines().filter_map(|line| line.strip_prefix("-- > "));
        let added = added.filter(|query| !newest.contains(query));
        let found = answers(&session, queries.chain(added)).await;
        std::fs::write(folder.join("expected.txt"), found).unwrap();
        if matches!(shape, Shape::Embedded) {
            let place = scratch_dir();
            backup::run(&cluster, &[("PGPASSWORD", PASSWORD)], &["backup", place.path().to_str().unwrap()]).unwrap();
            pack(&release, "backup", place.path());
        }
        for member in cluster.members() {
            cluster.kill(member);
        }
        pack(&release, name, &path);
    }
}
