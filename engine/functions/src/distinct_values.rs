//! `array_agg` and the JSON aggregates with DISTINCT. They return the first of all equal values, in the order of their keys.

use super::nested_keys::{invoked, key_bytes, keys};
use super::ordered_set::{item, list_of};
use super::output::Output;
use super::scalar::{Call, Function, Overload, raise};
use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, ListArray, UInt32Array, new_empty_array};
use arrow::compute::{LexicographicalComparator, SortColumn, SortOptions, concat, filter, take};
use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, ColumnarValue, ScalarUDF, Signature, Volatility,
};
use datafusion::physical_expr::expressions::Literal;
use proto::Error;
use serde::{Deserialize, Serialize};
use std::collections::HashSet;
use std::sync::Arc;
use types::PgType;

/// The aggregate `(value, an Order)`. Its state is the list of the values.
pub const DISTINCT_VALUES: &str = "distinct_values";
/// `(array, an Order)`.
pub const SORTED_BY_KEY: &str = "array_sorted_by_key";
/// `(array of rows, fields to skip, a typed function, its types)` calls the function with the fields of each row, and joins its
/// texts with commas.
pub const JOINED_ROWS: &str = "joined_rows";

/// Duplicates are removed when the values have doubled, and grown by at least so many.
const PENDING_ROWS_MIN: usize = 64;

pub(super) fn functions() -> Vec<Arc<ScalarUDF>> {
    let sorted = |call: &Call| Order::of(call.scalar(1))?.sorted(call.array(0)?.as_list());
    vec![
        Function::new(SORTED_BY_KEY, |types| Some(Overload::new(types, types.first()?.clone())), sorted).udf(),
        Function::new(JOINED_ROWS, |types| Some(Overload::new(types, DataType::Utf8)), joined_rows).udf(),
    ]
}

pub(super) fn aggregate() -> Arc<AggregateUDF> {
    Arc::new(AggregateUDF::new_from_impl(DistinctValues(Signature::any(2, Volatility::Immutable))))
}

/// How values of the type `ty` are sorted.
#[derive(Debug, Serialize, Deserialize)]
pub struct Order {
    pub ty: PgType,
    pub keys: Vec<OrderKey>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct OrderKey {
    /// `None` for the whole value.
    pub field: Option<usize>,
    pub descending: bool,
    pub nulls_first: bool,
}

impl Order {
    pub fn argument(&self) -> String {
        serde_json::to_string(self).expect("an order is plain data")
    }

    fn of(argument: Option<&ScalarValue>) -> Result<Order> {
        let order = argument.and_then(|text| serde_json::from_str(text.try_as_str()??).ok());
        order.ok_or_else(|| raise(Error::internal("a call lacks the order of its values")))
    }

    fn sorted(&self, lists: &ListArray) -> Result<ArrayRef> {
        let (item, offsets, elements, nulls) = lists.clone().into_parts();
        let mut columns = Vec::new();
        for &OrderKey { field, descending, nulls_first } in &self.keys {
            let values = match (field, &self.ty) {
                (Some(at), PgType::Composite(fields)) => keys(elements.as_struct().column(at), &fields[at].1)?,
                _ => keys(&elements, &self.ty)?,
            };
            columns.push(SortColumn { values, options: Some(SortOptions { descending, nulls_first }) });
        }
        let comparator = LexicographicalComparator::try_new(&columns)?;
        let mut order = (0..elements.len() as u32).collect::<Vec<_>>();
        for ends in offsets.windows(2) {
            order[ends[0] as usize..ends[1] as usize].sort_by(|a, b| comparator.compare(*a as usize, *b as usize));
        }
        Ok(Arc::new(ListArray::try_new(item, offsets, take(&elements, &UInt32Array::from(order), None)?, nulls)?))
    }
}

fn joined_rows(call: &Call) -> Result<ArrayRef> {
    let (lists, function) = (call.array(0)?, call.scalar(2).and_then(|name| name.try_as_str()?).unwrap_or_default());
    let lists = lists.as_list::<i32>();
    let skipped = u64::try_from(call.scalar(1).cloned().unwrap_or(ScalarValue::Null))? as usize;
    let fields = lists.values().as_struct().columns()[skipped..].iter().cloned().map(ColumnarValue::Array);
    let args = fields.chain([call.args[3].clone()]).collect();
    let texts = invoked(function, args, lists.values().len(), Arc::new(call.config.clone()))?;
    let (texts, mut output) = (texts.as_string::<i32>(), Output::new(call));
    for (row, ends) in lists.offsets().windows(2).enumerate() {
        let own = (ends[0]..ends[1]).map(|at| texts.value(at as usize));
        output.append_option(lists.is_valid(row).then(|| own.collect::<Vec<_>>().join(", ")))?;
    }
    output.texts()
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct DistinctValues(Signature);

impl AggregateUDFImpl for DistinctValues {
    fn name(&self) -> &str {
        DISTINCT_VALUES
    }

    fn signature(&self) -> &Signature {
        &self.0
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        Ok(DataType::List(item(&types[0])))
    }

    fn state_fields(&self, args: StateFieldsArgs) -> Result<Vec<FieldRef>> {
        Ok(vec![Arc::new(Field::new(format!("{}[values]", args.name), args.return_type().clone(), true))])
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

/// A copy that shares no buffer.
fn compacted(values: &ArrayRef) -> Result<ArrayRef> {
    Ok(list_of(Arc::clone(values)).compacted().to_array()?.as_list::<i32>().value(0))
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
