//! `identity(x)` is `x`, as an expression of its own: it tells its type, and not which column of which table it is. A number
//! behind it tells equal expressions of one query apart. `canonical` has the function that gives a value equal to `x`.

use crate::scalar::{Function, like_first};
use arrow::datatypes::{Field, FieldRef};
use datafusion::common::Result;
use datafusion::logical_expr::ReturnFieldArgs;
use std::sync::Arc;
use types::PG_TYPE;

pub const IDENTITY: &str = "identity";

pub fn functions() -> Vec<Function> {
    vec![Function::new(IDENTITY, like_first, |call| call.array(0)).field(field)]
}

fn field(args: &ReturnFieldArgs) -> Result<Option<FieldRef>> {
    let Some(own) = args.arg_fields.first() else { return Ok(None) };
    let field = Field::new(IDENTITY, own.data_type().clone(), true);
    Ok(Some(Arc::new(match own.metadata().get(PG_TYPE) {
        Some(ty) => field.with_metadata([(PG_TYPE, ty.to_owned())]),
        None => field,
    })))
}
