//! What the binder learns about routines, and who may call them.

use crate::errors::no_schema;
use binder::{Domains, Routine, RoutineKind, RoutineParameter};
use catalog::search_path::before_builtins;
use catalog::{CatalogState, FunctionDef, Privilege, Securable, temporary};
use proto::{Error, Result, SqlState};
use std::sync::Arc;
use syntax::ast::{SelectStmt, Statement};
use syntax::plpgsql::parse_block;
use syntax::{Parsed, parse};
use tree::Volatility;
use tree::signatures::instantiate;
use types::{Collation, PgType, Polymorphic};

/// As [`binder::Catalog::routines`].
pub fn named(
    catalog: &CatalogState,
    database: &str,
    search_path: &[String],
    role: &str,
    schema: Option<&str>,
    name: &str,
) -> Result<Vec<(usize, Arc<Routine>)>> {
    let path = temporary::functions_path(search_path, schema);
    if let (Some(schema), [own]) = (schema, &path[..])
        && !pgcatalog::is_system_schema(schema)
        && !temporary::is_named(Some(schema))
        && !catalog.database(database)?.schemas.contains_key(*own)
    {
        return Err(no_schema(schema));
    }
    let mut found = of_class(catalog, "pg_proc", database, &path, role, name)?;
    let builtins_rank = if schema.is_none() { before_builtins(search_path).len() } else { 0 };
    for (rank, own) in &mut found {
        Arc::make_mut(own).precedes_builtins = *rank < builtins_rank;
    }
    Ok(found)
}

/// The routines of a name and a [`FunctionDef::class`], each with the position of its schema in the path.
///
/// # Errors
/// `42501` if the role may not use the schema of one.
pub fn of_class(
    catalog: &CatalogState,
    class: &'static str,
    database: &str,
    path: &[&str],
    role: &str,
    name: &str,
) -> Result<Vec<(usize, Arc<Routine>)>> {
    let mut found = Vec::new();
    for (rank, own) in path.iter().enumerate() {
        for def in catalog.routines_of_class(class, database, own, name) {
            catalog.check_usage(role, database, own)?;
            found.push((rank, Arc::new(declared(&catalog.current_function(def)))));
        }
    }
    Ok(found)
}

/// The routine as it is now.
///
/// # Errors
/// `42501` unless the role may execute it.
pub fn executable(catalog: &CatalogState, role: &str, oid: u32) -> Result<Arc<FunctionDef>> {
    let (def, function) = (existing(catalog, oid)?, Securable::Function(oid));
    if catalog.may_on(role, function, Privilege::Execute, None) { Ok(def) } else { Err(catalog.denied(function)) }
}

/// # Errors
/// `42883` if it was dropped.
pub fn existing(catalog: &CatalogState, oid: u32) -> Result<Arc<FunctionDef>> {
    let missing = || Error::new(SqlState::UNDEFINED_FUNCTION, format!("function with OID {oid} does not exist"));
    catalog.function(oid).map(|def| catalog.current_function(def)).ok_or_else(missing)
}

pub fn declared(def: &FunctionDef) -> Routine {
    let parameters = def.arguments.iter().map(|own| RoutineParameter {
        name: own.name.clone(),
        ty: own.ty.clone(),
        default: own.default.clone(),
        domains: Domains {
            whole: own.domain.filter(|_| !own.is_out),
            ..Domains::of_fields(def.field_domains(own.row_of).iter().copied())
        }
        .with_collations(def.field_collations(own.row_of)),
    });
    let has_names = def.returns_row() || def.names_columns || def.has_out;
    Routine {
        oid: def.oid,
        name: def.name.clone(),
        kind: match (def.is_procedure, def.is_trigger) {
            _ if def.derived.is_some() && def.is_callable() => RoutineKind::Aggregate,
            (true, _) => RoutineKind::Procedure,
            (_, true) => RoutineKind::Trigger,
            _ => RoutineKind::Function,
        },
        parameters: parameters.collect(),
        is_variadic: def.is_variadic,
        result: def.result(),
        columns: if has_names { def.columns.clone() } else { Vec::new() },
        column_domains: def.column_domains.clone(),
        dimensions: result_dimensions(def),
        returns_set: def.returns_set,
        volatility: match def.volatility {
            'i' => Volatility::Immutable,
            's' => Volatility::Stable,
            _ => Volatility::Volatile,
        },
        strict: def.strict,
        is_instance: false,
        collation: def.collation,
        precedes_builtins: false,
        has_environment: def.has_environment(),
        source: def.body.clone(),
        stored: def.stored.clone(),
        derived: def.derived.clone(),
    }
}

