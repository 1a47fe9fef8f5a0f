//! Sums, averages and variances of floats: count, sum and the sum of squared differences from the mean, which are kept up as
//! Youngs and Cramer do it, so that values far from zero keep their digits.

use super::float_sums::{check, overflows};
use super::moments::Moment;
use crate::fold::Fold;
use crate::frame_queue::Joinable;
use crate::state::state_field;
use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, Float64Array, UInt64Array};
use arrow::datatypes::{DataType, FieldRef, Float64Type, UInt64Type};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::Accumulator;
use functions::columns::unsigned_nan;
use std::sync::Arc;
use types::numeric::Spread;

#[derive(Debug, Clone, Copy, Default)]
pub struct Moments {
    count: u64,
    sum: f64,
    squares: f64,
    /// The error waits until the sum is asked for, because a frame takes its new rows before the old ones leave.
    overflowed: bool,
}

impl Moments {
    #[inline]
    fn of(value: f64) -> Moments {
        // Of one value there is no difference, unless it is none to count with.
        Moments { count: 1, sum: value, squares: if value.is_finite() { 0.0 } else { f64::NAN }, overflowed: false }
    }

    fn measured(&self, moment: Moment) -> Result<Option<f64>> {
        let result = match moment {
            _ if self.count == 0 => None,
            Moment::Sum => Some(self.sum),
            Moment::Average => Some((self.sum + 0.0) / self.count as f64),
            Moment::Spread(Spread { sample: true, .. }) if self.count == 1 => None,
            Moment::Spread(Spread { sample, root }) => {
                let variance = self.squares / (self.count - u64::from(sample)) as f64;
                Some(if root { variance.sqrt() } else { variance })
            }
        };
        check(self.overflowed || (result.is_some_and(f64::is_infinite) && self.sum.is_finite()))?;
        Ok(result.map(unsigned_nan))
    }
}

impl Joinable for Moments {
    #[inline]
    fn with_row(&self, row: &Moments) -> Moments {
        if self.count == 0 {
            return *row;
        }
        let (count, sum) = ((self.count + 1) as f64, self.sum + row.sum);
        let difference = row.sum * count - sum;
        let squares = self.squares + difference * difference / (count * (count - 1.0));
        Moments { count: self.count + 1, sum, squares, overflowed: self.overflowed | overflows(self.sum, row.sum) }
    }

    #[inline]
    fn join(&self, next: &Moments) -> Moments {
        match (self.count, next.count) {
            (0, _) => *next,
            (_, 0) => *self,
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
}

pub fn state_fields(name: &str) -> Vec<FieldRef> {
    let field = |part, ty| state_field(name, part, ty);
    vec![field("count", DataType::UInt64), field("sum", DataType::Float64), field("squares", DataType::Float64)]
}

#[derive(Debug, Clone, Copy)]
pub struct OfFloats(pub Moment);

impl Fold for OfFloats {
    type State = Moments;

    fn rows(arrays: &[ArrayRef], filter: Option<&BooleanArray>) -> Result<impl Iterator<Item = Option<Moments>>> {
        let passes = move |row: usize| filter.is_none_or(|filter| filter.is_valid(row) && filter.value(row));
        let values = arrays[0].as_primitive::<Float64Type>().iter().enumerate();
        Ok(values.map(move |(row, value)| value.filter(|_| passes(row)).map(Moments::of)))
    }

    fn result(self, group: &Moments) -> Result<ScalarValue> {
        group.measured(self.0).map(ScalarValue::Float64)
    }

    fn results(self, groups: &[Moments]) -> Result<ArrayRef> {
        Ok(Arc::new(groups.iter().map(|group| group.measured(self.0)).collect::<Result<Float64Array>>()?))
    }

    fn read(self, arrays: &[ArrayRef]) -> Result<Vec<Moments>> {
        let (counts, sums) = (arrays[0].as_primitive::<UInt64Type>(), arrays[1].as_primitive::<Float64Type>());
        let squares = arrays[2].as_primitive::<Float64Type>();
        let state = |row| Moments {
            count: counts.value(row),
            sum: sums.value(row),
            squares: squares.value(row),
            overflowed: false,
        };
        Ok((0..counts.len()).map(state).collect())
    }

    fn write(self, groups: &[Moments]) -> Result<Vec<ArrayRef>> {
        check(groups.iter().any(|group| group.overflowed))?;
        Ok(vec![
            Arc::new(groups.iter().map(|group| group.count).collect::<UInt64Array>()),
            Arc::new(groups.iter().map(|group| group.sum).collect::<Float64Array>()),
            Arc::new(groups.iter().map(|group| group.squares).collect::<Float64Array>()),
        ])
    }
}

/// One of DataFusion's accumulators collects the distinct values. Its state is their list.
#[derive(Debug)]
pub struct Distinct {
    pub moment: Moment,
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
        let mut all = OfFloats(self.moment).accumulator();
        all.update_batch(&[self.state()?[0].to_array()?.as_list::<i32>().value(0)])?;
        all.evaluate()
    }

    fn size(&self) -> usize {
        size_of_val(self) + self.values.size()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use datafusion::logical_expr::EmitTo;

    fn column(values: &[f64]) -> Vec<ArrayRef> {
        vec![Arc::new(Float64Array::from(values.to_vec()))]
    }

    /// Beside the frame computed anew each time.
    #[test]
    fn what_leaves_a_frame_leaves_no_trace() {
        let values = [1e20, 1.0, f64::INFINITY, 2.5, -7.0, f64::NAN, 3.0, 4.0, 1e300, 5.0, 6.0];
        for width in 1..=4 {
            let mut sums = OfFloats(Moment::Sum).sliding_accumulator();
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
        assert_eq!(OfFloats(Moment::Sum).sliding_accumulator().evaluate().unwrap(), ScalarValue::Float64(None));
    }

    /// PostgreSQL 15 says 2.5.
    #[test]
    fn values_far_from_zero_keep_their_digits() {
        let variance = OfFloats(Moment::Spread(Spread { sample: false, root: false }));
        let values = [100_000_003.0, 100_000_004.0, 100_000_006.0, 100_000_007.0];
        let mut whole = variance.accumulator();
        whole.update_batch(&column(&values)).unwrap();
        assert_eq!(whole.evaluate().unwrap(), ScalarValue::Float64(Some(2.5)));
        let mut parts = variance.groups_accumulator();
        parts.update_batch(&column(&values), &[0, 0, 1, 1], None, 2).unwrap();
        let mut merged = variance.accumulator();
        merged.merge_batch(&parts.state(EmitTo::All).unwrap()).unwrap();
        assert_eq!(merged.evaluate().unwrap(), ScalarValue::Float64(Some(2.5)));
    }
}
