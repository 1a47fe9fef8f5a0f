//! `seriatim server` on three machines, and on five.

use super::bystanders::Bystanders;
use super::*;
use crate::cluster::{Machines, binary, connect};
use crate::security::ran;
use dice::Dice;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

pub(super) const THREE_UP: &str = Machines::THREE_UP;

/// The bank starts again after so many faults: its readers look at all that it has.
const FAULTS_PER_BANK: usize = 10;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Fault {
    /// `kill -9`, and a new machine with an empty disk takes its place.
    Lost,
    Killed,
    CutOff,
    /// Its clients reach it, but no other server does.
    Isolated,
    /// Only the line to one other server is cut.
    HalfCut,
    Paused,
    /// SIGTERM.
    Stopped,
}

const DEATHS: [Fault; 4] = [Fault::Lost, Fault::Killed, Fault::Paused, Fault::Stopped];
const CUTS: [Fault; 3] = [Fault::CutOff, Fault::Isolated, Fault::HalfCut];

/// These kinds in turn. `SERIATIM_FAULTS` overrides the count, and `SERIATIM_FAULT` picks one kind.
fn faults(kinds: &[Fault], count: usize) -> Vec<Fault> {
    let count = std::env::var("SERIATIM_FAULTS").map_or(count, |count| count.parse().unwrap());
    let only = std::env::var("SERIATIM_FAULT").ok();
    let faults = kinds.iter().copied().filter(|fault| only.as_ref().is_none_or(|only| *only == format!("{fault:?}")));
    faults.cycle().take(count).collect()
}

fn set_cuts(machines: &Machines, victim: usize, fault: Fault, is_cut: bool) {
    let is_hit = |other: &usize| if fault == Fault::HalfCut { *other == (victim + 2) % 3 } else { *other != victim };
    for other in (0..5).filter(is_hit) {
        machines.host(victim).unwrap().set_cut_from(machines.host(other).unwrap(), is_cut);
    }
}

/// A session at a machine that has just come back, once everything is on two machines again.
pub(super) async fn whole(machines: &Machines, machine: usize) -> Session {
    let short = "SELECT FROM seriatim_information.replicas GROUP BY table_name, chunk_name HAVING count(*) < 2";
    machines
        .until(machine, &format!("{UNSETTLED}; {THREE_UP} AND NOT EXISTS ({UNSETTLED}) AND NOT EXISTS ({short})"))
        .await
}

/// How long it takes until a client of another machine can write to and read from all nodes' chunks.
async fn outage(machines: &mut Machines, victim: usize, fault: Fault) -> Duration {
    let began = Instant::now();
    match fault {
        Fault::Lost | Fault::Killed => machines.take(victim).kill(),
        Fault::Stopped => machines.take(victim).terminate(),
        Fault::Paused => machines.process(victim).pause(),
        Fault::CutOff => machines.host(victim).unwrap().cut_off(),
        Fault::Isolated | Fault::HalfCut => set_cuts(machines, victim, fault, true),
    }
    machines.until((victim + 1) % 3, "UPDATE t SET v = v + 1; SELECT count(*) = 10 FROM t").await;
    began.elapsed()
}

