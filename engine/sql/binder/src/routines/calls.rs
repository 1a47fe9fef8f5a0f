//! Calls of routines: which one a name and its arguments mean, and the value of each parameter.

use super::{Routine, RoutineKind, RoutineParameter};
use crate::domains::lacking_modifiers;
use crate::errors::{self, no_function};
use crate::expr::{
    BoundCall, Called, FUNCTION_SCHEMAS, Given, described, is_special, signature_arguments, type_called,
};
use crate::scope::{Clause, Level};
use crate::{Binder, BoundQuery, Environment, Variables, Visibility, bind_expression};
use proto::{Error, Result, SqlState};
use std::sync::Arc;
use syntax::ast;
use tree::program::assigned;
use tree::signatures::{
    CallForm, Chosen, Kind, Passed, Unresolved, functions, is_administrative, is_of_extension, resolve_call,
    resolve_call_with_domains, resolve_function, unyielding_functions, yields_name,
};
use tree::{Body, Call, Coercion, Expr, ExprKind, Function, Query, RoutineForm, Select, Volatility};
use types::PgType;

/// Any other built-in aggregate gives way to a user's aggregate of its name, which is the one that PostgreSQL would call.
#[rustfmt::skip]
const AGGREGATES_OF_POSTGRES: &[&str] = &[
    "array_agg", "avg", "bit_and", "bit_or", "bit_xor", "bool_and", "bool_or", "corr", "count", "covar_pop", "covar_samp", "every",
    "json_agg", "json_object_agg", "jsonb_agg", "jsonb_object_agg", "max", "min", "range_agg", "range_intersect_agg", "regr_avgx",
    "regr_avgy", "regr_count", "regr_intercept", "regr_r2", "regr_slope", "regr_sxx", "regr_sxy", "regr_syy", "stddev",
    "stddev_pop", "stddev_samp", "string_agg", "sum", "var_pop", "var_samp", "variance",
];

/// A routine, and what is passed for its parameters.
pub(super) type Choice = (Arc<Routine>, Vec<(Passed, PgType)>);

/// The procedure that a CALL means, by its oid, and the query of one row that has its arguments, and then the name of their
/// collation if they have one. For a built-in procedure there is no oid, and the query makes the call.
///
/// # Errors
/// When there is no such procedure, and those of the arguments.
pub fn bind_procedure_call(
    call: &ast::FuncCall,
    parameters: &[Option<PgType>],
    environment: &Environment,
) -> Result<(Option<u32>, BoundQuery)> {
    let mut binder = Binder::new(environment, parameters);
    let bound = binder.in_level(Level { clause: Clause::Function, ..Level::default() }, |binder| {
        let name = binder.function_name(&call.name)?;
        let given = binder.arguments(&call.args)?;
        match binder.chosen_routine(&call.name, &given)? {
            Some((routine, passed)) if routine.kind == RoutineKind::Procedure => {
                let mut arguments = binder.selected_values(&routine, &passed, given)?;
                binder.pass_collation(&mut arguments)?;
                Ok(Some((routine.oid, arguments)))
            }
            Some(_) => {
                let error = errors::wrong_object(format!("{} is not a procedure", described(&name, &given)));
                Err(error.hint("To call a function, use SELECT."))
            }
            None if functions(&name).is_empty() => {
                let message = format!("procedure {} does not exist", described(&name, &given));
                Err(Error::new(SqlState::UNDEFINED_FUNCTION, message).hint("No procedure matches the given name and argument types. You might need to add explicit type casts."))
            }
            None => Ok(None),
        }
    })?;
    let (oid, query) = match bound {
        Some((oid, query)) => (Some(oid), query),
        None => (
            None,
            binder.selected(
                &ast::Expr::new(ast::ExprKind::FuncCall(Box::new(call.clone())), call.name.location()),
                |binder, value| binder.typed(value),
            )?,
        ),
    };
    Ok((oid, binder.finish(query, parameters.len())?))
}

