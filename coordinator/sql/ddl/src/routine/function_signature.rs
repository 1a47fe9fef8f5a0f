//! The arguments and the result that a function or procedure declares.

use crate::Context;
use crate::names::checked_name;
use crate::type_names::{bare_name, base_type, declared_domain};
use catalog::{ArgumentDef, CatalogState, Relation, row_fields};
use proto::{Error, Result, SqlState, TableId};
use syntax::ast::{ArgClass, CreateFunctionStmt, FuncReturn, FunctionParameter, TypeName};
use types::{PgType, Polymorphic};

/// PostgreSQL's limit, too.
const ARGUMENTS_MAX: usize = 100;

#[derive(Default)]
pub(crate) struct Parameters {
    pub arguments: Vec<ArgumentDef>,
    /// What `OUT` and `INOUT` arguments give.
    pub out: Vec<(String, PgType)>,
    pub is_variadic: bool,
}

pub(crate) fn parameters(
    session: &dyn Context,
    catalog: &CatalogState,
    written: &[FunctionParameter],
    is_procedure: bool,
) -> Result<Parameters> {
    if written.len() > ARGUMENTS_MAX {
        let text = format!("functions cannot have more than {ARGUMENTS_MAX} arguments");
        return Err(Error::new(SqlState::TOO_MANY_ARGUMENTS, text));
    }
    let mut all = Parameters::default();
    for arg in written {
        let name = arg.name.as_ref().map_or(Ok(String::new()), |name| checked_name(name.folded()))?;
        let ty = type_of(session, catalog, &arg.type_name)?;
        if matches!(arg.mode, ArgClass::Out | ArgClass::InOut) {
            if is_procedure && name.is_empty() {
                return Err(Error::unsupported("an OUT or INOUT argument of a procedure without a name")
                    .hint("Give the argument a name."));
            }
            let column = if name.is_empty() { format!("column{}", all.out.len() + 1) } else { name.clone() };
            let is_only_out = arg.mode == ArgClass::Out && !is_procedure;
            all.out
                .push((column, if is_only_out { column_type(session, catalog, &arg.type_name)? } else { ty.clone() }));
        }
        let is_out = arg.mode == ArgClass::Out;
        if is_out && !is_procedure {
            continue;
        }
        if all.is_variadic {
            return Err(invalid("VARIADIC parameter must be the last input parameter".to_owned()));
        }
        all.is_variadic = arg.mode == ArgClass::Variadic;
        if all.is_variadic
            && !matches!(ty, PgType::Array(_) | PgType::Polymorphic(Polymorphic::Array | Polymorphic::CompatibleArray))
        {
            return Err(invalid("VARIADIC parameter must be an array".to_owned()));
        }
        if !name.is_empty() && all.arguments.iter().any(|other| other.name == name) {
            return Err(invalid(format!("parameter name \"{name}\" used more than once")));
        }
        let row_of = table_of(session, catalog, &arg.type_name).map(|table| table.id());
        let domain = declared_domain(session, catalog, &arg.type_name);
        all.arguments.push(ArgumentDef { name, ty, domain, default: None, is_out, row_of });
    }
    Ok(all)
}

#[derive(Default)]
pub(crate) struct Returned {
    pub columns: Vec<(String, PgType)>,
    pub names_columns: bool,
    pub row_of: Option<TableId>,
}

pub(crate) fn returned(
    session: &dyn Context,
    catalog: &CatalogState,
    written: Option<&FuncReturn>,
    name: &str,
    language: &str,
) -> Result<Returned> {
    let ty = match written {
        None => return Err(invalid("function result type must be specified".to_owned())),
        Some(FuncReturn::Table(columns)) => {
            let columns =
                columns.iter().map(|(name, ty)| Ok((checked_name(name.folded())?, column_type(session, catalog, ty)?)));
            return Ok(Returned { columns: columns.collect::<Result<_>>()?, names_columns: true, row_of: None });
        }
        Some(FuncReturn::Value(ty) | FuncReturn::SetOf(ty)) => ty,
    };
    match bare_name(ty).unwrap_or_default() {
        "void" => return Ok(Returned::default()),
        "trigger" if language == "plpgsql" => return Ok(Returned::default()),
        "record" => return Ok(Returned { columns: vec![(name.to_owned(), PgType::Record)], ..Returned::default() }),
        "trigger" | "event_trigger" => return Err(Error::unsupported(format!("functions that return {ty}")).hint("Write a trigger function in plpgsql. Instead of an event trigger, call a function from the script that changes the definitions.")),
        _ => {}
    }
    Ok(match (type_of(session, catalog, ty)?, table_of(session, catalog, ty)) {
        (PgType::Composite(columns), Some(table)) => {
            Returned { columns, names_columns: false, row_of: Some(table.id()) }
        }
        (ty, _) => Returned { columns: vec![(name.to_owned(), ty)], ..Returned::default() },
    })
}

/// The types of its columns, as they are written.
pub(crate) fn result_types(create: &CreateFunctionStmt) -> Vec<&TypeName> {
    let out = create.parameters.iter().filter(|arg| matches!(arg.mode, ArgClass::Out | ArgClass::InOut));
    let out = out.map(|arg| &arg.type_name).collect::<Vec<_>>();
    match create.returns.as_ref().filter(|_| out.is_empty()) {
        Some(FuncReturn::Table(columns)) => columns.iter().map(|(_, ty)| ty).collect(),
        Some(FuncReturn::Value(ty) | FuncReturn::SetOf(ty)) => vec![ty],
        None => out,
    }
}

/// A type, or the row type of a table. As in PostgreSQL, what a function takes and gives has no length, precision or scale.
/// Those of a domain are applied with its constraints.
pub(crate) fn type_of(session: &dyn Context, catalog: &CatalogState, declared: &TypeName) -> Result<PgType> {
    if declared.dimensions == 0
        && let (schema, name) = declared.name.schema_and_name()
        && schema.is_none_or(|schema| schema == "pg_catalog")
    {
        if let Some(ty) = PgType::parse(&name).filter(PgType::is_polymorphic) {
            return Ok(ty);
        }
        if ["anycompatiblerange", "anycompatiblemultirange"].contains(&name.as_str()) {
            return Err(Error::unsupported(format!("a function that takes or returns {name}"))
                .hint("Use anyrange or anymultirange, with anyelement for the bounds."));
        }
    }
    match table_of(session, catalog, declared).and_then(row_fields) {
        Some(fields) => Ok(PgType::Composite(fields)),
        None => base_type(session, catalog, declared).map(|ty| ty.without_modifiers()),
    }
}

/// As [`type_of`], for a column of the result. There the row of a table keeps the name of its type.
fn column_type(session: &dyn Context, catalog: &CatalogState, declared: &TypeName) -> Result<PgType> {
    let ty = type_of(session, catalog, declared)?;
    Ok(if ty.has_fields() { base_type(session, catalog, declared).unwrap_or(ty) } else { ty })
}

/// The relation whose rows the name means, if it is not that of a type.
pub(crate) fn table_of<'a>(
    session: &dyn Context,
    catalog: &'a CatalogState,
    declared: &TypeName,
) -> Option<Relation<'a>> {
    let name = binder::user_type_name(declared).filter(|_| declared.dimensions == 0)?;
    session
        .find(catalog, &name.schema_and_name())
        .filter(|relation| base_type(session, catalog, declared).ok().is_none_or(|ty| ty.oid() == relation.id().0))
}

pub fn invalid(text: String) -> Error {
    Error::new(SqlState::INVALID_FUNCTION_DEFINITION, text)
}
