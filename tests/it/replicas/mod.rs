//! Chunks on more than one node: `failures` of nodes, `hints` for those that are away,
//! `moves` while people write, `open_transactions` that follow them, `repair` of files, the SQL `functions`,
//! three `servers` of which any one dies, `stale` directories that lack what they acknowledged, the `health` of
//! servers that still answer, `sessions` on all of them, their `leases`, a `paused_gateway`,
//! the `own_reads` of each, one `survivor`, `zones`, and `growing` and shrinking.

mod bystanders;
mod failures;
mod functions;
mod growing;
mod health;
mod hints;
mod leases;
mod moves;
mod open_transactions;
mod own_reads;
#[cfg(debug_assertions)]
mod paused_gateway;
mod repair;
mod servers;
mod sessions;
mod stale;
mod survivor;
mod zones;

use crate::bank::{Bank, Clients, Fate};
use crate::cluster::{Cluster, Polling, Session, Shape};
use std::time::Duration;

const ASK_INTERVAL: Duration = Duration::from_millis(50);

/// Everything in the background happens five times as often.
const BRISK: [&str; 2] = ["--node-check-interval", "200ms"];

/// Replicas that are not as they should be.
const UNSETTLED: &str = "SELECT * FROM seriatim_information.replicas WHERE state <> 'in sync' OR NOT node_up";

/// A coordinator and so many nodes, with two replicas of everything.
async fn replicated(nodes: usize, options: &[&str]) -> (Cluster, Session) {
    let mut cluster = Cluster::start_with(Shape::Processes, &[&BRISK, options].concat()).await;
    for _ in 2..nodes {
        cluster.add_node().await;
    }
    let session = cluster.connect().await;
    session.run("SELECT seriatim.set_default_replication_factor(2)").await;
    (cluster, session)
}

/// The hypertable `t`, with so many rows over ten devices in one time slice; `v` counts from 1.
async fn readings(session: &Session, rows: usize) {
    session
        .run("CREATE TABLE t (time timestamptz NOT NULL, device integer, v bigint, pad text, UNIQUE (device, time))")
        .await;
    session
        .run("SELECT create_distributed_hypertable('t', 'time', 'device'); ALTER TABLE t SET (timescaledb.compress)")
        .await;
    session.run(&insert(1, rows)).await;
}

fn insert(first: usize, last: usize) -> String {
    let row = "timestamptz '2024-01-05' + n * interval '1 second', n % 10, n, md5(n::text)";
    format!("INSERT INTO t SELECT {row} FROM generate_series({first}, {last}) n")
}

const COMPRESS: &str = "SELECT compress_chunk(c) FROM show_chunks('t') c";

/// Asks until the query gives these lines.
pub async fn until(session: &Session, query: &str, expected: &[&str]) {
    let mut polling = Polling::for_seconds(90);
    loop {
        match session.lines(query).await {
            lines if lines == expected => return,
            lines => polling.pause(|| format!("{query}: {lines:?} instead of {expected:?}")).await,
        }
    }
}

/// Until every chunk has at least two replicas, all in sync.
pub async fn until_whole(session: &Session) {
    let short = "SELECT table_name, chunk_name FROM seriatim_information.replicas GROUP BY 1, 2 \
                 HAVING count(*) < 2 OR min(state) <> 'in sync' OR max(state) <> 'in sync' OR NOT bool_and(node_up)";
    until(session, UNSETTLED, &[]).await;
    until(session, short, &[]).await;
}

/// No file is damaged, and the replicas of every chunk have the same rows.
pub async fn verify_all(session: &Session) {
    let tables = "SELECT DISTINCT quote_literal(format('%I.%I', table_schema, table_name)) FROM seriatim_information.replicas \
                  WHERE table_schema NOT LIKE 'pg_temp%'";
    for table in session.lines(tables).await {
        let problems = format!("SELECT * FROM seriatim.verify_replicas({table}) WHERE problem IS NOT NULL");
        assert_eq!(session.lines(&problems).await, [""; 0], "{table}");
    }
}

/// Until so many more transactions are committed, or a client has found something.
async fn work(bank: &Bank, clients: &Clients, transactions: usize) {
    let (goal, mut polling) = (bank.count(Fate::Committed) + transactions, Polling::for_seconds(90));
    while bank.count(Fate::Committed) < goal && !clients.has_failed() {
        polling.pause(|| format!("nothing is committed: {:?}", bank.take_errors().last())).await;
    }
}
