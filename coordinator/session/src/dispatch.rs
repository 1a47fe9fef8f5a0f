//! A statement to whoever runs it.

use super::explain::ExplainPlan;
use super::locking::LockingPlan;
use super::query::QueryPlan;
use super::statement_cache::{Shape, SharedPlan};
use super::{
    Session, backup, control, copy, cursor_statements, dml, explain, locking, notifications, prepared, procedure,
    query, routines, schema_elements, setting_statements, table_locks,
};
use binder::Variables;
use datafusion::scalar::ScalarValue;
use futures::StreamExt;
use planner::TextForm;
use proto::{Error, Result, SqlState};
use service::{Notice, Outcome, OutputColumn, Prepared, RowStream};
use std::sync::Arc;
use syntax::ast::{
    AlterTableCmd, ChannelStmt, ColumnChange, DdlStmt, ObjectType, QualifiedName, Statement, TransactionStmt,
};
use syntax::{Parsed, print};
use types::PgType;

/// What preparing a statement found out, kept for its execution.
pub(super) enum Plan {
    Query(Arc<QueryPlan>),
    /// One that is shared, and the values of its parameters.
    Shared(Arc<Shape>, Arc<[ScalarValue]>),
    Write(Arc<write::WritePlan>),
    With(Arc<dml::WithPlan>),
    Locking(Arc<LockingPlan>),
    Explain(Arc<ExplainPlan>),
    /// Of the query that a cursor is declared for.
    Cursor(Arc<QueryPlan>),
    /// For each output of the procedure, the parameter that is passed for it, if it is one.
    Call(Vec<Option<usize>>),
    /// Nothing worth keeping.
    Utility,
}

pub(super) struct Typed {
    pub params: Vec<PgType>,
    /// `None` when the statement returns no rows.
    pub columns: Option<Vec<OutputColumn>>,
    pub plan: Plan,
}

impl Typed {
    fn utility(columns: Option<Vec<OutputColumn>>) -> Typed {
        Typed { params: Vec::new(), columns, plan: Plan::Utility }
    }
}

/// A cancel must not make the client doubt whether a transaction ended.
pub(super) fn is_interruptible(statement: &Statement) -> bool {
    !leaves_failed_block(statement)
}

/// Whether a statement reads, if only the catalog: what a transaction is like cannot be changed behind it.
pub(super) fn reads(statement: &Statement) -> bool {
    match statement {
        Statement::Ddl(ddl) => definition_reads(ddl),
        Statement::Select(_)
        | Statement::Copy(_)
        | Statement::Call(_)
        | Statement::Explain(_)
        | Statement::Execute(_)
        | Statement::DeclareCursor(_)
        | Statement::ClosePortal(_) => true,
        other => other.is_write(),
    }
}

/// In PostgreSQL, every definition reads. The others stay exempt, because earlier releases accepted SET TRANSACTION after them.
fn definition_reads(ddl: &DdlStmt) -> bool {
    use AlterTableCmd::{AlterColumn, AlterConstraint, RelOptions, SetTablespace, Storage};
    use ColumnChange::{DropIdentity, SetIdentity};
    match ddl {
        DdlStmt::CreateTable(_)
        | DdlStmt::Truncate(_)
        | DdlStmt::Index(_)
        | DdlStmt::CreateTrig(_)
        | DdlStmt::CreateType { .. }
        | DdlStmt::AlterEnum { .. }
        | DdlStmt::AlterFunction { .. }
        | DdlStmt::CreateSchema(_)
        | DdlStmt::CreateExtension(_)
        | DdlStmt::CreateRole(_)
        | DdlStmt::AlterRole { .. }
        | DdlStmt::AlterRoleSet { .. }
        | DdlStmt::CreatePolicy { .. }
        | DdlStmt::AlterPolicy { .. } => true,
        DdlStmt::Drop(drop) => !matches!(drop.kind, ObjectType::Routine | ObjectType::Tablespace),
        DdlStmt::Comment(comment) => {
            !comment.kind.is_routine() && !matches!(comment.kind, ObjectType::Trigger | ObjectType::Constraint)
        }
        DdlStmt::AlterObject(alter) => alter.kind.is_routine() || alter.kind == ObjectType::Schema,
        DdlStmt::AlterTable(alter) if alter.kind == ObjectType::Table => {
            alter.commands.iter().all(|command| match command {
                AlterColumn { change, .. } => {
                    !matches!(change, ColumnChange::Storage | SetIdentity { .. } | DropIdentity { .. })
                }
                other => {
                    !matches!(other, RelOptions { .. } | Storage { .. } | SetTablespace(_) | AlterConstraint { .. })
                }
            })
        }
        DdlStmt::View(view) => !view.materialized,
        DdlStmt::CreateFunction(create) => !create.is_procedure,
        _ => false,
    }
}

