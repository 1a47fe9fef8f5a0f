//! Points and bulk upserts that the nodes apply by themselves, against the join of `ON CONFLICT`.

use super::started;
use crate::cluster::{Member, Session};

async fn assert_same(session: &Session) {
    let rows = async |table: &str| session.lines(&format!("SELECT * FROM {table} ORDER BY 1, 2")).await;
    assert_eq!(rows("direct").await, rows("joined").await);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn nodes_overwrite_recent_and_sealed_rows_as_the_join_does() {
    let (mut cluster, session, _) = started().await;
    // A WHERE keeps the statement from the nodes.
    let both = async |sql: &str| {
        for (table, condition) in [("direct", ""), ("joined", "WHERE t.host <> ''")] {
            session.run(&sql.replace("$T", table).replace("$W", condition)).await;
        }
        assert_same(&session).await;
    };
    let upsert = |step: u32| {
        format!(
            "INSERT INTO $T AS t (time, host, a, b, c) \
             SELECT to_timestamp(n / 20), 'h' || n % 20, nullif(n % 7, {step}), nullif(n % 5, {step} % 5), '{step}' \
             FROM generate_series(0, 600 + 50 * {step}, 1 + {step} % 3) n \
             ON CONFLICT (host, time) DO UPDATE SET a = excluded.a, b = coalesce(excluded.b, t.b) $W"
        )
    };
    both(
        "CREATE TABLE $T (time timestamptz, host text, a float8, b numeric, c text, PRIMARY KEY (host, time)); \
         SELECT create_distributed_hypertable('$T', 'time', 'host', replication_factor => 2); \
         ALTER TABLE $T SET (timescaledb.compress)",
    )
    .await;
    let changes = [
        "UPDATE $T SET a = 'NaN' WHERE a = 1",
        "SELECT compress_chunk(c) FROM show_chunks('$T') c",
        "DELETE FROM $T WHERE host = 'h3'",
        "ALTER TABLE $T ADD d integer",
    ];
    for (step, change) in (0..).zip(changes) {
        both(&upsert(step)).await;
        both(change).await;
    }
    both(&format!("BEGIN; DELETE FROM $T WHERE host = 'h4'; {}; {}; COMMIT", upsert(4), upsert(5))).await;
    both(&format!("BEGIN; SAVEPOINT s; {}; ROLLBACK TO s; {}; COMMIT", upsert(6), upsert(7))).await;
    let direct = upsert(9).replace("$T", "direct").replace("$W", "");
    assert_eq!(session.code(&direct.replace("n / 20", "n / 40")).await, "21000");

    let old = cluster.connect().await;
    old.run("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT count(*) FROM direct").await;
    both(&upsert(8)).await;
    assert_same(&old).await;
    assert_eq!(old.code(&direct).await, "40001");
    old.run("ROLLBACK").await;

    both("ALTER TABLE $T ADD e integer DEFAULT 5; ALTER TABLE $T ALTER e SET DEFAULT 6").await;
    both(&upsert(10)).await;
    cluster.kill_and_restart(Member::Coordinator(0));
    assert_same(&cluster.connect_after_recovery().await).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn points_are_overwritten_without_a_statement_but_not_without_privileges() {
    let (_cluster, session, port) = started().await;
    port.post("/write", &[], "m,h=a u=1,v=1,w=1 1\nm,h=b u=2,v=2,w=2 1").is(204, "");
    port.post("/write", &[], "m,h=a u=3 1\nm,h=b v=4 1\nm,h=c v=5 1").is(204, "");
    let all = "SELECT concat(h, u, v, w) FROM m ORDER BY h";
    assert_eq!(session.lines(all).await, ["a311", "b242", "c5"]);
    assert_eq!(session.number("SELECT count(*) FROM pg_stat_statements WHERE query LIKE 'INSERT%'").await, 0);

    session.run("CREATE ROLE agent LOGIN; GRANT INSERT, SELECT ON m TO agent").await;
    port.post("/write?db=postgres&u=agent", &[], "m,h=a u=9 1").is(403, "permission denied");
    session.run("ALTER TABLE m ADD CHECK (u + v < 10)").await;
    port.post("/write", &[], "m,h=a u=9 1").is(400, "check constraint");
    port.post("/write", &[], "m,h=a u=8 1").is(204, "");
    assert_eq!(session.lines(all).await, ["a811", "b242", "c5"]);
}
