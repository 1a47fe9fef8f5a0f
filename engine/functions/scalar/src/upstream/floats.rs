//! DataFusion's functions that compute in `double precision`, for arguments of any number type: PostgreSQL casts them.

use crate::numbers::arithmetic::float_out_of_range;
use crate::raise;
use crate::scalar::no_function;
use crate::types::{Class, class};
use arrow::array::AsArray;
use arrow::datatypes::{DataType, Float64Type};
use datafusion::common::Result;
use datafusion::logical_expr::{ColumnarValue, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility};
use proto::{Error, SqlState};
use std::sync::Arc;

#[rustfmt::skip]
const SCALARS: &[&str] = &[
    "acos", "asin", "atan", "atanh", "atan2", "cbrt", "cos", "cosh", "cot", "degrees", "radians", "sin",
    "sinh", "tan", "tanh",
];

/// `function`, or its form for all numbers if it is one of these.
pub fn scalar(function: Arc<ScalarUDF>) -> Arc<ScalarUDF> {
    match SCALARS.contains(&function.name()) {
        true => Arc::new(ScalarUDF::new_from_impl(Scalar {
            inner: function,
            signature: Signature::user_defined(Volatility::Immutable),
        })),
        false => function,
    }
}

pub fn in_double(name: &str, types: &[DataType]) -> Result<Vec<DataType>> {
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
