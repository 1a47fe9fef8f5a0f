//! The row locks of a portal that is executed with a row limit, as drivers do for a fetch size. It locks its rows as a cursor does
//! (`cursor_locks`). A result that fits the first Execute needs no cursor, so its statement keeps its plan and its place in queues.

use super::cursor_locks;
use super::locking::{self, LockingPlan};
use crate::session::Session;
use crate::state::Opened;
use datafusion::scalar::ScalarValue;
use proto::Result;
use service::{Outcome, OutputColumn, Prepared, Statement, Unlocked};
use std::sync::Arc;
use syntax::ast::SelectStmt;

/// The locking query that the protocol is executing with a row limit.
pub struct LimitedPortal {
    /// Its address tells the statement from those of the routines that it calls.
    text: Arc<str>,
    rows_max: u64,
}

impl LimitedPortal {
    pub fn new(statement: &Statement, rows_max: u64) -> LimitedPortal {
        LimitedPortal { text: Arc::clone(&statement.text), rows_max }
    }
}

/// The row limit of the statement, if it is that query.
pub fn rows_max(session: &Session, prepared: &Prepared) -> Option<u64> {
    let portal = session.protocol.limited_portal.as_ref()?;
    Arc::ptr_eq(&portal.text, &prepared.statement.text).then_some(portal.rows_max)
}

/// Runs the query, and locks its first `rows_max` rows. Returns the result, and what locks the others. `None` if it is to run as
/// any other statement.
///
/// # Errors
/// As [`locking::run`].
pub async fn run(
    session: &mut Session,
    query: &SelectStmt,
    plan: Option<&LockingPlan>,
    prepared: &Prepared,
    params: &[ScalarValue],
    rows_max: u64,
) -> Result<Option<(Outcome, Option<Unlocked>)>> {
    if cursor_locks::is_limited_to(query, rows_max) {
        return Ok(None);
    }
    if let Some(plan) = plan.filter(|plan| plan.query.prepared.may_repeat())
        && let Some(outcome) = locking::run_within(session, query, plan, params, rows_max).await?
    {
        return Ok(Some((outcome, None)));
    }
    let opened = cursor_locks::open(session, query, prepared.params.to_vec(), &Arc::default(), params).await?;
    let Some(Opened { columns, stream, unlocked: Some(unlocked), .. }) = opened else { return Ok(None) };
    // The statement's own plan gives the columns that the client was told, or the error that they have changed.
    if !OutputColumn::are_alike(prepared.columns.as_deref().unwrap_or_default(), &columns) {
        return Ok(None);
    }
    let unlocked = cursor_locks::lock_until(session, unlocked, rows_max).await?;
    Ok(Some((locking::shown(columns, stream), unlocked)))
}
