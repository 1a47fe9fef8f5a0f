//! A statement to whoever runs it.

use super::cache::SharedPlan;
use super::plan::{Plan, Typed};
use super::{backup, control, copy, cursor_statements, ddl_statements, explain, job_update, prepared, schema_elements};
use crate::commands::{lock_table, notifications, setting_statements};
use crate::dml;
use crate::dml::erase::{self, AggregateDelete};
use crate::kinds::{changes_session, stays_in_session};
use crate::outcomes::done;
use crate::query::{self, locking, portal_locks};
use crate::renewal::Renewal;
use crate::routines::statement::InRoutine;
use crate::routines::{self, procedure};
use crate::session::Session;
use binder::Variables;
use datafusion::scalar::ScalarValue;
use planner::TextForm;
use proto::{Error, Result, SqlState};
use service::{Notice, Outcome, Prepared};
use std::sync::Arc;
use syntax::Parsed;
use syntax::ast::{DdlStmt, QualifiedName, Statement};
use types::PgType;

/// `variables` are those of the routine that the statement belongs to. They are its parameters.
pub async fn prepare(
    session: &mut Session,
    parsed: &Parsed,
    variables: &Arc<Variables>,
    declared: &[Option<PgType>],
) -> Result<Typed> {
    let statement = &parsed.statement;
    if binder::writes_in_with(statement) {
        let plan = Box::pin(dml::prepare_with(session, statement, declared, variables)).await?;
        return Ok(Typed { params: plan.params(), columns: plan.columns(), plan: Plan::With(Arc::new(plan)) });
    }
    if let Statement::Delete(delete) = statement
        && let Some(view) = erase::target(session, delete).await
    {
        let delete =
            Box::pin(AggregateDelete::new(session, delete, view, Arc::clone(variables), declared.to_vec())).await?;
        let params = Box::pin(delete.params(session)).await?;
        return Ok(Typed { params, columns: None, plan: Plan::Erase(Arc::clone(variables)) });
    }
    if let Statement::Update(update) = statement
        && job_update::is_one(update)
    {
        let plan = Box::pin(job_update::prepare(session, update, variables, declared)).await?;
        return Ok(Typed { params: plan.params(), columns: None, plan: Plan::JobUpdate(Arc::new(plan)) });
    }
    if statement.is_write() {
        let plan = write::prepare(session, statement, declared, variables, write::Way::Shortest).await?;
        let (params, columns) = (plan.params(), plan.columns());
        return Ok(Typed { params, columns, plan: Plan::Write(Arc::new(plan), Renewal::default()) });
    }
    Ok(match statement {
        Statement::Select(query) => {
            if let Some(plan) = locking::prepare(session, query, declared, variables).await? {
                let (params, columns) = (plan.params(), Some(plan.columns()));
                return Ok(Typed { params, columns, plan: Plan::Locking(Arc::new(plan)) });
            }
            let plan = match variables.is_empty() && variables.domains.is_empty() {
                true => query::prepare(session, statement, declared).await?,
                false => {
                    let query = (**query).clone();
                    let query = InRoutine { query, variables: Arc::clone(variables), declared: declared.to_vec() };
                    let query: Arc<dyn planner::Bindable> =
                        if variables.is_empty() { Arc::new(planner::ForClient(query)) } else { Arc::new(query) };
                    Box::pin(query::prepare_bindable(session, query, &Default::default())).await?
                }
            };
            Typed { params: plan.params(), columns: Some(plan.columns()), plan: Plan::Query(Arc::new(plan)) }
        }
        Statement::Explain(explain) => {
            let plan = explain::prepare(session, explain, declared).await?;
            Typed { params: plan.params(), columns: Some(plan.columns()), plan: Plan::Explain(Arc::new(plan)) }
        }
        Statement::DeclareCursor(declare) => {
            let plan = cursor_statements::prepare(session, declare, declared).await?;
            Typed { params: plan.params(), columns: None, plan: Plan::Cursor(Arc::new(plan)) }
        }
        Statement::Call(call) => Box::pin(routines::prepare_call(session, call, variables, declared)).await?,
        Statement::Fetch { cursor, moves: false, .. } => Typed::utility(session.cursors.columns(&cursor.folded())),
        Statement::VariableShow(name) => Typed::utility(Some(setting_statements::show_columns(&name.value))),
        Statement::Execute(execute) => Typed::utility(prepared::execute_columns(&session.client.statements, execute)),
        _ => Typed::utility(None),
    })
}

