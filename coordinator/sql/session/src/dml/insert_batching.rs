//! Rows of consecutive executions of one prepared INSERT, written together: a client that sends many of them without
//! waiting for answers pays for one write.
//!
//! Values are read and NULLs refused at once, so that these errors belong to their statement. What only a node can find
//! is found when the rows are written, before any of their statements is answered.

use crate::session::Session;
use crate::state::Start;
use crate::statements::cache::{lacks_constants, parsed_of};
use crate::statements::plan::Plan;
use catalog::CatalogState;
use cluster::locks::Mode;
use datafusion::scalar::ScalarValue;
use gateway::ingest::check_nulls;
use proto::{Result, Shortcut};
use service::statistics::Execution;
use service::{Gathered, Prepared};
use std::sync::Arc;
use types::TimeContext;
use write::{RowCoercion, Rows, WritePlan, check_pending, inserted, is_current};

/// About a batch of a query's rows. The answers held back for them take 200 KB.
const ROWS_COUNT_MAX: usize = 8192;
/// Of texts among them; numbers take little beside.
const TEXT_BYTES_MAX: usize = 4 << 20;

/// What was gathered and is not written yet.
pub struct Group {
    plan: Arc<WritePlan>,
    /// The plan was good for it.
    catalog: Arc<CatalogState>,
    context: TimeContext,
    rows: Rows,
    /// Counts one call for each row.
    execution: Option<Execution>,
}

/// # Errors
/// Of the values. Rows before them are still to be written.
pub async fn gather(session: &mut Session, prepared: &Prepared, params: &[ScalarValue]) -> Result<Option<Gathered>> {
    let Some(Plan::Write(plan, _)) = Plan::of(prepared) else { return Ok(None) };
    let Some(constants) = plan.constants() else { return Ok(None) };
    let parsed = parsed_of(&prepared.statement).filter(|_| !lacks_constants(&prepared.statement));
    // The plain way sends the warnings about ignored clauses.
    let Some(statement) = parsed.as_ref().filter(|parsed| parsed.warnings.is_empty()).map(|parsed| &parsed.statement)
    else {
        return Ok(None);
    };
    let Some(insert) = inserted(statement) else { return Ok(None) };
    if !session.txn.variables.shortcuts().takes(Shortcut::PipelinedInserts, plan.can_be_batched()) {
        return Ok(None);
    }
    session.txn.block.check_usable()?;
    if session.protocol.group.is_none() {
        session.txn.catch_up_to_write(&session.client, &mut session.writes, plan.table().id).await?;
    } else {
        session.txn.refresh().await?;
    }
    session.enter();
    session.txn.block.queried = true;
    if session.protocol.group.is_none() {
        session.txn.note_activity(&prepared.statement.text);
    }
    session.txn.check_writable("INSERT")?;
    let table = plan.table();
    if session.protocol.group.is_none() {
        // The plain way finds out whether the plan is merely outdated.
        if plan.target().check_rights(session).await.is_err() {
            return Ok(None);
        }
        session.txn.lock_for_rows(table, Mode::RowExclusive).await?;
        if !is_current(session, plan).await {
            return Ok(None);
        }
    }
    let catalog = session.txn.catalog().await;
    let context = session.txn.times()?;
    match &session.protocol.group {
        Some(group) if !Arc::ptr_eq(&group.plan, plan) => return Ok(None),
        Some(group) if !Arc::ptr_eq(&group.catalog, &catalog) || group.context != context => return Ok(None),
        _ => {}
    }
    let group = session.protocol.group.get_or_insert_with(|| Group {
        plan: Arc::clone(plan),
        catalog,
        context,
        rows: Rows::new(table, context, 0),
        execution: session.client.start_execution(&session.txn, &prepared.statement.text),
    });
    constants.append(insert, table, params, &mut group.rows)?;
    let rows = &mut group.rows;
    if let Err(error) = check_nulls(table, |place| rows.is_null(place)) {
        rows.retract();
        return Err(error);
    }
    let is_full = rows.count() >= ROWS_COUNT_MAX || rows.text_bytes() >= TEXT_BYTES_MAX;
    Ok(Some(Gathered { tag: "INSERT 0 1".to_owned(), is_full }))
}

/// # Errors
/// Of the nodes; the transaction is then to be rolled back.
pub async fn write(session: &mut Session) -> Result<()> {
    let Some(mut group) = session.protocol.group.take() else { return Ok(()) };
    let batch = group.rows.take(RowCoercion::new(group.plan.table(), group.context).schema())?;
    let mut start =
        Start::from_here(&mut session.txn, &session.client, &session.nesting, group.plan.never_races()).await?;
    while let Err(error) = group.plan.run(session, Some(batch.clone()), &[]).await {
        session.writes.pending_keys.lock().forget_statement();
        start.again(&mut session.txn, &mut session.client, error, false).await?;
    }
    Box::pin(check_pending(session, false)).await?;
    if let Some(execution) = group.execution {
        execution.finish_inserts(batch.num_rows() as u64, batch.num_rows() as u64);
    }
    Ok(())
}
