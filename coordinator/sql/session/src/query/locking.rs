//! An outermost SELECT … FOR UPDATE or FOR SHARE as a statement. Its rows are read with their addresses, locked on their nodes
//! until the transaction ends, and shown then. It has shown nothing when it meets a changed row, so it begins again as a statement
//! that writes does (`state::Start`).

pub use super::locking_plan::{LockingPlan, prepare};

use super::pending_rows::{Fetch, PendingRows};
use super::row_locks::internal;
use crate::session::Session;
use arrow::array::RecordBatch;
use datafusion::scalar::ScalarValue;
use futures::StreamExt;
use proto::Result;
use resources::Spool;
use service::{Outcome, OutputColumn, RowStream, Tag};
use std::ops::ControlFlow;
use std::sync::Arc;
use syntax::ast::SelectStmt;

/// # Errors
/// `55P03` for NOWAIT; `40001`, `40P01`, and those of the query.
pub async fn run(
    session: &mut Session,
    query: &SelectStmt,
    plan: &LockingPlan,
    params: &[ScalarValue],
) -> Result<Outcome> {
    Ok(run_within(session, query, plan, params, u64::MAX).await?.expect("no result has more rows"))
}

/// `None` if there may be more than `rows_max` rows. It has then locked none of them.
pub(super) async fn run_within(
    session: &mut Session,
    query: &SelectStmt,
    prepared: &LockingPlan,
    params: &[ScalarValue],
    rows_max: u64,
) -> Result<Option<Outcome>> {
    prepared.lock_tables(session).await?;
    let mut fetch = Fetch::begin(session, 0).await?;
    if let Some(key) = &prepared.row_key {
        fetch.start.turn = key.turn(session, params).await?;
    }
    let mut renewed = prepared.renewal.take();
    let rows = loop {
        renewed = prepared.renewed(session, query, renewed).await?;
        match run_once(session, renewed.as_ref().unwrap_or(prepared), params, &mut fetch, rows_max).await {
            Ok(ControlFlow::Break(rows)) => break rows,
            Ok(ControlFlow::Continue(())) => {}
            Err(error) => Box::pin(fetch.start.again(&mut session.txn, &mut session.client, error, false)).await?,
        }
    };
    prepared.renewal.keep(renewed);
    if rows.as_ref().is_some_and(|rows| !rows.is_empty()) {
        fetch.start.keep_turn(&mut session.txn).await;
    }
    Ok(rows.map(|rows| shown(prepared.columns().into(), rows.batches().into_stream())))
}

async fn run_once(
    session: &mut Session,
    plan: &LockingPlan,
    params: &[ScalarValue],
    fetch: &mut Fetch,
    rows_max: u64,
) -> Result<ControlFlow<Option<Spool>>> {
    let mut pending = PendingRows::read(session, plan, params, fetch.skipped_min).await?;
    let (limit, offset) = (pending.limit, pending.offset);
    if limit.min(pending.rows.rows_count() as u64) > rows_max {
        return Ok(ControlFlow::Break(None));
    }
    let locked = fetch.attempt(session, plan, params, &mut pending, limit.saturating_add(offset)).await?;
    drop(pending);
    match locked {
        Some(locked) => Ok(ControlFlow::Break(Some(plan.completed(session, params, locked, offset).await?))),
        None => Ok(ControlFlow::Continue(())),
    }
}

/// The result for a client, without what the query's rows have after these columns.
pub(super) fn shown(columns: Arc<[OutputColumn]>, rows: RowStream) -> Outcome {
    let places = (0..columns.len()).collect::<Vec<_>>();
    let shown = move |batch: Result<RecordBatch>| batch?.project(&places).map_err(internal);
    Outcome::Rows { columns, stream: rows.map(shown).boxed(), tag: Tag::Counted("SELECT".into()) }
}
