//! `USAGE` on types: the types that GRANT and REVOKE name, and the checks for routines. As in PostgreSQL, the privilege is needed to
//! declare something with a type, and never to read or write its values.

use super::grant::invalid;
use crate::Context;
use crate::errors::wrong_object;
use crate::type_names::column_type;
use catalog::search_path::in_schemas;
use catalog::{CatalogState, FunctionDef, Relation, Securable, temporary};
use proto::Result;
use syntax::ast::{QualifiedName, TypeName};
use tree::derived::Support;

/// What a name after `ON TYPE` or `ON DOMAIN` means. `None` for a built-in type.
///
/// # Errors
/// `42704` for an unknown type, `42809` for one that should be a domain, `0LP01` for an array type.
pub(super) fn securable(
    session: &mut dyn Context,
    catalog: &CatalogState,
    kind: &str,
    written: &QualifiedName,
) -> Result<Option<Securable>> {
    let (schema, name) = written.schema_and_name();
    let (database, path) = (session.database().to_owned(), session.caller().usable_path(catalog));
    let schema = schema.as_deref().map(|schema| temporary::named(schema, &path));
    if let Some(schema) = schema {
        catalog.check_usage(session.current_user(), &database, schema)?;
    }
    let find = |name: &str| in_schemas(&path, schema, |schema| type_oid(catalog, &database, schema, name));
    let type_name = TypeName::named(written.clone());
    let found = binder::user_type_name(&type_name).and_then(|_| find(&name));
    if found.is_none() {
        if name.strip_prefix('_').and_then(find).is_some() {
            let error = invalid("cannot set privileges of array types".to_owned());
            return Err(error.hint("Set the privileges of the element type instead."));
        }
        column_type(session, catalog, &type_name)?;
    }
    if kind == "domain" && found.and_then(|oid| catalog.domain(oid)).is_none() {
        return Err(wrong_object(format!("\"{name}\" is not a domain")));
    }
    Ok(found.map(Securable::Type))
}

fn type_oid(catalog: &CatalogState, database: &str, schema: &str, name: &str) -> Option<u32> {
    let relation = catalog.relation(database, schema, name).filter(|found| !matches!(found, Relation::Sequence(_)));
    let own = catalog.find_user_type(database, schema, name).map(|def| def.ty.oid);
    let domain = catalog.find_domain(database, schema, name).map(|def| def.oid);
    domain.or(own).or(relation.map(|found| found.id().0))
}

/// # Errors
/// `42501` unless the role may use the types of all arguments.
pub(crate) fn check_arguments(catalog: &CatalogState, role: &str, def: &FunctionDef) -> Result<()> {
    def.arguments.iter().try_for_each(|argument| match argument.row_of {
        Some(id) => catalog.check_usage_of(role, id.0),
        None => catalog.check_type_usage(role, &argument.ty, argument.domain),
    })
}

/// # Errors
/// `42501` unless the role may use the types that the routine returns.
pub(crate) fn check_result(catalog: &CatalogState, role: &str, def: &FunctionDef) -> Result<()> {
    if let Some(id) = def.row_of {
        return catalog.check_usage_of(role, id.0);
    }
    let mut columns = def.columns.iter().enumerate();
    columns.try_for_each(|(at, (_, ty))| catalog.check_type_usage(role, ty, def.column_domain(at)))
}

/// As [`check_result`], for the function that gives an operator or an aggregate its result.
pub(crate) fn check_result_of(catalog: &CatalogState, role: &str, function: &Support) -> Result<()> {
    let own = if let Support::Routine(oid) = function { catalog.function(*oid) } else { None };
    own.map_or(Ok(()), |def| check_result(catalog, role, def))
}
