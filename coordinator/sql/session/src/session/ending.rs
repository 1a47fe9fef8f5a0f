//! How a session's transaction ends: the last checks, and then the commit or the rollback.

use super::Session;
use crate::query::cursor_locks;
use crate::state::{BlockState, Ending, Freshness, Opener, temporary};
use cluster::admin::Notifications;
use proto::Result;
use proto::failpoint::Bug;
use registry::failover::{explained, lease_lost, unless_ended};
use service::statistics::Counter;
use settings::IDEMPOTENCY_KEY;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;

impl Session {
    /// Ends the transaction. Its settings are taken back or kept whatever becomes of its rows.
    pub async fn end(&mut self, ending: Ending) -> Result<()> {
        let ended = self.end_uncounted(ending).await;
        self.count_ending(if ended.is_ok() { ending } else { Ending::Rollback });
        ended
    }

    /// For `pg_stat_database`.
    pub fn count_ending(&self, ending: Ending) {
        if let Ok(database) = self.txn.cluster.catalog().database(&self.txn.database) {
            let counter = if ending == Ending::Commit { Counter::Commits } else { Counter::Rollbacks };
            self.server.statistics.databases.add(database.oid, counter, 1);
        }
    }

    /// As [`Session::end`], but `pg_stat_database` does not count the transaction.
    pub async fn end_uncounted(&mut self, ending: Ending) -> Result<()> {
        let role = self.txn.current_user().to_owned();
        let ended = self.end_with(ending).await;
        if self.txn.current_user() != role {
            let catalog = self.txn.cluster.catalog();
            self.txn.note_superuser(&catalog);
        }
        match ended {
            Err(error) => Err(explained(&self.txn.cluster, error).await),
            Ok(()) => Ok(()),
        }
    }

    async fn end_with(&mut self, ending: Ending) -> Result<()> {
        self.txn.failover.is_repeatable = false;
        let cluster = Arc::clone(&self.txn.cluster);
        let checked = match ending {
            Ending::Commit => unless_ended(&cluster, pin!(self.before_commit())).await,
            Ending::Rollback => Ok(None),
        };
        self.writes.pending_keys.lock().clear();
        self.writes.deferred_triggers = Default::default();
        self.writes.fired.lock().clear();
        // A statement that was cancelled has not counted back.
        self.nesting.procedures_depth = 0;
        self.cursors.close_unheld();
        let wrote = self.txn.wrote.swap(false, Ordering::Relaxed);
        let ended = match (ending, checked) {
            (Ending::Commit, Ok(notifications)) => self.txn.commit(wrote, notifications).await,
            (_, checked) => {
                self.txn.abandon().await;
                checked.map(|_| Ending::Rollback)
            }
        };
        match ended {
            Ok(Ending::Commit) if !self.txn.block.effects.channels.is_empty() => {
                let changes = std::mem::take(&mut self.txn.block.effects.channels);
                Box::pin(self.client.subscription.commit(changes, &cluster)).await;
                self.client.update_pin(&self.txn);
            }
            _ => self.client.subscription.forget(),
        }
        let has_failed = self.txn.block.state == BlockState::Failed;
        // An attempt may give up before its first write, or find that its work is done.
        let was_attempt = self.txn.variables.has_idempotency_key()
            && self.txn.block.has_read_rows
            && (matches!(ending, Ending::Rollback) || self.txn.block.has_set(IDEMPOTENCY_KEY, &self.txn.variables));
        self.txn.block.end(*ended.as_ref().unwrap_or(&Ending::Rollback), &mut self.txn.variables);
        let keeps_key = Bug::KeyOutlivesAttempt.is_on() && !matches!(ended, Ok(Ending::Commit));
        if (has_failed || was_attempt || (wrote && ended.is_ok())) && !keeps_key {
            self.txn.use_up_key();
        }
        ended.map(|_| ())
    }

    /// Stages what a load has held back, and checks what it has staged, because the session had no part in that.
    pub async fn check_staged(&mut self) -> Result<()> {
        let Some(transaction) = &self.txn.open else { return Ok(()) };
        transaction.lock().await.send_load().await?;
        write::check_staged(self, 0).await
    }

    /// Checks the rows of a COPY that has ended, and runs its AFTER triggers.
    pub async fn check_copied(&mut self) -> Result<()> {
        self.check_staged().await?;
        write::run_deferred_checks(self, false).await?;
        self.tell_uncounted().await;
        Ok(())
    }

    /// Tells the client of the rows that it has changed in the history of continuous aggregates.
    pub async fn tell_uncounted(&mut self) {
        let Some(transaction) = &self.txn.open else { return };
        let notices = {
            let mut transaction = transaction.lock().await;
            let changed = transaction.take_uncounted();
            continuous::uncounted_notices(transaction.catalog(), &changed)
        };
        notices.into_iter().for_each(|notice| self.client.notice(&self.txn, notice));
    }

