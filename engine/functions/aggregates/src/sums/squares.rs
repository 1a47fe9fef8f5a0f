//! Variances and deviations of exact numbers for many groups or frames, in machine words. The states are those of `moments`.

use super::moments::{states_of, visit_states};
use super::totals::{Total, each_row, prefetch};
use crate::frame_queue::Joinable;
use crate::passes;
use arrow::array::{Array, ArrayRef, BooleanArray};
use datafusion::common::Result;
use datafusion::logical_expr::{EmitTo, GroupsAccumulator};
use functions::raise;
use types::numeric::{Moments, Numbers, Numeric, NumericBuilder, Spread};

#[derive(Clone, Default)]
pub(crate) struct Squares {
    values: Total,
    /// Its count means nothing.
    squares: Total,
}

impl Joinable for Squares {
    fn join(&self, next: &Squares) -> Squares {
        Squares { values: self.values.join(&next.values), squares: self.squares.join(&next.squares) }
    }
}

impl Squares {
    /// Of a row that is not NULL.
    pub fn of(numbers: &Numbers, row: usize) -> Result<Squares> {
        let mut own = Squares::default();
        own.add_row(numbers, row).map(|()| own)
    }

    #[inline(always)]
    fn add_row(&mut self, numbers: &Numbers, row: usize) -> Result<()> {
        if let Some(word) = numbers.word(row) {
            self.squares.add_digits(i128::from(word.digits) * i128::from(word.digits), 2 * word.scale);
        } else {
            let mut alone = Moments::default();
            alone.add(&numbers.get(row).map_err(raise)?.unwrap_or(Numeric::ZERO));
            self.squares.add(&alone.squares());
        }
        self.values.add_row(numbers, row)
    }

    fn parts(&self) -> (u64, Numeric, Numeric) {
        (self.values.count, self.values.unchecked_sum(), self.squares.unchecked_sum())
    }

    pub fn results(groups: &[Squares], spread: Spread) -> Result<ArrayRef> {
        let mut results = NumericBuilder::with_capacity(groups.len());
        for (count, sum, squares) in groups.iter().map(Squares::parts) {
            results.append_option(spread.of(count, &sum, &squares).map_err(raise)?.as_ref());
        }
        Ok(results.finish())
    }
}

pub(super) struct Spreads {
    pub spread: Spread,
    pub groups: Vec<Squares>,
}

impl Spreads {
    fn prepare(&mut self, wanted: &[usize], groups_count: usize) {
        self.groups.resize_with(groups_count, Squares::default);
        prefetch(&self.groups, wanted, |group| &group.values);
        prefetch(&self.groups, wanted, |group| &group.squares);
    }
}

impl GroupsAccumulator for Spreads {
    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        count: usize,
    ) -> Result<()> {
        self.prepare(groups, count);
        let numbers = Numbers::new(&values[0]).map_err(raise)?;
        each_row(groups.len(), values[0].logical_nulls().as_ref(), |row| {
            if passes(filter, row) { self.groups[groups[row]].add_row(&numbers, row) } else { Ok(()) }
        })
    }

    fn merge_batch(&mut self, states: &[ArrayRef], groups: &[usize], groups_count: usize) -> Result<()> {
        self.prepare(groups, groups_count);
        visit_states(states, |row, count, sum, squares| {
            let group = &mut self.groups[groups[row]];
            group.values.count += count;
            group.values.add(sum);
            group.squares.add(squares);
        })
    }

    fn evaluate(&mut self, emit_to: EmitTo) -> Result<ArrayRef> {
        Squares::results(&emit_to.take_needed(&mut self.groups), self.spread)
    }

    fn state(&mut self, emit_to: EmitTo) -> Result<Vec<ArrayRef>> {
        Ok(states_of(emit_to.take_needed(&mut self.groups).iter().map(Squares::parts)))
    }

    fn convert_to_state(&self, values: &[ArrayRef], filter: Option<&BooleanArray>) -> Result<Vec<ArrayRef>> {
        let (mut own, rows) = (Spreads { spread: self.spread, groups: Vec::new() }, Vec::from_iter(0..values[0].len()));
        own.update_batch(values, &rows, filter, rows.len())?;
        own.state(EmitTo::All)
    }

    fn size(&self) -> usize {
        self.groups.capacity() * size_of::<Squares>()
    }
}
