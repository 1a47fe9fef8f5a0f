//! Commits or aborts a transaction's rows and definitions. The session has run its deferred checks and triggers before.

use super::TransactionState;
use super::block::Ending;
use cluster::admin::Notifications;
use gateway::Transaction;
use proto::metrics::METRICS;
use proto::{Error, Result, SqlState};
use settings::IDEMPOTENCY_KEY;
use std::sync::Arc;
use std::sync::atomic::Ordering;

impl TransactionState {
    pub async fn commit(&mut self, wrote: bool, mut notifications: Option<Notifications>) -> Result<Ending> {
        match self.open.take().map(Arc::into_inner) {
            Some(Some(transaction)) => {
                let mut transaction = transaction.into_inner();
                transaction.set_shortcuts(self.variables.shortcuts());
                if self.variables.commits_asynchronously() {
                    transaction.set_asynchronous();
                }
                if wrote {
                    transaction.set_client_write();
                }
                if let Some(notifications) = notifications.take_if(|_| transaction.has_changes()) {
                    transaction.set_notifications(notifications);
                }
                self.commit_rows(transaction, wrote).await?;
            }
            Some(None) => return Err(Error::internal("a COPY still writes to the transaction that is to commit")),
            None => {}
        }
        if let Some(notifications) = notifications {
            Box::pin(self.cluster.notify(notifications)).await?;
        }
        Ok(Ending::Commit)
    }

    async fn commit_rows(&mut self, mut transaction: Transaction, wrote: bool) -> Result<()> {
        if !wrote || !self.variables.has_idempotency_key() {
            let started = transaction.has_changes().then(|| self.server.clock.elapsed());
            self.commit_transaction(transaction).await?;
            if let Some(started) = started {
                METRICS.commits.add(self.server.clock.elapsed().saturating_sub(started));
            }
            return Ok(());
        }
        let key = self.variables.raw(IDEMPOTENCY_KEY).to_owned();
        if transaction.has_changes()
            && let Err(error) = transaction.set_key(&[&self.database, &self.login_user], &key)
        {
            transaction.abort().await;
            return Err(error);
        }
        self.commit_transaction(transaction).await
    }

    /// Commits rows and definitions, and goes on in a new transaction.
    pub async fn commit_so_far(&mut self) -> Result<()> {
        match self.open.take().map(Arc::try_unwrap) {
            Some(Ok(transaction)) => self.commit_transaction(transaction.into_inner()).await?,
            shared => self.open = shared.and_then(Result::err),
        }
        Ok(())
    }

    /// Commits rows and definitions. A statement that does so on its way never runs again.
    async fn commit_transaction(&mut self, transaction: Transaction) -> Result<()> {
        self.failover.is_repeatable = false;
        self.failover.is_committing.store(true, Ordering::Relaxed);
        // The commit goes on if this future is dropped.
        let before = self.failover.may_have_committed;
        self.failover.may_have_committed |= transaction.has_changes();
        let committed = transaction.commit().await;
        if committed.as_ref().is_err_and(|error| error.code != SqlState::TRANSACTION_RESOLUTION_UNKNOWN) {
            self.failover.may_have_committed = before;
        }
        self.failover.is_committing.store(false, Ordering::Relaxed);
        committed.map(drop)
    }

    /// An idempotency key is used up by the first transaction that may write, however that ends, and by any that fails. Else the
    /// key would name a later transaction of this session, which would be discarded once the retry has committed on another.
    pub fn use_up_key(&mut self) {
        if self.variables.has_idempotency_key() {
            self.variables.set_own(IDEMPOTENCY_KEY, Some(String::new()));
        }
    }

    /// Rolls the open transaction's rows and definitions back; the block's state and the cursors are the caller's.
    pub async fn abandon(&mut self) {
        // A sink that is dropped late may still hold the transaction. Dropping that handle aborts it.
        if let Some(transaction) = self.open.take().and_then(Arc::into_inner) {
            transaction.into_inner().abort().await;
        }
    }
}
