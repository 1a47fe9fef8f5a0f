//! The steps that only a session can do: SQL statements, savepoints and notices.

use super::run::Run;
use crate::plpgsql::body::{Operation, SlotType, Sql};
use crate::routines::scope::Scope;
use crate::routines::statement::{Answer, Statement};
use crate::session::Session;
use crate::state::{Ending, Opener};
use arrow::array::Array;
use datafusion::scalar::ScalarValue;
use functions::error::to_error;
use lowering::routine::diagnostic;
use proto::{Error, Result, SqlState};
use service::{Notice, Severity};
use syntax::ast;

impl Run<'_> {
    /// # Errors
    /// Those of the operation.
    pub async fn operate(&mut self, session: &mut Session, number: usize) -> Result<()> {
        let body = self.body;
        let Session { txn, client, cursors, nesting, .. } = session;
        // Cursors belong to the session, and outlast the call.
        if matches!(body.operations[number], Operation::Open(_) | Operation::Fetch { .. } | Operation::Close { .. }) {
            txn.speculation.check()?;
        }
        match &body.operations[number] {
            Operation::Run { sql, row, strict } => self.run_into(session, sql, *row, *strict).await?,
            Operation::BeginLoop(over) => Box::pin(self.begin_loop(session, over)).await?,
            Operation::Next { item, has_run, end } => match self.advance(session, *item).await? {
                true => self.frame.set(*has_run, self.loops.last().is_some_and(|it| !it.is_blank()).into()),
                false => self.frame.at = *end,
            },
            Operation::EndLoop => self.end_loops(cursors, nesting, self.loops.len().saturating_sub(1)),
            Operation::Open(opening) => {
                Box::pin(self.open(session, opening, Opener::Routine)).await?;
            }
            Operation::Fetch { cursor, direction, count, row } => {
                let name = self.open_name(*cursor)?;
                self.fetch(session, &name, *direction, *count, *row).await?
            }
            Operation::Close { cursor } => cursors.close(&self.open_name(*cursor)?)?,
            Operation::EndTransaction { commits, chain } => {
                let ending = if *commits { Ending::Commit } else { Ending::Rollback };
                self.sites.forget_session();
                Box::pin(session.end_within_procedure(ending, *chain)).await?;
            }
            Operation::ReturnNext(output) => self.return_next(txn, output)?,
            Operation::ReturnQuery(sql) => {
                let (answer, _) = self.answer(session, sql, usize::MAX).await?;
                self.return_query(session, &answer).await?;
                self.frame.set(body.found, (answer.rows_count > 0).into());
                self.frame.set(body.row_count, (answer.rows_count as i64).into());
            }
            Operation::Notice { level, raise } => {
                client.notice(txn, notice(level, self.frame.report(raise)?, raise.code.is_some()))
            }
            Operation::Guard(guard) => self.begin_guard(txn, number, guard).await?,
            Operation::Release => self.end_guard(txn).await?,
            Operation::RaiseAgain { guard } => return Err(self.caught[guard].clone()),
            Operation::Diagnose { guard, item, slot } => {
                self.frame.set(*slot, diagnostic(&self.caught[guard], item)?.into())
            }
        }
        Ok(())
    }

    async fn run_into(&mut self, session: &mut Session, sql: &Sql, row: Option<usize>, strict: bool) -> Result<()> {
        let (answer, statements) = self.answer(session, sql, usize::from(row.is_some())).await?;
        let command = statements.last().filter(|_| matches!(sql, Sql::Written { .. })).map(Statement::command);
        if command.is_some() && !answer.outputs.is_empty() {
            self.store_outputs(session, &answer).await?;
        }
        // Unlike in PostgreSQL, a write after WITH may return several rows.
        let writes = command.is_some_and(|it| it.is_write() && it.with().is_none());
        if strict && answer.rows_count == 0 {
            return Err(Error::new(SqlState::NO_DATA_FOUND, "query returned no rows"));
        }
        if (strict || (writes && row.is_some())) && answer.rows_count > 1 {
            return Err(Error::new(SqlState::TOO_MANY_ROWS, "query returned more than one row"));
        }
        // SELECT INTO stops at its first row; EXECUTE reads all rows of its query.
        let rows_count = if row.is_some() && command.is_some() { answer.touched.min(1) } else { answer.touched };
        self.frame.set(self.body.row_count, (rows_count as i64).into());
        if command.is_some_and(|it| it.is_write() || matches!(it, ast::Statement::Select(_))) {
            self.frame.set(self.body.found, (answer.touched > 0).into());
        }
        if let Some(row) = row {
            self.store_first(row, &answer.columns, answer.batches.first())?;
        }
        Ok(())
    }

    /// Assigns the results of a CALL to the variables that were its arguments.
    async fn store_outputs(&mut self, session: &mut Session, answer: &Answer) -> Result<()> {
        let scope = Scope::of(session).await?;
        for (position, (slot, column)) in answer.outputs.iter().zip(&answer.columns).enumerate() {
            let Some(slot) = *slot else {
                let text = format!(
                    "procedure parameter \"{}\" is an output parameter but corresponding argument is not writable",
                    column.name
                );
                return Err(Error::new(SqlState::SYNTAX_ERROR, text));
            };
            let SlotType { base, domains } = &self.types[slot];
            let mut value = answer.column(position, base, &scope.around)?;
            if domains.whole.is_some() {
                value = scope.constrained(session, &value, base, domains.whole).await?;
            }
            if value.is_null(0) && self.body.slots[slot].not_null {
                let text = format!(
                    "null value cannot be assigned to variable \"{}\" declared NOT NULL",
                    self.body.slots[slot].name
                );
                return Err(Error::new(SqlState::NULL_VALUE_NOT_ALLOWED, text));
            }
            self.frame.set(slot, ScalarValue::try_from_array(&value, 0).map_err(to_error)?);
        }
        Ok(())
    }
}

fn notice(level: &str, Error { code, message, detail, hint, .. }: Error, has_code: bool) -> Notice {
    let notice = match level {
        "WARNING" => Notice::warning(if has_code { code } else { SqlState::WARNING }, message),
        "NOTICE" => Notice::notice(message),
        "INFO" => Notice { severity: Severity::Info, ..Notice::notice(message) },
        "LOG" => Notice { severity: Severity::Log, ..Notice::notice(message) },
        _ => Notice { severity: Severity::Debug, ..Notice::notice(message) },
    };
    hint.into_iter().fold(detail.into_iter().fold(notice, Notice::detail), Notice::hint)
}