    /// What must be done, or can still fail, before the rows are committed. Returns what is to be sent with them.
    async fn before_commit(&mut self) -> Result<Option<Notifications>> {
        // Even if it has only read, its client may have relied on its locks.
        if self.txn.block.state == BlockState::Open && self.txn.open.is_some() && self.txn.cluster.has_ended() {
            return Err(lease_lost());
        }
        if !self.cursors.is_empty() {
            Box::pin(cursor_locks::lock_rest(self, |cursor| cursor.holdable)).await?;
        }
        write::run_deferred_triggers(self, true).await?;
        temporary::run_on_commit(&mut self.txn).await?;
        write::run_deferred_checks(self, true).await?;
        self.check_staged().await?;
        if self.txn.open.is_some() {
            write::check_deferred(self, true).await?;
        }
        self.tell_uncounted().await;
        let notifications = match &self.txn.block.effects.channels {
            changes if changes.is_empty() => None,
            changes => Box::pin(self.client.subscription.prepare(changes, &self.txn.cluster)).await?,
        };
        self.cursors.hold(|cursor| cursor.holdable, &self.txn.engine()).await?;
        Ok(notifications)
    }

    /// Commits the implicit transaction, if there is one.
    pub async fn commit_implicit(&mut self) -> Result<()> {
        if self.txn.block.state == BlockState::Implicit { self.end(Ending::Commit).await } else { Ok(()) }
    }

    /// The client has sent Sync, or its query string has ended.
    pub async fn end_statements(&mut self) -> Result<()> {
        self.autocommit.forget();
        self.protocol.direct_rows = None;
        self.txn.is_in_script = false;
        let ended = self.commit_implicit().await;
        self.protocol.ticket = None;
        self.txn.rest();
        ended
    }

    /// Rolls an implicit transaction back, and marks a block as failed.
    pub async fn fail_statement(&mut self) {
        self.autocommit.forget();
        self.protocol.direct_rows = None;
        self.protocol.batch = Default::default();
        self.txn.is_carrier = false;
        if self.protocol.ticket.take().is_some() {
            self.protocol.failed_at = Some(self.server.clock.elapsed());
        }
        self.txn.is_in_script = false;
        self.writes.computed = None;
        self.txn.failover.freshness = Freshness::Stale;
        match self.txn.block.state {
            BlockState::Implicit => {
                // Rolling back asks nothing of anyone: what is left behind on nodes is aborted in the background.
                let _ = self.end(Ending::Rollback).await;
            }
            BlockState::Open => {
                self.txn.block.fail();
                // With savepoints a part of the transaction may be wanted still.
                match &self.txn.open {
                    Some(transaction) if self.txn.block.has_savepoints() => transaction.lock().await.give_up_waiting(),
                    _ => {
                        self.cursors.close_unheld();
                        self.txn.abandon().await;
                    }
                }
            }
            BlockState::Idle | BlockState::Failed => {}
        }
        if self.txn.block.state == BlockState::Idle && !Bug::KeyOutlivesAttempt.is_on() {
            self.txn.use_up_key();
        }
        self.txn.rest();
    }

    /// Rolls back what is open, and drops the temporary objects.
    pub async fn clean_up(&mut self) {
        self.cursors.close_unheld();
        self.txn.abandon().await;
        temporary::end(&mut self.txn).await;
    }

    /// Ends a session that the server has opened for itself. What was `done` is committed, unless it has failed.
    pub async fn finish(&mut self, mut done: Result<()>) -> Result<()> {
        match done {
            Ok(()) => done = self.end_statements().await,
            Err(_) => self.fail_statement().await,
        }
        self.clean_up().await;
        done
    }

    /// COMMIT or ROLLBACK in PL/pgSQL. The next transaction begins at once.
    ///
    /// # Errors
    /// `2D000` where the transaction is not the procedure's own; those of the commit.
    pub async fn end_within_procedure(&mut self, ending: Ending, chain: bool) -> Result<()> {
        self.nesting.check_may_end(&self.txn.block, ending)?;
        cursor_locks::lock_rest(self, |cursor| cursor.opener == Opener::Loop).await?;
        self.cursors.hold(|cursor| cursor.opener == Opener::Loop, &self.txn.engine()).await?;
        let (depth, characteristics) = (self.nesting.procedures_depth, self.txn.block.characteristics);
        // Deferred triggers run now.
        self.nesting.may_commit = false;
        let ended = self.end(ending).await;
        (self.nesting.procedures_depth, self.nesting.may_commit) = (depth, true);
        self.txn.block.enter(&self.txn.variables, self.server.clock.now_us());
        if chain {
            self.txn.block.characteristics = characteristics;
        }
        ended
    }
}
