//! A statement to whoever runs it.

use super::explain::ExplainPlan;
use super::locking::LockingPlan;
use super::query::QueryPlan;
use super::statement_cache::{Shape, SharedPlan};
use super::{
    Session, backup, control, copy, cursor_statements, dml, explain, locking, notifications, prepared, procedure,
    query, routines, savepoint, setting_statements, table_locks,
};
use binder::Variables;
use datafusion::scalar::ScalarValue;
use futures::StreamExt;
use planner::TextForm;
use proto::{Error, Result, SqlState};
use service::{Outcome, OutputColumn, Prepared, RowStream};
use std::sync::Arc;
use syntax::ast::{Set, Statement};
use syntax::parse::{ChannelCommand, Command, Parsed, deferrable};
use syntax::print;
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
pub(super) fn is_interruptible(command: &Command) -> bool {
    !matches!(command, Command::Sql(Statement::Commit { .. } | Statement::Rollback { .. }))
}

/// Whether a statement reads, if only the catalog: what a transaction is like cannot be changed behind it.
pub(super) fn reads(command: &Command) -> bool {
    let Command::Sql(statement) = command else { return matches!(command, Command::Copy { .. }) };
    !matches!(
        statement,
        Statement::StartTransaction { .. }
            | Statement::Commit { .. }
            | Statement::Rollback { .. }
            | Statement::Savepoint { .. }
            | Statement::ReleaseSavepoint { .. }
            | Statement::Set(_)
            | Statement::ShowVariable { .. }
            | Statement::Reset(_)
            | Statement::Discard { .. }
            | Statement::Lock(_)
            | Statement::Prepare { .. }
            | Statement::Deallocate { .. }
    )
}

/// What a failed block still accepts: its end, and the way back to a savepoint.
pub(super) fn leaves_failed_block(command: &Command) -> bool {
    matches!(command, Command::Sql(Statement::Commit { .. } | Statement::Rollback { .. }))
}

