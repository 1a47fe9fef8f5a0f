//! The three accumulators of an aggregate whose state has a fixed size: for one group, for many, and for a moving frame.
//!
//! What leaves a frame is not subtracted: that would keep the rounding of numbers that are gone, and an infinity for ever.

use crate::frame_queue::{FrameQueue, Joinable};
use crate::state::scalars_of;
use arrow::array::{Array, ArrayRef, BooleanArray};
use arrow::buffer::NullBuffer;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{Accumulator, EmitTo, GroupsAccumulator};
use std::fmt::Debug;

pub(crate) trait Fold: Copy + Debug + Send + Sync + 'static {
    /// What is known of some rows. The default is that of none.
    type State: Joinable + Copy + Default + Debug + Send + Sync;

    /// The state of each row by itself. Rows without one are skipped.
    fn rows(arguments: &[ArrayRef], filter: Option<&BooleanArray>)
    -> Result<impl Iterator<Item = Option<Self::State>>>;

    /// Adds each row to the state of its group.
    #[inline]
    fn add_rows(
        groups: &mut [Self::State],
        group_of: impl Fn(usize) -> usize,
        arguments: &[ArrayRef],
        filter: Option<&BooleanArray>,
    ) -> Result<()> {
        for (at, row) in Self::rows(arguments, filter)?.enumerate() {
            if let Some(row) = row {
                let group = &mut groups[group_of(at)];
                *group = group.with_row(&row);
            }
        }
        Ok(())
    }

    fn write(self, groups: &[Self::State]) -> Result<Vec<ArrayRef>>;

    /// The reverse of `write`.
    fn read(self, columns: &[ArrayRef]) -> Result<Vec<Self::State>>;

    fn result(self, group: &Self::State) -> Result<ScalarValue>;

    fn results(self, groups: &[Self::State]) -> Result<ArrayRef>;

    fn accumulator(self) -> Box<dyn Accumulator> {
        Box::new(One { fold: self, all: Default::default(), frame: None })
    }

    fn sliding_accumulator(self) -> Box<dyn Accumulator> {
        Box::new(One { fold: self, all: Default::default(), frame: Some(Box::default()) })
    }

    fn groups_accumulator(self) -> Box<dyn GroupsAccumulator> {
        Box::new(Groups { fold: self, groups: Vec::new() })
    }
}

/// Whether the FILTER of a call lets the row through.
#[inline]
pub fn passes(filter: Option<&BooleanArray>, row: usize) -> bool {
    filter.is_none_or(|filter| filter.is_valid(row) && filter.value(row))
}

/// Narrows the `valid` rows to those that the FILTER of a call lets through. `None` stands for all rows.
pub(crate) fn passing(valid: Option<NullBuffer>, filter: Option<&BooleanArray>) -> Option<NullBuffer> {
    let Some(filter) = filter else { return valid };
    let passed = NullBuffer::union(Some(&NullBuffer::new(filter.values().clone())), filter.nulls());
    NullBuffer::union(valid.as_ref(), passed.as_ref())
}

#[derive(Debug)]
struct One<F: Fold> {
    fold: F,
    /// The rows that never leave.
    all: F::State,
    /// In a moving frame, the rows go here.
    frame: Option<Box<FrameQueue<F::State>>>,
}

impl<F: Fold> One<F> {
    fn whole(&self) -> F::State {
        self.frame.as_ref().and_then(|frame| frame.whole()).map_or(self.all, |rows| self.all.join(&rows))
    }
}

impl<F: Fold> Accumulator for One<F> {
    fn update_batch(&mut self, arguments: &[ArrayRef]) -> Result<()> {
        match &mut self.frame {
            Some(frame) => F::rows(arguments, None)?.flatten().for_each(|row| frame.push(row)),
            None => {
                // A local state can stay in registers.
                let mut all = [self.all];
                F::add_rows(&mut all, |_| 0, arguments, None)?;
                self.all = all[0];
            }
        }
        Ok(())
    }

    fn retract_batch(&mut self, arguments: &[ArrayRef]) -> Result<()> {
        let frame = self.frame.as_mut().expect("only a moving frame loses rows");
        F::rows(arguments, None)?.flatten().for_each(|_| frame.pop());
        Ok(())
    }

    fn supports_retract_batch(&self) -> bool {
        self.frame.is_some()
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.all = self.fold.read(states)?.iter().fold(self.all, |all, part| all.join(part));
        Ok(())
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        scalars_of(&self.fold.write(&[self.whole()])?)
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        self.fold.result(&self.whole())
    }

    fn size(&self) -> usize {
        size_of_val(self) + self.frame.as_ref().map_or(0, |frame| frame.size_bytes())
    }
}

struct Groups<F: Fold> {
    fold: F,
    groups: Vec<F::State>,
}

impl<F: Fold> GroupsAccumulator for Groups<F> {
    fn update_batch(
        &mut self,
        arguments: &[ArrayRef],
        group_indices: &[usize],
        filter: Option<&BooleanArray>,
        groups_count: usize,
    ) -> Result<()> {
        self.groups.resize(groups_count, F::State::default());
        F::add_rows(&mut self.groups, |row| group_indices[row], arguments, filter)
    }

    fn merge_batch(&mut self, states: &[ArrayRef], group_indices: &[usize], groups_count: usize) -> Result<()> {
        self.groups.resize(groups_count, F::State::default());
        for (group, part) in group_indices.iter().zip(self.fold.read(states)?) {
            self.groups[*group] = self.groups[*group].join(&part);
        }
        Ok(())
    }

    fn evaluate(&mut self, emit_to: EmitTo) -> Result<ArrayRef> {
        self.fold.results(&emit_to.take_needed(&mut self.groups))
    }

    fn state(&mut self, emit_to: EmitTo) -> Result<Vec<ArrayRef>> {
        self.fold.write(&emit_to.take_needed(&mut self.groups))
    }

    fn convert_to_state(&self, arguments: &[ArrayRef], filter: Option<&BooleanArray>) -> Result<Vec<ArrayRef>> {
        self.fold.write(&F::rows(arguments, filter)?.map(Option::unwrap_or_default).collect::<Vec<_>>())
    }

    fn size(&self) -> usize {
        self.groups.capacity() * size_of::<F::State>()
    }
}