/// Whatever is not done all the time has its future in a box of its own: else each statement would move and allocate as much
/// as the largest takes.
pub async fn execute(
    session: &mut Session,
    parsed: &Parsed,
    variables: &Variables,
    plan: Option<&Plan>,
    prepared: &Prepared,
    params: Vec<ScalarValue>,
    texts: TextForm,
) -> Result<Outcome> {
    for warning in &parsed.warnings {
        session.client.notice(&session.txn, Notice::warning(warning.code, &warning.message));
    }
    if !stays_in_session(&parsed.statement) {
        session.txn.check_effects_allowed("this statement")?;
    }
    if let Some(action) = changes_session(&parsed.statement) {
        session.nesting.check_unrestricted(action)?;
        session.txn.failover.is_repeatable = false;
    }
    if let Some(other) = parsed.databases.iter().find(|name| **name != session.txn.database) {
        let text = format!("cross-database references are not implemented: \"{other}\" is not the current database");
        return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, text)
            .hint("Connect to the other database, or keep the tables in two schemas of one database."));
    }
    if let (Statement::Select(query), Some(rows_max)) = (&parsed.statement, portal_locks::rows_max(session, prepared)) {
        let locking = if let Some(Plan::Locking(plan)) = plan { Some(&**plan) } else { None };
        let started = Box::pin(portal_locks::run(session, query, locking, prepared, &params, rows_max)).await?;
        let (outcome, unlocked) = started.unzip();
        session.protocol.unlocked = unlocked.flatten();
        if let Some(outcome) = outcome {
            return Ok(outcome);
        }
    }
    match (&parsed.statement, plan) {
        (_, Some(Plan::Query(plan))) => query::run(session, plan, &params, prepared.columns.clone(), texts).await,
        (_, Some(Plan::Shared { shape, values, renewal, .. })) => match &shape.plan {
            SharedPlan::Query(plan) => query::run(session, plan, values, prepared.columns.clone(), texts).await,
            SharedPlan::Write(plan) => {
                Box::pin(dml::run(session, &shape.parsed.statement, plan, renewal, values)).await
            }
        },
        (statement, Some(Plan::With(plan))) => dml::run_with(session, statement, plan, &params).await,
        (Statement::Select(query), Some(Plan::Locking(plan))) => {
            Box::pin(locking::run(session, query, plan, &params)).await
        }
        (statement, Some(Plan::Write(plan, renewal))) => {
            Box::pin(dml::run(session, statement, plan, renewal, &params)).await
        }
        (Statement::Delete(delete), Some(Plan::Erase(variables))) => {
            Box::pin(erase::run(session, delete, variables, &prepared.params, &params)).await
        }
        (_, Some(Plan::JobUpdate(plan))) => Box::pin(job_update::run(session, plan, &params)).await,
        (Statement::Explain(statement), Some(Plan::Explain(plan))) => {
            Box::pin(explain::run(session, statement, plan, &params)).await
        }
        (Statement::DeclareCursor(declare), Some(Plan::Cursor(plan))) => {
            Box::pin(cursor_statements::declare(session, declare, plan, &params, &prepared.statement.text)).await
        }
        (Statement::Call(call), _) => {
            Box::pin(routines::call(session, call, variables, &prepared.params, &params)).await
        }
        (Statement::Prepare(prepare), _) => {
            Box::pin(prepared::prepare(session, prepare, parsed, &prepared.statement.text)).await
        }
        (Statement::Transaction(statement), _) => Box::pin(control::run(session, statement)).await,
        (Statement::Ddl(ddl), _) => match &**ddl {
            DdlStmt::CreateSchema(create) if !create.elements.is_empty() => {
                Box::pin(schema_elements::run(session, create, ddl)).await
            }
            DdlStmt::CreateTable(create) if let Some(Statement::Execute(execute)) = &create.query => {
                Box::pin(prepared::create_table(session, create, execute)).await
            }
            _ => Box::pin(ddl_statements::run(session, ddl)).await,
        },
        (statement, _) => Box::pin(execute_utility(session, statement)).await,
    }
}

async fn execute_utility(session: &mut Session, statement: &Statement) -> Result<Outcome> {
    let Session { txn, client, cursors, nesting, .. } = session;
    match statement {
        Statement::VariableSet { change, is_local } => {
            setting_statements::set(txn, client, nesting, change, *is_local).await.and(done("SET"))
        }
        Statement::VariableReset(change) => {
            setting_statements::set(txn, client, nesting, change, false).await.and(done("RESET"))
        }
        Statement::VariableShow(name) => setting_statements::show(&txn.variables_now(), &name.value),
        Statement::Discard(mode) => Box::pin(setting_statements::discard(txn, client, cursors, nesting, *mode)).await,
        Statement::Execute(execute) => Box::pin(prepared::execute(session, execute)).await,
        Statement::Deallocate(name) => prepared::deallocate(&mut client.statements, name.as_ref()),
        Statement::Fetch { cursor, direction, moves } => {
            cursor_statements::fetch(session, &cursor.folded(), *direction, *moves).await
        }
        Statement::ClosePortal(cursor) => cursor_statements::close(cursors, cursor.as_ref()),
        Statement::Explain(explain) => {
            let plan = Box::pin(explain::prepare(session, explain, &[])).await?;
            Box::pin(explain::run(session, explain, &plan, &[])).await
        }
        Statement::Lock(lock) => lock_table::run(txn, nesting, lock).await,
        Statement::Copy(copy) => Box::pin(copy::run(session, copy)).await,
        Statement::Do { body, body_location } => Box::pin(procedure::run(session, body, *body_location)).await,
        Statement::ConstraintsSet { names, deferred } => {
            let names =
                names.as_ref().map(|names| names.iter().map(QualifiedName::schema_and_name).collect::<Vec<_>>());
            write::set_constraints(session, names.as_deref(), *deferred).await.and(done("SET CONSTRAINTS"))
        }
        Statement::Backup(backup) => Box::pin(backup::run(session, backup)).await,
        Statement::Channel(channel) => notifications::run(txn, client, channel),
        Statement::Maintenance(maintenance) => {
            if maintenance.is_full {
                session.txn.caller().check_no_block("VACUUM")?;
            }
            let tables = ddl::maintained_tables(session, maintenance).await?;
            lock_table::for_maintenance(&mut session.txn, &tables, maintenance.skip_locked).await?;
            if maintenance.tag == "REINDEX" {
                ddl::reindex(session, &tables).await?;
            }
            if maintenance.is_full {
                ddl::vacuum_full(session, &tables).await?;
            }
            done(maintenance.tag)
        }
        _ => Err(Error::internal("a statement has lost its plan")),
    }
}
