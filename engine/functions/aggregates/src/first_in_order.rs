//! `first_value(x ORDER BY …)`, which `DISTINCT ON` becomes, for all groups at once. DataFusion keeps a list of scalars for each group;
//! the states here are the same: the value, its sort keys, and whether there is one.

use crate::passes;
use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, UInt32Array, new_null_array};
use arrow::compute::{LexicographicalComparator, SortColumn, SortOptions, concat, take, take_arrays};
use arrow::datatypes::DataType;
use arrow::row::{RowConverter, Rows, SortField};
use datafusion::common::Result;
use datafusion::logical_expr::{EmitTo, GroupsAccumulator};
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;
use std::sync::Arc;

/// The candidate of a group that has had no row. Its value and its keys are NULL.
const UNSET: u32 = 0;
/// Beaten candidates are dropped when they outnumber the groups by so many.
const BEATEN_MAX: usize = 4096;

/// A candidate is a row that was the first of its group when it came.
pub struct FirstInOrder {
    options: Vec<SortOptions>,
    converter: RowConverter,
    /// The sort keys of the candidates, as bytes that compare as they do.
    keys: Rows,
    /// Their values, in pieces.
    values: Vec<ArrayRef>,
    values_bytes: usize,
    /// The best candidate of each group.
    best: Vec<u32>,
    /// While a batch is read, the place of each group among that batch's groups.
    places: Vec<Option<u32>>,
}

impl FirstInOrder {
    pub fn of(function: &AggregateFunctionExpr) -> Option<FirstInOrder> {
        if function.order_bys().is_empty() || function.ignore_nulls() {
            return None;
        }
        let state = function.state_fields().ok()?;
        let [value, keys @ .., _] = &state[..] else { return None };
        let is_flat = |ty: &DataType| !ty.is_nested() && !matches!(ty, DataType::Dictionary(..) | DataType::Null);
        if keys.len() != function.order_bys().len() || !state.iter().all(|field| is_flat(field.data_type())) {
            return None;
        }
        let keys = keys.iter().zip(function.order_bys()).map(|(key, order)| (key.data_type().clone(), order.options));
        FirstInOrder::new(value.data_type(), &keys.collect::<Vec<_>>()).ok()
    }

    fn new(value: &DataType, keys: &[(DataType, SortOptions)]) -> Result<FirstInOrder> {
        let fields = keys.iter().map(|(ty, options)| SortField::new_with_options(ty.clone(), *options));
        let converter = RowConverter::new(fields.collect())?;
        let nulls = keys.iter().map(|(ty, _)| new_null_array(ty, 1)).collect::<Vec<_>>();
        Ok(FirstInOrder {
            options: keys.iter().map(|(_, options)| *options).collect(),
            keys: converter.convert_columns(&nulls)?,
            converter,
            values: vec![new_null_array(value, 1)],
            values_bytes: 0,
            best: Vec::new(),
            places: Vec::new(),
        })
    }

    /// The first row of each group that the batch has. Of equal rows, the earlier one is first.
    fn firsts(&mut self, keys: &[ArrayRef], groups: &[usize], filter: Option<&BooleanArray>) -> Result<UInt32Array> {
        let column =
            |(key, options): (&ArrayRef, &SortOptions)| SortColumn { values: Arc::clone(key), options: Some(*options) };
        let order =
            LexicographicalComparator::try_new(&keys.iter().zip(&self.options).map(column).collect::<Vec<_>>())?;
        let mut firsts = Vec::<u32>::new();
        for (row, group) in groups.iter().enumerate().filter(|(row, _)| passes(filter, *row)) {
            match self.places[*group] {
                Some(place) => {
                    let first = &mut firsts[place as usize];
                    if order.compare(row, *first as usize).is_lt() {
                        *first = row as u32;
                    }
                }
                None => {
                    self.places[*group] = Some(firsts.len() as u32);
                    firsts.push(row as u32);
                }
            }
        }
        firsts.iter().for_each(|row| self.places[groups[*row as usize]] = None);
        Ok(firsts.into())
    }

    fn values_of(&self, candidates: Vec<u32>) -> Result<ArrayRef> {
        let all = concat(&self.values.iter().map(|piece| piece.as_ref()).collect::<Vec<_>>())?;
        copied(&all, candidates)
    }

    fn drop_beaten(&mut self) -> Result<()> {
        let mut kept = vec![UNSET];
        for best in self.best.iter_mut().filter(|best| **best != UNSET) {
            kept.push(std::mem::replace(best, kept.len() as u32));
        }
        let mut keys = self.converter.empty_rows(kept.len(), 0);
        kept.iter().for_each(|candidate| keys.push(self.keys.row(*candidate as usize)));
        let values = self.values_of(kept)?;
        (self.keys, self.values_bytes, self.values) = (keys, values.get_array_memory_size(), vec![values]);
        Ok(())
    }

    fn take_best(&mut self, emit_to: EmitTo) -> Vec<u32> {
        assert!(matches!(emit_to, EmitTo::All), "our aggregation emits all groups together");
        self.places = Vec::new();
        std::mem::take(&mut self.best)
    }
}

/// These rows, without a hold on the bytes of the others.
pub(crate) fn copied(values: &ArrayRef, rows: Vec<u32>) -> Result<ArrayRef> {
    let taken = take(values, &UInt32Array::from(rows), None)?;
    Ok(match taken.data_type() {
        DataType::BinaryView => Arc::new(taken.as_binary_view().gc()),
        DataType::Utf8View => Arc::new(taken.as_string_view().gc()),
        _ => taken,
    })
}

