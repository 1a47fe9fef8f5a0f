//! `seriatim server` on three machines.

use super::*;
use crate::cluster::{Machines, binary, connect};
use crate::security::ran;
use rand::Rng;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

pub(super) const THREE_UP: &str = "SELECT ping_data_node('dn1') AND ping_data_node('dn2') AND ping_data_node('dn3')";

/// The bank starts again after so many faults: its readers look at all that it has.
const FAULTS_PER_BANK: usize = 10;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Fault {
    /// `kill -9`, and a new machine with an empty disk takes its place.
    Lost,
    Killed,
    CutOff,
    Paused,
    /// SIGTERM.
    Stopped,
}

const FAULTS: [Fault; 5] = [Fault::Lost, Fault::Killed, Fault::CutOff, Fault::Paused, Fault::Stopped];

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
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn any_one_of_three_machines_may_die() {
    let (mut rng, mut machines) = (seeded(), Machines::on_hosts(&["--insecure"]));
    let count = std::env::var("SERIATIM_FAULTS").map_or(FAULTS.len(), |count| count.parse().unwrap());
    let faults = FAULTS.into_iter().filter(|fault| *fault != Fault::CutOff || machines.host(0).is_some());
    let only = std::env::var("SERIATIM_FAULT").ok();
    let faults = faults.filter(|fault| only.as_ref().is_none_or(|only| *only == format!("{fault:?}")));
    let faults = faults.cycle().take(count).collect::<Vec<_>>();
    (0..3).for_each(|machine| machines.start(machine));
    readings(&machines.until(0, THREE_UP).await, 10).await;
    let (mut outages, mut commits) = (BTreeMap::<_, Vec<_>>::new(), 0);
    for faults in faults.chunks(FAULTS_PER_BANK) {
        let session = machines.until(0, "DROP TABLE IF EXISTS ledger, lists, counters; SELECT true").await;
        let bank = Arc::new(Bank::open(&session).await);
        for fault in faults.iter().copied() {
            // Clients of the machine itself would wait for it, with their locks, until it is back.
            let victim = rng.random_range(0..3);
            let configs = [1, 2].map(|next| machines.config((victim + next) % 3));
            let clients = Clients::start(&bank, &configs, 3, 1, &mut rng);
            work(&bank, &clients, rng.random_range(5..30)).await;
            let role = if machines.leads(victim) { "leader" } else { "follower" };
            outages.entry((fault, role)).or_default().push(outage(&mut machines, victim, fault).await);
            work(&bank, &clients, rng.random_range(5..30)).await;
            mend(&mut machines, victim, fault);
            whole(&machines, victim).await;
            clients.stop().await;
            bank.settle(&whole(&machines, victim).await, &format!("after {fault:?} of a {role}")).await;
        }
        bank.check_order();
        verify_all(&whole(&machines, 0).await).await;
        commits += bank.count(Fate::Committed);
    }
    println!("{count} faults, {commits} commits, none lost");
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
