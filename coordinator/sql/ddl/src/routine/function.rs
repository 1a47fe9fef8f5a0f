//! CREATE, ALTER and DROP of functions and procedures.

use super::function_signature::{Parameters, Returned, invalid, parameters, result_types, returned, type_of};
use super::{derived, routines, standard_body};
use crate::access::type_usage;
use crate::errors::{no_privilege, wrong_object};
use crate::lookup::{checked_owner_in, skip_or};
use crate::names::{checked_name, new_name};
use crate::removal::dependents;
use crate::type_names::{bare_name, declared_domain};
use crate::{Context, definition};
use binder::{DefinedTable, Definition};
use catalog::{CatalogChange, CatalogState, FunctionDef, Gate, Tag, temporary};
use proto::{Error, Result, SqlState};
use settings::{needs_superuser, spelled};
use std::collections::BTreeSet;
use std::sync::Arc;
use syntax::ast::{
    ArgClass, CreateFunctionStmt, DropStmt, FuncReturn, FunctionOption, Ident, Location, ObjectChange, ObjectType,
    ObjectWithArgs, VariableSetStmt,
};
use syntax::plpgsql::parse_block_at;
use types::{DomainRef, PgType, Polymorphic};

pub async fn create(session: &mut dyn Context, create: &CreateFunctionStmt) -> Result<&'static str> {
    let is_procedure = create.is_procedure;
    let tag = if is_procedure { "CREATE PROCEDURE" } else { "CREATE FUNCTION" };
    session.check_writable(tag)?;
    let (schema, name) = create.name.schema_and_name();
    let is_temporary = temporary::is_named(schema.as_deref());
    let schema = match is_temporary {
        true => session.temporary_schema().await?,
        false => session.target_schema(schema.as_deref()).await?,
    };
    let name = checked_name(name)?;
    let language = language(create)?;
    let catalog = session.catalog().await;
    let written = &create.parameters;
    let Parameters { mut arguments, out, is_variadic } = parameters(session, &catalog, written, is_procedure)?;
    let inputs = written.iter().filter(|arg| is_procedure || arg.mode != ArgClass::Out).collect::<Vec<_>>();
    for (argument, written) in arguments.iter_mut().zip(inputs) {
        if let Some(value) = &written.default {
            if argument.ty.is_polymorphic() {
                return Err(Error::unsupported("a default for a polymorphic argument")
                    .hint("Create a second function without that argument, which calls this one."));
            }
            let place = DefinedTable { schema: &schema, ..DefinedTable::default() };
            let default = Definition::Default { column: &argument.name, ty: &argument.ty };
            argument.default = Some(definition::bind(session, place, value, default).await?);
        }
    }
    let has_out = !out.is_empty();
    let returns_set = matches!(create.returns, Some(FuncReturn::SetOf(_) | FuncReturn::Table(_)));
    let Returned { columns, names_columns, row_of } = match is_procedure || has_out {
        true => Returned { columns: out, ..Returned::default() },
        false => returned(session, &catalog, create.returns.as_ref(), &name, &language)?,
    };
    // Nothing follows the table of such a column when that is changed.
    if !is_temporary && columns.iter().any(|(_, ty)| matches!(ty, PgType::Composite(_))) {
        return Err(Error::unsupported("the row of a table as an INOUT argument, or as a result of a procedure")
            .hint("Return the row as the function's result, or declare an OUT argument for each column."));
    }
    let body = create.body.clone().ok_or_else(|| invalid("no function body specified".to_owned()))?;
    let replaced = catalog
        .functions_named(session.database(), &schema, &name)
        .map(|other| catalog.current_function(other))
        .filter(|other| create.or_replace && other.has_types(arguments.iter().map(|argument| &argument.ty)))
        .filter_map(|other| {
            let pairs = other.arguments.iter().zip(&arguments).map(|(own, written)| (own.domain, written.domain));
            let fit = fit_of_domains(&catalog, &other, pairs)?;
            Some((fit, other))
        })
        .max_by_key(|(fit, _)| *fit)
        .map(|(_, other)| other);
    let (oid, owner) = match &replaced {
        Some(replaced) => {
            session.check_owner_of("function", &name, &replaced.owner).await?;
            (replaced.oid, replaced.owner.clone())
        }
        None => (session.new_oid(), session.current_user().to_owned()),
    };
    let database = session.database().to_owned();
    let mut def = FunctionDef {
        grants: catalog.function_defaults(&database, &schema, &owner)?,
        oid,
        database,
        schema,
        name,
        owner,
        arguments,
        columns,
        column_domains: result_types(create).into_iter().map(|ty| declared_domain(session, &catalog, ty)).collect(),
        names_domains: true,
        row_domains: Vec::new(),
        row_collations: Vec::new(),
        returns_set,
        names_columns,
        has_out,
        volatility: 'v',
        strict: false,
        language,
        is_procedure,
        is_trigger: matches!(&create.returns, Some(FuncReturn::Value(ty)) if bare_name(ty) == Some("trigger")),
        is_variadic,
        row_of,
        has_columns_of_call: false,
        collation: None,
        is_definer: false,
        settings: Vec::new(),
        body,
        stored: None,
        is_quoted: false,
        derived: None,
    };
    type_usage::check_arguments(&catalog, session.current_user(), &def)?;
    type_usage::check_result(&catalog, session.current_user(), &def)?;
    set_options(session, &mut def, &create.options).await?;
    check_determined(&def)?;
    def.stored = Box::pin(standard_body::bind(session, &def, create.body_form)).await?;
    def.is_quoted = def.stored.is_none() && catalog.allows(Gate::BoundBodies);
    // The other servers do so when they read the definition, and all must have the same body.
    def.respell_former_body();
    if let Some(replaced) = &replaced {
        check_replaceable(&catalog, replaced, &def)?;
        Box::pin(keep_aggregates(session, replaced, &def)).await?;
    }
    let change = if replaced.is_some() { CatalogChange::AlterFunction } else { CatalogChange::CreateFunction };
    session.change(change(def.clone())).await?;
    Box::pin(check(session, &def, create.body_location)).await?;
    Ok(tag)
}

