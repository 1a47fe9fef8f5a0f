//! Triggers. BEFORE triggers run while the rows are on their way: over whole batches if their function needs no session, and else
//! row by row (`function`). AFTER triggers run when the statement is done (`fired`, `queue`), and may read all its rows
//! as `transition` tables.
//!
//! Invariants
//! - Triggers of one kind fire in the order of their names, each for a whole batch before the next one.
//! - What a function does is not part of the statement that fires it: the statement's keys and parts are put aside meanwhile
//!   (`RowFunction::run`).

mod fired;
mod function;
mod queue;
mod transition;

pub use fired::{Fired, run_fired};

use super::target::Writing;
use crate::Session;
use crate::procedure::Scope;
use arrow::array::{Array, ArrayRef, RecordBatch, UInt32Array};
use arrow::compute::{take, take_record_batch};
use catalog::FunctionDef;
use definitions::{ColumnDef, ColumnSource, TableDef, TriggerDef};
use function::{Changed, RowFunction, as_rows, internal};
use proto::{ColumnId, Error, Result, TableId};
use std::sync::Arc;

/// What is done to a table's rows, as its triggers see it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Event {
    pub writing: Writing,
    /// Columns that an UPDATE sets, and the generated ones that it computes anew.
    pub set: Vec<ColumnId>,
}

impl Event {
    pub const INSERT: Event = Event { writing: Writing::Insert, set: Vec::new() };
    pub const DELETE: Event = Event { writing: Writing::Delete, set: Vec::new() };

    /// An UPDATE with these columns in its SET list. As in PostgreSQL, a generated column counts as set if it reads one of them,
    /// or if the table has a BEFORE UPDATE row trigger, which may change any.
    pub fn update(table: &TableDef, mut set: Vec<ColumnId>) -> Event {
        let has_trigger = table.triggers.iter().any(|it| it.on_update && !it.after && !it.each_statement);
        for column in &table.columns {
            if let ColumnSource::Computed(value) = &column.source
                && (has_trigger || set.iter().any(|id| value.reads(*id)))
            {
                set.push(column.id);
            }
        }
        Event { writing: Writing::Update, set }
    }

    /// Whether a trigger may change columns that the statement does not set.
    pub fn may_change_any(&self, table: &TableDef) -> bool {
        let has_trigger = table.triggers.iter().any(|trigger| !trigger.after && self.fires(trigger));
        self.writing == Writing::Update && (has_trigger || table.partition.has_rules_below())
    }

    /// Whether no row gives up a value of a unique key.
    pub fn keeps_keys(&self, table: &TableDef) -> bool {
        let may_change = |column: &&ColumnDef| table.may_change(column, &self.set);
        let is_of_key = |column: &ColumnDef| table.keys.iter().any(|key| key.reads(column.id));
        match self.writing {
            Writing::Insert => true,
            Writing::Update => !self.may_change_any(table) && !table.columns.iter().filter(may_change).any(is_of_key),
            Writing::Delete | Writing::Merge => false,
        }
    }

    pub fn fires(&self, trigger: &TriggerDef) -> bool {
        match self.writing {
            Writing::Insert => trigger.on_insert,
            Writing::Update => {
                let is_set = trigger.columns.iter().any(|column| self.set.contains(column));
                trigger.on_update && (is_set || trigger.columns.is_empty())
            }
            Writing::Delete => trigger.on_delete,
            Writing::Merge => false,
        }
    }
}

/// The triggers that an event fires.
#[derive(Default)]
pub(super) struct Triggers {
    begin: Vec<RowFunction>,
    before: Vec<RowFunction>,
    after: Vec<RowFunction>,
    end: Vec<RowFunction>,
    /// The statement's, if a function runs over batches.
    scope: Option<Scope>,
}

/// What BEFORE triggers leave of rows.
pub(super) struct Left {
    pub rows: RecordBatch,
    /// Which of them are left; `None`: all.
    pub places: Option<UInt32Array>,
}

impl Left {
    /// Takes over the records that a trigger has returned, and drops the rows for which it returned NULL, from `old` too.
    fn replace(&mut self, mut records: ArrayRef, old: &mut Option<RecordBatch>, is_delete: bool) -> Result<()> {
        if let Some(nulls) = records.nulls().filter(|nulls| nulls.null_count() > 0) {
            let kept = nulls.valid_indices().map(|row| row as u32).collect::<UInt32Array>();
            records = take(&records, &kept, None).map_err(internal)?;
            *old = old.as_ref().map(|old| take_record_batch(old, &kept)).transpose().map_err(internal)?;
            self.places = Some(match &self.places {
                None => kept,
                Some(before) => kept.values().iter().map(|row| before.value(*row as usize)).collect(),
            });
        }
        self.rows = match old {
            Some(old) if is_delete => old.clone(),
            _ => as_rows(&records, &self.rows)?,
        };
        Ok(())
    }
}

