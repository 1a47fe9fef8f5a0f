//! Requests with lines for many tables: how many calls they take, and that they store what a map of points does.

use super::prometheus::{self, field, sample, series};
use super::{Port, started};
use crate::cluster::Machines;
use crate::writing::locks::until_one_waits;
use dice::Dice;
use generators::budget::Budget;
use std::collections::BTreeMap;

const TABLES_COUNT: u64 = 30;
const WEEK_S: u64 = 7 * 86_400;

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow"]
async fn a_request_calls_each_node_once_however_many_tables_it_has() {
    let (mut machines, [leader, gateway, third]) = Machines::three(&["--replace-behind-after", "1h"]).await;
    let port = Port(machines.http_addr(gateway));
    // Returns the calls of two nodes, the frames that the leader has got, and the commits.
    let send = |machines: &Machines, fields: &str, time_s: u64| {
        let counts = || {
            [
                (leader, "node_calls_total"),
                (gateway, "node_calls_total"),
                (leader, "lease_frames_total"),
                (gateway, "commit_seconds_count"),
            ]
            .map(|(machine, name)| machines.metric(machine, name))
        };
        let (before, lines) = (counts(), (0..TABLES_COUNT).map(|n| format!("m{n},t{n}=a {fields} {time_s}\n")));
        port.deliver("/write?u=postgres&p=secret&precision=s", &[], &lines.collect::<String>()).is(204, "");
        let after = counts();
        [0, 1, 2, 3].map(|at| after[at] - before[at])
    };
    for (what, fields) in [("new tables", "v=1"), ("new columns", "v=1,w=1")] {
        let [first, second, _, commits] = send(&machines, fields, 0);
        assert_eq!([first, second, commits], [1, 1, 2], "{what}");
    }
    for (what, time_s) in [("new points", 1), ("the same points", 1), ("new chunks", WEEK_S)] {
        let [first, second, frames, _] = send(&machines, "v=1", time_s);
        assert_eq!([first, second], [1, 1], "{what}");
        assert!(frames < TABLES_COUNT / 2, "{what}: {frames} frames");
    }
    let calls = || [leader, gateway, third].map(|machine| machines.metric(machine, "node_calls_total"));
    let remote_write = |time_ms: i64| {
        let all = (0..TABLES_COUNT)
            .flat_map(|n| field(1, [&series(&n.to_string(), &[])[2..], &sample(time_ms, 1.0)[..]].concat()));
        prometheus::send(port, "/api/v1/write?u=postgres&p=secret", "", &all.collect::<Vec<_>>()).is(204, "");
    };
    remote_write(0);
    let before = calls();
    remote_write(1);
    assert_eq!(calls(), before.map(|count| count + 1), "remote write");

    machines.take(third).kill();
    send(&machines, "v=1", 2);
    // The second call reads the rows back for their hints.
    assert_eq!(send(&machines, "v=1", 3)[..2], [2, 2]);
    let all = (0..TABLES_COUNT).map(|n| format!("SELECT v FROM m{n}")).collect::<Vec<_>>().join(" UNION ALL ");
    let session = machines.until(gateway, "SELECT true").await;

    // Replicas that get in sync during a transaction are given its locks, removals and rows in three calls for each source.
    let inserts = (0..TABLES_COUNT).map(|n| {
        format!(
            "INSERT INTO m{n} (time, _series, _nanos) SELECT time, _series, 1 FROM m{n} WHERE time = to_timestamp(3) FOR UPDATE;
             DELETE FROM m{n} WHERE time = to_timestamp(2);"
        )
    });
    session.run(&format!("BEGIN; {}", inserts.collect::<String>())).await;
    machines.start(third);
    machines.until_http(third, "/readyz", "ready").await;
    let before = machines.metric(third, "node_calls_total");
    session.run("SELECT FROM pg_namespace; COMMIT").await;
    assert_eq!(machines.metric(third, "node_calls_total") - before, 6);
    assert_eq!(session.number(&format!("SELECT count(*) FROM ({all}) points")).await, 5 * TABLES_COUNT as i64);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn random_requests_store_what_a_map_does_with_and_without_shortcuts() {
    for seed in Budget::from_environment(1).seeds() {
        println!("SERIATIM_SEED={seed}");
        compare_with_map(Dice::for_purpose(seed, "points")).await;
    }
}

async fn compare_with_map(dice: Dice) {
    let (_cluster, session, port) = started().await;
    port.post("/write", &[], (0..5).map(|n| format!("m{n},h=none u=0,v=0 0\n")).collect::<String>()).is(204, "");
    // The nodes cannot overwrite the points of m1 and m3.
    session.run("ALTER TABLE m1 ADD CHECK (u + v >= 0); ALTER TABLE m2 ADD d integer; ALTER TABLE m2 ALTER d SET DEFAULT 7; \
             CREATE FUNCTION nothing() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END'; \
             CREATE TRIGGER first BEFORE INSERT ON m3 EXECUTE FUNCTION nothing()").await;
    let mut model = BTreeMap::<[u64; 3], [String; 2]>::new();
    for disabled in ["", "combined_writes", "overwrites"] {
        session.run(&format!("ALTER ROLE postgres SET seriatim.disable_shortcuts = '{disabled}'")).await;
        for _ in 0..6 {
            let mut lines = String::new();
            for _ in 0..12 {
                let [table, host, week, field, value] = [5, 3, 3, 2, 1000].map(|count| dice.below(count) as u64);
                lines += &format!("m{table},h={host} {}={value} {}\n", ["u", "v"][field as usize], week * WEEK_S);
                model.entry([table, host, week * WEEK_S]).or_default()[field as usize] = value.to_string();
            }
            port.post("/write?precision=s", &[], lines).is(204, "");
        }
        let all = (0..5)
            .map(|n| format!("SELECT {n}, h, extract(epoch FROM time)::bigint, u, v FROM m{n} WHERE h <> 'none'"));
        let stored = session.lines(&format!("{} ORDER BY 1, 2, 3", all.collect::<Vec<_>>().join(" UNION ALL "))).await;
        let expected = model.iter().map(|([table, host, time], [u, v])| format!("{table}|{host}|{time}|{u}|{v}"));
        assert_eq!(stored, expected.collect::<Vec<_>>(), "without {disabled}");
        if disabled.is_empty() {
            let joins = "SELECT count(*) FROM pg_stat_statements WHERE query ~ '^INSERT INTO public.\"?m[024]'";
            assert_eq!(session.number(joins).await, 0, "only the tables that need a statement get one");
        }
    }
    assert_eq!(session.lines("SELECT DISTINCT d FROM m2 WHERE h <> 'none'").await, ["7"]);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_request_waits_for_others_and_then_follows_what_they_did() {
    let (cluster, session, port) = started().await;
    let other = cluster.connect().await;
    let lines = |value: u32| ["a", "b", "c"].map(|table| format!("{table} v={value} 0\n")).concat();
    port.post("/write", &[], lines(0)).is(204, "");
    let cases = [
        (1, "UPDATE b SET v = 9", 204, "1|1|1"),
        (2, "DELETE FROM b", 204, "2|2|2"),
        (3, "DROP TABLE b", 204, "3|3|3"),
        (4, "ALTER TABLE b RENAME TO former", 204, "4|4|4"),
        (5, "ALTER TABLE b ADD CHECK (v < 5)", 400, "4|4|4"),
    ];
    for (value, sql, status, expected) in cases {
        other.run(&format!("BEGIN; {sql}")).await;
        let request = tokio::task::spawn_blocking(move || port.post("/write", &[], lines(value)));
        until_one_waits(&session).await;
        other.run("COMMIT").await;
        request.await.unwrap().is(status, "");
        assert_eq!(session.lines("SELECT a.v, b.v, c.v FROM a, b, c").await, [expected], "{sql}");
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn each_table_of_a_request_has_its_own_privileges_policies_and_rules() {
    let (_cluster, session, port) = started().await;
    let lines = |value: u32, time: u32| ["a", "b", "c"].map(|table| format!("{table} v={value} {time}\n")).concat();
    port.post("/write", &[], lines(0, 0)).is(204, "");
    session.run("CREATE ROLE agent LOGIN; GRANT ALL ON a, c TO agent").await;
    let cases = [
        ("GRANT SELECT ON b TO agent", 1, 1, "permission denied", "0|0|0"),
        ("GRANT INSERT ON b TO agent", 1, 1, "", "1|1|1"),
        ("SELECT", 2, 1, "permission denied", "1|1|1"),
        ("GRANT UPDATE ON b TO agent", 2, 1, "", "2|2|2"),
        ("ALTER TABLE b ENABLE ROW LEVEL SECURITY", 3, 1, "row-level security", "2|2|2"),
        ("ALTER TABLE b DISABLE ROW LEVEL SECURITY, ADD CONSTRAINT low CHECK (v < 3)", 3, 2, "low", "2|2|2"),
        ("ALTER TABLE b DROP CONSTRAINT low, ADD CONSTRAINT low CHECK (v < 4)", 3, 2, "", "5|5|5"),
        ("DROP TABLE b; CREATE VIEW b AS SELECT 0 AS v", 1, 3, "partial write: line 2", "6|0|6"),
    ];
    for (sql, value, time, error, expected) in cases {
        session.run(sql).await;
        let status = match error {
            "" => 204,
            "permission denied" => 403,
            _ => 400,
        };
        port.post("/write?db=postgres&u=agent", &[], lines(value, time)).is(status, error);
        let sums = "SELECT (SELECT sum(v) FROM a), (SELECT sum(v) FROM b), (SELECT sum(v) FROM c)";
        assert_eq!(session.lines(sums).await, [expected], "{sql}");
    }
}
