//! `first_value` without an order, for all groups at once. It gives each group of numerics, intervals or `jsonb` the value that it shows.
//! DataFusion keeps an accumulator for each group; the states here are the same: the value, and whether there is one.

use crate::first_in_order::copied;
use crate::passes;
use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, new_null_array};
use arrow::compute::interleave;
use arrow::datatypes::DataType;
use datafusion::common::Result;
use datafusion::logical_expr::{EmitTo, GroupsAccumulator};
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;
use std::sync::Arc;

/// The place of a group that has had no row.
const UNSET: (usize, usize) = (0, 0);

pub struct FirstValues {
    /// One NULL, and then the values that each batch has added.
    pieces: Vec<ArrayRef>,
    pieces_bytes: usize,
    /// The piece and the row of each group's value.
    places: Vec<(usize, usize)>,
    set_count: usize,
}

impl FirstValues {
    pub fn of(function: &AggregateFunctionExpr) -> Option<FirstValues> {
        let ty = function.field().data_type().clone();
        let is_flat = ty.is_primitive() || matches!(ty, DataType::BinaryView | DataType::Binary | DataType::Utf8);
        let is_plain = function.order_bys().is_empty() && !function.ignore_nulls();
        (is_flat && is_plain && function.state_fields().ok()?.len() == 2).then(|| FirstValues {
            pieces: vec![new_null_array(&ty, 1)],
            pieces_bytes: 0,
            places: Vec::new(),
            set_count: 0,
        })
    }
}

impl GroupsAccumulator for FirstValues {
    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        of_rows: &[usize],
        filter: Option<&BooleanArray>,
        groups_count: usize,
    ) -> Result<()> {
        self.places.resize(groups_count, UNSET);
        // Usually only the new groups lack a value, and the places of the others need no look.
        let are_last =
            self.places[self.set_count..].iter().take(of_rows.len()).filter(|place| **place == UNSET).count()
                == groups_count - self.set_count;
        let (first_unset, mut rows) = (if are_last { self.set_count } else { 0 }, Vec::new());
        for (row, group) in of_rows.iter().enumerate() {
            if *group >= first_unset && self.places[*group] == UNSET && passes(filter, row) {
                self.places[*group] = (self.pieces.len(), rows.len());
                rows.push(row as u32);
            }
        }
        if rows.is_empty() {
            return Ok(());
        }
        let piece = copied(&values[0], rows)?;
        self.set_count += piece.len();
        self.pieces_bytes += piece.get_array_memory_size();
        self.pieces.push(piece);
        Ok(())
    }

    fn merge_batch(&mut self, states: &[ArrayRef], groups: &[usize], groups_count: usize) -> Result<()> {
        self.update_batch(states, groups, Some(states[1].as_boolean()), groups_count)
    }

    fn evaluate(&mut self, emit_to: EmitTo) -> Result<ArrayRef> {
        Ok(self.state(emit_to)?.swap_remove(0))
    }

    fn state(&mut self, emit_to: EmitTo) -> Result<Vec<ArrayRef>> {
        let places = emit_to.take_needed(&mut self.places);
        let values = interleave(&self.pieces.iter().map(|piece| piece.as_ref()).collect::<Vec<_>>(), &places)?;
        let are_set = BooleanArray::from(places.iter().map(|place| *place != UNSET).collect::<Vec<_>>());
        self.set_count -= are_set.true_count();
        if self.places.is_empty() {
            self.pieces.truncate(1);
            self.pieces_bytes = 0;
        }
        Ok(vec![values, Arc::new(are_set)])
    }

    fn convert_to_state(&self, values: &[ArrayRef], filter: Option<&BooleanArray>) -> Result<Vec<ArrayRef>> {
        let are_set: Vec<bool> = (0..values[0].len()).map(|row| passes(filter, row)).collect();
        Ok(vec![Arc::clone(&values[0]), Arc::new(BooleanArray::from(are_set))])
    }

    fn size(&self) -> usize {
        self.pieces_bytes + self.places.capacity() * size_of::<(usize, usize)>()
    }
}
