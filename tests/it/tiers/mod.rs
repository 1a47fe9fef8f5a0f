//! Tiered chunks in real processes: `failures` of the bucket and of servers, `backups` and slots, the upkeep of `replicas`, and `writing`.
//! `bucket` is an S3 server behind a `proxy`.

mod backups;
pub mod bucket;
mod failures;
mod flags;
mod floats;
#[path = "../../../bench/src/tiers/proxy.rs"]
pub mod proxy;
mod reading;
mod replicas;
pub mod scripts;
mod writing;

use crate::cluster::{Machines, Session, binary, outcome_of, until_true};
use crate::replicas::until;

/// Statistics cannot answer it.
pub const SUM: &str = "SELECT count(*), sum(time) FROM t WHERE pad = md5(time::text)";
const CHUNK_ROWS: u64 = 2000;
const TIERED: &str = "SELECT count(*) FROM timescaledb_osm.tiered_chunks";
const QUEUED: &str = "SELECT count(*) FROM timescaledb_osm.chunks_queued_for_tiering";

/// Not started yet. They keep no past of their own accord, and do their upkeep often.
pub fn machines(flags: &[&str]) -> Machines {
    Machines::on_loopback(&[&["--trust", "--history", "0s", "--node-check-interval", "100ms"][..], flags].concat())
}

/// Starts the first machine as a whole cluster with `dn1` and `dn2`.
pub async fn start_embedded(machines: &mut Machines) -> Session {
    machines.start_as(0, "embedded");
    machines.until(0, "SELECT ping_data_node('dn1') AND ping_data_node('dn2')").await
}

/// Starts three servers. The session is with the first.
pub async fn start_three(machines: &mut Machines) -> Session {
    // A busy machine must not cause an election.
    machines.variables.push(("SERIATIM_ELECTION_TIMEOUT", "1500ms".to_owned()));
    machines.variables.push(("SERIATIM_DISK_TIMEOUT", "60s".to_owned()));
    machines.start_founders().await
}

/// Makes the hypertable `t` with so many chunks. Its `time` counts the rows from 0.
pub async fn fill(session: &Session, chunks_count: u64) {
    session.run("CREATE TABLE t (time bigint NOT NULL, device integer, pad text)").await;
    session
        .run(&format!("SELECT create_distributed_hypertable('t', 'time', chunk_time_interval => {CHUNK_ROWS})"))
        .await;
    session.run(&insert(0, chunks_count * CHUNK_ROWS - 1)).await;
}

fn insert(first: u64, last: u64) -> String {
    format!("INSERT INTO t SELECT n, n % 10, md5(n::text) FROM generate_series({first}, {last}) n")
}

/// What `SUM` gives for the rows with these times.
pub fn sum_of(times: impl Iterator<Item = u64> + Clone) -> String {
    format!("{}|{}", times.clone().count(), times.sum::<u64>())
}

async fn queue_all(session: &Session) -> u64 {
    session.run("SELECT tier_chunk(c) FROM show_chunks('t') c").await
}

/// Returns when all chunks of `t` have moved.
pub async fn tier_all(session: &Session) {
    until_tiered(session, queue_all(session).await).await;
}

async fn until_tiered(session: &Session, chunks_count: u64) {
    until(session, &format!("{QUEUED}; {TIERED}"), &["0", &chunks_count.to_string()]).await;
}

/// All that a client command prints for the first machine. It is an error unless the command has succeeded.
fn client(machines: &Machines, arguments: &[&str]) -> Result<String, String> {
    let mut command = binary();
    command.args(arguments).args(["--sql-addr", &machines.sql_addr(0).to_string()]);
    let (succeeded, text) = tokio::task::block_in_place(|| outcome_of(&mut command));
    if succeeded { Ok(text) } else { Err(text) }
}

pub fn status(machines: &Machines) -> String {
    client(machines, &["status"]).unwrap_or_else(|text| text)
}

pub async fn until_status(machines: &Machines, part: &str) {
    until_true(part, async || status(machines).contains(part)).await;
}
