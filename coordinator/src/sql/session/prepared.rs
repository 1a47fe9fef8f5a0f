//! PREPARE, EXECUTE, DEALLOCATE; and constant expressions, whose values they and others need.

use super::Session;
use super::dispatch::{self, Plan, done};
use super::parse::{Command, Parsed, fold};
use super::query::rows_of;
use super::sql_session::parsed_of;
use super::write::{fitted_value, sql_type};
use datafusion::scalar::ScalarValue;
use engine::PgType;
use futures::StreamExt;
use proto::{Error, Result, SqlState};
use service::{Outcome, OutputColumn, Prepared, SqlSession, Statement as WireStatement};
use sqlparser::ast::{Expr, Ident, Statement};
use std::sync::Arc;
use syntax::print;

/// The statement inside is shown by the text of the whole PREPARE.
pub(super) async fn prepare(session: &mut Session, around: &Parsed, text: &Arc<str>) -> Result<Outcome> {
    let Command::Sql(Statement::Prepare { name, data_types, statement }) = &around.command else {
        return Err(Error::internal("not a PREPARE"));
    };
    let name = fold(name);
    session.statements.check_free(&name)?;
    let types = data_types.iter().map(|ty| super::ddl::column_type(ty).map(|ty| ty.oid()));
    let types = types.collect::<Result<Vec<_>>>()?;
    let parsed = Parsed { command: Command::Sql((**statement).clone()), ..around.clone() };
    let wire = WireStatement {
        text: text.clone(),
        interruptible: dispatch::is_interruptible(&parsed.command),
        body: Some(Arc::new(parsed)),
    };
    let prepared = Box::pin(session.prepare(&wire, &types)).await?;
    session.statements.insert(&name, prepared)?;
    done("PREPARE")
}

fn executed<'a>(session: &'a Session, statement: &Statement) -> Result<&'a Prepared> {
    let Statement::Execute { name: Some(name), .. } = statement else {
        return Err(Error::unsupported("EXECUTE without a name"));
    };
    session.statements.get(&super::ddl::object_name(name).1)
}

pub(super) fn execute_columns(session: &Session, statement: &Statement) -> Option<Vec<OutputColumn>> {
    executed(session, statement).ok()?.columns.as_ref().map(|columns| columns.to_vec())
}

pub(super) async fn execute(session: &mut Session, statement: &Statement) -> Result<Outcome> {
    let prepared = executed(session, statement)?.clone();
    let Statement::Execute { parameters, name, .. } = statement else { return Err(Error::internal("not an EXECUTE")) };
    if parameters.len() != prepared.params.len() {
        let name = name.as_ref().map(ToString::to_string).unwrap_or_default();
        let message = format!("wrong number of parameters for prepared statement \"{name}\"");
        let detail = format!("Expected {} parameters but got {}.", prepared.params.len(), parameters.len());
        return Err(Error::new(SqlState::SYNTAX_ERROR, message).detail(detail));
    }
    let mut values = constants(session, parameters, &prepared.params).await?;
    let Some(parsed) = parsed_of(&prepared.statement) else {
        return Err(Error::internal("a prepared statement keeps its text"));
    };
    let plan = prepared.body.clone();
    let plan = plan.as_ref().and_then(|body| body.downcast_ref::<Plan>());
    match session.with_functions_of_now(&parsed, &prepared, &mut values).await? {
        Some((parsed, plan)) => dispatch::execute(session, &parsed, Some(&plan), &prepared, values).await,
        None => dispatch::execute(session, &parsed, plan, &prepared, values).await,
    }
}

/// What constant expressions evaluate to, each as a value of its parameter's type.
async fn constants(session: &mut Session, exprs: &[Expr], types: &[PgType]) -> Result<Vec<ScalarValue>> {
    if exprs.is_empty() {
        return Ok(Vec::new());
    }
    let items = exprs
        .iter()
        .zip(types)
        .map(|(expr, ty)| format!("CAST({} AS {})", print(expr), sql_type(ty)))
        .collect::<Vec<_>>();
    let mut parsed = super::parse::parse(&format!("SELECT {}", items.join(", ")))?;
    let Some(Parsed { command: Command::Sql(statement), .. }) = parsed.pop() else {
        return Err(Error::internal("a SELECT reads back as a statement"));
    };
    let (_, mut stream) = rows_of(session, &statement).await?;
    let batch = stream.next().await.transpose()?.ok_or_else(|| Error::internal("constants make one row"))?;
    let context = session.times()?;
    let values = batch.columns().iter().zip(types).map(|(column, ty)| {
        let value = ScalarValue::try_from_array(column, 0).map_err(|error| Error::internal(error.to_string()))?;
        fitted_value(ty, value, context)
    });
    values.collect()
}

/// One constant expression, given as text.
pub(super) async fn constant(session: &mut Session, text: &str, ty: &PgType) -> Result<ScalarValue> {
    let expr = syntax::parser(text).and_then(|mut parser| parser.parse_expr());
    let expr = expr.map_err(|error| Error::internal(error.to_string()))?;
    let mut values = constants(session, &[expr], std::slice::from_ref(ty)).await?;
    values.pop().ok_or_else(|| Error::internal("one expression has one value"))
}

pub(super) fn deallocate(session: &mut Session, name: &Ident) -> Result<Outcome> {
    let folded = fold(name);
    if name.quote_style.is_none() && folded == "all" {
        session.statements.clear();
        return done("DEALLOCATE ALL");
    }
    session.statements.get(&folded)?;
    session.statements.remove(&folded);
    done("DEALLOCATE")
}
