//! How a session's transaction ends: what must be settled before, the commit, the way back.

use super::block::Ending;
use super::{Session, temporary, write};
use cluster::txn::Transaction;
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
            let catalog = self.server.cluster.catalog();
            self.note_superuser(&catalog);
        }
        ended
    }

    async fn end_with(&mut self, ending: Ending) -> Result<()> {
        let settled = match ending {
            Ending::Commit => self.before_commit().await,
            Ending::Rollback => Ok(()),
        };
        self.pending_keys.lock().clear();
        self.fired.lock().clear();
        // A statement that was cancelled has not counted back.
        self.procedures_depth = 0;
        self.cursors.close_unheld();
        let wrote = self.wrote.swap(false, Ordering::Relaxed);
        let ended = match (ending, settled) {
            (Ending::Commit, Ok(())) => self.commit(wrote).await,
            (_, settled) => {
                self.abandon().await;
                settled.map(|()| Ending::Rollback)
            }
        };
        match ended {
            Ok(Ending::Commit) => self.subscription.commit(),
            _ => self.subscription.forget(),
        }
        self.block.end(*ended.as_ref().unwrap_or(&Ending::Rollback), &mut self.variables);
        ended.map(|_| ())
    }

    /// What must be done, or can still fail, before the rows are committed.
    async fn before_commit(&mut self) -> Result<()> {
        temporary::run_on_commit(self).await?;
        Box::pin(write::run_deferred_checks(self, true)).await?;
        write::check_exclusions(self, 0).await?;
        self.subscription.check_room()?;
        let engine = &self.engine();
        self.cursors.hold(|cursor| cursor.holdable, || engine.memory("rows of a cursor")).await
    }

    async fn commit(&mut self, wrote: bool) -> Result<Ending> {
        match self.transaction.take().map(Arc::into_inner) {
            Some(Some(transaction)) => {
                let mut transaction = transaction.into_inner();
                if self.variables.commits_asynchronously() {
                    transaction.set_asynchronous();
                }
                if wrote {
                    transaction.set_client_write();
                }
                self.commit_rows(transaction, wrote).await?;
            }
            Some(None) => return Err(Error::internal("a COPY still writes to the transaction that is to commit")),
            None => {}
        }
        Ok(Ending::Commit)
    }

    /// An idempotency key is used up by the first transaction that may write, whether or not it found anything to change:
    /// else it would name the next one, which is another.
    async fn commit_rows(&mut self, mut transaction: Transaction, wrote: bool) -> Result<()> {
        if !wrote || !self.variables.has_idempotency_key() {
            let started = transaction.has_changes().then(|| self.server.clock.elapsed());
            transaction.commit().await?;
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
        transaction.commit().await?;
        self.variables.set(IDEMPOTENCY_KEY, "")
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
