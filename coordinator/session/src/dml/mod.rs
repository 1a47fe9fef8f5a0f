//! The session's part in a statement that writes: locks, repetition and the commit. The crate `write` plans it and stages its rows,
//! and `context` answers what that crate asks.
//!
//! Invariants
//! - Who meets a row that an open transaction changes waits for its end (`txn::locks`). A statement that lost against it
//!   runs again on a new snapshot (`rerun`), and tells the client nothing before it has won.
//! - Each run has a plan for the table as it is once the statement has its lock: a row keeps columns that were added meanwhile.

mod autocommit;
mod context;
mod current_of;
pub(super) mod insert_batching;
mod rerun;
#[cfg(test)]
mod tests;
mod with;

pub(super) use autocommit::Autocommit;
pub(super) use rerun::Start;
pub(super) use with::{WithParts, WithPlan, prepare as prepare_with, run as run_with};

use super::{Session, query};
use datafusion::scalar::ScalarValue;
use planner::{ExplainOptions, Explained};
use proto::{Error, Result};
use service::Outcome;
use std::sync::Arc;
use syntax::ast::Statement;
use write::{Action, Way, WritePlan, Writer, renew};

/// Without the `statement`, the caller has locked the table and found the plan to be current.
///
/// # Errors
/// The transaction is then to be rolled back.
pub(super) async fn run(
    session: &mut Session,
    statement: Option<&Statement>,
    plan: &WritePlan,
    params: &[ScalarValue],
) -> Result<Outcome> {
    session.check_writable(plan.writing().command())?;
    plan.target().check_rights(session).await?;
    let turn = plan.turn(session, params).await?;
    let mut renewed = None;
    if let Some(statement) = statement {
        let checked = session.catalog().await;
        renew(session, statement, plan, &mut renewed).await?;
        // The previous holder of the table's lock may have revoked something.
        if !Arc::ptr_eq(&checked, &session.catalog().await) {
            renewed.as_ref().unwrap_or(plan).target().check_rights(session).await?;
        }
    }
    let mut start = Start::from_here(session, renewed.as_ref().unwrap_or(plan).never_races()).await?;
    session.begin_alone(renewed.as_ref().unwrap_or(plan)).await;
    let prepared = plan;
    loop {
        let plan = renewed.as_ref().unwrap_or(prepared);
        match attempt(session, statement, plan, params).await {
            Ok(mut run) => {
                if run.rows_count > 0 && !session.cursors.is_empty() {
                    Box::pin(current_of::tell_cursors(session, plan, params, run.successors.take())).await?;
                }
                if turn.is_some() && run.rows_count > 0 {
                    session.transaction().lock().await.keep_turns(turn);
                }
                // They look after their own races.
                if !session.parts.is_running() {
                    Box::pin(write::run_deferred_checks(session, false)).await?;
                }
                return plan.outcome(session, params, run).await;
            }
            // The whole WITH runs again.
            Err(error) if session.parts.rerun_together() => return Err(error),
            Err(error) => {
                session.writes.pending_keys.lock().forget_statement();
                session.writes.fired.lock().clear();
                let may_have_raced = plan.may_have_raced(&error);
                start.again(session, error, may_have_raced).await.map_err(|error| plan.blamed(error))?;
                if let Some(statement) = statement {
                    renew(session, statement, prepared, &mut renewed).await?;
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
    params: &[ScalarValue],
) -> Result<Writer> {
    let first_write = session.transaction().lock().await.unchecked_count();
    let constants = of.map_or(Ok(None), |statement| plan.constant_rows(session, statement, params))?;
    let params = current_of::parameters(session, plan, params)?;
    let outer = std::mem::replace(&mut session.functions.written, plan.has_several_rows.then(|| plan.table().id));
    let run = plan.run(session, constants, &params).await;
    session.functions.written = outer;
    let run = run?;
    if !session.parts.is_running() {
        Box::pin(write::check_pending(session, false)).await?;
    }
    write::check_staged(session, first_write).await.map(|()| run)
}

/// For EXPLAIN: what is read, and what is then staged where.
///
/// # Errors
/// As of preparing it; `0A000` with ANALYZE.
pub(super) async fn explain(
    session: &mut Session,
    statement: &Statement,
    options: &ExplainOptions,
) -> Result<Explained> {
    if options.analyze {
        return Err(Error::unsupported("EXPLAIN ANALYZE of a statement that writes")
            .hint("Leave ANALYZE out, or analyze a query that selects the same rows."));
    }
    let plan = write::prepare(session, statement, &[], &Arc::default(), Way::Query).await?;
    let (node, query, own) = match &plan.action {
        Action::Insert(plan) => (plan.node(), plan.query().expect("it was planned with a query"), Vec::new()),
        Action::Change(plan) => (plan.node(), &plan.query, plan.target.own(session).await?),
        Action::Merge(plan) => (plan.node(), &plan.query, plan.target.own(session).await?),
    };
    let params = current_of::parameters(session, &plan, &[])?;
    let read = query::explain(session, query, &params, &own, options).await?;
    Ok(Explained { root: node.over(read.root), ..read })
}
