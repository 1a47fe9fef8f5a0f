//! A function that runs for each row, or once for a statement.

use super::effects::condition;
use super::old_row::beside_old;
use super::{Left, RecordBatch};
use crate::sql::session::Session;
use crate::sql::session::parse::procedure::Block;
use crate::sql::session::procedure::{Firing, fire};
use crate::sql::session::write::assign::RowCoercion;
use crate::sql::session::write::computed::RowExpressions;
use crate::sql::session::write::target::Writing;
use arrow::array::{Array, ArrayRef, AsArray, UInt32Array};
use catalog::FunctionDef;
use datafusion::scalar::ScalarValue;
use engine::resources::roomy_future;
use engine::{PgType, TableDef, TriggerDef};
use proto::{Error, Result, SqlState};
use std::sync::Arc;

pub(super) struct RowFunction {
    table: Arc<TableDef>,
    trigger: TriggerDef,
    function: Arc<FunctionDef>,
    body: Arc<Block>,
    writing: Writing,
    /// WHEN.
    condition: Option<RowExpressions>,
}

impl RowFunction {
    /// # Errors
    /// Of names and types in the trigger's condition.
    pub async fn prepare(
        session: &mut Session,
        table: &Arc<TableDef>,
        (trigger, function, body): (&TriggerDef, &Arc<FunctionDef>, Arc<Block>),
        writing: Writing,
    ) -> Result<RowFunction> {
        let condition = match trigger.condition.as_ref().filter(|_| !trigger.each_statement) {
            None => None,
            Some(text) => {
                let items = vec![condition(text, table, writing)?];
                let condition = RowExpressions::beside_old(session, table, items, writing != Writing::Insert).await?;
                if *condition.type_of(0) != PgType::Bool {
                    let text = format!("argument of WHEN must be type boolean, not type {}", condition.type_of(0));
                    return Err(Error::new(SqlState::DATATYPE_MISMATCH, text));
                }
                Some(condition)
            }
        };
        let (table, trigger, function) = (Arc::clone(table), trigger.clone(), Arc::clone(function));
        Ok(RowFunction { table, trigger, function, body, writing, condition })
    }

    pub async fn again(&self, session: &mut Session) -> Result<RowFunction> {
        let condition = match &self.condition {
            Some(condition) => Some(condition.again(session).await?),
            None => None,
        };
        Ok(RowFunction {
            table: Arc::clone(&self.table),
            trigger: self.trigger.clone(),
            function: Arc::clone(&self.function),
            body: Arc::clone(&self.body),
            writing: self.writing,
            condition,
        })
    }

    /// Whether, by its text, it would see in PostgreSQL what its statement has done to the rows before this one.
    pub fn sees_earlier_rows(&self) -> bool {
        let (body, table) = (self.function.body.to_lowercase().replace('"', ""), self.table.name.to_lowercase());
        let words =
            body.split(|c: char| !c.is_alphanumeric() && !matches!(c, '_' | '.')).filter(|word| !word.is_empty());
        let names_table = |(before, word): (&str, &str)| {
            ["from", "join", "update", "using"].contains(&before) && word.rsplit('.').next() == Some(&table)
        };
        self.function.volatility == 'v' && words.clone().zip(words.skip(1)).any(names_table)
    }

    /// For which rows it runs.
    pub async fn is_meant(&self, old: Option<&RecordBatch>, new: Option<&RecordBatch>) -> Result<Vec<bool>> {
        let rows = new.or(old).ok_or_else(|| Error::internal("a trigger without a row"))?;
        let Some(condition) = &self.condition else { return Ok(vec![true; rows.num_rows()]) };
        let values = condition.values(&beside_old(rows, old)?).await?;
        let values = values[0].as_boolean();
        Ok((0..values.len()).map(|row| values.is_valid(row) && values.value(row)).collect())
    }

    /// The row it returns; `None`: none. The statement that fires it finds everything as it was.
    ///
    /// # Errors
    /// Of the function.
    pub async fn run(
        &self,
        session: &mut Session,
        old: Option<Vec<ScalarValue>>,
        new: Option<Vec<ScalarValue>>,
    ) -> Result<Option<Vec<ScalarValue>>> {
        let parts = std::mem::take(&mut session.parts);
        let keys = session.pending_keys.lock().take_noted();
        let fired = std::mem::take(&mut *session.fired.lock());
        let firing = Firing { trigger: &self.trigger, table: &self.table, writing: self.writing, old, new };
        let returned = match session.enter_function(&self.function) {
            Ok(caller) => {
                let returned = roomy_future(Box::pin(fire(session, &self.body, firing))).await;
                session.leave_function(caller).and(returned)
            }
            Err(error) => Err(error),
        };
        session.parts = parts;
        session.pending_keys.lock().put_back(keys);
        session.fired.lock().put_back(fired);
        returned.map_err(|error| error.context(format!("PL/pgSQL function {}", self.function.signature())))
    }

    /// Runs for each row that is meant. `new`: what the rows become; `None` for DELETE, whose rows stay as they are.
    pub async fn on_each(
        &self,
        session: &mut Session,
        old: Option<&RecordBatch>,
        new: Option<&RecordBatch>,
        coercion: &RowCoercion<'_>,
    ) -> Result<Left> {
        let is_meant = self.is_meant(old, new).await?;
        let follows_others = session.fired.lock().has_unstored_rows;
        let (mut rows, mut places) = (Vec::new(), Vec::new());
        for (at, is_meant) in is_meant.iter().enumerate() {
            let (before, after) = (old.map(|old| row(old, at)).transpose()?, new.map(|new| row(new, at)).transpose()?);
            let returned = match is_meant {
                true => {
                    let would_see = self.function.volatility == 'v' && (follows_others || at > 0);
                    let outer = session.functions.unstored.len();
                    session.functions.unstored.extend(would_see.then_some(self.table.id));
                    let returned = self.run(session, before, after).await;
                    session.functions.unstored.truncate(outer);
                    returned?
                }
                false => after.or(before),
            };
            if let Some(returned) = returned {
                rows.push(returned);
                places.push(at as u32);
            }
        }
        let all = new.or(old).ok_or_else(|| Error::internal("a trigger without a row"))?;
        let kept = (places.len() < is_meant.len()).then(|| UInt32Array::from(places));
        let Some(new) = new else { return Ok(Left { rows: all.clone(), places: kept }) };
        // Those that are left are taken out by whoever asked: so they are as many as they were.
        let mut rows = rows.into_iter();
        let whole = (0..new.num_rows() as u32).map(|at| {
            let is_kept = kept.as_ref().is_none_or(|kept| kept.values().binary_search(&at).is_ok());
            match is_kept {
                true => rows.next().ok_or_else(|| Error::internal("a row got lost")),
                false => row(new, at as usize),
            }
        });
        let rows = whole.collect::<Result<Vec<_>>>()?;
        let columns = (0..new.num_columns()).map(|column| {
            let values = ScalarValue::iter_to_array(rows.iter().map(|row| row[column].clone()));
            coercion.column(column, &values.map_err(|error| Error::internal(error.to_string()))?)
        });
        let columns = columns.collect::<Result<Vec<_>>>()?;
        let rows = RecordBatch::try_new(new.schema(), columns).map_err(|error| Error::internal(error.to_string()))?;
        Ok(Left { rows, places: kept })
    }
}

/// The values of a row.
pub(super) fn row(rows: &RecordBatch, at: usize) -> Result<Vec<ScalarValue>> {
    let value =
        |column: &ArrayRef| ScalarValue::try_from_array(column, at).map_err(|error| Error::internal(error.to_string()));
    rows.columns().iter().map(value).collect()
}
