//! Which writes of a body are gathered, and which steps must run them first.
//!
//! Invariants
//! - Nothing that could notice a gathered write happens before it. Steps that cannot are listed, and any other runs the writes.
//! - Nothing is gathered while a block with EXCEPTION is open in the same body, and none opens while something is. Its handler would
//!   see variables as the steps after the failed write have left them.

use super::run::{Loop, Run};
use super::sites::Form;
use crate::plpgsql::body::{Operation, Over, Sql, Visible};
use crate::plpgsql::site::parameter_type;
use crate::routines::gathered::Origin;
use crate::routines::scope::Epoch;
use crate::routines::statement::Statement;
use crate::session::Session;
use crate::state::Reading;
use proto::{Result, Shortcut};
use std::sync::Arc;
use tree::program::Step;

impl Run<'_> {
    /// Returns whether the operation is a write that now waits. Otherwise it may be done at once.
    ///
    /// # Errors
    /// Of the writes that had to run first.
    pub async fn gather(&mut self, session: &mut Session, number: usize) -> Result<bool> {
        let body = self.body;
        match &body.operations[number] {
            Operation::Run { sql: Sql::Written { visible, number, .. }, row: None, strict: false } => {
                if let Some(Ok(statements)) = body.statements[*number].get()
                    && self.gather_write(session, statements, *visible).await?
                {
                    return Ok(true);
                }
            }
            Operation::Next { .. } if matches!(self.loops.last(), Some(Loop::Values { cursor: None, .. })) => {
                return Ok(false);
            }
            Operation::BeginLoop(Over::Elements { .. })
            | Operation::EndLoop
            | Operation::ReturnNext(_)
            | Operation::Notice { .. } => return Ok(false),
            _ => {}
        }
        self.run_gathered(session).await.map(|()| false)
    }

    async fn gather_write(
        &mut self,
        session: &mut Session,
        statements: &Arc<[Statement]>,
        visible: Visible,
    ) -> Result<bool> {
        let [statement] = &statements[..] else { return Ok(false) };
        // The first write of a stable function changes what the function reads.
        let reads_latest = session.nesting.reading == Reading::Latest && !session.nesting.parts.is_running();
        if !statement.command().is_write() || !reads_latest || !self.guards.is_empty() {
            return Ok(false);
        }
        let epoch = match self.sites.epoch.clone() {
            Some(epoch) => epoch,
            None => Epoch::of(&mut session.txn).await,
        };
        self.sites.epoch = Some(Arc::clone(&epoch));
        let variables = self.body.variables(visible, &self.types, parameter_type);
        let Some(write) = statement.batchable(session, &epoch, &variables).await? else { return Ok(false) };
        // Cursors follow each change of their rows.
        let applies = session.cursors.is_empty() || write.plan.only_inserts_values();
        if !session.txn.variables.shortcuts().takes(Shortcut::PipelinedInserts, applies) {
            return Ok(false);
        }
        let catalog = session.txn.catalog().await;
        if self.awaits_any(&write.reads) || !self.gathered.admits(&write, &catalog) {
            self.run_gathered(session).await?;
        }
        let mut values = write.nulls.clone();
        for slot in write.reads.iter().copied() {
            values[slot] = self.parameter(slot, &variables.all[slot].ty)?;
        }
        let (routine, notices_count) = (self.blamed.clone(), session.client.notices.len());
        self.gathered.push(&write, values, Origin { statements: Arc::clone(statements), routine, notices_count });
        self.awaited_slots = vec![self.body.found, self.body.row_count];
        Ok(true)
    }

    /// Runs the gathered writes if the step's expression could notice them.
    ///
    /// # Errors
    /// Of the writes, and of binding the expression.
    pub async fn before_step(&mut self, session: &mut Session, step: &Step) -> Result<()> {
        let Some(site) = step.expression() else { return Ok(()) };
        let bound = self.bound(session, site).await?;
        let may_pass = matches!(&bound.form, Form::Expression(expression, false)
            if !self.awaits_any(expression.reads())
                && expression.mutable_calls().iter().all(|function| self.gathered.may_follow(function)));
        if !may_pass {
            self.run_gathered(session).await?;
        }
        if let Step::Assign { target, .. } = step {
            self.awaited_slots.retain(|slot| *slot != target.slot);
        }
        Ok(())
    }

    fn awaits_any(&self, slots: &[usize]) -> bool {
        self.awaited_slots.iter().any(|slot| slots.contains(slot))
    }

    /// # Errors
    /// Of the first write that fails.
    pub async fn run_gathered(&mut self, session: &mut Session) -> Result<()> {
        if self.gathered.is_empty() {
            return Ok(());
        }
        self.sites.forget_session();
        let (gathered, awaited) = (std::mem::take(&mut self.gathered), std::mem::take(&mut self.awaited_slots));
        let rows_count = Box::pin(gathered.run(session, &mut self.blamed)).await?;
        if awaited.contains(&self.body.found) {
            self.frame.set(self.body.found, (rows_count > 0).into());
        }
        if awaited.contains(&self.body.row_count) {
            self.frame.set(self.body.row_count, (rows_count as i64).into());
        }
        Ok(())
    }
}
