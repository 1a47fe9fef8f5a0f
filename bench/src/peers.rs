//! DuckDB and ClickHouse on the same files, in this run: a small Python program drives their packages.

use crate::report::{EngineResult, Timing};
use crate::workload::{Dialect, Kind, Table, Workload};
use anyhow::{Context, Result, bail};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::json;
use std::io::Write;
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Command, Stdio};

pub struct Peer {
    pub name: &'static str,
    dialect: Dialect,
}

pub const ALL: [Peer; 2] =
    [Peer { name: "duckdb", dialect: Dialect::DuckDb }, Peer { name: "clickhouse", dialect: Dialect::ClickHouse }];

const SCRIPT: &str = include_str!("peers.py");

/// What the script prints.
#[derive(Deserialize)]
struct Measured {
    version: String,
    load_s: f64,
    bytes: u64,
    queries: Vec<MeasuredQuery>,
}

#[derive(Deserialize)]
struct MeasuredQuery {
    name: String,
    times_ms: Vec<f64>,
    rows: u64,
    error: Option<String>,
}

/// # Errors
/// When Python or the peer's package is missing, or the peer fails as a whole.
pub fn measure(peer: &Peer, threads: u32, workload: &Workload, store: &Path) -> Result<EngineResult> {
    let statements = |of: &dyn Fn(&Table) -> Vec<String>| workload.tables.iter().flat_map(of).collect::<Vec<_>>();
    let is_live = workload.live.is_some();
    let order = json!({
        "engine": peer.name,
        "store": store,
        "threads": threads,
        "create": statements(&|table| table.create(peer.dialect)),
        "load": statements(&|table| table.load(peer.dialect, is_live)),
        "settle": statements(&|table| if is_live { Vec::new() } else { table.statements_after_load(peer.dialect) }),
        "table": workload.main().name,
        "queries": listed(&(workload.kinds)(peer.dialect)),
    });
    let measured: Measured = ordered(&order)?;
    Ok(EngineResult {
        engine: peer.name.to_owned(),
        version: measured.version,
        layout: format!("{} threads of its process", threads),
        fsync: "as the package has it".to_owned(),
        rows_per_s: (workload.main().rows as f64 / measured.load_s) as u64,
        bytes_per_row: Some(measured.bytes as f64 / workload.main().rows as f64),
        queries: timings(measured.queries),
        ..EngineResult::default()
    })
}

/// Our own queries over Arrow Flight. `client` is `ADBC` or `pyarrow`.
///
/// # Errors
/// When Python or the client is missing.
pub fn over_flight(client: &str, address: SocketAddr, kinds: &[Kind], layout: &str) -> Result<EngineResult> {
    println!("over Arrow Flight, with {client}");
    let measured: Measured = ordered(&json!({ "engine": client, "address": address, "queries": listed(kinds) }))?;
    Ok(EngineResult {
        engine: format!("seriatim, Flight ({client})"),
        version: measured.version,
        layout: layout.to_owned(),
        queries: timings(measured.queries),
        ..EngineResult::default()
    })
}

fn listed(kinds: &[Kind]) -> Vec<serde_json::Value> {
    kinds.iter().map(|kind| json!([kind.name, kind.statements])).collect()
}

fn timings(queries: Vec<MeasuredQuery>) -> Vec<Timing> {
    let timings = queries.into_iter().map(|query| match query.error {
        Some(error) => Timing::failed(&query.name, &error),
        None => Timing::new(&query.name, query.times_ms, query.rows),
    });
    timings.inspect(|timing| println!("{}", timing.line())).collect()
}

/// Runs the script, and returns what it prints.
pub fn ordered<T: DeserializeOwned>(order: &serde_json::Value) -> Result<T> {
    let mut command = Command::new("python3");
    command.args(["-c", SCRIPT]).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().context("python3")?;
    child.stdin.take().expect("stdin is piped").write_all(order.to_string().as_bytes())?;
    let output = child.wait_with_output()?;
    if !output.status.success() {
        let stderr = String::from_utf8_lossy(&output.stderr);
        bail!("{}", stderr.lines().last().unwrap_or("no reason given"));
    }
    serde_json::from_slice(&output.stdout).context("what peers.py printed")
}
