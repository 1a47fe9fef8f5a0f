//! DataFusion's `array_agg`, except that it asks for no sort of its input. Sorting each group by itself is quicker.

use crate::Kind;
use arrow::array::{ArrayRef, AsArray};
use arrow::compute::filter;
use arrow::datatypes::{DataType, Field, FieldRef, Schema};
use datafusion::common::{Result, ScalarValue};
use datafusion::functions_aggregate::array_agg::array_agg_udaf;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::utils::AggregateOrderSensitivity;
use datafusion::logical_expr::{Accumulator, AggregateUDF, AggregateUDFImpl, GroupsAccumulator, Signature, Volatility};
use datafusion::physical_expr::PhysicalSortExpr;
use datafusion::physical_expr::expressions::Column;
use std::sync::Arc;

const KEY: &str = "key";

pub(crate) fn function(_: Kind) -> AggregateUDF {
    ArrayAgg(array_agg_udaf()).into()
}

/// `(value, condition)`, for a FILTER over a window. Other aggregates skip a row if its value is made NULL.
pub(crate) fn filtered(_: Kind) -> AggregateUDF {
    Filtered(Signature::any(2, Volatility::Immutable)).into()
}

/// DataFusion names each sort key in a state by the text of its expression, which changes when a subquery gets its result. So the
/// accumulator sees numbered columns instead.
pub(crate) fn with_numbered_keys<T>(
    args: AccumulatorArgs,
    make: impl FnOnce(AccumulatorArgs) -> Result<T>,
) -> Result<T> {
    if args.is_distinct || args.order_bys.is_empty() {
        return make(args);
    }
    let (mut fields, mut keys) = (Vec::new(), Vec::new());
    for (at, key) in args.order_bys.iter().enumerate() {
        fields.push(Field::new(KEY, key.expr.data_type(args.schema)?, true));
        keys.push(PhysicalSortExpr::new(Arc::new(Column::new(KEY, at)), key.options));
    }
    make(AccumulatorArgs { schema: &Schema::new(fields), order_bys: &keys, ..args })
}

/// As [`with_numbered_keys`], for the fields of the state.
pub(crate) fn with_numbered_fields<T>(args: StateFieldsArgs, make: impl FnOnce(StateFieldsArgs) -> T) -> T {
    let fields = args.ordering_fields.iter().enumerate();
    let fields = fields.map(|(at, field)| Arc::new(Field::clone(field).with_name(Column::new(KEY, at).to_string())));
    make(StateFieldsArgs { ordering_fields: &fields.collect::<Vec<_>>(), ..args })
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct ArrayAgg(Arc<AggregateUDF>);

impl AggregateUDFImpl for ArrayAgg {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn signature(&self) -> &Signature {
        self.0.signature()
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        self.0.return_type(types)
    }

    fn state_fields(&self, args: StateFieldsArgs) -> Result<Vec<FieldRef>> {
        with_numbered_fields(args, |args| self.0.state_fields(args))
    }

    fn accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        with_numbered_keys(args, |args| self.0.accumulator(args))
    }

    fn groups_accumulator_supported(&self, args: AccumulatorArgs) -> bool {
        self.0.groups_accumulator_supported(args)
    }

    fn create_groups_accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn GroupsAccumulator>> {
        self.0.create_groups_accumulator(args)
    }

    fn order_sensitivity(&self) -> AggregateOrderSensitivity {
        AggregateOrderSensitivity::Beneficial
    }

    fn with_beneficial_ordering(self: Arc<Self>, _is_sorted: bool) -> Result<Option<Arc<dyn AggregateUDFImpl>>> {
        Ok(Some(self))
    }

    fn supports_null_handling_clause(&self) -> bool {
        true
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Filtered(Signature);

impl AggregateUDFImpl for Filtered {
    fn name(&self) -> &str {
        Kind::FilteredArrayAgg.name()
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        array_agg_udaf().return_type(&types[..1])
    }

    fn signature(&self) -> &Signature {
        &self.0
    }

    fn accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        let (exprs, expr_fields) = (&args.exprs[..1], &args.expr_fields[..1]);
        Ok(Box::new(FilteredValues(array_agg_udaf().accumulator(AccumulatorArgs { exprs, expr_fields, ..args })?)))
    }

    fn supports_null_handling_clause(&self) -> bool {
        true
    }
}

#[derive(Debug)]
struct FilteredValues(Box<dyn Accumulator>);

impl Accumulator for FilteredValues {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.0.update_batch(&[filter(&values[0], values[1].as_boolean())?])
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.0.merge_batch(states)
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        self.0.state()
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        self.0.evaluate()
    }

    fn size(&self) -> usize {
        self.0.size()
    }
}
