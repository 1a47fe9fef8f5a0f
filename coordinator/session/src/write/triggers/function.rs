//! The function of one trigger, as a statement calls it: for a whole batch, for each row, or once.

use crate::Session;
use crate::procedure::{Scope, TriggerBody};
use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, RecordBatch};
use arrow::compute::{concat, kernels::zip::zip};
use arrow::error::ArrowError;
use catalog::FunctionDef;
use datafusion::logical_expr::ColumnarValue;
use definitions::{TableDef, TriggerDef};
use functions::error::to_error;
use proto::{Error, Result};
use std::sync::Arc;
use tree::stack::with_large_stack_async;

#[derive(Clone)]
pub(super) struct RowFunction {
    pub table: Arc<TableDef>,
    pub trigger: TriggerDef,
    function: Arc<FunctionDef>,
    /// The value of TG_OP.
    pub command: &'static str,
    pub body: TriggerBody,
}

/// The rows that a trigger is fired for.
#[derive(Clone, Copy)]
pub(super) struct Changed<'a> {
    pub old: Option<&'a RecordBatch>,
    /// `None` for DELETE.
    pub new: Option<&'a RecordBatch>,
}

impl Changed<'_> {
    pub fn count(self) -> usize {
        self.new.or(self.old).map_or(0, RecordBatch::num_rows)
    }
}

impl RowFunction {
    /// # Errors
    /// Of the function's syntax and of the trigger's condition.
    pub async fn prepare(
        session: &mut Session,
        table: &Arc<TableDef>,
        trigger: &TriggerDef,
        function: &Arc<FunctionDef>,
        command: &'static str,
    ) -> Result<RowFunction> {
        let body = Box::pin(TriggerBody::new(session, table, trigger, function, command)).await?;
        Ok(RowFunction {
            table: Arc::clone(table),
            trigger: trigger.clone(),
            function: Arc::clone(function),
            command,
            body,
        })
    }

    /// The same for a later statement of the session.
    pub async fn again(&self, session: &mut Session) -> Result<RowFunction> {
        match self.body.is_current(session).await {
            true => Ok(self.clone()),
            false => RowFunction::prepare(session, &self.table, &self.trigger, &self.function, self.command).await,
        }
    }

    /// Whether, by its text, it would see in PostgreSQL what its statement has done to the rows before this one.
    pub fn sees_earlier_rows(&self) -> bool {
        let (body, table) = (self.function.body.to_lowercase().replace('"', ""), self.table.name.to_lowercase());
        let words =
            body.split(|c: char| !c.is_alphanumeric() && !matches!(c, '_' | '.')).filter(|word| !word.is_empty());
        let names_table = |(before, word): (&str, &str)| {
            ["from", "join", "update", "using"].contains(&before) && word.rsplit('.').next() == Some(&table)
        };
        self.body.needs_session()
            && self.function.volatility == 'v'
            && words.clone().zip(words.skip(1)).any(names_table)
    }

    /// NEW and OLD.
    pub fn records(&self, rows: Changed) -> Result<[ColumnarValue; 2]> {
        Ok([self.body.records(rows.new)?, self.body.records(rows.old)?])
    }

    /// Runs a trigger FOR EACH STATEMENT.
    pub async fn run_once(&self, session: &mut Session) -> Result<()> {
        self.run(session, &self.records(Changed { old: None, new: None })?, 0).await.map(drop)
    }

    /// The record that it returns for one row. The statement that fires it finds everything as it was.
    ///
    /// # Errors
    /// Those of the function.
    pub async fn run(&self, session: &mut Session, records: &[ColumnarValue; 2], row: usize) -> Result<ArrayRef> {
        let parts = std::mem::take(&mut session.parts);
        let keys = session.pending_keys.lock().take_noted();
        let fired = std::mem::take(&mut *session.fired.lock());
        let returned = match session.enter_function(&self.function) {
            Ok(caller) => {
                let returned = with_large_stack_async(Box::pin(self.body.run(session, records, row))).await;
                session.leave_function(caller).and(returned)
            }
            Err(error) => Err(error),
        };
        session.parts = parts;
        session.pending_keys.lock().put_back(keys);
        session.fired.lock().put_back(fired);
        returned.map_err(|error| error.context(format!("PL/pgSQL function {}", self.function.signature())))
    }

    /// The records that a BEFORE trigger which needs no session makes of the rows. A row that it skips is NULL.
    ///
    /// # Errors
    /// Those of the function.
    pub fn on_batch(&self, scope: &Scope, rows: Changed) -> Result<ArrayRef> {
        let records = self.records(rows)?;
        let (returned, selected) = self.body.run_batch(scope, &records, rows.count())?;
        let Some(selected) = selected else { return Ok(returned) };
        zip(&selected, &returned, &unchanged(&records, rows)?).map_err(internal)
    }

    /// As [`RowFunction::on_batch`], row by row on the session.
    pub async fn on_each(&self, session: &mut Session, rows: Changed<'_>) -> Result<ArrayRef> {
        let records = self.records(rows)?;
        let (selected, unchanged) =
            (self.body.selected(session, &records, rows.count()).await?, unchanged(&records, rows)?);
        let (follows_others, mut returned) = (session.fired.lock().has_unstored_rows, Vec::new());
        for row in 0..rows.count() {
            if !is_selected(selected.as_ref(), row) {
                returned.push(unchanged.slice(row, 1));
                continue;
            }
            let (would_see, outer) =
                (self.function.volatility == 'v' && (follows_others || row > 0), session.unstored.len());
            session.unstored.extend(would_see.then_some(self.table.id));
            let record = self.run(session, &records, row).await;
            session.unstored.truncate(outer);
            returned.push(record?);
        }
        concat(&returned.iter().map(AsRef::as_ref).collect::<Vec<&dyn Array>>()).map_err(internal)
    }
}

/// Without a condition, all rows are.
pub(super) fn is_selected(selected: Option<&BooleanArray>, row: usize) -> bool {
    selected.is_none_or(|selected| selected.value(row))
}

/// What the function would return if it did nothing.
fn unchanged([new, old]: &[ColumnarValue; 2], rows: Changed) -> Result<ArrayRef> {
    let records = if rows.new.is_some() { new } else { old };
    records.to_array(rows.count()).map_err(to_error)
}

/// Records that are not NULL, as rows like `rows`.
pub(super) fn as_rows(records: &ArrayRef, rows: &RecordBatch) -> Result<RecordBatch> {
    let options = arrow::array::RecordBatchOptions::new().with_row_count(Some(records.len()));
    RecordBatch::try_new_with_options(rows.schema(), records.as_struct().columns().to_vec(), &options).map_err(internal)
}

pub(super) fn internal(error: ArrowError) -> Error {
    to_error(error.into())
}
