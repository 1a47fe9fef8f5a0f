//! Any aggregate function cut in two: one that returns a field of its state, and one that takes the fields and returns its result.
//! No statement can call them, and they travel with a description of the function that they stand for.

use super::scalar_functions::ANY_ARGUMENTS;
use crate::registry::FUNCTIONS;
use aggregates::Kind;
use arrow::array::{ArrayRef, BooleanArray, ListArray, Scalar, new_empty_array};
use arrow::buffer::OffsetBuffer;
use arrow::compute::kernels::zip::zip;
use arrow::compute::{SortOptions, cast, is_null, nullif};
use arrow::datatypes::{DataType, Field, FieldRef, Schema};
use datafusion::common::{Result, ScalarValue, internal_datafusion_err};
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::{Accumulator, AggregateUDF, AggregateUDFImpl, EmitTo, GroupsAccumulator, Signature};
use datafusion::physical_expr::aggregate::{AggregateExprBuilder, AggregateFunctionExpr};
use datafusion::physical_expr::expressions::{Column, lit};
use datafusion::physical_expr::{GroupsAccumulatorAdapter, PhysicalExpr, PhysicalSortExpr};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use types::PgType;

/// An aggregate function as it is called, without the values.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Aggregation {
    pub name: String,
    pub arguments: Vec<PgType>,
    /// The last argument, if it is a constant that tells how the values are compared.
    pub comparison: Option<String>,
    pub distinct: bool,
    /// By its first argument: whether it descends, and whether NULLs come first.
    pub order: Option<(bool, bool)>,
    pub result: PgType,
}

impl Aggregation {
    pub(super) fn planned(&self) -> Result<AggregateFunctionExpr> {
        let function =
            FUNCTIONS.aggregate(&self.name).ok_or_else(|| internal_datafusion_err!("no aggregate {}", self.name))?;
        let fields = self.arguments.iter().enumerate().map(|(at, ty)| ty.field(&at.to_string(), true));
        let column = |at: usize| Arc::new(Column::new(&at.to_string(), at)) as Arc<dyn PhysicalExpr>;
        let order = self
            .order
            .map(|(descending, nulls_first)| PhysicalSortExpr::new(column(0), SortOptions { descending, nulls_first }));
        let columns = (0..self.arguments.len() - usize::from(self.comparison.is_some())).map(column);
        AggregateExprBuilder::new(Arc::clone(function), columns.chain(self.comparison.as_deref().map(lit)).collect())
            .schema(Arc::new(Schema::new(fields.collect::<Vec<_>>())))
            .alias(&self.name)
            .with_distinct(self.distinct)
            .order_by(order.into_iter().collect())
            .build()
    }

    pub(super) fn state_types(&self) -> Result<Vec<DataType>> {
        Ok(self.planned()?.state_fields()?.iter().map(|field| field.data_type().clone()).collect())
    }

    fn groups_accumulator(&self) -> Result<Box<dyn GroupsAccumulator>> {
        match self.planned()? {
            function if function.groups_accumulator_supported() => function.create_groups_accumulator(),
            function => Ok(Box::new(GroupsAccumulatorAdapter::new(move || function.create_accumulator()))),
        }
    }

