//! The functions that do the work of users' aggregates, operators and casts: which one a definition means, and its call.

use super::substitute::substitute;
use super::{Routine, RoutineKind, RoutineParameter};
use crate::errors::{self, no_function};
use crate::expr::{Given, described, signature_arguments};
use crate::{Binder, Environment, Variables, Visibility};
use proto::{Error, Result};
use syntax::ast;
use tree::derived::Support;
use tree::signatures::{CallForm, Chosen, Formula, Kind, Unresolved, cast_context, formulas, resolve_call};
use tree::{Coercion, DomainRef, Expr, ExprKind};
use types::pg_type::{Partner, RangeType};
use types::{Category, PgType, Polymorphic, UserType};

pub struct FoundSupport {
    pub function: Support,
    pub result: PgType,
    pub strict: bool,
}

/// The function of this name that takes these types, which may be polymorphic. `domains` are those of the first types.
///
/// # Errors
/// `42883` if there is none; `42804` if it returns rows or needs its arguments converted; `42501` without the right to execute it.
pub fn find_support(
    written: &ast::QualifiedName,
    types: &[PgType],
    domains: &[Option<DomainRef>],
    environment: &Environment,
) -> Result<FoundSupport> {
    let mut binder = Binder::new(environment, &[]);
    let (name, given) = (binder.function_name(written)?, |types: &[PgType]| unnamed(slots(types)));
    let call = described(&name, &given(types));
    let examples = types.iter().map(example).collect::<Vec<_>>();
    let (schema, own_name) = written.schema_and_name();
    let mut named = environment.routines(schema.as_deref(), &own_name)?;
    named.sort_by_key(|(rank, _)| *rank);
    let domain = |at: usize| domains.get(at).copied().flatten();
    let has_domain = |at: usize, own: &RoutineParameter| {
        own.domains.whole.map(DomainRef::type_oid) == domain(at).map(DomainRef::type_oid)
    };
    // A value of a domain is one of its base type, but not the other way round.
    let takes_domains = |own: &Routine| {
        own.parameters.iter().enumerate().all(|(at, it)| it.domains.whole.is_none() || has_domain(at, it))
    };
    let exact = named.into_iter().map(|(_, own)| own).find(|own| {
        own.parameters.len() == types.len()
            && own.parameters.iter().zip(types).all(|(own, ty)| own.ty.same_as(ty) || own.ty == *ty)
            && own.parameters.iter().enumerate().all(|(at, it)| has_domain(at, it))
    });
    let is_exact = exact.is_some();
    let chosen = match exact {
        Some(routine) => Some((routine, Vec::new())),
        None => {
            let values = slots(&examples).into_iter().enumerate().map(|(at, value)| value.checked(domain(at)));
            binder.chosen_routine(written, &unnamed(values.collect()))?
        }
    };
    let function = match chosen {
        None => Support::Builtin(name),
        Some((own, _)) if own.kind != RoutineKind::Function || own.parameters.len() != types.len() => {
            return Err(no_function(&call, Unresolved::NoMatch));
        }
        Some((own, _)) if own.returns_set => return Err(errors::mismatch(format!("function {call} returns a set"))),
        Some((own, _)) if is_exact => {
            environment.catalog.routine(own.oid)?;
            return Ok(FoundSupport {
                function: Support::Routine(own.oid),
                result: own.result.clone(),
                strict: own.strict,
            });
        }
        Some((own, passed))
            if takes_domains(&own) && passed.iter().zip(&examples).all(|((_, to), from)| is_alike(from, to)) =>
        {
            Support::Routine(own.oid)
        }
        Some(_) => return Err(errors::mismatch(format!("function {call} requires run-time type coercion"))),
    };
    let (value, strict) = binder.support_call(&function, slots(&examples)).map_err(|error| {
        if error.code == proto::SqlState::UNDEFINED_FUNCTION { no_function(&call, Unresolved::NoMatch) } else { error }
    })?;
    let general = [Polymorphic::Element, Polymorphic::Array, Polymorphic::Compatible, Polymorphic::CompatibleArray];
    let general = general.into_iter().chain([Polymorphic::Range, Polymorphic::Multirange]);
    let general = general.map(PgType::Polymorphic).filter(|_| types.iter().any(PgType::is_polymorphic));
    let result = types.iter().cloned().chain(general).find(|ty| example(ty) == value.ty);
    Ok(FoundSupport { function, result: result.unwrap_or_else(|| value.ty.without_modifiers()), strict })
}

