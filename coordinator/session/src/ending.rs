//! How a session's transaction ends: what must be settled before, the commit, the way back.

use super::block::{Ending, State};
use super::{Session, temporary};
use cluster::txn::Transaction;
use cluster::txn::admin::Notifications;
use gateway::failover::{explained, lease_lost, unless_ended};
use proto::failpoint::has_bug;
use proto::metrics::METRICS;
use proto::{Error, Result};
use settings::IDEMPOTENCY_KEY;
use std::sync::Arc;
use std::sync::atomic::Ordering;

impl Session {
    /// Ends the transaction. Its settings are taken back or kept whatever becomes of its rows.
    pub(super) async fn end(&mut self, ending: Ending) -> Result<()> {
        let role = self.current_user().to_owned();
        let ended = self.end_with(ending).await;
        if self.current_user() != role {
            let catalog = self.cluster.catalog();
            self.note_superuser(&catalog);
        }
        match ended {
            Err(error) => Err(explained(&self.cluster, error).await),
            Ok(()) => Ok(()),
        }
    }

    async fn end_with(&mut self, ending: Ending) -> Result<()> {
        self.failover.is_repeatable = false;
        let cluster = Arc::clone(&self.cluster);
        let settled = match ending {
            Ending::Commit => unless_ended(&cluster, self.before_commit()).await,
            Ending::Rollback => Ok(None),
        };
        self.writes.pending_keys.lock().clear();
        self.writes.fired.lock().clear();
        // A statement that was cancelled has not counted back.
        self.procedures_depth = 0;
        self.cursors.close_unheld();
        let wrote = self.wrote.swap(false, Ordering::Relaxed);
        let ended = match (ending, settled) {
            (Ending::Commit, Ok(notifications)) => self.commit(wrote, notifications).await,
            (_, settled) => {
                self.abandon().await;
                settled.map(|_| Ending::Rollback)
            }
        };
        match ended {
            Ok(Ending::Commit) if !self.block.effects.channels.is_empty() => {
                let changes = std::mem::take(&mut self.block.effects.channels);
                Box::pin(self.subscription.commit(changes, &cluster)).await;
                self.update_pin();
            }
            _ => self.subscription.forget(),
        }
        let has_failed = self.block.state == State::Failed;
        // An attempt may give up before its first write, or find that its work is done.
        let was_attempt = self.variables.has_idempotency_key()
            && self.block.has_read_rows
            && (matches!(ending, Ending::Rollback) || self.block.has_set(IDEMPOTENCY_KEY, &self.variables));
        self.block.end(*ended.as_ref().unwrap_or(&Ending::Rollback), &mut self.variables);
        let keeps_key = has_bug("key-outlives-attempt") && !matches!(ended, Ok(Ending::Commit));
        if (has_failed || was_attempt || (wrote && ended.is_ok())) && !keeps_key {
            self.use_up_key();
        }
        ended.map(|_| ())
    }

    /// Checks what a COPY has staged, because the session had no part in that.
    pub(super) async fn check_staged(&mut self) -> Result<()> {
        if self.transaction.is_some() { write::check_staged(self, 0).await } else { Ok(()) }
    }

    /// What must be done, or can still fail, before the rows are committed. Returns what is to be sent with them.
    async fn before_commit(&mut self) -> Result<Option<Notifications>> {
        // Even if it has only read, its client may have relied on its locks.
        if self.block.state == State::Open && self.transaction.is_some() && self.cluster.has_ended() {
            return Err(lease_lost());
        }
        temporary::run_on_commit(self).await?;
        Box::pin(write::run_deferred_checks(self, true)).await?;
        self.check_staged().await?;
        let notifications = match &self.block.effects.channels {
            changes if changes.is_empty() => None,
            changes => Box::pin(self.subscription.prepare(changes, &self.cluster)).await?,
        };
        let engine = &self.engine();
        self.cursors.hold(|cursor| cursor.holdable, || engine.memory("rows of a cursor")).await?;
        Ok(notifications)
    }

    async fn commit(&mut self, wrote: bool, mut notifications: Option<Notifications>) -> Result<Ending> {
        match self.transaction.take().map(Arc::into_inner) {
            Some(Some(transaction)) => {
                let mut transaction = transaction.into_inner();
                transaction.shortcuts = self.variables.shortcuts();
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

    /// An idempotency key is used up by the first transaction that may write, however that ends, and by any that fails. Else the
    /// key would name a later transaction of this session, which would be discarded once the retry has committed on another.
    pub(super) fn use_up_key(&mut self) {
        if self.variables.has_idempotency_key() {
            self.variables.set_own(IDEMPOTENCY_KEY, Some(String::new()));
        }
    }

    /// Rolls the open transaction's rows and definitions back; the block's state is the caller's.
    pub(super) async fn abandon(&mut self) {
        self.cursors.close_unheld();
        if let Some(transaction) = self.take_transaction() {
            transaction.abort().await;
        }
    }

    /// `None` also when a sink that was dropped late still holds the transaction: dropping that handle aborts it.
    fn take_transaction(&mut self) -> Option<cluster::txn::Transaction> {
        self.transaction.take().and_then(Arc::into_inner).map(tokio::sync::Mutex::into_inner)
    }
}
