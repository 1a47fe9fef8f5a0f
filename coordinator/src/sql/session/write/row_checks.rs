//! Row-level policies held against the rows that a statement writes. One that a policy does not let pass fails the statement.

use super::computed::RowExpressions;
use super::target::Target;
use crate::sql::session::policies::{Clause, Policies};
use crate::sql::session::{Session, System};
use arrow::array::{AsArray, RecordBatch};
use engine::security::PolicyCommand;
use proto::{Error, Result, SqlState};

/// Nothing, for a role that is under no policies.
#[derive(Default)]
pub(super) struct RowChecks(Option<(RowExpressions, Vec<Error>)>);

impl RowChecks {
    /// For new rows with `Clause::Check`, for those that they replace with `Clause::Using`. What the statement reads of them it
    /// must be allowed to see.
    ///
    /// # Errors
    /// Of the policies' conditions.
    pub async fn of(
        session: &mut Session,
        target: &Target,
        command: PolicyCommand,
        clause: Clause,
    ) -> Result<RowChecks> {
        if !target.table.security.is_enabled {
            return Ok(RowChecks::default());
        }
        let catalog = session.catalog().await;
        let Some(role) = target.role(session, &catalog) else { return Ok(RowChecks::default()) };
        let system = System::new(session, catalog.clone());
        let Some(policies) = Policies::of(&catalog, &target.table, &role, &system)? else {
            return Ok(RowChecks::default());
        };
        let mut conditions = policies.conditions(command, clause)?;
        if target.is_read() {
            conditions.extend(policies.conditions(PolicyCommand::Select, Clause::Using)?);
        }
        let (items, errors) = conditions
            .into_iter()
            .map(|condition| {
                let policy = condition.policy.map_or_else(String::new, |name| format!(" \"{name}\""));
                let part = if clause == Clause::Using { " (USING expression)" } else { "" };
                let text = format!(
                    "new row violates row-level security policy{policy}{part} for table \"{}\"",
                    target.table.name
                );
                (condition.expr, Error::new(SqlState::INSUFFICIENT_PRIVILEGE, text))
            })
            .unzip();
        Ok(RowChecks(Some((Box::pin(RowExpressions::with_queries(session, &target.table, items)).await?, errors))))
    }

    /// # Errors
    /// `42501`.
    pub async fn check(&self, rows: &RecordBatch) -> Result<()> {
        let Some((expressions, errors)) = self.0.as_ref().filter(|_| rows.num_rows() > 0) else { return Ok(()) };
        for (outcome, error) in Box::pin(expressions.values(rows)).await?.iter().zip(errors) {
            if outcome.as_boolean_opt().is_none_or(|passed| passed.true_count() < rows.num_rows()) {
                return Err(error.clone());
            }
        }
        Ok(())
    }
}
