//! The statements DECLARE, FETCH, MOVE and CLOSE.

use super::Session;
use super::block::State;
use super::cursor::{Cursors, Declared, Opener};
use super::cursor_sources::{Opened, Sources};
use super::dispatch::done;
use super::query::{self, QueryPlan};
use datafusion::scalar::ScalarValue;
use proto::{Error, Result, SqlState};
use service::Outcome;
use std::sync::Arc;
use syntax::ast::{DeclareCursorStmt, FetchDirection, Ident, SelectStmt, Statement};
use types::PgType;

/// The plan of the query that a cursor is declared for.
///
/// # Errors
/// `0A000` for a binary cursor; the query's own.
pub(super) async fn prepare(
    session: &mut Session,
    declare: &DeclareCursorStmt,
    declared: &[Option<PgType>],
) -> Result<QueryPlan> {
    if declare.binary {
        return Err(Error::unsupported("a BINARY cursor").hint("Ask for binary results when you bind the FETCH."));
    }
    query::prepare(session, &Statement::Select(declare.query.clone()), declared).await
}

/// # Errors
/// `25P01` outside of a block; of starting the query.
pub(super) async fn declare(
    session: &mut Session,
    declare: &DeclareCursorStmt,
    plan: &QueryPlan,
    params: &[ScalarValue],
    text: &Arc<str>,
) -> Result<Outcome> {
    let (name, query, holdable) = (&declare.name, &declare.query, declare.hold);
    if session.block.state != State::Open && !holdable {
        let message = "DECLARE CURSOR can only be used in transaction blocks";
        return Err(Error::new(SqlState::NO_ACTIVE_SQL_TRANSACTION, message));
    }
    session.functions.begin_opening();
    let opened = start(session, query, plan, params).await;
    let (volatile_reads, mut opened) = (session.functions.end_opening(), opened?);
    opened.sources.watch_volatile_reads(session, volatile_reads).await;
    let made_us = session.server.clock.now_us();
    let (generation, scrollable) = (session.block.savepoint_generation(), declare.scroll);
    let declared = Declared {
        name: name.folded(),
        text: text.clone(),
        made_us,
        columns: Arc::clone(&opened.columns),
        generation,
        holdable,
        scrollable,
        opener: Opener::Declare,
    };
    let engine = &session.engine();
    session.cursors.declare(declared, opened, || engine.memory("rows of a cursor"))?;
    done("DECLARE CURSOR")
}

async fn start(session: &mut Session, query: &SelectStmt, plan: &QueryPlan, params: &[ScalarValue]) -> Result<Opened> {
    if let Some(locked) = Box::pin(super::locking::open(session, query, plan.params(), &Arc::default(), params)).await?
    {
        return Ok(locked);
    }
    let (columns, stream) = query::rows(session, plan, params).await?;
    let sources = Sources::of_unlocked(&*session.catalog().await, query, &columns);
    Ok(Opened { columns, stream, sources })
}

/// FETCH, and MOVE, which only says how many rows it passed.
pub(super) async fn fetch(
    session: &mut Session,
    name: &str,
    direction: FetchDirection,
    moves: bool,
) -> Result<Outcome> {
    let cursors = session.cursors_to_read(name);
    match moves {
        false => cursors.fetch(name, direction).await,
        true => done(format!("MOVE {}", cursors.pass(name, direction).await?)),
    }
}

pub(super) fn close(cursors: &mut Cursors, cursor: Option<&Ident>) -> Result<Outcome> {
    match cursor {
        None => cursors.close_all(),
        Some(name) => cursors.close(&name.folded())?,
    }
    done(if cursor.is_none() { "CLOSE CURSOR ALL" } else { "CLOSE CURSOR" })
}
