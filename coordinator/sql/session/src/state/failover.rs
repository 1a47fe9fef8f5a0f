//! Before a statement, a session catches up with the leader. If its server's lease has ended, it moves to the next one, unless it
//! holds something that was lost with the old one.

use crate::state::client::Client;
use crate::state::transaction::block::{BlockState, Isolation};
use crate::state::transaction::{Freshness, TransactionState};
use cluster::locks::{Mode, Object, Term, Wanted};
use gateway::Cluster;
use proto::{Result, TableId};
use registry::failover::lease_lost;
use std::sync::Arc;

impl TransactionState {
    /// On return, the session's cluster has all that any server had committed before this call.
    ///
    /// # Errors
    /// `40001` if the open transaction has lost its lease, `57P01` if the session ends with it, `57P03` without a leader.
    pub async fn catch_up(&mut self, client: &Client, writes: &mut write::State) -> Result<()> {
        let is_fresh = std::mem::take(&mut self.failover.freshness) == Freshness::Fresh && !self.cluster.has_ended();
        if is_fresh || self.cluster.sync().await.is_ok() {
            return Ok(());
        }
        Box::pin(self.move_to_next_lease(client, writes)).await
    }

    /// As `catch_up` and `refresh`, before a prepared write.
    /// The request also tries the table's lock, which saves a round trip to the leader.
    /// That may begin the transaction, so the session must enter its block next.
    pub async fn catch_up_to_write(
        &mut self,
        client: &Client,
        writes: &mut write::State,
        table: TableId,
    ) -> Result<()> {
        self.block.check_usable()?;
        let tries = self.cluster.is_remote() && self.failover.freshness != Freshness::Fresh;
        let was_open = self.open.is_some();
        if !tries || Box::pin(self.sync_and_try_lock(table)).await.is_err() {
            self.catch_up(client, writes).await?;
        }
        self.failover.freshness = Freshness::Stale;
        if was_open { self.refresh().await } else { Ok(()) }
    }

    /// Instead of `catch_up_to_write`, if [`gateway::Transaction::defer_lock`] agrees.
    pub fn begin_with_deferred_lock(&mut self, table: TableId) -> bool {
        if self.open.is_some() || !self.cluster.is_remote() || self.cluster.has_ended() {
            return false;
        }
        let mut transaction = self.cluster.begin_for(self.lock_owner());
        if transaction.defer_lock(table) {
            self.open = Some(Arc::new(tokio::sync::Mutex::new(transaction.confined_to(&self.database))));
            self.failover.freshness = Freshness::Stale;
        }
        self.open.is_some()
    }

    async fn sync_and_try_lock(&mut self, table: TableId) -> Result<()> {
        let (owner, root) = (self.lock_owner(), self.cluster.catalog().root_of(table));
        let wanted = |term| Wanted { owner, object: Object::Table(root), mode: Mode::RowExclusive, term };
        if self.open.is_some() {
            let term = self.term().await;
            return self.cluster.locks().sync_and_try(wanted(term)).await;
        }
        // The session gets it only with a current snapshot, so a cancel or a lost lease leaves nothing behind.
        let mut transaction = self.cluster.begin_for(owner);
        self.cluster.locks().sync_and_try(wanted(Term::Transaction(transaction.id().number))).await?;
        transaction.refresh()?;
        self.open = Some(Arc::new(tokio::sync::Mutex::new(transaction.confined_to(&self.database))));
        Ok(())
    }

    async fn move_to_next_lease(&mut self, client: &Client, writes: &mut write::State) -> Result<()> {
        if client.presence.is_pinned() {
            return Err(client.terminate("its advisory locks and notifications were lost with the leader"));
        }
        if let Some(transaction) = self.open.clone() {
            // A pool resets a session with several statements, and its caller takes their error for that of its own write.
            let may_begin_anew = self.block.state == BlockState::Implicit
                && self.block.characteristics.isolation == Isolation::ReadCommitted;
            if !may_begin_anew || !transaction.lock().await.holds_nothing() {
                return Err(lease_lost());
            }
            self.open = None;
        }
        let next = self.server.registry.synced().await?;
        // DROP DATABASE does not see the sessions of a server that has no lease.
        let oid = |cluster: &Cluster| cluster.catalog().database(&self.database).ok().map(|database| database.oid);
        if oid(&next) != oid(&self.cluster) {
            return Err(client.terminate("its database was dropped"));
        }
        self.cluster = next;
        writes.rules.clear();
        Ok(())
    }
}
