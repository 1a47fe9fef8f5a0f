//! Routes the statements that control transactions, and runs COMMIT and ROLLBACK.

use crate::commands::{modes, savepoint, snapshots};
use crate::outcomes::done;
use crate::session::Session;
use crate::state::{BlockState, Ending};
use proto::{Result, SqlState};
use service::{Notice, Outcome};
use syntax::ast::TransactionStmt;

pub async fn run(session: &mut Session, statement: &TransactionStmt) -> Result<Outcome> {
    let Session { server, txn, client, cursors, writes, .. } = session;
    match statement {
        TransactionStmt::Begin(modes) => modes::begin(server, txn, client, modes, "BEGIN"),
        TransactionStmt::Start(modes) => modes::begin(server, txn, client, modes, "START TRANSACTION"),
        TransactionStmt::Commit { chain } => commit(session, *chain).await,
        TransactionStmt::Rollback { chain } => rollback(session, *chain).await,
        TransactionStmt::Savepoint(name) => savepoint::open(txn, name).await,
        TransactionStmt::Release(name) => savepoint::release(txn, name).await,
        TransactionStmt::RollbackTo(name) => {
            // The AFTER triggers of a load are still waiting if it has failed, or if no statement has followed it.
            writes.fired.lock().clear();
            savepoint::rollback_to(txn, cursors, name).await
        }
        TransactionStmt::SetModes(modes) => modes::set_transaction(txn, client, modes).and(done("SET")),
        TransactionStmt::SetDefaults(modes) => modes::set_defaults(&mut txn.variables, modes).and(done("SET")),
        TransactionStmt::SetSnapshot(identifier) => snapshots::import(txn, identifier).await.and(done("SET")),
    }
}

/// # Errors
/// `25P01` for AND CHAIN outside of a block; the commit's own.
async fn commit(session: &mut Session, chain: bool) -> Result<Outcome> {
    let ending = session.txn.block.ending_of_commit();
    end(session, ending, chain, "COMMIT AND CHAIN").await?;
    done(if ending == Ending::Commit { "COMMIT" } else { "ROLLBACK" })
}

/// # Errors
/// `25P01` for AND CHAIN outside of a block.
async fn rollback(session: &mut Session, chain: bool) -> Result<Outcome> {
    end(session, Ending::Rollback, chain, "ROLLBACK AND CHAIN").await?;
    done("ROLLBACK")
}

async fn end(session: &mut Session, ending: Ending, chain: bool, what: &str) -> Result<()> {
    if chain {
        session.txn.block.check_open(what)?;
    } else if matches!(session.txn.block.state, BlockState::Idle | BlockState::Implicit) {
        let code = SqlState::NO_ACTIVE_SQL_TRANSACTION;
        session.client.notice(&session.txn, Notice::warning(code, "there is no transaction in progress"));
    }
    let (characteristics, generation) =
        (session.txn.block.characteristics_to_chain(), session.txn.block.savepoint_generation());
    session.end(ending).await?;
    if chain {
        let now_us = session.server.clock.now_us();
        session.txn.block.chain(characteristics, generation, &session.txn.variables, now_us);
    }
    Ok(())
}
