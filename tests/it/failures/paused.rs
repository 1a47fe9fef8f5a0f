//! Work that is held up at a known point because a data node is paused.

use crate::cluster::{Cluster, Member, Shape, binary, scratch_dir, send_signal};
use crate::replicas::until;
use crate::writing::locks::{begun, until_one_waits};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

/// Each of the tables `on_dn1` and `on_dn2` has one row, on that node only.
async fn two_tables() -> Cluster {
    let cluster = Cluster::start(Shape::Processes).await;
    let session = cluster.connect().await;
    for (table, node) in [("on_dn1", "dn1"), ("on_dn2", "dn2")] {
        session.run(&format!("CREATE TABLE {table} (time timestamptz NOT NULL, v integer)")).await;
        let placement = format!("data_nodes => '{{{node}}}', replication_factor => 1");
        session.run(&format!("SELECT create_distributed_hypertable('{table}', 'time', {placement})")).await;
        session.run(&format!("INSERT INTO {table} VALUES ('2024-01-01', 1)")).await;
    }
    cluster
}

fn files(dir: &Path) -> Vec<PathBuf> {
    let paths = std::fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
    paths.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect()
}

/// A commit on the paused node keeps a later one out of new snapshots. The later one must keep its table lock until it is in.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_change_of_type_loses_no_row_whose_commit_is_not_visible_yet() {
    let mut cluster = two_tables().await;
    let (watcher, writer) = (cluster.connect().await, cluster.connect().await);
    let (alterer, other) = (cluster.connect().await, cluster.connect().await);
    let transactions = "seriatim_information.transactions";
    writer.run("BEGIN; INSERT INTO on_dn2 VALUES ('2024-01-01', 2)").await;
    let written =
        watcher.value(&format!("SELECT txn FROM {transactions} WHERE state = 'open' ORDER BY started LIMIT 1")).await;
    let altering = begun(alterer, "ALTER TABLE on_dn2 ALTER COLUMN v TYPE text");
    until_one_waits(&watcher).await;

    cluster.pause(Member::Node(0), true);
    let held_up = begun(other, "INSERT INTO on_dn1 VALUES ('2024-01-01', 2)");
    until(&watcher, &format!("SELECT count(*) FROM {transactions} WHERE state = 'deciding'"), &["1"]).await;
    let committing = begun(writer, "COMMIT");
    until(&watcher, &format!("SELECT state FROM {transactions} WHERE txn = '{written}'"), &["committing"]).await;
    assert_eq!(watcher.number("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'Commit'").await, 2);
    cluster.pause(Member::Node(0), false);

    held_up.await.unwrap();
    assert_eq!(committing.await.unwrap().1, "");
    assert_eq!(altering.await.unwrap().1, "");
    assert_eq!(watcher.lines("SELECT v FROM on_dn2 ORDER BY v").await, ["1", "2"]);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_backup_that_is_terminated_leaves_no_files() {
    let (dir, mut cluster) = (scratch_dir(), two_tables().await);
    cluster.pause(Member::Node(1), true);
    let mut command = binary();
    command.arg("backup").arg(dir.path()).args(["--sql-addr", &cluster.sql_addr().to_string()]);
    let mut backup = command.stderr(Stdio::piped()).spawn().unwrap();
    // It writes the chunk of `on_dn1`, and then waits for that of `on_dn2`.
    // A file that is being written has a `#` in its name.
    let is_whole = |path: &PathBuf| !path.to_string_lossy().contains('#');
    let mut ticks = tokio::time::interval(Duration::from_millis(10));
    while !files(&dir.path().join("chunks")).iter().any(is_whole) {
        assert_eq!(backup.try_wait().unwrap(), None, "the backup has ended by itself");
        ticks.tick().await;
    }
    assert!(send_signal("-TERM", backup.id()));
    let output = tokio::task::block_in_place(|| backup.wait_with_output().unwrap());
    assert!(String::from_utf8_lossy(&output.stderr).contains("stopped by a signal"), "{output:?}");
    assert_eq!(files(dir.path()), Vec::<PathBuf>::new());
}
