//! A gateway that gets SIGSTOP in the middle of a commit. It has no data node, so only its lease can hold up the others.

use super::verify_all;
use crate::cluster::{Machines, until_true};
use crate::writing::locks::begun;

const GATEWAY: usize = 3;

/// Each failpoint, and whether the transaction commits. `None`: it depends on how far the gateway gets.
const POINTS: [(&str, Option<bool>); 5] = [
    ("g1:1", Some(false)), // The rows are staged.
    ("c3:2", Some(false)), // One node was asked to vote.
    ("g2:1", Some(false)), // All nodes have voted.
    ("g3:1", None),        // The request is on its way.
    ("g4:1", Some(true)),  // The leader has answered.
];

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it waits for many restarts or elections"]
async fn a_paused_gateway_holds_up_only_its_own_rows_and_only_until_its_lease_ends() {
    let mut machines = Machines::on_loopback(&["--election-timeout", "3s"]);
    let other = machines.start_founders().await;
    other.run("CREATE TABLE t (id integer PRIMARY KEY, n integer); INSERT INTO t VALUES (1, 0), (2, 0)").await;
    let has_lease = "SELECT count(*) = 1 FROM pg_locks WHERE locktype = 'advisory'";
    for (point, commits) in POINTS {
        other.run("UPDATE t SET n = 0").await;
        let environment =
            [("SERIATIM_NO_DATA", "true"), ("SERIATIM_FAILPOINT", point), ("SERIATIM_FAILPOINT_PAUSES", "1")];
        machines.start_with(GATEWAY, &environment);
        let _holder = machines.until(GATEWAY, "SELECT pg_advisory_lock(1); SELECT true").await;
        let writer = machines.until(GATEWAY, "BEGIN; UPDATE t SET n = n + 1 WHERE id = 1; SELECT true").await;
        assert_eq!(other.value(has_lease).await, "t");
        let committing = begun(writer, "COMMIT");
        until_true("the pause", async || machines.process(GATEWAY).is_paused()).await;

        other.run("UPDATE t SET n = n + 10 WHERE id = 2").await;
        assert_eq!(other.value(has_lease).await, "t", "{point}: a commit on another row has waited for the lease");
        other.run("UPDATE t SET n = n + 10 WHERE id = 1; SELECT pg_advisory_xact_lock(1)").await;

        machines.process(GATEWAY).resume();
        let (writer, code) = committing.await.unwrap();
        let has_committed = commits.unwrap_or(code.is_empty());
        assert_eq!(code, if has_committed { "" } else { "40001" }, "{point}");
        let expected = [if has_committed { "11" } else { "10" }, "10"];
        assert_eq!(writer.lines("SELECT n FROM t ORDER BY id").await, expected, "{point}");
        machines.take(GATEWAY).kill();
    }
    verify_all(&other).await;
}
