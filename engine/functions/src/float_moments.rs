//! Sums, averages and variances of floats: count, sum and the sum of squared differences from the mean, which are kept up as
//! Youngs and Cramer do it, so that values far from zero keep their digits.

use super::arithmetic::unsigned_nan;
use super::float_sums::{check, overflows};
use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, Float64Array, UInt64Array};
use arrow::datatypes::{DataType, Field, FieldRef, Float64Type, UInt64Type};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::utils::format_state_name;
use datafusion::logical_expr::{Accumulator, EmitTo, GroupsAccumulator};
use std::sync::Arc;

#[derive(Debug, Clone, Copy, Default)]
pub struct Moments {
    pub count: u64,
    pub sum: f64,
    pub squares: f64,
    /// The error waits until the sum is asked for, because a frame takes its new rows before the old ones leave.
    overflowed: bool,
}

impl Moments {
    fn of(value: f64) -> Moments {
        // Of one value there is no difference, unless it is none to count with.
        Moments { count: 1, sum: value, squares: if value.is_finite() { 0.0 } else { f64::NAN }, overflowed: false }
    }

    fn add(&mut self, value: f64) {
        if self.count == 0 {
            *self = Moments::of(value);
            return;
        }
        self.count += 1;
        self.overflowed |= overflows(self.sum, value);
        self.sum += value;
        let count = self.count as f64;
        let difference = value * count - self.sum;
        self.squares += difference * difference / (count * (count - 1.0));
    }

    /// Together with what comes after it.
    fn join(self, next: Moments) -> Moments {
        match (self.count, next.count) {
            (0, _) => next,
            (_, 0) => self,
            (before, after) => {
                let (before, after) = (before as f64, after as f64);
                let difference = self.sum / before - next.sum / after;
                Moments {
                    count: self.count + next.count,
                    sum: self.sum + next.sum,
                    squares: self.squares + next.squares + before * after * difference * difference / (before + after),
                    overflowed: self.overflowed || next.overflowed || overflows(self.sum, next.sum),
                }
            }
        }
    }

    fn measured(&self, measure: Measure) -> Result<Option<f64>> {
        let result = measure(self);
        check(self.overflowed || (result.is_some_and(f64::is_infinite) && self.sum.is_finite()))?;
        Ok(result.map(unsigned_nan))
    }
}

/// What is made of them in the end.
pub type Measure = fn(&Moments) -> Option<f64>;

pub fn sum(moments: &Moments) -> Option<f64> {
    (moments.count > 0).then_some(moments.sum)
}

pub fn average(moments: &Moments) -> Option<f64> {
    (moments.count > 0).then(|| (moments.sum + 0.0) / moments.count as f64)
}

pub fn state_fields(name: &str) -> Vec<FieldRef> {
    let field = |part, ty| Arc::new(Field::new(format_state_name(name, part), ty, true));
    vec![field("count", DataType::UInt64), field("sum", DataType::Float64), field("squares", DataType::Float64)]
}

fn values(arrays: &[ArrayRef]) -> impl Iterator<Item = f64> {
    arrays[0].as_primitive::<Float64Type>().iter().flatten()
}

fn states(arrays: &[ArrayRef]) -> impl Iterator<Item = Moments> {
    let (counts, sums) = (arrays[0].as_primitive::<UInt64Type>(), arrays[1].as_primitive::<Float64Type>());
    let squares = arrays[2].as_primitive::<Float64Type>();
    let state = |row| Moments {
        count: counts.value(row),
        sum: sums.value(row),
        squares: squares.value(row),
        overflowed: false,
    };
    (0..counts.len()).map(state)
}

fn state_arrays(groups: &[Moments]) -> Result<Vec<ArrayRef>> {
    check(groups.iter().any(|group| group.overflowed))?;
    Ok(vec![
        Arc::new(groups.iter().map(|group| group.count).collect::<UInt64Array>()),
        Arc::new(groups.iter().map(|group| group.sum).collect::<Float64Array>()),
        Arc::new(groups.iter().map(|group| group.squares).collect::<Float64Array>()),
    ])
}

