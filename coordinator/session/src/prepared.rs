//! PREPARE, EXECUTE, DEALLOCATE and their arguments.

use super::dispatch::{self, Plan, done};
use super::sql_session::parsed_of;
use super::{Session, dml};
use arrow::array::{RecordBatch, RecordBatchOptions};
use arrow::datatypes::Schema;
use binder::{Environment, bind_expression};
use datafusion::scalar::ScalarValue;
use functions::error::to_error;
use planner::TextForm;
use proto::{Error, Result, SqlState};
use service::{Outcome, OutputColumn, Prepared, SqlSession, Statement as WireStatement, Statements};
use std::sync::Arc;
use syntax::ast::{CreateTable, Expr, Ident, Statement};
use syntax::parse::{Command, Parsed, fold};
use types::PgType;
use write::RowExpressions;

/// The statement inside is shown by the text of the whole PREPARE.
pub(super) async fn prepare(session: &mut Session, around: &Parsed, text: &Arc<str>) -> Result<Outcome> {
    let Command::Sql(Statement::Prepare { name, data_types, statement }) = &around.command else {
        return Err(Error::internal("not a PREPARE"));
    };
    let name = fold(name);
    session.statements.check_free(&name)?;
    let catalog = session.catalog().await;
    let types = data_types.iter().map(|ty| ddl::column_type(session, &catalog, ty).map(|ty| ty.oid()));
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

/// The types that a client has given to parameters. Where there is none, the binder infers it.
pub(super) async fn declared_types(session: &mut Session, oids: &[u32]) -> Vec<Option<PgType>> {
    let mut types = Vec::with_capacity(oids.len());
    for &oid in oids {
        types.push(match PgType::from_oid(oid) {
            None if oid != 0 => {
                let catalog = session.catalog().await;
                let own = catalog.user_types(&session.database).map(|def| PgType::from(def.ty.clone()));
                own.flat_map(|ty| [PgType::Array(Box::new(ty.clone())), ty]).find(|ty| ty.oid() == oid)
            }
            built_in => built_in.filter(|ty| !ty.is_polymorphic()),
        });
    }
    types
}

pub(super) fn renewed_type(session: &Session, ty: &PgType) -> Option<PgType> {
    let oid = ty.innermost().0.as_user_type()?.oid;
    let catalog = match &session.transaction {
        Some(transaction) => Arc::clone(transaction.try_lock().ok()?.catalog()),
        None => session.cluster.catalog(),
    };
    let mut renewed = ty.clone();
    tree::replace_type(&mut renewed, &catalog.type_by_oid(oid)?.ty);
    Some(renewed)
}

pub(super) fn executed<'a>(statements: &'a Statements, statement: &Statement) -> Result<&'a Prepared> {
    let Statement::Execute { name: Some(name), .. } = statement else {
        return Err(Error::unsupported("EXECUTE without a name")
            .hint("Name a prepared statement, or use EXECUTE within a DO block."));
    };
    statements.get(&syntax::parse::object_name(name).1)
}

pub(super) fn execute_columns(statements: &Statements, statement: &Statement) -> Option<Vec<OutputColumn>> {
    executed(statements, statement).ok()?.columns.as_ref().map(|columns| columns.to_vec())
}

pub(super) async fn execute(session: &mut Session, statement: &Statement) -> Result<Outcome> {
    let prepared = executed(&session.statements, statement)?.clone();
    let Statement::Execute { parameters, name, .. } = statement else { return Err(Error::internal("not an EXECUTE")) };
    let name = name.as_ref().map(ToString::to_string).unwrap_or_default();
    let values = constants(session, &name, parameters, &prepared.params).await?;
    let Some(parsed) = parsed_of(&prepared.statement) else {
        return Err(Error::internal("a prepared statement keeps its text"));
    };
    let plan = prepared.body.clone();
    let plan = plan.as_ref().and_then(|body| body.downcast_ref::<Plan>());
    dispatch::execute(session, &parsed, binder::Variables::NONE, plan, &prepared, values, TextForm::Plain).await
}

/// CREATE TABLE AS EXECUTE. The arguments reach the query as the variables of a routine do.
pub(super) async fn create_table(
    session: &mut Session,
    create: &CreateTable,
    name: &str,
    arguments: &[Expr],
) -> Result<Outcome> {
    let prepared = session.statements.get(name)?.clone();
    let parsed = parsed_of(&prepared.statement);
    let query = match parsed.as_ref().map(|parsed| &parsed.command) {
        Some(Command::Sql(statement)) if binder::writes_in_with(statement) && !arguments.is_empty() => {
            return Err(Error::unsupported("CREATE TABLE AS EXECUTE of a query that writes and has parameters")
                .hint("Write the query itself after AS, with the values in it."));
        }
        Some(Command::Sql(statement @ Statement::Query(query))) if !dml::writes(statement) => query.clone(),
        _ => return Err(Error::new(SqlState::WRONG_OBJECT_TYPE, "prepared statement is not a SELECT")),
    };
    let values = constants(session, name, arguments, &prepared.params).await?;
    let statement = Statement::CreateTable(CreateTable { query: Some(query), ..create.clone() });
    session.functions.passed = Some((Arc::new(super::procedure::nameless(prepared.params.to_vec())), values));
    let outcome = ddl::run(session, &statement).await;
    session.functions.passed = None;
    outcome?.ok_or_else(|| Error::internal("CREATE TABLE is a definition"))
}

/// What constant expressions evaluate to, each as a value of its parameter's type.
async fn constants(session: &mut Session, name: &str, exprs: &[Expr], types: &[PgType]) -> Result<Vec<ScalarValue>> {
    if exprs.len() != types.len() {
        let message = format!("wrong number of parameters for prepared statement \"{name}\"");
        let detail = format!("Expected {} parameters but got {}.", types.len(), exprs.len());
        return Err(Error::new(SqlState::SYNTAX_ERROR, message).detail(detail));
    }
    if exprs.is_empty() {
        return Ok(Vec::new());
    }
    let argument = |(expr, ty): (&Expr, &PgType), environment: &Environment| {
        let ty = &environment.renewed(ty.clone());
        let bound = bind_expression(expr, Some(ty), environment)?;
        if !bound.parameters.is_empty() {
            return Err(Error::new(SqlState::UNDEFINED_PARAMETER, "there is no parameter $1"));
        }
        let subquery = |query| Box::new(tree::Subquery { kind: tree::SubqueryKind::Scalar, query });
        let plain = bound.as_expression().cloned();
        Ok(plain.unwrap_or_else(|| tree::Expr::new(ty.clone(), tree::ExprKind::Subquery(subquery(bound.query)))))
    };
    let bind = |environment: &Environment| exprs.iter().zip(types).map(|it| argument(it, environment)).collect();
    let (arguments, _): (Vec<tree::Expr>, _) = write::bound(session, bind).await?;
    let options = RecordBatchOptions::new().with_row_count(Some(1));
    let row = RecordBatch::try_new_with_options(Arc::new(Schema::empty()), Vec::new(), &options);
    let row = row.map_err(|error| to_error(error.into()))?;
    let values = RowExpressions::new(session, &arguments, &[]).await?.values(Some(session), &row).await?;
    values.iter().map(|value| ScalarValue::try_from_array(value, 0).map_err(to_error)).collect()
}

pub(super) fn deallocate(statements: &mut Statements, name: &Ident) -> Result<Outcome> {
    let folded = fold(name);
    if name.quote_style.is_none() && folded == "all" {
        statements.clear();
        return done("DEALLOCATE ALL");
    }
    statements.get(&folded)?;
    statements.remove(&folded);
    done("DEALLOCATE")
}
