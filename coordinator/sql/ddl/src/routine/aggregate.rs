//! CREATE AGGREGATE.

use super::derived::{Options, argument_types, completed, declared};
use super::function::{check_determined, check_replaceable, found_as, keep_aggregates};
use super::function_signature::{invalid, type_of};
use crate::access::type_usage;
use crate::errors::{not_allowed, syntax_error, wrong_object};
use crate::type_names::{base_type, declared_domain};
use crate::{Context, definition};
use binder::FoundSupport;
use catalog::{CatalogChange, CatalogState, FunctionDef};
use proto::{Error, Result, SqlState};
use syntax::ast::{
    ArgClass, CreateAggregateStmt, DefArg, FunctionParameter, ObjectType, ObjectWithArgs, QualifiedName, TypeName,
};
use tree::derived::{AggregateDef, AggregateHints, Derived, Support, Transition};
use tree::signatures::resolve_operator;
use types::{DomainRef, PgType};

/// A base type, with the domain that it is declared as.
type Declared = (PgType, Option<DomainRef>);

const TAG: &str = "CREATE AGGREGATE";
const OPTIONS: &str = "basetype sfunc sfunc1 stype stype1 initcond initcond1 finalfunc finalfunc_extra combinefunc \
    msfunc minvfunc mstype minitcond mfinalfunc mfinalfunc_extra \
    sspace msspace finalfunc_modify mfinalfunc_modify sortop parallel hypothetical serialfunc deserialfunc";

pub async fn create(session: &mut dyn Context, create: &CreateAggregateStmt) -> Result<&'static str> {
    let CreateAggregateStmt { ref aggregate, direct_count, or_replace, ref options } = *create;
    let options = Options::checked("aggregate", options, OPTIONS)?;
    let written = parameters(aggregate, &options)?;
    if direct_count.is_some() && written.iter().any(|own| own.mode == ArgClass::Variadic) {
        return Err(not_allowed("a variadic ordered-set aggregate must use VARIADIC type ANY")
            .hint("Only functions in C take that type. Declare each argument, or pass an array."));
    }
    let mut def = declared(session, TAG, Some(&aggregate.name), &written).await?;
    let types = argument_types(&def);
    let (direct, aggregated) = types.split_at(direct_count.unwrap_or(0));
    let is_hypothetical = options.is_on("hypothetical");
    if is_hypothetical && direct_count.is_none() {
        return Err(invalid("only ordered-set aggregates can be hypothetical".to_owned()));
    }
    if is_hypothetical && !direct.ends_with(aggregated) {
        let text = "a hypothetical-set aggregate must have direct arguments matching its aggregated arguments";
        return Err(invalid(text.to_owned()));
    }
    let (plain, result) = transition(session, &def, direct.len(), &options, "").await?;
    if options.get("serialfunc").or(options.get("deserialfunc")).is_some() {
        let text = "serialization functions may be specified only when the aggregate transition data type is internal";
        return Err(invalid(text.to_owned()));
    }
    let parallel = letter(&options, "parallel", [("SAFE", 's'), ("RESTRICTED", 'r'), ("UNSAFE", 'u')])?;
    let (mut combine, mut moving) = (None, None);
    if options.get("combinefunc").is_some() {
        let state = declared_state(session, &options, "stype", &plain.state).await?;
        combine = Some(
            state_function(session, &options, "combinefunc", &state, std::slice::from_ref(&state)).await?.function,
        );
    }
    if ["mstype", "msfunc", "minvfunc", "mfinalfunc", "minitcond", "msspace"]
        .iter()
        .any(|name| options.get(name).is_some())
    {
        let (own, own_result) = transition(session, &def, direct.len(), &options, "m").await?;
        let state = declared_state(session, &options, "mstype", &own.state).await?;
        let inverse =
            state_function(session, &options, "minvfunc", &state, &declared_arguments(&def)[direct.len()..]).await?;
        if !own_result.same_as(&result) {
            return Err(invalid(format!(
                "moving-aggregate implementation returns type {own_result}, but plain implementation returns type {result}"
            )));
        }
        moving = Some((own, inverse.function));
    }
    let catalog = session.catalog().await;
    def.grants = catalog.function_defaults(&def.database, &def.schema, &def.owner)?;
    let sort_operator = sort_operator(session, &catalog, &options, &written, &types)?;
    let hints = AggregateHints { is_hypothetical, parallel, sort_operator };
    let derived = Derived::Aggregate(Box::new(AggregateDef { plain, combine, moving, direct_count, hints }));
    let def = completed(&catalog, def, result, derived)?;
    let replaced = catalog
        .functions_named(&def.database, &def.schema, &def.name)
        .filter(|other| other.has_domains_of(&def.arguments))
        .map(|other| catalog.current_function(other))
        .find(|other| or_replace && other.has_types(types.iter()));
    let Some(old) = replaced else { return session.change(CatalogChange::CreateFunction(def)).await.map(|()| TAG) };
    session.check_owner_of("function", &old.name, &old.owner).await?;
    let def = FunctionDef { oid: old.oid, owner: old.owner.clone(), ..def };
    if let Some(former) = old.aggregate() {
        if (former.direct_count.is_some(), former.hints.is_hypothetical) != (direct_count.is_some(), is_hypothetical) {
            return Err(wrong_object("cannot change routine kind"));
        }
        if former.direct_count != direct_count {
            return Err(invalid("cannot change number of direct arguments of an aggregate function".to_owned()));
        }
    }
    check_replaceable(&catalog, &old, &def)?;
    Box::pin(keep_aggregates(session, &old, &def)).await?;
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