/// # Errors
/// If the text is no value of the type.
pub fn check_initial(text: &str, state: &PgType, environment: &Environment) -> Result<()> {
    if state.is_polymorphic() { Ok(()) } else { Binder::new(environment, &[]).read(text, state).map(drop) }
}

/// For a polymorphic type, an instance that hardly any function names.
fn example(ty: &PgType) -> PgType {
    match ty {
        PgType::Polymorphic(Polymorphic::Array) => PgType::Array(Box::new(PgType::Uuid)),
        PgType::Polymorphic(Polymorphic::CompatibleArray) => PgType::Array(Box::new(PgType::Timetz)),
        PgType::Polymorphic(Polymorphic::Compatible | Polymorphic::CompatibleNonArray) => PgType::Timetz,
        PgType::Polymorphic(kind @ (Polymorphic::Range | Polymorphic::Multirange)) => {
            let partner = Some(Box::new(Partner { oid: 1, array_oid: 0, name: String::new() }));
            let range = PgType::from(UserType { range: Some(RangeType::Uuid), partner, ..UserType::default() });
            range.counterpart().filter(|_| *kind == Polymorphic::Multirange).unwrap_or(range)
        }
        PgType::Polymorphic(_) => PgType::Uuid,
        other => other.clone(),
    }
}

fn is_alike(from: &PgType, to: &PgType) -> bool {
    from.unpacked().same_as(&to.unpacked()) || [from, to].iter().all(|ty| ty.category() == Category::String)
}

/// The inputs of a program.
pub(super) fn slots(types: &[PgType]) -> Vec<Expr> {
    types.iter().enumerate().map(|(at, ty)| Expr::new(ty.clone(), ExprKind::Parameter(at))).collect()
}

fn unnamed(args: Vec<Expr>) -> Vec<Given> {
    args.into_iter().map(Given::unnamed).collect()
}

impl Binder<'_> {
    /// Also tells whether the function is strict.
    pub(super) fn support_call(&mut self, function: &Support, args: Vec<Expr>) -> Result<(Expr, bool)> {
        let mut given = unnamed(args);
        let bound = match function {
            Support::Builtin(name) if let Some(formula) = formulas().get(name) => {
                return Ok((self.formula(name, formula, given)?, true));
            }
            Support::Builtin(name) => self.resolve(name, given, CallForm::default())?,
            Support::Routine(oid) => {
                let routine = self.environment.catalog.routine(*oid)?;
                given.iter_mut().rev().take(1).for_each(|last| last.is_variadic = routine.is_variadic);
                let form = CallForm { variadic: routine.is_variadic, ..CallForm::default() };
                let chosen = resolve_call(&[], &[routine.overload(0)], &signature_arguments(&given), form);
                let Ok(Chosen::Routine(_, passed)) = chosen else {
                    return Err(no_function(&described(&routine.name, &given), Unresolved::NoMatch));
                };
                self.routine_call((routine, passed), given)?
            }
        };
        if bound.call.function.kind != Kind::Scalar {
            return Err(errors::mismatch(format!("{} is not a scalar function", bound.call.function.label())));
        }
        let strict = bound.call.function.strict;
        Ok((Expr::new(bound.ty, ExprKind::Call(bound.call)), strict))
    }

    pub(crate) fn formula(
        &mut self,
        name: &str,
        Formula { parameters, sql }: &Formula,
        given: Vec<Given>,
    ) -> Result<Expr> {
        let fits = |(given, ty): (&Given, &PgType)| cast_context(&given.value.ty, ty) == Some(Coercion::Implicit);
        if given.len() != parameters.len() || !given.iter().zip(parameters).all(fits) {
            return Err(no_function(&described(name, &given), Unresolved::NoMatch));
        }
        let args = given.into_iter().zip(parameters).map(|(given, ty)| self.convert(given.value, ty));
        let args = args.collect::<Result<Vec<_>>>()?;
        let environment =
            Environment { visibility: Visibility::Builtins, variables: Variables::NONE, ..*self.environment };
        let mut inner = Binder::new(&environment, &parameters.iter().cloned().map(Some).collect::<Vec<_>>());
        let query = inner.selected(&syntax::stored_expression(sql)?, |binder, value| binder.typed(value))?;
        let value = query.expressions().pop().cloned();
        let mut value = value.ok_or_else(|| Error::internal("a formula has no value"))?;
        substitute(&mut value, &args);
        Ok(value)
    }
}
