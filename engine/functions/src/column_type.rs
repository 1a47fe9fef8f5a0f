//! `column_type(value, type)`: a value as it is, whose column tells its Postgres type and nothing else, so that columns
//! from different places can stand for one.

use super::scalar::{Call, Function, Overload};
use arrow::array::ArrayRef;
use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{ReturnFieldArgs, ScalarUDF};
use std::sync::Arc;
use types::PG_TYPE;

/// It must have no signature in SQL: whoever claimed another type than a value has would get bytes that are none of it.
pub const COLUMN_TYPE: &str = "column_type";

pub fn functions() -> Vec<Arc<ScalarUDF>> {
    vec![Function::new(COLUMN_TYPE, types, value).field(field).udf()]
}

fn types(types: &[DataType]) -> Option<Overload> {
    let [value, _] = types else { return None };
    Some(Overload::new([value.clone(), DataType::Utf8], value.clone()))
}

fn value(call: &Call) -> Result<ArrayRef> {
    call.array(0)
}

/// An empty name: Arrow's type says enough.
fn field(args: &ReturnFieldArgs) -> Result<Option<FieldRef>> {
    let given = &args.arg_fields[0];
    let field = Field::new(COLUMN_TYPE, given.data_type().clone(), given.is_nullable());
    Ok(Some(Arc::new(match args.scalar_arguments.get(1).copied().flatten() {
        Some(ScalarValue::Utf8(Some(name))) if !name.is_empty() => {
            field.with_metadata([(PG_TYPE.to_owned(), name.clone())])
        }
        _ => field,
    })))
}
