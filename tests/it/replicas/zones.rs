//! Servers in zones.

use super::*;
use crate::cluster::{Machines, binary};
use dice::Dice;
use std::sync::Arc;
use std::time::Instant;

/// Two of the three founders share a zone.
const ZONES: [&str; 6] = ["east", "east", "west", "west", "north", "north"];

const REPLICAS: &str =
    "seriatim_information.replicas r JOIN seriatim_information.servers s ON s.data_node = r.node_name";

fn start(machines: &mut Machines, machine: usize) {
    machines.start_with(machine, &[("SERIATIM_ZONE", ZONES[machine])]);
}

/// Until every chunk has two replicas, which are in sync and in different zones.
async fn until_apart(machines: &Machines, at: usize) -> Session {
    let wrong = format!(
        "SELECT FROM {REPLICAS} GROUP BY table_name, chunk_name \
         HAVING count(*) <> 2 OR count(DISTINCT s.zone) <> 2 OR NOT bool_and(node_up AND state = 'in sync')"
    );
    machines.until(at, &format!("SELECT NOT EXISTS ({wrong})")).await
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn chunks_move_apart_when_zones_become_known_and_status_names_what_cannot() {
    let mut machines = Machines::on_loopback(&BRISK);
    assert!(machines.try_start(0, "server --zone east,west", &[]).is_err());
    assert!(machines.log(0).contains("a zone has 1 to 63"), "{}", machines.log(0));
    machines.start(0);
    (1..3).for_each(|machine| start(&mut machines, machine));
    readings(&machines.until(0, Machines::THREE_UP).await, 100).await;
    let together = "SELECT FROM seriatim_information.replicas GROUP BY chunk_name HAVING bool_and(node_name <> 'dn3')";
    machines.until(0, &format!("SELECT EXISTS ({together})")).await;
    machines.until(0, "SELECT seriatim_status()::text LIKE '%member 1 has no zone%'").await;

    machines.take(0).terminate();
    start(&mut machines, 0);
    let session = until_apart(&machines, 0).await;
    assert_eq!(session.lines("SELECT count(*), sum(v) FROM t").await, ["100|5050"]);
    let on_first = "SELECT chunk_name FROM seriatim_information.replicas WHERE node_name = 'dn1' LIMIT 1";
    let chunk = session.value(on_first).await;
    let closer = format!("CALL timescaledb_experimental.move_chunk('_timescaledb_internal.{chunk}', 'dn3', 'dn2')");
    assert_eq!(session.code(&closer).await, "55000");
    let mut status = binary();
    status.env("PGPASSWORD", Machines::PASSWORD);
    status.args(["status", "-U", "postgres", "--sql-addr", &machines.sql_addr(0).to_string()]);
    let text = String::from_utf8(status.output().unwrap().stdout).unwrap();
    assert!(text.contains("2 of 3 voters are in zone east") && !text.contains("all their copies"), "{text}");
    assert!(text.contains("  ZONE\n") && text.contains("  west\n"), "{text}");

    machines.take(2).kill();
    machines.until(0, "UPDATE t SET v = v + 1; SELECT true").await;
    machines.until(0, "SELECT seriatim_status()::text LIKE '%have all their copies in zone east%'").await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it runs six servers"]
async fn six_servers_lose_the_zone_of_their_leader_and_no_commit() {
    let (dice, mut machines) = (Dice::from_environment(), Machines::on_loopback(&[]));
    (0..6).for_each(|machine| start(&mut machines, machine));
    let nodes_up = "FROM json_array_elements(seriatim_status() -> 'nodes') AS node WHERE node ->> 'up' = 'true'";
    let voters = "FROM seriatim_information.servers s WHERE role <> 'non-voter'";
    machines.until(0, &format!("SELECT count(*) = 3 AND count(DISTINCT s.zone) = 3 {voters}")).await;
    let session = machines.until(0, &format!("SELECT count(*) = 6 {nodes_up}")).await;
    readings(&session, 10).await;
    session.run("CREATE TABLE cold (time timestamptz NOT NULL, device integer)").await;
    session.run("SELECT create_distributed_hypertable('cold', 'time', 'device')").await;
    let fill_cold = "INSERT INTO cold SELECT '2025-01-01', generate_series(1, 100); SELECT true";
    session.run(fill_cold).await;
    let bank = Arc::new(Bank::open(&session).await);
    let configs = [0, 1, 2, 3, 4, 5].map(|machine| machines.config(machine));
    let clients = Clients::start(&bank, &configs, 4, 1, &dice);
    work(&bank, &clients, 10).await;
    let session = until_apart(&machines, 0).await;

    let zone = session.value("SELECT s.zone FROM seriatim_information.servers s WHERE role = 'leader'").await;
    let (lost, left): (Vec<usize>, Vec<usize>) = (0..ZONES.len()).partition(|machine| ZONES[*machine] == zone);
    let began = Instant::now();
    lost.into_iter().for_each(|machine| machines.take(machine).kill());
    machines.until(left[0], "UPDATE t SET v = v + 1; SELECT count(*) = 10 FROM t").await;
    println!("service was away for {:.1?} after the loss of zone {zone}", began.elapsed());

    // These hints begin when the new leader has reached all nodes that are left.
    machines.until(left[0], &format!("SELECT count(*) = 4 {nodes_up}")).await;
    let session = machines.until(left[0], fill_cold).await;
    let beside_their_source = format!(
        "SELECT chunk_name, s.zone FROM {REPLICAS} WHERE table_name = 'cold' AND state = 'in sync' \
         INTERSECT SELECT chunk_name, s.zone FROM {}",
        REPLICAS.replace("node_name", "hints_on")
    );
    assert_eq!(session.lines(&beside_their_source).await, [""; 0]);
    work(&bank, &clients, 10).await;
    clients.stop().await;

    let dead = "FROM seriatim_information.servers WHERE NOT up";
    let session = machines.until(left[0], &format!("SELECT count(*) = 2 {dead}")).await;
    for server in session.lines(&format!("SELECT server {dead}")).await {
        machines.until(left[0], &format!("SELECT seriatim.remove_server({server})::text = ''")).await;
    }
    let session = until_apart(&machines, left[0]).await;
    bank.verify_at_rest(&session, "after the loss of a zone").await;
    bank.check_order();
    verify_all(&session).await;
}
