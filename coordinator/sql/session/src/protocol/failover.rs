//! A statement that is lost with its server's lease runs again under the next one, if nobody can tell.
//!
//! Invariants
//! - A statement runs again only if it began its transaction, has sent no row, and has done nothing that outlasts a rollback.
//! - The end of a lease never interrupts a commit, which finds out its own outcome.

use crate::kinds::leaves_failed_block;
use crate::session::Session;
use crate::state::{BlockState, Client, Freshness, TransactionState};
use crate::statements::cache::parsed_of;
use crate::statements::plan::{Plan, write_of};
use datafusion::scalar::ScalarValue;
use proto::{Error, Result};
use registry::failover::{explained, guarded, is_lease_lost, lease_lost, started};
use service::{Outcome, Prepared, Statement};
use settings::IDEMPOTENCY_KEY;
use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Poll;
use syntax::ast::{self, TransactionStmt};

/// A statement may itself be what brings leaders down.
const RERUNS_MAX: u32 = 2;

impl Session {
    pub async fn prepare_with_failover(&mut self, statement: &Statement, param_types: &[u32]) -> Result<Prepared> {
        let (is_first, mut reruns) = (self.txn.block.state == BlockState::Idle, 0..RERUNS_MAX);
        let Some(parsed) = parsed_of(statement) else { return Ok(Prepared::empty()) };
        // The batch asks the leader when it runs, and checks its plans then.
        if !self.protocol.batch.is_empty() {
            return self.prepare_once(statement, &parsed, param_types).await;
        }
        loop {
            let has_asked = catch_up_for(&mut self.txn, &self.client, &mut self.writes, &parsed.statement).await?;
            let error = match self.prepare_once(statement, &parsed, param_types).await {
                Ok(prepared) => {
                    self.txn.failover.freshness = if has_asked { Freshness::Prepared } else { Freshness::Stale };
                    return Ok(prepared);
                }
                Err(error) => explained(&self.txn.cluster, error).await,
            };
            if !is_first || !is_lease_lost(&error) || reruns.next().is_none() {
                return Err(error);
            }
            proto::mark!("retry: a statement lost its lease while it was prepared");
            self.fail_before_rerun().await;
        }
    }

    pub async fn execute_with_failover(&mut self, prepared: &Prepared, params: Vec<ScalarValue>) -> Result<Outcome> {
        let reruns_count = if self.txn.block.state == BlockState::Idle { RERUNS_MAX } else { 0 };
        let notices_count = self.client.notices.len();
        let mut attempts = std::iter::repeat_n(params, reruns_count as usize + 1);
        loop {
            let Some(params) = attempts.next() else { return Err(lease_lost()) };
            match self.attempt(prepared, params).await {
                Err(error) if is_lease_lost(&error) && self.txn.failover.is_repeatable => {
                    proto::mark!("retry: a statement lost its lease");
                }
                Err(_) if self.autocommit.has_deferred_lock() => {
                    proto::mark!("retry: an insert has failed without news from the leader");
                }
                done => return done,
            }
            self.client.notices.truncate(notices_count);
            self.fail_before_rerun().await;
        }
    }

    /// The client learns nothing of this failure, so its idempotency key still holds.
    async fn fail_before_rerun(&mut self) {
        let key = self.txn.variables.own(IDEMPOTENCY_KEY).cloned();
        Box::pin(self.fail_statement()).await;
        self.txn.variables.set_own(IDEMPOTENCY_KEY, key);
    }

    /// An outdated plan would be renewed, and might then read rows or have effects.
    async fn defer_lock(&mut self, prepared: &Prepared) -> bool {
        let Some((plan, _)) = write_of(prepared) else { return false };
        if self.autocommit.defer_lock(&mut self.txn, plan) && !write::is_current(self, plan).await {
            self.autocommit.take_lock_back(&mut self.txn);
        }
        self.autocommit.has_deferred_lock()
    }

    /// The statement is given up when the lease ends, because nobody then tells it that a node it waits for is down.
    async fn attempt(&mut self, prepared: &Prepared, params: Vec<ScalarValue>) -> Result<Outcome> {
        let Some(parsed) = parsed_of(&prepared.statement) else {
            return Err(Error::internal("an empty statement cannot be executed"));
        };
        self.txn.failover.is_repeatable = false;
        match Plan::of(prepared) {
            _ if self.defer_lock(prepared).await => {}
            Some(Plan::Write(plan, _)) => {
                self.txn.catch_up_to_write(&self.client, &mut self.writes, plan.table().id).await?
            }
            _ => _ = catch_up_for(&mut self.txn, &self.client, &mut self.writes, &parsed.statement).await?,
        }
        let is_first = self.txn.block.state == BlockState::Idle;
        self.enter();
        self.txn.failover.is_repeatable = is_first;
        let (cluster, is_committing) = (Arc::clone(&self.txn.cluster), Arc::clone(&self.txn.failover.is_committing));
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
            Ok(Outcome::Rows { columns, stream, tag }) if self.txn.failover.is_repeatable => {
                Ok(Outcome::Rows { columns, stream: started(stream).await?, tag })
            }
            Ok(outcome) => Ok(outcome),
            Err(error) => Err(explained(&cluster, error).await),
        }
    }
}

/// As `catch_up`, but BEGIN and the end of a block read nothing and need not ask. Returns whether it has.
async fn catch_up_for(
    txn: &mut TransactionState,
    client: &Client,
    writes: &mut write::State,
    command: &ast::Statement,
) -> Result<bool> {
    let asks = match command {
        ast::Statement::Transaction(TransactionStmt::Begin(_) | TransactionStmt::Start(_)) => txn.cluster.has_ended(),
        _ if leaves_failed_block(command) => txn.cluster.has_ended() && txn.block.state == BlockState::Idle,
        _ => true,
    };
    if !leaves_failed_block(command) {
        txn.block.check_usable()?;
    }
    if asks {
        txn.catch_up(client, writes).await?;
        txn.refresh().await?;
    }
    txn.failover.freshness = Freshness::Stale;
    Ok(asks)
}
