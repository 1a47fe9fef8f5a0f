//! CREATE AGGREGATE.

use super::derived::{Options, argument_types, completed, declared, support};
use super::function::{check_determined, check_replaceable};
use super::function_signature::{invalid, type_of};
use crate::errors::{not_allowed, syntax_error};
use crate::{Context, definition};
use binder::FoundSupport;
use catalog::{CatalogChange, FunctionDef};
use proto::{Error, Result, SqlState};
use syntax::ast::{ArgClass, DefArg, DefElem, FunctionParameter, ObjectWithArgs};
use tree::derived::{AggregateDef, Derived, Transition};
use types::PgType;

const TAG: &str = "CREATE AGGREGATE";
/// The last eight only concern PostgreSQL's planner, or states of the type `internal`.
const OPTIONS: &str = "basetype sfunc sfunc1 stype stype1 initcond initcond1 finalfunc finalfunc_extra combinefunc \
    msfunc minvfunc mstype minitcond mfinalfunc mfinalfunc_extra \
    sspace msspace finalfunc_modify mfinalfunc_modify sortop parallel serialfunc deserialfunc";

pub async fn create(
    session: &mut dyn Context,
    aggregate: &ObjectWithArgs,
    or_replace: bool,
    options: &[DefElem<DefArg>],
) -> Result<&'static str> {
    let options = Options::checked("aggregate", options, OPTIONS)?;
    let mut def = declared(session, TAG, Some(&aggregate.name), &parameters(aggregate, &options)?).await?;
    let (plain, result) = transition(session, &def, &options, "").await?;
    if options.get("serialfunc").or(options.get("deserialfunc")).is_some() {
        let text = "serialization functions may be specified only when the aggregate transition data type is internal";
        return Err(invalid(text.to_owned()));
    }
    if options.text("parallel").is_some_and(|level| !["safe", "restricted", "unsafe"].contains(&level.as_str())) {
        return Err(syntax_error("parameter \"parallel\" must be SAFE, RESTRICTED, or UNSAFE"));
    }
    let (mut combine, mut moving) = (None, None);
    if options.get("combinefunc").is_some() {
        let other = std::slice::from_ref(&plain.state);
        combine = Some(state_function(session, &options, "combinefunc", &plain.state, other).await?.function);
    }
    if ["mstype", "msfunc", "minvfunc", "mfinalfunc", "minitcond"].iter().any(|name| options.get(name).is_some()) {
        let (own, own_result) = transition(session, &def, &options, "m").await?;
        let inverse = state_function(session, &options, "minvfunc", &own.state, &argument_types(&def)).await?;
        if !own_result.same_as(&result) {
            return Err(invalid(format!(
                "moving-aggregate implementation returns type {own_result}, but plain implementation returns type {result}"
            )));
        }
        moving = Some((own, inverse.function));
    }
    let catalog = session.catalog().await;
    def.grants = catalog.function_defaults(&def.database, &def.schema, &def.owner)?;
    let def = completed(&catalog, def, result, Derived::Aggregate(Box::new(AggregateDef { plain, combine, moving })))?;
    let replaced = catalog
        .functions_named(&def.database, &def.schema, &def.name)
        .filter(|other| other.has_domains_of(&def.arguments))
        .map(|other| catalog.current_function(other))
        .find(|other| or_replace && other.has_types(argument_types(&def).iter()));
    let Some(old) = replaced else { return session.change(CatalogChange::CreateFunction(def)).await.map(|()| TAG) };
    session.check_owner_of("function", &old.name, &old.owner).await?;
    let def = FunctionDef { oid: old.oid, owner: old.owner.clone(), ..def };
    check_replaceable(&catalog, &old, &def)?;
    session.change(CatalogChange::AlterFunction(def)).await.map(|()| TAG)
}

