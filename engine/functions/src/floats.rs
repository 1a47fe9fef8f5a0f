//! DataFusion's functions that compute in `double precision`, for arguments of any number type: PostgreSQL casts them. The
//! aggregates of two arguments keep only their names and states; `regression` computes them.

use super::arithmetic::float_out_of_range;
use super::ordered_set::BETWEEN;
use super::regression::Statistic;
use super::scalar::{no_function, raise};
use super::types::{Class, NUMERIC, class};
use arrow::array::AsArray;
use arrow::datatypes::{DataType, FieldRef, Float64Type};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::function::{AccumulatorArgs, AggregateFunctionSimplification, StateFieldsArgs};
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, ColumnarValue, GroupsAccumulator, ScalarFunctionArgs, ScalarUDF,
    ScalarUDFImpl, Signature, Volatility,
};
use proto::{Error, SqlState};
use std::sync::Arc;

#[rustfmt::skip]
const SCALARS: &[&str] = &[
    "acos", "acosh", "asin", "asinh", "atan", "atanh", "atan2", "cbrt", "cos", "cosh", "cot", "degrees", "radians", "sin",
    "sinh", "tan", "tanh",
];

#[rustfmt::skip]
const AGGREGATES: &[&str] = &[
    "corr", "covar_pop", "covar_samp", "percentile_cont", "regr_avgx", "regr_avgy", "regr_count", "regr_intercept",
    "regr_r2", "regr_slope", "regr_sxx", "regr_sxy", "regr_syy",
];

/// `function`, or its form for all numbers if it is one of these.
pub fn scalar(function: Arc<ScalarUDF>) -> Arc<ScalarUDF> {
    match SCALARS.contains(&function.name()) {
        true => Arc::new(ScalarUDF::new_from_impl(Scalar { inner: function, signature: signature() })),
        false => function,
    }
}

/// As [`scalar`].
pub fn aggregate(function: Arc<AggregateUDF>) -> Arc<AggregateUDF> {
    match AGGREGATES.contains(&function.name()) {
        true => Arc::new(AggregateUDF::new_from_impl(Aggregate { inner: function, signature: signature() })),
        false => function,
    }
}

/// Whether it is an aggregate that computes in `double precision`.
pub fn computes(name: &str) -> bool {
    AGGREGATES.contains(&name) || name == BETWEEN
}

fn signature() -> Signature {
    Signature::user_defined(Volatility::Immutable)
}

fn in_double(name: &str, types: &[DataType]) -> Result<Vec<DataType>> {
    let number = |ty| matches!(class(ty), Class::Integer | Class::Numeric | Class::Float | Class::Unknown);
    match types.iter().all(number) {
        true => Ok(vec![DataType::Float64; types.len()]),
        false => Err(raise(no_function(name, types))),
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Scalar {
    inner: Arc<ScalarUDF>,
    signature: Signature,
}

impl ScalarUDFImpl for Scalar {
    fn name(&self) -> &str {
        self.inner.name()
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn coerce_types(&self, types: &[DataType]) -> Result<Vec<DataType>> {
        in_double(self.name(), types)
    }

    fn return_type(&self, _types: &[DataType]) -> Result<DataType> {
        Ok(DataType::Float64)
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let (given, rows) = (args.args.clone(), args.number_rows);
        let result = self.inner.invoke_with_args(args)?;
        check(self.name(), &given, &result, rows)?;
        Ok(result)
    }
}

/// # Errors
/// 22003 where the function is not defined, or its result has no room.
fn check(name: &str, args: &[ColumnarValue], result: &ColumnarValue, rows: usize) -> Result<()> {
    let results = result.to_array(rows)?;
    let results = results.as_primitive::<Float64Type>();
    let is_linear = matches!(name, "degrees" | "radians");
    let is_suspicious = |value: f64| value.is_nan() || is_linear && value.is_infinite();
    if !results.iter().flatten().any(is_suspicious) {
        return Ok(());
    }
    let args = args.iter().map(|arg| arg.to_array(rows)).collect::<Result<Vec<_>>>()?;
    for (row, result) in results.iter().enumerate() {
        let mut inputs = args.iter().map(|arg| arg.as_primitive::<Float64Type>().value(row));
        match result {
            Some(value) if value.is_nan() && !inputs.any(f64::is_nan) => {
                return Err(raise(Error::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "input is out of range")));
            }
            Some(value) if is_linear && value.is_infinite() && inputs.all(f64::is_finite) => {
                return Err(raise(float_out_of_range("overflow")));
            }
            _ => {}
        }
    }
    Ok(())
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Aggregate {
    inner: Arc<AggregateUDF>,
    signature: Signature,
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
        &self.signature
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
