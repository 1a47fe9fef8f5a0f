//! Taking a transaction back to a savepoint: on its nodes, and in what the coordinator noted of it.
//!
//! A savepoint is only a place; which ones there are, and how they are called, the session knows. Later ones than that
//! which is gone back to must not be used any more.

use super::journal::Noted;
use super::state::Transaction;
use catalog::CatalogState;
use cluster::leader::Request;
use proto::{Result, SubTxn, boxed};
use std::sync::Arc;

/// A place in a transaction: what came before it stays when the transaction is taken back.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Savepoint {
    sub: SubTxn,
    changes_count: usize,
}

impl Savepoint {
    /// Of every transaction.
    pub const START: Savepoint = Savepoint { sub: SubTxn::FIRST, changes_count: 0 };
}

impl Transaction {
    /// What follows can be taken back by itself. Waits until the nodes have everything that came before.
    ///
    /// # Errors
    /// Of what came before.
    #[boxed]
    pub async fn savepoint(&mut self) -> Result<Savepoint> {
        self.staging.flush().await?;
        // Going back to the savepoint would undo a later hand-over, and cannot mend one that fails.
        self.follow_replicas().await?;
        Ok(Savepoint { sub: self.staging.open_sub()?, changes_count: self.changes.len() })
    }

    /// A rollback removes the marks since its savepoint. By their number, a caller can make a log of its own follow rollbacks.
    pub fn add_mark(&mut self) {
        self.marks.push(self.staging.sub());
    }

    pub fn marks_count(&self) -> usize {
        self.marks.len()
    }

    /// Takes back everything that came after the savepoint, also what failed: the transaction goes on as it was there. Its
    /// snapshot stays.
    ///
    /// # Errors
    /// A node was lost, or lost the transaction. It is then neither here nor there: abort it, or try again.
    #[boxed]
    pub async fn rollback_to(&mut self, savepoint: Savepoint) -> Result<()> {
        drop(self.own_keys.take_known());
        let changes = self.changes.get(..savepoint.changes_count).unwrap_or(&self.changes);
        let view = match changes.len() == self.changes.len() {
            true => Arc::clone(&self.view),
            false => {
                let mut view = CatalogState::clone(&self.base);
                view.apply_commit(self.base.seq(), changes)?;
                Arc::new(view)
            }
        };
        self.staging.discard(savepoint.sub).await?;
        self.unchecked.retain(|write| write.sub < savepoint.sub);
        self.deferred.retain(|write| write.sub < savepoint.sub);
        self.marks.truncate(self.marks.partition_point(|sub| *sub < savepoint.sub));
        self.turns.clear();
        self.watches.rollback_to(savepoint.sub);
        self.rewrites.rollback_to(savepoint.sub);
        self.view = view;
        self.changes.truncate(savepoint.changes_count);
        self.roll_back_positions();
        self.roll_back_keys(savepoint.sub);
        let mut released = Vec::new();
        for (_, noted) in self.journal.take_since(savepoint.sub).into_iter().rev() {
            match noted {
                Noted::Touched(chunk, None) => drop(Arc::make_mut(&mut self.touched).remove(&chunk)),
                Noted::Touched(chunk, Some(former)) => {
                    Arc::make_mut(&mut self.touched).insert(chunk, former);
                    // What made it take other holders is to be seen again.
                    self.must_follow = true;
                }
                Noted::Keys(table) => drop(self.keys.remove(&table)),
                Noted::Private(chunk) => drop(self.private.remove(&chunk)),
                Noted::Shared(table, chunk) => {
                    self.shared.remove(&(table, chunk));
                    released.push((table, chunk));
                }
            }
        }
        self.release_chunks(released);
        // The answer also updates the mirror, for a statement that has lost a race and runs again.
        self.cluster.leader.call(Request::RolledBack { txn: self.id.number, sub: savepoint.sub }).await.map(drop)
    }
}
