//! DataFusion's aggregates that compute in `double precision`, for arguments of any number type. Those of two arguments keep only
//! their names and states; `regression` computes them.

use crate::fold::Fold;
use crate::regression::Statistic;
use crate::signature::SIGNATURE;
use arrow::datatypes::{DataType, FieldRef};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::function::{AccumulatorArgs, AggregateFunctionSimplification, StateFieldsArgs};
use datafusion::logical_expr::{Accumulator, AggregateUDF, AggregateUDFImpl, GroupsAccumulator, Signature};
use functions::types::NUMERIC;
use functions::upstream::floats::in_double;
use std::sync::Arc;

#[rustfmt::skip]
const AGGREGATES: &[&str] = &[
    "corr", "covar_pop", "covar_samp", "percentile_cont", "regr_avgx", "regr_avgy", "regr_count", "regr_intercept",
    "regr_r2", "regr_slope", "regr_sxx", "regr_sxy", "regr_syy",
];

/// `function`, or its form for all numbers if it is one of these.
pub fn aggregate(function: Arc<AggregateUDF>) -> Arc<AggregateUDF> {
    match AGGREGATES.contains(&function.name()) {
        true => Arc::new(AggregateUDF::new_from_impl(Aggregate { inner: function })),
        false => function,
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Aggregate {
    inner: Arc<AggregateUDF>,
}

impl Aggregate {
    /// `None` for a call that is left to DataFusion, which refuses DISTINCT.
    fn statistic(&self, args: &AccumulatorArgs) -> Option<Statistic> {
        Statistic::named(self.name()).filter(|_| !args.is_distinct)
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
