//! INSERT, UPDATE, DELETE, MERGE. The binder turns each into typed parts, of which the session makes queries whose rows say what
//! is to be written. The session stages that. Batches stay columns all the way.
//!
//! | modules | what they do |
//! |---|---|
//! | `plan`, `renewal`, `target` | prepare a statement, tell whether its plan is still good, and check its rights |
//! | `insert`, `constants`, `insert_batching` | INSERT; VALUES without the binder; many executions in one write |
//! | `conflict` | ON CONFLICT |
//! | `change`, `merge`, `with` | UPDATE and DELETE; MERGE; parts of a WITH that write |
//! | `keyed` | one row by its key, without a query |
//! | `change_buffer` | stages removals and new rows as early as the statement allows |
//! | `view`, `fill` | the columns of a view that can be written; the values of a column that was added |
//! | `returning`, `current_of` | RETURNING; WHERE CURRENT OF |
//! | `assign`, `expressions` | bring values to their stored form; compute expressions over rows |
//! | `computed`, `triggers`, `row_checks` | generated columns and checks; triggers; policies |
//! | `foreign_keys`, `pending_keys`, `key_lookups`, `referring_rows`, `timing` | foreign keys, their queries and actions, SET CONSTRAINTS |
//! | `exclusions` | exclusion constraints |
//! | `partition_rules` | the triggers and constraints of the partitions that rows go to |
//! | `rerun`, `row_key`, `autocommit` | repeat what lost a race; avoid most races; the only statement of a transaction |
//!
//! Invariants
//! - A statement does not see what it writes itself. Its queries read with the view of the transaction at its start, so it can
//!   stage while it reads.
//! - Whatever a statement keeps for each row is in a `resources::Spool`, or is a single bit.
//! - Rows are removed before their successors are added.
//! - A statement returns when the nodes have taken all of its removals, and all of its rows where keys are checked; one that
//!   is alone in its transaction may leave that to the commit.
//! - Who meets a row that an open transaction changes waits for its end (`txn::locks`). A statement that lost against it
//!   runs again on a new snapshot (`rerun`), and tells the client nothing before it has won.
//! - Each run has a plan for the table as it is once the statement has its lock: a row keeps columns that were added meanwhile.

mod assign;
mod autocommit;
mod change;
mod change_buffer;
mod computed;
mod conflict;
mod constants;
mod current_of;
mod exclusions;
mod expressions;
mod fill;
mod foreign_keys;
mod insert;
pub(super) mod insert_batching;
mod key_lookups;
mod keyed;
mod merge;
mod new_row;
mod partition_rules;
mod pending_keys;
mod plan;
mod referring_rows;
mod renewal;
mod rerun;
mod returning;
mod row_checks;
mod row_key;
mod target;
#[cfg(test)]
mod tests;
mod timing;
mod triggers;
mod view;
mod with;

pub(super) use assign::{RowCoercion, fitted, target_columns};
pub(super) use autocommit::Autocommit;
pub(super) use change::columns;
pub(super) use computed::RowRules;
pub(super) use exclusions::{ExclusionPlans, check_exclusions, validate_exclusion};
pub(super) use expressions::RowExpressions;
pub(super) use pending_keys::PendingKeys;
pub(super) use plan::{WritePlan, plan_of, prepare, prepare_in};
pub(super) use renewal::{Basis, bound, is_current, is_unchanged};
pub(super) use rerun::Start;
pub(super) use target::{Target, for_binder, writable};
pub(super) use timing::set_constraints;
pub(super) use triggers::{Event, Fired, fire_truncate};
pub(super) use view::updatable_columns;
pub(super) use with::{WithParts, WithPlan, prepare as prepare_with, run as run_with};

use super::dispatch::done;
use super::{Session, query};
use arrow::array::RecordBatch;
use arrow::compute::concat_batches;
use arrow::datatypes::SchemaRef;
use binder::writing_part;
use change::ChangePlan;
use datafusion::scalar::ScalarValue;
use insert::Way;
use plan::{Action, prepare_by};
use planner::{ExplainOptions, Explained};
use proto::{Error, Result};
use renewal::renew;
use returning::Returned;
use service::{Outcome, Tag};
use std::borrow::Cow;
use std::sync::Arc;
use syntax::ast::{Insert, Statement};

/// Whether it is an INSERT, UPDATE, DELETE or MERGE, with or without a WITH in front of it.
pub(super) fn writes(statement: &Statement) -> bool {
    writing_part(statement).is_some()
}

/// Looks for the keys that were written, and runs the triggers behind them, until nothing is left of either.
///
/// # Errors
/// `23503`; of the triggers.
pub(super) async fn run_deferred_checks(session: &mut Session, at_commit: bool) -> Result<()> {
    loop {
        foreign_keys::check_pending(session, at_commit).await?;
        if !triggers::run_fired(session).await? {
            return Ok(());
        }
    }
}