/// As [`bind_procedure_call`], for a user's function or procedure that is given parameters of these types.
///
/// # Errors
/// When there is none.
pub fn bind_call_with(
    schema: &str,
    name: &str,
    types: &[PgType],
    environment: &Environment,
) -> Result<(u32, BoundQuery)> {
    let mut binder = Binder::new(environment, &types.iter().cloned().map(Some).collect::<Vec<_>>());
    let given = types.iter().enumerate().map(|(at, ty)| Given::unnamed(Expr::new(ty.clone(), ExprKind::Parameter(at))));
    let (given, written) = (given.collect::<Vec<_>>(), ast::QualifiedName::of(&[schema, name]));
    let missing =
        || Error::new(SqlState::UNDEFINED_FUNCTION, format!("function or procedure {schema}.{name} not found"));
    let chosen = binder.chosen_routine(&written, &given)?;
    let (routine, passed) = chosen
        .filter(|(routine, _)| matches!(routine.kind, RoutineKind::Function | RoutineKind::Procedure))
        .ok_or_else(missing)?;
    let query = binder.in_level(Level::default(), |binder| binder.selected_values(&routine, &passed, given))?;
    Ok((routine.oid, binder.finish(query, types.len())?))
}

/// A default that an earlier release has stored as text, which each caller reads anew. It sees nothing of the calling statement.
///
/// # Errors
/// Those of the expression.
pub fn bind_default(text: &str, ty: &PgType, environment: &Environment) -> Result<BoundQuery> {
    let written = syntax::stored_expression(&syntax::respelled(text))?;
    let environment = Environment { variables: Variables::NONE, visibility: Visibility::All, ..*environment };
    bind_expression(&written, Some(ty), &environment).map_err(Error::without_location)
}

fn is_variadic(given: &[Given]) -> bool {
    given.last().is_some_and(|last| last.is_variadic)
}

