//! How a session outlives its server's lease. Between transactions it moves to the next lease, and a statement that is lost with
//! the old one runs again if nobody can tell.
//!
//! Invariants
//! - A transaction writes and locks under one lease only.
//! - A statement runs again only if it began its transaction, has sent no row, and has done nothing that outlasts a rollback.
//! - The end of a lease never interrupts a commit, which finds out its own outcome.

use super::Session;
use super::block::{Isolation, State};
use super::dispatch::{Plan, leaves_failed_block};
use cluster::txn::locks::{Mode, Object, Term, Wanted};
use cluster::txn::{Cluster, Transaction};
use datafusion::scalar::ScalarValue;
use gateway::failover::{explained, guarded, is_lease_lost, lease_lost, started};
use proto::{Error, Result, SqlState, TableId};
use service::{Outcome, Prepared, SqlSession, Statement};
use settings::IDEMPOTENCY_KEY;
use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;
use syntax::ast::{self, TransactionStmt};

/// A statement may itself be what brings leaders down.
const RERUNS_MAX: u32 = 2;

#[derive(Default)]
pub(super) struct Failover {
    pub freshness: Freshness,
    /// Whether the current statement may run again.
    pub is_repeatable: bool,
    /// Those that last until they are released, each as often as it was taken.
    pub advisory_locks_count: usize,
    is_committing: Arc<AtomicBool>,
    /// For `SqlSession::take_committed`.
    pub may_have_committed: bool,
}

/// Whether the next statement must ask the leader for news.
#[derive(Default, PartialEq)]
pub(super) enum Freshness {
    #[default]
    Stale,
    /// The last call was a `prepare` that has asked.
    Prepared,
    /// It has asked after the next statement had arrived.
    Fresh,
}

impl Session {
    /// On return, the session's cluster has all that any server had committed before this call.
    ///
    /// # Errors
    /// `40001` if the open transaction has lost its lease, `57P01` if the session ends with it, `57P03` without a leader.
    pub(crate) async fn catch_up(&mut self) -> Result<()> {
        let is_fresh = std::mem::take(&mut self.failover.freshness) == Freshness::Fresh && !self.cluster.has_ended();
        if is_fresh || self.cluster.wait_for_lease().await.is_ok() {
            return Ok(());
        }
        Box::pin(self.move_to_next_lease()).await
    }

    /// As `catch_up`, but BEGIN and the end of a block read nothing and need not ask. Returns whether it has.
    pub(super) async fn catch_up_for(&mut self, command: &ast::Statement) -> Result<bool> {
        let asks = match command {
            ast::Statement::Transaction(TransactionStmt::Begin(_) | TransactionStmt::Start(_)) => {
                self.cluster.has_ended()
            }
            _ if leaves_failed_block(command) => self.cluster.has_ended() && self.block.state == State::Idle,
            _ => true,
        };
        if !leaves_failed_block(command) {
            self.block.check_usable()?;
        }
        if asks {
            self.catch_up().await?;
            self.refresh().await?;
        }
        self.failover.freshness = Freshness::Stale;
        Ok(asks)
    }

    /// As `catch_up_for`, before a prepared write. The request also tries the table's lock, which saves a round trip to the leader.
    /// That may begin the transaction, so `enter` must follow.
    pub(crate) async fn catch_up_to_write(&mut self, table: TableId) -> Result<()> {
        self.block.check_usable()?;
        let tries = self.cluster.is_remote() && self.failover.freshness != Freshness::Fresh;
        let was_open = self.transaction.is_some();
        if !tries || Box::pin(self.sync_and_try_lock(table)).await.is_err() {
            self.catch_up().await?;
        }
        self.failover.freshness = Freshness::Stale;
        if was_open { self.refresh().await } else { Ok(()) }
    }

    async fn sync_and_try_lock(&mut self, table: TableId) -> Result<()> {
        let (owner, root) = (self.lock_owner(), self.cluster.catalog().root_of(table));
        let wanted = |term| Wanted { owner, object: Object::Table(root), mode: Mode::RowExclusive, term };
        if self.transaction.is_some() {
            let term = self.transaction_term().await;
            return self.cluster.locks().sync_and_try(wanted(term)).await;
        }
        // The session gets it only with a current snapshot, so a cancel or a lost lease leaves nothing behind.
        let mut transaction = self.cluster.begin_for(owner);
        self.cluster.locks().sync_and_try(wanted(Term::Transaction(transaction.id().number))).await?;
        transaction.refresh()?;
        self.transaction = Some(Arc::new(tokio::sync::Mutex::new(transaction.confined_to(&self.database))));
        Ok(())
    }

    async fn move_to_next_lease(&mut self) -> Result<()> {
        if self.presence.is_pinned() {
            return Err(self.terminate("its advisory locks and notifications were lost with the leader"));
        }
        if let Some(transaction) = self.transaction.clone() {
            // A pool resets a session with several statements, and its caller takes their error for that of its own write.
            let may_begin_anew =
                self.block.state == State::Implicit && self.block.characteristics.isolation == Isolation::ReadCommitted;
            if !may_begin_anew || !transaction.lock().await.holds_nothing() {
                return Err(lease_lost());
            }
            self.transaction = None;
        }
        let next = self.server.gateway.synced().await?;
        // DROP DATABASE does not see the sessions of a server that has no lease.
        let oid = |cluster: &Cluster| cluster.catalog().database(&self.database).ok().map(|database| database.oid);
        if oid(&next) != oid(&self.cluster) {
            return Err(self.terminate("its database was dropped"));
        }
        self.cluster = next;
        self.writes.rules.clear();
        Ok(())
    }