/// The action of a statement that changes what the session keeps. Another role's code must not do that.
fn changes_session(command: &Command) -> Option<&'static str> {
    Some(match command {
        Command::Sql(Statement::Prepare { .. }) => "execute PREPARE",
        Command::Sql(Statement::Deallocate { .. }) => "execute DEALLOCATE",
        Command::Sql(Statement::Discard { .. }) => "execute DISCARD",
        Command::Sql(Statement::Close { .. }) => "execute CLOSE",
        Command::Sql(Statement::Declare { stmts }) if stmts.iter().any(|cursor| cursor.hold == Some(true)) => {
            "create a cursor WITH HOLD"
        }
        Command::Channel(ChannelCommand::Listen(_)) => "execute LISTEN",
        Command::Channel(ChannelCommand::Unlisten(_)) => "execute UNLISTEN",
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
    let statement = match &parsed.command {
        Command::Sql(statement) => statement,
        Command::Fetch { cursor, moves: false, .. } => return Ok(Typed::utility(session.cursors.columns(cursor))),
        _ => return Ok(Typed::utility(None)),
    };
    if binder::writes_in_with(statement) {
        let plan = Box::pin(dml::prepare_with(session, statement, declared, variables)).await?;
        return Ok(Typed { params: plan.params(), columns: plan.columns(), plan: Plan::With(Arc::new(plan)) });
    }
    if dml::writes(statement) {
        let plan = write::prepare(session, statement, declared, variables, write::Way::Shortest).await?;
        return Ok(Typed { params: plan.params(), columns: plan.columns(), plan: Plan::Write(Arc::new(plan)) });
    }
    Ok(match statement {
        Statement::Query(query) => {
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
        Statement::Explain { .. } => {
            let plan = explain::prepare(session, statement, declared).await?;
            Typed { params: plan.params(), columns: Some(plan.columns()), plan: Plan::Explain(Arc::new(plan)) }
        }
        Statement::Declare { stmts } => {
            let plan = cursor_statements::prepare(session, stmts, declared).await?;
            Typed { params: plan.params(), columns: None, plan: Plan::Cursor(Arc::new(plan)) }
        }
        Statement::Call(call) => Box::pin(routines::prepare_call(session, call, variables, declared)).await?,
        Statement::ShowVariable { variable } => Typed::utility(Some(setting_statements::show_columns(variable))),
        Statement::Execute { .. } => Typed::utility(prepared::execute_columns(&session.statements, statement)),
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
    if let Some(action) = changes_session(&parsed.command) {
        session.check_unrestricted(action)?;
        session.failover.is_repeatable = false;
    }
    if let Some(other) = parsed.databases.iter().find(|name| **name != session.database) {
        let text = format!("cross-database references are not implemented: \"{other}\" is not the current database");
        return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, text)
            .hint("Connect to the other database, or keep the tables in two schemas of one database."));
    }
    match ddl::locks::Locks::of(&parsed.command) {
        Some(locks) => Box::pin(super::ddl_statements::run(session, locks, parsed, variables, prepared)).await,
        None => route(session, parsed, variables, plan, prepared, params, texts).await,
    }
}

/// DDL comes here once it has its locks.
pub(super) async fn route(
    session: &mut Session,
    parsed: &Parsed,
    variables: &Variables,
    plan: Option<&Plan>,
    prepared: &Prepared,
    params: Vec<ScalarValue>,
    texts: TextForm,
) -> Result<Outcome> {
    match (&parsed.command, plan) {
        (_, Some(Plan::Query(plan))) => query::run(session, plan, &params, prepared.columns.clone(), texts).await,
        (_, Some(Plan::Shared(shape, values))) => match (&shape.plan, &shape.parsed.command) {
            (SharedPlan::Query(plan), _) => query::run(session, plan, values, prepared.columns.clone(), texts).await,
            (SharedPlan::Write(plan), Command::Sql(statement)) => {
                dml::run(session, Some(statement), plan, values).await
            }
            (SharedPlan::Write(_), _) => Err(Error::internal("a plan to write of a statement that does not")),
        },
        (Command::Sql(statement), Some(Plan::With(plan))) => {
            Box::pin(dml::run_with(session, statement, plan, &params)).await
        }
        (Command::Sql(Statement::Query(query)), Some(Plan::Locking(plan))) => {
            Box::pin(locking::run(session, query, plan, &params)).await
        }
        (Command::Sql(statement), Some(Plan::Write(plan))) => dml::run(session, Some(statement), plan, &params).await,
        (Command::Sql(statement), Some(Plan::Explain(plan))) => {
            Box::pin(explain::run(session, statement, plan, &params)).await
        }
        (Command::Sql(Statement::Declare { stmts }), Some(Plan::Cursor(plan))) => {
            Box::pin(cursor_statements::declare(session, stmts, plan, &params, &prepared.statement.text)).await
        }
        (Command::Sql(Statement::Call(call)), _) => {
            Box::pin(routines::call(session, call, variables, &prepared.params, &params)).await
        }
        (Command::Sql(Statement::Prepare { .. }), _) => {
            Box::pin(prepared::prepare(session, parsed, &prepared.statement.text)).await
        }
        (
            Command::Sql(statement @ (Statement::StartTransaction { .. } | Statement::Set(Set::SetTransaction { .. }))),
            _,
        ) => {
            let outcome = Box::pin(execute_sql(session, parsed, statement)).await?;
            deferrable(&parsed.text).map_or(Ok(()), |on| control::set_deferrable(session, statement, on))?;
            Ok(outcome)
        }
        (Command::Sql(statement), _) => Box::pin(execute_sql(session, parsed, statement)).await,
        (Command::Copy { statement, settings, condition }, _) => {
            Box::pin(copy::run(session, statement, settings, condition.as_ref())).await
        }
        (Command::Fetch { cursor, direction, moves }, _) => {
            Box::pin(cursor_statements::fetch(session, cursor, *direction, *moves)).await
        }
        (Command::Grant(granting), _) => Box::pin(ddl::grant::run(session, granting)).await,
        (Command::Members(granting), _) => Box::pin(ddl::grant::run(session, granting)).await.and(done("ALTER ROLE")),
        (Command::Constraints { names, deferred }, _) => {
            Box::pin(write::set_constraints(session, names.as_deref(), *deferred)).await.and(done("SET CONSTRAINTS"))
        }
        (Command::Partition(command), _) => Box::pin(ddl::partition(session, command)).await,
        (Command::TableAction { table, if_exists, action }, _) => {
            Box::pin(ddl::table_action(session, table, *if_exists, action)).await.and(done("ALTER TABLE"))
        }
        (Command::DefaultPrivileges(alter), _) => Box::pin(ddl::default_privileges(session, alter)).await,
        (Command::Owned { roles, to, cascade }, _) => Box::pin(ddl::owned(session, roles, to.as_ref(), *cascade)).await,
        (Command::TableOptions { table, if_exists, options, resets }, _) => {
            Box::pin(ddl::set_table_options(session, table, *if_exists, options, *resets)).await
        }
        (Command::MaterializedView { create, options, with_data }, _) => {
            Box::pin(ddl::materialized_view(session, create, options, *with_data)).await
        }
        (Command::MaterializedColumns(statement), _) => {
            Box::pin(ddl::alter_materialized_columns(session, statement)).await?;
            done("ALTER MATERIALIZED VIEW")
        }
        (Command::AggregateOptions { view, if_exists, options }, _) => {
            Box::pin(ddl::alter_aggregate(session, view, *if_exists, options)).await?;
            done("ALTER MATERIALIZED VIEW")
        }
        (Command::Refresh { view, concurrently, with_data }, _) => {
            done(Box::pin(ddl::refresh(session, view, *concurrently, *with_data)).await?)
        }
        (Command::DropTablespace { name, if_exists }, _) => ddl::drop_tablespace(session, name, *if_exists),
        (Command::Label { provider, table, label }, _) => {
            Box::pin(ddl::set_label(session, provider.as_deref(), table, label)).await
        }
        (Command::Identity { table, if_exists, column, changes }, _) => {
            done(Box::pin(ddl::alter_identity(session, table, *if_exists, column, changes)).await?)
        }
        (Command::Comment { object, text }, _) => done(Box::pin(ddl::comment_on(session, object, text.clone())).await?),
        (Command::CreateDatabase { name, if_not_exists, options }, _) => {
            done(Box::pin(ddl::create_database(session, name.clone(), *if_not_exists, options)).await?)
        }
        (Command::DatabaseOwner { name, owner }, _) => {
            done(Box::pin(ddl::set_database_owner(session, name, owner)).await?)
        }
        (Command::DatabaseSetting { name, change }, _) => {
            done(Box::pin(ddl::change_database_setting(session, name, change)).await?)
        }
        (Command::TableAsExecute { create, name, arguments }, _) => {
            Box::pin(prepared::create_table(session, create, name, arguments)).await
        }
        (Command::Compound(parts), _) => Box::pin(super::compound::run(session, parts, prepared)).await,
        (Command::Domain(create), _) => done(Box::pin(ddl::create_domain(session, create)).await?),
        (Command::Procedure(create), _) => done(Box::pin(ddl::procedure(session, create)).await?),
        (Command::Do { block }, _) => Box::pin(procedure::run(session, block)).await,
        (Command::Sequence { name, command }, _) => Box::pin(ddl::sequence(session, name, command)).await,
        (Command::AlterRelation { kind, name, if_exists, change }, _) => {
            done(Box::pin(ddl::alter_relation(session, *kind, name, *if_exists, change)).await?)
        }
        (Command::AlterView { name, if_exists, change }, _) => {
            done(Box::pin(ddl::alter_view(session, name, *if_exists, change)).await?)
        }
        (Command::DropRoutine(drop), _) => Box::pin(ddl::drop_routine(session, drop)).await,
        (Command::ColumnStorage { table, if_exists, columns }, _) => {
            Box::pin(ddl::check_columns(session, table, *if_exists, columns)).await?;
            done("ALTER TABLE")
        }
        (Command::Backup(command), _) => Box::pin(backup::run(session, command)).await,
        (Command::Channel(command), _) => notifications::run(session, command),
        (Command::Maintenance { tag, kind, relations }, _) => {
            Box::pin(ddl::check_maintenance(session, tag, kind, relations)).await?;
            done(*tag)
        }
        (Command::Refused { what }, _) => Err(parsed.refusal(Some(*what))),
    }
}

/// The rows of a query within another statement. It may write, and give those of its RETURNING.
///
/// # Errors
/// Of the query; `0A000` when it returns nothing.
pub(super) async fn rows_of_any(session: &mut Session, query: &Statement) -> Result<(Arc<[OutputColumn]>, RowStream)> {
    if !binder::writes_in_with(query) && !dml::writes(query) {
        return query::rows_of(session, query).await;
    }
    session.forget_alone();
    let (command, text) = (Command::Sql(query.clone()), print(query));
    let parsed = Parsed::new(command, text, 0);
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

async fn execute_sql(session: &mut Session, parsed: &Parsed, statement: &Statement) -> Result<Outcome> {
    match statement {
        Statement::StartTransaction { modes, begin, .. } => {
            control::begin(session, modes, if *begin { "BEGIN" } else { "START TRANSACTION" })
        }
        Statement::Commit { chain, .. } => control::commit(session, *chain).await,
        Statement::Rollback { savepoint: None, chain } => control::rollback(session, *chain).await,
        Statement::Rollback { savepoint: Some(name), .. } => savepoint::rollback_to(session, name).await,
        Statement::Savepoint { name } => savepoint::open(session, name).await,
        Statement::ReleaseSavepoint { name } => savepoint::release(session, name).await,
        Statement::Set(set) => setting_statements::set(session, set).await,
        Statement::ShowVariable { variable } => setting_statements::show(&session.variables_now(), variable),
        Statement::Reset(reset) => setting_statements::reset(session, reset).await,
        Statement::Discard { object_type } => setting_statements::discard(session, object_type).await,
        Statement::Execute { .. } => Box::pin(prepared::execute(session, statement)).await,
        Statement::Deallocate { name, .. } => prepared::deallocate(&mut session.statements, name),
        Statement::Close { cursor } => cursor_statements::close(&mut session.cursors, cursor),
        Statement::Explain { .. } => {
            let plan = explain::prepare(session, statement, &[]).await?;
            explain::run(session, statement, &plan, &[]).await
        }
        Statement::Lock(lock) => table_locks::run(session, lock).await,
        other => match ddl::run(session, other).await? {
            Some(outcome) => Ok(outcome),
            None => Err(parsed.refusal(None)),
        },
    }
}
