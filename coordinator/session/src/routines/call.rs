//! Calls that are no part of a query: the statement CALL, and the routines of jobs.

use super::{executable, run};
use crate::relations::LocalRelations;
use crate::{Session, dispatch, query};
use arrow::array::ArrayRef;
use binder::{BoundQuery, Environment, Variables, bind_call_with, bind_procedure_call};
use datafusion::common::ScalarValue;
use functions::error::to_error;
use futures::TryStreamExt;
use lowering::routine::held_as;
use proto::{Error, Result};
use service::Outcome;
use std::sync::Arc;
use syntax::ast::Function;
use tree::stack::with_large_stack_async;
use types::PgType;

/// The types of the parameters of a CALL.
///
/// # Errors
/// When there is no such procedure, and those of the arguments.
pub async fn parameters_of(
    session: &mut Session,
    call: &Function,
    variables: &Variables,
    declared: &[Option<PgType>],
) -> Result<Vec<PgType>> {
    let bind =
        |environment: &Environment| bind_procedure_call(call, declared, &Environment { variables, ..*environment });
    Ok(bound(session, bind).await?.1.parameters)
}

/// # Errors
/// As [`parameters_of`], and those of the procedure.
pub async fn call(
    session: &mut Session,
    call: &Function,
    variables: &Variables,
    types: &[PgType],
    values: &[ScalarValue],
) -> Result<Outcome> {
    let declared = types.iter().cloned().map(Some).collect::<Vec<_>>();
    let bind =
        |environment: &Environment| bind_procedure_call(call, &declared, &Environment { variables, ..*environment });
    match bound(session, bind).await? {
        (Some(oid), arguments) => called(session, oid, arguments, values, &[]).await.map(drop)?,
        (None, built_in) => query::call(session, Arc::new(built_in), values).await?,
    }
    dispatch::done("CALL")
}

/// Calls a function or a procedure with these values, and with the defaults of its further parameters. Returns its columns.
///
/// # Errors
/// As [`call`].
pub async fn call_by_name(
    session: &mut Session,
    (schema, name): &(String, String),
    given: Vec<(PgType, ScalarValue)>,
) -> Result<Vec<ArrayRef>> {
    let (types, values): (Vec<_>, Vec<_>) = given.into_iter().unzip();
    let (oid, arguments) = bound(session, |environment| bind_call_with(schema, name, &types, environment)).await?;
    let def = executable(&*session.catalog().await, session.current_user(), oid)?;
    let columns = def.columns.iter().map(|(_, ty)| ty.clone()).collect::<Vec<_>>();
    called(session, oid, arguments, &values, &columns).await
}

async fn bound<T>(session: &mut Session, bind: impl FnOnce(&Environment) -> Result<T>) -> Result<T> {
    let catalog = session.catalog().await;
    let (context, _) = query::context(session, &catalog, &LocalRelations::default()).await?;
    session.server.engine.bind(&context, bind)
}

/// `arguments` is the query of one row that computes them, and `params` are its own.
async fn called(
    session: &mut Session,
    oid: u32,
    arguments: BoundQuery,
    params: &[ScalarValue],
    wanted: &[PgType],
) -> Result<Vec<ArrayRef>> {
    let types = arguments.query.columns.iter().map(|column| column.ty.without_modifiers()).collect::<Vec<_>>();
    let mut values = Vec::with_capacity(types.len());
    if !types.is_empty() {
        let plan = query::prepare_bindable(session, Arc::new(arguments), &LocalRelations::default()).await?;
        let batches = query::rows(session, &plan, params).await?.1.try_collect::<Vec<_>>().await?;
        let row = batches.iter().find(|batch| batch.num_rows() > 0);
        let row = row.ok_or_else(|| Error::internal("the arguments of a call have no row"))?;
        for (column, ty) in row.columns().iter().zip(&types) {
            values.push(ScalarValue::try_from_array(&held_as(column, ty)?, 0).map_err(to_error)?);
        }
    }
    // The statement is no longer the only one of its transaction.
    session.forget_alone();
    with_large_stack_async(Box::pin(run(session, oid, values, wanted))).await
}
