//! SAVEPOINT, ROLLBACK TO, RELEASE: places by name that the open block can be taken back to.
//!
//! Rows and definitions go back in the transaction (`txn::Savepoint`), settings and effects in the block; cursors close. What is not
//! part of a transaction stays: prepared statements, the snapshot, how far a cursor has read.

use super::Session;
use super::dispatch::done;
use cluster::txn::Savepoint;
use proto::Result;
use service::Outcome;
use syntax::ast::Ident;

pub(super) async fn open(session: &mut Session, name: &Ident) -> Result<Outcome> {
    session.block.check_open("SAVEPOINT")?;
    set(session, name.folded()).await?;
    done("SAVEPOINT")
}

async fn set(session: &mut Session, name: String) -> Result<()> {
    session.block.check_room()?;
    let place = match &session.transaction {
        Some(transaction) => transaction.lock().await.savepoint().await?,
        None => Savepoint::START,
    };
    session.block.open_savepoint(name, place, &session.variables);
    Ok(())
}

/// One that only this session's own code can find: no name is empty.
pub(super) async fn open_unnamed(session: &mut Session) -> Result<usize> {
    set(session, String::new()).await?;
    session.block.find_savepoint("")
}

/// # Errors
/// A node was lost, or lost the transaction; the block is then a failed one.
pub(super) async fn rollback_to(session: &mut Session, name: &Ident) -> Result<Outcome> {
    session.block.check_open("ROLLBACK TO SAVEPOINT")?;
    let at = session.block.find_savepoint(&name.folded())?;
    go_back(session, at).await?;
    done("ROLLBACK")
}

pub(super) async fn go_back(session: &mut Session, at: usize) -> Result<()> {
    if let Some(transaction) = &session.transaction {
        transaction.lock().await.rollback_to(session.block.place_of(at)).await?;
    }
    session.block.go_back(at, &mut session.variables);
    let block = &session.block;
    session.cursors.keep(|generation| block.is_alive(generation));
    Ok(())
}

pub(super) async fn release(session: &mut Session, name: &Ident) -> Result<Outcome> {
    session.block.check_open("RELEASE SAVEPOINT")?;
    let at = session.block.find_savepoint(&name.folded())?;
    flush_and_release(session, at).await?;
    done("RELEASE")
}

/// As long as the savepoint is there, what fails on its way can be taken back.
pub(super) async fn flush_and_release(session: &mut Session, at: usize) -> Result<()> {
    if let Some(transaction) = &session.transaction {
        transaction.lock().await.flush().await?;
    }
    session.block.release(at);
    Ok(())
}
