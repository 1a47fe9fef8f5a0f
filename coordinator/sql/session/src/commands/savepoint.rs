//! SAVEPOINT, ROLLBACK TO, RELEASE: places by name that the open block can be taken back to.
//!
//! Rows and definitions go back in the transaction (`gateway::Savepoint`), settings and effects in the block; cursors close. What is not
//! part of a transaction stays: prepared statements, the snapshot, how far a cursor has read.

use crate::outcomes::done;
use crate::state::{Cursors, TransactionState};
use gateway::Savepoint;
use proto::Result;
use service::Outcome;
use syntax::ast::Ident;

pub async fn open(txn: &mut TransactionState, name: &Ident) -> Result<Outcome> {
    txn.block.check_open("SAVEPOINT")?;
    set(txn, name.folded()).await?;
    done("SAVEPOINT")
}

async fn set(txn: &mut TransactionState, name: String) -> Result<()> {
    txn.block.check_room()?;
    let place = match &txn.open {
        Some(transaction) => transaction.lock().await.savepoint().await?,
        None => Savepoint::START,
    };
    txn.block.open_savepoint(name, place, &txn.variables);
    Ok(())
}

/// One that only this session's own code can find: no name is empty.
pub async fn open_unnamed(txn: &mut TransactionState) -> Result<usize> {
    set(txn, String::new()).await?;
    txn.block.find_savepoint("")
}

/// # Errors
/// A node was lost, or lost the transaction; the block is then a failed one.
pub async fn rollback_to(txn: &mut TransactionState, cursors: &mut Cursors, name: &Ident) -> Result<Outcome> {
    txn.block.check_open("ROLLBACK TO SAVEPOINT")?;
    let at = txn.block.find_savepoint(&name.folded())?;
    go_back(txn, cursors, at).await?;
    done("ROLLBACK")
}

pub async fn go_back(txn: &mut TransactionState, cursors: &mut Cursors, at: usize) -> Result<()> {
    if let Some(transaction) = &txn.open {
        let mut transaction = transaction.lock().await;
        txn.cluster.locks().release_turns(transaction.id().number);
        transaction.rollback_to(txn.block.place_of(at)).await?;
    }
    txn.block.go_back(at, &mut txn.variables);
    let block = &txn.block;
    cursors.keep(|generation| block.is_alive(generation));
    Ok(())
}

pub async fn release(txn: &mut TransactionState, name: &Ident) -> Result<Outcome> {
    txn.block.check_open("RELEASE SAVEPOINT")?;
    let at = txn.block.find_savepoint(&name.folded())?;
    flush_and_release(txn, at).await?;
    done("RELEASE")
}

/// As long as the savepoint is there, what fails on its way can be taken back.
pub async fn flush_and_release(txn: &mut TransactionState, at: usize) -> Result<()> {
    if let Some(transaction) = &txn.open {
        transaction.lock().await.flush().await?;
    }
    txn.block.release(at);
    Ok(())
}
