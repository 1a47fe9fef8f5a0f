//! Backups on a schedule, with a key, and while nodes fail.

use crate::backups::backup::{layers, manifests, run};
use crate::cluster::{Cluster, Member, Shape, connect, flip_a_bit, scratch_dir};
use crate::replicas::until;

const KEY: &str = "8f3a1c5e7b9d0f2468ace13579bdf02468ace13579bdf0246b1d3f5a7c9e0a2c";

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn an_encrypted_backup_needs_its_key_however_that_was_saved() {
    let (dir, cluster) = (scratch_dir(), Cluster::start(Shape::Embedded).await);
    let (place, session) = (dir.path().to_str().unwrap(), cluster.connect().await);
    let with_key = |key: &[u8], arguments: &[&str]| {
        let file = format!("{place}/key");
        std::fs::write(&file, key).unwrap();
        run(&cluster, &[], &[arguments, &["--key-file", file.as_str()][..]].concat())
    };
    session.run("CREATE TABLE t AS SELECT 7 AS n").await;
    assert!(with_key(b"secret\n", &["backup", place]).unwrap_err().contains("openssl rand"));
    with_key(KEY.as_bytes(), &["backup", place]).unwrap();
    assert!(!std::fs::read(&layers(place)[0]).unwrap().windows(5).any(|bytes| bytes == b"Begin"));

    let windows = format!("\u{feff}{}\r\n", KEY.to_uppercase());
    let wide = windows.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>();
    for saved in [format!("{KEY}\n").into_bytes(), windows.into_bytes(), wide] {
        with_key(&saved, &["backup", place, "--verify"]).unwrap();
    }
    for arguments in [["backup", place, "--full"], ["backup", place, "--verify"], ["restore", place, "--skip-damaged"]]
    {
        assert!(run(&cluster, &[], &arguments).unwrap_err().contains("the key is missing"));
        assert!(with_key(&[0x80; 32], &arguments).unwrap_err().contains("the key is wrong"));
    }
    with_key(KEY.as_bytes(), &["restore", place, "--table", "t", "--as", "u"]).unwrap();
    assert_eq!(session.value("SELECT n FROM u").await, "7");
    for file in [layers(place).remove(0), manifests(place).remove(0)] {
        flip_a_bit(&file);
        let said = with_key(KEY.as_bytes(), &["restore", place, "--table", "t", "--as", "v"]).unwrap_err();
        assert!(said.contains(&format!("{} is damaged", file.file_name().unwrap().display())), "{said}");
    }
    let plain = format!("{place}/plain");
    run(&cluster, &[], &["backup", &plain]).unwrap();
    assert!(with_key(KEY.as_bytes(), &["restore", &plain]).unwrap_err().contains("is not encrypted"));
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it waits for many restarts or elections"]
async fn a_policy_writes_only_changes_and_outlives_its_leader() {
    let dir = scratch_dir();
    let root = dir.path().to_str().unwrap();
    let (place, key) = (format!("{root}/often"), format!("{root}/key"));
    std::fs::write(&key, KEY).unwrap();
    let mut cluster = Cluster::start_with(Shape::Group, &["--backup-to", root, "--backup-key-file", &key]).await;
    let session = cluster.led().await;
    session.run("CREATE TABLE t AS SELECT n, md5(n::text) FROM generate_series(1, 5000) n; CREATE ROLE visitor").await;
    let add = |name: &str| {
        format!("SELECT seriatim.add_backup_policy('{name}', '1 minute', keep => 2, initial_start => '2999-01-01')")
    };
    assert_eq!(session.code(&add("../out")).await, "22023");
    assert_eq!(session.code(&format!("SET ROLE visitor; {}", add("often"))).await, "42501");
    let job = session.value(&add("often")).await;
    assert_eq!(session.code(&add("often")).await, "42710");
    session.run("CREATE DATABASE other").await;
    let other = connect(&cluster.config("other")).await.unwrap();
    other.run(&add("second")).await;
    drop(other);
    assert_eq!(session.code("DROP DATABASE other").await, "2BP01");
    let other = connect(&cluster.config("other")).await.unwrap();
    other.run("SELECT delete_job(job_id) FROM timescaledb_information.jobs").await;
    drop(other);
    session.run("DROP DATABASE other").await;

    session.run(&format!("CALL run_job({job})")).await;
    let first = layers(&place).remove(0);
    session.run("UPDATE t SET n = 0 WHERE n = 5000").await;
    // Time for vacuum.
    session.run("SELECT pg_sleep(0.3)").await;
    session.run(&format!("CALL run_job({job})")).await;
    let bytes = layers(&place).iter().map(|layer| layer.metadata().unwrap().len()).sum::<u64>();
    assert!(bytes < first.metadata().unwrap().len() * 11 / 10);
    session.run("CREATE TABLE u AS SELECT n, md5(n::text) FROM generate_series(1, 5000) n").await;
    for _ in 0..40 {
        session.run("INSERT INTO u VALUES (1)").await;
        session.run(&format!("CALL run_job({job})")).await;
    }
    assert!(!first.exists(), "the first layer has an overwritten row, which no kept backup shows");
    assert!(layers(&place).len() < 20 && manifests(&place).len() == 2);

    let leader = Member::Coordinator(cluster.leader().await);
    assert!(!cluster.log(leader).contains(KEY));
    cluster.kill(leader);
    let session = cluster.connect_after_recovery().await;
    session.run(&format!("INSERT INTO u VALUES (1); SELECT alter_job({job}, next_start => now())")).await;
    until(&session, "SELECT total_successes > 0 FROM timescaledb_information.job_stats", &["t"]).await;

    let target = Cluster::start(Shape::Embedded).await;
    run(&target, &[], &["restore", &place, "--key-file", &key]).unwrap();
    let restored = target.connect().await;
    let facts = "SELECT max(n) FROM t; SELECT count(*) FROM u; SELECT scheduled FROM timescaledb_information.jobs";
    assert_eq!(restored.lines(facts).await, ["4999", "5041", "f"]);
    assert!(restored.error(&format!("CALL run_job({job})")).await.message().contains("--backup-to"));
}

/// Each chunk of `t` is on both nodes, and each of `single` on one. A node has died, and the coordinator has not noticed yet.
async fn with_a_dead_node(place: &str) -> Cluster {
    let mut cluster = Cluster::start_with(Shape::Processes, &["--node-check-interval", "1h"]).await;
    let session = cluster.connect().await;
    for (table, factor) in [("t", 2), ("single", 1)] {
        let statements = format!(
            "CREATE TABLE {table} (time timestamptz NOT NULL, device integer);
             SELECT create_distributed_hypertable('{table}', 'time', 'device', replication_factor => {factor});
             INSERT INTO {table} SELECT '2024-01-01', generate_series(1, 20)"
        );
        session.run(&statements).await;
    }
    let query = "SELECT time_bucket('1 day', time), count(*) FROM t GROUP BY 1";
    session.run(&format!("CREATE MATERIALIZED VIEW daily WITH (timescaledb.continuous) AS {query} WITH NO DATA")).await;
    run(&cluster, &[], &["backup", place]).unwrap();
    cluster.kill(Member::Node(0));
    cluster
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_backup_reads_other_replicas_and_can_leave_out_what_has_none() {
    let dir = scratch_dir();
    let place = dir.path().to_str().unwrap();
    let cluster = with_a_dead_node(place).await;
    let said = run(&cluster, &[], &["backup", place, "--full"]).unwrap_err();
    assert!(said.contains("public.single") && said.contains("--skip-unavailable"), "{said}");
    let said = run(&cluster, &[], &["backup", place, "--skip-unavailable", "--keep", "1"]).unwrap();
    assert_eq!(said.matches("left out chunk").count(), 1, "{said}");
    assert_eq!(manifests(place).len(), 2, "the last complete backup stays");

    run(&cluster, &[], &["restore", place, "--table", "t", "--as", "u"]).unwrap();
    assert_eq!(cluster.connect().await.number("SELECT count(*) FROM u").await, 20);
    let restore = ["restore", place, "--table", "single", "--as", "half", "--skip-damaged"];
    assert!(run(&cluster, &[], &restore[..6]).unwrap_err().contains("was unavailable"));
    assert!(run(&cluster, &[], &restore).unwrap().contains("128 of the 256 hash slots of device"));
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_refresh_reads_other_replicas() {
    let dir = scratch_dir();
    let cluster = with_a_dead_node(dir.path().to_str().unwrap()).await;
    let session = cluster.connect().await;
    session.run("CALL refresh_continuous_aggregate('daily', NULL, NULL)").await;
    assert_eq!(session.number("SELECT count FROM daily").await, 20);
}
