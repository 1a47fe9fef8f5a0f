//! `avg` of decimals: DataFusion's accumulators gather sum and count, and the quotient is taken here, with as many digits
//! as PostgreSQL gives it. Their state stays as it is, so states merge.

use super::scalar::raise;
use arrow::array::{Array, ArrayRef, AsArray, BooleanArray};
use arrow::datatypes::UInt64Type;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{Accumulator, EmitTo, GroupsAccumulator};
use proto::Error;
use types::numeric::{Numbers, Numeric, NumericBuilder};

/// Quotients of a state: counts, then sums.
fn quotients(state: &[ArrayRef]) -> Result<ArrayRef> {
    let [counts, sums] = state else {
        return Err(raise(Error::internal("the state of an average is a count and a sum")));
    };
    let counts = counts.as_primitive::<UInt64Type>();
    let sums = Numbers::new(sums).map_err(raise)?;
    let mut results = NumericBuilder::with_capacity(counts.len());
    for row in 0..counts.len() {
        let count = if counts.is_valid(row) { counts.value(row) } else { 0 };
        match sums.get(row).map_err(raise)? {
            Some(sum) if count > 0 => {
                results.append(&sum.divided_by(&Numeric::from_integer(count)).map_err(raise)?);
            }
            _ => results.append_null(),
        }
    }
    Ok(results.finish())
}

#[derive(Debug)]
pub struct ExactAvg {
    pub inner: Box<dyn Accumulator>,
}

impl Accumulator for ExactAvg {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.inner.update_batch(values)
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.inner.retract_batch(values)
    }

    fn supports_retract_batch(&self) -> bool {
        self.inner.supports_retract_batch()
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.inner.merge_batch(states)
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        self.inner.state()
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let state = self.inner.state()?.iter().map(ScalarValue::to_array).collect::<Result<Vec<_>>>()?;
        ScalarValue::try_from_array(&quotients(&state)?, 0)
    }

    fn size(&self) -> usize {
        size_of_val(self) + self.inner.size()
    }
}

pub struct ExactAvgGroups {
    pub inner: Box<dyn GroupsAccumulator>,
}

impl GroupsAccumulator for ExactAvgGroups {
    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        group_indices: &[usize],
        opt_filter: Option<&BooleanArray>,
        total_num_groups: usize,
    ) -> Result<()> {
        self.inner.update_batch(values, group_indices, opt_filter, total_num_groups)
    }

    fn merge_batch(&mut self, values: &[ArrayRef], group_indices: &[usize], total_num_groups: usize) -> Result<()> {
        self.inner.merge_batch(values, group_indices, total_num_groups)
    }

    fn evaluate(&mut self, emit_to: EmitTo) -> Result<ArrayRef> {
        quotients(&self.inner.state(emit_to)?)
    }

    fn state(&mut self, emit_to: EmitTo) -> Result<Vec<ArrayRef>> {
        self.inner.state(emit_to)
    }

    fn convert_to_state(&self, values: &[ArrayRef], opt_filter: Option<&BooleanArray>) -> Result<Vec<ArrayRef>> {
        self.inner.convert_to_state(values, opt_filter)
    }

    fn size(&self) -> usize {
        size_of_val(self) + self.inner.size()
    }
}
