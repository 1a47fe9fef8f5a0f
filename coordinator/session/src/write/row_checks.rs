//! What the rows that a statement writes must pass: row-level policies, and the conditions of views WITH CHECK OPTION. A row that
//! does not pass fails the statement.

use super::expressions::{RowExpressions, row_of};
use super::target::Target;
use crate::{Session, query};
use arrow::array::{AsArray, RecordBatch};
use catalog::row_security::Clause;
use definitions::policy::PolicyCommand;
use proto::{Error, Result, SqlState};
use tree::{Builder, Expr, StoredColumn};

/// Conditions, each with the error for a row that does not pass it.
#[derive(Default)]
pub(super) struct RowChecks(Vec<(RowExpressions, Vec<Error>)>);

impl RowChecks {
    /// All that new rows must pass.
    ///
    /// # Errors
    /// Of the conditions.
    pub async fn of(session: &mut Session, target: &Target, command: PolicyCommand) -> Result<RowChecks> {
        let mut checks = RowChecks::of_policies(session, target, command, Clause::Check).await?;
        checks.0.extend(RowChecks::of_views(session, target).await?.0);
        Ok(checks)
    }

    /// For new rows with `Clause::Check`, for those that they replace with `Clause::Using`. A statement that reads them must
    /// also be allowed to see them.
    pub async fn of_policies(
        session: &mut Session,
        target: &Target,
        command: PolicyCommand,
        clause: Clause,
    ) -> Result<RowChecks> {
        let mut checks = RowChecks::default();
        if target.table.security.is_enabled {
            Box::pin(checks.add_policies(session, target, command, clause)).await?;
        }
        Ok(checks)
    }

    /// The check options alone.
    pub async fn of_views(session: &mut Session, target: &Target) -> Result<RowChecks> {
        let mut checks = RowChecks::default();
        if !target.checks.is_empty() {
            Box::pin(checks.add_views(session, target)).await?;
        }
        Ok(checks)
    }

    /// For the rows that DO UPDATE meets. Each condition sees only rows that have passed those before it.
    pub async fn add_visible(&mut self, session: &mut Session, target: &Target, conditions: &[Expr]) -> Result<()> {
        for condition in conditions {
            let text = "ON CONFLICT DO UPDATE cannot change a row that the view does not show";
            let passes = RowExpressions::new(session, std::slice::from_ref(condition), &target.columns).await?;
            self.0.push((passes, vec![Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, text)]));
        }
        Ok(())
    }

    async fn add_policies(
        &mut self,
        session: &mut Session,
        target: &Target,
        command: PolicyCommand,
        clause: Clause,
    ) -> Result<()> {
        let (catalog, table) = (session.catalog().await, &target.table);
        let Some(policies) = target.policies(session, &catalog)? else { return Ok(()) };
        let mut conditions = policies.conditions(command, clause);
        if target.is_read() {
            conditions.extend(policies.conditions(PolicyCommand::Select, Clause::Using));
        }
        let violated = |policy: Option<&str>| {
            let policy = policy.map_or_else(String::new, |name| format!(" \"{name}\""));
            let part = if clause == Clause::Using { " (USING expression)" } else { "" };
            let text = format!("new row violates row-level security policy{policy}{part} for table \"{}\"", table.name);
            Error::new(SqlState::INSUFFICIENT_PRIVILEGE, text)
        };
        let (groups, errors): (Vec<_>, Vec<_>) = conditions.into_iter().map(|it| (it.any, violated(it.policy))).unzip();

        let row = row_of(table, &mut Builder::default());
        let column = |stored: StoredColumn| {
            let at = table.columns.iter().position(|column| column.id == stored.id);
            row[at.expect("a policy reads the columns of its table")].read()
        };
        let (context, _) = query::context(session, &catalog, &Vec::new()).await?;
        let bind =
            |environment: &binder::Environment| binder::bind_policies(&groups, target.reader(), &column, environment);
        let exprs = session.server.engine.bind(&context, bind)?;
        self.0.push((RowExpressions::new(session, &exprs, &row).await?, errors));
        Ok(())
    }

    async fn add_views(&mut self, session: &mut Session, target: &Target) -> Result<()> {
        let violated =
            |view| Error::new(SqlState::new("44000"), format!("new row violates check option for view \"{view}\""));
        let (exprs, errors): (Vec<_>, Vec<_>) =
            target.checks.iter().map(|(view, condition)| (condition.clone(), violated(view))).unzip();
        self.0.push((RowExpressions::new(session, &exprs, &target.columns).await?, errors));
        Ok(())
    }

    pub fn run_queries(&self) -> bool {
        self.0.iter().any(|(conditions, _)| conditions.run_queries())
    }

    /// # Errors
    /// `42501` for a policy, `44000` or `55000` for a view.
    pub async fn check(&self, session: &mut Session, rows: &RecordBatch) -> Result<()> {
        for (conditions, errors) in self.0.iter().filter(|_| rows.num_rows() > 0) {
            for (outcome, error) in Box::pin(conditions.values(session, rows)).await?.iter().zip(errors) {
                if outcome.as_boolean_opt().is_none_or(|passed| passed.true_count() < rows.num_rows()) {
                    return Err(error.clone());
                }
            }
        }
        Ok(())
    }
}
