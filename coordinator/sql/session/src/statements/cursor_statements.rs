//! The statements DECLARE, FETCH, MOVE and CLOSE.

use crate::outcomes::done;
use crate::query::{self, cursor_locks};
use crate::session::Session;
use crate::state::{Cursors, Declared, Opened, Opener, Sources};
use datafusion::scalar::ScalarValue;
use proto::{Error, Result};
use service::Outcome;
use std::sync::Arc;
use syntax::ast::{DeclareCursorStmt, FetchDirection, Ident, Statement};
use types::PgType;
use write::QueryPlan;

/// The plan of the query that a cursor is declared for.
///
/// # Errors
/// `0A000` for a binary cursor; the query's own.
pub async fn prepare(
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
pub async fn declare(
    session: &mut Session,
    declare: &DeclareCursorStmt,
    plan: &QueryPlan,
    params: &[ScalarValue],
    text: &Arc<str>,
) -> Result<Outcome> {
    let (name, holdable) = (&declare.name, declare.hold);
    if !holdable {
        session.txn.check_outlasts("DECLARE CURSOR")?;
    }
    session.nesting.begin_opening();
    let opened = start(session, declare, plan, params).await;
    let (volatile_reads, mut opened) = (session.nesting.end_opening(), opened?);
    opened.sources.watch_volatile_reads(&mut session.txn, volatile_reads).await;
    let made_us = session.server.clock.now_us();
    let (generation, scrollable) = (session.txn.block.savepoint_generation(), declare.scroll);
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
    session.cursors.declare(declared, opened, &session.txn.engine())?;
    done("DECLARE CURSOR")
}

async fn start(
    session: &mut Session,
    declare: &DeclareCursorStmt,
    plan: &QueryPlan,
    params: &[ScalarValue],
) -> Result<Opened> {
    let (query, variables) = (&declare.query, Arc::default());
    if let Some(opened) = Box::pin(cursor_locks::open(session, query, plan.params(), &variables, params)).await? {
        return Ok(opened);
    }
    let (columns, stream) = query::rows(session, plan, params).await?;
    let sources = Sources::of_unlocked(&*session.txn.catalog().await, query, &columns);
    Ok(Opened { columns, stream, sources, unlocked: None })
}

/// FETCH, and MOVE, which only says how many rows it passed.
pub async fn fetch(session: &mut Session, name: &str, direction: FetchDirection, moves: bool) -> Result<Outcome> {
    let cursors = cursor_locks::for_reading(session, name, direction).await?;
    match moves {
        false => cursors.fetch(name, direction).await,
        true => done(format!("MOVE {}", cursors.pass(name, direction).await?)),
    }
}

pub fn close(cursors: &mut Cursors, cursor: Option<&Ident>) -> Result<Outcome> {
    match cursor {
        None => cursors.close_all(),
        Some(name) => cursors.close(&name.folded())?,
    }
    done(if cursor.is_none() { "CLOSE CURSOR ALL" } else { "CLOSE CURSOR" })
}
