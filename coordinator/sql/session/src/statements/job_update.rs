//! `UPDATE` of TimescaleDB's table `bgw_job`, by which scripts change jobs. Its rows are computed, so the statement becomes a query
//! that calls `seriatim.update_job` for each row that it would change.

use crate::outcomes::done;
use crate::query;
use crate::routines::statement::InRoutine;
use crate::session::Session;
use binder::Variables;
use datafusion::scalar::ScalarValue;
use futures::TryStreamExt;
use proto::{Error, Result, SqlState};
use service::Outcome;
use std::sync::Arc;
use syntax::ast::{
    Const, Expr, ExprKind, FuncArg, FuncCall, Ident, QualifiedName, ResTarget, SelectClause, SelectStmt, SetClause,
    SimpleSelect, TableRef, UpdateStmt,
};
use types::PgType;
use write::{LocalRelations, QueryPlan};

/// The columns that can be assigned. Each is a parameter of the function.
const COLUMNS: [&str; 10] = [
    "schedule_interval",
    "max_runtime",
    "max_retries",
    "retry_period",
    "owner",
    "scheduled",
    "fixed_schedule",
    "initial_start",
    "config",
    "timezone",
];

pub fn is_one(statement: &UpdateStmt) -> bool {
    let [.., schema, name] = &statement.relation.name.0[..] else { return false };
    name.value == "bgw_job" && matches!(schema.value.as_str(), "_timescaledb_config" | "_timescaledb_catalog")
}

/// # Errors
/// `0A000` for another column than those of a job's settings, and for `FROM` and `RETURNING`. Those of binding its expressions.
pub async fn prepare(
    session: &mut Session,
    statement: &UpdateStmt,
    variables: &Arc<Variables>,
    declared: &[Option<PgType>],
) -> Result<QueryPlan> {
    let query = InRoutine { query: calls(statement)?, variables: Arc::clone(variables), declared: declared.to_vec() };
    query::prepare_bindable(session, Arc::new(query), &LocalRelations::default()).await
}

/// # Errors
/// `42501` for anyone but a superuser. Those of `alter_job`.
pub async fn run(session: &mut Session, plan: &QueryPlan, params: &[ScalarValue]) -> Result<Outcome> {
    session.txn.check_writable("UPDATE")?;
    let catalog = session.txn.catalog().await;
    if !catalog.is_superuser(session.txn.current_user()) {
        return Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, "permission denied for table bgw_job")
            .hint("The owner of a job can change it with alter_job."));
    }
    let (mut rows, mut rows_count) = (query::rows(session, plan, params).await?.1, 0);
    while let Some(batch) = rows.try_next().await? {
        rows_count += batch.num_rows();
    }
    done(format!("UPDATE {rows_count}"))
}

fn calls(statement: &UpdateStmt) -> Result<SelectStmt> {
    let UpdateStmt { with, relation, set, from, condition, returning, location } = statement.clone();
    let refused = |what: &str| {
        let hint = format!("Use alter_job, or a plain UPDATE that assigns only to {}.", COLUMNS.join(", "));
        Error::unsupported(format!("{what} in an UPDATE of bgw_job")).hint(hint)
    };
    if !from.is_empty() || !returning.is_empty() {
        return Err(refused("FROM or RETURNING"));
    }
    let (mut assigned, mut settings) = (Vec::new(), Vec::new());
    for clause in set {
        let SetClause::Single(target, value) = clause else { return Err(refused("a list of columns")) };
        let whole = target.name.unqualified().filter(|_| target.subscripts.is_empty() && target.fields.is_empty());
        let Some(column) = COLUMNS.into_iter().find(|column| Some(*column) == whole) else {
            return Err(refused(&format!("this assignment to \"{}\"", target.name.0[0].value)));
        };
        assigned.push(column);
        settings.push(FuncArg { name: Some(Ident::new(column)), value, is_variadic: false });
    }
    let table = relation.alias.as_ref().map_or(relation.name.last(), |alias| &alias.name);
    let id = ExprKind::ColumnRef(QualifiedName(vec![table.clone(), Ident::new("id")]));
    let first = [id, ExprKind::Const(Const::String(assigned.join(" ")))];
    let args = first.into_iter().map(|kind| FuncArg::positional(Expr::new(kind, location))).chain(settings).collect();
    let call = FuncCall::new(QualifiedName::of(&["seriatim", "update_job"]), args);
    let select = SimpleSelect {
        distinct: None,
        targets: vec![ResTarget { value: Expr::new(ExprKind::FuncCall(Box::new(call)), location), name: None }],
        into: None,
        from: vec![TableRef::RangeVar(Box::new(relation))],
        condition,
        group_by: None,
        having: None,
        windows: Vec::new(),
        qualify: None,
        location,
    };
    Ok(SelectStmt { with, ..SelectStmt::new(SelectClause::Select(Box::new(select)), location) })
}
