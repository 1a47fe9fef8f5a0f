//! The steps that only a session can do: SQL statements, savepoints and notices.

use super::Scope;
use super::exceptions::diagnostic;
use super::run::Run;
use super::statement::{Answer, Statement, held_type, nameless};
use crate::block::Ending;
use crate::cursor::Opener;
use crate::parse_memory::{counted, parse_counted};
use crate::{Session, savepoint};
use arrow::array::{Array, ArrayRef, RecordBatch, StructArray, new_null_array};
use arrow::datatypes::DataType;
use binder::Variables;
use datafusion::scalar::ScalarValue;
use functions::error::to_error;
use lowering::routine::held_as;
use plpgsql::body::{Operation, Sql};
use plpgsql::site::parameter_type;
use proto::{Error, Result, SqlState};
use service::{Notice, OutputColumn, Severity};
use std::sync::Arc;
use syntax::Parsed;
use syntax::ast;
use types::PgType;

/// The statements of an [`Sql`], with their parameters. Only EXECUTE can have more or fewer than one.
pub(super) struct Ready {
    pub statements: Arc<[Statement]>,
    pub variables: Arc<Variables>,
    pub values: Vec<ScalarValue>,
}

/// Rows as records, and the type of these. Without a batch there is one record of NULLs.
pub(super) fn records_of(columns: &[OutputColumn], batch: Option<&RecordBatch>) -> Result<(PgType, ArrayRef)> {
    let (mut fields, mut values) = (Vec::new(), Vec::new());
    for (position, column) in columns.iter().enumerate() {
        let ty = held_type(columns, batch, position);
        values.push(match batch {
            Some(batch) => held_as(batch.column(position), &ty)?,
            None => new_null_array(&ty.arrow(), 1),
        });
        fields.push((column.name.clone(), ty));
    }
    let ty = PgType::Composite(fields);
    let rows: ArrayRef = Arc::new(records(&ty, values, batch.map_or(1, RecordBatch::num_rows))?);
    Ok((ty, rows))
}

/// `ty` is a row type, and the columns have the types of its fields.
pub(super) fn records(ty: &PgType, columns: Vec<ArrayRef>, rows_count: usize) -> Result<StructArray> {
    let DataType::Struct(fields) = ty.arrow() else { return Err(Error::internal(format!("{ty} has no fields"))) };
    StructArray::try_new_with_length(fields, columns, None, rows_count).map_err(|error| to_error(error.into()))
}