impl Binder<'_> {
    /// A call that a statement has written. `name` is what [`Binder::function_name`] makes of `written`.
    pub(crate) fn written_call(
        &mut self,
        written: &ast::QualifiedName,
        name: &str,
        given: Vec<Given>,
    ) -> Result<Called> {
        let Some((routine, passed)) = self.chosen_routine(written, &given)? else {
            return self.builtin_or_constructor(written, name, given);
        };
        match routine.kind {
            RoutineKind::Function | RoutineKind::Aggregate => {}
            RoutineKind::Procedure => {
                let error = errors::wrong_object(format!("{} is a procedure", described(name, &given)));
                return Err(error.hint("To call a procedure, use CALL."));
            }
            RoutineKind::Trigger => {
                return Err(errors::not_allowed("trigger functions can only be called as triggers")
                    .hint("Move the code into an ordinary function, and call that from the trigger function too."));
            }
        }
        self.call_with_domain((routine, passed), given)
    }

    pub(crate) fn routine_call(&mut self, (routine, passed): Choice, given: Vec<Given>) -> Result<BoundCall> {
        let args = self.passed_values(&routine, &passed, given)?;
        let routine = routine.called_with(&args)?;
        let takes_texts = routine.parameters.iter().any(|own| own.ty.is_collatable());
        self.note_result_collations(routine.oid, routine.columns.len(), &routine.column_domains, takes_texts);
        self.unrepeatable_count += usize::from(routine.volatility == Volatility::Volatile);
        let call = Call { function: named(&routine, None), args, variadic: routine.is_variadic };
        Ok(BoundCall { call, ty: routine.result.clone(), columns: routine.columns.clone() })
    }

    /// `None` if a built-in function fits better, or nothing fits.
    pub(crate) fn chosen_routine(&self, written: &ast::QualifiedName, given: &[Given]) -> Result<Option<Choice>> {
        match self.chosen_within_group(written, given, 0)? {
            Some((own, _)) if own.direct_count().is_some() => {
                Err(errors::wrong_object(format!("WITHIN GROUP is required for ordered-set aggregate {}", own.name)))
            }
            chosen => Ok(chosen),
        }
    }

    /// As [`Binder::chosen_routine`], where the last `ordered_count` arguments are the keys of WITHIN GROUP.
    pub(crate) fn chosen_within_group(
        &self,
        written: &ast::QualifiedName,
        given: &[Given],
        ordered_count: usize,
    ) -> Result<Option<Choice>> {
        let (schema, name) = self.object_name(written, |schema, name| self.environment.routines(schema, name))?;
        let has_builtins = schema.as_deref().is_some_and(|schema| FUNCTION_SCHEMAS.contains(&schema));
        // Whoever may create a schema of that name must not take the place of `seriatim.revert`.
        if has_builtins && schema.as_ref().is_some_and(|schema| is_administrative(&format!("{schema}.{name}"))) {
            return Ok(None);
        }
        let mut found = match self.environment.routines(schema.as_deref(), &name) {
            Err(error) if has_builtins && error.code == SqlState::INVALID_SCHEMA_NAME => return Ok(None),
            found => found?,
        };
        let preceding = found.iter().filter(|(_, own)| own.precedes_builtins);
        let form = CallForm {
            builtins_rank: preceding.map(|(rank, _)| rank + 1).max().unwrap_or(0),
            variadic: is_variadic(given),
            casts: self.implicit_casts(),
            ordered_count,
            ..CallForm::default()
        };
        let is_installed = yields_name(&name) && self.is_installed(schema.as_deref(), &name);
        let (unyielding, yielding) = functions(&name).split_at(unyielding_functions(&name).len());
        // Superusers call `create_hypertable` and its relatives with untyped literals, which any overload with `text` fits better.
        // Nor may a stranger hide a function of PostgreSQL or of a created extension from them.
        if !found.is_empty()
            && (schema.is_none() || has_builtins)
            && match resolve_function(&name, &signature_arguments(given), form) {
                Err(Unresolved::NoMatch) => false,
                _ if is_administrative(&name) || is_installed => true,
                Ok(own) => {
                    own.function.extension.is_none()
                        && yielding.as_ptr_range().contains(&std::ptr::from_ref(&*own.function))
                }
                Err(_) => false,
            }
        {
            found.retain(|(_, routine)| !self.environment.catalog.would_escalate(routine.oid));
        }
        if found.is_empty() {
            return Ok(None);
        }
        // A function of an extension that has not been created is called only if no routine fits.
        let builtins = match schema {
            _ if is_installed => yielding,
            None => unyielding,
            Some(_) => &[],
        };
        let overloads = found.iter().map(|(rank, own)| own.overload(*rank)).collect::<Vec<_>>();
        let has_domains = found.iter().flat_map(|(_, own)| &own.parameters).any(|own| own.domains.whole.is_some());
        let domains = given.iter().filter(|_| has_domains).map(|it| self.domain_of(&it.value)).collect::<Vec<_>>();
        let mut chosen = resolve_call_with_domains(builtins, &overloads, &signature_arguments(given), &domains, form);
        // A user's function hides that of an extension with the same parameters.
        if let Ok(Chosen::Builtin(builtin)) = &chosen
            && (is_of_extension(&name) || yields_name(&name))
            && let Ok(Chosen::Routine(position, passed)) =
                resolve_call(&[], &overloads, &signature_arguments(given), form)
            && passed.iter().zip(&builtin.arguments).all(|((_, own), (_, other))| own.same_as(other))
        {
            chosen = Ok(Chosen::Routine(position, passed));
        }
        if builtins.iter().any(|builtin| builtin.kind == Kind::Aggregate)
            && ordered_count == 0
            && !AGGREGATES_OF_POSTGRES.contains(&name.as_str())
            && let Ok(Chosen::Routine(position, passed)) =
                resolve_call(&[], &overloads, &signature_arguments(given), form)
            && found[position].1.kind == RoutineKind::Aggregate
        {
            chosen = Ok(Chosen::Routine(position, passed));
        }
        let (position, passed) = match chosen {
            Ok(Chosen::Routine(position, passed)) => (position, passed),
            Err(why @ Unresolved::Ambiguous) => return Err(no_function(&described(&name, given), why)),
            Ok(Chosen::Builtin(_)) | Err(_) => return Ok(None),
        };
        // The forms of SQL come first, but `text(x)` is a cast only if no function takes exactly that argument.
        let is_exact = matches!((given, &passed[..]), ([only], [(_, ty), ..]) if only.value.ty.same_as(ty));
        let is_form = schema.is_none() && is_special(&name, given) && !(is_exact && type_called(&name).is_some());
        Ok((!is_form).then(|| (Arc::clone(&found[position].1), passed)))
    }

    fn selected_values(&mut self, routine: &Routine, passed: &[(Passed, PgType)], given: Vec<Given>) -> Result<Query> {
        let values = self.passed_values(routine, passed, given)?;
        let outputs = values.into_iter().map(|value| self.computed("argument", value)).collect::<Vec<_>>();
        let columns = outputs.iter().map(|output| output.column.clone()).collect();
        Ok(Query::new(Body::Select(Box::new(Select { outputs, ..Select::default() })), columns))
    }

    /// `t.f` means `f(t)` if `t` has no column `f`, and a user's function of that name takes its row.
    pub(crate) fn function_of_row(&mut self, name: &str, row: Expr) -> Result<Option<Expr>> {
        let given = vec![Given::unnamed(row)];
        match self.chosen_routine(&ast::QualifiedName::of(&[name]), &given)? {
            Some(choice) if choice.0.kind == RoutineKind::Function => {
                let call = self.routine_call(choice, given)?;
                self.value_of_call(Called::Function(call)).map(Some)
            }
            _ => Ok(None),
        }
    }

    fn default_argument(&mut self, parameter: &RoutineParameter) -> Result<Expr> {
        let stored = parameter.default.as_ref().expect("only a parameter with a default is left out");
        let Some(text) = stored.unbound() else {
            return self.instantiate(stored, &|_| unreachable!("a default reads no column"));
        };
        let bound = bind_default(text, &parameter.ty, self.environment)?;
        self.reads_clock |= bound.reads_clock;
        self.reads_zone |= bound.reads_zone;
        let value = bound.as_expression().filter(|_| bound.parameters.is_empty());
        value.cloned().ok_or_else(|| {
            errors::not_allowed("cannot use subquery in DEFAULT expression")
                .hint("Put the subquery into a function, and call that.")
        })
    }

    /// One value for each parameter: defaults are filled in, and variadic arguments are one array.
    fn passed_values(
        &mut self,
        routine: &Routine,
        passed: &[(Passed, PgType)],
        given: Vec<Given>,
    ) -> Result<Vec<Expr>> {
        let is_spread = routine.is_variadic && !is_variadic(&given);
        let mut given = given.into_iter().map(|given| Some(given.value)).collect::<Vec<_>>();
        let mut values = Vec::with_capacity(passed.len());
        for (position, (source, ty)) in passed.iter().enumerate() {
            values.push(match source {
                Passed::Given(at) => {
                    let value = self.read_as_row(given[*at].take().expect("an argument is passed once"), ty)?;
                    let value = self.convert(value, ty)?;
                    let value = self.passed_as(value, &ty.without_modifiers());
                    // The text of a stored call must keep its meaning when the function gets an overload for the domain.
                    let own = &routine.parameters[position.min(routine.parameters.len() - 1)];
                    match own.domains.whole.is_none() && !own.ty.is_polymorphic() {
                        true => self.without_domain(value, Coercion::Implicit),
                        false => value,
                    }
                }
                Passed::Default(_) => self.default_argument(&routine.parameters[position])?,
            });
        }
        if let (true, Some(last), Some((Passed::Given(_), each))) =
            (is_spread, routine.parameters.last(), passed.last())
        {
            let elements = values.split_off(routine.parameters.len() - 1);
            let ty = if last.ty.is_polymorphic() {
                PgType::Array(Box::new(each.without_modifiers()))
            } else {
                last.ty.clone()
            };
            values.push(Expr::new(ty, ExprKind::Array(elements)));
        }
        let checked = values.into_iter().zip(&routine.parameters).map(|(mut value, parameter)| {
            // The row of a table has its modifiers and domains, unless it is written out.
            if let ExprKind::Row { fields, presence: None } = &mut value.kind {
                if let (PgType::Composite(own), PgType::Composite(declared)) = (&mut value.ty, &parameter.ty) {
                    for ((field, (_, ty)), (_, wanted)) in fields.iter_mut().zip(own).zip(declared) {
                        if let Some(limited) = lacking_modifiers(ty, wanted) {
                            *field = assigned(field.clone(), &limited);
                            *ty = limited;
                        }
                    }
                }
                for (field, domain) in fields.iter_mut().zip(&parameter.domains.fields) {
                    *field = self.constrained_to(field.clone(), *domain)?;
                }
            }
            // A parameter may be the input of an aggregate's or an operator's program, and not the variable of that number.
            if value.as_column().is_some() && self.has_domain(&value, parameter.domains.whole) {
                return Ok(value);
            }
            self.constrained_to(value, parameter.domains.whole)
        });
        checked.collect()
    }
}

/// The routine as a call names it.
pub(super) fn named(routine: &Routine, program: Option<Arc<tree::Program>>) -> Function {
    let Routine { oid, volatility, strict, returns_set, .. } = *routine;
    Function::Routine(Arc::new(tree::Routine {
        oid,
        name: routine.name.clone(),
        volatility,
        strict,
        returns_set,
        program,
        form: (routine.kind == RoutineKind::Aggregate).then_some(RoutineForm::Aggregate {
            is_variadic: routine.is_variadic,
            is_ordered_set: routine.direct_count().is_some(),
            fold: None,
        }),
    }))
}
