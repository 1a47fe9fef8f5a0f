//! `sum` with PostgreSQL's result types: `integer` and smaller to `bigint`, `bigint` to `numeric`. DataFusion's
//! accumulators add up integers and decimals; small integers are widened a batch at a time, because an argument coerced
//! to `bigint` in the plan could not be told from a `bigint` column.

use super::adapter::Adapter;
use super::distinct_intervals::DistinctIntervals;
use super::float_moments::{Distinct, OfFloats};
use super::float_sums::{FloatSums, Measure};
use super::intervals::OfIntervals;
use super::moments::{self, Moment};
use super::money::MoneySum;
use crate::Kind;
use crate::fold::Fold;
use crate::signature::typed_by;
use crate::state::{state_field, with_type};
use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::Result;
use datafusion::functions_aggregate::sum::sum_udaf;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::{Accumulator, AggregateUDF, AggregateUDFImpl, GroupsAccumulator, ReversedUDAF};
use functions::scalar::Overload;
use functions::types::{Class, INTERVAL, NUMERIC, class};
use std::sync::Arc;
use types::PgType;

pub fn function(_: Kind) -> AggregateUDF {
    Sum.into()
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Sum;

/// Digits that a sum may have more than its values: those of the number of rows.
const ROWS_DIGITS: u8 = 10;

fn overload(types: &[DataType]) -> Option<Overload> {
    let [ty] = types else { return None };
    let (argument, result) = match class(ty) {
        Class::Integer => match ty {
            DataType::Int64 | DataType::UInt32 | DataType::UInt64 => {
                (DataType::Decimal128(20, 0), DataType::Decimal128(30, 0))
            }
            _ => (DataType::Int32, DataType::Int64),
        },
        Class::Float if *ty == DataType::Float32 => (DataType::Float32, DataType::Float32),
        Class::Float | Class::Unknown => (DataType::Float64, DataType::Float64),
        Class::Numeric => match ty {
            DataType::Decimal128(precision, scale) if precision + ROWS_DIGITS <= 38 => {
                (ty.clone(), DataType::Decimal128(precision + ROWS_DIGITS, *scale))
            }
            _ => (ty.clone(), NUMERIC),
        },
        Class::Interval => (INTERVAL, INTERVAL),
        // Money.
        Class::Text => (DataType::Utf8, DataType::Utf8),
        _ => return None,
    };
    Some(Overload::new([argument], result))
}

/// Which accumulator does the work.
enum Way {
    Interval,
    Money,
    /// Numerics of any scale, and all DISTINCT ones without a scale that the plan knows.
    Moments,
    /// DataFusion's, whose result and state are of this type. It takes what `argument` says.
    Theirs {
        state: DataType,
        argument: Option<DataType>,
    },
}

fn way(argument: &DataType, result: &DataType, is_distinct: bool) -> Way {
    match (argument, result) {
        (_, DataType::Interval(_)) => Way::Interval,
        (_, DataType::Utf8) => Way::Money,
        // Decimals whose sum may need more than 38 digits. The precision tells `Numbers` stored columns from others.
        (DataType::Decimal128(precision, scale), &NUMERIC) if !is_distinct => {
            let state = DataType::Decimal256(precision + 38, *scale);
            Way::Theirs { state: state.clone(), argument: Some(state) }
        }
        (_, &NUMERIC) => Way::Moments,
        // A `real` sum is gathered in double precision.
        (_, DataType::Float32) => Way::Theirs { state: DataType::Float64, argument: Some(DataType::Float64) },
        (_, DataType::Int64) => Way::Theirs { state: DataType::Int64, argument: Some(DataType::Int64) },
        // Counts that the optimizer adds up come as they are.
        (ty, DataType::Decimal128(..)) if ty.is_integer() => {
            Way::Theirs { state: result.clone(), argument: Some(result.clone()) }
        }
        (_, other) => Way::Theirs { state: other.clone(), argument: None },
    }
}

fn way_of(args: &AccumulatorArgs) -> Way {
    way(args.expr_fields[0].data_type(), args.return_field.data_type(), args.is_distinct)
}

impl AggregateUDFImpl for Sum {
    fn name(&self) -> &str {
        "sum"
    }

    typed_by!(overload);

    fn return_field(&self, arguments: &[FieldRef]) -> Result<FieldRef> {
        let types = arguments.iter().map(|field| field.data_type().clone()).collect::<Vec<_>>();
        match self.return_type(&types)? {
            DataType::Utf8 => Ok(Arc::new(PgType::Money.field("sum", true))),
            result => Ok(Arc::new(Field::new("sum", result, true))),
        }
    }

    fn state_fields(&self, args: StateFieldsArgs) -> Result<Vec<FieldRef>> {
        let argument = args.input_fields[0].data_type();
        match way(argument, args.return_field.data_type(), args.is_distinct) {
            Way::Moments => Ok(moments::state_fields(args.name, args.is_distinct)),
            Way::Theirs { state, .. } => {
                let return_field = with_type(&args.return_field, state);
                sum_udaf().state_fields(StateFieldsArgs { return_field, ..args })
            }
            Way::Interval if args.is_distinct => Ok(DistinctIntervals::state_fields(args.name)),
            Way::Interval => sum_udaf().state_fields(args),
            Way::Money => Ok(vec![state_field(args.name, "sum", DataType::Utf8)]),
        }
    }

    fn accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        Ok(match way_of(&args) {
            Way::Interval if args.is_distinct => {
                Box::new(DistinctIntervals::new(OfIntervals(Measure::Sum).accumulator()))
            }
            Way::Interval => OfIntervals(Measure::Sum).accumulator(),
            Way::Money => Box::new(MoneySum::default()),
            Way::Moments => moments::accumulator(Moment::Sum, args.is_distinct),
            Way::Theirs { state: DataType::Float64, argument } if !args.is_distinct => {
                let inner: Box<dyn Accumulator> = Box::new(FloatSums::new(Measure::Sum, 1));
                Adapter::cast(inner, argument, args.return_type().clone())
            }
            Way::Theirs { state, argument } => {
                let (return_field, result) = (with_type(&args.return_field, state), args.return_type().clone());
                let mut inner = sum_udaf().accumulator(AccumulatorArgs { return_field, ..args })?;
                if result.is_floating() {
                    inner = Box::new(Distinct { moment: Moment::Sum, values: inner });
                }
                Adapter::cast(inner, argument, result)
            }
        })
    }

    fn groups_accumulator_supported(&self, args: AccumulatorArgs) -> bool {
        *args.return_field.data_type() != DataType::Utf8 && !args.is_distinct
    }

    fn create_groups_accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn GroupsAccumulator>> {
        match way_of(&args) {
            Way::Theirs { state: DataType::Float64, argument } => {
                let inner: Box<dyn GroupsAccumulator> = Box::new(FloatSums::new(Measure::Sum, 0));
                Ok(Adapter::cast(inner, argument, args.return_type().clone()))
            }
            Way::Theirs { state, argument } => {
                let (return_field, result) = (with_type(&args.return_field, state), args.return_type().clone());
                let inner = sum_udaf().create_groups_accumulator(AccumulatorArgs { return_field, ..args })?;
                Ok(Adapter::cast(inner, argument, result))
            }
            Way::Interval => Ok(OfIntervals(Measure::Sum).groups_accumulator()),
            _ => Ok(moments::groups_accumulator(Moment::Sum)),
        }
    }

    fn create_sliding_accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        match way_of(&args) {
            Way::Theirs { state: DataType::Float64, .. } if !args.is_distinct => {
                let inner = OfFloats(Moment::Sum).sliding_accumulator();
                Ok(Adapter::cast(inner, Some(DataType::Float64), args.return_type().clone()))
            }
            Way::Theirs { state, argument } => {
                let (return_field, result) = (with_type(&args.return_field, state), args.return_type().clone());
                let inner = sum_udaf().create_sliding_accumulator(AccumulatorArgs { return_field, ..args })?;
                Ok(Adapter::cast(inner, argument, result))
            }
            Way::Moments => Ok(moments::sliding_accumulator(Moment::Sum, args.is_distinct)),
            Way::Interval if !args.is_distinct => Ok(OfIntervals(Measure::Sum).sliding_accumulator()),
            _ => self.accumulator(args),
        }
    }

    fn reverse_expr(&self) -> ReversedUDAF {
        ReversedUDAF::Identical
    }
}
