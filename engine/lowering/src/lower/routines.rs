//! Calls of users' functions that were not inlined: any node runs one that has a program, and the session runs the others.

use super::value::Value;
use super::{Context, host, scalar};
use datafusion::common::Result;
use semantics::host::{Callee, Target};
use tree::signatures::Function;
use types::PgType;

/// `None` for a function that the engine computes.
pub(super) fn target(call: &tree::Call) -> Option<Target> {
    let types = call.args.iter().map(|arg| &arg.ty);
    match &call.function {
        _ if call.function.place == tree::signatures::Place::Anywhere => None,
        Function::Builtin(function) => Some(Target::builtin(*function, types.cloned().collect())),
        Function::Routine(routine) => Some(Target {
            callee: Callee::Routine(routine.oid),
            name: routine.name.clone(),
            volatility: routine.volatility,
            // A stored call may be older than an ALTER FUNCTION, so the session decides.
            strict: false,
            returns_rows: routine.returns_set,
            types: types.map(PgType::without_modifiers).collect(),
        }),
    }
}

pub(super) fn value(call: &tree::Call, routine: &tree::Routine, ty: &PgType, context: &Context) -> Result<Value> {
    let args = scalar::expressions(&call.args, context)?;
    let Some(program) = &routine.program else {
        return host::value(target(call).expect("the session runs a routine without a program"), args, ty);
    };
    let called = crate::routine::function(program).call(args.into_iter().map(|arg| arg.expr).collect());
    Ok(Value::new(called, context.schema())?.typed(ty))
}
