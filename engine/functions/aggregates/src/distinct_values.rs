//! `array_agg` and the JSON aggregates with DISTINCT. They return the first of all equal values, in the order of their keys.

use crate::Kind;
use crate::state::{item, list_of, state_field};
use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, new_empty_array};
use arrow::compute::{concat, filter};
use arrow::datatypes::{DataType, FieldRef};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::{Accumulator, AggregateUDF, AggregateUDFImpl, Signature, Volatility};
use datafusion::physical_expr::expressions::Literal;
use functions::arrays::collected::Order;
use functions::keys::nested_keys::key_bytes;
use std::collections::HashSet;
use std::sync::Arc;

/// Duplicates are removed when the values have doubled, and grown by at least so many.
const PENDING_ROWS_MIN: usize = 64;

/// The aggregate `(value, an Order)`. Its state is the list of the values.
pub(crate) fn function(_: Kind) -> AggregateUDF {
    DistinctValues(Signature::any(2, Volatility::Immutable)).into()
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct DistinctValues(Signature);

impl AggregateUDFImpl for DistinctValues {
    fn name(&self) -> &str {
        Kind::DistinctValues.name()
    }

    fn signature(&self) -> &Signature {
        &self.0
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        Ok(DataType::List(item(&types[0])))
    }

    fn state_fields(&self, args: StateFieldsArgs) -> Result<Vec<FieldRef>> {
        Ok(vec![state_field(args.name, "values", args.return_type().clone())])
    }

    fn accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        Ok(Box::new(Values {
            order: Order::of(args.exprs[1].downcast_ref::<Literal>().map(Literal::value))?,
            ignore_nulls: args.ignore_nulls,
            distinct: new_empty_array(args.expr_fields[0].data_type()),
            pending: Vec::new(),
            pending_rows: 0,
            pending_bytes: 0,
        }))
    }

    fn supports_null_handling_clause(&self) -> bool {
        true
    }
}

#[derive(Debug)]
struct Values {
    order: Order,
    ignore_nulls: bool,
    distinct: ArrayRef,
    /// Later values, with their duplicates. Keys cost too much for a few rows at a time.
    pending: Vec<ArrayRef>,
    pending_rows: usize,
    pending_bytes: usize,
}

impl Values {
    fn add(&mut self, values: &ArrayRef) -> Result<()> {
        // A slice would keep the values of all groups alive.
        let values = compacted(values)?;
        self.pending_rows += values.len();
        self.pending_bytes += values.get_array_memory_size();
        self.pending.push(values);
        if self.pending_rows > self.distinct.len().max(PENDING_ROWS_MIN) { self.remove_duplicates() } else { Ok(()) }
    }

    fn remove_duplicates(&mut self) -> Result<()> {
        let parts: Vec<&dyn Array> = [&self.distinct].into_iter().chain(&self.pending).map(AsRef::as_ref).collect();
        let all = concat(&parts)?;
        let keys = key_bytes(&all, &self.order.ty)?;
        let mut seen: HashSet<Option<&[u8]>> = self.ignore_nulls.then_some(None).into_iter().collect();
        let is_first: BooleanArray = keys.iter().map(|key| Some(seen.insert(key))).collect();
        self.distinct = compacted(&filter(&all, &is_first)?)?;
        (self.pending, self.pending_rows, self.pending_bytes) = (Vec::new(), 0, 0);
        Ok(())
    }
}

impl Accumulator for Values {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.add(&values[0])
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        states[0].as_list::<i32>().iter().flatten().try_for_each(|values| self.add(&values))
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        self.remove_duplicates()?;
        Ok(vec![list_of(Arc::clone(&self.distinct))])
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let list = self.state()?.swap_remove(0);
        match self.distinct.is_empty() {
            true => ScalarValue::try_from(&list.data_type()),
            false => ScalarValue::try_from_array(&self.order.sorted(list.to_array()?.as_list())?, 0),
        }
    }

    fn size(&self) -> usize {
        size_of_val(self) + self.distinct.get_array_memory_size() + self.pending_bytes
    }
}

/// A copy that shares no buffer.
fn compacted(values: &ArrayRef) -> Result<ArrayRef> {
    Ok(list_of(Arc::clone(values)).compacted().to_array()?.as_list::<i32>().value(0))
}
