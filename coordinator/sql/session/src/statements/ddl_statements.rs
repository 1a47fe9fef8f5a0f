//! Runs DDL under its locks. A statement that finds a definition changed by the holder of a lock runs again, as a whole.

use crate::session::Session;
use ddl::locks::Locks;
use gateway::Savepoint;
use proto::{Result, SqlState};
use service::Outcome;
use syntax::ast::DdlStmt;

/// A run keeps its locks for the next one, so each object can be the cause only once.
const RUNS_MAX: usize = 100;

/// # Errors
/// Those of the statement and of its locks; `40001` if it would have to run again and cannot.
pub async fn run(session: &mut Session, statement: &DdlStmt) -> Result<Outcome> {
    let locks = Locks::of(statement);
    // The query of CREATE TABLE AS may have effects that a savepoint does not undo.
    let has_query = matches!(statement, DdlStmt::CreateTable(create) if create.query.is_some());
    let (notices_count, mut runs_count) = (session.client.notices.len(), 0);
    let block = session.txn.block.statement_start(&session.txn.variables);
    let (id, start) = {
        let transaction = session.txn.handle();
        let mut transaction = transaction.lock().await;
        let start = if transaction.has_changes() { transaction.savepoint().await? } else { Savepoint::START };
        (transaction.id(), start)
    };
    loop {
        let seen = session.txn.handle().lock().await.catalog().seq();
        let outcome = match locks.take(session).await {
            Ok(()) => ddl::run(session, statement).await,
            Err(error) => Err(error),
        };
        let outcome = match outcome {
            // What others have committed during a wait may make its changes impossible. No later statement is to fail for that.
            Ok(outcome) if session.txn.block.reads_committed() => session.txn.refresh().await.map(|()| outcome),
            outcome => outcome,
        };
        let error = match outcome {
            Err(error) if error.code == SqlState::SERIALIZATION_FAILURE => error,
            outcome => return outcome,
        };
        runs_count += 1;
        let has_lost = seen < session.txn.cluster.catalog().seq();
        let may_repeat = !has_query && !session.txn.cluster.has_ended() && session.txn.block.may_look_anew();
        if !has_lost || !may_repeat || runs_count == RUNS_MAX {
            return Err(error);
        }
        let transaction = session.txn.handle();
        let mut transaction = transaction.lock().await;
        // The first refresh of a continuous aggregate commits as it goes.
        if transaction.id() != id {
            return Err(error);
        }
        proto::mark!("retry: DDL lost a race");
        transaction.rollback_to(start).await?;
        transaction.refresh()?;
        session.txn.block.restart_statement(&block, &mut session.txn.variables);
        session.client.notices.truncate(notices_count);
    }
}
