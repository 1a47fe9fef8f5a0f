//! `identity(x)` is `x`, as an expression of its own: it tells its type, and not which column of which table it is. A number
//! behind it tells equal expressions of one query apart. `canonical` has the function that gives a value equal to `x`.

use super::scalar::{Function, Overload};
use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::Result;
use datafusion::logical_expr::{ReturnFieldArgs, ScalarUDF};
use std::sync::Arc;
use types::{PG_TYPE, PgType};

pub const IDENTITY: &str = "identity";
/// The same for a cell of VALUES, where a `varchar` is a text like the others of its column.
pub const CELL: &str = "cell_of_values";

pub fn functions() -> Vec<Arc<ScalarUDF>> {
    vec![
        Function::new(IDENTITY, as_it_is, |call| call.array(0)).field(field).udf(),
        Function::new(CELL, as_it_is, |call| call.array(0)).field(cell_field).udf(),
        super::canonical::function(),
    ]
}

fn cell_field(args: &ReturnFieldArgs) -> Result<Option<FieldRef>> {
    match args.arg_fields.first().and_then(|own| PgType::from_field(own)) {
        Some(PgType::Varchar(_)) => Ok(Some(Arc::new(Field::new(CELL, DataType::Utf8, true)))),
        _ => field(args),
    }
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
