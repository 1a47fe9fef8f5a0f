//! `min` and `max` of intervals and of arrays of them, by their length: a month has 30 days, a day 24 hours. Of equally long
//! ones the later row wins, as in PostgreSQL. The state is the result so far. Arrays of floats are compared here too.

use crate::frame_queue::{FrameQueue, Joinable, joined};
use arrow::array::{Array, ArrayRef, make_comparator};
use arrow::compute::SortOptions;
use arrow::datatypes::DataType;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::Accumulator;
use functions::keys::canonical::canonical;
use std::cmp::Ordering;

#[derive(Debug)]
pub(crate) struct IntervalExtreme {
    ty: DataType,
    /// How a value that loses compares with the winner.
    loses: Ordering,
    rows: Rows,
}

#[derive(Debug)]
enum Rows {
    /// Only the winner is kept.
    Growing(Option<Box<Candidate>>),
    Moving(Box<FrameQueue<Candidate>>),
}

#[derive(Debug, Clone)]
struct Candidate {
    value: ScalarValue,
    /// Its canonical form.
    key: ScalarValue,
    loses: Ordering,
}

impl Joinable for Candidate {
    fn join(&self, next: &Candidate) -> Candidate {
        if next.key.partial_cmp(&self.key) == Some(self.loses) { self.clone() } else { next.clone() }
    }
}

impl IntervalExtreme {
    /// `moves`: rows will be taken out again.
    pub fn new(ty: &DataType, greatest: bool, moves: bool) -> IntervalExtreme {
        let rows = if moves { Rows::Moving(Box::default()) } else { Rows::Growing(None) };
        IntervalExtreme { ty: ty.clone(), loses: if greatest { Ordering::Less } else { Ordering::Greater }, rows }
    }
}

impl Accumulator for IntervalExtreme {
    fn update_batch(&mut self, arrays: &[ArrayRef]) -> Result<()> {
        let (values, keys, loses) = (&arrays[0], canonical(&arrays[0]), self.loses);
        let candidate = |row: usize| -> Result<Candidate> {
            let scalar = |array: &ArrayRef| ScalarValue::try_from_array(array, row).map(ScalarValue::compacted);
            Ok(Candidate { value: scalar(values)?, key: scalar(&keys)?, loses })
        };
        let known = (0..values.len()).filter(|row| values.is_valid(*row));
        match &mut self.rows {
            Rows::Growing(winner) => {
                let compare = make_comparator(&keys, &keys, SortOptions { descending: false, nulls_first: false })?;
                if let Some(row) = known.reduce(|best, row| if compare(row, best) == loses { best } else { row }) {
                    *winner = joined(winner.as_deref(), Some(&candidate(row)?)).map(Box::new);
                }
            }
            Rows::Moving(queue) => {
                for row in known {
                    queue.push(candidate(row)?);
                }
            }
        }
        Ok(())
    }

    fn retract_batch(&mut self, arrays: &[ArrayRef]) -> Result<()> {
        if let Rows::Moving(queue) = &mut self.rows {
            (arrays[0].null_count()..arrays[0].len()).for_each(|_| queue.pop());
        }
        Ok(())
    }

    fn supports_retract_batch(&self) -> bool {
        matches!(self.rows, Rows::Moving(_))
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.update_batch(states)
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        Ok(vec![self.evaluate()?])
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let winner = match &self.rows {
            Rows::Growing(winner) => winner.as_ref().map(|winner| winner.value.clone()),
            Rows::Moving(queue) => queue.whole().map(|winner| winner.value),
        };
        winner.map_or_else(|| ScalarValue::try_from(&self.ty), Ok)
    }

    fn size(&self) -> usize {
        let rows = match &self.rows {
            Rows::Growing(winner) => winner.as_ref().map_or(0, |winner| winner.value.size() + winner.key.size()),
            Rows::Moving(queue) => queue.size_bytes(),
        };
        size_of_val(self) + rows
    }
}
