//! A write that is alone in its transaction commits with those of other sessions (`gateway::groups`). The session that carries a
//! group runs all its statements as a `batch`, under its own role and settings, which are those of every member.
//!
//! Invariants
//! - The carrier asks the leader for news after the last member has come. So each statement sees what was committed before it.
//! - A group waits for no lock. Its members would wait unseen, and nobody could find their deadlocks.
//! - Whatever a client would be told beyond its outcome fails the group, and each statement then runs alone.

use super::measure::Measure;
use crate::audited::audit_statement;
use crate::session::Session;
use crate::state::{BlockState, Ending, Freshness};
use crate::statements::gathered::{Batch, Gathered, JOINED_STATEMENTS_MIN};
use crate::statements::members::GroupKey;
use crate::statements::plan::write_of;
use datafusion::scalar::ScalarValue;
use gateway::groups::{Group, Reach};
use proto::{Error, Result, Shortcut, SqlState};
use registry::failover::{lease_lost, unless_ended};
use service::cancel::unless_cancelled;
use service::{Outcome, Prepared};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;
use write::{ComputedRows, Executions, Handover, ProposedRows};

/// A client whose write has failed stays out of groups for so long, or it could spoil every one.
const EXCLUSION: Duration = Duration::from_secs(1);

impl Session {
    /// As `SqlSession::has_company`.
    pub(super) fn take_ticket(&mut self, prepared: &Prepared) -> bool {
        let Some((plan, _)) = write_of(prepared) else { return false };
        let (txn, clock) = (&self.txn, &self.server.clock);
        let shortcuts = txn.variables.shortcuts();
        let applies = shortcuts.allows(Shortcut::GroupedWrites)
            && plan.handover.is_some()
            && txn.block.state == BlockState::Idle
            && !txn.cluster.has_ended()
            && (self.cursors.is_empty() || plan.only_inserts_values())
            && self.protocol.failed_at.is_none_or(|failed_at| failed_at + EXCLUSION < clock.elapsed());
        let reach = applies.then(|| txn.cluster.reach(Reach::FEW_NODES, JOINED_STATEMENTS_MIN)).flatten();
        let Some((reach, key)) = reach.and_then(|reach| Some((reach, GroupKey::of(txn, prepared, plan)?))) else {
            return false;
        };
        let ticket = self.protocol.ticket.insert(self.protocol.shared.groups.enter(key, reach, clock));
        shortcuts.takes(Shortcut::GroupedWrites, ticket.has_company())
    }

    /// As `SqlSession::execute_in_group`.
    pub(super) async fn join_group(
        &mut self,
        prepared: &Prepared,
        params: &[ScalarValue],
        withdrawn: &CancellationToken,
    ) -> Result<Option<Outcome>> {
        let (Some((plan, parsed)), Some(mut ticket)) = (write_of(prepared), self.protocol.ticket.take()) else {
            return Ok(None);
        };
        let mut own = Gathered { prepared: prepared.clone(), params: params.to_vec(), plan: 0, rows: None };
        let (cluster, text) = (Arc::clone(&self.txn.cluster), prepared.statement.shown());
        let execution = self.client.start_command(&self.txn, &parsed.statement, prepared);
        let measure = Measure::start(&self.server);
        self.enter();
        self.txn.note_activity(text);
        self.txn.failover.freshness = Freshness::Stale;
        let mut is_ready = true;
        if plan.handover == Some(Handover::Rows) {
            let rows = unless_cancelled(withdrawn, pin!(unless_ended(&cluster, self.compute_rows(&own)))).await;
            own.rows = rows.and_then(Result::ok).flatten();
            is_ready = own.rows.is_some();
        }
        // The session has written nothing. Its locks on sequences are released before the group's commit is answered.
        self.txn.open = None;
        self.end_uncounted(Ending::Rollback).await?;
        let bytes = own.values().iter().map(ScalarValue::size).sum();
        let joined = match is_ready {
            true => ticket.join(own, bytes, withdrawn, |group| Box::pin(self.carry(prepared, group))).await,
            false => Ok(None),
        };
        self.protocol.ticket = Some(ticket);
        self.txn.failover.may_have_committed |= !matches!(joined, Ok(None));
        let Some((rows_count, outcome)) = joined? else { return Ok(None) };
        let tag = plan.tag(rows_count);
        audit_statement(&self.txn, &parsed.statement, text);
        measure.of_batch(&tag, 1);
        execution.finish_with(&tag);
        self.count_ending(Ending::Commit);
        Ok(Some(outcome))
    }

