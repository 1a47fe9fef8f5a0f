//! Runs DDL under its locks. A statement that finds a definition changed by the holder of a lock runs again, as a whole.

use super::Session;
use cluster::txn::Savepoint;
use ddl::locks::Locks;
use proto::{Result, SqlState};
use service::Outcome;
use syntax::ast::DdlStmt;

/// A run keeps its locks for the next one, so each object can be the cause only once.
const RUNS_MAX: usize = 100;

/// # Errors
/// Those of the statement and of its locks; `40001` if it would have to run again and cannot.
pub(super) async fn run(session: &mut Session, statement: &DdlStmt) -> Result<Outcome> {
    let Some(locks) = Locks::of(statement) else { return ddl::run(session, statement).await };
    // The query of CREATE TABLE AS may have effects that a savepoint does not undo.
    let has_query = matches!(statement, DdlStmt::CreateTable(create) if create.query.is_some());
    let (notices_count, mut runs_count) = (session.notices.len(), 0);
    let block = session.block.statement_start(&session.variables);
    let (id, start) = {
        let transaction = session.transaction();
        let mut transaction = transaction.lock().await;
        let start = if transaction.has_changes() { transaction.savepoint().await? } else { Savepoint::START };
        (transaction.id(), start)
    };
    loop {
        let seen = session.transaction().lock().await.catalog().seq();
        locks.take(session).await?;
        let error = match ddl::run(session, statement).await {
            Err(error) if error.code == SqlState::SERIALIZATION_FAILURE => error,
            outcome => return outcome,
        };
        runs_count += 1;
        let has_lost = seen < session.cluster.catalog().seq();
        if !has_lost || has_query || runs_count == RUNS_MAX || session.cluster.has_ended() || !session.may_look_anew() {
            return Err(error);
        }
        let transaction = session.transaction();
        let mut transaction = transaction.lock().await;
        // The first refresh of a continuous aggregate commits as it goes.
        if transaction.id() != id {
            return Err(error);
        }
        proto::mark!("retry: DDL lost a race");
        transaction.rollback_to(start).await?;
        transaction.refresh()?;
        session.block.restart_statement(&block, &mut session.variables);
        session.notices.truncate(notices_count);
    }
}
