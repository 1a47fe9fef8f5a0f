//! EXCEPTION: it catches errors by the names of their conditions, and rolls back what its block has done.
//!
//! A block without SQL gets its savepoint only when one of its expressions needs the session.

use super::run::Run;
use crate::commands::savepoint;
use crate::plpgsql::body::Operation;
use crate::state::{Cursors, Nesting, TransactionState};
use lowering::routine::handler;
use proto::{Error, Result, Shortcut};
use registry::failover::{explained, is_lease_lost};
use tree::program::Guard;

/// In the place of the savepoint of a block that has changed nothing but variables so far.
const NO_SAVEPOINT: usize = usize::MAX;

impl Run<'_> {
    /// Begins the block of this operation, whose first step comes next.
    ///
    /// # Errors
    /// Of rows that were written before the block, which its handlers must not see.
    pub async fn begin_guard(&mut self, txn: &mut TransactionState, number: usize, guard: &Guard) -> Result<()> {
        let end = guard.handlers.first().map_or(self.body.steps.len(), |(_, first)| *first);
        let has_sql = self.body.has_sql(self.frame.at..end);
        let place = if has_sql || !txn.variables.shortcuts().allows(Shortcut::RoutineCache) {
            savepoint::open_unnamed(txn).await?
        } else {
            if let Some(transaction) = &txn.open {
                transaction.lock().await.flush().await?;
            }
            NO_SAVEPOINT
        };
        self.guards.push((number, place, self.loops.len()));
        Ok(())
    }

    /// Ends the innermost block, and keeps what it did.
    ///
    /// # Errors
    /// Of its rows. The guard stays until they have reached the nodes, so it catches these.
    pub async fn end_guard(&mut self, txn: &mut TransactionState) -> Result<()> {
        if let Some((_, place, _)) = self.guards.last().copied().filter(|(_, place, _)| *place != NO_SAVEPOINT) {
            savepoint::flush_and_release(txn, place).await?;
        }
        self.guards.pop();
        Ok(())
    }

    /// Gives each open block its savepoint.
    ///
    /// # Errors
    /// If the transaction has too many, or has lost a node.
    pub async fn open_savepoints(&mut self, txn: &mut TransactionState) -> Result<()> {
        for (_, place, _) in &mut self.guards {
            if *place == NO_SAVEPOINT {
                *place = Box::pin(savepoint::open_unnamed(txn)).await?;
            }
        }
        Ok(())
    }

    /// Continues at the innermost handler for the error.
    ///
    /// # Errors
    /// The error itself if no handler names it.
    pub async fn catch(
        &mut self,
        txn: &mut TransactionState,
        cursors: &mut Cursors,
        nesting: &mut Nesting,
        mut error: Error,
    ) -> Result<()> {
        // No handler can go on in a transaction that has lost its lease.
        error = explained(&txn.cluster, error).await;
        if is_lease_lost(&error) {
            return Err(error);
        }
        let body = self.body;
        while let Some((number, place, loops_count)) = self.guards.pop() {
            self.end_loops(cursors, nesting, loops_count);
            let Operation::Guard(guard) = &body.operations[number] else { break };
            let mut found = handler(guard, &error);
            if place != NO_SAVEPOINT {
                self.sites.forget_session();
                if let Ok(Some(at)) = found {
                    found = savepoint::go_back(txn, cursors, place).await.map(|()| Some(at));
                }
                txn.block.release(place);
            }
            match found {
                Ok(Some(at)) => {
                    self.frame.at = at;
                    self.frame.set(guard.code, error.code.as_str().into());
                    self.frame.set(guard.message, error.message.as_str().into());
                    self.caught.insert(number, error);
                    return Ok(());
                }
                Ok(None) => {}
                Err(other) => error = other,
            }
        }
        Err(error)
    }
}
