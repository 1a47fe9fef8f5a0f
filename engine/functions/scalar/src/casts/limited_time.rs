//! `x::timestamp(3)`, `x::vector(3)`: the limits of a type, put on values that have the type already.

use crate::raise;
use crate::scalar::{Call, Function, value_and_type};
use crate::types::described_type;
use arrow::array::ArrayRef;
use arrow::datatypes::{Field, FieldRef};
use datafusion::common::Result;
use datafusion::logical_expr::ReturnFieldArgs;
use std::sync::Arc;
use types::{PG_TYPE, limited_column};

pub fn functions() -> Vec<Function> {
    vec![Function::new("limited_time", value_and_type, evaluate).field(field)]
}

fn field(args: &ReturnFieldArgs) -> Result<Option<FieldRef>> {
    let ty = described_type(args.scalar_arguments.get(1).copied().flatten())?;
    let field = Field::new("limited_time", ty.arrow(), true);
    Ok(Some(Arc::new(field.with_metadata([(PG_TYPE, ty.to_string())]))))
}

fn evaluate(call: &Call) -> Result<ArrayRef> {
    limited_column(&call.array(0)?, &described_type(call.scalar(1))?).map_err(raise)
}
