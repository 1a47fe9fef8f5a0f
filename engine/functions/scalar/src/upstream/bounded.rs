//! DataFusion's functions whose work can grow faster than their arguments. They count no memory and never look for a cancel request.

use super::long_operands;
use crate::options::allowance_of;
use crate::raise;
use crate::scalar::names::shortened;
use crate::scalar::slices::{in_slices, slice_rows, value_bytes};
use arrow::datatypes::{DataType, FieldRef};
use datafusion::common::Result;
use datafusion::logical_expr::simplify::{ExprSimplifyResult, SimplifyContext};
use datafusion::logical_expr::sort_properties::ExprProperties;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
};
use proto::budget::allowance;
use proto::footprint::array_bytes;
use std::sync::Arc;

/// The result holds a copy of every argument.
const COMBINING: &[&str] = &["array_append", "array_concat", "array_prepend", "make_array"];
/// These, too, copy a constant into each row.
#[rustfmt::skip]
const SPREADING: &[&str] = &[
    "array_element", "array_slice", "btrim", "greatest", "least", "left", "levenshtein", "ltrim", "nullif", "right", "rtrim",
    "split_part", "string_to_array", "strpos", "translate",
];
/// It needs no bounds, but it becomes `IN` only if it recognizes DataFusion's own `make_array` in its first argument.
const ARRAY_HAS: &str = "array_has";

/// `function`, or its bounded form if it is one of these.
pub fn bounded(function: Arc<ScalarUDF>) -> Arc<ScalarUDF> {
    match COMBINING.contains(&function.name()) || SPREADING.contains(&function.name()) || function.name() == ARRAY_HAS {
        true => Arc::new(ScalarUDF::new_from_impl(Bounded(function))),
        false => function,
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Bounded(Arc<ScalarUDF>);

impl Bounded {
    fn computed(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let work = allowance_of(&call.config_options).run(|| -> Result<ColumnarValue> {
            if COMBINING.contains(&self.name()) {
                // The caller copies the result at least once.
                allowance::require(2 * growth_bytes(&call.args));
            }
            match long_operands::computed(self.name(), &call)? {
                Some(result) => Ok(result),
                None => self.0.inner().invoke_with_args(call),
            }
        });
        work.map_err(raise)?
    }
}

/// The size of all arguments of varying length but the largest.
fn growth_bytes(args: &[ColumnarValue]) -> usize {
    let bytes = args.iter().filter(|arg| !arg.data_type().is_primitive()).map(|arg| match arg {
        ColumnarValue::Array(array) => array_bytes(array.as_ref()),
        ColumnarValue::Scalar(value) => value_bytes(value),
    });
    bytes.clone().sum::<usize>() - bytes.max().unwrap_or(0)
}

impl ScalarUDFImpl for Bounded {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn aliases(&self) -> &[String] {
        self.0.aliases()
    }

    fn schema_name(&self, args: &[Expr]) -> Result<String> {
        self.0.inner().schema_name(args).map(shortened)
    }

    fn signature(&self) -> &Signature {
        self.0.signature()
    }

    fn coerce_types(&self, types: &[DataType]) -> Result<Vec<DataType>> {
        self.0.coerce_types(types)
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        self.0.return_type(types)
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs) -> Result<FieldRef> {
        self.0.return_field_from_args(args)
    }

    fn strictly_order_preserving(&self, inputs: &[ExprProperties]) -> Result<bool> {
        self.0.inner().strictly_order_preserving(inputs)
    }

    fn simplify(&self, args: Vec<Expr>, info: &SimplifyContext) -> Result<ExprSimplifyResult> {
        if self.name() == ARRAY_HAS
            && let [Expr::ScalarFunction(array), element] = &args[..]
            && let Some(Bounded(plain)) = array.func.inner().downcast_ref::<Bounded>()
        {
            return Ok(match self.0.simplify(vec![plain.call(array.args.clone()), element.clone()], info)? {
                ExprSimplifyResult::Original(_) => ExprSimplifyResult::Original(args),
                ExprSimplifyResult::Simplified(list) => ExprSimplifyResult::Simplified(list),
            });
        }
        self.0.simplify(args, info)
    }

    fn invoke_with_args(&self, mut call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let is_constant = call.args.iter().all(|arg| matches!(arg, ColumnarValue::Scalar(_)));
        if is_constant || self.name() == ARRAY_HAS || call.number_rows <= slice_rows(&call.args) {
            return self.computed(call);
        }
        let whole = std::mem::take(&mut call.args);
        let results = in_slices(&whole, call.number_rows, &call.config_options, |args, number_rows| {
            self.computed(ScalarFunctionArgs { args, number_rows, ..call.clone() })?.into_array(number_rows)
        });
        results.map(ColumnarValue::Array)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use datafusion::functions_nested::array_has::array_has_udf;
    use datafusion::functions_nested::make_array::make_array_udf;
    use datafusion::logical_expr::lit;

    #[test]
    fn a_search_in_listed_elements_becomes_in() {
        let args = vec![bounded(make_array_udf()).call(vec![lit(1), lit(2)]), lit(3)];
        let simplified = bounded(array_has_udf()).simplify(args, &SimplifyContext::default()).unwrap();
        assert!(matches!(simplified, ExprSimplifyResult::Simplified(Expr::InList(_))));
    }
}