/// How well the written domains of its arguments name a function, whose base types are right.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Fit {
    /// As in the release that has created it, a base type or a domain without constraints names any domain.
    Former,
    Exact,
}

/// `pairs` are the function's own domain of each argument, and the written one.
fn fit_of_domains(
    catalog: &CatalogState,
    def: &FunctionDef,
    mut pairs: impl Iterator<Item = (Option<DomainRef>, Option<DomainRef>)>,
) -> Option<Fit> {
    pairs.try_fold(Fit::Exact, |fit, (own, written)| {
        if own.map(DomainRef::type_oid) == written.map(DomainRef::type_oid) {
            return Some(fit);
        }
        (!def.names_domains && !written.is_some_and(|domain| is_constrained(catalog, domain))).then_some(Fit::Former)
    })
}

fn is_constrained(catalog: &CatalogState, domain: DomainRef) -> bool {
    catalog.domain(domain.oid).is_some_and(|def| def.is_constrained())
}

/// A polymorphic result needs an argument of its family.
pub(super) fn check_determined(def: &FunctionDef) -> Result<()> {
    use Polymorphic::{Compatible, CompatibleArray, CompatibleNonArray};
    let family = |ty: &PgType| {
        ty.is_polymorphic()
            .then_some(matches!(ty, PgType::Polymorphic(Compatible | CompatibleArray | CompatibleNonArray)))
    };
    let is_of_ranges = |ty: &PgType| matches!(ty, PgType::Polymorphic(Polymorphic::Range | Polymorphic::Multirange));
    for (_, ty) in def.columns.iter().filter(|(_, ty)| ty.is_polymorphic()) {
        if def.is_procedure {
            return Err(Error::unsupported("a polymorphic OUT or INOUT argument of a procedure")
                .hint("Use a function, or create a procedure for each type."));
        }
        // Several range types can have the same subtype.
        if is_of_ranges(ty) && !def.arguments.iter().any(|own| is_of_ranges(&own.ty)) {
            let detail =
                format!("A result of type {ty} requires at least one input of type anyrange or anymultirange.");
            return Err(invalid("cannot determine result data type".to_owned()).detail(detail));
        }
        if def.arguments.iter().all(|own| family(&own.ty) != family(ty)) {
            let detail = format!("A result of type {ty} requires at least one polymorphic input of its family.");
            return Err(invalid("cannot determine result data type".to_owned()).detail(detail));
        }
    }
    Ok(())
}