    /// Each row is all that there is of its group.
    pub(super) fn finish_each(&self, stored: &[ArrayRef]) -> Result<ArrayRef> {
        let groups = (0..stored[0].len()).collect::<Vec<_>>();
        if groups.is_empty() {
            return Ok(new_empty_array(&self.result.arrow()));
        }
        let mut merging =
            StateAggregate { aggregation: self.clone(), field: None }.around(self.groups_accumulator()?)?;
        merging.update_batch(stored, &groups, None, groups.len())?;
        merging.evaluate(EmitTo::All)
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct StateAggregate {
    pub aggregation: Aggregation,
    /// Which field of the state it returns, and as what. `None`: it merges states.
    pub field: Option<(usize, PgType)>,
}

impl StateAggregate {
    pub fn of(function: &AggregateUDF) -> Option<&StateAggregate> {
        (function.inner().as_ref() as &dyn std::any::Any).downcast_ref()
    }

    fn result(&self) -> DataType {
        self.field.as_ref().map_or(&self.aggregation.result, |(_, ty)| ty).arrow()
    }

    fn around<A>(&self, inner: A) -> Result<Halved<A>> {
        Ok(Halved { function: self.clone(), state_types: self.aggregation.state_types()?, inner })
    }
}

impl AggregateUDFImpl for StateAggregate {
    fn name(&self) -> &str {
        if self.field.is_some() { "state_field" } else { "merge_states" }
    }

    fn signature(&self) -> &Signature {
        &ANY_ARGUMENTS
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(self.result())
    }

    fn state_fields(&self, args: StateFieldsArgs) -> Result<Vec<FieldRef>> {
        let types = self.aggregation.state_types()?.into_iter().enumerate();
        Ok(types.map(|(at, ty)| Arc::new(Field::new(format!("{}[{at}]", args.name), ty, true))).collect())
    }

    fn accumulator(&self, _: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        Ok(Box::new(self.around(self.aggregation.planned()?.create_accumulator()?)?))
    }

    fn groups_accumulator_supported(&self, _: AccumulatorArgs) -> bool {
        true
    }

    fn create_groups_accumulator(&self, _: AccumulatorArgs) -> Result<Box<dyn GroupsAccumulator>> {
        Ok(Box::new(self.around(self.aggregation.groups_accumulator()?)?))
    }
}

/// The accumulator of the whole function, doing one half of its work.
#[derive(Debug)]
struct Halved<A> {
    function: StateAggregate,
    state_types: Vec<DataType>,
    inner: A,
}

impl<A> Halved<A> {
    /// Behind the arguments comes what they are ordered by. Functions such as `md5` give views, but the accumulator was planned for texts.
    fn arguments(&self, values: &[ArrayRef]) -> Result<Vec<ArrayRef>> {
        let plain = |array: &ArrayRef| -> Result<ArrayRef> {
            Ok(if *array.data_type() == DataType::Utf8View { cast(array, &DataType::Utf8)? } else { Arc::clone(array) })
        };
        values.iter().chain(self.function.aggregation.order.map(|_| &values[0])).map(plain).collect()
    }

    /// Stored columns as the accumulator has them. History that is older than a column has NULL there, which is the state of no rows.
    fn states(&self, stored: &[ArrayRef]) -> Result<Vec<ArrayRef>> {
        let mut states =
            stored.iter().zip(&self.state_types).map(|(column, ty)| cast(column, ty)).collect::<Result<Vec<_>, _>>()?;
        match (Kind::named(&self.function.aggregation.name), &self.state_types[..]) {
            // A count of 0 would be divided by. History may have either state without the other.
            (
                Kind::Avg,
                [DataType::UInt64, DataType::Float64 | DataType::Decimal128(..) | DataType::Decimal256(..)],
            ) => {
                states[0] = nullif(&states[0], &is_null(&states[1])?)?;
                states[1] = nullif(&states[1], &is_null(&states[0])?)?;
            }
            // The flag says whether there was a row.
            (Kind::FirstValue | Kind::LastValue, [_, DataType::Boolean]) => {
                states[1] = zip(&is_null(&states[1])?, &BooleanArray::new_scalar(false), &states[1])?;
            }
            // The distinct values.
            (Kind::Count, [DataType::List(item)]) if states[0].null_count() > 0 => {
                let (offsets, values) = (OffsetBuffer::from_lengths([0]), new_empty_array(item.data_type()));
                let empty = Scalar::new(ListArray::try_new(Arc::clone(item), offsets, values, None)?);
                states[0] = zip(&is_null(&states[0])?, &empty, &states[0])?;
            }
            (Kind::Count, _) | (_, [DataType::UInt64, ..]) => {
                for state in states.iter_mut().filter(|state| state.null_count() > 0 && state.data_type().is_numeric())
                {
                    *state = zip(&is_null(state)?, &ScalarValue::new_zero(state.data_type())?.to_scalar()?, state)?;
                }
            }
            _ => {}
        }
        Ok(states)
    }
}

impl Accumulator for Halved<Box<dyn Accumulator>> {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        match self.function.field {
            Some(_) => self.inner.update_batch(&self.arguments(values)?),
            None => self.inner.merge_batch(&self.states(values)?),
        }
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.inner.merge_batch(states)
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        self.inner.state()
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let value = match self.function.field {
            Some((at, _)) => self.inner.state()?.swap_remove(at),
            None => self.inner.evaluate()?,
        };
        value.cast_to(&self.function.result())
    }

    fn size(&self) -> usize {
        size_of_val(self) + self.inner.size()
    }
}

/// A FILTER goes with the rows: a call that merges has none.
impl GroupsAccumulator for Halved<Box<dyn GroupsAccumulator>> {
    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        groups_count: usize,
    ) -> Result<()> {
        match self.function.field {
            Some(_) => self.inner.update_batch(&self.arguments(values)?, groups, filter, groups_count),
            None => self.inner.merge_batch(&self.states(values)?, groups, groups_count),
        }
    }

    fn merge_batch(&mut self, states: &[ArrayRef], groups: &[usize], groups_count: usize) -> Result<()> {
        self.inner.merge_batch(states, groups, groups_count)
    }

    fn state(&mut self, emit_to: EmitTo) -> Result<Vec<ArrayRef>> {
        self.inner.state(emit_to)
    }

    fn evaluate(&mut self, emit_to: EmitTo) -> Result<ArrayRef> {
        let values = match self.function.field {
            Some((at, _)) => self.inner.state(emit_to)?.swap_remove(at),
            None => self.inner.evaluate(emit_to)?,
        };
        Ok(cast(&values, &self.function.result())?)
    }

    fn convert_to_state(&self, values: &[ArrayRef], filter: Option<&BooleanArray>) -> Result<Vec<ArrayRef>> {
        match self.function.field {
            Some(_) => self.inner.convert_to_state(&self.arguments(values)?, filter),
            None => self.states(values),
        }
    }

    fn size(&self) -> usize {
        size_of_val(self) + self.inner.size()
    }
}
