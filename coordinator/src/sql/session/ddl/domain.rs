//! CREATE, ALTER and DROP DOMAIN, and the columns that are declared with one.

use super::checks::{self, renamed};
use super::columns::{checked_name, column_type, unserved};
use super::names::free_name;
use super::{object_name, skip_or};
use crate::sql::session::Session;
use crate::sql::session::expression::has_query;
use crate::sql::session::parse::{Command, RelationChange, parse};
use crate::sql::session::query;
use catalog::{CatalogChange, DomainDef};
use engine::{CheckDef, PgType};
use proto::{Error, Result, SqlState};
use sqlparser::ast::{
    ColumnDef as ColumnAst, ColumnOption, CreateTable, DataType, DropBehavior, DropDomain, Ident, Statement,
};
use std::sync::Arc;
use syntax::print;

/// What its constraints call the value.
const VALUE: &str = "value";

/// # Errors
/// `42804` for a constraint that is no condition, `42710` for a name that is taken.
pub async fn create(session: &mut Session, create: &CreateTable) -> Result<&'static str> {
    session.check_writable("CREATE DOMAIN")?;
    let (schema, name) = object_name(&create.name);
    let name = checked_name(name)?;
    let [column] = &create.columns[..] else {
        return Err(Error::new(SqlState::SYNTAX_ERROR, "a domain has one type"));
    };
    let schema = session.target_schema(schema.as_deref()).await?;
    let (mut nullable, mut default) = (true, None);
    for option in &column.options {
        match &option.option {
            ColumnOption::Null => nullable = true,
            ColumnOption::NotNull => nullable = false,
            ColumnOption::Default(expr) => default = Some(print(expr)),
            ColumnOption::Collation(_) | ColumnOption::Check(_) => {}
            other => {
                let text = format!("{other} is not possible for domains");
                return Err(Error::new(SqlState::SYNTAX_ERROR, text));
            }
        }
    }
    let mut def = DomainDef {
        oid: session.new_oid(),
        database: session.database.clone(),
        schema,
        name,
        owner: session.current_user().to_owned(),
        ty: column_type(&column.data_type)?,
        nullable,
        default,
        checks: Vec::new(),
    };
    for wanted in checks::of_column(column) {
        let (name, condition) = wanted.parts();
        if has_query(&condition) {
            return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, "cannot use subquery in check constraint"));
        }
        let sql =
            format!("SELECT ({}) FROM (SELECT CAST(NULL AS {}) AS {VALUE}) AS d", print(&condition), def.ty.in_sql());
        let plan = query::prepare(session, &statement(&sql)?, &[]).await?;
        let ty = plan.columns().first().map_or(PgType::Unknown, |column| column.ty.clone());
        if ty != PgType::Bool {
            let text = format!("argument of CHECK must be type boolean, not type {ty}");
            return Err(Error::new(SqlState::DATATYPE_MISMATCH, text));
        }
        let taken = |name: &str| def.checks.iter().any(|check| check.name == name);
        let name = match name {
            Some(name) if taken(&name) => {
                let text = format!("constraint \"{name}\" for domain \"{}\" already exists", def.name);
                return Err(Error::new(SqlState::DUPLICATE_OBJECT, text));
            }
            Some(name) => checked_name(name)?,
            None => free_name(&def.name, &[], "check", taken),
        };
        def.checks.push(CheckDef { oid: session.new_oid(), name, condition: print(&condition) });
    }
    session.change(CatalogChange::PutDomain(def)).await?;
    Ok("CREATE DOMAIN")
}

fn statement(sql: &str) -> Result<Statement> {
    match parse(sql)?.pop().map(|parsed| parsed.command) {
        Some(Command::Sql(statement)) => Ok(statement),
        _ => Err(Error::internal("a statement reads back as one")),
    }
}

