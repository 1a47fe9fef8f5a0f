//! CREATE, ALTER and DROP of functions and procedures.

use super::alter::owner_name;
use super::columns::{checked_name, column_type};
use super::{object_name, skip_or};
use crate::sql::pgcatalog::{self, Functions};
use crate::sql::session::Session;
use crate::sql::session::parse::procedure::parse_block;
use crate::sql::session::parse::{Command, Parsed, fold, parse};
use crate::sql::session::routines;
use crate::sql::session::setting_statements::{list_value, text};
use crate::sql::session::settings::{needs_superuser, spelled};
use crate::sql::session::temporary;
use crate::sql::session::write::{Write, writes_in_with};
use crate::sql::timescale;
use catalog::{ArgumentDef, CatalogChange, CatalogState, FunctionDef, Relation};
use engine::PgType;
use proto::{Error, Result, SqlState};
use sqlparser::ast::{
    AlterFunction, AlterFunctionAction, AlterFunctionOperation, ArgMode, CreateFunction, CreateFunctionBody, DataType,
    Expr, FunctionBehavior, FunctionCalledOnNull, FunctionDefinitionSetParam, FunctionDesc, FunctionReturnType,
    FunctionSecurity, FunctionSetValue, OperateFunctionArg, ResetConfig, Statement, Value,
};
use std::sync::Arc;
use syntax::print;

/// PostgreSQL's limit, too.
const ARGUMENTS_MAX: usize = 100;

fn invalid(text: String) -> Error {
    Error::new(SqlState::new("42P13"), text)
}

pub async fn create(session: &mut Session, create: &CreateFunction, is_procedure: bool) -> Result<&'static str> {
    let tag = if is_procedure { "CREATE PROCEDURE" } else { "CREATE FUNCTION" };
    session.check_writable(tag)?;
    let (schema, name) = object_name(&create.name);
    let is_temporary = temporary::is_named(schema.as_deref());
    let schema = match is_temporary {
        true => temporary::schema(session).await?,
        false => session.target_schema(schema.as_deref()).await?,
    };
    let name = checked_name(name)?;
    let language = language(create)?;
    check_served(create, &name)?;
    let arguments = create.args.as_deref().unwrap_or_default();
    if arguments.len() > ARGUMENTS_MAX {
        let text = format!("functions cannot have more than {ARGUMENTS_MAX} arguments");
        return Err(Error::new(SqlState::new("54023"), text));
    }
    let is_out = |arg: &&OperateFunctionArg| !is_procedure && matches!(arg.mode, Some(ArgMode::Out));
    let (out, arguments) = arguments.iter().partition::<Vec<_>, _>(is_out);
    let arguments = arguments.into_iter().map(argument).collect::<Result<Vec<_>>>()?;
    let out = out_columns(session, &out, is_temporary).await?;
    let has_out = !out.is_empty();
    let (columns, returns_set, names_columns) = match is_procedure {
        true => (Vec::new(), false, false),
        false if has_out => (out, matches!(create.return_type, Some(FunctionReturnType::SetOf(_))), false),
        false => returned(create.return_type.as_ref(), &name, &language)?,
    };
    let body = body(create.function_body.as_ref())?;
    let volatility = create.behavior.as_ref().map_or('v', volatility);
    let has_statements = language == "sql" && (columns.is_empty() || !is_one_query(&body));
    let mut settings = Vec::new();
    for param in &create.set_params {
        set(session, &mut settings, param).await?;
    }
    let called = create.called_on_null.as_ref();
    let strict = called.is_some_and(|called| !matches!(called, FunctionCalledOnNull::CalledOnNullInput));
    let catalog = session.catalog().await;
    let types = |arguments: &[ArgumentDef]| arguments.iter().map(|argument| argument.ty.clone()).collect::<Vec<_>>();
    let replaced = catalog
        .functions_named(&session.database, &schema, &name)
        .find(|other| create.or_replace && types(&other.arguments) == types(&arguments))
        .cloned();
    let (oid, owner) = match &replaced {
        Some(replaced) => {
            session.check_owner_of("function", &name, &replaced.owner).await?;
            let is_same = match names_columns {
                true => replaced.columns == columns,
                false => replaced.columns.iter().map(|(_, ty)| ty).eq(columns.iter().map(|(_, ty)| ty)),
            };
            if !is_same || (replaced.returns_set, replaced.names_columns) != (returns_set, names_columns) {
                let text = "cannot change return type of existing function".to_owned();
                return Err(invalid(text).hint(format!("Use DROP FUNCTION {} first.", replaced.signature())));
            }
            (replaced.oid, replaced.owner.clone())
        }
        None => (session.new_oid(), session.current_user().to_owned()),
    };
    let database = session.database.clone();
    let def = FunctionDef {
        grants: catalog.function_defaults(&database, &schema, &owner)?,
        oid,
        database,
        schema,
        name,
        owner,
        arguments,
        columns,
        returns_set,
        names_columns,
        has_out,
        volatility,
        strict,
        language,
        is_procedure,
        is_trigger: matches!(&create.return_type, Some(FunctionReturnType::DataType(ty)) if ty.to_string().eq_ignore_ascii_case("trigger")),
        has_statements,
        is_definer: matches!(create.security, Some(FunctionSecurity::Definer)),
        settings,
        body,
    };
    if session.variables.is_on("check_function_bodies") {
        match def.is_query() {
            true => Box::pin(routines::bound(session, &def)).await.map(|_| ())?,
            false if def.language == "sql" => parse(&def.body).map(|_| ())?,
            false => parse_block(&def.body).map(|_| ())?,
        }
    }
    let change =
        if replaced.is_some() { CatalogChange::AlterFunction(def) } else { CatalogChange::CreateFunction(def) };
    session.change(change).await?;
    Ok(tag)
}

