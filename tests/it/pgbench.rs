//! `pgbench` with its own tables and scripts, straight and through PgBouncer in transaction mode.

use crate::cluster::{Cluster, Running, Shape, binary, free_addrs, scratch_dir};
use crate::psql::{run, text};
use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt;
use std::process::{Command, Stdio};

const CLIENTS: i64 = 6;
const EACH: i64 = 10;

async fn pgbench(addr: SocketAddr, options: &str) {
    let mut command = Command::new("pgbench");
    command.args(["-h", &addr.ip().to_string(), "-p", &addr.port().to_string(), "-U", "postgres"]);
    command.args(options.split(' ')).arg("postgres");
    let output = run(command, String::new()).await;
    assert!(output.status.success(), "{options}: {}{}", text(&output.stdout), text(&output.stderr));
}

/// Each transaction of `tpcb-like` adds its amount to an account, a teller and a branch, and notes it.
async fn balances_agree_after_all_scripts(cluster: &Cluster, addr: SocketAddr, init: &str, modes: &[&str]) {
    pgbench(addr, init).await;
    let session = cluster.connect().await;
    assert_eq!(session.number("SELECT count(*) FROM pgbench_accounts").await, 100_000);
    for mode in modes {
        pgbench(addr, &format!("-n -c {CLIENTS} -t {EACH} -M {mode} -b tpcb-like")).await;
    }
    assert_eq!(session.number("SELECT count(*) FROM pgbench_history").await, CLIENTS * EACH * modes.len() as i64);
    let moved = session.number("SELECT sum(delta) FROM pgbench_history").await;
    for (column, table) in [("abalance", "accounts"), ("tbalance", "tellers"), ("bbalance", "branches")] {
        assert_eq!(session.number(&format!("SELECT sum({column}) FROM pgbench_{table}")).await, moved, "{table}");
    }
    // It empties the history first.
    pgbench(addr, &format!("-c {CLIENTS} -t {EACH} -b simple-update -b select-only")).await;
    let later = session.number("SELECT coalesce(sum(delta), 0) FROM pgbench_history").await;
    assert_eq!(session.number("SELECT sum(abalance) FROM pgbench_accounts").await, moved + later);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it needs pgbench"]
async fn pgbench_makes_its_tables_and_keeps_its_balances() {
    let cluster = Cluster::start(Shape::Processes).await;
    balances_agree_after_all_scripts(&cluster, cluster.sql_addr(), "-i", &["simple", "extended", "prepared"]).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it needs pgbench and PgBouncer"]
async fn clients_of_pgbouncer_share_sessions_between_transactions() {
    let (cluster, dir, pool) = (Cluster::start(Shape::Processes).await, scratch_dir(), free_addrs(1)[0]);
    let (server, file) = (cluster.sql_addr(), dir.path().join("pgbouncer.ini"));
    let settings = format!(
        "[databases]\npostgres = host={} port={} user=postgres\n[pgbouncer]\nlisten_addr = {}\nlisten_port = {}\n\
         unix_socket_dir =\nauth_type = any\npool_mode = transaction\ndefault_pool_size = 3\n",
        server.ip(),
        server.port(),
        pool.ip(),
        pool.port()
    );
    std::fs::write(&file, settings).unwrap();
    let mut command = Command::new("pgbouncer");
    // It does not run as root.
    if file.metadata().unwrap().uid() == 0 {
        command.args(["-u", "nobody"]);
    }
    let mut pgbouncer = Running(command.arg(&file).stderr(Stdio::piped()).spawn().expect("pgbouncer is installed"));
    let mut log = BufReader::new(pgbouncer.0.stderr.take().unwrap()).lines().map_while(Result::ok);
    assert!(log.any(|line| line.contains("process up")), "pgbouncer has ended");
    std::thread::spawn(move || log.for_each(drop));
    let mut status = binary();
    status.args(["status", "--sql-addr", &pool.to_string()]);
    let report = tokio::task::block_in_place(|| status.output().unwrap());
    assert!(text(&report.stdout).contains("MEMBER"), "{}", text(&report.stdout));
    // Rows made by the server, and foreign keys. Prepared statements would need a session each.
    balances_agree_after_all_scripts(&cluster, pool, "-i -I dtGvpf", &["simple", "extended"]).await;
}
