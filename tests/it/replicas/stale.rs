//! Processes that return with less than they acknowledged.

use super::servers::{THREE_UP, whole};
use super::*;
use crate::cluster::{Machines, Member, scratch_dir};
use std::path::Path;

const COUNT: &str = "SELECT count(*) FROM t";

fn copy_dir(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap().map(Result::unwrap) {
        let target = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            copy_dir(&entry.path(), &target);
        } else {
            std::fs::copy(entry.path(), target).unwrap();
        }
    }
}

fn put_back(copy: &Path, dir: &Path) {
    std::fs::remove_dir_all(dir).unwrap();
    copy_dir(copy, dir);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_node_from_an_old_copy_or_with_a_cut_log_is_renewed_before_it_is_read() {
    let (mut cluster, session) = replicated(2, &[]).await;
    let (node, copy) = (Member::Node(0), scratch_dir());
    readings(&session, 100).await;
    cluster.kill(node);
    copy_dir(&cluster.data_dir(node), copy.path());
    // It gets these rows by a catch-up, and takes part in no commit afterwards.
    session.run(&insert(101, 200)).await;
    cluster.restart(node);
    until_whole(&session).await;
    cluster.kill(node);
    put_back(copy.path(), &cluster.data_dir(node));
    cluster.restart(node);
    assert_eq!(session.number(COUNT).await, 200);
    until_whole(&session).await;
    verify_all(&session).await;

    // The end of its log goes, and the coordinator is restarted as well.
    session.run(&insert(201, 300)).await;
    cluster.kill(node);
    cluster.kill(Member::Coordinator(0));
    let logs = std::fs::read_dir(cluster.data_dir(node).join("log")).unwrap().map(|entry| entry.unwrap().path());
    let log = logs.max().unwrap();
    let bytes = std::fs::read(&log).unwrap();
    let end = bytes.iter().rposition(|byte| *byte != 0).unwrap();
    // Less than the rows of the last INSERT, more than all records after them.
    std::fs::write(&log, &bytes[..end - 1000]).unwrap();
    cluster.restart(node);
    cluster.restart(Member::Coordinator(0));
    let session = cluster.connect_after_recovery().await;
    assert_eq!(session.number(COUNT).await, 300);
    until_whole(&session).await;
    let log = cluster.log(Member::Coordinator(0));
    assert!(!log.contains("accept_data_loss"), "{log}");
    verify_all(&session).await;
    cluster.kill(Member::Node(1));
    assert_eq!(session.number(COUNT).await, 300);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn the_only_replica_is_not_read_from_an_old_copy_until_somebody_accepts_the_loss() {
    let mut cluster = Cluster::start(Shape::Embedded).await;
    let (all, copy) = (Member::Coordinator(0), scratch_dir());
    let dir = cluster.data_dir(all).join("dn1");
    readings(&cluster.connect().await, 100).await;
    cluster.terminate(all);
    copy_dir(&dir, copy.path());
    cluster.restart(all);
    cluster.connect_after_recovery().await.run(&insert(101, 200)).await;
    cluster.terminate(all);
    put_back(copy.path(), &dir);
    cluster.restart(all);

    let session = cluster.connect().await;
    let mut ticks = tokio::time::interval(ASK_INTERVAL);
    let error = loop {
        ticks.tick().await;
        let error = session.error(COUNT).await;
        if error.detail() != Some("not connected yet") {
            break error;
        }
    };
    assert_eq!(error.code().code(), "08006");
    assert!(error.detail().unwrap().contains("has lost commits that it had acknowledged"), "{error:?}");
    assert!(error.hint().unwrap().contains("restore_stale_node('dn1'"), "{error:?}");
    assert_eq!(session.code("SELECT seriatim.restore_stale_node('dn1')").await, "55000");
    assert_eq!(session.code("SELECT seriatim.restore_stale_node('dn2', true)").await, "55000");
    assert_eq!(session.value("SELECT seriatim.restore_stale_node('dn1', accept_data_loss => true)").await, "1");
    assert_eq!(cluster.connect_after_recovery().await.number(&format!("{COUNT} WHERE v <= 100")).await, 100);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_server_from_an_old_copy_rejoins_and_empty_servers_found_nothing_beside_it() {
    let (mut machines, copy) = (Machines::on_loopback(&BRISK), scratch_dir());
    readings(&machines.start_founders().await, 100).await;
    let victim = (0..3).find(|machine| !machines.leads(*machine)).unwrap();
    let others = [(victim + 1) % 3, (victim + 2) % 3];
    machines.take(victim).kill();
    copy_dir(&machines.data_dir(victim), copy.path());
    machines.start(victim);
    whole(&machines, victim).await.run(&insert(101, 200)).await;

    // Under the same leader, and across a restart of all three.
    for restarted in [vec![victim], vec![victim, others[0], others[1]]] {
        restarted.iter().for_each(|machine| machines.take(*machine).kill());
        put_back(copy.path(), &machines.data_dir(victim));
        restarted.iter().for_each(|machine| machines.start(*machine));
        let session = machines.until(victim, "SELECT count(*) > 0 FROM t").await;
        assert_eq!(session.number(COUNT).await, 200);
        verify_all(&whole(&machines, victim).await).await;
    }

    let disks = others.map(|machine| {
        machines.take(machine).kill();
        let disk = machines.data_dir(machine).with_extension("unmounted");
        std::fs::rename(machines.data_dir(machine), &disk).unwrap();
        disk
    });
    others.iter().for_each(|machine| machines.start(*machine));
    // Two members that may vote elect a leader within two seconds.
    let mut ticks = tokio::time::interval(ASK_INTERVAL);
    for _ in 0..60 {
        ticks.tick().await;
        assert!(others.iter().all(|machine| !machines.leads(*machine)), "a second cluster was founded");
    }
    others.iter().for_each(|machine| machines.take(*machine).kill());
    for (machine, disk) in others.into_iter().zip(disks) {
        put_back(&disk, &machines.data_dir(machine));
        machines.start(machine);
    }
    assert_eq!(whole(&machines, victim).await.number(COUNT).await, 200);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_server_with_commits_that_the_majority_has_lost_is_refused() {
    let (mut machines, copies) = (Machines::on_loopback(&BRISK), [scratch_dir(), scratch_dir()]);
    readings(&machines.start_founders().await, 100).await;
    whole(&machines, 0).await;
    (0..2).for_each(|machine| machines.process(machine).pause());
    (0..2).for_each(|machine| copy_dir(&machines.data_dir(machine), copies[machine].path()));
    (0..2).for_each(|machine| machines.process(machine).resume());
    let session = whole(&machines, 2).await;
    session.run(&insert(101, 200)).await;
    for number in 0..10 {
        session.run(&format!("CREATE TABLE late{number} (n integer)")).await;
    }
    (0..3).for_each(|machine| machines.take(machine).kill());
    for (machine, copy) in copies.iter().enumerate() {
        put_back(copy.path(), &machines.data_dir(machine));
        machines.start(machine);
    }
    let session = machines.until(0, "SELECT count(*) = 100 FROM t").await;

    machines.start(2);
    let mut ticks = tokio::time::interval(ASK_INTERVAL);
    for _ in 0..40 {
        ticks.tick().await;
        assert_eq!(session.number(COUNT).await, 100);
        assert_eq!(session.value(THREE_UP).await, "f");
    }
    machines.take(2).kill();
    std::fs::remove_dir_all(machines.data_dir(2)).unwrap();
    machines.start(2);
    assert_eq!(whole(&machines, 2).await.number(COUNT).await, 100);
}
