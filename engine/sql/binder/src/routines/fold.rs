//! Compiles a user's aggregate for the types of one call.

use super::inline::returning;
use super::substitute::Facts;
use super::support::slots;
use crate::collation::passed;
use crate::{Binder, Environment, errors};
use proto::{Error, Result};
use std::sync::Arc;
use tree::derived::{Derived, Fold, Support};
use tree::signatures::instantiate;
use tree::{Aggregate, Constant, Expr, ExprKind, Function, Program, RoutineForm, Volatility};
use types::{Collation, PgType};

struct Compiler<'a> {
    binder: Binder<'a>,
    name: &'a str,
    inline: &'a mut dyn FnMut(&mut Expr) -> Result<()>,
    volatility: Volatility,
    collation: Option<Collation>,
}

/// Also tells whether the first state was `'now'` or the like.
pub(super) fn compiled(
    oid: u32,
    call: &Aggregate,
    environment: &Environment,
    inline: &mut dyn FnMut(&mut Expr) -> Result<()>,
) -> Result<(Function, bool)> {
    let routine = environment.catalog.routine(oid)?;
    let Some(Derived::Aggregate(def)) = &routine.derived else {
        return Err(Error::internal(format!("{} is not an aggregate", routine.name)));
    };
    let (plain, name) = (&def.plain, routine.name.as_str());
    let (direct, args) = call.direct_and_aggregated();
    let all_types = direct.iter().chain(&args).map(|arg| arg.ty.without_modifiers()).collect::<Vec<_>>();
    let (direct_types, types) = all_types.split_at(direct.len());
    let mut declared = routine.parameters.iter().map(|own| own.ty.clone()).collect::<Vec<_>>();
    let mut state = environment.renewed(plain.state.clone());
    instantiate(declared.iter_mut().collect(), vec![(&mut state, None)], &all_types)
        .ok_or_else(|| errors::mismatch("could not determine polymorphic type"))?;
    let collation = passed::marked(direct.iter().chain(&args));
    let mut compiler =
        Compiler { binder: Binder::new(environment, &[]), name, inline, volatility: Volatility::Immutable, collation };
    // Functions take and return the row of a table as its fields.
    let state = if is_row_of_table(&plain.state) { state.unpacked() } else { state };
    let initial = match &plain.initial {
        Some(text) if is_row_of_table(&plain.state) => {
            compiler.binder.read_as_row(Expr::constant(PgType::Unknown, text.as_str()), &state)?
        }
        Some(text) => compiler.binder.read(text, &state)?,
        None => Expr::null(state),
    };
    let state = initial.ty.clone();
    let step =
        compiler.program(&plain.step, [&state].into_iter().chain(types).cloned().collect(), &[], Some(&state))?;
    let combine = def.combine.as_ref().map(|own| compiler.program(own, vec![state.clone(); 2], &[], Some(&state)));
    let combine = combine.transpose()?;
    let nulls = if plain.finish_takes_arguments { types } else { &[] };
    let inputs = [std::slice::from_ref(&state), direct_types].concat();
    let result = Some(&routine.result).filter(|ty| is_row_of_table(ty));
    let finish = match &plain.finish {
        Some(own) => compiler.program(own, inputs, nulls, result)?,
        None => {
            let value = Expr::new(state.clone(), ExprKind::Parameter(0));
            let mut value = compiler.binder.convert(value, result.unwrap_or(&state))?;
            (compiler.inline)(&mut value)?;
            Arc::new(returning(name, false, inputs, value))
        }
    };
    let starts_empty = plain.initial.is_none() || initial.as_constant() == Some(&Constant::Text("{}".to_owned()));
    let fold = Fold {
        name: name.to_owned(),
        has_arguments: !args.is_empty(),
        adopts_first: step.strict && plain.initial.is_none(),
        appends: starts_empty
            && plain.step == Support::Builtin("array_append".to_owned())
            && matches!((&state, types), (PgType::Array(element), [only]) if **element == *only),
        steps_need_session: needs_session(&step) || combine.as_deref().is_some_and(needs_session),
        finish_needs_session: needs_session(&finish),
        start: Arc::new(returning(name, false, Vec::new(), initial)),
        state,
        step,
        combine,
        finish,
    };
    let function = tree::Routine {
        oid,
        name: name.to_owned(),
        volatility: compiler.volatility,
        strict: false,
        returns_set: false,
        program: None,
        form: Some(RoutineForm::Aggregate {
            is_variadic: routine.is_variadic,
            is_ordered_set: def.direct_count.is_some(),
            fold: Some(Arc::new(fold)),
        }),
    };
    Ok((Function::Routine(Arc::new(function)), compiler.binder.reads_clock))
}

impl Compiler<'_> {
    /// Calls the function with its inputs, and then with a NULL of each type of `nulls`.
    fn program(
        &mut self,
        function: &Support,
        inputs: Vec<PgType>,
        nulls: &[PgType],
        result: Option<&PgType>,
    ) -> Result<Arc<Program>> {
        let args = slots(&inputs).into_iter().chain(nulls.iter().cloned().map(Expr::null)).collect();
        let (mut value, strict) = self.binder.support_call(function, args)?;
        if let Some(ty) = result {
            value = self.binder.convert(value, ty)?;
        }
        self.binder.collate_program(&mut value, self.collation)?;
        (self.inline)(&mut value)?;
        self.volatility = self.volatility.max(value.volatility());
        if let ExprKind::Call(call) = &value.kind
            && let Some(program) = call.function.routine().and_then(|own| own.program.as_ref())
            && program.strict == strict
            && call.args == slots(&inputs)
        {
            return Ok(Arc::clone(program));
        }
        Ok(Arc::new(returning(self.name, strict, inputs, value)))
    }
}

fn is_row_of_table(ty: &PgType) -> bool {
    matches!(ty, PgType::Row(own) if own.is_of_relation())
}

/// Whether it calls the host, reads the clock or uses a sequence. Handlers count too, because the answer decides what a continuous
/// aggregate stores, and must therefore be the same in each release.
fn needs_session(program: &Program) -> bool {
    let mut found = program.has_handlers() || program.expressions.iter().any(|expr| Facts::of(expr).calls_host);
    for expr in &program.expressions {
        expr.visit(&mut |part| {
            found |= part.ty.innermost().0.is_object();
            let ExprKind::Call(call) = &part.kind else { return };
            found |= match (call.function.routine().and_then(|own| own.program.as_ref()), call.function.volatility) {
                (Some(inner), _) => needs_session(inner),
                (None, Volatility::Immutable) => false,
                (None, Volatility::Stable) => call.args.is_empty() || call.function.name == "age",
                (None, Volatility::Volatile) => true,
            };
        });
    }
    found
}
