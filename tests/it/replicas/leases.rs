//! How much passes through the leader for the clients of another server.

use super::readings;
use super::servers::THREE_UP;
use crate::cluster::Machines;

const RUNS: i64 = 40;

/// The frames and bytes that the work adds. What idle gateways send meanwhile is allowed for by their heartbeats, of which each
/// sends ten in a second. In that time it also makes one request.
async fn traffic(machines: &Machines, leader: usize, work: impl Future<Output = ()>) -> (i64, i64) {
    let read = || ["frames", "bytes", "heartbeats"].map(|name| machines.metric(leader, &format!("lease_{name}_total")));
    let before = read();
    work.await;
    let after = read();
    let [frames, bytes, heartbeats] = [0, 1, 2].map(|at| (after[at] - before[at]) as i64);
    println!("{frames} frames, {bytes} bytes, {heartbeats} heartbeats");
    (frames - heartbeats / 4, bytes - heartbeats * 200)
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_query_costs_the_leader_one_frame_a_write_two_and_a_copied_row_nothing() {
    let mut machines = Machines::on_loopback(&["--election-timeout", "2s"]);
    readings(&machines.start_founders().await, 10).await;
    let leader = (0..3).find(|machine| machines.leads(*machine)).unwrap();
    let follower = (leader + 1) % 3;
    let session = machines.until(follower, THREE_UP).await;
    machines.until_http(follower, "/readyz", "ready").await;

    let query = "SELECT v FROM t WHERE device = 1 AND v < $1";
    let write = "INSERT INTO t VALUES ('2024-01-06', $1::bigint, 0, '')";
    for (text, frames_each) in [(query, 1), (write, 2)] {
        let statement = session.client.prepare(text).await.unwrap();
        let runs = async {
            for run in 0..RUNS {
                session.client.execute(&statement, &[&run]).await.unwrap();
            }
        };
        let (frames, _) = traffic(&machines, leader, runs).await;
        assert!(frames <= RUNS * frames_each + 8, "{frames} frames for {RUNS} runs of {text}");
    }

    // The request for the lock has brought the snapshot too.
    let update = session.client.prepare("UPDATE t SET pad = '' WHERE v = $1").await.unwrap();
    let elsewhere = machines.until(leader, "SELECT true").await;
    for (v, begin) in
        [(-1_i64, ""), (-2, "BEGIN; SELECT 1"), (-3, ""), (-4, "COMMIT; BEGIN ISOLATION LEVEL REPEATABLE READ")]
    {
        session.client.batch_execute(begin).await.unwrap();
        elsewhere.run(&format!("INSERT INTO t VALUES ('2024-01-08', {v}, {v})")).await;
        assert_eq!(session.client.execute(&update, &[&v]).await.unwrap(), 1, "{v}");
    }
    session.run("COMMIT").await;

    let rows = (0..2000).map(|device| format!("2024-01-07\t{device}\t0\t{device:0100}\n")).collect::<String>();
    let copy = async {
        assert_eq!(session.copy_in("COPY t FROM STDIN", rows).await.unwrap(), 2000);
    };
    let (_, bytes) = traffic(&machines, leader, copy).await;
    assert!(bytes < 2000, "{bytes} bytes for 2000 rows");

    // This commit and its update travel in many parts, and so does the catalog that a restarted server gets.
    let before = machines.metric(leader, "lease_bytes_total");
    session.run(&format!("COMMENT ON TABLE t IS '{}'", "x".repeat(500_000))).await;
    assert!(machines.metric(leader, "lease_bytes_total") - before > 1_000_000);
    machines.take(follower).kill();
    machines.start(follower);
    machines.until(follower, "SELECT length(obj_description('t'::regclass, 'pg_class')) = 500000").await;
}
