//! Calls of registered functions, with their arguments in the Arrow types that they take.

use crate::lower::casts::cast::convert;
use crate::lower::context::Context;
use crate::lower::value::{Value, holds};
use arrow::datatypes::DataType;
use datafusion::common::Result;
use datafusion::logical_expr::type_coercion::functions::fields_with_udf;
use datafusion::logical_expr::{ScalarUDF, TypeSignature};
use functions::raise;
use functions::scalar::{no_function, types_argument};
use proto::Error;
use semantics::registry::FUNCTIONS;
use std::sync::Arc;
use types::PgType;

/// Adds the binder's `types` of the arguments, if the registered function `name` needs them.
pub(crate) fn with_types<'a>(
    name: &str,
    mut args: Vec<Value>,
    types: impl IntoIterator<Item = &'a PgType>,
) -> Vec<Value> {
    args.extend(FUNCTIONS.scalar(name).and_then(|function| types_argument(function, types)).map(Value::literal));
    args
}

/// Calls a registered function. Its arguments are converted to the Arrow types that it takes, and its result to that of `ty`.
pub(crate) fn registered(name: &str, args: Vec<Value>, ty: &PgType, context: &Context) -> Result<Value> {
    let value = called(name, args, context)?;
    if holds(value.data_type(), ty) { Ok(value) } else { convert(value, &ty.arrow(), context) }
}

/// As [`registered`], but the result has the type that the function gives it.
pub(crate) fn called(name: &str, args: Vec<Value>, context: &Context) -> Result<Value> {
    let missing = || raise(Error::internal(format!("function {name} has no implementation")));
    let function = FUNCTIONS.scalar(name).ok_or_else(missing)?;
    let wanted = argument_types(function, &args)?;
    let args = args.into_iter().zip(&wanted).map(|(arg, ty)| convert(arg, ty, context));
    Value::call(name, args.collect::<Result<_>>()?)
}

fn argument_types(function: &ScalarUDF, args: &[Value]) -> Result<Vec<DataType>> {
    let types: Vec<DataType> = args.iter().map(|arg| arg.data_type().clone()).collect();
    // DataFusion would refuse conversions that only our casts know, such as a decimal's to a numeric.
    let wanted = if function.signature().type_signature == TypeSignature::UserDefined {
        function.coerce_types(&types)
    } else {
        let fields: Vec<_> = args.iter().map(|arg| Arc::clone(&arg.field)).collect();
        fields_with_udf(&fields, function).map(|fields| fields.iter().map(|field| field.data_type().clone()).collect())
    };
    let wanted = wanted.ok().filter(|wanted| wanted.len() == types.len());
    wanted.ok_or_else(|| raise(no_function(function.name(), &types)))
}
