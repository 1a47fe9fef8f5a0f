//! Column definitions out of `CREATE TABLE` and `ALTER TABLE`.

use super::column_domain;
use super::definition::{bind, is_mutable, of_table};
use super::sequence::{Numbered, serial_type};
use crate::Context;
use binder::{DefinedTable, Definition};
use catalog::search_path::find_type;
use catalog::{CatalogState, DomainDef};
use definitions::{ColumnDef, ColumnSource, TableDef};
use proto::{ColumnId, Error, Result, SqlState};
use std::sync::Arc;
use syntax::ast::{self, ConstrType, Expr, QualifiedName, SeqOptElem, TypeName};
use tree::{Constant, DomainRef, ExprKind, Stored};
use types::PgType;

/// The longest name that PostgreSQL keeps. The parser cuts identifiers, but a name may also be given as a string.
const NAME_BYTES_MAX: usize = 63;

/// Without its own default and its generating expression, which [`bind_values`] adds once the table has all its columns.
///
/// # Errors
/// A type nobody knows, a constraint that is not served, a name out of bounds.
pub fn column(session: &dyn Context, catalog: &CatalogState, ast: &ast::ColumnDef, id: ColumnId) -> Result<ColumnDef> {
    let domain = domain_of(session, catalog, &ast.type_name);
    let ty = serial_type(&ast.type_name).or_else(|| domain.map(|domain| domain.ty.clone()));
    let mut column = ColumnDef {
        id,
        name: checked_name(ast.name.folded())?,
        ty: ty.map_or_else(|| base_type(session, catalog, &ast.type_name), Ok)?,
        nullable: true,
        default: domain.and_then(|domain| domain.default.clone()),
        missing: None,
        comment: None,
        source: ColumnSource::Given,
        domain: Default::default(),
    };
    for constraint in &ast.constraints {
        match &constraint.kind {
            ConstrType::Null => column.nullable = true,
            ConstrType::NotNull => column.nullable = false,
            ConstrType::Default(_) | ConstrType::Generated(_) | ConstrType::Identity { .. } => column.default = None,
            // `keys`, `checks` and `foreign_keys` read these.
            ConstrType::Key { .. } | ConstrType::Check(_) | ConstrType::Foreign(_) | ConstrType::Exclusion(_) => {}
        }
    }
    column.domain =
        column_domain::recorded(catalog, declared_domain(session, catalog, &ast.type_name), !column.nullable);
    column.nullable &= domain.is_none_or(|domain| domain.nullable);
    Ok(column)
}

/// Binds the defaults and the generating expressions of the table's columns that `written` declares.
///
/// # Errors
/// Those of binding; `42P17` for a generating expression that is not a function of the row's ordinary columns.
pub async fn bind_values(session: &mut dyn Context, table: &mut TableDef, written: &[ast::ColumnDef]) -> Result<()> {
    for ast in written {
        let name = ast.name.folded();
        let place = table.columns.iter().rposition(|column| column.name == name).expect("the table has the column");
        for constraint in &ast.constraints {
            let ColumnDef { name, ty, .. } = &table.columns[place];
            match &constraint.kind {
                ConstrType::Default(value) => {
                    table.columns[place].default = bind_default(session, of_table(table), name, ty, value).await?;
                }
                ConstrType::Generated(value) => {
                    let value =
                        bind(session, of_table(table), value, Definition::Generated { column: name, ty }).await?;
                    table.columns[place].source = ColumnSource::Computed(value);
                }
                _ => {}
            }
        }
    }
    let mut declared = written.iter().filter_map(|ast| table.column(&ast.name.folded()));
    declared.try_for_each(|column| check_generated(table, column))
}

/// `None` for `DEFAULT NULL`, which is what a column without a default has.
pub async fn bind_default(
    session: &mut dyn Context,
    table: DefinedTable<'_>,
    column: &str,
    ty: &PgType,
    written: &Expr,
) -> Result<Option<Stored>> {
    let default = bind(session, table, written, Definition::Default { column, ty }).await?;
    let mut value = default.expr()?;
    while let ExprKind::Cast(inner, _) = &value.kind {
        value = inner;
    }
    let is_null = value.as_constant() == Some(&Constant::Null);
    Ok((!is_null).then_some(default))
}