/// The letter with which the system catalogs show the value of an option, if that is given.
fn letter(options: &Options, option: &str, words: [(&str, char); 3]) -> Result<Option<char>> {
    let Some(given) = options.text(option) else { return Ok(None) };
    match words.iter().find(|(word, _)| word.eq_ignore_ascii_case(&given)) {
        Some((_, letter)) => Ok(Some(*letter)),
        None => {
            let [first, second, third] = words.map(|(word, _)| word);
            Err(syntax_error(format!("parameter \"{option}\" must be {first}, {second}, or {third}")))
        }
    }
}

fn sort_operator(
    session: &dyn Context,
    catalog: &CatalogState,
    options: &Options,
    written: &[FunctionParameter],
    types: &[PgType],
) -> Result<Option<Support>> {
    let Some(symbol) = options.text("sortop") else { return Ok(None) };
    let ([parameter], [ty]) = (written, types) else {
        return Err(invalid("sort operator can only be specified for single-argument aggregates".to_owned()));
    };
    let name = match options.get("sortop") {
        Some(DefArg::Operator(name)) => name.clone(),
        _ => QualifiedName::of(&[&symbol]),
    };
    let wanted = ObjectWithArgs { name, args: Some(vec![parameter.clone(); 2]) };
    if let Some(own) = found_as(session, catalog, ObjectType::Operator, &wanted)? {
        return Ok(Some(Support::Routine(own.oid)));
    }
    if ["<", "<=", ">", ">=", "<>"].contains(&symbol.as_str()) || resolve_operator(&symbol, &[ty, ty]).is_ok() {
        return Ok(Some(Support::Builtin(symbol)));
    }
    Err(Error::new(SqlState::UNDEFINED_FUNCTION, format!("operator does not exist: {ty} {symbol} {ty}")))
}

fn missing(option: &str) -> Error {
    invalid(format!("aggregate {option} must be specified"))
}