/// The routine with the types of one call in the place of polymorphic ones.
///
/// # Errors
/// `42804` if they do not determine its result.
pub fn called_with(mut def: Arc<FunctionDef>, given: &[PgType]) -> Result<Arc<FunctionDef>> {
    if def.is_polymorphic() {
        let dimensions = result_dimensions(&def);
        let FunctionDef { arguments, columns, .. } = Arc::make_mut(&mut def);
        let parameters = arguments.iter_mut().map(|own| &mut own.ty).collect();
        instantiate(parameters, columns.iter_mut().map(|(_, ty)| ty).zip(dimensions).collect(), given)
            .ok_or_else(|| Error::new(SqlState::DATATYPE_MISMATCH, "could not determine polymorphic type"))?;
    }
    Ok(def)
}

/// The routine with the collation that one call passes.
pub fn called_in(mut def: Arc<FunctionDef>, collation: Option<Collation>) -> Arc<FunctionDef> {
    if def.collation != collation {
        Arc::make_mut(&mut def).collation = collation;
    }
    def
}

/// As [`Routine::dimensions`]. An output that `FOREACH … SLICE n` assigns has `n` dimensions.
pub fn result_dimensions(def: &FunctionDef) -> Vec<Option<usize>> {
    let is_array = |ty: &PgType| matches!(ty, PgType::Polymorphic(Polymorphic::Array | Polymorphic::CompatibleArray));
    let has_variables = def.language == "plpgsql" && (def.has_out || def.names_columns);
    let may_tell = has_variables && def.columns.iter().any(|(_, ty)| is_array(ty));
    let block = if may_tell { parse_block(&def.body).ok() } else { None };
    def.columns.iter().map(|(name, ty)| block.as_ref().filter(|_| is_array(ty))?.slice_into(name)).collect()
}

/// The body of a function in SQL, if that is one query that only reads and whose rows it returns.
///
/// # Errors
/// Of its syntax.
pub fn query_of(def: &FunctionDef) -> Result<Option<Box<SelectStmt>>> {
    Ok(plain_query(parse(&def.body).map_err(Error::without_location)?)
        .filter(|_| !def.columns.is_empty() && !def.returns_record()))
}

/// The query, if the statements are one query that only reads.
pub fn plain_query(statements: Vec<Parsed>) -> Option<Box<SelectStmt>> {
    let Ok([Parsed { statement, .. }]) = <[Parsed; 1]>::try_from(statements) else {
        return None;
    };
    let is_plain = only_reads(&statement);
    match statement {
        Statement::Select(query) if is_plain => Some(query),
        _ => None,
    }
}

/// Whether it is a query that neither writes nor locks rows.
pub fn only_reads(statement: &Statement) -> bool {
    matches!(statement, Statement::Select(query) if query.locks.is_empty()) && !binder::writes_in_with(statement)
}

/// # Errors
/// `42501` without the right to use its schema and to execute it.
pub fn check_callable(catalog: &CatalogState, role: &str, def: &FunctionDef) -> Result<()> {
    catalog.check_usage(role, &def.database, &def.schema)?;
    executable(catalog, role, def.oid).map(drop)
}