    fn terminate(&self, reason: &str) -> Error {
        self.presence.ended.cancel();
        Error::new(SqlState::ADMIN_SHUTDOWN, format!("terminating connection because {reason}"))
    }

    /// Must follow each change of the session's channels or advisory locks.
    pub(super) fn update_pin(&mut self) {
        let holds = self.failover.advisory_locks_count > 0 || self.subscription.listening().next().is_some();
        self.presence.pin_to(holds.then_some(&*self.cluster));
    }

    /// Returns whether the session had it.
    pub(super) fn release_advisory_lock(&mut self, lock: &Wanted) -> bool {
        let was_held = self.cluster.locks().release(lock.owner, &lock.object, lock.mode, lock.term);
        self.failover.advisory_locks_count = self.failover.advisory_locks_count.saturating_sub(was_held.into());
        self.update_pin();
        was_held
    }

    /// On return they are free for the sessions of every server.
    pub(super) async fn release_advisory_locks(&mut self) {
        self.cluster.locks().release_session(self.lock_owner());
        let held_count = std::mem::take(&mut self.failover.advisory_locks_count);
        self.update_pin();
        if held_count > 0 {
            // The end of the lease releases them too.
            let _ = self.cluster.wait_for_lease().await;
        }
    }

    /// Commits rows and definitions. A statement that does so on its way never runs again.
    pub(crate) async fn commit_transaction(&mut self, transaction: Transaction) -> Result<()> {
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

    pub(super) async fn prepare_with_failover(
        &mut self,
        statement: &Statement,
        param_types: &[u32],
    ) -> Result<Prepared> {
        let (is_first, mut reruns) = (self.block.state == State::Idle, 0..RERUNS_MAX);
        let Some(parsed) = super::sql_session::parsed_of(statement) else { return Ok(Prepared::empty()) };
        loop {
            let has_asked = self.catch_up_for(&parsed.statement).await?;
            let error = match self.prepare_once(statement, &parsed, param_types).await {
                Ok(prepared) => {
                    self.failover.freshness = if has_asked { Freshness::Prepared } else { Freshness::Stale };
                    return Ok(prepared);
                }
                Err(error) => explained(&self.cluster, error).await,
            };
            if !is_first || !is_lease_lost(&error) || reruns.next().is_none() {
                return Err(error);
            }
            proto::mark!("retry: a statement lost its lease while it was prepared");
            self.fail_before_rerun().await;
        }
    }

    pub(super) async fn execute_with_failover(
        &mut self,
        prepared: &Prepared,
        params: Vec<ScalarValue>,
    ) -> Result<Outcome> {
        let reruns_count = if self.block.state == State::Idle { RERUNS_MAX } else { 0 };
        let notices_count = self.notices.len();
        let mut attempts = std::iter::repeat_n(params, reruns_count as usize + 1);
        loop {
            let Some(params) = attempts.next() else { return Err(lease_lost()) };
            match self.attempt(prepared, params).await {
                Err(error) if is_lease_lost(&error) && self.failover.is_repeatable => {}
                done => return done,
            }
            proto::mark!("retry: a statement lost its lease");
            self.notices.truncate(notices_count);
            self.fail_before_rerun().await;
        }
    }

    /// The client learns nothing of this failure, so its idempotency key still holds.
    async fn fail_before_rerun(&mut self) {
        let key = self.variables.own(IDEMPOTENCY_KEY).cloned();
        self.fail().await;
        self.variables.set_own(IDEMPOTENCY_KEY, key);
    }

    /// The statement is given up when the lease ends, because nobody then tells it that a node it waits for is down.
    async fn attempt(&mut self, prepared: &Prepared, params: Vec<ScalarValue>) -> Result<Outcome> {
        let Some(parsed) = super::sql_session::parsed_of(&prepared.statement) else {
            return Err(Error::internal("an empty statement cannot be executed"));
        };
        self.failover.is_repeatable = false;
        if let Some(Plan::Write(plan)) = prepared.body.as_ref().and_then(|body| body.downcast_ref::<Plan>()) {
            self.catch_up_to_write(plan.table().id).await?;
        } else {
            self.catch_up_for(&parsed.statement).await?;
        }
        let is_first = self.block.state == State::Idle;
        self.enter();
        self.failover.is_repeatable = is_first;
        let (cluster, is_committing) = (Arc::clone(&self.cluster), Arc::clone(&self.failover.is_committing));
        // A cancel may have left it set.
        is_committing.store(false, Ordering::Relaxed);
        let given_up = async {
            cluster.ended().await;
            // The commit belongs to the other branch, which wakes this task.
            poll_fn(|_| if is_committing.load(Ordering::Relaxed) { Poll::Pending } else { Poll::Ready(()) }).await;
        };
        let executed = tokio::select! {
            biased;
            executed = self.execute_once(prepared, parsed, params) => executed,
            () = given_up, if prepared.statement.interruptible => Err(lease_lost()),
        };
        match executed.map(|outcome| guarded(&cluster, outcome)) {
            Ok(Outcome::Rows { columns, stream, tag }) if self.failover.is_repeatable => {
                Ok(Outcome::Rows { columns, stream: started(stream).await?, tag })
            }
            Ok(outcome) => Ok(outcome),
            Err(error) => Err(explained(&cluster, error).await),
        }
    }
}
