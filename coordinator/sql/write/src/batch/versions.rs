//! The versions that the statements of a batch make of their rows, computed in memory.
//!
//! Each round applies the next statement of every row, so the expressions run over columns. The rows are sorted by their number of
//! statements, and so those of a round are always the first ones. Only the columns that are set get new values.

use super::count_bytes;
use crate::assign::{RowCoercion, internal};
use arrow::array::{Array, ArrayRef, AsArray, RecordBatch, UInt32Array};
use arrow::compute::{concat, interleave, take};
use lowering::Ready;
use proto::Result;
use proto::footprint::{array_bytes, bytes_of};
use std::ops::Range;
use std::sync::Arc;

/// After so many rounds, the batch can be cancelled, and other sessions get the thread.
const UNINTERRUPTED_ROUNDS_MAX: usize = 256;

/// What a statement does with its row. The expressions read that row, and then the columns that come with the statement.
pub(super) struct Rule<'a> {
    pub condition: Ready,
    pub values: Ready,
    /// The positions of the columns that get the `values`.
    pub places: &'a [usize],
    pub coercion: &'a RowCoercion<'a>,
}

#[derive(Clone, Copy)]
pub(super) struct Version {
    /// The incoming row that has made it.
    pub number: u32,
    /// The position of its row among the first versions.
    pub row: u32,
    /// Where the columns that are set have its values. They begin with the first versions.
    pub place: u32,
}

pub(super) struct Versions {
    first: RecordBatch,
    /// The values of all versions, for each column that is set, with its position.
    set: Vec<(usize, ArrayRef)>,
    /// All but the first ones.
    pub later: Vec<Version>,
}

impl Rule<'_> {
    /// `numbers` has, for each of the `first` rows, the incoming rows that meet it, in their order. Longer lists come first.
    /// `incoming` are their columns.
    ///
    /// # Errors
    /// Those of the expressions; `54000` if the new values are too large together.
    pub async fn apply(&self, first: RecordBatch, numbers: &[&[u32]], incoming: &[ArrayRef]) -> Result<Versions> {
        let (mut order, mut rounds) = (Vec::<u32>::new(), Vec::new());
        for round in 0..numbers.first().map_or(0, |longest| longest.len()) {
            let start = order.len();
            order.extend(numbers.iter().map_while(|own| own.get(round)));
            rounds.push(start..order.len());
        }
        let order = UInt32Array::from(order);
        let incoming = incoming.iter().map(|column| take(column, &order, None).map_err(internal));
        let incoming = incoming.collect::<Result<Vec<_>>>()?;

        let (mut current, mut later, mut bytes) = (first.columns().to_vec(), Vec::<Version>::new(), 0);
        let mut parts = self.places.iter().map(|at| vec![Arc::clone(first.column(*at))]).collect::<Vec<_>>();
        for (count, round) in (1_usize..).zip(rounds) {
            let start = round.start;
            let (changed, values) = self.round(&mut current, &incoming, round)?;
            for row in changed {
                let place = (first.num_rows() + later.len()) as u32;
                later.push(Version { number: order.value(start + row as usize), row, place });
            }
            for (all, values) in parts.iter_mut().zip(values) {
                count_bytes(&mut bytes, array_bytes(values.as_ref()))?;
                all.push(values);
            }
            if count.is_multiple_of(UNINTERRUPTED_ROUNDS_MAX) {
                tokio::task::yield_now().await;
            }
        }
        let mut set = Vec::new();
        for (at, all) in self.places.iter().zip(&parts) {
            set.push((*at, concat(&all.iter().map(|part| part.as_ref()).collect::<Vec<_>>()).map_err(internal)?));
        }
        Ok(Versions { first, set, later })
    }

    /// Applies a `part` of the incoming rows to as many `current` ones. Returns the rows that have changed, and their new values.
    fn round(
        &self,
        current: &mut [ArrayRef],
        incoming: &[ArrayRef],
        part: Range<usize>,
    ) -> Result<(Vec<u32>, Vec<ArrayRef>)> {
        let count = part.len();
        let input = |at: usize| match at.checked_sub(current.len()) {
            None => current[at].slice(0, count),
            Some(at) => incoming[at].slice(part.start, count),
        };
        let holds = self.condition.evaluate(|at| Ok(input(at)), count)?.remove(0);
        let holds = holds.as_boolean().iter().map(|holds| holds == Some(true));
        let changed = (0_u32..).zip(holds).filter_map(|(row, holds)| holds.then_some(row)).collect::<Vec<_>>();
        if changed.is_empty() {
            return Ok((changed, Vec::new()));
        }
        // A value of SET must not fail for a row that WHERE leaves out.
        let some = (changed.len() < count).then(|| UInt32Array::from(changed.clone()));
        let narrowed = |at: usize| match &some {
            Some(rows) => take(&input(at), rows, None).map_err(internal),
            None => Ok(input(at)),
        };
        let mut values = self.values.evaluate(narrowed, changed.len())?;
        let mut sources = (0..count).map(|row| (0_usize, row)).collect::<Vec<_>>();
        for (at, row) in changed.iter().enumerate() {
            sources[*row as usize] = (1, at);
        }
        for (at, new) in self.places.iter().zip(&mut values) {
            *new = self.coercion.column(*at, new)?;
            current[*at] = match some {
                Some(_) => interleave(&[current[*at].as_ref(), new.as_ref()], &sources).map_err(internal)?,
                None => Arc::clone(new),
            };
        }
        Ok((changed, values))
    }
}

impl Versions {
    /// Whether any version has a NULL that it may have got in this column.
    pub fn sets_null(&self, column: usize) -> bool {
        self.set.iter().any(|(at, values)| *at == column && values.logical_null_count() > 0)
    }

    /// Whole rows. Their generated columns are those of their first versions.
    ///
    /// # Errors
    /// `54000` if they would be too large together.
    pub fn rows(&self, wanted: &[Version]) -> Result<RecordBatch> {
        self.check_size(wanted)?;
        let rows = UInt32Array::from_iter_values(wanted.iter().map(|version| version.row));
        let places = UInt32Array::from_iter_values(wanted.iter().map(|version| version.place));
        let columns = self.first.columns().iter().enumerate().map(|(at, first)| {
            match self.set.iter().find(|(own, _)| *own == at) {
                Some((_, values)) => take(values, &places, None),
                None => take(first, &rows, None),
            }
        });
        let columns = columns.collect::<Result<Vec<_>, _>>().map_err(internal)?;
        RecordBatch::try_new(self.first.schema(), columns).map_err(internal)
    }

    /// Each version repeats the columns that its row keeps.
    fn check_size(&self, wanted: &[Version]) -> Result<()> {
        let mut counts = vec![0_usize; self.first.num_rows()];
        wanted.iter().for_each(|version| counts[version.row as usize] += 1);
        let (mut start, mut bytes) = (0, 0);
        for alike in counts.chunk_by(|a, b| a == b) {
            count_bytes(&mut bytes, alike[0] * bytes_of(&self.first.slice(start, alike.len())))?;
            start += alike.len();
        }
        Ok(())
    }
}
