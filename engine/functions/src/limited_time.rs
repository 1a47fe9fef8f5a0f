//! `x::timestamp(3)`, `x::interval day to hour`: the limits of a type, put on values that have the type already.

use super::scalar::{Call, Function, Overload, raise};
use arrow::array::ArrayRef;
use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{ReturnFieldArgs, ScalarUDF};
use proto::Error;
use std::sync::Arc;
use types::{PG_TYPE, PgType, limited_column};

pub fn functions() -> Vec<Arc<ScalarUDF>> {
    vec![Function::new("limited_time", time_and_name, evaluate).field(field).udf()]
}

/// `(value, the type's name)`.
fn time_and_name(types: &[DataType]) -> Option<Overload> {
    let [time, _] = types else { return None };
    Some(Overload::new([time.clone(), DataType::Utf8], time.clone()))
}

fn named_type(name: Option<&ScalarValue>) -> Result<PgType> {
    let found = match name {
        Some(ScalarValue::Utf8(Some(name))) => PgType::parse(name),
        _ => None,
    };
    found.ok_or_else(|| raise(Error::internal("limited_time without a type")))
}

fn field(args: &ReturnFieldArgs) -> Result<Option<FieldRef>> {
    let ty = named_type(args.scalar_arguments.get(1).copied().flatten())?;
    let field = Field::new("limited_time", ty.arrow(), true);
    Ok(Some(Arc::new(field.with_metadata([(PG_TYPE, ty.to_string())]))))
}

fn evaluate(call: &Call) -> Result<ArrayRef> {
    limited_column(&call.array(0)?, &named_type(call.scalar(1))?).map_err(raise)
}