/// As in PostgreSQL, what a function takes and gives has no length, precision or scale.
fn type_of(declared: &DataType) -> Result<PgType> {
    fn without_modifier(ty: &PgType) -> PgType {
        match ty.unlimited() {
            PgType::Varchar(_) => PgType::Varchar(None),
            PgType::Bpchar(_) => PgType::Bpchar(None),
            PgType::Numeric(_) => PgType::Numeric(None),
            PgType::Array(element) => PgType::Array(Box::new(without_modifier(element))),
            other => other.clone(),
        }
    }
    column_type(declared).map(|ty| without_modifier(&ty))
}

fn volatility(behavior: &FunctionBehavior) -> char {
    match behavior {
        FunctionBehavior::Immutable => 'i',
        FunctionBehavior::Stable => 's',
        FunctionBehavior::Volatile => 'v',
    }
}

/// What is wrong with it is said when it is bound.
fn is_one_query(body: &str) -> bool {
    parse(body).ok().is_none_or(|parsed| match &parsed[..] {
        [Parsed { command: Command::Sql(query @ Statement::Query(_)), .. }] => {
            !writes_in_with(query) && matches!(Write::of(query), Ok(None))
        }
        _ => false,
    })
}

/// `SET name = value` of a function.
async fn set(
    session: &mut Session,
    settings: &mut Vec<(String, String)>,
    param: &FunctionDefinitionSetParam,
) -> Result<()> {
    let name = param.name.to_string().replace('"', "").to_lowercase();
    if matches!(name.as_str(), "role" | "session_authorization") || name.starts_with("transaction_") {
        return Err(Error::unsupported(format!("a function that sets {name}")));
    }
    if needs_superuser(&name) && !session.is_superuser().await {
        return Err(Error::new(
            SqlState::INSUFFICIENT_PRIVILEGE,
            format!("permission denied to set parameter \"{name}\""),
        ));
    }
    let name = spelled(&name).to_owned();
    settings.retain(|(other, _)| *other != name);
    let value = match &param.value {
        FunctionSetValue::Default => return Ok(()),
        FunctionSetValue::FromCurrent => session.variables.show(&name)?,
        FunctionSetValue::Values(values) => list_value(&name, values.iter().map(text)),
    };
    session.variables.clone().set(&name, &value)?;
    settings.push((name, value));
    Ok(())
}

