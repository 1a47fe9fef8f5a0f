//! A call that gives our accumulator to DataFusion's aggregation, which runs over sorted rows and for some grouping sets.

use super::Lists;
use arrow::datatypes::{DataType, FieldRef, SchemaRef};
use datafusion::common::Result;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::utils::AggregateOrderSensitivity;
use datafusion::logical_expr::{Accumulator, AggregateUDFImpl, GroupsAccumulator, Signature};
use datafusion::physical_expr::aggregate::{AggregateExprBuilder, AggregateFunctionExpr};
use std::sync::Arc;

/// The same call over the `rows`, with [`Lists`] as its accumulator if that can compute it.
pub fn with_lists(call: &Arc<AggregateFunctionExpr>, rows: SchemaRef) -> Result<Arc<AggregateFunctionExpr>> {
    if Lists::of(call).is_none() {
        return Ok(Arc::clone(call));
    }
    let own = AggregateExprBuilder::new(Arc::new(Call(Arc::clone(call)).into()), call.expressions());
    let own = own
        .order_by(call.order_bys().to_vec())
        .with_distinct(call.is_distinct())
        .with_ignore_nulls(call.ignore_nulls());
    Ok(Arc::new(own.schema(rows).alias(call.name()).build()?))
}

#[derive(Debug, PartialEq)]
struct Call(Arc<AggregateFunctionExpr>);

impl Eq for Call {}

functions::hashed_by!(Call, |it| it.0.name());

impl AggregateUDFImpl for Call {
    fn name(&self) -> &str {
        self.0.fun().name()
    }

    fn signature(&self) -> &Signature {
        self.0.fun().signature()
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(self.0.field().data_type().clone())
    }

    fn return_field(&self, _: &[FieldRef]) -> Result<FieldRef> {
        Ok(self.0.field())
    }

    fn state_fields(&self, _: StateFieldsArgs) -> Result<Vec<FieldRef>> {
        self.0.state_fields()
    }

    fn order_sensitivity(&self) -> AggregateOrderSensitivity {
        self.0.fun().order_sensitivity()
    }

    fn accumulator(&self, _: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        self.0.create_accumulator()
    }

    fn groups_accumulator_supported(&self, _: AccumulatorArgs) -> bool {
        true
    }

    fn create_groups_accumulator(&self, _: AccumulatorArgs) -> Result<Box<dyn GroupsAccumulator>> {
        crate::grouping::accumulator(&self.0)
    }
}
