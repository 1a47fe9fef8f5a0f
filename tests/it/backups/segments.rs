//! A restore that sends segments, against one that loads the rows and against the cluster that was backed up.

use crate::backups::backup::{printed, run};
use crate::cluster::{Cluster, Member, Session, Shape, scratch_dir};
use crate::replicas::{until_whole, verify_all};
use dice::Dice;

const SCHEMA: [&str; 5] = [
    "CREATE TABLE t (time bigint NOT NULL, device integer, v bigint, UNIQUE (device, time))",
    "SELECT create_distributed_hypertable('t', 'time', 'device', chunk_time_interval => 100)",
    "ALTER TABLE t SET (timescaledb.compress); CREATE TABLE names (name text); CREATE UNIQUE INDEX ON names (lower(name))",
    "INSERT INTO t SELECT n, n % 5, n FROM generate_series(0, 199) n",
    "INSERT INTO names VALUES ('A0')",
];
const CONTENTS: &str = "SELECT * FROM t ORDER BY time, device; SELECT * FROM names ORDER BY 1;
    SELECT count(*), min(time), max(time), max(v) FROM t; SELECT device, last(v, time) FROM t GROUP BY 1 ORDER BY 1";
/// The new column gets the id of one that the backup has after the moment, and each name meets its hidden key.
const LATER_CHANGES: &str = "ALTER TABLE t ADD later text DEFAULT 'x';
    INSERT INTO names SELECT 'a' || n FROM generate_series(0, 20) n ON CONFLICT DO NOTHING";

fn random_change(dice: &Dice, step: u32) -> String {
    let (start, device) = (dice.below(200_u32), dice.below(5_u32));
    match dice.below(9_u32) {
        0 | 1 => format!(
            "INSERT INTO t (time, device, v) SELECT n, {device}, {step} FROM generate_series({start}, {start} + 60) n
             ON CONFLICT (device, time) DO UPDATE SET v = t.v + 1"
        ),
        2 => format!("UPDATE t SET v = v + 1000 WHERE device = {device} AND time > {start}"),
        3 => format!("DELETE FROM t WHERE time BETWEEN {start} AND {start} + 30"),
        4 => format!("ALTER TABLE t ADD c{step} integer DEFAULT 1; UPDATE t SET c{step} = 2 WHERE device = {device}"),
        5 => format!("ALTER TABLE names ALTER name TYPE text USING name || '{device}'"),
        6 => format!("INSERT INTO names VALUES ('A{step}') ON CONFLICT DO NOTHING"),
        _ => "SELECT compress_chunk(c, true) FROM show_chunks('t') c".to_owned(),
    }
}

async fn fill(session: &Session) {
    for statement in SCHEMA {
        session.run(statement).await;
    }
}

/// Returns whether it has loaded the rows.
fn restore(cluster: &Cluster, arguments: &[&str]) -> bool {
    let address = cluster.sql_addr().to_string();
    let said = printed(&[&["restore", "--sql-addr", address.as_str()][..], arguments].concat());
    assert!(said.lines().any(|line| line.starts_with("restored ")), "{said}");
    said.contains("loaded again")
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn segments_and_rows_restore_the_same_random_moment() {
    for seed in dice::seeds(1) {
        let (dice, dir) = (Dice::new(seed), scratch_dir());
        let root = dir.path().to_str().unwrap();
        let mut source = Cluster::start_with(Shape::Embedded, &["--backup-to", root, "--history", "1h"]).await;
        // Its commit sequences are then above all those of a new cluster.
        source.kill_and_restart(Member::Coordinator(0));
        let session = source.connect_after_recovery().await;
        fill(&session).await;
        let policy = "SELECT seriatim.add_backup_policy('often', '1 minute', 99, initial_start => '2999-01-01')";
        let (back_up, mut moments) = (format!("CALL run_job({})", session.value(policy).await), Vec::new());
        for step in 0..16 {
            if step % 8 == 0 {
                session.run(&back_up).await;
            }
            session.run(&random_change(&dice, step)).await;
            moments.push((session.value("SELECT now()").await, session.lines(CONTENTS).await));
        }
        session.run("ALTER TABLE t ADD unwanted integer; UPDATE t SET unwanted = 1 WHERE device = 0").await;
        session.run(&back_up).await;

        let (time, expected) = dice.pick(&moments);
        let changes = (16..22).map(|step| random_change(&dice, step)).collect::<Vec<_>>();
        let mut outcomes = Vec::new();
        for loads_rows in [true, false] {
            let target = Cluster::start_with(Shape::Embedded, &["--history", "1h"]).await;
            let setup = match loads_rows {
                true => "ALTER ROLE postgres SET seriatim.disable_shortcuts = restored_segments",
                false => "SELECT seriatim.set_default_replication_factor(2)",
            };
            target.connect().await.run(setup).await;
            assert_eq!(restore(&target, &[&format!("{root}/often"), "--at", &time]), loads_rows);
            let (session, place) = (target.connect().await, format!("{root}/{loads_rows}"));
            assert_eq!(session.lines(CONTENTS).await, expected);
            let restored = session.value("SELECT now()").await;
            run(&target, &[], &["backup", &place]).unwrap();
            session.run(LATER_CHANGES).await;
            for change in &changes {
                session.run(change).await;
            }
            outcomes.push(session.lines(CONTENTS).await);
            run(&target, &[], &["backup", &place]).unwrap();
            assert_eq!(session.lines(&format!("BEGIN AS OF SYSTEM TIME '{restored}'; {CONTENTS}")).await, expected);
        }
        assert_eq!(outcomes[0], outcomes[1]);

        // This backup builds on one that has restored segments.
        let last = Cluster::start(Shape::Embedded).await;
        assert!(!restore(&last, &[&format!("{root}/false")]));
        assert_eq!(last.connect().await.lines(CONTENTS).await, outcomes[0]);
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_node_that_was_down_during_a_restore_serves_no_empty_replica() {
    let (dir, source) = (scratch_dir(), Cluster::start(Shape::Embedded).await);
    let (place, session) = (dir.path().to_str().unwrap(), source.connect().await);
    fill(&session).await;
    run(&source, &[], &["backup", place]).unwrap();

    let mut target = Cluster::start(Shape::Processes).await;
    target.connect().await.run("SELECT seriatim.set_default_replication_factor(2)").await;
    target.kill(Member::Node(0));
    assert!(!restore(&target, &[place]));
    target.restart(Member::Node(0));
    let restored = target.connect_after_recovery().await;
    until_whole(&restored).await;
    verify_all(&restored).await;
    assert_eq!(restored.lines(CONTENTS).await, session.lines(CONTENTS).await);
}