#[derive(Debug)]
pub struct One {
    measure: Measure,
    moments: Moments,
}

impl One {
    pub fn new(measure: Measure) -> One {
        One { measure, moments: Moments::default() }
    }
}

impl Accumulator for One {
    fn update_batch(&mut self, arrays: &[ArrayRef]) -> Result<()> {
        values(arrays).for_each(|value| self.moments.add(value));
        Ok(())
    }

    fn merge_batch(&mut self, arrays: &[ArrayRef]) -> Result<()> {
        self.moments = states(arrays).fold(self.moments, Moments::join);
        Ok(())
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        state_arrays(&[self.moments])?.iter().map(|state| ScalarValue::try_from_array(state, 0)).collect()
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        Ok(ScalarValue::Float64(self.moments.measured(self.measure)?))
    }

    fn size(&self) -> usize {
        size_of_val(self)
    }
}

/// One of DataFusion's accumulators collects the distinct values. Its state is their list.
#[derive(Debug)]
pub struct Distinct {
    pub measure: Measure,
    pub values: Box<dyn Accumulator>,
}

impl Accumulator for Distinct {
    fn update_batch(&mut self, arrays: &[ArrayRef]) -> Result<()> {
        self.values.update_batch(arrays)
    }

    fn merge_batch(&mut self, arrays: &[ArrayRef]) -> Result<()> {
        self.values.merge_batch(arrays)
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        self.values.state()
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let mut all = One::new(self.measure);
        all.update_batch(&[self.state()?[0].to_array()?.as_list::<i32>().value(0)])?;
        all.evaluate()
    }

    fn size(&self) -> usize {
        size_of_val(self) + self.values.size()
    }
}

pub struct Groups {
    measure: Measure,
    groups: Vec<Moments>,
}

impl Groups {
    pub fn new(measure: Measure) -> Groups {
        Groups { measure, groups: Vec::new() }
    }
}

impl GroupsAccumulator for Groups {
    fn update_batch(
        &mut self,
        arrays: &[ArrayRef],
        group_indices: &[usize],
        filter: Option<&BooleanArray>,
        groups_count: usize,
    ) -> Result<()> {
        self.groups.resize(groups_count, Moments::default());
        let values = arrays[0].as_primitive::<Float64Type>();
        let passes = |row: usize| filter.is_none_or(|filter| filter.is_valid(row) && filter.value(row));
        for (row, group) in group_indices.iter().enumerate() {
            if values.is_valid(row) && passes(row) {
                self.groups[*group].add(values.value(row));
            }
        }
        Ok(())
    }

    fn merge_batch(&mut self, arrays: &[ArrayRef], group_indices: &[usize], groups_count: usize) -> Result<()> {
        self.groups.resize(groups_count, Moments::default());
        for (group, state) in group_indices.iter().zip(states(arrays)) {
            self.groups[*group] = self.groups[*group].join(state);
        }
        Ok(())
    }

    fn evaluate(&mut self, emit_to: EmitTo) -> Result<ArrayRef> {
        let groups = emit_to.take_needed(&mut self.groups);
        Ok(Arc::new(groups.iter().map(|group| group.measured(self.measure)).collect::<Result<Float64Array>>()?))
    }

    fn state(&mut self, emit_to: EmitTo) -> Result<Vec<ArrayRef>> {
        state_arrays(&emit_to.take_needed(&mut self.groups))
    }

    fn convert_to_state(&self, arrays: &[ArrayRef], filter: Option<&BooleanArray>) -> Result<Vec<ArrayRef>> {
        let values = arrays[0].as_primitive::<Float64Type>();
        let passes = |row: usize| filter.is_none_or(|filter| filter.is_valid(row) && filter.value(row));
        let state = |row: usize| match values.is_valid(row) && passes(row) {
            true => Moments::of(values.value(row)),
            false => Moments::default(),
        };
        state_arrays(&(0..values.len()).map(state).collect::<Vec<_>>())
    }

