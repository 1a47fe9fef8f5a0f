//! The session's part in a statement that writes: locks, repetition and the commit. The crate `write` plans it and stages its rows.
//! `with` runs writes within a WITH, `current_of` connects writes and cursors, and `erase` deletes from continuous aggregates.
//! `explain` shows and analyzes a write.
//!
//! Invariants
//! - Who meets a row that an open transaction changes waits for its end (`cluster::locks`). A statement that lost against it
//!   runs again on a new snapshot (`state::Start`), and tells the client nothing before it has won.
//! - All queries of a run, RETURNING too, read the data as it was when the run began. Foreign keys and AFTER triggers come after them.
//! - Each run has a plan for the table as it is once the statement has its lock: a row keeps columns that were added meanwhile.

mod current_of;
pub mod erase;
pub mod explain;
#[cfg(test)]
mod tests;
mod with;

pub use with::{WithPlan, prepare as prepare_with, run as run_with};

use crate::renewal::Renewal;
use crate::session::Session;
use crate::state::Start;
use arrow::array::RecordBatch;
use datafusion::scalar::ScalarValue;
use proto::Result;
use service::Outcome;
use std::sync::Arc;
use syntax::ast::Statement;
use write::{ComputedRows, WritePlan, renew};

/// A run that has won its races.
struct Run {
    rows_count: u64,
    /// The last rows that replaced others.
    successors: Option<RecordBatch>,
    outcome: Outcome,
}

/// # Errors
/// The transaction is then to be rolled back.
pub async fn run(
    session: &mut Session,
    statement: &Statement,
    prepared: &WritePlan,
    renewal: &Renewal<WritePlan>,
    params: &[ScalarValue],
) -> Result<Outcome> {
    let mut renewed = renewal.take();
    // An outdated plan may be for another table, whose privileges and lock the statement does not need.
    if let Some(kept) = &renewed
        && !write::is_current(session, kept).await
    {
        renewed = None;
    }
    let outcome = run_plan(session, Some(statement), prepared, &mut renewed, params).await;
    renewal.keep(renewed);
    outcome
}

/// Runs `renewed`, or else `prepared`. Without the `statement`, the caller has locked the table and found the plan to be current.
async fn run_plan(
    session: &mut Session,
    statement: Option<&Statement>,
    prepared: &WritePlan,
    renewed: &mut Option<WritePlan>,
    params: &[ScalarValue],
) -> Result<Outcome> {
    let plan = renewed.as_ref().unwrap_or(prepared);
    let mut computed = session.writes.computed.take();
    session.txn.check_writable(plan.writing().command())?;
    if let Err(error) = plan.target().check_rights(session).await {
        // The name may stand for another table by now, or for none.
        let is_current = write::is_current(session, plan).await;
        let Some(statement) = statement.filter(|_| !is_current) else { return Err(error) };
        let plan = write::plan_again(session, statement, prepared).await?;
        renewed.insert(plan).target().check_rights(session).await?;
    }
    let turn = renewed.as_ref().unwrap_or(prepared).turn(session, params).await?;
    if let Some(statement) = statement {
        let checked = session.txn.catalog().await;
        renew(session, statement, prepared, renewed).await?;
        // The previous holder of the table's lock may have revoked something.
        if !Arc::ptr_eq(&checked, &session.txn.catalog().await) {
            renewed.as_ref().unwrap_or(prepared).target().check_rights(session).await?;
        }
    }
    let plan = renewed.as_ref().unwrap_or(prepared);
    let mut start = Start::from_here(&mut session.txn, &session.client, &session.nesting, plan.never_races()).await?;
    start.turn = turn;
    session.autocommit.begin(&mut session.txn, plan).await;
    if session.autocommit.is_untried() && !session.nesting.parts.is_running() {
        computed = plan.computed_rows(session, params).await?;
        session.autocommit.computed.clone_from(&computed);
    }
    loop {
        let plan = renewed.as_ref().unwrap_or(prepared);
        match attempt(session, statement, plan, computed.as_ref(), params).await {
            Ok(mut run) => {
                if run.rows_count > 0 && !session.cursors.is_empty() {
                    let Session { cursors, txn, .. } = session;
                    Box::pin(current_of::tell_cursors(cursors, txn, plan, params, run.successors.take())).await?;
                }
                if run.rows_count > 0 {
                    start.keep_turn(&mut session.txn).await;
                }
                // They look after their own races.
                if !session.nesting.parts.is_running() {
                    write::run_deferred_checks(session, false).await?;
                }
                if session.nesting.procedures_depth == 0 {
                    session.tell_uncounted().await;
                }
                return Ok(run.outcome);
            }
            // The whole WITH runs again.
            Err(error) if session.nesting.parts.rerun_together() => return Err(error),
            Err(error) => {
                session.writes.pending_keys.lock().forget_statement();
                session.writes.fired.lock().clear();
                let may_have_raced = plan.may_have_raced(&error);
                let Session { txn, client, .. } = session;
                Box::pin(start.again(txn, client, error, may_have_raced)).await.map_err(|error| plan.blamed(error))?;
                if let Some(statement) = statement {
                    renew(session, statement, prepared, renewed).await?;
                }
            }
        }
    }
}

/// One run, with the checks that may find that it has lost a race.
async fn attempt(
    session: &mut Session,
    of: Option<&Statement>,
    plan: &WritePlan,
    computed: Option<&ComputedRows>,
    params: &[ScalarValue],
) -> Result<Run> {
    let first_write = session.txn.handle().lock().await.unchecked_count();
    let constants = match computed.and_then(|rows| rows.for_plan(plan)) {
        None => of.map_or(Ok(None), |statement| plan.constant_rows(session, statement, params))?,
        computed => computed,
    };
    // Pinning waits for the rows of earlier statements, which a plain INSERT need not do.
    let pinned = match plan.may_read_after_writing() && !session.nesting.parts.is_running() {
        true => Some(Box::pin(session.nesting.pin(&mut session.txn, false)).await?),
        false => None,
    };
    let run = write_and_return(session, plan, constants, params).await;
    if let Some(outer) = pinned {
        session.nesting.unpin(outer);
    }
    let run = run?;
    match session.nesting.parts.is_running() {
        true => write::check_staged(session, first_write).await.map(|()| run),
        false => write::enforce_constraints(session, first_write).await.map(|()| run),
    }
}

/// Stages the rows, and starts the query of RETURNING. That has made all its calls of the session by then.
async fn write_and_return(
    session: &mut Session,
    plan: &WritePlan,
    constants: Option<RecordBatch>,
    params: &[ScalarValue],
) -> Result<Run> {
    let with_cursor = current_of::parameters(&mut session.cursors, plan, params)?;
    let outer = std::mem::replace(&mut session.nesting.written, plan.has_several_rows.then(|| plan.table().id));
    let writer = plan.run(session, constants, &with_cursor).await;
    session.nesting.written = outer;
    let mut writer = writer?;
    let (rows_count, successors) = (writer.rows_count, writer.successors.take());
    Ok(Run { rows_count, successors, outcome: plan.outcome(session, params, writer).await? })
}