async fn act(session: &mut Session, def: &mut FunctionDef, action: &AlterFunctionAction) -> Result<()> {
    match action {
        AlterFunctionAction::CalledOnNull(called) => def.strict = *called != FunctionCalledOnNull::CalledOnNullInput,
        AlterFunctionAction::Behavior(behavior) => def.volatility = volatility(behavior),
        AlterFunctionAction::Security { security, .. } => def.is_definer = *security == FunctionSecurity::Definer,
        AlterFunctionAction::Set(param) => set(session, &mut def.settings, param).await?,
        AlterFunctionAction::Reset(ResetConfig::ALL) => def.settings.clear(),
        AlterFunctionAction::Reset(ResetConfig::ConfigName(name)) => {
            def.settings.retain(|(other, _)| !other.eq_ignore_ascii_case(&name.to_string().replace('"', "")));
        }
        // They tell a planner that is not ours.
        AlterFunctionAction::Parallel(_) | AlterFunctionAction::Cost(_) | AlterFunctionAction::Rows(_) => {}
        AlterFunctionAction::Leakproof(_) | AlterFunctionAction::Support(_) => {
            return Err(Error::unsupported(format!("ALTER FUNCTION … {action}")));
        }
    }
    Ok(())
}

fn language(create: &CreateFunction) -> Result<String> {
    match create.language.as_ref().map(fold) {
        Some(language) if ["sql", "plpgsql"].contains(&language.as_str()) => Ok(language),
        Some(other) => Err(Error::unsupported(format!("functions in {other}"))),
        None if matches!(create.function_body, Some(CreateFunctionBody::Return(_))) => Ok("sql".to_owned()),
        None => Err(invalid("no language specified".to_owned())),
    }
}

fn check_served(create: &CreateFunction, name: &str) -> Result<()> {
    if create.temporary {
        return Err(Error::unsupported("CREATE TEMPORARY FUNCTION"));
    }
    // `rate`, `delta` and `average` are everybody's words: the user's function is the one that is called.
    if (pgcatalog::is_function(name) && !engine::is_hyperfunction(name))
        || timescale::Known.signature(None, name).is_some()
    {
        return Err(Error::unsupported(format!("a function of one's own with the name of a built-in one, \"{name}\"")));
    }
    Ok(())
}

fn argument(arg: &OperateFunctionArg) -> Result<ArgumentDef> {
    if !matches!(arg.mode, None | Some(ArgMode::In)) {
        return Err(Error::unsupported("INOUT and VARIADIC arguments, and OUT arguments of procedures"));
    }
    let name = arg.name.as_ref().map_or(Ok(String::new()), |name| checked_name(fold(name)))?;
    Ok(ArgumentDef { name, ty: type_of(&arg.data_type)?, default: arg.default_expr.as_ref().map(print) })
}

/// What `OUT` arguments give. One that is a row of a table is there as its fields.
async fn out_columns(
    session: &mut Session,
    out: &[&OperateFunctionArg],
    is_temporary: bool,
) -> Result<Vec<(String, PgType)>> {
    let (catalog, mut columns) = (session.catalog().await, Vec::new());
    for (at, arg) in out.iter().enumerate() {
        let name =
            arg.name.as_ref().map_or_else(|| Ok(format!("column{}", at + 1)), |name| checked_name(fold(name)))?;
        let table = match &arg.data_type {
            DataType::Custom(ty, _) => session.find(&catalog, &object_name(ty)),
            _ => None,
        };
        let table = table.and_then(|found| if let Relation::Table(table) = found { Some(table) } else { None });
        match table {
            None => columns.push((name, type_of(&arg.data_type)?)),
            // Its columns may be others later.
            Some(_) if !is_temporary => {
                return Err(Error::unsupported("rows of tables as OUT arguments but in pg_temp"));
            }
            Some(table) => {
                columns.extend(table.columns.iter().map(|field| (format!("{name}.{}", field.name), field.ty.clone())));
            }
        }
    }
    Ok(columns)
}

type Returned = (Vec<(String, PgType)>, bool, bool);

fn returned(ty: Option<&FunctionReturnType>, name: &str, language: &str) -> Result<Returned> {
    let one = |ty: &DataType| match ty.to_string().to_lowercase().as_str() {
        "void" => Ok(Vec::new()),
        "trigger" if language == "plpgsql" => Ok(Vec::new()),
        "trigger" | "record" => Err(Error::unsupported(format!("functions that return {ty}"))),
        _ => type_of(ty).map(|ty| vec![(name.to_owned(), ty)]),
    };
    match ty {
        None => Err(invalid("function result type must be specified".to_owned())),
        Some(FunctionReturnType::DataType(DataType::Table(Some(columns)))) => {
            let columns =
                columns.iter().map(|column| Ok((checked_name(fold(&column.name))?, type_of(&column.data_type)?)));
            Ok((columns.collect::<Result<_>>()?, true, true))
        }
        Some(FunctionReturnType::DataType(ty)) => Ok((one(ty)?, false, false)),
        Some(FunctionReturnType::SetOf(ty)) => Ok((one(ty)?, true, false)),
    }
}

