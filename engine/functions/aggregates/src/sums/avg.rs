//! `avg` with PostgreSQL's result types, over DataFusion's accumulators for decimals and our own for other types.

use super::adapter::Adapter;
use super::distinct_intervals::DistinctIntervals;
use super::float_moments::{Distinct, OfFloats};
use super::float_sums::{FloatSums, Measure};
use super::intervals::{OfIntervals, average_state_fields};
use super::moments::{self, Moment};
use crate::Kind;
use crate::fold::Fold;
use crate::signature::typed_by;
use crate::state::with_type;
use arrow::datatypes::{DataType, FieldRef};
use datafusion::common::Result;
use datafusion::functions_aggregate::average::avg_udaf;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::{Accumulator, AggregateUDF, AggregateUDFImpl, GroupsAccumulator, ReversedUDAF};
use functions::scalar::Overload;
use functions::types::{Class, INTERVAL, NUMERIC, class};

pub fn function(_: Kind) -> AggregateUDF {
    Avg.into()
}

/// Exact types average to `numeric`.
fn overload(types: &[DataType]) -> Option<Overload> {
    let [ty] = types else { return None };
    let (argument, result) = match class(ty) {
        Class::Integer => (DataType::Decimal128(20, 0), NUMERIC),
        Class::Numeric => (ty.clone(), NUMERIC),
        Class::Float | Class::Unknown => (DataType::Float64, DataType::Float64),
        Class::Interval => (INTERVAL, INTERVAL),
        _ => return None,
    };
    Some(Overload::new([argument], result))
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
    with_type(field, DataType::Decimal128(38, scale))
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Avg;

impl AggregateUDFImpl for Avg {
    fn name(&self) -> &str {
        "avg"
    }

    typed_by!(overload);

    fn accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        let is_distinct = args.is_distinct;
        Ok(match Way::of_call(&args) {
            Way::Interval if is_distinct => {
                Box::new(DistinctIntervals::new(OfIntervals(Measure::Average).accumulator()))
            }
            Way::Interval => OfIntervals(Measure::Average).accumulator(),
            Way::Moments => moments::accumulator(Moment::Average, is_distinct),
            Way::Decimal(scale) => {
                let return_field = decimal_result(&args.return_field, scale);
                let inner = avg_udaf().accumulator(AccumulatorArgs { return_field, ..args })?;
                Adapter::average(inner)
            }
            Way::Float if is_distinct => {
                Box::new(Distinct { moment: Moment::Average, values: avg_udaf().accumulator(args)? })
            }
            Way::Float => Box::new(FloatSums::new(Measure::Average, 1)),
        })
    }

    fn state_fields(&self, args: StateFieldsArgs) -> Result<Vec<FieldRef>> {
        match Way::of(args.input_fields[0].data_type(), args.is_distinct) {
            Way::Interval if args.is_distinct => Ok(DistinctIntervals::state_fields(args.name)),
            Way::Interval => Ok(average_state_fields(args.name)),
            Way::Moments => Ok(moments::state_fields(args.name, args.is_distinct)),
            Way::Decimal(scale) => {
                let return_field = decimal_result(&args.return_field, scale);
                avg_udaf().state_fields(StateFieldsArgs { return_field, ..args })
            }
            Way::Float => avg_udaf().state_fields(args),
        }
    }

    fn groups_accumulator_supported(&self, args: AccumulatorArgs) -> bool {
        !args.is_distinct
    }

    fn create_groups_accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn GroupsAccumulator>> {
        Ok(match Way::of_call(&args) {
            Way::Moments => moments::groups_accumulator(Moment::Average),
            Way::Decimal(scale) => {
                let return_field = decimal_result(&args.return_field, scale);
                let inner = avg_udaf().create_groups_accumulator(AccumulatorArgs { return_field, ..args })?;
                Adapter::average(inner)
            }
            Way::Interval => OfIntervals(Measure::Average).groups_accumulator(),
            Way::Float => Box::new(FloatSums::new(Measure::Average, 0)),
        })
    }

    fn create_sliding_accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        match Way::of_call(&args) {
            Way::Float if args.is_distinct => avg_udaf().create_sliding_accumulator(args),
            Way::Float => Ok(OfFloats(Moment::Average).sliding_accumulator()),
            Way::Moments => Ok(moments::sliding_accumulator(Moment::Average, args.is_distinct)),
            Way::Interval if !args.is_distinct => Ok(OfIntervals(Measure::Average).sliding_accumulator()),
            _ => self.accumulator(args),
        }
    }

    fn reverse_expr(&self) -> ReversedUDAF {
        ReversedUDAF::Identical
    }
}
