//! Backups and restores that three servers share.
//!
//! A server that is slow to answer is left out, which a busy machine may cause. So each test repeats its work until all took part.
//!
//! ```text
//! b1   a server is about to read a chunk for a backup
//! b2   restored segments are on the nodes, and the client has not been told
//! ```

use crate::backups::backup::{layers, run};
use crate::cluster::{Cluster, Machines, Session, Shape, binary, files_below, result_of, scratch_dir, until_true};
use crate::security::ran;
use std::collections::BTreeSet;
use std::path::Path;

const SUM: &str = "SELECT count(*), sum(time * device) FROM t";
const ROWS: [&str; 1] = ["300|26775"];
const ADD_POLICY: &str = "SELECT seriatim.add_backup_policy('daily', '1 day', initial_start => '2999-01-01')";
/// Each attempt at a restore needs a new cluster.
const RESTORES_MAX: usize = 3;

/// Six chunks for each data node.
async fn fill(session: &Session) {
    session.run("CREATE TABLE t (time integer NOT NULL, device integer)").await;
    session.run("SELECT create_distributed_hypertable('t', 'time', 'device', chunk_time_interval => 1)").await;
    session.run("INSERT INTO t SELECT * FROM generate_series(1, 6) time, generate_series(1, 50) device").await;
}

/// With the leader's machine, and that of a follower. All servers note their marks in one file.
async fn three(flags: &[&str]) -> (Machines, usize, usize) {
    let mut machines = Machines::on_loopback(&[&["--election-timeout", "1500ms"][..], flags].concat());
    let marks = machines.dir.path().join("marks").display().to_string();
    machines.variables.push(("SERIATIM_MARKS", marks));
    machines.start_founders().await;
    until_all_up(&machines).await;
    let leader = (0..3).find(|machine| machines.leads(*machine)).unwrap();
    (machines, leader, (leader + 1) % 3)
}

async fn until_all_up(machines: &Machines) {
    for machine in 0..3 {
        machines.until(machine, Machines::THREE_UP).await;
    }
}

async fn restart_armed(machines: &mut Machines, machine: usize, failpoint: &str) {
    drop(machines.take(machine));
    machines.start_with(machine, &[("SERIATIM_FAILPOINT", failpoint)]);
    until_all_up(machines).await;
}

fn deaths_count(machines: &Machines, machine: usize) -> usize {
    machines.log(machine).matches("dying at failpoint").count()
}

/// How many servers have passed the mark.
fn marks_count(machines: &Machines, mark: &str) -> usize {
    std::fs::read_to_string(machines.dir.path().join("marks")).unwrap_or_default().matches(mark).count()
}

/// The name of a layer ends with the id of its worker.
fn workers_count(place: &str) -> usize {
    let names = layers(place).into_iter().map(|layer| layer.display().to_string());
    names.map(|name| name.rsplit('-').next().unwrap().to_owned()).collect::<BTreeSet<_>>().len()
}

/// Runs a command that is told of one server only, and must succeed.
fn command(machines: &Machines, machine: usize, arguments: &[&str]) -> String {
    let mut command = binary();
    command.env("PGPASSWORD", Machines::PASSWORD).args(arguments);
    command.args(["--sql-addr", &machines.sql_addr(machine).to_string()]);
    result_of(tokio::task::block_in_place(|| command.output().unwrap())).unwrap()
}

/// The next backup there is a full one.
fn empty(place: &str) {
    if Path::new(place).exists() {
        std::fs::remove_dir_all(place).unwrap();
    }
}

/// Restores the table under another name, which saves starting a cluster.
async fn restored_sum(machines: &Machines, machine: usize, name: &str, arguments: &[&str]) -> Vec<String> {
    command(machines, machine, &[&["restore", "--table", "t", "--as", name][..], arguments].concat());
    machines.until(machine, "SELECT true").await.lines(&SUM.replace("FROM t", &format!("FROM {name}"))).await
}

