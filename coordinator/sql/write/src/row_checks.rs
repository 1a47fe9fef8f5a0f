//! What the rows that a statement writes must pass: row-level policies, and the conditions of views WITH CHECK OPTION. A row that
//! does not pass fails the statement.

use crate::context::Session;
use crate::expressions::{RowExpressions, reader, row_of};
use crate::target::Target;
use arrow::array::{ArrayRef, AsArray, RecordBatch};
use catalog::row_security::Clause;
use definitions::policy::PolicyCommand;
use proto::{Error, Result, SqlState};
use tree::{Builder, Expr};

/// Conditions, each with the error for a row that does not pass it.
#[derive(Default)]
pub(crate) struct RowChecks(Vec<(RowExpressions, Vec<Error>)>);

impl RowChecks {
    /// For new rows with `Clause::Check`, for those that they replace with `Clause::Using`. A statement that reads them must
    /// also be allowed to see them.
    pub async fn of_policies(
        session: &mut Session,
        target: &Target,
        command: PolicyCommand,
        clause: Clause,
    ) -> Result<RowChecks> {
        let table = &target.table;
        if !table.security.is_enabled {
            return Ok(RowChecks::default());
        }
        let catalog = session.catalog().await;
        let Some(policies) = target.policies(session, &catalog)? else { return Ok(RowChecks::default()) };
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
        let (column, context) = (reader(table, &row), session.query_context().await?);
        let bind =
            |environment: &binder::Environment| binder::bind_policies(&groups, target.reader(), &column, environment);
        let exprs = session.server().engine.bind(&context, bind)?;
        Ok(RowChecks(vec![(RowExpressions::new(session, &exprs, &row).await?, errors)]))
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

    /// The check options.
    pub async fn of_views(session: &mut Session, target: &Target) -> Result<RowChecks> {
        if target.checks.is_empty() {
            return Ok(RowChecks::default());
        }
        let violated = |view| {
            Error::new(
                SqlState::WITH_CHECK_OPTION_VIOLATION,
                format!("new row violates check option for view \"{view}\""),
            )
        };
        let (exprs, errors): (Vec<_>, Vec<_>) =
            target.checks.iter().map(|(view, condition)| (condition.clone(), violated(view))).unzip();
        Ok(RowChecks(vec![(RowExpressions::new(session, &exprs, &target.columns).await?, errors)]))
    }

    pub fn run_queries(&self) -> bool {
        self.0.iter().any(|(conditions, _)| conditions.run_queries())
    }

    /// # Errors
    /// `42501` for a policy, `44000` or `55000` for a view.
    pub async fn check(&self, session: Option<&mut Session>, rows: &RecordBatch) -> Result<()> {
        self.first_rejected(session, rows).await?.map_or(Ok(()), |(_, error)| Err(error.clone()))
    }

    /// The position of the first row that does not pass, and its error.
    pub async fn first_rejected(
        &self,
        mut session: Option<&mut Session>,
        rows: &RecordBatch,
    ) -> Result<Option<(usize, &Error)>> {
        let rejected = |outcome: &ArrayRef| match outcome.as_boolean_opt() {
            Some(passed) if passed.true_count() == rows.num_rows() => None,
            passed => passed.and_then(|passed| passed.iter().position(|passed| passed != Some(true))).or(Some(0)),
        };
        for (conditions, errors) in self.0.iter().filter(|_| rows.num_rows() > 0) {
            let outcomes = Box::pin(conditions.values(session.as_deref_mut(), rows)).await?;
            let all = outcomes.iter().zip(errors).filter_map(|(outcome, error)| Some((rejected(outcome)?, error)));
            if let Some(first) = all.min_by_key(|(row, _)| *row) {
                return Ok(Some(first));
            }
        }
        Ok(None)
    }
}
