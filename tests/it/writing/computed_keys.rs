//! Unique indexes that are partial or over expressions hold wherever rows lie and however they come.

use crate::backups::backup;
use crate::cluster::{Cluster, Session, Shape, scratch_dir};

const TABLE: &str =
    "CREATE TABLE alarms (time timestamptz NOT NULL, device integer, code text, active boolean, n integer)";
const INDEX: &str = "CREATE UNIQUE INDEX open_alarms ON alarms (device, time, lower(code)) WHERE active";

async fn alarms(cluster: &Cluster) -> Session {
    let session = cluster.connect().await;
    session.run(TABLE).await;
    session.run("SELECT create_distributed_hypertable('alarms', 'time', 'device', replication_factor => 2)").await;
    session
}

/// Code and detail, when the row is refused.
async fn copy(session: &Session, row: &'static str) -> Option<(String, String)> {
    let error = session.copy_in("COPY alarms FROM STDIN (FORMAT csv)", row).await.err()?;
    let error = error.as_db_error().unwrap();
    Some((error.code().code().to_owned(), error.detail().unwrap().to_owned()))
}

async fn assert_holds(session: &Session) {
    let (code, detail) = copy(session, "2024-01-09 00:00+00,8,HOT,t,0\n").await.unwrap();
    assert_eq!(code, "23505");
    assert!(detail.starts_with("Key (device, time, lower(code))=(8, "), "{detail}");
    assert!(detail.ends_with(", hot) already exists."), "{detail}");
    assert_eq!(copy(session, "2024-01-09 00:00+00,8,HOT,f,0\n").await, None);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn keys_hold_in_segments_after_a_crash_and_after_a_restore() {
    let mut cluster = Cluster::start(Shape::Processes).await;
    let session = alarms(&cluster).await;
    let rows =
        "SELECT timestamptz '2024-01-01' + n * interval '1 day', n, 'Hot', active, 0 FROM generate_series(0, 19) n";
    session.run(&format!("INSERT INTO alarms {rows}, (VALUES (true), (false), (false)) AS v (active)")).await;
    let without_time = session.try_rows("CREATE UNIQUE INDEX ON alarms (device, lower(code)) WHERE active").await;
    assert_eq!(without_time.unwrap_err().code().unwrap().code(), "TS103");
    session.run(INDEX).await;
    assert_holds(&session).await;
    session.run("ALTER TABLE alarms SET (timescaledb.compress)").await;
    session.run("SELECT compress_chunk(c) FROM show_chunks('alarms') c").await;
    assert_holds(&session).await;
    crate::replicas::verify_all(&session).await;

    cluster.members().into_iter().for_each(|member| cluster.kill(member));
    cluster.members().into_iter().rev().for_each(|member| cluster.restart(member));
    assert_holds(&cluster.connect_after_recovery().await).await;

    let (dir, other) = (scratch_dir(), Cluster::start(Shape::Embedded).await);
    backup::run(&cluster, &[], &["backup", dir.path().to_str().unwrap()]).unwrap();
    backup::run(&other, &[], &["restore", dir.path().to_str().unwrap()]).unwrap();
    let restored = other.connect().await;
    assert_holds(&restored).await;
    assert_eq!(restored.lines("SELECT count(*), count(*) FILTER (WHERE active) FROM alarms").await, ["64|20"]);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn writers_of_one_key_meet_in_one_row() {
    const ROUNDS: usize = 20;
    let cluster = Cluster::start(Shape::Processes).await;
    let session = alarms(&cluster).await;
    session.run(INDEX).await;
    let writer = async |code: &str| {
        let session = cluster.connect().await;
        for device in 0..ROUNDS {
            let row = format!("INSERT INTO alarms VALUES ('2024-01-01', {device}, '{code}', true, 1)");
            let key = "(device, time, lower(code)) WHERE active";
            session.run(&format!("{row} ON CONFLICT {key} DO UPDATE SET n = alarms.n + 1")).await;
        }
    };
    futures::future::join_all(["hot", "Hot", "hOt", "HOT"].map(&writer)).await;
    assert_eq!(session.lines("SELECT n, count(*) FROM alarms GROUP BY n").await, [format!("4|{ROUNDS}")]);
}