    fn size(&self) -> usize {
        self.groups.capacity() * size_of::<Moments>()
    }
}

/// Over a frame that moves. What leaves it is not subtracted: that would keep the rounding of numbers that are gone, and an
/// infinity for ever. It is a queue in two halves: of the older values it is known what each has together with all behind it
/// in its half, so that one may leave; the younger ones are joined as they come.
#[derive(Debug)]
pub struct Sliding {
    measure: Measure,
    /// The oldest last.
    older: Vec<Moments>,
    younger: Vec<f64>,
    joined: Moments,
}

impl Sliding {
    pub fn new(measure: Measure) -> Sliding {
        Sliding { measure, older: Vec::new(), younger: Vec::new(), joined: Moments::default() }
    }

    fn pop(&mut self) {
        if self.older.is_empty() {
            let mut behind = Moments::default();
            for value in self.younger.drain(..).rev() {
                behind = Moments::of(value).join(behind);
                self.older.push(behind);
            }
            self.joined = Moments::default();
        }
        self.older.pop();
    }
}

impl Accumulator for Sliding {
    fn update_batch(&mut self, arrays: &[ArrayRef]) -> Result<()> {
        for value in values(arrays) {
            self.younger.push(value);
            self.joined.add(value);
        }
        Ok(())
    }

    fn retract_batch(&mut self, arrays: &[ArrayRef]) -> Result<()> {
        values(arrays).for_each(|_| self.pop());
        Ok(())
    }

    fn supports_retract_batch(&self) -> bool {
        true
    }

    /// Frames are not merged.
    fn merge_batch(&mut self, arrays: &[ArrayRef]) -> Result<()> {
        self.update_batch(arrays)
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        Ok(vec![self.evaluate()?])
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let whole = self.older.last().copied().unwrap_or_default().join(self.joined);
        Ok(ScalarValue::Float64(whole.measured(self.measure)?))
    }

    fn size(&self) -> usize {
        size_of_val(self) + self.older.capacity() * size_of::<Moments>() + self.younger.capacity() * size_of::<f64>()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn column(values: &[f64]) -> Vec<ArrayRef> {
        vec![Arc::new(Float64Array::from(values.to_vec()))]
    }

    /// Beside the frame computed anew each time.
    #[test]
    fn what_leaves_a_frame_leaves_no_trace() {
        let values = [1e20, 1.0, f64::INFINITY, 2.5, -7.0, f64::NAN, 3.0, 4.0, 1e300, 5.0, 6.0];
        for width in 1..=4 {
            let mut sums = Sliding::new(sum);
            for (at, value) in values.iter().enumerate() {
                sums.update_batch(&column(&[*value])).unwrap();
                if at >= width {
                    sums.retract_batch(&column(&[values[at - width]])).unwrap();
                }
                let wanted: f64 = values[(at + 1).saturating_sub(width)..=at].iter().sum();
                let wanted = ScalarValue::Float64(Some(wanted)).to_string();
                assert_eq!(sums.evaluate().unwrap().to_string(), wanted, "{width} up to {at}");
            }
        }
        assert_eq!(Sliding::new(sum).evaluate().unwrap(), ScalarValue::Float64(None));
    }

    /// PostgreSQL 15 says 2.5.
    #[test]
    fn values_far_from_zero_keep_their_digits() {
        let variance: Measure = |moments| Some(moments.squares / moments.count as f64);
        let values = [100_000_003.0, 100_000_004.0, 100_000_006.0, 100_000_007.0];
        let mut whole = One::new(variance);
        whole.update_batch(&column(&values)).unwrap();
        assert_eq!(whole.evaluate().unwrap(), ScalarValue::Float64(Some(2.5)));
        let mut parts = Groups::new(variance);
        parts.update_batch(&column(&values), &[0, 0, 1, 1], None, 2).unwrap();
        let mut merged = One::new(variance);
        merged.merge_batch(&parts.state(EmitTo::All).unwrap()).unwrap();
        assert_eq!(merged.evaluate().unwrap(), ScalarValue::Float64(Some(2.5)));
    }
}
