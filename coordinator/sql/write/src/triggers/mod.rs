//! Triggers. BEFORE triggers run while the rows are on their way: over whole batches if their function needs no session, and else
//! row by row (`function`). AFTER triggers run when the statement is done (`fired`, `queue`), and may read all its rows
//! as `transition` tables. Constraint triggers may be `deferred`.
//!
//! Invariants
//! - Triggers of one kind fire in the order of their names. A BEFORE trigger takes a whole batch before the next one does, unless
//!   their effects would show that.
//! - In PostgreSQL, foreign keys are AFTER triggers too. They act on all rows at once before the triggers, unless the name of a trigger
//!   sorts before theirs. Then they are postponed, and act on each row in their place among its triggers.
//! - What a function does is not part of the statement that fires it: the statement's keys and parts are put aside meanwhile
//!   (`RowFunction::run`).
//! - AFTER triggers may leave writes in a `Backlog` for their later calls. It is empty when anything else runs.

mod deferred;
mod fired;
mod function;
mod queue;
mod transition;

pub use deferred::{DeferredTriggers, has_deferred_triggers, run_deferred_triggers};
pub use fired::{Fired, run_fired};
pub use function::{Backlog, Records, Selected, TriggerBody};

use crate::assign::internal;
use crate::context::{Scope, Session};
use crate::event::{Changes, Event, Writing};
use crate::rules::domains::DomainChecks;
use arrow::array::{Array, RecordBatch, UInt32Array, new_null_array};
use arrow::compute::take;
use catalog::FunctionDef;
use definitions::{ColumnSource, TableDef};
use function::{RowFunction, as_rows};
use proto::{Error, Result, Shortcut, TableId, boxed};
use std::sync::Arc;

/// How the names of the triggers of PostgreSQL's foreign keys begin.
const KEY_TRIGGERS: &str = "RI_ConstraintTrigger_a";

/// The triggers that an event fires.
#[derive(Clone, Default)]
pub(crate) struct Triggers {
    begin: Vec<RowFunction>,
    before: Vec<RowFunction>,
    after: Vec<RowFunction>,
    end: Vec<RowFunction>,
    /// The statement's, if a function runs over batches.
    scope: Option<Scope>,
}

impl Triggers {
    /// # Errors
    /// Of the syntax of functions, and of conditions.
    pub async fn prepare(
        session: &mut Session,
        table: &Arc<TableDef>,
        event: &Event,
        fired: &[(usize, Arc<FunctionDef>)],
    ) -> Result<Triggers> {
        let mut triggers = Triggers::default();
        for (at, function) in fired {
            let trigger = &table.triggers[*at];
            let function = RowFunction::prepare(session, table, trigger, function, event.writing.command()).await?;
            match (trigger.each_statement, trigger.after) {
                (false, false) => triggers.before.push(function),
                (false, true) => triggers.after.push(function),
                (true, false) => triggers.begin.push(function),
                (true, true) => triggers.end.push(function),
            }
        }
        triggers.renew_scope(session).await.map(|()| triggers)
    }

    /// Makes them valid for a later statement of the session.
    pub async fn renew(&mut self, session: &mut Session) -> Result<()> {
        for functions in [&mut self.begin, &mut self.before, &mut self.after, &mut self.end] {
            for function in functions {
                function.renew(session).await?;
            }
        }
        self.renew_scope(session).await
    }

    async fn renew_scope(&mut self, session: &mut Session) -> Result<()> {
        if self.before.iter().any(|function| !function.body.needs_session()) {
            self.scope = Some(session.scope().await?);
        }
        Ok(())
    }

    /// Whether the rows must be kept until the statement is done.
    pub fn need_rows(&self) -> bool {
        !self.after.is_empty() || self.referencing().is_some()
    }

    /// One of those that have transition tables.
    fn referencing(&self) -> Option<&RowFunction> {
        self.after.iter().chain(&self.end).find(|function| function.trigger.has_transition_tables())
    }

    /// How many of the AFTER triggers of a row fire before its foreign keys act.
    pub fn before_keys_count(&self) -> usize {
        self.after.iter().take_while(|function| function.trigger.name.as_str() < KEY_TRIGGERS).count()
    }

    pub fn has_before(&self) -> bool {
        !self.before.is_empty()
    }

    pub fn has_end(&self) -> bool {
        !self.end.is_empty()
    }

    /// # Errors
    /// Of triggers BEFORE the statement.
    pub async fn begin(&self, session: &mut Session) -> Result<()> {
        for function in &self.begin {
            let is_first = session.state().fired.lock().begun.insert((function.trigger.oid, function.command));
            if is_first {
                function.run_once(session).await?;
            }
        }
        Ok(())
    }

    /// Whether statements run while rows are on their way.
    pub fn runs_before_rows(&self) -> bool {
        self.before.iter().any(|function| function.body.needs_session())
    }

    /// Whether those BEFORE rows may draw numbers of sequences.
    pub fn may_draw(&self) -> bool {
        self.before.iter().any(|function| function.body.may_draw())
    }

