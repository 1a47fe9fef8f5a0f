//! `sum` and `avg` of floats. As with `+`, an overflow is an error, a sum of nothing but `-0` is `-0`, and NaN has no sign.
//!
//! The states are those of DataFusion's functions: the sum, which in `avg` follows the count. Continuous aggregates store them.

use crate::state::scalars_of;
use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, Float64Array, UInt64Array};
use arrow::buffer::{BooleanBuffer, NullBuffer};
use arrow::datatypes::{Float64Type, UInt64Type};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{Accumulator, EmitTo, GroupsAccumulator};
use datafusion_functions_aggregate_common::aggregate::groups_accumulator::accumulate::accumulate;
use datafusion_functions_aggregate_common::aggregate::groups_accumulator::nulls::filtered_null_mask;
use functions::columns::unsigned_nan;
use functions::numbers::arithmetic::float_out_of_range;
use functions::raise;
use kernels::Kernels;
use std::ops::Range;
use std::sync::Arc;

#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Measure {
    Sum,
    Average,
}

#[derive(Debug, Clone, Copy)]
pub struct Total {
    pub sum: f64,
    pub count: u64,
}

impl Default for Total {
    /// Adding to `-0` changes no value, not even `-0`.
    fn default() -> Total {
        Total { sum: -0.0, count: 0 }
    }
}

impl Total {
    /// Adds these rows in their order.
    ///
    /// # Errors
    /// 22003 on overflow.
    #[inline]
    pub fn with(mut self, floats: &Float64Array, rows: Range<usize>) -> Result<Total> {
        if floats.null_count() == 0 {
            let sum = floats.values()[rows.clone()].iter().fold(self.sum, |sum, value| sum + value);
            if sum.is_finite() {
                return Ok(Total { sum, count: self.count + rows.len() as u64 });
            }
        }
        let mut overflowed = false;
        rows.filter(|row| floats.is_valid(*row)).for_each(|row| self.add(floats.value(row), 1, &mut overflowed));
        check(overflowed).map(|()| self)
    }

    #[inline]
    pub fn measured(self, measure: Measure) -> Option<f64> {
        (self.count > 0).then(|| match measure {
            Measure::Sum => unsigned_nan(self.sum),
            // PostgreSQL's average starts from a positive zero.
            Measure::Average => unsigned_nan((self.sum + 0.0) / self.count as f64),
        })
    }

    #[inline(always)]
    fn add(&mut self, sum: f64, count: u64, overflowed: &mut bool) {
        if overflows(self.sum, sum) {
            *overflowed = true;
        }
        *self = Total { sum: self.sum + sum, count: self.count + count };
    }
}

#[cold]
fn are_finite(left: f64, right: f64) -> bool {
    left.is_finite() && right.is_finite()
}

/// # Errors
/// 22003 if a computation has `overflowed`.
#[inline]
pub(crate) fn check(overflowed: bool) -> Result<()> {
    if overflowed { Err(raise(float_out_of_range("overflow"))) } else { Ok(()) }
}

#[inline]
pub(super) fn overflows(left: f64, right: f64) -> bool {
    (left + right).is_infinite() && are_finite(left, right)
}

/// Corrects the sign of a `sum` of `values` that a kernel has started from a positive zero.
#[inline]
pub fn signed(sum: f64, mut values: impl Iterator<Item = f64>) -> f64 {
    if sum == 0.0 && values.all(f64::is_sign_negative) { -0.0 } else { sum }
}

/// As an `Accumulator` it has one group.
#[derive(Debug)]
pub(super) struct FloatSums {
    measure: Measure,
    groups: Vec<Total>,
}

impl FloatSums {
    pub fn new(measure: Measure, groups_count: usize) -> FloatSums {
        FloatSums { measure, groups: vec![Total::default(); groups_count] }
    }