/// What a failed block still accepts: its end, and the way back to a savepoint.
pub(super) fn leaves_failed_block(statement: &Statement) -> bool {
    matches!(
        statement,
        Statement::Transaction(
            TransactionStmt::Commit { .. } | TransactionStmt::Rollback { .. } | TransactionStmt::RollbackTo(_)
        )
    )
}

/// The action of a statement that changes what the session keeps. Another role's code must not do that.
fn changes_session(statement: &Statement) -> Option<&'static str> {
    Some(match statement {
        Statement::Prepare(_) => "execute PREPARE",
        Statement::Deallocate(_) => "execute DEALLOCATE",
        Statement::Discard(_) => "execute DISCARD",
        Statement::ClosePortal(_) => "execute CLOSE",
        Statement::DeclareCursor(declare) if declare.hold => "create a cursor WITH HOLD",
        Statement::Channel(ChannelStmt::Listen(_)) => "execute LISTEN",
        Statement::Channel(ChannelStmt::Unlisten(_)) => "execute UNLISTEN",
        _ => return None,
    })
}

/// `variables` are those of the routine that the statement belongs to. They are its parameters.
pub(super) async fn prepare(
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
    if statement.is_write() {
        let plan = write::prepare(session, statement, declared, variables, write::Way::Shortest).await?;
        return Ok(Typed { params: plan.params(), columns: plan.columns(), plan: Plan::Write(Arc::new(plan)) });
    }
    Ok(match statement {
        Statement::Select(query) => {
            if let Some(plan) = locking::prepare(session, query, declared, variables).await? {
                let (params, columns) = (plan.params(), Some(plan.columns()));
                return Ok(Typed { params, columns, plan: Plan::Locking(Arc::new(plan)) });
            }
            let plan = match variables.is_empty() {
                true => query::prepare(session, statement, declared).await?,
                false => {
                    let variables = Arc::clone(variables);
                    let query = Arc::new(procedure::InRoutine { query: (**query).clone(), variables });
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
        Statement::VariableShow(variable) => Typed::utility(Some(setting_statements::show_columns(variable))),
        Statement::Execute(execute) => Typed::utility(prepared::execute_columns(&session.statements, execute)),
        _ => Typed::utility(None),
    })
}

/// Whatever is not done all the time has its future in a box of its own: else each statement would move and allocate as much
/// as the largest takes.
pub(super) async fn execute(
    session: &mut Session,
    parsed: &Parsed,
    variables: &Variables,
    plan: Option<&Plan>,
    prepared: &Prepared,
    params: Vec<ScalarValue>,
    texts: TextForm,
) -> Result<Outcome> {
    for warning in &parsed.warnings {
        session.notice(Notice::warning(warning.code, &warning.message));
    }
    if let Some(action) = changes_session(&parsed.statement) {
        session.check_unrestricted(action)?;
        session.failover.is_repeatable = false;
    }
    if let Some(other) = parsed.databases.iter().find(|name| **name != session.database) {
        let text = format!("cross-database references are not implemented: \"{other}\" is not the current database");
        return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, text)
            .hint("Connect to the other database, or keep the tables in two schemas of one database."));
    }
    match (&parsed.statement, plan) {
        (_, Some(Plan::Query(plan))) => query::run(session, plan, &params, prepared.columns.clone(), texts).await,
        (_, Some(Plan::Shared(shape, values))) => match &shape.plan {
            SharedPlan::Query(plan) => query::run(session, plan, values, prepared.columns.clone(), texts).await,
            SharedPlan::Write(plan) => dml::run(session, Some(&shape.parsed.statement), plan, values).await,
        },
        (statement, Some(Plan::With(plan))) => Box::pin(dml::run_with(session, statement, plan, &params)).await,
        (Statement::Select(query), Some(Plan::Locking(plan))) => {
            Box::pin(locking::run(session, query, plan, &params)).await
        }
        (statement, Some(Plan::Write(plan))) => dml::run(session, Some(statement), plan, &params).await,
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
            _ => Box::pin(super::ddl_statements::run(session, ddl)).await,
        },
        (statement, _) => Box::pin(execute_utility(session, statement)).await,
    }
}

