//! A user's operator or cast that applies to each element of an array. Its call names the operator or the cast itself, and gets a
//! program that runs for each element when it is inlined.

use super::Routine;
use super::inline::returning;
use super::substitute::Facts;
use super::support::slots;
use crate::collation::passed;
use crate::type_names::array_of;
use crate::{Binder, Environment};
use proto::{Error, Result};
use std::sync::Arc;
use tree::derived::Derived;
use tree::{ArrayTest, Call, Coercion, Comparison, Expr, ExprKind, Function, Program, RoutineForm};
use types::PgType;

/// `sample` is what `routine` computes for one element.
pub(super) fn call(routine: &Routine, form: RoutineForm, sample: &Expr, args: Vec<Expr>, ty: PgType) -> Expr {
    let routine = tree::Routine {
        oid: routine.oid,
        name: routine.name.clone(),
        volatility: sample.volatility(),
        strict: false,
        returns_set: false,
        program: None,
        form: Some(form),
    };
    called(routine, args, ty)
}

fn called(routine: tree::Routine, args: Vec<Expr>, ty: PgType) -> Expr {
    Expr::new(ty, ExprKind::Call(Call { function: Function::Routine(Arc::new(routine)), args, variadic: false }))
}

pub(super) fn is_over_elements(call: &Call) -> bool {
    let form = call.function.routine().and_then(|own| own.form.as_ref());
    matches!(form, Some(RoutineForm::Quantified { .. } | RoutineForm::Elements(_)))
}

/// What takes the place of a call that [`is_over_elements`], and whose result is a `ty`.
pub(super) fn compiled(
    call: &Call,
    ty: &PgType,
    environment: &Environment,
    inline: &mut dyn FnMut(&mut Expr) -> Result<()>,
) -> Result<Expr> {
    let misused = || Error::internal(format!("{} does not apply to elements", call.function.label()));
    let own = call.function.routine().ok_or_else(misused)?;
    if own.program.is_some() {
        return Ok(Expr::new(ty.clone(), ExprKind::Call(call.clone())));
    }
    // A program takes the array first.
    let args = call.args.iter().rev().cloned().collect::<Vec<_>>();
    let (element, depth) = args.first().ok_or_else(misused)?.ty.innermost();
    let types = [element].into_iter().chain(args[1..].iter().map(|arg| &arg.ty)).cloned().collect::<Vec<_>>();
    let (mut binder, mut inputs) = (Binder::new(environment, &[]), slots(&types));
    inputs.reverse();
    let mut value = match (&own.form, &environment.catalog.routine(own.oid)?.derived) {
        (_, Some(Derived::Operator { function, .. })) => binder.support_call(function, inputs)?.0,
        (Some(RoutineForm::Elements(Coercion::Explicit)), _) => binder.cast(inputs.remove(0), ty.innermost().0)?,
        _ => binder.assign(inputs.remove(0), ty.innermost().0, |_| misused())?,
    };
    binder.collate_program(&mut value, passed::marked(&call.args))?;
    inline(&mut value)?;
    let facts = Facts::of(&value);
    if facts.calls_host || facts.has_query {
        let what =
            "applying an operator or a cast whose function runs SQL or needs the session to the elements of an array";
        return Err(Error::unsupported(what).hint("Apply it to the rows of unnest(array) in a subquery."));
    }
    let (volatility, results) = (value.volatility(), array_of(&value.ty, depth));
    let program = Program { element_depth: depth, ..returning(&own.name, false, types, value) };
    let routine = tree::Routine { volatility, program: Some(Arc::new(program)), ..own.clone() };
    Ok(match own.form {
        Some(RoutineForm::Quantified { all }) => {
            let (value, array) = (Box::new(Expr::boolean(true)), Box::new(called(routine, args, results)));
            Expr::condition(ExprKind::Quantified { value, op: ArrayTest::Compare(Comparison::Eq), all, array })
        }
        _ => called(routine, args, ty.clone()),
    })
}
