//! Which chunks a job is about.

use catalog::{Action, Age, CatalogState, Job};
use definitions::{ChunkDef, TableDef};
use proto::{Error, Result, SqlState};
use std::sync::Arc;

pub type Due = (Arc<TableDef>, Vec<Arc<ChunkDef>>);

/// The chunks the job would work on now, oldest first: those to drop or to have in the tier, or those old enough and not compressed yet.
///
/// # Errors
/// `TS001` when the table is no hypertable any more, `0A000` when its compression was switched off.
pub fn due_chunks(catalog: &CatalogState, job: &Job, now: i64) -> Result<Due> {
    let Some(age) = job.action.age() else { return Err(Error::internal("a job that is about no chunks")) };
    let table = job.table.and_then(|table| catalog.table_by_id(table)).cloned();
    let found = table.and_then(|table| table.hypertable.clone().map(|hypertable| (table, hypertable)));
    let Some((table, hypertable)) = found else {
        return Err(Error::new(SqlState::HYPERTABLE_NOT_EXIST, "configuration hypertable id not found"));
    };
    let bound = age.before(now);
    let is_old = |chunk: &ChunkDef| match age {
        Age::OfRows(_) | Age::Units(_) => chunk.time.end() <= bound,
        Age::SinceMade(_) => chunk.created_us < bound,
    };
    if matches!(job.action, Action::Compression(_)) && hypertable.compression.is_none() {
        let message = format!("compression not enabled on hypertable \"{}\"", catalog.shown_name(&table));
        return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message)
            .hint("Enable compression with ALTER TABLE … SET (timescaledb.compress), or remove the policy."));
    }
    let all = catalog.chunks(table.id);
    let near = match (&job.action, age) {
        (Action::Retention(_), Age::SinceMade(_)) => all.created_between(i64::MIN, bound),
        (Action::Retention(_) | Action::Tiering(_), _) => all.between(i64::MIN, bound).collect(),
        (Action::Compression(_), Age::SinceMade(_)) => all.uncompressed().collect(),
        (Action::Compression(_), _) => all.uncompressed().take_while(|chunk| is_old(chunk)).collect(),
        (Action::Call(_) | Action::Backup(_) | Action::Refresh { .. } | Action::Rules(_) | Action::Cron(_), _) => {
            Vec::new()
        }
    };
    Ok((table, near.into_iter().filter(|chunk| is_old(chunk)).take(job.chunks_max()).cloned().collect()))
}