    fn merge(&mut self, states: &[ArrayRef], group_of: impl Fn(usize) -> usize) -> Result<()> {
        let counts = states[0].as_primitive_opt::<UInt64Type>();
        let (sums, mut overflowed) = (states[states.len() - 1].as_primitive::<Float64Type>(), false);
        for (row, sum) in sums.iter().enumerate() {
            if let Some(sum) = sum {
                self.groups[group_of(row)].add(sum, counts.map_or(1, |counts| counts.value(row)), &mut overflowed);
            }
        }
        check(overflowed)
    }

    fn states(&self, counts: impl Iterator<Item = u64>, sums: Float64Array) -> Vec<ArrayRef> {
        match self.measure {
            Measure::Sum => vec![Arc::new(sums)],
            Measure::Average => vec![Arc::new(UInt64Array::from_iter_values(counts)), Arc::new(sums)],
        }
    }

    fn states_of(&self, groups: &[Total]) -> Vec<ArrayRef> {
        self.states(groups.iter().map(|total| total.count), results(groups, Measure::Sum))
    }
}

fn results(groups: &[Total], measure: Measure) -> Float64Array {
    let nulls = NullBuffer::new(BooleanBuffer::collect_bool(groups.len(), |at| groups[at].count > 0));
    let values = groups.iter().map(|total| total.measured(measure).unwrap_or_default());
    Float64Array::new(values.collect(), (nulls.null_count() > 0).then_some(nulls))
}

impl Accumulator for FloatSums {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        let (floats, total) = (values[0].as_primitive::<Float64Type>(), &mut self.groups[0]);
        let sum = match floats.null_count() {
            0 => Kernels::best().sum_f64(floats.values()),
            _ => arrow::compute::sum(floats).unwrap_or_default(),
        };
        let sum = total.sum + signed(sum, floats.iter().flatten());
        *total = match sum.is_finite() || total.sum.is_nan() {
            true => Total { sum, count: total.count + (floats.len() - floats.null_count()) as u64 },
            false => total.with(floats, 0..floats.len())?,
        };
        Ok(())
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.merge(states, |_| 0)
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        scalars_of(&self.states_of(&self.groups))
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        Ok(ScalarValue::Float64(self.groups[0].measured(self.measure)))
    }

    fn size(&self) -> usize {
        GroupsAccumulator::size(self)
    }
}

impl GroupsAccumulator for FloatSums {
    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        group_indices: &[usize],
        filter: Option<&BooleanArray>,
        groups_count: usize,
    ) -> Result<()> {
        self.groups.resize(groups_count, Total::default());
        let (groups, floats, mut overflowed) = (&mut self.groups[..], values[0].as_primitive::<Float64Type>(), false);
        accumulate(group_indices, floats, filter, |group, value| groups[group].add(value, 1, &mut overflowed));
        check(overflowed)
    }

    fn merge_batch(&mut self, states: &[ArrayRef], group_indices: &[usize], groups_count: usize) -> Result<()> {
        self.groups.resize(groups_count, Total::default());
        self.merge(states, |row| group_indices[row])
    }

    fn evaluate(&mut self, emit_to: EmitTo) -> Result<ArrayRef> {
        Ok(Arc::new(results(&emit_to.take_needed(&mut self.groups), self.measure)))
    }

    fn state(&mut self, emit_to: EmitTo) -> Result<Vec<ArrayRef>> {
        let groups = emit_to.take_needed(&mut self.groups);
        Ok(self.states_of(&groups))
    }

    fn convert_to_state(&self, values: &[ArrayRef], filter: Option<&BooleanArray>) -> Result<Vec<ArrayRef>> {
        let floats = values[0].as_primitive::<Float64Type>();
        let sums = Float64Array::new(floats.values().clone(), filtered_null_mask(filter, floats));
        Ok(self.states((0..sums.len()).map(|row| u64::from(sums.is_valid(row))), sums.clone()))
    }

    fn size(&self) -> usize {
        size_of_val(self) + self.groups.capacity() * size_of::<Total>()
    }

    fn shrink_to_fit(&mut self) {
        self.groups.shrink_to_fit();
    }
}