fn parameters(aggregate: &ObjectWithArgs, options: &Options) -> Result<Vec<FunctionParameter>> {
    match (&aggregate.args, options.name("basetype")?) {
        (Some(_), Some(_)) => Err(invalid("basetype is redundant with aggregate input type specification".to_owned())),
        (Some(all), None) if all.iter().any(|own| matches!(own.mode, ArgClass::Out | ArgClass::InOut)) => {
            Err(not_allowed("aggregates cannot have output arguments").hint("Return a row from the final function."))
        }
        (Some(all), None) if all.iter().any(|own| own.default.is_some()) => {
            Err(syntax_error("aggregates cannot have defaults"))
        }
        (Some(all), None) => Ok(all.clone()),
        (None, Some(ty)) if ty.name.last().value.eq_ignore_ascii_case("any") => Ok(Vec::new()),
        (None, Some(ty)) => Ok(vec![FunctionParameter::unnamed(ty)]),
        (None, None) => Err(missing("input type")),
    }
}

fn missing(option: &str) -> Error {
    invalid(format!("aggregate {option} must be specified"))
}

/// What the options with this `prefix` define, and the type of its result.
async fn transition(
    session: &mut dyn Context,
    def: &FunctionDef,
    options: &Options<'_>,
    prefix: &str,
) -> Result<(Transition, PgType)> {
    let (option, arguments) = (|name: &str| format!("{prefix}{name}"), argument_types(def));
    let written = options.name(&option("stype"))?.ok_or_else(|| missing(&option("stype")))?;
    if written.name.last().value == "internal" {
        return Err(Error::unsupported("an aggregate with a state of type internal")
            .hint("Keep the state in an array or a composite type, and write the functions in sql or plpgsql."));
    }
    let catalog = session.catalog().await;
    let state = type_of(session, &catalog, &written)?;
    check_determined(&FunctionDef { columns: vec![(String::new(), state.clone())], ..def.clone() })
        .map_err(|error| Error { message: "cannot determine transition data type".to_owned(), ..error })?;
    let step = state_function(session, options, &option("sfunc"), &state, &arguments).await?;
    let initial = options.text(&option("initcond"));
    let is_state = |ty: &PgType| ty.same_as(&state) || matches!((ty, &state), (PgType::Varchar(_), PgType::Text));
    if let Some(text) = &initial {
        definition::binding(session, |environment| binder::check_initial(text, &state, environment)).await?;
    } else if step.strict && !arguments.first().is_some_and(is_state) {
        let text = "must not omit initial value when transition function is strict and transition type is not compatible with input type";
        return Err(invalid(text.to_owned()));
    }
    let extra = options.text(&option("finalfunc_extra"));
    let finish_takes_arguments =
        extra.is_some_and(|text| !["false", "off", "0"].contains(&text.to_lowercase().as_str()));
    let (mut finish, mut result) = (None, state.clone());
    if let Some(written) = options.name(&option("finalfunc"))? {
        let types = [vec![state.clone()], if finish_takes_arguments { arguments } else { Vec::new() }].concat();
        let found = support(session, &written, &types).await?;
        if found.strict && finish_takes_arguments {
            return Err(invalid("final function with extra arguments must not be declared STRICT".to_owned()));
        }
        (finish, result) = (Some(found.function), found.result);
    }
    Ok((Transition { state, initial, step: step.function, finish, finish_takes_arguments }, result))
}

/// The function of an option, which takes the state and `others`, and returns the state.
async fn state_function(
    session: &mut dyn Context,
    options: &Options<'_>,
    option: &str,
    state: &PgType,
    others: &[PgType],
) -> Result<FoundSupport> {
    let written = options.name(option)?.ok_or_else(|| missing(option))?;
    let found = support(session, &written, &[std::slice::from_ref(state), others].concat()).await?;
    if found.result.same_as(state) {
        return Ok(found);
    }
    let role = if option == "combinefunc" { "combine" } else { "transition" };
    Err(Error::new(
        SqlState::DATATYPE_MISMATCH,
        format!("return type of {role} function {} is not {state}", written.name),
    ))
}
