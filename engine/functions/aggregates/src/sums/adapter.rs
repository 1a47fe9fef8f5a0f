//! An accumulator of DataFusion's behind another argument and result type. Its state stays as it is, so states merge.

use super::totals::average;
use arrow::array::{Array, ArrayRef, AsArray, BooleanArray};
use arrow::buffer::NullBuffer;
use arrow::compute::cast;
use arrow::datatypes::{DataType, UInt64Type};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{Accumulator, EmitTo, GroupsAccumulator};
use functions::casts::cast::{convert, convert_scalar};
use functions::raise;
use proto::Error;
use std::sync::Arc;
use types::Zone;
use types::numeric::{Numbers, Numeric, computed};

fn widened(values: &[ArrayRef], argument: &Option<DataType>) -> Result<Vec<ArrayRef>> {
    let widen = |array: &ArrayRef| match argument {
        Some(ty) if array.data_type() != ty => Ok(cast(array, ty)?),
        _ => Ok(Arc::clone(array)),
    };
    values.iter().map(widen).collect()
}

#[derive(Debug)]
pub struct Adapter<A: ?Sized> {
    inner: Box<A>,
    /// `None`: as it comes.
    argument: Option<DataType>,
    finish: Finish,
}

#[derive(Debug)]
enum Finish {
    Cast(DataType),
    Quotient,
}

impl<A: ?Sized> Adapter<A> {
    pub fn cast(inner: Box<A>, argument: Option<DataType>, result: DataType) -> Box<Self> {
        Box::new(Adapter { inner, argument, finish: Finish::Cast(result) })
    }

    /// `avg` of decimals: `inner` gathers count and sum, and the quotient gets as many digits as PostgreSQL gives it.
    pub fn average(inner: Box<A>) -> Box<Self> {
        Box::new(Adapter { inner, argument: None, finish: Finish::Quotient })
    }
}

impl Accumulator for Adapter<dyn Accumulator> {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.inner.update_batch(&widened(values, &self.argument)?)
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.inner.retract_batch(&widened(values, &self.argument)?)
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
        match &self.finish {
            Finish::Cast(result) => convert_scalar(&self.inner.evaluate()?, result, Zone::UTC, 0),
            Finish::Quotient => {
                let state = self.inner.state()?.iter().map(ScalarValue::to_array).collect::<Result<Vec<_>>>()?;
                ScalarValue::try_from_array(&quotients(&state)?, 0)
            }
        }
    }

    fn size(&self) -> usize {
        size_of_val(self) + self.inner.size()
    }
}

impl GroupsAccumulator for Adapter<dyn GroupsAccumulator> {
    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        group_indices: &[usize],
        opt_filter: Option<&BooleanArray>,
        total_num_groups: usize,
    ) -> Result<()> {
        self.inner.update_batch(&widened(values, &self.argument)?, group_indices, opt_filter, total_num_groups)
    }

    fn merge_batch(&mut self, values: &[ArrayRef], group_indices: &[usize], total_num_groups: usize) -> Result<()> {
        self.inner.merge_batch(values, group_indices, total_num_groups)
    }

    fn evaluate(&mut self, emit_to: EmitTo) -> Result<ArrayRef> {
        match &self.finish {
            Finish::Cast(result) => convert(&self.inner.evaluate(emit_to)?, result, Zone::UTC, 0),
            Finish::Quotient => quotients(&self.inner.state(emit_to)?),
        }
    }

    fn state(&mut self, emit_to: EmitTo) -> Result<Vec<ArrayRef>> {
        self.inner.state(emit_to)
    }

    fn convert_to_state(&self, values: &[ArrayRef], opt_filter: Option<&BooleanArray>) -> Result<Vec<ArrayRef>> {
        self.inner.convert_to_state(&widened(values, &self.argument)?, opt_filter)
    }

    fn size(&self) -> usize {
        size_of_val(self) + self.inner.size()
    }
}

/// Quotients of a state: counts, then sums.
fn quotients(state: &[ArrayRef]) -> Result<ArrayRef> {
    let [counts, sums] = state else {
        return Err(raise(Error::internal("the state of an average is a count and a sum")));
    };
    let counts = counts.as_primitive::<UInt64Type>();
    let counted: NullBuffer = counts.iter().map(|count| count > Some(0)).collect();
    let (nulls, sums) = (NullBuffer::union(Some(&counted), sums.nulls()), Numbers::new(sums).map_err(raise)?);
    let quick = |row| sums.word(row).and_then(|sum| average(sum.digits.into(), sum.scale, counts.value(row)));
    let general = |row| sums.get(row)?.unwrap_or(Numeric::ZERO).divided_by(&Numeric::from_integer(counts.value(row)));
    computed(counts.len(), nulls, quick, general).map_err(raise)
}
