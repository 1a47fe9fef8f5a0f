//! Servers that join, move and leave.

use super::servers::THREE_UP;
use super::*;
use crate::cluster::Machines;
use crate::security::ran;

/// What `readings` writes with 100 rows.
const ALL_ROWS: &str = "SELECT (count(*), sum(v)) = (100, 5050) FROM t";

fn joining(machines: &Machines, machine: usize, seed: usize) -> String {
    format!("server --join {} --advertise {}", machines.peer(seed), machines.peer(machine))
}

fn join(machines: &mut Machines, machine: usize, seed: usize, flags: &str) {
    machines.start_as(machine, &format!("{} {flags}", joining(machines, machine, seed)));
}

fn refuses(machines: &Machines, machine: usize, place: &str, reason: &str) {
    assert!(machines.try_start(machine, place, &[]).is_err(), "{place}");
    assert!(machines.log(machine).contains(reason), "{}", machines.log(machine));
}

/// Until these servers are listed and up. A voter's number has a `v` after it.
async fn until_servers(machines: &Machines, at: usize, expected: &str) -> Session {
    let listed = "string_agg(server || CASE role WHEN 'non-voter' THEN '' ELSE 'v' END, ' ' ORDER BY server)";
    machines
        .until(at, &format!("SELECT bool_and(up) AND {listed} = '{expected}' FROM seriatim_information.servers"))
        .await
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn embedded_grows_into_three_servers_that_all_move_and_outlive_the_first() {
    let mut machines = Machines::on_loopback(&BRISK);
    machines.start_as(0, "embedded");
    let session = machines.until(0, "CREATE TABLE plain AS SELECT 7 AS n; SELECT true").await;
    readings(&session, 100).await;
    assert_eq!(session.code("SELECT seriatim.remove_server(1)").await, "55000");
    drop(session);
    machines.take(0).terminate();
    refuses(&machines, 0, &joining(&machines, 0, 1), "a cluster of its own");
    machines.start_as(0, &format!("server --advertise {}", machines.peer(0)));
    assert_eq!(machines.until(0, ALL_ROWS).await.code("SELECT seriatim.remove_server(1)").await, "55000");

    join(&mut machines, 1, 0, "");
    join(&mut machines, 2, 1, "");
    let session = until_servers(&machines, 2, "1v 3v 4v").await;
    until(&session, "SELECT node_name FROM timescaledb_information.data_nodes ORDER BY 1", &["dn1", "dn3", "dn4"])
        .await;
    until_whole(&session).await;
    assert_eq!(session.number("SELECT max(num_partitions)::bigint FROM timescaledb_information.dimensions").await, 3);

    for machine in 0..3 {
        machines.take(machine).kill();
        machines.change_addresses(machine);
    }
    refuses(&machines, 0, "embedded", "has other servers");
    (0..3).for_each(|machine| join(&mut machines, machine, 1, ""));
    until_whole(&until_servers(&machines, 0, "1v 3v 4v").await).await;
    machines.take(0).kill();
    let session = machines.until(1, ALL_ROWS).await;
    assert_eq!(session.number("UPDATE plain SET n = n + 1 RETURNING n::bigint").await, 8);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn transactions_that_are_open_while_servers_come_and_go_leave_whole_tables() {
    let create = |table: &str, function: &str| {
        format!(
            "CREATE TABLE {table} (time timestamptz NOT NULL, device int); SELECT {function}('{table}', 'time', 'device')"
        )
    };
    let fill = |table: &str| format!("INSERT INTO {table} SELECT '2025-01-01', generate_series(1, 300)");
    let placements = "SELECT replication_factor, data_nodes FROM timescaledb_information.hypertables";
    let mut machines = Machines::on_loopback(&BRISK);
    machines.start_as(0, &format!("server --advertise {}", machines.peer(0)));
    let first = machines.until(0, "SELECT ping_data_node('dn1')").await;
    let second = machines.until(0, "SELECT true").await;
    first.run(&format!("BEGIN; {}; {}", create("loaded", "create_hypertable"), fill("loaded"))).await;
    second.run("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT count(*) FROM pg_class").await;
    join(&mut machines, 1, 0, "");
    machines.until(0, "SELECT ping_data_node('dn2')").await;
    first.run("COMMIT").await;
    assert_eq!(first.lines(placements).await, ["2|{dn1,dn2}"]);

    join(&mut machines, 2, 0, "");
    machines.until(0, "SELECT ping_data_node('dn3')").await;
    second.run(&format!("{}; COMMIT", create("t", "create_distributed_hypertable"))).await;
    assert_eq!(first.lines(placements).await, ["2|{dn1,dn2,dn3}"; 2]);
    until_whole(&first).await;

    // An idle transaction has new chunks on a server that leaves.
    first.run(&format!("BEGIN; {}", fill("t"))).await;
    second.run("SELECT seriatim.remove_server(3)").await;
    assert_eq!(second.run(&fill("t")).await, 300);
    assert_eq!(first.code(&format!("{}; COMMIT", fill("t"))).await, "40001");
    assert_eq!(second.number("SELECT count(*) FROM t").await, 300);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_new_server_takes_chunks_and_the_vote_of_a_dead_one_that_cannot_return() {
    let mut machines = Machines::on_loopback(&BRISK);
    let session = machines.start_founders().await;
    readings(&session, 100).await;
    session.run(COMPRESS).await;
    assert_eq!(session.code("SELECT seriatim.remove_server(9)").await, "42704");
    assert_eq!(session.code("SELECT seriatim.set_voters(ARRAY[1, 2])").await, "22023");
    session.run("CREATE ROLE ada; SET ROLE ada").await;
    assert_eq!(session.code("SELECT seriatim.remove_server(3)").await, "42501");
    assert_eq!(session.code("SELECT seriatim.set_voters(ARRAY[1, 2, 3])").await, "42501");
    join(&mut machines, 3, 0, "");
    let has_chunks =
        "SELECT count(*) > 0 FROM seriatim_information.replicas WHERE node_name = 'dn4' AND state = 'in sync'";
    machines.until(3, has_chunks).await;
    machines.until_http(3, "/readyz", "ready").await;
    machines.until_http(3, "/safe-to-stop", "safe").await;

    // This file makes the directory a copy of the running server's.
    let [original, copy] = [3, 4].map(|machine| machines.data_dir(machine).join("coordinator"));
    std::fs::create_dir_all(&copy).unwrap();
    std::fs::copy(original.join("SERVER"), copy.join("SERVER")).unwrap();
    refuses(&machines, 4, &joining(&machines, 4, 0), "server 4 is already running");

    machines.take(2).kill();
    machines.until(3, "SELECT seriatim.remove_server(3)::text = ''").await;
    until_whole(&until_servers(&machines, 3, "1v 2v 4v").await).await;
    machines.start(2);
    assert!(machines.take(2).wait().success());
    refuses(&machines, 2, &joining(&machines, 2, 0), "server 3 was removed");

    // The others still have its former address in --peers.
    machines.take(1).kill();
    machines.change_addresses(1);
    machines.start(1);
    until_whole(&until_servers(&machines, 1, "1v 2v 4v").await).await;
    verify_all(&machines.until(3, ALL_ROWS).await).await;
    machines.take(0).kill();
    machines.until(3, ALL_ROWS).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow"]
async fn servers_without_data_vote_when_chosen_and_the_leader_can_leave() {
    let mut machines = Machines::on_loopback(&BRISK);
    machines.start_as(0, &format!("server --no-data --advertise {}", machines.peer(0)));
    (1..4).for_each(|machine| join(&mut machines, machine, 0, "--no-data"));
    until_servers(&machines, 3, "1v 2 3 4").await;
    join(&mut machines, 4, 3, "");
    let session = machines.until(3, "SELECT ping_data_node('dn5')").await;
    readings(&session, 100).await;
    assert_eq!(session.code("SELECT seriatim.remove_server(5)").await, "TS170");
    machines.until(3, "SELECT seriatim.set_voters(ARRAY[1, 2, 3, 4, 5])::text = ''").await;
    until_servers(&machines, 3, "1v 2v 3v 4v 5v").await;
    session.run("SELECT seriatim.remove_server(1)").await;
    assert!(machines.take(0).wait().success());
    machines.until(3, "SELECT seriatim.set_voters(ARRAY[2, 3, 5])::text = ''").await;
    until_servers(&machines, 3, "2v 3v 4 5v").await;

    // A former voter finds the leader although the server in its --join is gone.
    machines.take(3).kill();
    refuses(&machines, 3, &joining(&machines, 3, 0), "without a data node");
    join(&mut machines, 3, 0, "--no-data");
    machines.until(3, ALL_ROWS).await.run("SELECT seriatim.remove_server(4)").await;
    assert!(machines.take(3).wait().success());
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn only_a_server_with_a_certificate_of_the_cluster_joins() {
    let mut machines = Machines::on_loopback(&[]);
    for dir in ["ours", "theirs"] {
        let dir = machines.dir.path().join(dir);
        ran(&["cert", "create", "--dir", dir.to_str().unwrap(), "--server", "a", "--server", "b", "--node", "n"]);
    }
    machines.start_as(0, &format!("server --tls ours/a.pem --advertise {}", machines.peer(0)));
    for flags in ["", "--tls theirs/b.pem", "--tls ours/n.pem"] {
        let place = format!("{} --join-timeout 500ms {flags}", joining(&machines, 1, 0));
        assert!(machines.try_start(1, &place, &[]).is_err(), "{flags}");
    }
    assert!(!machines.log(0).contains("a server joins"));
    join(&mut machines, 1, 0, "--tls ours/b.pem");
    machines.until_http(1, "/readyz", "ready").await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_server_gets_its_share_of_small_chunks_and_gives_it_back_in_a_few_batches() {
    let (mut machines, _) = Machines::three(&BRISK).await;
    let session = machines.until(0, THREE_UP).await;
    session.run("CREATE TABLE t (time timestamptz NOT NULL, v bigint); SELECT create_hypertable('t', 'time')").await;
    session
        .run("INSERT INTO t SELECT timestamptz '2024-01-05' + n * interval '7 days', n FROM generate_series(1, 60) n")
        .await;
    join(&mut machines, 3, 0, "");
    let shares = "SELECT count(*), max(state) FROM seriatim_information.replicas GROUP BY node_name";
    until(&session, shares, &["30|in sync"; 4]).await;
    session.run("SELECT seriatim.remove_server(4)").await;
    until_whole(&session).await;
    verify_all(&session).await;
    assert_eq!(session.lines("SELECT count(*), sum(v) FROM t").await, ["60|1830"]);
    let metrics = (0..3).map(|machine| machines.http_get(machine, "/metrics")).collect::<String>();
    let counts = metrics.lines().filter_map(|line| line.strip_prefix("seriatim_replica_barrier_seconds_count "));
    let batches_count = counts.map(|count| count.parse::<u32>().unwrap()).sum::<u32>();
    assert!((2..=10).contains(&batches_count), "60 copies took {batches_count} batches");
}
