//! Triggers. Functions that only change or refuse NEW become expressions over whole batches (`effects`); all others run row by
//! row (`function`): BEFORE triggers while the rows are on their way, AFTER triggers when the statement is done (`fired`).
//!
//! Invariants
//! - Triggers of one kind fire in the order of their names, each for a whole batch before the next one.
//! - What a function does is not part of the statement that fires it: the statement's keys and parts are put aside meanwhile
//!   (`RowFunction::run`).

mod effects;
mod fired;
mod function;
mod old_row;

pub use fired::{Fired, run_fired};
pub(super) use old_row::beside_old;

use super::assign::RowCoercion;
use super::target::Writing;
use crate::sql::session::Session;
use crate::sql::session::parse::procedure::parse_block;
use arrow::array::{RecordBatch, UInt32Array};
use arrow::compute::take_record_batch;
use catalog::FunctionDef;
use effects::Effect;
use engine::{TableDef, TriggerDef};
use function::RowFunction;
use proto::{ColumnId, Error, Result};
use std::sync::Arc;

/// What is done to a table's rows, as its triggers see it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Event {
    pub writing: Writing,
    /// Columns that an UPDATE sets.
    pub set: Vec<ColumnId>,
}

impl Event {
    pub const INSERT: Event = Event { writing: Writing::Insert, set: Vec::new() };
    pub const DELETE: Event = Event { writing: Writing::Delete, set: Vec::new() };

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

enum Before {
    Effect(Effect),
    Function(RowFunction),
}

/// The triggers that an event fires.
#[derive(Default)]
pub(super) struct Triggers {
    begin: Vec<RowFunction>,
    before: Vec<Before>,
    after: Vec<RowFunction>,
    end: Vec<RowFunction>,
}

/// Whether the table can have the trigger. What its function does with rows is found out when it runs.
///
/// # Errors
/// Of its condition.
pub async fn check(
    session: &mut Session,
    table: &Arc<TableDef>,
    event: &Event,
    trigger: (TriggerDef, Arc<FunctionDef>),
) -> Result<()> {
    Triggers::prepare(session, table, event, &[trigger]).await.map(drop)
}

/// What BEFORE triggers leave of rows.
pub(super) struct Left {
    pub rows: RecordBatch,
    /// Which of them are left; `None`: all.
    pub places: Option<UInt32Array>,
}

impl Triggers {
    /// # Errors
    /// Of names and types in conditions.
    pub async fn prepare(
        session: &mut Session,
        table: &Arc<TableDef>,
        event: &Event,
        fired: &[(TriggerDef, Arc<FunctionDef>)],
    ) -> Result<Triggers> {
        let mut triggers = Triggers::default();
        for (trigger, function) in fired {
            let body = Arc::new(parse_block(&function.body)?);
            let of_row = !trigger.each_statement && !trigger.after;
            if of_row && event.writing != Writing::Delete && !function.has_environment() {
                let what = (&*body, trigger.condition.as_deref());
                // Else it does more, or something is wrong with it that may never be reached.
                if let Ok(effect) = Effect::prepare(session, table, what, event.writing).await {
                    triggers.before.push(Before::Effect(effect));
                    continue;
                }
            }
            let function = RowFunction::prepare(session, table, (trigger, function, body), event.writing).await?;
            match (trigger.each_statement, trigger.after) {
                (false, false) => triggers.before.push(Before::Function(function)),
                (false, true) => triggers.after.push(function),
                (true, false) => triggers.begin.push(function),
                (true, true) => triggers.end.push(function),
            }
        }
        Ok(triggers)
    }

    /// The same for a later statement of the session.
    pub async fn again(&self, session: &mut Session) -> Result<Triggers> {
        let mut triggers = Triggers::default();
        for before in &self.before {
            triggers.before.push(match before {
                Before::Effect(effect) => Before::Effect(effect.again(session).await?),
                Before::Function(function) => Before::Function(function.again(session).await?),
            });
        }
        let others =
            [(&self.begin, &mut triggers.begin), (&self.after, &mut triggers.after), (&self.end, &mut triggers.end)];
        for (from, to) in others {
            for function in from {
                to.push(function.again(session).await?);
            }
        }
        Ok(triggers)
    }

    pub fn has_after(&self) -> bool {
        !self.after.is_empty()
    }

    pub fn has_end(&self) -> bool {
        !self.end.is_empty()
    }

    /// # Errors
    /// Of triggers BEFORE the statement.
    pub async fn begin(&self, session: &mut Session) -> Result<()> {
        for function in &self.begin {
            function.run(session, None, None).await?;
        }
        Ok(())
    }

    /// Whether statements run while rows are on their way.
    pub fn runs_before_rows(&self) -> bool {
        self.before.iter().any(|before| matches!(before, Before::Function(_)))
    }

    /// Whether each row must be stored before the triggers of the next one run.
    pub fn see_earlier_rows(&self) -> bool {
        self.before.iter().any(|before| matches!(before, Before::Function(function) if function.sees_earlier_rows()))
    }

    /// What they make of rows without a session at hand.
    ///
    /// # Errors
    /// Of the functions; `0A000` for one that runs statements.
    pub async fn applied(&self, mut rows: RecordBatch, coercion: &RowCoercion<'_>) -> Result<RecordBatch> {
        for before in &self.before {
            rows = match before {
                Before::Effect(effect) => effect.on(rows, None, coercion).await?,
                Before::Function(_) => return Err(Error::unsupported("this trigger here")),
            };
        }
        Ok(rows)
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
        coercion: &RowCoercion<'_>,
    ) -> Result<Left> {
        let is_delete = new.is_none();
        let mut old = old.cloned();
        let rows = new.or_else(|| old.clone()).ok_or_else(|| Error::internal("a trigger without a row"))?;
        let mut left = Left { rows, places: None };
        for before in &self.before {
            let places = match before {
                Before::Effect(effect) => {
                    left.rows = effect.on(left.rows, old.as_ref(), coercion).await?;
                    continue;
                }
                Before::Function(function) if is_delete => {
                    function.on_each(session, old.as_ref(), None, coercion).await?.places
                }
                Before::Function(function) => {
                    let changed = function.on_each(session, old.as_ref(), Some(&left.rows), coercion).await?;
                    left.rows = changed.rows;
                    changed.places
                }
            };
            let Some(places) = places else { continue };
            let taken = |rows: &RecordBatch| {
                take_record_batch(rows, &places).map_err(|error| Error::internal(error.to_string()))
            };
            old = old.as_ref().map(taken).transpose()?;
            left.rows = taken(&left.rows)?;
            left.places = Some(match left.places {
                None => places,
                Some(before) => places.values().iter().map(|place| before.value(*place as usize)).collect(),
            });
        }
        session.fired.lock().has_unstored_rows = true;
        Ok(left)
    }
}
