//! The result of a function: RETURN NEXT, RETURN QUERY, and the one row of a function that returns no set.

use super::run::Run;
use crate::plpgsql::body::Output;
use crate::routines::scope::Scope;
use crate::routines::statement::Answer;
use crate::session::Session;
use crate::state::TransactionState;
use arrow::array::{Array, ArrayRef, new_empty_array};
use arrow::compute::concat;
use datafusion::scalar::ScalarValue;
use functions::error::to_error;
use lowering::routine::held_as;
use planner::{Engine, Memory};
use proto::{Error, Result, SqlState};
use types::PgType;

/// Small pieces are joined when there are this many.
const PIECES_MAX: usize = 1024;
const SMALL_BYTES_MAX: usize = 64 << 10;

#[derive(Default)]
pub struct Rows {
    /// Each piece has an array for each column.
    pieces: Vec<Vec<ArrayRef>>,
    /// How many of them are joined already.
    joined_count: usize,
    memory: Option<Memory>,
}

impl Rows {
    fn push(&mut self, engine: &Engine, piece: Vec<ArrayRef>) -> Result<()> {
        let is_large = bytes_of(&piece) >= SMALL_BYTES_MAX;
        self.pieces.push(piece);
        if is_large || self.pieces.len() - self.joined_count >= PIECES_MAX {
            let joined = joined(&self.pieces.split_off(self.joined_count))?;
            let memory = self.memory.get_or_insert_with(|| engine.memory("rows of a function"));
            memory.grow(bytes_of(&joined))?;
            self.pieces.push(joined);
            self.joined_count += 1;
        }
        Ok(())
    }

    pub fn finish(self, columns: &[PgType]) -> Result<Vec<ArrayRef>> {
        match self.pieces.is_empty() {
            true => Ok(columns.iter().map(|ty| new_empty_array(&ty.arrow())).collect()),
            false => joined(&self.pieces),
        }
    }
}

/// The arrays may be small slices of large ones.
fn bytes_of(piece: &[ArrayRef]) -> usize {
    piece.iter().map(|values| values.to_data().get_slice_memory_size().unwrap_or(0)).sum()
}

/// There is at least one piece.
fn joined(pieces: &[Vec<ArrayRef>]) -> Result<Vec<ArrayRef>> {
    let column = |position: usize| concat(&pieces.iter().map(|piece| piece[position].as_ref()).collect::<Vec<_>>());
    (0..pieces[0].len()).map(|position| column(position).map_err(|error| to_error(error.into()))).collect()
}

impl Run<'_> {
    /// # Errors
    /// `53200` when there is no memory left for the row.
    pub fn return_next(&mut self, txn: &TransactionState, output: &Output) -> Result<()> {
        let values = match output {
            Output::Slots(slots) => {
                let values = slots.iter().map(|slot| self.frame.value(*slot)?.to_array().map_err(to_error));
                values.collect::<Result<Vec<_>>>()?
            }
            Output::Row(slot) => match self.frame.value(*slot)? {
                ScalarValue::Struct(record) => record.flatten().1,
                _ => return Err(Error::internal("a function's row is no record")),
            },
        };
        let piece = values.iter().zip(&self.body.columns).map(|(values, ty)| held_as(values, ty));
        self.rows.push(&txn.engine(), piece.collect::<Result<_>>()?)
    }

    /// # Errors
    /// `42804` unless the query has the function's columns.
    pub async fn return_query(&mut self, session: &mut Session, answer: &Answer) -> Result<()> {
        let row = if let [PgType::Row(own)] = &self.body.columns[..] { Some(own) } else { None };
        let fields = row.map(|own| own.attributes().iter().map(|(_, ty)| ty.clone()).collect::<Vec<_>>());
        let columns = fields.as_ref().unwrap_or(&self.body.columns);
        let mismatch = |detail: String| {
            let message = "structure of query does not match function result type";
            Err(Error::new(SqlState::DATATYPE_MISMATCH, message).detail(detail))
        };
        if answer.columns.len() != columns.len() {
            let (found, wanted) = (answer.columns.len(), columns.len());
            return mismatch(format!(
                "Number of returned columns ({found}) does not match expected column count ({wanted})."
            ));
        }
        for (place, (found, wanted)) in (1..).zip(answer.columns.iter().map(|column| &column.ty).zip(columns)) {
            if !found.same_as(wanted) && *found != PgType::Unknown {
                return mismatch(format!(
                    "Returned type {found} does not match expected type {wanted} in column {place}."
                ));
            }
        }
        let scope = Scope::of(session).await?;
        let mut piece = Vec::with_capacity(columns.len());
        for (position, ty) in self.body.columns.iter().enumerate() {
            let mut values = match row {
                Some(own) => answer.packed(own, &scope.around)?,
                None => answer.column(position, ty, &scope.around)?,
            };
            // A column that has its domain already passes, even if an outer join has made it NULL.
            let domain = self.body.column_domains.get(position).copied().flatten();
            let is_met = match row {
                Some(own) => answer.columns.iter().enumerate().all(|(at, column)| column.domain == own.domain_of(at)),
                None => answer.columns[position].domain == domain,
            };
            if !is_met || (row.is_some() && domain.is_some()) {
                values = scope.constrained(session, &values, ty, domain).await?;
            }
            piece.push(values);
        }
        self.rows.push(&session.txn.engine(), piece)
    }
}
