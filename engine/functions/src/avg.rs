//! `avg` with PostgreSQL's result types, over DataFusion's accumulators for decimals and our own for other types.

use super::distinct_intervals::DistinctIntervals;
use super::exact_avg::{ExactAvg, ExactAvgGroups};
use super::float_moments::{self, Distinct, Sliding};
use super::float_sums::{FloatSums, Measure};
use super::intervals::IntervalAvg;
use super::moments::{self, Moment};
use super::scalar::{no_function, raise};
use super::types::{Class, INTERVAL, NUMERIC, class};
use arrow::datatypes::{DataType, FieldRef};
use datafusion::common::{Result, ScalarValue};
use datafusion::functions_aggregate::average::avg_udaf;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, GroupsAccumulator, ReversedUDAF, SetMonotonicity, Signature,
    Volatility,
};
use std::sync::Arc;

pub fn functions() -> Vec<Arc<AggregateUDF>> {
    let signature = Signature::user_defined(Volatility::Immutable);
    vec![Arc::new(AggregateUDF::new_from_impl(Avg { inner: avg_udaf(), signature }))]
}

/// `(argument, result)`: exact types average to `numeric`. Coercing a coerced type changes nothing.
fn types(ty: &DataType) -> Option<(DataType, DataType)> {
    Some(match class(ty) {
        Class::Integer => (DataType::Decimal128(20, 0), NUMERIC),
        Class::Numeric => (ty.clone(), NUMERIC),
        Class::Float | Class::Unknown => (DataType::Float64, DataType::Float64),
        Class::Interval => (INTERVAL, INTERVAL),
        _ => return None,
    })
}

/// Which accumulator does the work.
#[derive(PartialEq)]
enum Way {
    /// DataFusion's, for decimals of one scale; the quotient is ours.
    Decimal(i8),
    /// Numerics of any scale, and what is DISTINCT.
    Moments,
    Float,
    Interval,
}

impl Way {
    fn of(argument: &DataType, is_distinct: bool) -> Way {
        match argument {
            DataType::Decimal128(_, scale) if !is_distinct => Way::Decimal(*scale),
            ty if class(ty) == Class::Numeric => Way::Moments,
            ty if class(ty) == Class::Interval => Way::Interval,
            _ => Way::Float,
        }
    }

    fn of_call(args: &AccumulatorArgs) -> Way {
        Way::of(args.expr_fields[0].data_type(), args.is_distinct)
    }
}

/// A result that DataFusion's accumulators accept, though nobody asks them for it.
fn decimal_result(field: &FieldRef, scale: i8) -> FieldRef {
    Arc::new(field.as_ref().clone().with_data_type(DataType::Decimal128(38, scale)))
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Avg {
    inner: Arc<AggregateUDF>,
    signature: Signature,
}

impl Avg {
    fn types(&self, arguments: &[DataType]) -> Result<(DataType, DataType)> {
        let found = match arguments {
            [ty] => types(ty),
            _ => None,
        };
        found.ok_or_else(|| raise(no_function("avg", arguments)))
    }
}

impl AggregateUDFImpl for Avg {
    fn name(&self) -> &str {
        "avg"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn coerce_types(&self, types: &[DataType]) -> Result<Vec<DataType>> {
        Ok(vec![self.types(types)?.0])
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        Ok(self.types(types)?.1)
    }

    fn accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        let is_distinct = args.is_distinct;
        Ok(match Way::of_call(&args) {
            Way::Interval if is_distinct => Box::new(DistinctIntervals::new(Box::new(IntervalAvg::default()))),
            Way::Interval => Box::new(IntervalAvg::default()),
            Way::Moments => moments::accumulator(Moment::Average, is_distinct),
            Way::Decimal(scale) => {
                let return_field = decimal_result(&args.return_field, scale);
                let inner = self.inner.accumulator(AccumulatorArgs { return_field, ..args })?;
                Box::new(ExactAvg { inner })
            }
            Way::Float if is_distinct => {
                Box::new(Distinct { measure: float_moments::average, values: self.inner.accumulator(args)? })
            }
            Way::Float => Box::new(FloatSums::new(Measure::Average, 1)),
        })
    }

    fn state_fields(&self, args: StateFieldsArgs) -> Result<Vec<FieldRef>> {
        match Way::of(args.input_fields[0].data_type(), args.is_distinct) {
            Way::Interval if args.is_distinct => Ok(DistinctIntervals::state_fields(args.name)),
            Way::Interval => Ok(IntervalAvg::state_fields(args.name)),
            Way::Moments => Ok(moments::state_fields(args.name, args.is_distinct)),
            Way::Decimal(scale) => {
                let return_field = decimal_result(&args.return_field, scale);
                self.inner.state_fields(StateFieldsArgs { return_field, ..args })
            }
            Way::Float => self.inner.state_fields(args),
        }
    }

    fn groups_accumulator_supported(&self, args: AccumulatorArgs) -> bool {
        match Way::of_call(&args) {
            Way::Interval => false,
            Way::Moments | Way::Float => !args.is_distinct,
            Way::Decimal(_) => true,
        }
    }

    fn create_groups_accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn GroupsAccumulator>> {
        Ok(match Way::of_call(&args) {
            Way::Moments => moments::groups_accumulator(Moment::Average),
            Way::Decimal(scale) => {
                let return_field = decimal_result(&args.return_field, scale);
                let inner = self.inner.create_groups_accumulator(AccumulatorArgs { return_field, ..args })?;
                Box::new(ExactAvgGroups { inner })
            }
            _ => Box::new(FloatSums::new(Measure::Average, 0)),
        })
    }

    fn create_sliding_accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        match Way::of_call(&args) {
            Way::Float if args.is_distinct => self.inner.create_sliding_accumulator(args),
            Way::Float => Ok(Box::new(Sliding::new(float_moments::average))),
            Way::Moments => Ok(moments::sliding_accumulator(Moment::Average, args.is_distinct)),
            _ => self.accumulator(args),
        }
    }

    fn reverse_expr(&self) -> ReversedUDAF {
        ReversedUDAF::Identical
    }

    fn default_value(&self, ty: &DataType) -> Result<ScalarValue> {
        ScalarValue::try_from(ty)
    }

    fn set_monotonicity(&self, _ty: &DataType) -> SetMonotonicity {
        SetMonotonicity::NotMonotonic
    }
}
