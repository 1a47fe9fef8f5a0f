//! `identity(x)` is `x`, as an expression of its own: it tells its type, and not which column of which table it is. A number
//! behind it tells equal expressions of one query apart. `canonical` has the function that gives a value equal to `x`.

use super::scalar::{Function, Overload};
use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::Result;
use datafusion::logical_expr::{ReturnFieldArgs, ScalarUDF};
use std::sync::Arc;
use types::PG_TYPE;

pub const IDENTITY: &str = "identity";

pub fn functions() -> Vec<Arc<ScalarUDF>> {
    vec![Function::new(IDENTITY, as_it_is, |call| call.array(0)).field(field).udf(), super::canonical::function()]
}

fn as_it_is(types: &[DataType]) -> Option<Overload> {
    Some(Overload::new(types, types.first()?.clone()))
}

fn field(args: &ReturnFieldArgs) -> Result<Option<FieldRef>> {
    let Some(own) = args.arg_fields.first() else { return Ok(None) };
    let field = Field::new(IDENTITY, own.data_type().clone(), true);
    Ok(Some(Arc::new(match own.metadata().get(PG_TYPE) {
        Some(ty) => field.with_metadata([(PG_TYPE, ty.to_owned())]),
        None => field,
    })))
}