async fn embedded_backup(place: &str) {
    let source = Cluster::start(Shape::Embedded).await;
    fill(&source.connect().await).await;
    run(&source, &[], &["backup", place]).unwrap();
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn every_server_backs_up_its_own_chunks() {
    let dir = scratch_dir();
    let root = dir.path().to_str().unwrap();
    let [manual, daily, key] = ["manual", "daily", "key"].map(|name| format!("{root}/{name}"));
    std::fs::write(&key, "0123456789abcdef".repeat(4)).unwrap();
    let (machines, leader, follower) = three(&["--backup-to", root, "--backup-key-file", &key]).await;
    let session = machines.until(leader, "SELECT true").await;
    fill(&session).await;

    until_true("a command with three workers", async || {
        empty(&manual);
        command(&machines, follower, &["backup", &manual]);
        workers_count(&manual) == 3
    })
    .await;
    assert_eq!(marks_count(&machines, "backup: a server reads its own replica"), 3);

    let back_up = format!("CALL run_job({})", session.value(ADD_POLICY).await);
    until_true("a policy with three workers", async || {
        empty(&daily);
        session.run(&back_up).await;
        workers_count(&daily) == 3
    })
    .await;
    assert!(marks_count(&machines, "backup: a server writes layers for another") >= 2);

    session.run("DELETE FROM t WHERE time = 6 AND device > 10").await;
    session.run(&back_up).await;
    let said = command(&machines, follower, &["backup", &manual]);
    assert!(said.contains("3 of 18 chunks written"), "{said}");
    let expected = session.lines(SUM).await;
    assert_eq!(restored_sum(&machines, leader, "of_command", &[&manual]).await, expected);
    assert_eq!(restored_sum(&machines, leader, "of_policy", &[&daily, "--key-file", &key]).await, expected);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow"]
async fn workers_use_tls_and_none_writes_with_another_key() {
    let dir = scratch_dir();
    let root = dir.path().to_str().unwrap();
    let [manual, daily, certs] = ["manual", "daily", "certs"].map(|name| format!("{root}/{name}"));
    let servers = ["--server", "db1,127.0.0.1", "--server", "db2,127.0.0.1", "--server", "db3,127.0.0.1"];
    ran(&[&["cert", "create", "--dir", &certs], &servers[..]].concat());
    let keys = ["1", "2", "3"].map(|digit| {
        std::fs::write(format!("{root}/key{digit}"), digit.repeat(64)).unwrap();
        format!("{root}/key{digit}")
    });
    let (own_cert, own_key) = (format!("{certs}/db{{}}.pem"), format!("{root}/key{{}}"));
    let (machines, leader, follower) =
        three(&["--tls", &own_cert, "--backup-to", root, "--backup-key-file", &own_key]).await;
    let session = machines.until(leader, "SELECT true").await;
    fill(&session).await;

    until_true("a command with three workers", async || {
        empty(&manual);
        command(&machines, follower, &["backup", &manual, "--ca-file", &format!("{certs}/ca.crt")]);
        workers_count(&manual) == 3
    })
    .await;
    session.run(&format!("CALL run_job({})", session.value(ADD_POLICY).await)).await;
    assert_eq!(workers_count(&daily), 1);
    assert_eq!(restored_sum(&machines, leader, "again", &[&daily, "--key-file", &keys[leader]]).await, ROWS);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn the_chunks_of_a_server_that_dies_during_a_backup_are_read_on_others() {
    let dir = scratch_dir();
    let root = dir.path().to_str().unwrap();
    let [manual, daily] = ["manual", "daily"].map(|name| format!("{root}/{name}"));
    let (mut machines, leader, victim) = three(&["--backup-to", root]).await;
    let session = machines.until(leader, "SELECT true").await;
    fill(&session).await;
    let back_up = format!("CALL run_job({})", session.value(ADD_POLICY).await);

    restart_armed(&mut machines, victim, "b1:3").await;
    until_true("a death during the command", async || {
        empty(&manual);
        command(&machines, leader, &["backup", &manual]);
        deaths_count(&machines, victim) == 1
    })
    .await;
    assert_eq!(layers(&manual).len(), 18, "the command removes what it has read from that server");

    restart_armed(&mut machines, victim, "b1:3").await;
    until_true("a death during the policy's backup", async || {
        empty(&daily);
        session.run(&back_up).await;
        deaths_count(&machines, victim) == 2
    })
    .await;
    assert_eq!(restored_sum(&machines, leader, "of_command", &[&manual]).await, ROWS);
    assert_eq!(restored_sum(&machines, leader, "of_policy", &[&daily]).await, ROWS);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_folder_that_the_servers_do_not_share_gets_the_whole_backup() {
    let (machines, leader, _) = three(&["--backup-to", "backups{}"]).await;
    let places = [1, 2, 3].map(|member| machines.dir.path().join(format!("backups{member}/daily")));
    for place in &places {
        std::fs::create_dir_all(place).unwrap();
    }
    let session = machines.until(leader, "SELECT true").await;
    fill(&session).await;
    session.run(&format!("CALL run_job({})", session.value(ADD_POLICY).await)).await;

    let used = places.iter().filter(|place| !files_below(place).is_empty()).collect::<Vec<_>>();
    assert_eq!(used.len(), 1, "{used:?}");
    assert_eq!(restored_sum(&machines, leader, "again", &[used[0].to_str().unwrap()]).await, ROWS);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_restore_sends_chunks_through_every_server() {
    let dir = scratch_dir();
    let place = dir.path().to_str().unwrap();
    embedded_backup(place).await;
    for _ in 0..RESTORES_MAX {
        let (machines, leader, follower) = three(&[]).await;
        let said = command(&machines, follower, &["restore", place]);
        assert!(said.contains("12 chunks, 300 rows"), "{said}");
        assert_eq!(machines.until(leader, "SELECT true").await.lines(SUM).await, ROWS);
        if marks_count(&machines, "restore: a server takes segments for another") == 2 {
            return;
        }
    }
    panic!("the other servers took no segments");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it waits for many restarts or elections"]
async fn segments_that_a_dead_server_has_passed_on_are_sent_again_and_count_once() {
    let dir = scratch_dir();
    let place = dir.path().to_str().unwrap();
    embedded_backup(place).await;
    for _ in 0..RESTORES_MAX {
        let (mut machines, leader, victim) = three(&[]).await;
        restart_armed(&mut machines, victim, "b2:1").await;
        let said = command(&machines, leader, &["restore", place]);
        assert!(said.contains("12 chunks, 300 rows"), "{said}");
        assert_eq!(machines.until(leader, "SELECT true").await.lines(SUM).await, ROWS);
        if deaths_count(&machines, victim) == 1 {
            return;
        }
    }
    panic!("the server took no segments");
}