/// The column with the domain's type and constraints.
///
/// # Errors
/// None that a domain has which was made.
pub fn declare(column: &mut ColumnAst, domain: &DomainDef) -> Result<()> {
    let name = Ident::with_quote('"', crate::sql::session::parse::fold(&column.name));
    let mut text = format!("CREATE TABLE d ({} {}", print(&name), domain.ty.in_sql());
    let has = |wanted: fn(&ColumnOption) -> bool| column.options.iter().any(|option| wanted(&option.option));
    if !domain.nullable {
        text.push_str(" NOT NULL");
    }
    if let Some(default) = &domain.default
        && !has(|option| matches!(option, ColumnOption::Default(_) | ColumnOption::Generated { .. }))
    {
        text.push_str(&format!(" DEFAULT {default}"));
    }
    for check in &domain.checks {
        // A domain that is made of this one calls it the same.
        let condition = if name.value == VALUE { None } else { renamed(&check.condition, VALUE, &name.value)? };
        text.push_str(&format!(" CHECK ({})", condition.as_ref().unwrap_or(&check.condition)));
    }
    let Statement::CreateTable(mut table) = statement(&format!("{text})"))? else {
        return Err(Error::internal("a table reads back as one"));
    };
    let declared = table.columns.pop().ok_or_else(|| Error::internal("a table has its column"))?;
    column.data_type = declared.data_type;
    column.options.extend(declared.options);
    Ok(())
}

/// The domain's type, where nothing looks at its constraints.
///
/// # Errors
/// `0A000` when it has any.
pub fn bare_type(domain: &DomainDef) -> Result<DataType> {
    if domain.is_constrained() {
        let text = format!("the domain \"{}\", which has constraints, but for a column", domain.name);
        return Err(Error::unsupported(text));
    }
    let Statement::CreateTable(mut table) = statement(&format!("CREATE TABLE d (v {})", domain.ty.in_sql()))? else {
        return Err(Error::internal("a table reads back as one"));
    };
    let column = table.columns.pop().ok_or_else(|| Error::internal("a table has its column"))?;
    Ok(column.data_type)
}

async fn found(session: &mut Session, name: &(Option<String>, String)) -> Result<Arc<DomainDef>> {
    let catalog = session.catalog().await;
    let def = session.find_domain(&catalog, name).cloned().ok_or_else(|| {
        let shown = name.0.iter().chain([&name.1]).map(String::as_str).collect::<Vec<_>>().join(".");
        Error::new(SqlState::UNDEFINED_OBJECT, format!("type \"{shown}\" does not exist"))
    })?;
    session.check_owner_of("type", &def.name, &def.owner).await?;
    Ok(def)
}

/// Gives the domain another name, schema or owner.
///
/// # Errors
/// `42622` for a name that is too long; the catalog's own.
pub async fn alter(session: &mut Session, name: &(Option<String>, String), wanted: &RelationChange) -> Result<()> {
    let mut altered = DomainDef::clone(&*found(session, name).await?);
    match wanted {
        RelationChange::Rename(name) => altered.name = checked_name(name.clone())?,
        RelationChange::SetOwner(owner) => altered.owner.clone_from(owner),
        RelationChange::SetSchema(schema) => altered.schema.clone_from(schema),
    }
    session.change(CatalogChange::PutDomain(altered)).await
}

/// Columns that were declared with it stay as they are.
///
/// # Errors
/// `0A000` for CASCADE, which would take these columns.
pub async fn drop(session: &mut Session, drop: &DropDomain) -> Result<&'static str> {
    session.check_writable("DROP DOMAIN")?;
    if matches!(drop.drop_behavior, Some(DropBehavior::Cascade)) {
        return Err(unserved("DROP DOMAIN … CASCADE"));
    }
    match found(session, &object_name(&drop.name)).await {
        Ok(def) => session.change(CatalogChange::DropDomain(def.oid)).await?,
        Err(error) if error.code == SqlState::UNDEFINED_OBJECT => skip_or(session, drop.if_exists, error)?,
        Err(error) => return Err(error),
    }
    Ok("DROP DOMAIN")
}
