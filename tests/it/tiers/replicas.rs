//! Moves, lost nodes and scrubs of chunks that are in a bucket.

use super::bucket::Bucket;
use super::proxy::Fault;
use super::*;
use crate::cluster::{Process, free_addrs, scratch_dir};
use crate::replicas::{until_whole, verify_all};
use object_store::ObjectStoreExt;
use object_store::path::Path;

const REPLICAS: &str = "FROM seriatim_information.replicas";
const DAMAGE: &str = "tiered chunks have a missing or damaged object";

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it needs four servers"]
async fn replicas_are_replaced_rebalanced_and_moved_without_the_bucket() {
    let bucket = Bucket::start();
    let mut machines = bucket.machines(&[]);
    let session = start_three(&mut machines).await;
    fill(&session, 6).await;
    tier_all(&session).await;
    session.run("DELETE FROM t WHERE time % 100 = 0").await;
    session.run(&insert(7, 7)).await;
    bucket.proxy.take_requests();
    bucket.proxy.set_rule(|_| Some(Fault::Absent));

    let lost = if machines.leads(1) { 2 } else { 1 };
    machines.take(lost).kill();
    until(&session, &format!("SELECT bool_and(node_up) {REPLICAS}"), &["f"]).await;
    std::fs::remove_dir_all(machines.data_dir(lost)).unwrap();
    machines.start(lost);
    // The replacement causes an election.
    let session = machines.until(0, &format!("SELECT bool_and(node_up AND state = 'in sync') {REPLICAS}")).await;
    machines.start(3);
    until(&session, &format!("SELECT bool_or(node_name = 'dn4' AND state = 'in sync') {REPLICAS}"), &["t"]).await;
    session.run("SELECT seriatim.drain_data_node('dn1')").await;
    until(&session, &format!("SELECT bool_or(node_name = 'dn1') {REPLICAS}"), &["f"]).await;
    until_whole(&session).await;
    assert_eq!(bucket.proxy.take_reads_count(), 0);

    bucket.proxy.set_rule(|_| None);
    machines.until(0, "SELECT count(problem) = 0 FROM seriatim.verify_replicas('t')").await;
    assert_eq!(session.value(SUM).await, sum_of((0..12_000).filter(|time| time % 100 != 0).chain([7])));
    until_tiered(&session, 6).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it restarts a cluster several times"]
async fn a_chunk_that_loses_its_only_replica_goes_on_from_its_set() {
    let bucket = Bucket::start();
    for has_old_copy in [false, true] {
        let mut machines = bucket.machines(&[]);
        let (dir, copy) = (machines.data_dir(0).join("dn1"), machines.dir.path().join("copy"));
        let session = start_embedded(&mut machines).await;
        session.run("CREATE TABLE t (time bigint NOT NULL, device integer, pad text)").await;
        session
            .run(
                "SELECT create_distributed_hypertable('t', 'time', chunk_time_interval => 2000, data_nodes => '{dn1}')",
            )
            .await;
        session.run(&insert(0, 99)).await;
        machines.take(0).terminate();
        assert!(std::process::Command::new("cp").arg("-a").arg(&dir).arg(&copy).status().unwrap().success());
        let session = start_embedded(&mut machines).await;
        session.run(&insert(100, 2999)).await;
        tier_all(&session).await;
        session.run(&insert(3000, 4999)).await;
        machines.take(0).terminate();
        std::fs::remove_dir_all(&dir).unwrap();
        if has_old_copy {
            std::fs::rename(&copy, &dir).unwrap();
        }

        bucket.proxy.set_rule(|_| Some(Fault::Absent));
        machines.start_as(0, "embedded");
        let session = machines.until(0, "SELECT ping_data_node('dn2')").await;
        assert_eq!(session.code("SELECT seriatim.restore_stale_node('dn1')").await, "55000");
        let accept = "SELECT seriatim.restore_stale_node('dn1', accept_data_loss => true) = 3";
        assert_eq!(session.code(accept).await, "58030", "no set is given up because the bucket is away");
        bucket.proxy.set_rule(|_| None);
        machines.until(0, accept).await;
        let session = machines.until(0, "SELECT ping_data_node('dn1')").await;
        assert_eq!(session.value(SUM).await, sum_of(0..3000));
        session.run(&insert(3000, 3009)).await;
        machines.take(0).kill();
        let session = start_embedded(&mut machines).await;
        assert_eq!(session.value(SUM).await, sum_of(0..3010));
        until_tiered(&session, 2).await;
        verify_all(&session).await;
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it needs several elections"]
async fn a_recovery_from_one_machine_keeps_the_tiered_chunks_of_the_other_two() {
    let bucket = Bucket::start();
    let mut machines = bucket.machines(&[]);
    let session = start_three(&mut machines).await;
    fill(&session, 3).await;
    tier_all(&session).await;
    machines.take(2).kill();
    // With the third gone, this commit and all before it are in the survivor's log.
    machines.until(0, "CREATE TABLE IF NOT EXISTS later (n integer); SELECT true").await;
    (0..2).for_each(|machine| machines.take(machine).kill());
    let mut command = binary();
    command.args(["recover", "--accept-data-loss", "--member", "1", "--peers", &machines.peers(), "--data-dir"]);
    let output = command.arg(machines.data_dir(0)).output().unwrap();
    assert!(String::from_utf8_lossy(&output.stdout).contains("2 complete, 1 outdated, 0 lost"), "{output:?}");

    (1..3).for_each(|machine| std::fs::remove_dir_all(machines.data_dir(machine)).unwrap());
    (0..3).for_each(|machine| machines.start(machine));
    let session = machines.until(0, "SELECT count(*) = 2 FROM timescaledb_information.data_node WHERE node_up").await;
    assert_eq!(session.code(SUM).await, "08006");
    let node = session.value("SELECT node_name FROM timescaledb_information.data_node WHERE NOT node_up").await;
    machines.until(0, &format!("SELECT seriatim.restore_stale_node('{node}', true) = 1")).await;
    until_whole(&session).await;
    assert_eq!(session.value(SUM).await, sum_of(0..6000));
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it waits for many scrubs"]
async fn the_scrub_finds_missing_and_damaged_objects_and_a_restore_of_the_table_mends_them() {
    let bucket = Bucket::start();
    let mut machines = bucket.machines(&["--scrub-interval", "1s"]);
    let place = machines.dir.path().join("backups").display().to_string();
    let session = start_embedded(&mut machines).await;
    session.run("SELECT seriatim.set_default_replication_factor(2)").await;
    fill(&session, 3).await;
    tier_all(&session).await;
    client(&machines, &["backup", &place]).unwrap();
    bucket.proxy.take_requests();
    bucket.until_requests(6, "GET", ".parquet (size)").await;
    assert!(!status(&machines).contains(DAMAGE));

    let keys = bucket.segments().await.into_iter().map(Path::from).collect::<Vec<_>>();
    bucket.objects.delete(&keys[0]).await.unwrap();
    until_status(&machines, &format!("1 {DAMAGE}")).await;
    let mut bytes = bucket.objects.get(&keys[1]).await.unwrap().bytes().await.unwrap().to_vec();
    bytes[100] ^= 1;
    bucket.objects.put(&keys[1], bytes.into()).await.unwrap();
    until_status(&machines, &format!("2 {DAMAGE}")).await;
    let said = status(&machines);
    assert!(said.contains("table public.t") && said.contains("restore --table") && !said.contains("differ"), "{said}");
    let error = session.error(SUM).await;
    assert!(error.code().code() == "XX001" && format!("{error:?}").contains(".parquet"), "{error:?}");
    assert_eq!(session.value(&format!("SELECT DISTINCT state {REPLICAS}")).await, "in sync");

    session.run("DROP TABLE t").await;
    client(&machines, &["restore", &place, "--table", "t"]).unwrap();
    assert_eq!(session.value(SUM).await, sum_of(0..6000));
    assert!(!status(&machines).contains(DAMAGE));
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it needs several elections"]
async fn after_a_recovery_a_separate_node_stands_in_for_a_server_that_had_joined() {
    let (bucket, backups) = (scratch_dir(), scratch_dir());
    let url = format!("file://{}", bucket.path().display());
    let mut machines =
        machines(&["--tier-to", &url, "--backup-to", backups.path().to_str().unwrap(), "--election-timeout", "1500ms"]);
    let start = |machines: &mut Machines, at: usize| {
        let seed = if at == 0 { String::new() } else { format!("--join {}", machines.peer(0)) };
        machines.start_as(at, &format!("server {seed} --advertise {}", machines.peer(at)));
    };
    for at in 0..3 {
        start(&mut machines, at);
        machines.until(0, &format!("SELECT ping_data_node('dn{}')", at + 1)).await;
    }
    let session =
        machines.until(0, "SELECT count(*) = 3 FROM seriatim_information.servers WHERE role <> 'non-voter'").await;
    fill(&session, 3).await;
    tier_all(&session).await;
    session.run("SELECT seriatim.add_backup_policy('daily', '1 day', initial_start => '2200-01-01')").await;
    machines.take(2).kill();
    // With the third gone, this commit and all before it are in the survivor's log.
    machines.until(0, "CREATE TABLE IF NOT EXISTS later (n integer); SELECT true").await;
    (0..2).for_each(|machine| machines.take(machine).kill());
    let output =
        binary().args(["recover", "--accept-data-loss", "--data-dir"]).arg(machines.data_dir(0)).output().unwrap();
    assert!(String::from_utf8_lossy(&output.stdout).contains("2 complete, 1 outdated, 0 lost"), "{output:?}");

    start(&mut machines, 0);
    let session = machines.until(0, "SELECT ping_data_node('dn1')").await;
    until_status(&machines, "was paused by a recovery").await;
    assert_eq!(session.code(SUM).await, "08006");
    let lost = session.value(&format!("SELECT node_name {REPLICAS} WHERE NOT node_up")).await;
    let (mut command, dir, addr) = (binary(), machines.data_dir(4), free_addrs(1)[0]);
    command.args(["node", "--tier-to", &url, "--node-addr", &addr.to_string(), "--flight-addr", "127.0.0.1:0"]);
    command.arg("--data-dir").arg(&dir);
    let node = Process::try_start(command, "node listening on ", &dir.with_extension("log")).unwrap();
    session.run(&format!("SELECT alter_data_node('{lost}', host => '127.0.0.1', port => {})", addr.port())).await;
    machines.until(0, &format!("SELECT seriatim.restore_stale_node('{lost}', true) = 1")).await;
    start(&mut machines, 3);
    machines.until(0, &format!("SELECT ping_data_node('{lost}') AND ping_data_node('dn4')")).await;
    let remove = "SELECT seriatim.remove_server(server::integer) FROM seriatim_information.servers WHERE server IN (2, 3); SELECT true";
    let session = machines.until(0, remove).await;
    node.kill();
    until_whole(&session).await;
    assert_eq!(session.value(SUM).await, sum_of(0..6000));
}
