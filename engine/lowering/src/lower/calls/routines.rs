//! Calls of users' functions that were not inlined: any node runs one that has a program, and the session runs the others.

use crate::lower::context::Context;
use crate::lower::host;
use crate::lower::value::Value;
use datafusion::common::Result;
use semantics::host::{Callee, Target};
use std::sync::Arc;
use tree::signatures::Function;
use tree::{Program, Routine};
use types::PgType;

/// `None` for a function that the engine computes.
pub(crate) fn target(call: &tree::Call) -> Option<Target> {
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

pub(crate) fn value(
    call: &tree::Call,
    routine: &Routine,
    args: Vec<Value>,
    ty: &PgType,
    context: &Context,
) -> Result<Value> {
    match &routine.program {
        Some(program) => run(program, args, ty, context),
        None => host::value(target(call).expect("the session runs a routine without a program"), args, ty),
    }
}

/// A call of a program that needs no session.
pub(crate) fn run(program: &Arc<Program>, args: Vec<Value>, ty: &PgType, context: &Context) -> Result<Value> {
    let called = crate::routine::function(program).call(args.into_iter().map(|arg| arg.expr).collect());
    Ok(Value::new(called, context.schema())?.typed(ty))
}
