//! `sum(DISTINCT …)` and `avg(DISTINCT …)` of intervals. Intervals of the same length, such as `1 day` and `24:00:00`, count
//! once, in the form that came first. The state is the list of the distinct values.

use crate::state::{list_of, state_field};
use arrow::array::{ArrayRef, AsArray, IntervalMonthDayNanoArray};
use arrow::datatypes::{DataType, FieldRef, IntervalMonthDayNano, IntervalMonthDayNanoType};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::Accumulator;
use functions::keys::canonical::canonical;
use functions::types::INTERVAL;
use std::collections::HashSet;
use std::sync::Arc;

#[derive(Debug)]
pub(super) struct DistinctIntervals {
    /// Is given each distinct value once.
    inner: Box<dyn Accumulator>,
    /// The canonical forms of `values`.
    seen: HashSet<IntervalMonthDayNano>,
    values: Vec<IntervalMonthDayNano>,
}

impl DistinctIntervals {
    pub(super) fn new(inner: Box<dyn Accumulator>) -> DistinctIntervals {
        DistinctIntervals { inner, seen: HashSet::new(), values: Vec::new() }
    }

    pub(super) fn state_fields(name: &str) -> Vec<FieldRef> {
        vec![state_field(name, "distinct", DataType::new_list(INTERVAL, true))]
    }

    fn add(&mut self, values: &ArrayRef) -> Result<()> {
        let (keys, known_count) = (canonical(values), self.values.len());
        let keys = keys.as_primitive::<IntervalMonthDayNanoType>().iter().flatten();
        for (key, value) in keys.zip(values.as_primitive::<IntervalMonthDayNanoType>().iter().flatten()) {
            if self.seen.insert(key) {
                self.values.push(value);
            }
        }
        self.inner.update_batch(&[array_of(&self.values[known_count..])])
    }
}

impl Accumulator for DistinctIntervals {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.add(&values[0])
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        states[0].as_list::<i32>().iter().flatten().try_for_each(|values| self.add(&values))
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        Ok(vec![list_of(array_of(&self.values))])
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        self.inner.evaluate()
    }

    fn size(&self) -> usize {
        let slots = self.seen.capacity() + self.values.capacity();
        size_of_val(self) + self.inner.size() + slots * size_of::<IntervalMonthDayNano>()
    }
}

fn array_of(values: &[IntervalMonthDayNano]) -> ArrayRef {
    Arc::new(IntervalMonthDayNanoArray::from_iter_values(values.iter().copied()))
}
