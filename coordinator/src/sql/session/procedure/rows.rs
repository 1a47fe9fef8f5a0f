//! Functions in PL/pgSQL that give rows: `RETURNS TABLE`, `RETURNS SETOF`, `OUT` arguments.

use super::sql::{Answer, Returns, Scope, Variable, run_query, run_sql};
use super::{bind, call, null, run_block, scope};
use crate::sql::session::Session;
use crate::sql::session::parse::parse;
use crate::sql::session::parse::procedure::{Query, parse_block};
use crate::sql::session::write::sql_type;
use arrow::array::{ArrayRef, RecordBatch, new_empty_array};
use arrow::datatypes::Schema;
use catalog::FunctionDef;
use datafusion::scalar::ScalarValue;
use engine::PgType;
use engine::plan::Memory;
use proto::{Error, Result, SqlState};
use std::sync::Arc;

/// Of a value in memory, beside what it points to.
const VALUE_BYTES: usize = size_of::<ScalarValue>();

pub struct FunctionRows {
    columns: Vec<(String, PgType)>,
    rows: Vec<Vec<ScalarValue>>,
    memory: Memory,
}

impl FunctionRows {
    /// # Errors
    /// `53200` when there is no memory left for it.
    fn push(&mut self, row: Vec<ScalarValue>) -> Result<()> {
        let bytes = row.iter().map(|value| VALUE_BYTES + value.size()).sum();
        self.memory.grow(bytes)?;
        self.rows.push(row);
        Ok(())
    }

    fn batch(self) -> Result<RecordBatch> {
        let internal = |error: &dyn std::fmt::Display| Error::internal(error.to_string());
        let fields = self.columns.iter().map(|(name, ty)| ty.field(name, true)).collect::<Vec<_>>();
        let column = |(at, (_, ty)): (usize, &(String, PgType))| -> Result<ArrayRef> {
            if self.rows.is_empty() {
                return Ok(new_empty_array(&ty.arrow()));
            }
            let values = self.rows.iter().map(|row| row[at].clone());
            ScalarValue::iter_to_array(values).map_err(|error| internal(&error))
        };
        let columns = self.columns.iter().enumerate().map(column).collect::<Result<Vec<_>>>()?;
        RecordBatch::try_new(Arc::new(Schema::new(fields)), columns).map_err(|error| internal(&error))
    }
}

/// Runs a function for its rows.
///
/// # Errors
/// Of its statements.
pub async fn call_rows(session: &mut Session, def: &FunctionDef, values: Vec<ScalarValue>) -> Result<RecordBatch> {
    let memory = session.server.engine.memory("rows of a function");
    let mut found = FunctionRows { columns: def.columns.clone(), rows: Vec::new(), memory };
    if !def.returns_set && !def.has_out {
        let value = call(session, def, values).await?;
        found.push(value.into_iter().collect())?;
        return found.batch();
    }
    let mut scope = scope(session, Returns::Columns);
    bind(&mut scope, def, values);
    if def.language == "sql" {
        of_statements(session, &mut scope, def).await?.into_iter().try_for_each(|row| found.push(row))?;
        return found.batch();
    }
    if def.has_out || def.names_columns {
        scope.variables.extend(variables(&def.columns)?);
    }
    scope.rows_of = Some(found);
    run_block(session, &mut scope, &parse_block(&def.body)?).await?;
    if !def.returns_set {
        next(session, &mut scope, None).await?;
    }
    scope.rows_of.ok_or_else(|| Error::internal("rows got lost"))?.batch()
}

/// Runs a function in `sql`: what it returns of the rows of its last statement.
pub(super) async fn of_statements(
    session: &mut Session,
    scope: &mut Scope,
    def: &FunctionDef,
) -> Result<Vec<Vec<ScalarValue>>> {
    let mut last = None;
    for statement in parse(&def.body)? {
        last = Some(run_sql(session, scope, &statement.text).await?);
    }
    if def.columns.is_empty() {
        return Ok(Vec::new());
    }
    let Some(answer) = last.filter(|answer| answer.columns.len() == def.columns.len()) else {
        let text = format!("return type mismatch in function {}", def.signature());
        return Err(
            Error::new(SqlState::new("42P13"), text).detail("Final statement returns too few or too many columns.")
        );
    };
    let context = session.times()?;
    let fitted = |(value, (_, ty)): (&ScalarValue, &(String, PgType))| engine::semantics::assigned(value, ty, &context);
    let row = |at| answer.row(at)?.iter().zip(&def.columns).map(fitted).collect();
    (0..if def.returns_set { answer.rows() } else { 1 }).map(row).collect()
}