fn check_generated(table: &TableDef, column: &ColumnDef) -> Result<()> {
    let ColumnSource::Computed(value) = &column.source else { return Ok(()) };
    if column.default.is_some() {
        let text = format!("both default and generation expression specified for column \"{}\"", column.name);
        return Err(Error::new(SqlState::SYNTAX_ERROR, text));
    }
    let invalid = |text: &str| Error::new(SqlState::INVALID_OBJECT_DEFINITION, text);
    if value.reads_whole_row() {
        return Err(invalid("cannot use whole-row variable in column generation expression")
            .detail("This would cause the generated column to depend on its own value."));
    }
    let mut generated = table.columns.iter().filter(|other| matches!(other.source, ColumnSource::Computed(_)));
    if let Some(other) = generated.find(|other| value.reads(other.id)) {
        return Err(invalid(&format!(
            "cannot use generated column \"{}\" in column generation expression",
            other.name
        ))
        .detail("A generated column cannot reference another generated column."));
    }
    match is_mutable(value) {
        true => Err(invalid("generation expression is not immutable")),
        false => Ok(()),
    }
}

/// The domain that a column is declared with, if the role may use its schema.
pub fn domain_of<'a>(session: &dyn Context, catalog: &'a CatalogState, ty: &TypeName) -> Option<&'a Arc<DomainDef>> {
    element_domain(session, catalog, ty).filter(|_| ty.dimensions == 0)
}

/// As [`domain_of`], but also for an array of the domain.
fn element_domain<'a>(session: &dyn Context, catalog: &'a CatalogState, ty: &TypeName) -> Option<&'a Arc<DomainDef>> {
    let domain = session.caller().find_domain(catalog, &plain_name(ty)?);
    domain.filter(|domain| catalog.check_usage(session.current_user(), &domain.database, &domain.schema).is_ok())
}

/// The domain that the type is, or is an array of.
pub fn declared_domain(session: &dyn Context, catalog: &CatalogState, ty: &TypeName) -> Option<DomainRef> {
    Some(DomainRef { oid: element_domain(session, catalog, ty)?.oid, dimensions: ty.dimensions })
}

/// The domain that the type is, or is an array of, if that has constraints.
pub fn constraining(session: &dyn Context, catalog: &CatalogState, ty: &TypeName) -> Option<DomainRef> {
    let domain = element_domain(session, catalog, ty).filter(|domain| domain.is_constrained())?;
    Some(DomainRef { oid: domain.oid, dimensions: ty.dimensions })
}

/// As [`column_type`], for a caller that sees to the constraints of a domain.
pub fn base_type(session: &dyn Context, catalog: &CatalogState, ty: &TypeName) -> Result<PgType> {
    match element_domain(session, catalog, ty) {
        Some(domain) => Ok(DomainRef { oid: domain.oid, dimensions: ty.dimensions }.over(&domain.ty)),
        None => column_type(session, catalog, ty),
    }
}

/// The name of a type or of its elements, if that may be user-defined and so has no modifiers.
fn plain_name(ty: &TypeName) -> Option<(Option<String>, String)> {
    binder::user_type_name(ty).filter(|_| ty.modifiers.is_empty()).map(QualifiedName::schema_and_name)
}

/// The name of a type that is one word without quotes, modifiers or brackets.
pub fn bare_name(ty: &TypeName) -> Option<&str> {
    ty.keyword().filter(|_| ty.dimensions == 0 && ty.modifiers.is_empty())
}

/// The sequence that the column is to have, if any.
pub fn numbered(ast: &ast::ColumnDef, column: ColumnId) -> Option<Numbered> {
    let identity = ast.constraints.iter().find_map(|constraint| match &constraint.kind {
        ConstrType::Identity { always, options } => {
            Some(Numbered { column, always: Some(*always), options: options.clone() })
        }
        _ => None,
    });
    identity.or_else(|| {
        Some(Numbered { column, always: None, options: vec![SeqOptElem::As(serial_type(&ast.type_name)?)] })
    })
}

pub fn unserved(what: &str) -> Error {
    Error::unsupported(what)
}