impl Triggers {
    /// # Errors
    /// Of the syntax of functions, and of conditions.
    pub async fn prepare(
        session: &mut Session,
        table: &Arc<TableDef>,
        event: &Event,
        fired: &[(TriggerDef, Arc<FunctionDef>)],
    ) -> Result<Triggers> {
        let mut triggers = Triggers::default();
        for (trigger, function) in fired {
            let function = RowFunction::prepare(session, table, trigger, function, event.writing.command()).await?;
            match (trigger.each_statement, trigger.after) {
                (false, false) => triggers.before.push(function),
                (false, true) => triggers.after.push(function),
                (true, false) => triggers.begin.push(function),
                (true, true) => triggers.end.push(function),
            }
        }
        triggers.with_scope(session).await
    }

    /// The same for a later statement of the session.
    pub async fn again(&self, session: &mut Session) -> Result<Triggers> {
        let mut triggers = Triggers::default();
        let Triggers { begin, before, after, end, .. } = &mut triggers;
        for (from, to) in [(&self.begin, begin), (&self.before, before), (&self.after, after), (&self.end, end)] {
            for function in from {
                to.push(function.again(session).await?);
            }
        }
        triggers.with_scope(session).await
    }

    async fn with_scope(mut self, session: &mut Session) -> Result<Triggers> {
        if self.before.iter().any(|function| !function.body.needs_session()) {
            self.scope = Some(Scope::of(session).await?);
        }
        Ok(self)
    }

    /// Whether exactly these triggers are among them.
    pub fn are(&self, triggers: &[&TriggerDef]) -> bool {
        let own = || [&self.begin, &self.before, &self.after, &self.end].into_iter().flatten();
        own().count() == triggers.len()
            && own().all(|own| triggers.iter().any(|trigger| trigger.oid == own.trigger.oid))
    }

    /// Whether the rows must be kept until the statement is done.
    pub fn need_rows(&self) -> bool {
        !self.after.is_empty() || self.referencing().is_some()
    }

    /// One of those that have transition tables.
    fn referencing(&self) -> Option<&RowFunction> {
        self.after.iter().chain(&self.end).find(|function| function.trigger.has_transition_tables())
    }

    pub fn has_end(&self) -> bool {
        !self.end.is_empty()
    }

    /// # Errors
    /// Of triggers BEFORE the statement.
    pub async fn begin(&self, session: &mut Session) -> Result<()> {
        for function in &self.begin {
            function.run_once(session).await?;
        }
        Ok(())
    }

    /// Whether statements run while rows are on their way.
    pub fn runs_before_rows(&self) -> bool {
        self.before.iter().any(|function| function.body.needs_session())
    }

    /// Whether each row must be stored before the triggers of the next one run.
    pub fn see_earlier_rows(&self) -> bool {
        self.before.iter().any(RowFunction::sees_earlier_rows)
    }

    /// What they make of new rows, without a session at hand. They may leave rows out.
    ///
    /// # Errors
    /// Of the functions; `0A000` for one that needs the session.
    pub fn applied(&self, rows: RecordBatch) -> Result<RecordBatch> {
        let mut left = Left { rows, places: None };
        for function in &self.before {
            if left.rows.num_rows() == 0 {
                break;
            }
            let scope = self.scope.as_ref().ok_or_else(|| {
                Error::unsupported("a BEFORE row trigger that runs SQL during a bulk load")
                    .hint("Load the rows into a staging table, and move them with INSERT … SELECT.")
            })?;
            let records = function.on_batch(scope, Changed { old: None, new: Some(&left.rows) })?;
            left.replace(records, &mut None, false)?;
        }
        Ok(left.rows)
    }

    /// Runs the BEFORE triggers of rows. `new`: what they become; `None` for DELETE.
    ///
    /// # Errors
    /// Of the functions.
    pub async fn before(
        &self,
        session: &mut Session,
        old: Option<&RecordBatch>,
        new: Option<RecordBatch>,
    ) -> Result<Left> {
        let (is_delete, mut old) = (new.is_none(), old.cloned());
        let rows = new.or_else(|| old.clone()).ok_or_else(|| Error::internal("a trigger without a row"))?;
        let mut left = Left { rows, places: None };
        for function in &self.before {
            if left.rows.num_rows() == 0 {
                break;
            }
            let rows = Changed { old: old.as_ref(), new: (!is_delete).then_some(&left.rows) };
            let records = match &self.scope {
                Some(scope) if !function.body.needs_session() => function.on_batch(scope, rows)?,
                _ => function.on_each(session, rows).await?,
            };
            left.replace(records, &mut old, is_delete)?;
        }
        session.fired.lock().has_unstored_rows = true;
        Ok(left)
    }
}

/// Runs the tables' triggers BEFORE or `after` TRUNCATE.
///
/// # Errors
/// Of the functions.
pub async fn fire_truncate(session: &mut Session, tables: &[TableId], after: bool) -> Result<()> {
    let catalog = session.catalog().await;
    for id in tables {
        let Some(table) = catalog.table_by_id(*id) else { continue };
        for trigger in &table.triggers {
            if trigger.on_truncate
                && trigger.after == after
                && trigger.is_enabled(session.variables.raw("session_replication_role"))
            {
                let function = ddl::routines::existing(&catalog, trigger.function)?;
                RowFunction::prepare(session, table, trigger, &function, "TRUNCATE").await?.run_once(session).await?;
            }
        }
    }
    Ok(())
}
