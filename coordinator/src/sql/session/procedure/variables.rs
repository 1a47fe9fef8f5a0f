//! A block's variables: their types, and the values that they are given.

use super::sql::{Answer, Scope, Variable, null, run_sql};
use crate::sql::session::Session;
use crate::sql::session::parse::procedure::Declaration;
use crate::sql::session::parse::qualified_name;
use crate::sql::session::write::{fitted_value, sql_type};
use datafusion::scalar::ScalarValue;
use engine::PgType;
use proto::{Error, Result, SqlState};
use service::OutputColumn;

/// # Errors
/// Of its type and its value.
pub async fn declare(session: &mut Session, scope: &mut Scope, declared: &Declaration) -> Result<()> {
    let Declaration { name, ty, value, not_null } = declared;
    let record =
        |fields| Variable { fields: Some(fields), ..Variable::new(name, PgType::Text, ScalarValue::Utf8(None)) };
    let catalog = session.catalog().await;
    let is_table =
        qualified_name(ty).is_ok_and(|name| PgType::parse(ty).is_none() && session.find(&catalog, &name).is_some());
    let (source, attribute) = ty.split_once('%').unwrap_or((ty, if is_table { "rowtype" } else { "" }));
    let mut variable = match attribute.trim().to_lowercase().as_str() {
        _ if ty.eq_ignore_ascii_case("record") => record(Vec::new()),
        "rowtype" => {
            let columns = run_sql(session, scope, &format!("SELECT * FROM {source} WHERE false")).await?.columns;
            let field = |column: &OutputColumn| Ok(Variable::new(&column.name, column.ty.clone(), null(&column.ty)?));
            Variable { has_row_type: true, ..record(columns.iter().map(field).collect::<Result<_>>()?) }
        }
        attribute => {
            let is_variable = place(scope, source.split('.').next().unwrap_or_default().trim()).is_ok();
            let sql = match (attribute, source.rsplit_once('.')) {
                ("type", Some((table, _))) if !is_variable => format!("SELECT {source} FROM {table} WHERE false"),
                ("type", _) => format!("SELECT {source}"),
                _ if ty.is_empty() => format!("SELECT {}", value.as_deref().unwrap_or("NULL")),
                _ => format!("SELECT CAST(NULL AS {ty})"),
            };
            let answer = run_sql(session, scope, &sql).await?;
            let found = answer.columns[0].ty.clone();
            let first = if ty.is_empty() { answer.row(0)?.swap_remove(0) } else { null(&found)? };
            Variable::new(name, found, first)
        }
    };
    // In its value the name still means what it meant before.
    if let Some(value) = value.as_ref().filter(|_| !ty.is_empty()) {
        variable.not_null = *not_null;
        variable.value = value_for(session, scope, &variable, value).await?;
    }
    scope.variables.push(variable);
    Ok(())
}

async fn value_for(session: &mut Session, scope: &mut Scope, variable: &Variable, value: &str) -> Result<ScalarValue> {
    if variable.fields.is_some() {
        return Err(Error::unsupported("the assignment of a whole record in a DO block"));
    }
    let sql = format!("SELECT CAST(({value}) AS {})", sql_type(&variable.ty));
    let value = run_sql(session, scope, &sql).await?.row(0)?.swap_remove(0);
    if variable.not_null && value.is_null() {
        let text = format!("null value cannot be assigned to variable \"{}\" declared NOT NULL", variable.name);
        return Err(Error::new(SqlState::new("22004"), text));
    }
    fitted_value(&variable.ty, value, session.times()?)
}

pub fn place(scope: &Scope, name: &str) -> Result<usize> {
    let place = scope.variables.iter().rposition(|variable| variable.name == name);
    place.ok_or_else(|| Error::new(SqlState::SYNTAX_ERROR, format!("\"{name}\" is not a known variable")))
}

pub async fn assign(session: &mut Session, scope: &mut Scope, name: &str, value: &str) -> Result<()> {
    if let Some((record, field)) = name.split_once('.') {
        return assign_field(session, scope, (record, field), value).await;
    }
    let at = place(scope, name)?;
    let variable = scope.variables[at].clone();
    scope.variables[at].value = value_for(session, scope, &variable, value).await?;
    Ok(())
}

async fn assign_field(session: &mut Session, scope: &mut Scope, name: (&str, &str), value: &str) -> Result<()> {
    let at = place(scope, name.0)?;
    let missing =
        || Error::new(SqlState::UNDEFINED_COLUMN, format!("record \"{}\" has no field \"{}\"", name.0, name.1));
    let fields = scope.variables[at].fields.as_ref().ok_or_else(missing)?;
    let field = fields.iter().position(|field| field.name == name.1).ok_or_else(missing)?;
    let variable = fields[field].clone();
    let value = value_for(session, scope, &variable, value).await?;
    if let Some(fields) = &mut scope.variables[at].fields {
        fields[field].value = value;
    }
    Ok(())
}

/// A row into variables: one record, or as many as there are columns.
pub async fn store(
    session: &mut Session,
    scope: &mut Scope,
    names: &[String],
    answer: &Answer,
    row: usize,
) -> Result<()> {
    let values = answer.row(row)?;
    let columns = || answer.columns.iter().zip(values.iter().cloned());
    let mut names = names.to_vec();
    if let [name] = &names[..]
        && !name.contains('.')
        && let at = place(scope, name)?
        && let Some(fields) = &scope.variables[at].fields
    {
        if scope.variables[at].has_row_type {
            names = fields.iter().map(|field| format!("{name}.{}", field.name)).collect();
        } else {
            let field =
                |(column, value): (&OutputColumn, ScalarValue)| Variable::new(&column.name, column.ty.clone(), value);
            scope.variables[at].fields = Some(columns().map(field).collect());
            return Ok(());
        }
    }
    for name in names.iter().skip(values.len()) {
        assign(session, scope, name, "NULL").await?;
    }
    for (name, (column, value)) in names.iter().zip(columns()) {
        // As an assignment would cast it.
        let outer = scope.variables.len();
        scope.variables.push(Variable::new("\u{2063}value", column.ty.clone(), value));
        let done = assign(session, scope, name, "\"\u{2063}value\"").await;
        scope.variables.truncate(outer);
        done?;
    }
    Ok(())
}
