//! DataFusion's aggregates that compute in `double precision`, for arguments of any number type. Those of two arguments keep only
//! their names and states; `regression` computes them.

use crate::Kind;
use crate::fold::Fold;
use crate::kind::upstream;
use crate::regression::Statistic;
use crate::signature::SIGNATURE;
use arrow::datatypes::{DataType, FieldRef};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::function::{AccumulatorArgs, AggregateFunctionSimplification, StateFieldsArgs};
use datafusion::logical_expr::{Accumulator, AggregateUDF, AggregateUDFImpl, GroupsAccumulator, Signature};
use functions::types::NUMERIC;
use functions::upstream::floats::in_double;

pub fn function(kind: Kind) -> AggregateUDF {
    Aggregate { inner: upstream(kind) }.into()
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Aggregate {
    inner: AggregateUDF,
}

impl Aggregate {
    /// `None` for a call that is left to DataFusion, which refuses DISTINCT.
    fn statistic(&self, args: &AccumulatorArgs) -> Option<Statistic> {
        Statistic::of_kind(Kind::of(&self.inner)).filter(|_| !args.is_distinct)
    }
}

impl AggregateUDFImpl for Aggregate {
    fn name(&self) -> &str {
        self.inner.name()
    }

    fn signature(&self) -> &Signature {
        &SIGNATURE
    }

    /// A computed `numeric` is cast when its type is known: DataFusion knows no such cast.
    fn coerce_types(&self, types: &[DataType]) -> Result<Vec<DataType>> {
        let doubles = in_double(self.name(), types)?.into_iter().zip(types);
        Ok(doubles.map(|(double, ty)| if *ty == NUMERIC { NUMERIC } else { double }).collect())
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        self.inner.return_type(&vec![DataType::Float64; types.len()])
    }

    fn accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        match self.statistic(&args) {
            Some(statistic) => Ok(statistic.accumulator()),
            None => self.inner.accumulator(args),
        }
    }

    fn create_sliding_accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        match self.statistic(&args) {
            Some(statistic) => Ok(statistic.sliding_accumulator()),
            None => self.inner.accumulator(args),
        }
    }

    fn default_value(&self, ty: &DataType) -> Result<ScalarValue> {
        self.inner.default_value(ty)
    }

    fn state_fields(&self, args: StateFieldsArgs) -> Result<Vec<FieldRef>> {
        self.inner.state_fields(args)
    }

    fn groups_accumulator_supported(&self, args: AccumulatorArgs) -> bool {
        self.statistic(&args).is_some() || self.inner.groups_accumulator_supported(args)
    }

    fn create_groups_accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn GroupsAccumulator>> {
        match self.statistic(&args) {
            Some(statistic) => Ok(statistic.groups_accumulator()),
            None => self.inner.create_groups_accumulator(args),
        }
    }

    fn simplify(&self) -> Option<AggregateFunctionSimplification> {
        self.inner.simplify()
    }

    fn supports_within_group_clause(&self) -> bool {
        self.inner.supports_within_group_clause()
    }
}
