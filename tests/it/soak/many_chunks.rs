//! Backing up and restoring chunks of one row, so that only their number counts.

use super::size;
use crate::backups::backup::run;
use crate::cluster::{Cluster, Member, Session, Shape, scratch_dir};
use std::time::Instant;

/// A transaction can write to only so many chunks.
const INSERTED_MAX: i64 = 5000;

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn small_chunks_are_restored_in_few_commits() {
    back_up_and_restore(&[150, 50]).await;
}

/// One table has half of them.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "soak: it takes minutes"]
async fn fifty_thousand_chunks_are_backed_up_and_restored() {
    let count = size("SERIATIM_SOAK_CHUNKS", 50_000);
    back_up_and_restore(&[&[count / 2][..], &[count / 50; 25]].concat()).await;
}

/// `tables` has the number of chunks of each.
async fn back_up_and_restore(tables: &[i64]) {
    let (dir, source) = (scratch_dir(), Cluster::start(Shape::Embedded).await);
    let (place, session, count) = (dir.path().to_str().unwrap(), source.connect().await, tables.iter().sum::<i64>());
    for (table, count) in tables.iter().enumerate() {
        fill(&session, table, *count).await;
    }
    command(&source, &["backup", place], &format!(" {count} of {count} chunks written"));
    session.run("UPDATE t0 SET v = -1 WHERE time = 7").await;
    command(&source, &["backup", place, "--keep", "1"], &format!(" 1 of {count} chunks written"));
    command(&source, &["backup", place, "--verify"], ": ok");
    command(&source, &["restore", place, "--table", "t0", "--as", "again"], &format!(" {} rows", tables[0]));
    assert_eq!(session.number("SELECT count(*) FROM t0 JOIN again USING (time, v)").await, tables[0]);
    drop(source);

    let (mut target, session, port) = crate::http::started().await;
    session.run("SELECT seriatim.set_default_replication_factor(2)").await;
    let calls = || port.metric("seriatim_node_calls_total") as i64;
    command(&target, &["restore", place], &format!(" {count} chunks, {count} rows"));
    assert!(calls() <= 4 * tables.len() as i64 + count / 50, "{} calls to nodes", calls());
    target.kill_and_restart(Member::Coordinator(0));
    let session = target.connect_after_recovery().await;
    assert_eq!(session.number("SELECT count(*) FROM timescaledb_information.chunks").await, count);
    for (table, count) in (0..).zip(tables) {
        let line = |time| format!("{time}|{}", if (table, time) == (0, 7) { -1 } else { time * 100 + table });
        let rows = session.lines(&format!("SELECT time, v FROM t{table} ORDER BY time")).await;
        assert!(rows.into_iter().eq((0..*count).map(line)), "t{table} has other rows");
    }
}

/// The older half of the chunks is sealed.
async fn fill(session: &Session, table: usize, count: i64) {
    let definition = format!(
        "CREATE TABLE t{table} (time bigint PRIMARY KEY, v bigint);
         SELECT create_hypertable('t{table}', 'time', chunk_time_interval => 1);
         ALTER TABLE t{table} SET (timescaledb.compress)"
    );
    session.run(&definition).await;
    for first in (0..count).step_by(INSERTED_MAX as usize) {
        let times = format!("generate_series({first}, {})", count.min(first + INSERTED_MAX) - 1);
        session.run(&format!("INSERT INTO t{table} SELECT n, n * 100 + {table} FROM {times} n")).await;
    }
    session.run(&format!("SELECT compress_chunk(c) FROM show_chunks('t{table}', older_than => {}) c", count / 2)).await;
}

#[expect(clippy::print_stdout, reason = "the figures are a result of the test")]
fn command(cluster: &Cluster, arguments: &[&str], expected: &str) {
    let (started, computed) = (Instant::now(), cluster.processor_time());
    let said = run(cluster, &[], arguments).unwrap();
    assert!(said.contains(expected), "{said}");
    let (took, computed, memory) = (started.elapsed(), cluster.processor_time() - computed, cluster.memory_mib());
    println!("{said}    in {took:.1?}; the server has computed for {computed:.1?}, and holds {memory} MiB");
}