fn mend(machines: &mut Machines, victim: usize, fault: Fault) {
    if fault == Fault::Lost {
        std::fs::remove_dir_all(machines.data_dir(victim)).unwrap();
    }
    match fault {
        Fault::Lost | Fault::Killed | Fault::Stopped => machines.start(victim),
        Fault::Paused => machines.process(victim).resume(),
        Fault::CutOff => machines.host(victim).unwrap().reconnect(),
        Fault::Isolated | Fault::HalfCut => set_cuts(machines, victim, fault, false),
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow"]
async fn any_one_of_three_machines_may_die() {
    bank_outlives(&DEATHS, Machines::on_loopback(&["--insecure"])).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs root: it makes network namespaces"]
async fn any_one_of_three_machines_may_be_cut_off() {
    bank_outlives(&CUTS, Machines::on_hosts(&["--insecure"])).await;
}

async fn bank_outlives(kinds: &[Fault], mut machines: Machines) {
    let (dice, faults) = (Dice::from_environment(), faults(kinds, kinds.len()));
    readings(&machines.start_founders().await, 10).await;
    let (mut outages, mut commits) = (BTreeMap::<_, Vec<_>>::new(), 0);
    for faults in faults.chunks(FAULTS_PER_BANK) {
        let session = machines.until(0, "DROP TABLE IF EXISTS ledger, lists, counters; SELECT true").await;
        let bank = Arc::new(Bank::open(&session).await);
        for fault in faults.iter().copied() {
            let victim = dice.below(3);
            // One writer at each server, and a reader that is mostly at the one that fails.
            let configs = [0, 1, 2].map(|machine| machines.config(machine));
            let clients = Clients::start(&bank, &configs, 3, 0, &dice);
            let read_at = (victim + usize::from(dice.one_in(3))) % 3;
            let reader = Clients::start(&bank, &[machines.config(read_at)], 0, 1, &dice);
            work(&bank, &clients, dice.between(4..16)).await;
            let bystanders = Bystanders::begin(&machines, victim, &dice).await;
            let role = if machines.leads(victim) { "leader" } else { "follower" };
            outages.entry((fault, role)).or_default().push(outage(&mut machines, victim, fault).await);
            bystanders.create_tables(&machines).await;
            work(&bank, &clients, dice.between(4..16)).await;
            mend(&mut machines, victim, fault);
            whole(&machines, victim).await;
            clients.stop().await;
            reader.stop().await;
            bank.verify_at_rest(&whole(&machines, victim).await, &format!("after {fault:?} of a {role}")).await;
            bystanders.check(&machines, &dice).await;
        }
        bank.check_order();
        verify_all(&whole(&machines, 0).await).await;
        commits += bank.count(Fate::Committed);
    }
    println!("{} faults, {commits} commits, none lost", faults.len());
    for ((fault, role), mut times) in outages {
        times.sort();
        println!(
            "{fault:?} {role}: {} times, median {:.1?}, longest {:.1?}",
            times.len(),
            times[times.len() / 2],
            times[times.len() - 1]
        );
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it keeps a cluster under load for a minute"]
async fn the_bank_stays_whole_from_three_servers_to_five_and_back() {
    let (dice, mut machines) = (Dice::from_environment(), Machines::on_hosts(&["--insecure", BRISK[0], BRISK[1]]));
    let session = machines.start_founders().await;
    readings(&session, 10).await;
    let bank = Arc::new(Bank::open(&session).await);
    let configs = [0, 1, 2, 3, 4].map(|machine| machines.config(machine));
    let clients = Clients::start(&bank, &configs[..3], 3, 1, &dice);
    for machine in 3..5 {
        work(&bank, &clients, 5).await;
        machines.start(machine);
        machines.until(machine, &format!("SELECT ping_data_node('dn{}')", machine + 1)).await;
    }
    clients.stop().await;

    let clients = Clients::start(&bank, &configs, 5, 1, &dice);
    machines.until(3, "SELECT seriatim.set_voters(ARRAY[1, 2, 3, 4, 5]); SELECT true").await;
    let mut kinds = DEATHS.into_iter().chain(CUTS).filter(|fault| *fault != Fault::Lost).collect::<Vec<_>>();
    dice.shuffle(&mut kinds);
    for fault in faults(&kinds, 1) {
        let victim = dice.below(5);
        println!("{fault:?} of server {}", victim + 1);
        outage(&mut machines, victim, fault).await;
        work(&bank, &clients, 5).await;
        mend(&mut machines, victim, fault);
        whole(&machines, victim).await;
    }

    // Two of the first three leave, so that rows must move to the new ones. The leader is among them if it can be.
    let first = (0..3).find(|machine| machines.leads(*machine)).unwrap_or(0);
    for machine in [first, (first + 1) % 3] {
        let listed = format!("FROM seriatim_information.servers WHERE server = {}", machine + 1);
        machines
            .until(4, &format!("SELECT seriatim.remove_server(server::integer) {listed}; SELECT count(*) = 0 {listed}"))
            .await;
        assert!(machines.take(machine).wait().success());
        work(&bank, &clients, 5).await;
    }
    clients.stop().await;
    let session =
        machines.until(3, "SELECT count(*) = 3 FROM seriatim_information.servers WHERE role <> 'non-voter'").await;
    until_whole(&session).await;
    bank.verify_at_rest(&session, "on the three servers that are left").await;
    bank.check_order();
    verify_all(&session).await;
}

/// The README's start, on loopback.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn every_address_takes_clients_as_the_leader_does() {
    let mut machines = Machines::on_loopback(&["--tls", "certs/db{}.pem"]);
    let certs = machines.dir.path().join("certs");
    let servers = ["--server", "db1,127.0.0.1", "--server", "db2,127.0.0.1", "--server", "db3,127.0.0.1"];
    ran(&[&["cert", "create", "--dir", certs.to_str().unwrap()], &servers[..]].concat());
    for machine in 0..3 {
        std::fs::create_dir(machines.data_dir(machine)).unwrap();
        let rules = "hostnossl all app all reject\nhost all all all scram-sha-256\n";
        std::fs::write(machines.data_dir(machine).join("pg_hba.conf"), rules).unwrap();
    }
    (0..2).for_each(|machine| machines.start(machine));
    let session = machines.until(0, "SELECT true").await;
    readings(&session, 100).await;
    session.run("CREATE ROLE app LOGIN PASSWORD 'app'; CREATE TABLE plain AS SELECT 1 AS n").await;
    // The third comes late, and is used all the same.
    machines.start(2);
    let session = whole(&machines, 2).await;
    let placed = "SELECT replication_factor, data_nodes FROM timescaledb_information.hypertables";
    assert_eq!(session.lines(placed).await, ["2|{dn1,dn2,dn3}"]);
    assert_eq!(
        session.value("SET seriatim.shuffle = 'on'; SELECT count(*) FROM t a JOIN t b ON a.v = b.v + 1").await,
        "99"
    );

    for machine in 0..3 {
        let mut client = binary();
        client
            .env("PGPASSWORD", "app")
            .args(["sql", "-U", "app", "-d", "postgres", "--ca-file"])
            .arg(certs.join("ca.crt"));
        client.args(["--sql-addr", &machines.sql_addr(machine).to_string()]);
        let said =
            client.args(["-c", "SELECT version FROM pg_stat_ssl WHERE pid = pg_backend_pid()"]).output().unwrap();
        assert!(String::from_utf8_lossy(&said.stdout).contains("TLSv1.3"), "{said:?}");
        let plain = connect(machines.config(machine).user("app").password("app").dbname("postgres")).await;
        assert_eq!(plain.err().unwrap().code().unwrap().code(), "28000");

        // More than all buffers on the way, in both directions; and a cancel, which comes over a connection of its own.
        let session = machines.until(machine, "SELECT true").await;
        let long = "x".repeat(10 << 20);
        assert!(session.client.query_one("SELECT $1::text", &[&long]).await.unwrap().get::<_, &str>(0) == long);
        let cancel = async {
            let asleep =
                "SELECT count(*) = 1 FROM pg_stat_activity WHERE state = 'active' AND query = 'SELECT pg_sleep(100)'";
            machines.until(machine, asleep).await;
            session.client.cancel_token().cancel_query(tokio_postgres::NoTls).await.unwrap();
        };
        assert_eq!(tokio::join!(session.code("SELECT pg_sleep(100)"), cancel).0, "57014");
    }

    // The locks of a client whose server dies go with it.
    let follower = (0..3).find(|machine| !machines.leads(*machine)).unwrap();
    let _holder = machines.until(follower, "BEGIN; UPDATE plain SET n = 5; SELECT true").await;
    machines.process(follower).pause();
    machines.until((follower + 1) % 3, "UPDATE plain SET n = n * 1; SELECT n = 1 FROM plain").await;
}