/// Stored definitions and prepared calls rely on what the function has declared so far.
pub(super) fn check_replaceable(catalog: &CatalogState, old: &FunctionDef, new: &FunctionDef) -> Result<()> {
    let refuse = |text: &str| {
        Err(invalid(text.to_owned()).hint(format!("Use DROP {} {} first.", old.kind().to_uppercase(), old.signature())))
    };
    if old.kind() != new.kind() {
        return Err(wrong_object("cannot change routine kind"));
    }
    let has_names = |def: &FunctionDef| def.columns.len() > 1 || def.names_columns;
    let is_same = |((name, ty), (other, own)): (&(String, PgType), &(String, PgType))| {
        ty.same_as(own) && (name == other || !has_names(old))
    };
    let shape = |def: &FunctionDef| (def.returns_set, def.is_trigger, def.row_of, def.columns.len());
    if shape(old) != shape(new) || !old.columns.iter().zip(&new.columns).all(is_same) {
        return refuse("cannot change return type of existing function");
    }
    let was_recorded = |domain: DomainRef| old.names_domains || is_constrained(catalog, domain);
    if old.domains().zip(new.domains()).any(|(old, new)| old != new && (old.is_some() || new.is_some_and(was_recorded)))
    {
        return refuse("cannot change the domains that an existing function takes or returns");
    }
    Ok(())
}

/// The continuous aggregates that call the function keep what they have computed with it.
pub(super) async fn keep_aggregates(session: &mut dyn Context, def: &FunctionDef, new: &FunctionDef) -> Result<()> {
    let catalog = session.catalog().await;
    let behavior = |own: &FunctionDef| (own.strict, own.volatility, own.is_definer);
    if (behavior(def), &def.body, &def.stored, &def.settings, &def.derived)
        == (behavior(new), &new.body, &new.stored, &new.settings, &new.derived)
        || catalog.aggregates().is_empty()
    {
        return Ok(());
    }
    let (mut seen, mut callers) = (BTreeSet::from([def.oid]), vec![def]);
    while let Some(caller) = callers.pop() {
        callers.extend(catalog.possible_callers(caller).into_iter().map(|it| &**it).filter(|it| seen.insert(it.oid)));
    }
    let views = seen.iter().flat_map(|oid| catalog.views_with(Tag::Uses(*oid))).map(|view| view.id);
    let views = views.filter(|view| catalog.aggregates().contains_key(view)).collect::<BTreeSet<_>>();
    for view in views {
        continuous::finished::keep_rows(session.host(), view, &seen, &format!("function {}", def.signature())).await?;
    }
    Ok(())
}

/// Its body, with `check_function_bodies`. A query may call the function itself.
async fn check(session: &mut dyn Context, def: &FunctionDef, body: Location) -> Result<()> {
    let query = match def.language.as_str() {
        _ if !session.caller().variables.is_on("check_function_bodies") => None,
        "sql" => routines::query_of(def)?.filter(|_| def.settings.is_empty() && !def.is_polymorphic()),
        _ => parse_block_at(&def.body, body).map(|_| None)?,
    };
    let Some(query) = query else { return Ok(()) };
    let bound =
        definition::binding(session, |environment| binder::bind_body(&routines::declared(def), &query, environment));
    bound.await.map(|_| ()).map_err(Error::without_location)
}

/// `SET name = value` of a function.
async fn set(session: &mut dyn Context, settings: &mut Vec<(String, String)>, name: &str, value: String) -> Result<()> {
    if matches!(name, "role" | "session_authorization") || name.starts_with("transaction_") {
        return Err(Error::unsupported(format!("a function that sets {name}"))
            .hint("Use SECURITY DEFINER to run as another role, and BEGIN to set the properties of a transaction."));
    }
    if needs_superuser(name) && !session.is_superuser().await {
        return Err(no_privilege(format!("permission denied to set parameter \"{name}\"")));
    }
    let name = spelled(name).to_owned();
    settings.retain(|(other, _)| *other != name);
    session.caller().variables.clone().set(&name, &value)?;
    settings.push((name, value));
    Ok(())
}

async fn set_options(session: &mut dyn Context, def: &mut FunctionDef, options: &[FunctionOption]) -> Result<()> {
    for option in options {
        match option {
            FunctionOption::Strict(strict) => def.strict = *strict,
            FunctionOption::Volatility(volatility) => def.volatility = *volatility,
            FunctionOption::SecurityDefiner(is_definer) => def.is_definer = *is_definer,
            FunctionOption::Set(VariableSetStmt::Set { name, value }) => {
                set(session, &mut def.settings, &name.value, value.clone()).await?;
            }
            FunctionOption::Set(VariableSetStmt::FromCurrent(name)) => {
                let value = session.caller().variables.show(&name.value)?;
                set(session, &mut def.settings, &name.value, value).await?;
            }
            FunctionOption::Set(VariableSetStmt::Reset(name)) => {
                def.settings.retain(|(other, _)| !other.eq_ignore_ascii_case(&name.value));
            }
            FunctionOption::Set(VariableSetStmt::ResetAll) => def.settings.clear(),
            FunctionOption::ForPlanner => {}
        }
    }
    Ok(())
}

