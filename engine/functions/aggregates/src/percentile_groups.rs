//! One percentile of floats, for all groups at once. The states are those of `ordered_set`.

use crate::ordered_set::{Choice, check_fraction};
use crate::state::item;
use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, Float64Array, ListArray};
use arrow::buffer::OffsetBuffer;
use arrow::datatypes::{DataType, Float64Type};
use datafusion::common::Result;
use datafusion::logical_expr::{EmitTo, GroupsAccumulator};
use std::sync::Arc;

pub(crate) struct PercentileGroups {
    choice: Choice,
    groups: Vec<Group>,
    /// The capacity of all groups' values.
    capacity: usize,
}

#[derive(Clone, Default)]
struct Group {
    values: Vec<f64>,
    fraction: Option<f64>,
}

impl PercentileGroups {
    pub fn new(choice: Choice) -> PercentileGroups {
        PercentileGroups { choice, groups: Vec::new(), capacity: 0 }
    }

    #[inline]
    fn add(&mut self, group: usize, values: impl IntoIterator<Item = f64>, fractions: &Float64Array, row: usize) {
        let group = &mut self.groups[group];
        if group.fraction.is_none() && fractions.is_valid(row) {
            group.fraction = Some(fractions.value(row));
        }
        let before = group.values.capacity();
        group.values.extend(values);
        self.capacity += group.values.capacity() - before;
    }

    fn take(&mut self, emit: EmitTo) -> Vec<Group> {
        let groups = emit.take_needed(&mut self.groups);
        self.capacity -= groups.iter().map(|group| group.values.capacity()).sum::<usize>();
        groups
    }
}

impl GroupsAccumulator for PercentileGroups {
    fn update_batch(
        &mut self,
        arguments: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        count: usize,
    ) -> Result<()> {
        self.groups.resize(count, Group::default());
        let (values, fractions) = (arguments[0].as_primitive::<Float64Type>(), arguments[1].as_primitive());
        for (row, (group, value)) in groups.iter().zip(values).enumerate() {
            if filter.is_none_or(|filter| filter.is_valid(row) && filter.value(row)) {
                self.add(*group, value, fractions, row);
            }
        }
        Ok(())
    }

    fn merge_batch(&mut self, states: &[ArrayRef], groups: &[usize], count: usize) -> Result<()> {
        self.groups.resize(count, Group::default());
        let (lists, fractions) = (states[0].as_list::<i32>(), states[1].as_primitive());
        let (values, offsets) = (lists.values().as_primitive::<Float64Type>().values(), lists.value_offsets());
        for (row, group) in groups.iter().enumerate().filter(|(row, _)| lists.is_valid(*row)) {
            self.add(*group, values[offsets[row] as usize..offsets[row + 1] as usize].iter().copied(), fractions, row);
        }
        Ok(())
    }

    fn state(&mut self, emit: EmitTo) -> Result<Vec<ArrayRef>> {
        let groups = self.take(emit);
        let offsets = OffsetBuffer::from_lengths(groups.iter().map(|group| group.values.len()));
        let values = Float64Array::from(groups.iter().map(|group| &group.values[..]).collect::<Vec<_>>().concat());
        let lists = ListArray::try_new(item(&DataType::Float64), offsets, Arc::new(values), None)?;
        Ok(vec![Arc::new(lists), Arc::new(groups.iter().map(|group| group.fraction).collect::<Float64Array>())])
    }

    fn convert_to_state(&self, arguments: &[ArrayRef], filter: Option<&BooleanArray>) -> Result<Vec<ArrayRef>> {
        let (mut own, rows) = (PercentileGroups::new(self.choice), Vec::from_iter(0..arguments[0].len()));
        own.update_batch(arguments, &rows, filter, rows.len())?;
        own.state(EmitTo::All)
    }

    fn evaluate(&mut self, emit: EmitTo) -> Result<ArrayRef> {
        let results = self.take(emit).into_iter().map(|Group { mut values, fraction }| {
            fraction.map(check_fraction).transpose()?;
            Ok(fraction.filter(|_| !values.is_empty()).map(|fraction| self.choice.among(&mut values, false, fraction)))
        });
        Ok(Arc::new(results.collect::<Result<Float64Array>>()?))
    }

    fn size(&self) -> usize {
        self.groups.capacity() * size_of::<Group>() + self.capacity * size_of::<f64>()
    }
}