/// # Errors
/// `42622` for a name longer than PostgreSQL keeps, `42601` for an empty one.
pub fn checked_name(name: String) -> Result<String> {
    if name.is_empty() {
        return Err(Error::new(SqlState::SYNTAX_ERROR, "zero-length delimited identifier"));
    }
    if name.len() > NAME_BYTES_MAX {
        let message = format!("identifier \"{name}\" is longer than {NAME_BYTES_MAX} bytes");
        return Err(Error::new(SqlState::new("42622"), message));
    }
    Ok(name)
}

/// # Errors
/// `42704 type "x" does not exist`.
pub fn column_type(session: &dyn Context, catalog: &CatalogState, ast: &TypeName) -> Result<PgType> {
    let (asking, path) = ((session.current_user(), session.database()), session.caller().usable_path(catalog));
    type_of(ast, &|schema, name| find_type(catalog, asking, &path, schema, name))
}

fn type_of(ast: &TypeName, user_type: &impl Fn(Option<&str>, &str) -> Result<Option<PgType>>) -> Result<PgType> {
    if let Some(dimensions) = ast.dimensions.checked_sub(1) {
        return Ok(PgType::Array(Box::new(type_of(&TypeName { dimensions, ..ast.clone() }, user_type)?)));
    }
    if let Some((schema, name)) = plain_name(ast)
        && let Some(own) = user_type(schema.as_deref(), &name)?
    {
        return Ok(own);
    }
    let ty = match ast.keyword() {
        // Their precision and scale are checked there.
        Some("numeric" | "decimal" | "dec" | "time" | "timetz") => return binder::builtin_type(ast),
        _ => spelled(&ast.to_string()),
    };
    let ty = ty.ok_or_else(|| binder::no_type(&ast.to_string().to_lowercase()))?;
    match ty {
        PgType::Void | PgType::Record | PgType::Polymorphic(_) | PgType::Unknown => {
            Err(Error::new(SqlState::INVALID_TABLE_DEFINITION, format!("column has pseudo-type {ty}")))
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
    PgType::parse(&lower)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(text: &str) -> Result<PgType> {
        type_of(&syntax::type_name(text).unwrap(), &|_, _| Ok(None))
    }

    /// What `\d` shows for a column declared so, on PostgreSQL 15.
    #[test]
    fn spellings_name_the_types_postgres_names() {
        for (text, shown) in [
            ("float", "double precision"),
            ("FLOAT(53)", "double precision"),
            ("float(24)", "real"),
            ("real", "real"),
            ("int", "integer"),
            ("INT8", "bigint"),
            ("bigint", "bigint"),
            ("timestamptz", "timestamp with time zone"),
            ("timestamptz(6)", "timestamp(6) with time zone"),
            ("TIMESTAMP WITH TIME ZONE", "timestamp with time zone"),
            ("timestamp(3) without time zone", "timestamp(3) without time zone"),
            ("time(0)", "time(0) without time zone"),
            ("interval(2)", "interval(2)"),
            ("interval day to second(3)", "interval day to second(3)"),
            ("INTERVAL YEAR", "interval year"),
            ("timestamp", "timestamp without time zone"),
            ("varchar(20)", "character varying(20)"),
            ("character varying", "character varying"),
            ("char(22)", "character(22)"),
            ("char", "character(1)"),
            ("decimal(10,2)", "numeric(10,2)"),
            ("numeric", "numeric"),
            ("numeric(1000,-2)", "numeric(1000,-2)"),
            ("boolean", "boolean"),
            ("bool", "boolean"),
            ("text[]", "text[]"),
            ("double precision[]", "double precision[]"),
            ("int[]", "integer[]"),
            ("int4 ARRAY", "integer[]"),
            ("text array[4]", "text[]"),
            ("jsonb", "jsonb"),
            ("bytea", "bytea"),
            ("uuid", "uuid"),
            ("interval", "interval"),
            ("time", "time without time zone"),
            ("date", "date"),
        ] {
            assert_eq!(parsed(text).map(|ty| ty.to_string()).as_deref(), Ok(shown), "{text}");
        }
        for (text, code) in [("numeric(1001,2)", "22023"), ("numeric(0)", "22023"), ("numeric(38,1001)", "22023")] {
            assert_eq!(parsed(text).unwrap_err().code.as_str(), code, "{text}");
        }
        assert_eq!(parsed("nosuch").unwrap_err().code.as_str(), "42704");
        // It is no type, but a way to write a column.
        assert_eq!(parsed("serial").unwrap_err().code.as_str(), "42704");
    }
}