fn body(body: Option<&CreateFunctionBody>) -> Result<String> {
    match body {
        Some(CreateFunctionBody::AsBeforeOptions { body: Expr::Value(value), link_symbol: None }) => match &value.value
        {
            Value::SingleQuotedString(text) => Ok(text.clone()),
            Value::DollarQuotedString(text) => Ok(text.value.clone()),
            _ => Err(invalid("no function body specified".to_owned())),
        },
        Some(CreateFunctionBody::Return(value)) => Ok(format!("SELECT {}", print(value))),
        _ => Err(invalid("no function body specified".to_owned())),
    }
}

pub async fn alter(session: &mut Session, alter: &AlterFunction) -> Result<&'static str> {
    session.check_writable("ALTER FUNCTION")?;
    let catalog = session.catalog().await;
    let def = found(session, &catalog, &alter.function)?.ok_or_else(|| missing(&alter.function))?;
    session.check_owner_of("function", &def.name, &def.owner).await?;
    let mut def = FunctionDef::clone(&def);
    match &alter.operation {
        AlterFunctionOperation::RenameTo { new_name } => def.name = checked_name(fold(new_name))?,
        AlterFunctionOperation::OwnerTo(owner) => {
            def.owner = owner_name(session, owner);
            session.check_member_of(&def.owner).await?;
        }
        AlterFunctionOperation::Actions { actions, .. } => {
            for action in actions {
                act(session, &mut def, action).await?;
            }
        }
        AlterFunctionOperation::SetSchema { schema_name } => {
            def.schema = session.target_schema(Some(&object_name(schema_name).1)).await?;
        }
        _ => return Err(Error::unsupported("this ALTER FUNCTION")),
    }
    session.change(CatalogChange::AlterFunction(def)).await?;
    Ok("ALTER FUNCTION")
}

pub fn missing(wanted: &FunctionDesc) -> Error {
    Error::new(SqlState::UNDEFINED_FUNCTION, format!("function {wanted} does not exist"))
}

pub async fn drop(session: &mut Session, all: &[FunctionDesc], if_exists: bool, procedures: bool) -> Result<()> {
    session.check_writable(if procedures { "DROP PROCEDURE" } else { "DROP FUNCTION" })?;
    for wanted in all {
        let catalog = session.catalog().await;
        match found(session, &catalog, wanted)?.filter(|def| def.is_procedure == procedures) {
            Some(def) => {
                session.check_owner_of("function", &def.name, &def.owner).await?;
                session.change(CatalogChange::DropFunction(def.oid)).await?;
            }
            None => {
                skip_or(session, if_exists, missing(wanted))?;
            }
        }
    }
    Ok(())
}

pub fn found(session: &Session, catalog: &CatalogState, wanted: &FunctionDesc) -> Result<Option<Arc<FunctionDef>>> {
    let (schema, name) = object_name(&wanted.name);
    let types = wanted.args.as_ref().map(|args| args.iter().map(|arg| type_of(&arg.data_type)).collect());
    let types: Option<Vec<PgType>> = types.transpose()?;
    let path = session.functions_path(schema);
    for schema in path {
        let named = catalog.functions_named(&session.database, &schema, &name);
        let mut fitting = named.filter(|def| {
            types.as_ref().is_none_or(|types| def.arguments.iter().map(|argument| &argument.ty).eq(types.iter()))
        });
        if let Some(found) = fitting.next() {
            return match fitting.next() {
                None => Ok(Some(Arc::clone(found))),
                Some(_) => {
                    let error = Error::new(SqlState::new("42725"), format!("function name \"{name}\" is not unique"));
                    Err(error.hint("Specify the argument list to select the function unambiguously."))
                }
            };
        }
    }
    Ok(None)
}