    /// The rows of the session's own INSERT. `None` if it has to run alone to find out what is wrong.
    async fn compute_rows(&mut self, own: &Gathered) -> Result<Option<ComputedRows>> {
        let Some((plan, parsed)) = write_of(&own.prepared) else { return Ok(None) };
        self.txn.cluster.sync().await?;
        self.txn.check_held_roles().await;
        self.txn.check_writable("INSERT")?;
        let plan = match write::is_current(self, plan).await {
            true => Arc::clone(plan),
            false => Arc::new(write::plan_again(self, &parsed.statement, plan).await?),
        };
        plan.target().check_rights(self).await?;
        if plan.handover != Some(Handover::Rows) {
            return Ok(None);
        }
        let executions =
            [Executions { plan: Arc::clone(&plan), statement: &parsed.statement, params: vec![own.values()] }];
        let rows = ProposedRows::of(self, &executions).await?.and_then(|rows| rows.of_statement(0));
        Ok(rows.map(|rows| ComputedRows::new(&plan, rows)))
    }

    /// Runs the statements of all members by the plan of its own, and commits them.
    async fn carry(&mut self, own: &Prepared, mut group: Group<Gathered, (u64, Outcome)>) {
        let Some((plan, parsed)) = write_of(own) else { return };
        let (statements, plans) = (std::mem::take(&mut group.works).into(), vec![(Arc::clone(plan), parsed)]);
        let (mut batch, cluster) = (Batch { statements, plans, ..Batch::default() }, Arc::clone(&self.txn.cluster));
        let (notices_count, had_committed) = (self.client.notices.len(), self.txn.failover.may_have_committed);
        self.txn.is_carrier = true;
        match group.stage(unless_ended(&cluster, self.stage_group(own, &mut batch))).await {
            Some(outcomes) => group.answer(self.end_uncounted(Ending::Commit).await.map(|()| outcomes)),
            None => {
                self.enter();
                // A rollback has no error of its own.
                let _ = self.end_uncounted(Ending::Rollback).await;
                self.client.notices.truncate(notices_count);
            }
        }
        (self.txn.is_carrier, self.txn.failover.may_have_committed) = (false, had_committed);
    }

    async fn stage_group(&mut self, own: &Prepared, batch: &mut Batch) -> Result<Vec<(u64, Outcome)>> {
        let alone = || Error::new(SqlState::SERIALIZATION_FAILURE, "the statements of a group must run alone");
        let ((first, parsed), lease) = (batch.plans[0].clone(), Arc::clone(&self.txn.cluster));
        let notices_count = self.client.notices.len();
        self.txn.catch_up_to_write(&self.client, &mut self.writes, first.table().id).await?;
        self.enter();
        if !Arc::ptr_eq(&lease, &self.txn.cluster) {
            return Err(lease_lost());
        }
        self.begin_statement(own, &parsed).await?;
        if !self.lock_and_renew(batch).await? || batch.plans[0].0.handover != first.handover {
            return Err(alone());
        }
        let plan = Arc::clone(&batch.plans[0].0);
        let computed =
            batch.statements.iter().filter_map(|member| member.rows.as_ref()).map(|rows| rows.for_plan(&plan));
        let computed = computed.collect::<Option<Vec<_>>>().ok_or_else(alone)?;
        let mut proposed = (!computed.is_empty()).then(|| ProposedRows::joined(&computed)).transpose()?;
        {
            let transaction = self.txn.handle();
            let mut transaction = transaction.lock().await;
            transaction.set_group(batch.statements.len());
            if self.txn.variables.shortcuts().takes(Shortcut::RowsWithCommit, plan.can_end_with_commit()) {
                transaction.set_last_statement();
            }
        }
        let outcomes = self.write_batch(batch, &mut proposed).await?;
        self.tell_uncounted().await;
        let has_notices = self.client.notices.len() > notices_count || !self.client.late_notices.lock().is_empty();
        if has_notices { Err(alone()) } else { Ok(outcomes) }
    }

    /// As `SqlSession::commit_load`.
    pub(super) async fn join_with_load(&mut self, withdrawn: &CancellationToken) -> Result<bool> {
        let is_plain = self.txn.block.state == BlockState::Implicit
            && self.txn.may_commit_with_others()
            && self.txn.block.reads_committed()
            && self.txn.block.effects.channels.is_empty();
        let Some(transaction) = self.txn.open.clone().filter(|_| is_plain) else { return Ok(false) };
        let committed = transaction.lock_owned().await.commit_load(withdrawn).await;
        self.txn.failover.may_have_committed |= !matches!(committed, Ok(None));
        if committed?.is_none() {
            return Ok(false);
        }
        // Only locks are left, and the end of the lease releases them too. That must not look as if the rows had failed.
        let _ = self.end(Ending::Commit).await;
        Ok(true)
    }
}