/// # Errors
/// The transaction is then to be rolled back.
pub(super) async fn run(
    session: &mut Session,
    statement: &Statement,
    plan: &WritePlan,
    params: &[ScalarValue],
) -> Result<Outcome> {
    run_as(session, Some(statement), plan, params).await
}

/// As [`run`], for a plan that the caller has found to be current after it locked the table.
pub(super) async fn run_plan(session: &mut Session, plan: &WritePlan, params: &[ScalarValue]) -> Result<Outcome> {
    run_as(session, None, plan, params).await
}

async fn run_as(
    session: &mut Session,
    statement: Option<&Statement>,
    plan: &WritePlan,
    params: &[ScalarValue],
) -> Result<Outcome> {
    session.check_writable(plan.writing().command())?;
    plan.target().check_rights(session).await?;
    let turn = match &plan.action {
        Action::Change(ChangePlan { row_key: Some(key), .. }) => key.turn(session, params).await?,
        _ => None,
    };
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
    let first_write = session.transaction().lock().await.unchecked_count();
    let prepared = plan;
    loop {
        let plan = renewed.as_ref().unwrap_or(prepared);
        let mut returned = Returned::of(session, plan.returning.as_ref()).await?;
        let written = plan.has_several_rows.then(|| plan.target().table.id);
        let outer = std::mem::replace(&mut session.functions.written, written);
        let mut successor = None;
        let done = match &plan.action {
            Action::Insert(plan) => {
                insert::run(session, statement.and_then(inserted), plan, params, &mut returned).await
            }
            Action::Change(plan) => Box::pin(change::run(session, plan, params, &mut returned, &mut successor)).await,
            Action::Merge(plan) => Box::pin(merge::run(session, plan, params)).await,
        };
        session.functions.written = outer;
        let done = match done {
            Ok(done) if session.parts.is_running() => Ok(done),
            Ok(done) => Box::pin(foreign_keys::check_pending(session, false)).await.map(|()| done),
            Err(error) => Err(error),
        };
        let done = match done {
            Ok(done) => check_exclusions(session, first_write).await.map(|()| done),
            Err(error) => Err(error),
        };
        match done {
            Ok(rows_count) => {
                if rows_count > 0 && !session.cursors.is_empty() {
                    Box::pin(current_of::tell_cursors(session, plan, params, successor)).await?;
                }
                if turn.is_some() && rows_count > 0 {
                    session.transaction().lock().await.keep_turns(turn);
                }
                // They look after their own races.
                if !session.parts.is_running() {
                    Box::pin(run_deferred_checks(session, false)).await?;
                }
                return outcome(session, plan, params, rows_count, returned).await;
            }
            // The whole WITH runs again.
            Err(error) if session.parts.is_running() => return Err(error),
            Err(error) => {
                session.pending_keys.lock().forget_statement();
                session.fired.lock().clear();
                let may_have_raced = plan.may_have_raced(&error);
                start.again(session, error, may_have_raced).await.map_err(|error| plan.blamed(error))?;
                if let Some(statement) = statement {
                    renew(session, statement, prepared, &mut renewed).await?;
                }
            }
        }
    }
}

fn inserted(statement: &Statement) -> Option<&Insert> {
    if let Statement::Insert(insert) = statement { Some(insert) } else { None }
}

async fn outcome(
    session: &mut Session,
    plan: &WritePlan,
    params: &[ScalarValue],
    rows_count: u64,
    returned: Returned,
) -> Result<Outcome> {
    let tag = plan.tag(rows_count);
    let Some(returning) = &plan.returning else { return done(tag) };
    let stream = Box::pin(returning.rows(session, params, returned)).await?;
    let columns = returning.columns().into();
    Ok(Outcome::Rows { columns, stream, tag: Tag::Bare(Cow::Owned(tag)) })
}

fn concat(schema: &SchemaRef, batches: &[RecordBatch]) -> Result<RecordBatch> {
    concat_batches(schema, batches).map_err(|error| Error::internal(error.to_string()))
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
    let plan = prepare_by(session, statement, &[], &Arc::default(), Way::Query).await?;
    let (node, read) = match &plan.action {
        Action::Insert(plan) => {
            let source = plan.query().ok_or_else(|| Error::internal("an INSERT was planned without a query"))?;
            (plan.node(), query::explain(session, source, &[], &Vec::new(), options).await?)
        }
        Action::Change(plan) => {
            let own = plan.target.own(session).await?;
            let params = current_of::parameters(session, plan, &[])?;
            (plan.node(), query::explain(session, plan.query(), &params, &own, options).await?)
        }
        Action::Merge(plan) => {
            let own = plan.target.own(session).await?;
            (plan.node(), query::explain(session, plan.query(), &[], &own, options).await?)
        }
    };
    Ok(Explained { root: node.over(read.root), ..read })
}