/// What the options with this `prefix` define, and the type of its result.
async fn transition(
    session: &mut dyn Context,
    def: &FunctionDef,
    direct_count: usize,
    options: &Options<'_>,
    prefix: &str,
) -> Result<(Transition, PgType)> {
    let (option, types) = (|name: &str| format!("{prefix}{name}"), declared_arguments(def));
    let (direct, arguments) = types.split_at(direct_count);
    let written = options.name(&option("stype"))?.ok_or_else(|| missing(&option("stype")))?;
    if written.name.last().value == "internal" {
        return Err(Error::unsupported("an aggregate with a state of type internal")
            .hint("Keep the state in an array or a composite type, and write the functions in sql or plpgsql."));
    }
    let catalog = session.catalog().await;
    let state = type_of(session, &catalog, &written)?;
    // Under its name, the row of a table follows the changes of that table.
    let state = if state.has_fields() { base_type(session, &catalog, &written)? } else { state };
    catalog.check_type_usage(session.current_user(), &state, declared_domain(session, &catalog, &written))?;
    check_determined(&FunctionDef { columns: vec![(String::new(), state.clone())], ..def.clone() })
        .map_err(|error| Error { message: "cannot determine transition data type".to_owned(), ..error })?;
    let own = declared_state(session, options, &option("stype"), &state).await?;
    let step = state_function(session, options, &option("sfunc"), &own, arguments).await?;
    let initial = options.text(&option("initcond"));
    let is_state = |(ty, _): &Declared| fits(ty, &state) || matches!((ty, &state), (PgType::Varchar(_), PgType::Text));
    if let Some(text) = &initial {
        definition::binding(session, |environment| binder::check_initial(text, &state, environment)).await?;
    } else if step.strict && !arguments.first().is_some_and(is_state) {
        let text = "must not omit initial value when transition function is strict and transition type is not compatible with input type";
        return Err(invalid(text.to_owned()));
    }
    let finish_takes_arguments = options.is_on(&option("finalfunc_extra"));
    let (mut finish, mut result) = (None, state.clone());
    if let Some(written) = options.name(&option("finalfunc"))? {
        let types = [std::slice::from_ref(&own), direct, if finish_takes_arguments { arguments } else { &[] }].concat();
        let found = support(session, &written, &types).await?;
        type_usage::check_result_of(&catalog, session.current_user(), &found.function)?;
        if found.strict && finish_takes_arguments {
            return Err(invalid("final function with extra arguments must not be declared STRICT".to_owned()));
        }
        let table = if let Support::Routine(oid) = found.function {
            catalog.function(oid).and_then(|own| own.row_of)
        } else {
            None
        };
        result = table.and_then(|id| catalog.any_type(id.0)).map_or(found.result, |row| row.ty.clone().into());
        finish = Some(found.function);
    }
    let words = [("READ_ONLY", 'r'), ("SHAREABLE", 's'), ("READ_WRITE", 'w')];
    let finish_modifies = letter(options, &option("finalfunc_modify"), words)?;
    let state_bytes = options.text(&option("sspace")).map_or(Ok(0), |text| text.parse::<i32>());
    let state_bytes =
        state_bytes.map_err(|_| syntax_error(format!("{} requires an integer value", option("sspace"))))?;
    let step = step.function;
    Ok((Transition { state, initial, step, finish, finish_takes_arguments, finish_modifies, state_bytes }, result))
}

fn declared_arguments(def: &FunctionDef) -> Vec<Declared> {
    def.arguments.iter().map(|argument| (argument.ty.clone(), argument.domain)).collect()
}

/// `state` is the base type of what the option names.
async fn declared_state(
    session: &mut dyn Context,
    options: &Options<'_>,
    option: &str,
    state: &PgType,
) -> Result<Declared> {
    let catalog = session.catalog().await;
    let written = options.name(option)?.ok_or_else(|| missing(option))?;
    Ok((state.clone(), crate::type_names::declared_domain(session, &catalog, &written)))
}

async fn support(session: &mut dyn Context, written: &TypeName, declared: &[Declared]) -> Result<FoundSupport> {
    let (types, domains): (Vec<_>, Vec<_>) = declared.iter().cloned().unzip();
    definition::binding(session, |environment| binder::find_support(&written.name, &types, &domains, environment)).await
}

/// Functions take and return the row of a table as its fields.
fn fits(ty: &PgType, state: &PgType) -> bool {
    ty.same_as(state) || matches!(state, PgType::Row(own) if own.is_of_relation() && ty.same_as(&state.unpacked()))
}

/// The function of an option, which takes the state and `others`, and returns the state.
async fn state_function(
    session: &mut dyn Context,
    options: &Options<'_>,
    option: &str,
    state: &Declared,
    others: &[Declared],
) -> Result<FoundSupport> {
    let written = options.name(option)?.ok_or_else(|| missing(option))?;
    let found = support(session, &written, &[std::slice::from_ref(state), others].concat()).await?;
    let ((state, domain), catalog) = (state, session.catalog().await);
    let function = if let Support::Routine(oid) = found.function { catalog.function(oid) } else { None };
    let returned =
        function.filter(|own| own.names_domains && !own.result().is_polymorphic()).map(|own| own.column_domain(0));
    if fits(&found.result, state)
        && returned.is_none_or(|own| own.map(DomainRef::type_oid) == domain.map(DomainRef::type_oid))
    {
        return Ok(found);
    }
    let state =
        domain.and_then(|own| catalog.domain(own.oid)).map_or_else(|| state.to_string(), |def| def.name.clone());
    let role = if option == "combinefunc" { "combine" } else { "transition" };
    Err(Error::new(
        SqlState::DATATYPE_MISMATCH,
        format!("return type of {role} function {} is not {state}", written.name),
    ))
}
