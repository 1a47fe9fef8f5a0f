//! `nested_constant(NULL of its type, the value as an Arrow stream)`: a constant that DataFusion's planner cannot look into.

use crate::raise;
use crate::scalar::{Call, Function, like_first};
use arrow::array::{ArrayRef, AsArray, RecordBatch};
use datafusion::common::metadata::FieldMetadata;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{Expr, lit};
use proto::ipc::{decode_body, encode_body};
use std::sync::Arc;

pub(super) fn function() -> Function {
    Function::new("nested_constant", like_first, decoded)
        .field(|args| Ok(Some(Arc::new(args.arg_fields[0].as_ref().clone().with_nullable(false)))))
}

/// The call that stands for a literal other than NULL.
pub fn nested_constant(value: &ScalarValue, metadata: Option<FieldMetadata>) -> Result<Expr> {
    let bytes = encode_body(&RecordBatch::try_from_iter([("value", value.to_array()?)])?).map_err(raise)?;
    let null = Expr::Literal(ScalarValue::try_from(value.data_type())?, metadata);
    Ok(function().call(vec![null, lit(bytes.to_vec())]))
}

fn decoded(call: &Call) -> Result<ArrayRef> {
    let bytes = call.array(1)?.as_binary::<i32>().value(0).to_vec();
    let batch = decode_body(bytes.into()).map_err(raise)?;
    ScalarValue::try_from_array(batch.column(0), 0)?.to_array_of_size(call.rows)
}