/// One for each column; those of a row are one record.
fn variables(columns: &[(String, PgType)]) -> Result<Vec<Variable>> {
    let mut variables = Vec::<Variable>::new();
    for (name, ty) in columns {
        let (name, field) = name.split_once('.').map_or((name.as_str(), None), |(name, field)| (name, Some(field)));
        let Some(field) = field else {
            variables.push(Variable::new(name, ty.clone(), null(ty)?));
            continue;
        };
        let field = Variable::new(field, ty.clone(), null(ty)?);
        match variables.last_mut().filter(|last| last.name == name).and_then(|last| last.fields.as_mut()) {
            Some(fields) => fields.push(field),
            None => {
                let record = Variable::new(name, PgType::Text, ScalarValue::Utf8(None));
                variables.push(Variable { fields: Some(vec![field]), ..record });
            }
        }
    }
    Ok(variables)
}

fn rows_of(scope: &mut Scope) -> Result<&mut FunctionRows> {
    let refusal = || Error::new(SqlState::DATATYPE_MISMATCH, "cannot use RETURN NEXT in a non-SETOF function");
    scope.rows_of.as_mut().ok_or_else(refusal)
}

/// RETURN NEXT.
pub(super) async fn next(session: &mut Session, scope: &mut Scope, value: Option<&str>) -> Result<()> {
    let columns = rows_of(scope)?.columns.clone();
    let row = match value {
        Some(value) => {
            let [(_, ty)] = &columns[..] else {
                return Err(Error::unsupported("RETURN NEXT of a whole row"));
            };
            let sql = format!("SELECT CAST(({value}) AS {})", sql_type(ty));
            run_sql(session, scope, &sql).await?.row(0)?
        }
        None => {
            let find = |name: &str| scope.variables.iter().rev().find(|variable| variable.name == name);
            let value = |(name, ty): &(String, PgType)| {
                let found = match name.split_once('.') {
                    None => find(name),
                    Some((name, field)) => {
                        find(name).and_then(|record| record.fields.as_ref()?.iter().find(|other| other.name == field))
                    }
                };
                found.map_or_else(|| null(ty), |variable| fitting(&variable.value, ty))
            };
            columns.iter().map(value).collect::<Result<_>>()?
        }
    };
    rows_of(scope)?.push(row)
}

/// RETURN QUERY.
pub(super) async fn query(session: &mut Session, scope: &mut Scope, query: &Query) -> Result<()> {
    let columns = rows_of(scope)?.columns.clone();
    let answer: Answer = run_query(session, scope, query).await?;
    let mismatch = |detail: String| {
        let text = "structure of query does not match function result type";
        Err(Error::new(SqlState::DATATYPE_MISMATCH, text).detail(detail))
    };
    if answer.columns.len() != columns.len() {
        let (found, wanted) = (answer.columns.len(), columns.len());
        return mismatch(format!(
            "Number of returned columns ({found}) does not match expected column count ({wanted})."
        ));
    }
    for (at, (found, (_, wanted))) in answer.columns.iter().zip(&columns).enumerate() {
        if found.ty.unlimited() != wanted.unlimited() && found.ty != PgType::Unknown {
            let (found, place) = (&found.ty, at + 1);
            return mismatch(format!("Returned type {found} does not match expected type {wanted} in column {place}."));
        }
    }
    for at in 0..answer.rows() {
        let values = answer.row(at)?;
        let row = values.iter().zip(&columns).map(|(value, (_, ty))| fitting(value, ty)).collect::<Result<_>>()?;
        rows_of(scope)?.push(row)?;
    }
    scope.variables[0].value = ScalarValue::Boolean(Some(answer.rows() > 0));
    Ok(())
}

fn fitting(value: &ScalarValue, ty: &PgType) -> Result<ScalarValue> {
    value.cast_to(&ty.arrow()).map_err(|error| Error::new(SqlState::DATATYPE_MISMATCH, error.to_string()))
}
