//! A fleet of devices whose rows are queried as they arrive: narrow rows, small commits in order of time, and no `compress_chunk`.

mod data;
mod queries;

pub use data::{COMMIT_ROWS, Fleet};
pub use queries::Dashboard;

use super::Workload;
use anyhow::Result;
use std::path::Path;

/// # Errors
/// When the disk refuses.
pub fn generate(dir: &Path, rows: u64, seed: u64, instances: u32) -> Result<Workload> {
    let fleet = Fleet { rows, seed };
    Ok(Workload {
        title: format!("a live fleet, {rows} rows, {} devices, seed {seed}", data::DEVICES),
        tables: fleet.tables(dir)?,
        kinds: Box::new(move |dialect| queries::all(fleet, instances, dialect)),
        live: Some(fleet),
    })
}
