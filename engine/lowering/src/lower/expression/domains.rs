//! `domain_check` becomes a program of one step, which gets the value as its argument and so computes it only once.

use proto::{Error, SqlState};
use tree::program::{Step, Target};
use tree::signatures::{Argument, CallForm, Place, resolve_function};
use tree::{Call, Constant, Expr, ExprKind, Program};
use types::PgType;

pub(crate) const CHECK: &str = "domain_check";
pub(crate) const SUBJECT: &str = "domain_subject";

/// For a call of either function. [`SUBJECT`] means nothing outside of a condition.
pub(super) fn program(call: &Call) -> proto::Result<Program> {
    let [value, _, _, _, Expr { kind: ExprKind::Constant(Constant::Integer(depth @ 0..)), .. }] = &call.args[..] else {
        return Err(misused());
    };
    let mut ty = &value.ty;
    for _ in 0..*depth {
        let PgType::Array(element) = ty else { return Err(misused()) };
        ty = element;
    }
    let subject = Expr::new(ty.clone(), ExprKind::Parameter(0));
    let mut args = call.args[1..4].to_vec();
    args.iter_mut().try_for_each(|arg| substitute(arg, &subject))?;
    args.insert(0, subject);
    let types = args.iter().map(|arg| Argument { name: None, ty: &arg.ty }).collect::<Vec<_>>();
    let function = resolve_function("domain_value", &types, CallForm::default()).map_err(|_| misused())?.function;
    let test = Call { function: function.into(), args, variadic: false };
    Ok(Program {
        name: CHECK.to_owned(),
        signature: None,
        strict: false,
        slots: vec![ty.clone()],
        result: 0,
        steps: vec![Step::Assign { target: Target::slot(0), value: 0 }, Step::End],
        expressions: vec![Expr::new(ty.clone(), ExprKind::Call(test))],
        element_depth: *depth as usize,
    })
}

fn substitute(condition: &mut Expr, subject: &Expr) -> proto::Result<()> {
    condition.rewrite(&mut |part| match &mut part.kind {
        ExprKind::Call(call) if call.function.implementation == SUBJECT => {
            if !part.ty.same_as(&subject.ty) {
                return Err(misused());
            }
            *part = subject.clone();
            Ok(false)
        }
        // Its condition has a subject of its own.
        ExprKind::Call(call) if call.function.implementation == CHECK => {
            substitute(&mut call.args[0], subject).map(|()| false)
        }
        ExprKind::Call(call) if call.function.place != Place::Anywhere => Err(needs_coordinator()),
        ExprKind::Subquery(_) => Err(needs_coordinator()),
        ExprKind::Column(_) | ExprKind::Parameter(_) => Err(misused()),
        _ => Ok(true),
    })
}

fn needs_coordinator() -> Error {
    Error::unsupported("converting an array or a volatile value to a domain whose check runs SQL or reads the catalog")
        .hint("Compute the value or unnest the array in a subquery in FROM, and cast its column.")
}

fn misused() -> Error {
    Error::new(SqlState::INVALID_PARAMETER_VALUE, format!("invalid call of {CHECK} or {SUBJECT}"))
}
