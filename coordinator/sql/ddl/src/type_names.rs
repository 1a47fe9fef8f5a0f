//! The types and domains that definitions name.

use crate::Context;
use crate::caller::Name;
use crate::errors::{invalid_table, no_relation};
use catalog::search_path::{find_type, in_schemas, path_for_type};
use catalog::{CatalogState, DomainDef};
use definitions::ColumnDef;
use proto::{Error, Result, SqlState};
use std::sync::Arc;
use syntax::ast::{QualifiedName, TypeName};
use tree::DomainRef;
use types::PgType;

/// # Errors
/// `42704 type "x" does not exist`.
pub fn column_type(session: &dyn Context, catalog: &CatalogState, ast: &TypeName) -> Result<PgType> {
    let (asking, path) = ((session.current_user(), session.database()), session.caller().usable_path(catalog));
    type_of(ast, &|schema, name| find_type(catalog, asking, &path, schema, name))
}

/// As `column_type`, for a caller that sees to the constraints of a domain.
pub fn base_type(session: &dyn Context, catalog: &CatalogState, ty: &TypeName) -> Result<PgType> {
    if ty.is_of_column {
        return named_column(session, catalog, &ty.name).map(|column| column.ty.clone());
    }
    match element_domain(session, catalog, ty) {
        Some(domain) => Ok(DomainRef { oid: domain.oid, dimensions: ty.dimensions }.over(&domain.ty)),
        None => column_type(session, catalog, ty),
    }
}

/// The base type and the domain with which a column, a field or a domain is declared.
///
/// # Errors
/// As [`column_type`], and `42501` without `USAGE` on the type.
pub fn usable_type(
    session: &dyn Context,
    catalog: &CatalogState,
    ty: &TypeName,
) -> Result<(PgType, Option<DomainRef>)> {
    let (base, domain) = (base_type(session, catalog, ty)?, declared_domain(session, catalog, ty));
    catalog.check_type_usage(session.current_user(), &base, domain)?;
    Ok((base, domain))
}

/// The domain that a column is declared with, if the role may use its schema.
pub fn domain_of<'a>(session: &dyn Context, catalog: &'a CatalogState, ty: &TypeName) -> Option<&'a Arc<DomainDef>> {
    element_domain(session, catalog, ty).filter(|_| ty.dimensions == 0)
}

/// The domain that the type is, or is an array of.
pub fn declared_domain(session: &dyn Context, catalog: &CatalogState, ty: &TypeName) -> Option<DomainRef> {
    if ty.is_of_column {
        return named_column(session, catalog, &ty.name).ok()?.domain.get();
    }
    Some(DomainRef { oid: element_domain(session, catalog, ty)?.oid, dimensions: ty.dimensions })
}

/// The column in `table.column%TYPE`.
fn named_column<'a>(session: &dyn Context, catalog: &'a CatalogState, name: &QualifiedName) -> Result<&'a ColumnDef> {
    let (table, column) = (QualifiedName(name.0[..name.0.len() - 1].to_vec()).schema_and_name(), name.last().folded());
    let relation = session.find(catalog, &table).ok_or_else(|| no_relation(&table))?;
    relation.columns().unwrap_or_default().iter().find(|own| own.name == column).ok_or_else(|| {
        Error::new(
            SqlState::UNDEFINED_COLUMN,
            format!("column \"{column}\" of relation \"{}\" does not exist", table.1),
        )
    })
}

/// The name of a type that has neither modifiers nor brackets, and no schema but `pg_catalog`.
pub fn bare_name(ty: &TypeName) -> Option<&str> {
    let (name, schemas) = ty.name.0.split_last()?;
    let is_built_in = schemas.iter().all(|schema| schema.value == "pg_catalog");
    (is_built_in && ty.dimensions == 0 && ty.modifiers.is_empty()).then_some(name.value.as_str())
}

/// As [`domain_of`], but also for an array of the domain.
fn element_domain<'a>(session: &dyn Context, catalog: &'a CatalogState, ty: &TypeName) -> Option<&'a Arc<DomainDef>> {
    let ((schema, name), usable) = (plain_name(ty)?, session.caller().usable_path(catalog));
    let path = path_for_type(catalog, (session.current_user(), session.database()), &usable, &name);
    let domain = in_schemas(&path, schema.as_deref(), |schema| catalog.find_domain(session.database(), schema, &name));
    domain.filter(|domain| catalog.check_usage(session.current_user(), &domain.database, &domain.schema).is_ok())
}

/// The name of a type or of its elements, if that may be user-defined and so has no modifiers.
fn plain_name(ty: &TypeName) -> Option<Name> {
    binder::user_type_name(ty).filter(|_| ty.modifiers.is_empty()).map(QualifiedName::schema_and_name)
}

/// The type that is written so. `user_type` looks up a name that is not built in.
///
/// # Errors
/// `42704` for an unknown name, and `22023` for modifiers that the type does not take.
pub fn type_of(ast: &TypeName, user_type: &impl Fn(Option<&str>, &str) -> Result<Option<PgType>>) -> Result<PgType> {
    if let Some(dimensions) = ast.dimensions.checked_sub(1) {
        return Ok(PgType::Array(Box::new(type_of(&TypeName { dimensions, ..ast.clone() }, user_type)?)));
    }
    if let Some((schema, name)) = binder::user_type_name(ast).map(QualifiedName::schema_and_name)
        && let Some(own) = user_type(schema.as_deref(), &name)?
        && (ast.modifiers.is_empty() || own.canonical_bytes().is_some())
    {
        return own.modified_by(&ast.modifiers);
    }
    let ty = match ast.keyword() {
        // Their modifiers are checked there.
        Some("numeric" | "decimal" | "dec" | "bit" | "varbit") => return binder::builtin_type(ast),
        Some(name) if PgType::named(name).is_some_and(|ty| ty.has_precision()) => return binder::builtin_type(ast),
        // In quotes, only the name that `pg_type` has means a built-in type.
        None if PgType::named(&ast.name.last().value).is_some() && ast.name.last().is_quoted => {
            binder::builtin_type(ast).ok()
        }
        _ => spelled(&ast.to_string()),
    };
    let ty = ty.ok_or_else(|| binder::no_type(&ast.to_string().to_lowercase()))?;
    match ty {
        PgType::Void | PgType::Record | PgType::Polymorphic(_) | PgType::Unknown => {
            Err(invalid_table(format!("column has pseudo-type {ty}")))
        }
        ty => Ok(ty),
    }
}

/// The spellings that only SQL text has, brought to those `PgType` knows: `float(24)`, `timestamp(3) with time zone`.
fn spelled(text: &str) -> Option<PgType> {
    let lower = text.to_lowercase().replace("pg_catalog.", "");
    if let Some(bits) = lower.strip_prefix("float(").and_then(|rest| rest.strip_suffix(')')) {
        return Some(if bits.parse::<u32>().ok()? <= 24 { PgType::Float4 } else { PgType::Float8 });
    }
    PgType::parse(&lower).filter(|ty| ty.extension().is_none())
}
