//! Servers that answer and still cannot do their part, and the questions of a rolling restart.

use super::servers::{THREE_UP, whole};
use super::*;
use crate::cluster::{Machines, binary};
use crate::failures::full_disk::SmallDisk;

const WRITE: &str = "UPDATE t SET v = v + 1; SELECT count(*) = 10 FROM t";
/// No timeout of a call can rescue a test.
#[cfg(target_os = "linux")]
const NO_TIMEOUTS: [&str; 4] = ["--node-stage-timeout", "1h", "--node-commit-timeout", "1h"];

async fn started(mut machines: Machines) -> Machines {
    readings(&machines.start_founders().await, 10).await;
    machines
}

/// The leader first.
async fn roles(machines: &Machines) -> [usize; 3] {
    loop {
        whole(machines, 0).await;
        if let Some(leader) = (0..3).find(|machine| machines.leads(*machine)) {
            return [leader, (leader + 1) % 3, (leader + 2) % 3];
        }
    }
}

/// The exit code, and what it has printed.
fn safe_to_stop(machines: &Machines, machine: usize, flags: &[&str]) -> (i32, String) {
    let address = machines.http_addr(machine).to_string();
    let output = binary().args(["safe-to-stop", "--http-addr", &address]).args(flags).output().unwrap();
    (output.status.code().unwrap(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

/// Compiles a library that the servers are started with.
#[cfg(target_os = "linux")]
fn preload(machines: &mut Machines, source: &[u8]) {
    use std::io::Write;
    use std::process::{Command, Stdio};

    let library = machines.dir.path().join("preloaded.so");
    let arguments = ["-shared", "-fPIC", "-x", "c", "-", "-o"];
    let mut compiler = Command::new("cc").args(arguments).arg(&library).stdin(Stdio::piped()).spawn().unwrap();
    compiler.stdin.take().unwrap().write_all(source).unwrap();
    assert!(compiler.wait().unwrap().success());
    machines.preload = Some(library);
}

#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_clock_that_is_a_year_ahead_for_a_while_drops_nothing_and_leaves_the_history_right() {
    let mut machines = Machines::on_loopback(&["--history", "1h"]);
    preload(&mut machines, include_bytes!("wrong_clock.c"));
    let switches = [0, 1, 2].map(|machine| machines.data_dir(machine).with_extension("ahead"));
    for (machine, switch) in switches.iter().enumerate() {
        machines.start_with(machine, &[("WRONG_CLOCK", switch.to_str().unwrap())]);
    }
    let session = machines.until(0, THREE_UP).await;
    session.run("CREATE TABLE t (time timestamptz NOT NULL, n int); SELECT create_hypertable('t', 'time')").await;
    session.run("INSERT INTO t VALUES (now(), 1)").await;
    let job = session.value("SELECT add_retention_policy('t', INTERVAL '30 days')").await;
    let before = session.value("SELECT now()::text").await;

    let [leader, other, _] = roles(&machines).await;
    std::fs::write(&switches[leader], "").unwrap();
    machines.until_http(leader, "/readyz", "not ready: its clock").await;
    machines.until(other, "CREATE TABLE IF NOT EXISTS busy (n int); SELECT true").await;
    while machines.leads(leader) {
        whole(&machines, other).await;
    }
    let wrong = machines.until(leader, "SELECT count(*) = 1 FROM t").await;
    assert_eq!(wrong.code(&format!("CALL run_job({job})")).await, "55000");
    assert_eq!(wrong.code("SELECT drop_chunks('t', now() - INTERVAL '30 days')").await, "55000");
    std::fs::remove_file(&switches[leader]).unwrap();
    machines.until_http(leader, "/readyz", "ready").await;

    let session = machines.until(other, THREE_UP).await;
    session.run("INSERT INTO t VALUES (now(), 2)").await;
    let after = session.value("SELECT now()::text").await;
    session.run("DELETE FROM t").await;
    assert_eq!(session.lines(&format!("SELECT n FROM t FOR SYSTEM_TIME AS OF '{after}' ORDER BY n")).await, ["1", "2"]);
    // The new leader may not know the very last commits of that time, but the time itself can still be read.
    let past = session.try_rows(&format!("SELECT n FROM t FOR SYSTEM_TIME AS OF '{before}'")).await;
    assert!(past.err().is_none_or(|error| error.code().is_some_and(|code| code.code() != "72000")));
}

/// Some of these restarts are so quick that the leader's report on its data nodes is still about the earlier process.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it waits for many restarts or elections"]
async fn a_restarted_server_is_ready_only_once_its_node_is_in_use() {
    let mut machines = Machines::on_loopback(&[]);
    let table = "CREATE TABLE single (time timestamptz NOT NULL, n int);
        SELECT create_distributed_hypertable('single', 'time', 'n', replication_factor => 1)";
    machines.start_founders().await.run(table).await;
    let [leader, follower, _] = roles(&machines).await;
    let session = machines.until(leader, "SELECT true").await;
    for _ in 0..40 {
        tokio::task::block_in_place(|| machines.take(follower).terminate());
        machines.start(follower);
        machines.until_http(follower, "/readyz", "ready").await;
        session.run("BEGIN; INSERT INTO single SELECT '2026-01-01', generate_series(1, 30); COMMIT").await;
    }
    assert_eq!(session.number("SELECT count(*) FROM single").await, 40 * 30);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_new_server_at_the_address_of_a_dead_one_is_not_taken_for_its_new_disk() {
    // The leader calls the dead server's node again and again before the new server can announce its own.
    let mut machines = started(Machines::on_loopback(&["--node-check-interval", "50ms"])).await;
    machines.take(2).kill();
    std::fs::remove_dir_all(machines.data_dir(2)).unwrap();
    machines.start_as(2, &format!("server --join {} --advertise {}", machines.peer(0), machines.peer(2)));
    machines.until(0, "SELECT ping_data_node('dn4')").await;
    machines.until(0, "SELECT seriatim.remove_server(3)::text = ''").await;
    machines.until_http(2, "/readyz", "ready").await;
    machines.until(2, WRITE).await;
}

#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it waits for many restarts or elections"]
async fn writes_go_on_without_a_hung_disk_of_a_follower_or_the_leader() {
    let mut machines = Machines::on_loopback(&[&BRISK[..], &NO_TIMEOUTS[..]].concat());
    preload(&mut machines, include_bytes!("hanging_fsync.c"));
    let machines = started(machines).await;

    for (role, is_whole_disk) in [(1, false), (0, false), (0, true)] {
        let roles = roles(&machines).await;
        let (victim, witness) = (roles[role], roles[2]);
        // The replicated log does not notice a disk that hangs only under the data node.
        let marker = if is_whole_disk { "HANG".to_owned() } else { format!("dn{}/HANG", victim + 1) };
        let marker = machines.data_dir(victim).join(marker);
        std::fs::write(&marker, "").unwrap();
        machines.until(witness, WRITE).await;
        machines.until_http(victim, "/leader", "not leader").await;
        machines.until_http(victim, "/readyz", "not ready: the disk").await;
        assert!(machines.log(victim).contains("the disk has been hung or very slow"));
        assert_eq!(safe_to_stop(&machines, witness, &[]).0, 1);
        assert_eq!(safe_to_stop(&machines, victim, &["--wait", "1min"]).0, 0);
        let is_named = format!("SELECT seriatim_status() #>> '{{members,{victim},disk_problem}}' IS NOT NULL");
        machines.until(victim, &is_named).await;
        std::fs::remove_file(marker).unwrap();
        machines.until_http(victim, "/readyz", "ready").await;
    }
    verify_all(&whole(&machines, 0).await).await;

    // A node with a chunk's only replica stays readable, and other tables are written without it.
    let [leader, victim, _] = roles(&machines).await;
    let node = format!("dn{}", victim + 1);
    let session = whole(&machines, leader).await;
    session.run("CREATE TABLE single (time timestamptz NOT NULL)").await;
    let placed = format!("replication_factor => 1, data_nodes => '{{{node}}}'");
    session.run(&format!("SELECT create_distributed_hypertable('single', 'time', {placed})")).await;
    session.run("INSERT INTO single VALUES ('2024-01-05')").await;
    std::fs::write(machines.data_dir(victim).join("HANG"), "").unwrap();
    machines.until_http(victim, "/readyz", "not ready: the disk has been hung").await;
    session.run(WRITE).await;
    assert_eq!(session.number("SELECT count(*) FROM single").await, 1);

    // A commit that waits for it would hide all later ones.
    let stuck = machines.until(leader, "SELECT true").await;
    let other = async {
        until(&session, &format!("SELECT ping_data_node('{node}')"), &["f"]).await;
        session.run(WRITE).await;
    };
    assert_eq!(tokio::join!(stuck.code("INSERT INTO single VALUES ('2024-01-05')"), other).0, "08007");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs root: it makes network namespaces"]
async fn a_leader_that_cannot_reach_the_data_ports_makes_way() {
    let machines = Machines::on_hosts(&["--insecure"]);
    let rule = |machines: &Machines, machine: usize, verb: &str| {
        let arguments = ["rule", verb, "ipproto", "tcp", "dport", "5435", "blackhole"];
        machines.host(machine).is_some_and(|host| host.command("ip").args(arguments).status().unwrap().success())
    };
    assert!(rule(&machines, 0, "add") && rule(&machines, 0, "delete"), "the kernel has no routing rules");
    let machines = started(machines).await;
    let [leader, other, _] = roles(&machines).await;
    assert!(rule(&machines, leader, "add"));
    machines.until_http(leader, "/leader", "not leader").await;
    machines.until(other, WRITE).await;
    assert!(!machines.leads(leader));
    assert!(rule(&machines, leader, "delete"));
    machines.until_http(leader, "/readyz", "ready").await;

    // As a follower, it tells the load balancer and new clients instead.
    assert!(rule(&machines, leader, "add"));
    machines.until_http(leader, "/readyz", "not ready: it cannot reach data node").await;
    let refused = machines.config(leader).connect(tokio_postgres::NoTls).await.map(drop).unwrap_err();
    assert_eq!(refused.code().map(|code| code.code()), Some("57P03"), "{refused:?}");
    machines.until(other, WRITE).await;
    assert!(rule(&machines, leader, "delete"));
    machines.until_http(leader, "/readyz", "ready").await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_server_is_ready_and_the_next_may_stop_only_when_the_replicas_have_caught_up() {
    let mut machines = started(Machines::on_loopback(&[])).await;
    let [leader, first, second] = roles(&machines).await;
    assert_eq!(safe_to_stop(&machines, first, &["--wait", "1min"]).0, 0);
    machines.take(first).terminate();
    let (code, text) = safe_to_stop(&machines, second, &[]);
    assert!(code == 1 && text.contains("not safe to stop"), "{text}");
    machines.until(leader, WRITE).await;
    machines.start(first);
    machines.until_http(first, "/readyz", "ready").await;
    machines.take(second).terminate();
    machines.until(leader, WRITE).await;

    machines.start(second);
    assert_eq!(safe_to_stop(&machines, second, &["--wait", "1min", "--node", &format!("dn{}", leader + 1)]).0, 0);
    machines.take(leader).terminate();
    machines.until(second, WRITE).await;
    machines.until_http(second, "/safe-to-stop/dn9", "there is no such data node").await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs root: it mounts a file system"]
async fn a_server_with_a_full_disk_is_not_ready() {
    let mut machines = Machines::on_loopback(&[]);
    let disk = SmallDisk::mount(machines.data_dir(0), 32);
    machines.start(0);
    disk.fill();
    machines.until_http(0, "/readyz", "not ready: the disk is full").await;
    disk.make_room();
    machines.until_http(0, "/readyz", "not ready: no coordinator leads; member 2 does not answer").await;
}
