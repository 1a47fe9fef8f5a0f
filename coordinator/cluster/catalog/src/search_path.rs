//! What the name of a relation, a type or a function means along a search path.

use crate::{CatalogState, Relation, TypeDef, temporary};
use definitions::{ChunkDef, TableDef};
use proto::{Error, Result};
use std::borrow::Cow;
use std::sync::Arc;
use types::{PgType, UserType};

/// The table or view that a name means.
pub fn find<'a>(
    catalog: &'a CatalogState,
    database: &str,
    search_path: &[String],
    schema: Option<&str>,
    name: &str,
) -> Option<Relation<'a>> {
    match schema {
        Some(schema) => catalog.relation(database, temporary::named(schema, search_path), name),
        None => search_path.iter().find_map(|schema| catalog.relation(database, schema, name)),
    }
}

/// The type that a name means where no constraints are checked. A domain is its base type.
///
/// # Errors
/// `0A000` for a domain with constraints, which nothing would check; `42501` for a schema that the role may not use.
pub fn find_type(
    catalog: &CatalogState,
    (role, database): (&str, &str),
    path: &[String],
    schema: Option<&str>,
    name: &str,
) -> Result<Option<PgType>> {
    let of_type = |def: &Arc<TypeDef>| PgType::from(def.ty.clone());
    // `PgType::in_sql` spells a user-defined type with its oid.
    if let Some(spelled) = UserType::parse(name) {
        return Ok(catalog.any_type(spelled.oid).as_ref().map(of_type));
    }
    schema.iter().try_for_each(|schema| catalog.check_usage(role, database, schema))?;
    let searched = path_for_type(catalog, (role, database), path, name);
    let found = in_schemas(&searched, schema, |schema| match catalog.find_domain(database, schema, name) {
        Some(domain) if domain.is_constrained() => {
            Some(Err(Error::unsupported(format!("the domain \"{name}\", which has constraints, in this place"))
                .hint(format!("Write its base type {} here, and cast the value to the domain.", domain.ty))))
        }
        Some(domain) => Some(Ok(domain.ty.clone())),
        None if let Some(ty) = catalog.find_extension_type(database, schema, name) => Some(Ok(ty)),
        None if let Some(def) = catalog
            .relation(database, temporary::named(schema, path), name)
            .filter(|_| catalog.find_user_type(database, schema, name).is_none())
            .and_then(|relation| catalog.any_type(relation.id().0)) =>
        {
            Some(def.ty.check_fields().map(|()| of_type(&def)))
        }
        None => catalog.find_user_type(database, schema, name).map(of_type).map(Ok),
    });
    // An enum, a range or a domain may be older than the built-in `point`, and hides it. A row type does not.
    let found = found.filter(|found| schema.is_some() || name != "point" || !matches!(found, Ok(PgType::Row(_))));
    Ok(found.transpose()?.or_else(|| catalog.find_extension_type(database, schema.unwrap_or("pg_catalog"), name)))
}

/// The schemas of the path in which a type of this name is looked for. In PostgreSQL, nothing hides a type of `pg_catalog`. Here a
/// user's type may stand in for one that we lack, or that an earlier release lacked, but only for the roles that trust its owner.
pub fn path_for_type<'a>(
    catalog: &CatalogState,
    (role, database): (&str, &str),
    path: &'a [String],
    name: &str,
) -> Cow<'a, [String]> {
    if !types::pg_type::is_name_in_pg_catalog(name) {
        return Cow::Borrowed(path);
    }
    let is_trusted = |schema: &&String| {
        let of_domain = catalog.find_domain(database, schema, name).map(|def| def.owner.as_str());
        let of_type = catalog.find_user_type(database, schema, name).map(|def| def.owner.as_str());
        let of_relation = catalog.relation(database, schema, name).map(|found| found.owner());
        of_domain.or(of_type).or(of_relation).is_some_and(|owner| catalog.trusts(role, owner))
    };
    Cow::Owned(path.iter().filter(is_trusted).cloned().collect())
}

/// The chunk that a name means, with its hypertable. Any other relation of that name hides it. The chunks of a continuous aggregate
/// hold partials, and are not found.
pub fn find_chunk<'a>(
    catalog: &'a CatalogState,
    database: &str,
    search_path: &[String],
    schema: Option<&str>,
    name: &str,
) -> Option<(&'a Arc<TableDef>, &'a Arc<ChunkDef>)> {
    let (_, number) = name.strip_suffix("_chunk")?.rsplit_once('_')?;
    let id = proto::ChunkId(number.parse().ok()?);
    if find(catalog, database, search_path, schema, name).is_some() {
        return None;
    }
    let chunk = catalog.chunk_by_id(id)?;
    let table = catalog.table_by_id(chunk.table).filter(|table| table.database == database)?;
    let own =
        table.hypertable.as_ref().filter(|own| chunk.name(own) == name && catalog.aggregate_in(table.id).is_none())?;
    in_schemas(search_path, schema, |schema| (own.chunk_schema == schema).then_some((table, chunk)))
}

/// The schemas in which a function is looked for before `pg_catalog`. There are none unless the path names that.
pub fn before_builtins(path: &[String]) -> Vec<&str> {
    let mut schemas = temporary::functions_path(path, None);
    let count = schemas.iter().position(|schema| *schema == "pg_catalog").unwrap_or(0);
    schemas.truncate(count);
    schemas
}

/// Whether a user's function of this name comes before the built-in ones in the path.
pub fn may_hide_builtin(catalog: &CatalogState, database: &str, path: &[String], name: &str) -> bool {
    before_builtins(path).into_iter().any(|schema| catalog.functions_named(database, schema, name).next().is_some())
}

/// What `find` finds in the named schema, or else in the first schema of the path that has it.
pub fn in_schemas<T>(path: &[String], named: Option<&str>, find: impl Fn(&str) -> Option<T>) -> Option<T> {
    match named {
        Some(schema) => find(schema),
        None => path.iter().find_map(|schema| find(schema)),
    }
}