/// The rows of a query within another statement. It may write, and give those of its RETURNING.
///
/// # Errors
/// Of the query; `0A000` when it returns nothing.
pub(super) async fn rows_of_any(session: &mut Session, query: &Statement) -> Result<(Arc<[OutputColumn]>, RowStream)> {
    if !binder::writes_in_with(query) && !query.is_write() {
        return query::rows_of(session, query).await;
    }
    session.forget_alone();
    let parsed = Parsed::new(query.clone(), print(query).unwrap_or_default(), 0);
    let answer = Box::pin(procedure::execute(session, parsed, Vec::new())).await?;
    if answer.columns.is_empty() {
        return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, "the query must have a RETURNING clause")
            .hint("Add RETURNING to the statement that writes."));
    }
    Ok((answer.columns.into(), futures::stream::iter(answer.batches).map(Ok).boxed()))
}

pub(super) fn done(tag: impl Into<String>) -> Result<Outcome> {
    Ok(Outcome::Done { tag: tag.into() })
}

async fn execute_utility(session: &mut Session, statement: &Statement) -> Result<Outcome> {
    match statement {
        Statement::VariableSet { change, is_local } => {
            setting_statements::set(session, change, *is_local).await.and(done("SET"))
        }
        Statement::VariableReset(change) => setting_statements::set(session, change, false).await.and(done("RESET")),
        Statement::VariableShow(name) => setting_statements::show(&session.variables_now(), name),
        Statement::Discard(mode) => Box::pin(setting_statements::discard(session, *mode)).await,
        Statement::Execute(execute) => Box::pin(prepared::execute(session, execute)).await,
        Statement::Deallocate(name) => prepared::deallocate(&mut session.statements, name.as_ref()),
        Statement::Fetch { cursor, direction, moves } => {
            cursor_statements::fetch(session, &cursor.folded(), *direction, *moves).await
        }
        Statement::ClosePortal(cursor) => cursor_statements::close(&mut session.cursors, cursor.as_ref()),
        Statement::Explain(explain) => {
            let plan = Box::pin(explain::prepare(session, explain, &[])).await?;
            Box::pin(explain::run(session, explain, &plan, &[])).await
        }
        Statement::Lock(lock) => table_locks::run(session, lock).await,
        Statement::Copy(copy) => Box::pin(copy::run(session, copy)).await,
        Statement::Do(block) => Box::pin(procedure::run(session, block)).await,
        Statement::ConstraintsSet { names, deferred } => {
            let names =
                names.as_ref().map(|names| names.iter().map(QualifiedName::schema_and_name).collect::<Vec<_>>());
            Box::pin(write::set_constraints(session, names.as_deref(), *deferred)).await.and(done("SET CONSTRAINTS"))
        }
        Statement::Backup(backup) => Box::pin(backup::run(session, backup)).await,
        Statement::Channel(channel) => notifications::run(session, channel),
        Statement::Maintenance(maintenance) => {
            ddl::check_maintenance(session, maintenance).await.and(done(maintenance.tag))
        }
        _ => Err(Error::internal("a statement has lost its plan")),
    }
}
