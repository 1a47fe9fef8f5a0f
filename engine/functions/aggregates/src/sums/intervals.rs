//! Sums and averages of intervals, part by part, as PostgreSQL adds and divides them. The state is the sum, which in `avg` is
//! followed by the count.

use super::float_sums::Measure;
use crate::fold::{Fold, passes};
use crate::frame_queue::Joinable;
use crate::state::state_field;
use arrow::array::{ArrayRef, AsArray, BooleanArray, Int64Array, IntervalMonthDayNanoArray};
use arrow::datatypes::{DataType, FieldRef, Int64Type, IntervalMonthDayNano, IntervalMonthDayNanoType};
use datafusion::common::{Result, ScalarValue};
use functions::raise;
use functions::time::interval_arithmetic::{added, interval_out_of_range, scaled_interval};
use std::sync::Arc;

#[derive(Debug, Clone, Copy, Default)]
pub struct Total {
    sum: IntervalMonthDayNano,
    count: i64,
    /// The error waits until the sum is asked for, because a frame takes its new rows before the old ones leave.
    overflowed: bool,
}

impl Total {
    fn measured(&self, measure: Measure) -> Result<Option<IntervalMonthDayNano>> {
        match measure {
            _ if self.overflowed => Err(raise(interval_out_of_range())),
            _ if self.count == 0 => Ok(None),
            Measure::Sum => Ok(Some(self.sum)),
            Measure::Average => Ok(scaled_interval(self.sum, |part| part / self.count as f64)),
        }
    }
}

impl Joinable for Total {
    #[inline]
    fn join(&self, next: &Total) -> Total {
        let sum = added(self.sum, next.sum, 1).filter(|_| !self.overflowed && !next.overflowed);
        Total { sum: sum.unwrap_or_default(), count: self.count + next.count, overflowed: sum.is_none() }
    }
}

pub fn average_state_fields(name: &str) -> Vec<FieldRef> {
    vec![state_field(name, "sum", functions::types::INTERVAL), state_field(name, "count", DataType::Int64)]
}

#[derive(Debug, Clone, Copy)]
pub struct OfIntervals(pub Measure);

impl Fold for OfIntervals {
    type State = Total;

    fn rows(arrays: &[ArrayRef], filter: Option<&BooleanArray>) -> Result<impl Iterator<Item = Option<Total>>> {
        let values = arrays[0].as_primitive::<IntervalMonthDayNanoType>().iter().enumerate();
        let alone = |sum| Total { sum, count: 1, overflowed: false };
        Ok(values.map(move |(row, value)| value.filter(|_| passes(filter, row)).map(alone)))
    }

    fn write(self, groups: &[Total]) -> Result<Vec<ArrayRef>> {
        let mut columns = vec![OfIntervals(Measure::Sum).results(groups)?];
        if self.0 == Measure::Average {
            columns.push(Arc::new(Int64Array::from_iter_values(groups.iter().map(|group| group.count))));
        }
        Ok(columns)
    }

    fn read(self, columns: &[ArrayRef]) -> Result<Vec<Total>> {
        let count = |row: usize| columns.get(1).map_or(1, |counts| counts.as_primitive::<Int64Type>().value(row));
        let sums = Self::rows(columns, None)?.enumerate();
        Ok(sums.map(|(row, sum)| sum.map(|sum| Total { count: count(row), ..sum }).unwrap_or_default()).collect())
    }

    fn result(self, group: &Total) -> Result<ScalarValue> {
        group.measured(self.0).map(ScalarValue::IntervalMonthDayNano)
    }

    fn results(self, groups: &[Total]) -> Result<ArrayRef> {
        Ok(Arc::new(groups.iter().map(|group| group.measured(self.0)).collect::<Result<IntervalMonthDayNanoArray>>()?))
    }
}