impl GroupsAccumulator for FirstInOrder {
    fn update_batch(
        &mut self,
        arguments: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        groups_count: usize,
    ) -> Result<()> {
        self.best.resize(groups_count, UNSET);
        self.places.resize(groups_count, None);
        let keys = &arguments[1..=self.options.len()];
        let firsts = self.firsts(keys, groups, filter)?;
        let keys = self.converter.convert_columns(&take_arrays(keys, &firsts, None)?)?;
        let mut winners = Vec::new();
        for (row, key) in firsts.values().iter().zip(&keys) {
            let best = &mut self.best[groups[*row as usize]];
            if *best == UNSET || key < self.keys.row(*best as usize) {
                *best = self.keys.num_rows() as u32;
                self.keys.push(key);
                winners.push(*row);
            }
        }
        if !winners.is_empty() {
            let piece = copied(&arguments[0], winners)?;
            self.values_bytes += piece.get_array_memory_size();
            self.values.push(piece);
        }
        if self.keys.num_rows() > 2 * groups_count + BEATEN_MAX {
            self.drop_beaten()?;
        }
        Ok(())
    }

    fn merge_batch(&mut self, states: &[ArrayRef], groups: &[usize], groups_count: usize) -> Result<()> {
        let are_set = states[self.options.len() + 1].as_boolean();
        self.update_batch(states, groups, Some(are_set), groups_count)
    }

    fn evaluate(&mut self, emit_to: EmitTo) -> Result<ArrayRef> {
        let best = self.take_best(emit_to);
        let values = self.values_of(best)?;
        self.drop_beaten()?;
        Ok(values)
    }

    fn state(&mut self, emit_to: EmitTo) -> Result<Vec<ArrayRef>> {
        let keys = self.converter.convert_rows(self.best.iter().map(|best| self.keys.row(*best as usize)))?;
        let are_set = BooleanArray::from(self.best.iter().map(|best| *best != UNSET).collect::<Vec<_>>());
        Ok([vec![self.evaluate(emit_to)?], keys, vec![Arc::new(are_set) as ArrayRef]].concat())
    }

    fn convert_to_state(&self, arguments: &[ArrayRef], filter: Option<&BooleanArray>) -> Result<Vec<ArrayRef>> {
        let are_set: Vec<bool> = (0..arguments[0].len()).map(|row| passes(filter, row)).collect();
        Ok([arguments, &[Arc::new(BooleanArray::from(are_set)) as ArrayRef]].concat())
    }

    fn size(&self) -> usize {
        let groups_bytes = self.best.capacity() * size_of::<u32>() + self.places.capacity() * size_of::<Option<u32>>();
        self.keys.size() + self.values_bytes + groups_bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use arrow::array::{Int32Array, StringViewArray};
    use proptest::prelude::*;
    use std::cmp::Reverse;

    const GROUPS: usize = 40;

    /// A group, a value, two sort keys, and whether the filter lets the row through.
    type Row = (usize, Option<String>, Option<String>, Option<i32>, bool);

    /// Texts ascending with NULL first, then numbers descending with NULL last: as Rust orders these.
    fn accumulator() -> FirstInOrder {
        let keys =
            [(DataType::Utf8View, SortOptions::new(false, true)), (DataType::Int32, SortOptions::new(true, false))];
        FirstInOrder::new(&DataType::Utf8View, &keys).unwrap()
    }

    fn add(accumulator: &mut FirstInOrder, rows: &[Row]) {
        let arguments: [ArrayRef; 3] = [
            Arc::new(rows.iter().map(|row| row.1.as_deref()).collect::<StringViewArray>()),
            Arc::new(rows.iter().map(|row| row.2.as_deref()).collect::<StringViewArray>()),
            Arc::new(rows.iter().map(|row| row.3).collect::<Int32Array>()),
        ];
        let groups = rows.iter().map(|row| row.0).collect::<Vec<_>>();
        let filter = BooleanArray::from(rows.iter().map(|row| row.4).collect::<Vec<_>>());
        accumulator.update_batch(&arguments, &groups, Some(&filter), GROUPS).unwrap();
    }

    proptest! {
        #[test]
        fn each_group_gets_its_first_row_through_states(batches in prop::collection::vec(prop::collection::vec((
            0..GROUPS,
            prop::option::of("[a-z]{0,20}"),
            prop::option::of("(a long common beginning)?[ab]?"),
            prop::option::of(-3..3_i32),
            any::<bool>(),
        ), 0..60), 1..8)) {
            let (mut partial, mut merged) = (accumulator(), accumulator());
            for some in batches.chunks(3) {
                for (at, rows) in some.iter().enumerate() {
                    add(&mut partial, rows);
                    if at == 1 {
                        partial.drop_beaten().unwrap();
                    }
                }
                merged.merge_batch(&partial.state(EmitTo::All).unwrap(), &Vec::from_iter(0..GROUPS), GROUPS).unwrap();
            }
            let found = merged.evaluate(EmitTo::All).unwrap();
            for (group, found) in found.as_string_view().iter().enumerate() {
                let rows = batches.iter().flatten().filter(|row| row.0 == group && row.4);
                let first = rows.min_by_key(|row| (row.2.clone(), Reverse(row.3)));
                prop_assert_eq!(found, first.and_then(|row| row.1.as_deref()));
            }
        }
    }

    #[test]
    fn rows_that_keep_beating_each_other_take_bounded_memory() {
        let mut accumulator = accumulator();
        for key in 0..1000 {
            add(
                &mut accumulator,
                &Vec::from_iter((0..GROUPS).map(|group| (group, Some(key.to_string()), None, Some(key), true))),
            );
            assert!(accumulator.keys.num_rows() <= 2 * GROUPS + BEATEN_MAX);
        }
        let found = accumulator.evaluate(EmitTo::All).unwrap();
        assert!(found.as_string_view().iter().all(|value| value == Some("999")));
    }
}
