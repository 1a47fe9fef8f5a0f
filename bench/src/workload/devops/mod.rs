//! TSBS devops, cpu-only.

mod data;
mod queries;

#[allow(unused_imports, reason = "for tests of the answers")]
pub use data::{INTERVAL_S, METRICS, START_S};

use super::Workload;
use anyhow::Result;
use std::path::Path;

/// Every so many hosts report for so many hours.
///
/// # Errors
/// When the disk refuses.
pub fn generate(dir: &Path, hosts: u32, hours: u32, seed: u64, chunk: &str, instances: u32) -> Result<Workload> {
    let table = data::generate(dir, hosts, hours, seed, chunk)?;
    Ok(Workload {
        title: format!("TSBS cpu-only, {hosts} hosts, {hours} hours, {} rows, seed {seed}", table.rows),
        tables: vec![table],
        live: None,
        kinds: Box::new(move |dialect| queries::all(hosts, hours, instances, seed, dialect)),
    })
}