impl Run<'_> {
    /// # Errors
    /// Those of the operation.
    pub async fn operate(&mut self, session: &mut Session, number: usize) -> Result<()> {
        let body = self.body;
        match &body.operations[number] {
            Operation::Run { sql, row, strict } => self.run_into(session, sql, *row, *strict).await?,
            Operation::BeginLoop(over) => Box::pin(self.begin_loop(session, over)).await?,
            Operation::Next { item, has_run, end } => match self.advance(session, *item).await? {
                true => self.frame.set(*has_run, self.loops.last().is_some_and(|it| !it.is_blank()).into()),
                false => self.frame.at = *end,
            },
            Operation::EndLoop => self.end_loops(session, self.loops.len().saturating_sub(1)),
            Operation::Open(opening) => {
                Box::pin(self.open(session, opening, Opener::Routine)).await?;
            }
            Operation::Fetch { cursor, direction, count, row } => {
                self.fetch(session, *cursor, *direction, *count, *row).await?
            }
            Operation::Close { cursor } => session.cursors.close(&self.open_name(*cursor)?)?,
            Operation::EndTransaction { commits, chain } => {
                let ending = if *commits { Ending::Commit } else { Ending::Rollback };
                self.sites.forget_session();
                Box::pin(session.end_within_procedure(ending, *chain)).await?;
            }
            Operation::ReturnNext(output) => self.return_next(session, output)?,
            Operation::ReturnQuery(sql) => {
                let (answer, _) = self.answer(session, sql, usize::MAX).await?;
                self.return_query(session, &answer).await?;
                self.frame.set(body.found, (answer.rows_count > 0).into());
                self.frame.set(body.row_count, (answer.rows_count as i64).into());
            }
            Operation::Notice { level, raise } => {
                session.notice(notice(level, self.frame.report(raise)?, raise.code.is_some()))
            }
            Operation::Guard(_) => {
                self.guards.push((number, savepoint::open_unnamed(session).await?, self.loops.len()))
            }
            Operation::Release => {
                // The guard stays until the rows have reached the nodes, so it catches their errors.
                if let Some((_, savepoint, _)) = self.guards.last().copied() {
                    savepoint::flush_and_release(session, savepoint).await?;
                }
                self.guards.pop();
            }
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
            return Err(Error::new(SqlState::new("P0002"), "query returned no rows"));
        }
        if (strict || (writes && row.is_some())) && answer.rows_count > 1 {
            return Err(Error::new(SqlState::new("P0003"), "query returned more than one row"));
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

    /// Puts the first row into a slot, or NULLs if there is none.
    pub fn store_first(&mut self, slot: usize, columns: &[OutputColumn], rows: Option<&RecordBatch>) -> Result<()> {
        let (ty, records) = records_of(columns, rows)?;
        self.frame.set(slot, ScalarValue::try_from_array(&records, 0).map_err(to_error)?);
        self.retype(slot, ty);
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
            let value = answer.column(position, &self.types[slot], &scope.around)?;
            scope.check(session, &value, &self.types[slot], self.body.slots[slot].declared.as_ref()).await?;
            if value.is_null(0) && self.body.slots[slot].not_null {
                let text = format!(
                    "null value cannot be assigned to variable \"{}\" declared NOT NULL",
                    self.body.slots[slot].name
                );
                return Err(Error::new(SqlState::new("22004"), text));
            }
            self.frame.set(slot, ScalarValue::try_from_array(&value, 0).map_err(to_error)?);
        }
        Ok(())
    }

    /// Runs the statements. It gives them, after the answer of the last one.
    pub async fn answer(
        &mut self,
        session: &mut Session,
        sql: &Sql,
        kept_count: usize,
    ) -> Result<(Answer, Arc<[Statement]>)> {
        let Ready { statements, variables, values } = self.ready(session, sql)?;
        let (may_commit, mut last) = (session.functions.may_commit, None);
        for statement in statements.iter() {
            // What EXECUTE calls cannot end the transaction.
            session.functions.may_commit &= matches!(sql, Sql::Written { .. });
            let answer = statement.run_keeping(session, &variables, values.clone(), kept_count).await;
            session.functions.may_commit = may_commit;
            last = Some(answer?);
        }
        Ok((last.unwrap_or_else(|| Answer::empty(session.engine().memory("rows of a DO block"))), statements))
    }

    pub fn ready(&mut self, session: &Session, sql: &Sql) -> Result<Ready> {
        self.sites.forget_session();
        let engine = &session.engine();
        let (statements, variables, values) = match sql {
            Sql::Written { sql, visible, number } => {
                let statements = self.body.statements[*number]
                    .get_or_init(|| statements_of(counted(engine, &sql.text, || sql.parse())))
                    .clone()?;
                let variables = self.body.variables(*visible, |slot| parameter_type(&self.types[slot]));
                let values = self.parameters(&variables, *visible)?;
                (statements, variables, values)
            }
            Sql::Computed { text, using } => {
                let text = self.frame.value(*text)?;
                // A table that an older release wrote may hold text with NUL, which no statement may contain.
                let text = types::utf8(text.try_as_str().flatten().unwrap_or_default().as_bytes())?;
                let mut variables = nameless(using.iter().map(|slot| parameter_type(&self.types[*slot])).collect());
                variables.tables.clone_from(&self.body.tables);
                let values =
                    using.iter().zip(&variables.all).map(|(slot, variable)| self.parameter(*slot, &variable.ty));
                let values = values.collect::<Result<_>>()?;
                (statements_of(parse_counted(engine, text))?, variables, values)
            }
        };
        Ok(Ready { statements, variables: Arc::new(variables), values })
    }
}

fn statements_of(parsed: Result<Vec<Parsed>>) -> Result<Arc<[Statement]>> {
    Ok(parsed.map_err(|error| Error { position: None, ..error })?.into_iter().map(Statement::new).collect())
}

fn notice(level: &str, Error { code, message, detail, hint, .. }: Error, has_code: bool) -> Notice {
    let notice = match level {
        "WARNING" => Notice::warning(if has_code { code } else { SqlState::new("01000") }, message),
        "NOTICE" => Notice::notice(message),
        "INFO" => Notice { severity: Severity::Info, ..Notice::notice(message) },
        "LOG" => Notice { severity: Severity::Log, ..Notice::notice(message) },
        _ => Notice { severity: Severity::Debug, ..Notice::notice(message) },
    };
    hint.into_iter().fold(detail.into_iter().fold(notice, Notice::detail), Notice::hint)
}
