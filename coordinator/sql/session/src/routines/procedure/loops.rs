//! Loops over the rows of a statement or a cursor, and over the elements of an array.

use super::cursors::declare;
use super::run::{Loop, Run};
use super::sql::records_of;
use crate::plpgsql::body::{Over, SlotType, Sql};
use crate::query::cursor_locks;
use crate::routines::statement::Statement;
use crate::session::Session;
use crate::state::{Cursors, Nesting, Opener};
use arrow::array::{Array, ArrayRef, AsArray};
use datafusion::scalar::ScalarValue;
use functions::error::to_error;
use lowering::routine::null;
use proto::{Error, Result, SqlState};
use std::collections::VecDeque;
use syntax::ast::FetchDirection;
use types::PgType;

/// A loop over a query that locks fetches as many rows at a time as PostgreSQL does, since that decides which rows are locked.
const FIRST_FETCH_ROWS: u64 = 10;
const LATER_FETCH_ROWS: u64 = 50;

impl Run<'_> {
    pub async fn begin_loop(&mut self, session: &mut Session, over: &Over) -> Result<()> {
        let this = match over {
            Over::Query(sql) => self.loop_over_query(session, sql).await?,
            Over::Cursor(opening) => {
                let unnamed = self.frame.value(opening.cursor)?.is_null().then_some(opening.cursor);
                Loop::Cursor { name: self.open(session, opening, Opener::Loop).await?, unnamed }
            }
            Over::Elements { array, slice, must_be_rows } => {
                let (ty, parts) = parts_of(&self.frame.value(*array)?, &self.types[*array].base, *slice)?;
                if *must_be_rows && ty.row_fields().is_none() {
                    return Err(Error::new(
                        SqlState::DATATYPE_MISMATCH,
                        "cannot assign non-composite value to a row variable",
                    ));
                }
                let batches = (!parts.is_empty()).then_some((SlotType::from(ty), parts)).into_iter().collect();
                Loop::Values { batches, next: 0, is_blank: false, writes: false, _memory: None, cursor: None }
            }
        };
        self.loops.push(this);
        Ok(())
    }

    async fn loop_over_query(&mut self, session: &mut Session, sql: &Sql) -> Result<Loop> {
        let ready = self.ready(&session.txn, sql)?;
        let first_count = fetch_count(session, FIRST_FETCH_ROWS);
        if let [statement] = &ready.statements[..]
            && let Some(opened) = statement.open_unlocked(session, &ready.variables, &ready.values, first_count).await?
        {
            let (name, blank) = (session.cursors.unused_name(), records_of(&opened.columns, None)?);
            declare(session, &name, statement, opened, Some(false), Opener::Loop)?;
            let mut batches = fetched(session, &name, FIRST_FETCH_ROWS).await?;
            let is_blank = batches.is_empty();
            batches.extend(is_blank.then_some(blank));
            return Ok(Loop::Values { batches, next: 0, is_blank, writes: false, _memory: None, cursor: Some(name) });
        }
        let (answer, statements) = Self::answer_ready(session, sql, ready, usize::MAX).await?;
        let is_blank = answer.batches.is_empty();
        let batches = answer.batches.iter().map(Some).chain(is_blank.then_some(None));
        let batches = batches.map(|batch| records_of(&answer.columns, batch));
        let (batches, writes) = (batches.collect::<Result<_>>()?, statements.iter().any(Statement::writes));
        session.nesting.writing_loops_count += usize::from(writes);
        Ok(Loop::Values { batches, next: 0, is_blank, writes, _memory: Some(answer.memory), cursor: None })
    }

    /// Puts the next value of the innermost loop into a slot, and tells whether there was one.
    pub async fn advance(&mut self, session: &mut Session, slot: usize) -> Result<bool> {
        match self.loops.last_mut().expect("a loop begins before its head") {
            Loop::Values { batches, next, cursor, .. } => {
                if let Some(name) = cursor.as_deref()
                    && batches.is_empty()
                {
                    *batches = Box::pin(fetched(session, name, LATER_FETCH_ROWS)).await?;
                }
                let Some((ty, values)) = batches.front() else { return Ok(false) };
                self.frame.set(slot, ScalarValue::try_from_array(values, *next).map_err(to_error)?);
                let other = (*ty != self.types[slot]).then(|| ty.clone());
                *next += 1;
                if *next == values.len() {
                    batches.pop_front();
                    *next = 0;
                }
                other.into_iter().for_each(|ty| self.retype(slot, ty));
                Ok(true)
            }
            Loop::Cursor { name, .. } => {
                let next = FetchDirection::Forward(1);
                let (columns, rows) = cursor_locks::for_reading(session, name, next).await?.rows(name, next).await?;
                self.store_first(slot, &columns, rows.first()).map(|()| !rows.is_empty())
            }
        }
    }

    /// Ends all loops but the outermost `kept_count`.
    pub fn end_loops(&mut self, cursors: &mut Cursors, nesting: &mut Nesting, kept_count: usize) {
        for ended in self.loops.split_off(kept_count) {
            match ended {
                Loop::Values { writes, cursor, .. } => {
                    cursor.iter().for_each(|name| cursors.end_loop(name));
                    let count = &mut nesting.writing_loops_count;
                    *count = count.saturating_sub(usize::from(writes));
                }
                Loop::Cursor { name, unnamed } => {
                    cursors.end_loop(&name);
                    unnamed.into_iter().for_each(|slot| self.frame.set(slot, null(&PgType::Refcursor)));
                }
            }
        }
    }
}

/// Where the transaction may end, a loop fetches only one row.
fn fetch_count(session: &Session, count: u64) -> u64 {
    if session.nesting.may_commit { 1 } else { count }
}

/// The next rows of a loop's cursor, as records.
async fn fetched(session: &mut Session, name: &str, count: u64) -> Result<VecDeque<(SlotType, ArrayRef)>> {
    let direction = FetchDirection::Forward(fetch_count(session, count));
    let (columns, rows) = cursor_locks::for_reading(session, name, direction).await?.rows(name, direction).await?;
    rows.iter().map(|batch| records_of(&columns, Some(batch))).collect()
}

/// The parts of an array that have `slice` dimensions, and their type. As an extension, NULL has none.
fn parts_of(array: &ScalarValue, ty: &PgType, slice: usize) -> Result<(PgType, ArrayRef)> {
    let (element, dimensions) = ty.vector_element().map_or(ty.innermost(), |element| (element, 1));
    if dimensions == 0 {
        let message = format!("FOREACH expression must yield an array, not type {ty}");
        return Err(Error::new(SqlState::DATATYPE_MISMATCH, message));
    }
    let mut parts = array.to_array().map_err(to_error)?.slice(0, usize::from(!array.is_null()));
    let is_empty = parts.as_list_opt::<i32>().is_some_and(|list| !list.is_empty() && list.value_length(0) == 0);
    let slice_max = if is_empty { 0 } else { dimensions };
    if slice > slice_max {
        let message = format!("slice dimension ({slice}) is out of the valid range 0..{slice_max}");
        return Err(Error::new(SqlState::ARRAY_SUBSCRIPT_ERROR, message));
    }
    for _ in slice..dimensions {
        let lists = parts.as_list_opt::<i32>().ok_or_else(|| Error::internal("an array is not a list"))?;
        let (start, end) = (lists.value_offsets()[0] as usize, lists.value_offsets()[lists.len()] as usize);
        parts = lists.values().slice(start, end - start);
    }
    Ok(((0..slice).fold(element.clone(), |ty, _| PgType::Array(Box::new(ty))), parts))
}