fn language(create: &CreateFunctionStmt) -> Result<String> {
    match create.language.as_ref().map(Ident::folded) {
        Some(language) if ["sql", "plpgsql"].contains(&language.as_str()) => Ok(language),
        Some(other) => {
            Err(Error::unsupported(format!("functions in {other}")).hint("Write the function in sql or plpgsql."))
        }
        None => Err(invalid("no language specified".to_owned())),
    }
}

pub async fn alter(
    session: &mut dyn Context,
    kind: ObjectType,
    routine: &ObjectWithArgs,
    change: Option<&ObjectChange>,
    options: &[FunctionOption],
) -> Result<()> {
    session.check_writable("ALTER FUNCTION")?;
    let catalog = session.catalog().await;
    let Some(def) = found_as(session, &catalog, kind, routine)? else {
        // Many schemas pin the search path of `ll_to_earth`, so that PostgreSQL can restore an index on it. Ours read no settings.
        let mut extensions = tree::signatures::functions(&routine.name.last().folded())
            .iter()
            .filter(|own| own.volatility == tree::Volatility::Immutable)
            .filter_map(|own| own.extension);
        let is_needless = change.is_none()
            && options.iter().all(|option| matches!(option, FunctionOption::Set(_) | FunctionOption::ForPlanner))
            && extensions.any(|own| catalog.has_extension(session.database(), own.name()));
        return if is_needless { Ok(()) } else { Err(missing_as(kind, routine)) };
    };
    check_owner(session, &def).await?;
    let (old, mut def) = (Arc::clone(&def), FunctionDef::clone(&def));
    match change {
        Some(ObjectChange::Rename(name)) => def.name = new_name(name, &def.schema)?,
        Some(ObjectChange::SetOwner(owner)) => {
            def.owner = checked_owner_in(session, owner, &def.owner, &def.schema).await?
        }
        Some(ObjectChange::SetSchema(schema)) => def.schema = session.target_schema(Some(&schema.folded())).await?,
        None if def.derived.is_some() => return Err(is_aggregate(&def)),
        None => set_options(session, &mut def, options).await?,
    }
    Box::pin(keep_aggregates(session, &old, &def)).await?;
    session.change(CatalogChange::AlterFunction(def)).await
}

fn is_aggregate(def: &FunctionDef) -> Error {
    wrong_object(format!("\"{}\" is an aggregate function", def.name))
}

pub async fn check_owner(session: &mut dyn Context, def: &FunctionDef) -> Result<()> {
    match def.is_cast() {
        true => derived::check_cast_owner(session, def).await,
        false => {
            session.check_owner_of(if def.is_callable() { "function" } else { "operator" }, &def.name, &def.owner).await
        }
    }
}

pub fn missing(wanted: &ObjectWithArgs) -> Error {
    missing_as(ObjectType::Function, wanted)
}

pub fn missing_as(kind: ObjectType, wanted: &ObjectWithArgs) -> Error {
    let types = wanted.args.iter().flatten().map(|arg| arg.type_name.to_string()).collect::<Vec<_>>();
    let list = if wanted.args.is_some() { format!("({})", types.join(", ")) } else { String::new() };
    let (code, what) = match kind {
        ObjectType::Cast => (SqlState::UNDEFINED_OBJECT, format!("cast from type {}", types.join(" to type "))),
        ObjectType::Operator => (SqlState::UNDEFINED_FUNCTION, format!("operator {}{list}", wanted.name.last().value)),
        ObjectType::Aggregate => (SqlState::UNDEFINED_FUNCTION, format!("aggregate {}{list}", wanted.name)),
        _ => (SqlState::UNDEFINED_FUNCTION, format!("function {}{list}", wanted.name)),
    };
    Error::new(code, format!("{what} does not exist"))
}

