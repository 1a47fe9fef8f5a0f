//! The steps that only a session can do: SQL statements, loops over their rows, and notices.

use super::Scope;
use super::body::{Operation, Sql};
use super::exceptions::diagnostic;
use super::run::Run;
use super::site::parameter_type;
use super::statement::{Answer, Statement, nameless};
use crate::parse_memory::parse_counted;
use crate::{Session, savepoint};
use arrow::array::{Array, ArrayRef, StructArray, new_null_array};
use arrow::datatypes::DataType;
use datafusion::scalar::ScalarValue;
use functions::error::to_error;
use lowering::routine::held_as;
use planner::{Engine, Memory};
use proto::{Error, Result, SqlState};
use service::{Notice, Severity};
use std::collections::VecDeque;
use std::sync::Arc;
use syntax::ast;
use syntax::parse::{Command, Parsed};
use types::PgType;

/// Rows as records, to be read one by one.
pub(super) struct Cursor {
    ty: PgType,
    batches: VecDeque<StructArray>,
    /// The position in the first batch.
    next: usize,
    _memory: Memory,
}

impl Cursor {
    fn new(answer: Answer) -> Result<Cursor> {
        let types = (0..answer.columns.len()).map(|position| answer.ty(position)).collect::<Vec<_>>();
        let ty =
            PgType::Composite(answer.columns.iter().map(|column| column.name.clone()).zip(types.clone()).collect());
        let batches = answer.batches.iter().map(|batch| {
            let columns = batch.columns().iter().zip(&types).map(|(values, ty)| held_as(values, ty));
            records(&ty, columns.collect::<Result<_>>()?, batch.num_rows())
        });
        let batches = batches.collect::<Result<_>>()?;
        Ok(Cursor { ty, batches, next: 0, _memory: answer.memory })
    }

    fn fetch(&mut self) -> Option<StructArray> {
        let batch = self.batches.front()?;
        let row = batch.slice(self.next, 1);
        self.next += 1;
        if self.next == batch.len() {
            self.batches.pop_front();
            self.next = 0;
        }
        Some(row)
    }

    /// What INTO stores if there is no row.
    fn nulls(&self) -> Result<StructArray> {
        let fields = if let PgType::Composite(fields) = &self.ty { &fields[..] } else { &[] };
        records(&self.ty, fields.iter().map(|(_, ty)| new_null_array(&ty.arrow(), 1)).collect(), 1)
    }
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
            Operation::Open(sql) => {
                self.cursors.remove(&number);
                let cursor = Cursor::new(self.answer(session, sql, usize::MAX).await?)?;
                self.cursors.insert(number, cursor);
            }
            Operation::Fetch { open, row, has_run, end } => {
                let fetched = self.cursors.get_mut(open).and_then(|cursor| {
                    Some((cursor.fetch()?, (cursor.ty != self.types[*row]).then(|| cursor.ty.clone())))
                });
                let Some((record, ty)) = fetched else {
                    self.cursors.remove(open);
                    self.frame.at = *end;
                    return Ok(());
                };
                ty.into_iter().for_each(|ty| self.retype(*row, ty));
                self.frame.set(*row, ScalarValue::Struct(Arc::new(record)));
                self.frame.set(*has_run, true.into());
            }
            Operation::EndTransaction { ending, chain } => {
                self.sites.forget_session();
                Box::pin(session.end_within_procedure(*ending, *chain)).await?;
            }
            Operation::ReturnNext(output) => self.return_next(session, output)?,
            Operation::ReturnQuery(sql) => {
                let answer = self.answer(session, sql, usize::MAX).await?;
                self.return_query(session, &answer).await?;
                self.frame.set(body.found, (answer.rows_count > 0).into());
                self.frame.set(body.row_count, (answer.rows_count as i64).into());
            }
            Operation::Notice { level, raise } => {
                session.notice(notice(level, self.frame.report(raise)?, raise.code.is_some()))
            }
            Operation::Guard(_) => self.guards.push((number, savepoint::open_unnamed(session).await?)),
            Operation::Release => {
                // The guard stays until the rows have reached the nodes, so it catches their errors.
                if let Some((_, savepoint)) = self.guards.last().copied() {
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
        use ast::Statement::{Delete, Insert, Merge, Query, Update};
        let answer = self.answer(session, sql, usize::from(row.is_some())).await?;
        let command = match sql {
            Sql::Written { statement, .. } => statement.get().and_then(|it| it.as_ref().ok()).map(|it| it.command()),
            Sql::Computed { .. } => None,
        };
        if command.is_some() && !answer.outputs.is_empty() {
            self.store_outputs(session, &answer).await?;
        }
        let writes = matches!(command, Some(Command::Sql(Insert(_) | Update(_) | Delete(_) | Merge(_))));
        if strict && answer.rows_count == 0 {
            return Err(Error::new(SqlState::new("P0002"), "query returned no rows"));
        }
        if (strict || (writes && row.is_some())) && answer.rows_count > 1 {
            return Err(Error::new(SqlState::new("P0003"), "query returned more than one row"));
        }
        // SELECT INTO stops at its first row; EXECUTE reads all rows of its query.
        let rows_count = if row.is_some() && command.is_some() { answer.touched.min(1) } else { answer.touched };
        self.frame.set(self.body.row_count, (rows_count as i64).into());
        if writes || matches!(command, Some(Command::Sql(Query(_)))) {
            self.frame.set(self.body.found, (answer.touched > 0).into());
        }
        if let Some(row) = row {
            let mut cursor = Cursor::new(answer)?;
            let record = cursor.fetch().map_or_else(|| cursor.nulls(), Ok)?;
            self.frame.set(row, ScalarValue::Struct(Arc::new(record)));
            self.retype(row, cursor.ty);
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
            let value = answer.column(position, &self.types[slot], &scope.around)?;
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

    async fn answer(&mut self, session: &mut Session, sql: &Sql, kept_count: usize) -> Result<Answer> {
        self.sites.forget_session();
        match sql {
            Sql::Written { text, visible, statement } => {
                let statement = statement
                    .get_or_init(|| parsed(&session.server.engine, text).map(Box::new))
                    .as_ref()
                    .map_err(Error::clone)?;
                let variables = Arc::new(self.body.variables(*visible, |slot| parameter_type(&self.types[slot])));
                let values = self.parameters(&variables, *visible)?;
                statement.run_keeping(session, &variables, values, kept_count).await
            }
            Sql::Computed { text, using } => {
                let text = self.frame.value(*text)?;
                // A table that an older release wrote may hold text with NUL, which no statement may contain.
                let statement = parsed(
                    &session.server.engine,
                    types::utf8(text.try_as_str().flatten().unwrap_or_default().as_bytes())?,
                )?;
                let variables = nameless(using.iter().map(|slot| parameter_type(&self.types[*slot])).collect());
                let values =
                    using.iter().zip(&variables.all).map(|(slot, variable)| self.parameter(*slot, &variable.ty));
                let values = values.collect::<Result<_>>()?;
                statement.run_keeping(session, &variables, values, kept_count).await
            }
        }
    }
}

fn parsed(engine: &Engine, sql: &str) -> Result<Statement> {
    let statements = parse_counted(engine, sql).map_err(|error| Error { position: None, ..error })?;
    let [parsed] =
        <[Parsed; 1]>::try_from(statements).map_err(|_| Error::unsupported("EXECUTE of more than one statement"))?;
    Ok(Statement::new(parsed))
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
