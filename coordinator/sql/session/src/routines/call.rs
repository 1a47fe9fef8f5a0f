//! Calls that are no part of a query: the statement CALL, and the routines of jobs.

use super::run;
use crate::outcomes::done;
use crate::query;
use crate::session::Session;
use crate::statements::plan::{Plan, Typed};
use arrow::array::ArrayRef;
use binder::{BoundQuery, Environment, Variables, bind_call_with, bind_procedure_call};
use catalog::FunctionDef;
use datafusion::common::ScalarValue;
use ddl::routines::{executable, existing};
use functions::error::to_error;
use futures::TryStreamExt;
use lowering::routine::held_as;
use planner::{Bindable, ForClient};
use proto::{Error, Result};
use service::{Outcome, Tag};
use std::sync::Arc;
use syntax::ast::FuncCall;
use tree::stack::with_large_stack_async;
use tree::{Body, Builder, Coercion, Expr, ExprKind, StoredQuery};
use types::PgType;
use write::{LocalRelations, QueryPlan};

/// # Errors
/// When there is no such procedure, and those of the arguments.
pub async fn prepare(
    session: &mut Session,
    call: &FuncCall,
    variables: &Variables,
    declared: &[Option<PgType>],
) -> Result<Typed> {
    let bind =
        |environment: &Environment| bind_procedure_call(call, declared, &Environment { variables, ..*environment });
    let (oid, arguments) = bound(session, bind).await?;
    let def = match oid {
        Some(oid) => Some(existing(&*session.txn.catalog().await, oid)?),
        None => None,
    };
    let (Some(def), Body::Select(select)) = (def.filter(|def| def.has_out), &arguments.query.body) else {
        return Ok(Typed { params: arguments.parameters, columns: None, plan: Plan::Utility });
    };
    let passed = |(name, _): &(String, PgType)| {
        let mut value = &select.outputs[def.arguments.iter().position(|own| own.name == *name)?].value;
        value = binder::unconstrained(value);
        while let ExprKind::Cast(inner, Coercion::Implicit) | ExprKind::Checked(inner, _) = &value.kind {
            value = inner;
        }
        if let ExprKind::Parameter(at) = value.kind { Some(at) } else { None }
    };
    let plan = Plan::Call(def.columns.iter().map(passed).collect());
    let columns = Some(result_row(session, &def, variables).await?.columns());
    Ok(Typed { params: arguments.parameters.clone(), columns, plan })
}

/// # Errors
/// As [`prepare`], and those of the procedure.
pub async fn call(
    session: &mut Session,
    call: &FuncCall,
    variables: &Variables,
    types: &[PgType],
    values: &[ScalarValue],
) -> Result<Outcome> {
    let declared = types.iter().cloned().map(Some).collect::<Vec<_>>();
    let bind =
        |environment: &Environment| bind_procedure_call(call, &declared, &Environment { variables, ..*environment });
    let (oid, arguments) = match bound(session, bind).await? {
        (Some(oid), arguments) => (oid, arguments),
        (None, built_in) => return query::call(session, Arc::new(built_in), values).await.and(done("CALL")),
    };
    session.nesting.begin_procedure(&mut session.txn).await;
    let def = existing(&*session.txn.catalog().await, oid)?;
    let wanted = def.columns.iter().map(|(_, ty)| ty.clone()).collect::<Vec<_>>();
    let results = called(session, oid, arguments, values, &wanted).await?;
    if !def.has_out {
        return done("CALL");
    }
    let results = results
        .iter()
        .map(|values| ScalarValue::try_from_array(values, 0).map_err(to_error))
        .collect::<Result<Vec<_>>>()?;
    let plan = result_row(session, &def, variables).await?;
    let (columns, stream) = query::rows(session, &plan, &results).await?;
    Ok(Outcome::Rows { columns, stream, tag: Tag::Bare("CALL".into()) })
}

/// The query that shows a procedure's outputs, which are its parameters, to the client or to the calling routine.
async fn result_row(session: &mut Session, def: &FunctionDef, variables: &Variables) -> Result<QueryPlan> {
    let parameters = def.columns.iter().map(|(_, ty)| ty.clone()).collect::<Vec<_>>();
    let values = parameters.iter().enumerate().map(|(at, ty)| Expr::new(ty.clone(), ExprKind::Parameter(at)));
    let mut row = StoredQuery { query: Builder::default().select(values.collect(), None, None) };
    def.columns.iter().enumerate().for_each(|(at, (name, _))| row.rename_column(at, name));
    let row = BoundQuery { parameters, ..BoundQuery::of(row.query) };
    let row: Arc<dyn Bindable> = if variables.is_empty() { Arc::new(ForClient(row)) } else { Arc::new(row) };
    query::prepare_bindable(session, row, &LocalRelations::default()).await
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
    let def = executable(&*session.txn.catalog().await, session.txn.current_user(), oid)?;
    let columns = def.columns.iter().map(|(_, ty)| ty.clone()).collect::<Vec<_>>();
    called(session, oid, arguments, &values, &columns).await
}

async fn bound<T>(session: &mut Session, bind: impl FnOnce(&Environment) -> Result<T>) -> Result<T> {
    let (context, _) = query::context(session, &LocalRelations::default()).await?;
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
        let batches =
            query::rows_of_bindable(session, Arc::new(arguments), params).await?.try_collect::<Vec<_>>().await?;
        let row = batches.iter().find(|batch| batch.num_rows() > 0);
        let row = row.ok_or_else(|| Error::internal("the arguments of a call have no row"))?;
        for (column, ty) in row.columns().iter().zip(&types) {
            values.push(ScalarValue::try_from_array(&held_as(column, ty)?, 0).map_err(to_error)?);
        }
    }
    // The statement is no longer the only one of its transaction.
    session.autocommit.forget();
    with_large_stack_async(Box::pin(run(session, oid, values, &types, wanted))).await
}
