//! Calls that the coordinator or the session answers (`semantics::host`).

use super::value::Value;
use datafusion::common::Result;
use datafusion::logical_expr::ScalarUDF;
use semantics::host::{Callee, HostFunction, Target};
use std::sync::Arc;
use tree::Builtin;
use types::PgType;

/// A call that lowering itself makes. The fields of the arguments tell their types.
pub(super) fn call(function: Builtin, args: Vec<Value>, ty: &PgType) -> Result<Value> {
    let types = args.iter().map(|arg| PgType::from_field(&arg.field).unwrap_or(PgType::Text)).collect();
    value(Target::builtin(function, types), args, ty)
}

/// The result of a scalar function.
pub(super) fn value(target: Target, args: Vec<Value>, ty: &PgType) -> Result<Value> {
    let columns = match (target.callee, ty) {
        (Callee::Builtin(_), PgType::Composite(fields)) => fields.iter().map(|(_, ty)| ty.clone()).collect(),
        _ => vec![ty.clone()],
    };
    Ok(called(HostFunction::new(target, columns, ty, false), args))
}

pub(super) fn called(function: HostFunction, args: Vec<Value>) -> Value {
    let field = Arc::clone(function.result());
    Value { expr: ScalarUDF::from(function).call(args.into_iter().map(|arg| arg.expr).collect()), field }
}
