//! The functions that the plan of an as-of join calls. `semantics::as_of` makes that plan.

use crate::raise;
use crate::scalar::{Call, Function, Overload};
use crate::types::BOOL;
use arrow::array::{ArrayRef, AsArray};
use arrow::compute::nullif;
use arrow::datatypes::DataType;
use datafusion::common::Result;
use proto::Error;
use std::sync::Arc;

pub const MARKER: &str = "as_of_match";
/// `(value, condition)`. Unlike CASE it keeps the value's PostgreSQL type.
pub const NULL_WHEN: &str = "as_of_null_when";

pub fn functions() -> Vec<Function> {
    let marker = Function::fixed(MARKER, [BOOL], BOOL, |_| {
        Err(raise(
            Error::unsupported("an ASOF JOIN here")
                .hint("Use LEFT JOIN LATERAL (SELECT … ORDER BY time DESC LIMIT 1) ON true."),
        ))
    });
    let resolve = |types: &[DataType]| {
        matches!(types, [_, DataType::Boolean]).then(|| Overload::new(types.to_vec(), types[0].clone()))
    };
    let null_when = Function::new(NULL_WHEN, resolve, null_when)
        .field(|args| Ok(args.arg_fields.first().map(|value| Arc::new(value.as_ref().clone().with_nullable(true)))));
    vec![marker, null_when]
}

fn null_when(call: &Call) -> Result<ArrayRef> {
    Ok(nullif(&call.array(0)?, call.array(1)?.as_boolean())?)
}