    /// Whether each row must be stored before the triggers of the next one run.
    pub fn see_earlier_rows(&self) -> bool {
        self.before.iter().any(RowFunction::sees_earlier_rows)
    }

    /// Whether a BEFORE trigger must not see the earlier rows.
    pub fn need_stable_view(&self) -> bool {
        self.before.iter().any(RowFunction::needs_stable_view)
    }

    /// Whether one that sees earlier rows fires for any of these, unless another changes them first. No condition may need the session.
    pub async fn readers_fire(&self, session: &mut Session, rows: &Changes) -> Result<bool> {
        for function in self.before.iter().filter(|function| function.sees_earlier_rows()) {
            // An error of the condition is raised when its row is reached.
            let selected = function.body.selected(session, &function.records(rows)?, rows.count()).await;
            if selected.ok().flatten().is_none_or(|selected| selected.true_count() > 0) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Runs the BEFORE triggers of rows. They may change the new rows, and leave rows out.
    ///
    /// # Errors
    /// Of the functions and of the `domains` of what they change; `0A000` for one that needs a session if there is none.
    pub async fn before(
        &self,
        mut session: Option<&mut Session>,
        rows: Changes,
        domains: &DomainChecks,
    ) -> Result<Changes> {
        if rows.count() < 2 || !self.may_show_order() {
            return self.before_batch(session, rows, domains).await;
        }
        let mut left = Vec::with_capacity(rows.count());
        for at in 0..rows.count() as u32 {
            let row = rows.chosen(&UInt32Array::from(vec![at]))?;
            left.push(self.before_batch(session.as_deref_mut(), row, domains).await?);
        }
        Changes::joined(rows.writing, &left)
    }

    /// Whether one BEFORE trigger may notice what another has done for later rows.
    fn may_show_order(&self) -> bool {
        self.before.iter().filter(|function| function.body.needs_session() || function.body.may_draw()).count() > 1
    }

    /// Runs each BEFORE trigger for all the rows before the next one.
    async fn before_batch(
        &self,
        mut session: Option<&mut Session>,
        mut rows: Changes,
        domains: &DomainChecks,
    ) -> Result<Changes> {
        for function in &self.before {
            if rows.writing == Writing::Update {
                rows.new = rows.new.map(|new| without_generated(&function.table, &new)).transpose()?;
            }
            let can_batch = !function.body.needs_session();
            // A bulk load has no session to run the function row by row.
            let batches = session
                .as_deref()
                .map_or(can_batch, |session| session.shortcuts().takes(Shortcut::BatchTriggers, can_batch));
            let mut records = match (&self.scope, session.as_deref_mut()) {
                _ if rows.count() == 0 => break,
                (Some(scope), _) if batches => function.on_batch(scope, &rows)?,
                (_, Some(session)) => function.on_each(session, &rows).await?,
                (_, None) => return Err(needs_session(&function.table)),
            };
            if let Some(nulls) = records.nulls().filter(|nulls| nulls.null_count() > 0) {
                let kept = nulls.valid_indices().map(|row| row as u32).collect::<UInt32Array>();
                (records, rows) = (take(&records, &kept, None).map_err(internal)?, rows.chosen(&kept)?);
            }
            if let [old, Some(new)] = rows.seen() {
                let returned = as_rows(&records, new)?;
                Box::pin(domains.check_changed(session.as_deref_mut(), &returned, [Some(new), old])).await?;
                rows.new = Some(returned);
            }
        }
        if let Some(session) = session {
            session.state().fired.lock().has_unstored_rows = true;
        }
        Ok(rows)
    }
}

/// Generated columns are computed after the BEFORE triggers, which see NULL in them.
fn without_generated(table: &TableDef, rows: &RecordBatch) -> Result<RecordBatch> {
    let columns = table.columns.iter().zip(rows.columns()).map(|(column, values)| match column.source {
        ColumnSource::Computed(_) => new_null_array(values.data_type(), values.len()),
        ColumnSource::Given | ColumnSource::Identity { .. } => Arc::clone(values),
    });
    proto::batch_of(rows.schema(), columns.collect(), rows.num_rows()).map_err(internal)
}

/// Runs the tables' triggers BEFORE or `after` TRUNCATE.
///
/// # Errors
/// Of the functions.
#[boxed]
pub async fn fire_truncate(session: &mut Session, tables: &[TableId], after: bool) -> Result<()> {
    let catalog = session.catalog().await;
    for id in tables {
        let Some(table) = catalog.table_by_id(*id) else { continue };
        for trigger in &table.triggers {
            if trigger.on_truncate
                && trigger.after == after
                && trigger.is_enabled(session.caller().variables.raw("session_replication_role"))
            {
                let function = ddl::routines::existing(&catalog, trigger.function)?;
                RowFunction::prepare(session, table, trigger, &function, "TRUNCATE").await?.run_once(session).await?;
            }
        }
    }
    Ok(())
}

pub(crate) fn needs_session(table: &TableDef) -> Error {
    Error::unsupported(format!("COPY into \"{}\", whose triggers run statements before a row is stored", table.name))
        .hint("Load the rows with INSERT, or copy them into a staging table and move them with INSERT … SELECT.")
}
