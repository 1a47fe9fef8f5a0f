//! Visits of a web shop: text of few values and of many, users of whom few come often, NULLs, and a table of users beside it.

mod data;
mod queries;

use super::Workload;
use anyhow::Result;
use std::path::Path;

/// # Errors
/// When the disk refuses.
pub fn generate(dir: &Path, rows: u64, seed: u64, instances: u32) -> Result<Workload> {
    let tables = data::generate(dir, rows, seed)?;
    Ok(Workload {
        title: format!("web events, {rows} rows, {} users, seed {seed}", tables[1].rows),
        tables,
        live: None,
        kinds: Box::new(move |dialect| queries::all(instances, seed, dialect)),
    })
}