/// Drops one of the statement's routines.
pub async fn drop(session: &mut dyn Context, wanted: &ObjectWithArgs, statement: &DropStmt) -> Result<()> {
    let DropStmt { kind, if_exists, cascade, .. } = *statement;
    session.check_writable(&format!("DROP {kind}"))?;
    let catalog = session.catalog().await;
    let is_meant =
        |def: &Arc<FunctionDef>| kind == ObjectType::Routine || def.is_procedure == (kind == ObjectType::Procedure);
    let found = match found_as(session, &catalog, kind, wanted) {
        Err(error) if error.code == SqlState::UNDEFINED_OBJECT => return skip_or(session, if_exists, error),
        found => found?,
    };
    let Some(def) = found.filter(is_meant) else {
        return skip_or(session, if_exists, missing_as(kind, wanted));
    };
    if kind == ObjectType::Function && def.derived.is_some() {
        return Err(is_aggregate(&def).hint("Use DROP AGGREGATE to drop aggregate functions."));
    }
    check_owner(session, &def).await?;
    if cascade {
        dependents::drop_dependents(session, catalog::Object::Routine(def.oid)).await?;
    }
    session.change(CatalogChange::DropFunction(def.oid)).await
}

pub fn found(
    session: &dyn Context,
    catalog: &CatalogState,
    wanted: &ObjectWithArgs,
) -> Result<Option<Arc<FunctionDef>>> {
    found_as(session, catalog, ObjectType::Routine, wanted)
}

pub fn found_as(
    session: &dyn Context,
    catalog: &CatalogState,
    kind: ObjectType,
    wanted: &ObjectWithArgs,
) -> Result<Option<Arc<FunctionDef>>> {
    let (schema, name) = wanted.name.schema_and_name();
    let written = wanted.args.as_deref().unwrap_or_default();
    let all = written.iter().map(|arg| type_of(session, catalog, &arg.type_name)).collect::<Result<Vec<_>>>()?;
    if let (ObjectType::Cast, [source, target]) = (kind, &all[..]) {
        let mut casts =
            catalog.routines_of_class("pg_cast", session.database(), FunctionDef::CASTS.0, FunctionDef::CASTS.1);
        return Ok(casts
            .find(|def| catalog.current_function(def).arguments[0].ty.same_as(source) && def.result().same_as(target))
            .cloned());
    }
    let class = if kind == ObjectType::Operator { "pg_operator" } else { "pg_proc" };
    let domains = written.iter().map(|arg| declared_domain(session, catalog, &arg.type_name)).collect::<Vec<_>>();
    let fit_with = |def: &FunctionDef, has_out: bool| {
        let own = def.arguments.iter().filter(|own| has_out || !own.is_out).collect::<Vec<_>>();
        let named = (0..written.len()).filter(|at| has_out || written[*at].mode != ArgClass::Out).collect::<Vec<_>>();
        let has_types = own.len() == named.len() && own.iter().zip(&named).all(|(own, at)| own.ty.same_as(&all[*at]));
        let pairs = own.iter().zip(&named).map(|(own, at)| (own.domain, domains[*at]));
        fit_of_domains(catalog, def, pairs).filter(|_| has_types)
    };
    // A procedure is named with or without its OUT arguments.
    let fit = |def: &Arc<FunctionDef>| {
        if wanted.args.is_none() {
            return Some(Fit::Exact);
        }
        let def = catalog.current_function(def);
        fit_with(&def, false).max(fit_with(&def, def.is_procedure))
    };
    let path = session.search_path();
    for schema in temporary::functions_path(&path, schema.as_deref()) {
        let named = catalog.routines_of_class(class, session.database(), schema, &name);
        let named = named.filter_map(|def| Some((fit(def)?, def))).collect::<Vec<_>>();
        let best = named.iter().map(|(fit, _)| *fit).max();
        let mut fitting = named.into_iter().filter(|(fit, _)| Some(*fit) == best).map(|(_, def)| def);
        if let Some(found) = fitting.next() {
            return match fitting.next() {
                None if kind == ObjectType::Aggregate && found.derived.is_none() => {
                    Err(wrong_object(format!("{} is not an aggregate", found.described())))
                }
                None => Ok(Some(Arc::clone(found))),
                Some(_) => {
                    let error =
                        Error::new(SqlState::AMBIGUOUS_FUNCTION, format!("function name \"{name}\" is not unique"));
                    Err(error.hint("Specify the argument list to select the function unambiguously."))
                }
            };
        }
    }
    Ok(None)
}
