//! The extended protocol: Parse, Bind, Describe, Execute, Close. Statements by name belong to the session, which shares
//! them with SQL's PREPARE; the unnamed statement and the portals live here.

use super::connection::{Connection, Then};
use super::decoder::{Bind, Target};
use super::encode::{Format, read_param};
use super::failure::Failure;
use super::interrupts::Interrupts;
use super::large::Reservation;
use super::report::row_description;
use super::rows::{Progress, RowSource};
use super::unnamed::as_described;
use datafusion::scalar::ScalarValue;
use pgwire::messages::data::{NoData, ParameterDescription};
use pgwire::messages::extendedquery::{BindComplete, CloseComplete, ParseComplete, PortalSuspended};
use pgwire::messages::response::{CommandComplete, EmptyQueryResponse};
use proto::{Error, Result, SqlState};
use service::{Outcome, OutputColumn, Prepared, Statement, Tag, TransactionStatus};
use std::collections::HashMap;
use std::sync::Arc;

/// Portals a connection may keep open.
const PORTALS_COUNT_MAX: usize = 1_000;

/// A statement with its parameters and result formats.
pub(super) struct Portal {
    generation: u64,
    prepared: Prepared,
    formats: Vec<Format>,
    state: State,
    /// Of its Bind message, until the portal has finished.
    memory: Option<Reservation>,
}

enum State {
    Bound(Vec<ScalarValue>),
    Suspended(RowSource),
    /// With the tag of one more Execute, where that is allowed.
    Finished(Option<String>),
}

#[derive(Default)]
pub(super) struct Portals(HashMap<String, Portal>);

impl Portals {
    /// Binding the unnamed portal replaces it.
    fn insert(&mut self, name: String, portal: Portal) -> Result<()> {
        if !name.is_empty() && self.0.contains_key(&name) {
            return Err(Error::new(SqlState::DUPLICATE_CURSOR, format!("cursor \"{name}\" already exists")));
        }
        if self.0.len() >= PORTALS_COUNT_MAX {
            let message = format!("a connection cannot keep more than {PORTALS_COUNT_MAX} portals open");
            return Err(Error::new(SqlState::CONFIGURATION_LIMIT_EXCEEDED, message));
        }
        self.0.insert(name, portal);
        Ok(())
    }

    pub(super) fn remove(&mut self, name: &str) -> Option<Portal> {
        self.0.remove(name)
    }

    pub(super) fn clear(&mut self) {
        self.0.clear();
    }

    /// Closes those of other generations.
    pub(super) fn keep(&mut self, is_alive: impl Fn(u64) -> bool) {
        self.0.retain(|_, portal| is_alive(portal.generation));
        for portal in self.0.values_mut() {
            if let State::Suspended(RowSource { unlocked: Some(unlocked), .. }) = &mut portal.state {
                unlocked.keep(&is_alive);
            }
        }
    }

    /// Inside a transaction block portals stay.
    pub(super) fn end_of_transaction(&mut self, status: TransactionStatus) {
        if status == TransactionStatus::Idle {
            self.clear();
        }
    }
}

/// A parameter as PostgreSQL names it in the context of an error. The dots stand for a value in text, which is not
/// repeated where logs would keep it.
fn place_of_param(portal: &str, number: usize, format: Format) -> String {
    let portal = match portal {
        "" => "unnamed portal".to_owned(),
        name => format!("portal \"{name}\""),
    };
    match format {
        Format::Text => format!("{portal} parameter ${number} = '...'"),
        Format::Binary => format!("{portal} parameter ${number}"),
    }
}

fn no_portal(name: &str) -> Error {
    Error::new(SqlState::INVALID_CURSOR_NAME, format!("portal \"{name}\" does not exist"))
}

impl Connection {
    pub(super) async fn parse(&mut self, name: String, sql: &str, param_types: &[u32]) -> Result<Then, Failure> {
        match name.is_empty() {
            true => self.unnamed = None,
            false => self.sql_session.statements().check_free(&name)?,
        }
        let mut statements = self.sql_session.parse(sql)?;
        let statement = statements.pop().unwrap_or_else(Statement::empty);
        if !statements.is_empty() {
            let message = "cannot insert multiple commands into a prepared statement";
            return Err(Error::new(SqlState::SYNTAX_ERROR, message).into());
        }
        let prepared = match statement.is_empty() {
            true => Prepared::empty(),
            false => {
                if !self.held.is_empty() && !self.sql_session.may_gather(&statement) {
                    self.release().await?;
                }
                let mut interrupts = self.interrupts();
                self.inlet.is_pipelined = true;
                let preparation = self.sql_session.prepare(&statement, param_types);
                interrupts.watch(&mut self.inlet, preparation).await??
            }
        };
        match name.is_empty() {
            true => self.unnamed = Some(prepared),
            false => self.sql_session.statements().insert(&name, prepared)?,
        }
        self.feed_notices()?;
        self.outlet.feed(&ParseComplete::new())?;
        Ok(Then::Continue)
    }

    fn statement(&mut self, name: &str) -> Result<Prepared> {
        if !name.is_empty() {
            return self.sql_session.statements().get(name).cloned();
        }
        self.unnamed.clone().ok_or_else(|| {
            Error::new(SqlState::INVALID_SQL_STATEMENT_NAME, "unnamed prepared statement does not exist")
        })
    }

    /// Parameters of users' types are read by their definitions, which another session may have changed since the Parse.
    async fn renew_types(&mut self) -> Result<(), Failure> {
        if self.inlet.is_pipelined {
            self.sql_session.announce_pipelined();
        }
        (self.inlet.is_pipelined, self.inlet.has_renewed_types) = (true, true);
        let mut interrupts = self.interrupts();
        let renewed = interrupts.watch(&mut self.inlet, self.sql_session.renew_types()).await;
        self.inlet.has_renewed_types &= matches!(renewed, Ok(Ok(())));
        Ok(renewed??)
    }

    pub(super) async fn bind(&mut self, bind: Bind, memory: Option<Reservation>) -> Result<Then, Failure> {
        let prepared = self.statement(&bind.statement)?;
        if !self.inlet.has_renewed_types && prepared.params.iter().any(|ty| ty.innermost().0.as_user_type().is_some()) {
            Box::pin(self.renew_types()).await?;
        }
        let params = proto::serving::run(|| self.params(&bind, &prepared))?;
        let columns_count = prepared.columns.as_ref().map_or(0, |columns| columns.len());
        let formats = match (&prepared.columns, Format::spread(&bind.result_formats, columns_count)?) {
            (_, Some(formats)) => formats,
            // Codes for the columns of a statement that has none are no one's business.
            (None, None) => Vec::new(),
            (Some(_), None) => {
                let message = format!(
                    "bind message has {} result formats but query has {columns_count} columns",
                    bind.result_formats.len()
                );
                return Err(Error::new(SqlState::PROTOCOL_VIOLATION, message).into());
            }
        };
        let generation = self.sql_session.savepoint_generation();
        let state = State::Bound(params);
        self.portals.insert(bind.portal, Portal { generation, prepared, formats, state, memory })?;
        self.outlet.feed(&BindComplete::new())?;
        Ok(Then::Continue)
    }

    fn params(&mut self, bind: &Bind, prepared: &Prepared) -> Result<Vec<ScalarValue>> {
        let violation = |message| Error::new(SqlState::PROTOCOL_VIOLATION, message);
        let given = bind.params.len();
        let formats = Format::spread(&bind.param_formats, given)?.ok_or_else(|| {
            let codes = bind.param_formats.len();
            violation(format!("bind message has {codes} parameter formats but {given} parameters"))
        })?;
        if given != prepared.params.len() {
            return Err(violation(format!(
                "bind message supplies {given} parameters, but prepared statement \"{}\" requires {}",
                bind.statement,
                prepared.params.len()
            )));
        }
        let context = self.sql_session.time_context();
        let values = bind.params.iter().zip(formats).zip(prepared.params.iter()).zip(1..);
        let read = values.map(|(((value, format), ty), number)| {
            let renewed = self.sql_session.renewed_type(ty);
            let read = read_param(renewed.as_ref().unwrap_or(ty), format, value.as_deref(), &context);
            read.map_err(|error| error.context(place_of_param(&bind.portal, number, format)))
        });
        read.collect()
    }

    pub(super) fn describe(&mut self, target: &Target) -> Result<Then, Failure> {
        match target {
            Target::Statement(name) => {
                let prepared = self.statement(name)?;
                let types = prepared.params.iter().map(|ty| ty.oid()).collect();
                self.outlet.feed(&ParameterDescription::new(types))?;
                self.feed_columns(prepared.columns.as_deref(), |_| Format::Text.code())?;
            }
            Target::Portal(name) => match self.portals.0.get(name) {
                Some(portal) => {
                    let (columns, formats) = (portal.prepared.columns.clone(), portal.formats.clone());
                    self.feed_columns(columns.as_deref(), |place| formats[place].code())?;
                }
                None => {
                    let columns = self.sql_session.cursor_columns(name).ok_or_else(|| no_portal(name))?;
                    self.feed_columns(Some(&columns), |_| Format::Text.code())?;
                }
            },
        }
        Ok(Then::Continue)
    }

    fn feed_columns(&mut self, columns: Option<&[OutputColumn]>, format: impl Fn(usize) -> i16) -> Result<()> {
        match columns {
            Some(columns) => self.outlet.feed(&row_description(columns, format)),
            None => self.outlet.feed(&NoData::new()),
        }
    }

    pub(super) async fn execute_portal(&mut self, name: String, rows_max: Option<u64>) -> Result<Then, Failure> {
        let Some(Portal { generation, prepared, formats, state, memory }) = self.portals.remove(&name) else {
            return self.execute_cursor(&name, rows_max).await;
        };
        if prepared.statement.is_empty() {
            self.outlet.feed(&EmptyQueryResponse::new())?;
            self.portals.insert(name, Portal { generation, prepared, formats, state, memory })?;
            return Ok(Then::Continue);
        }
        if let State::Bound(params) = &state
            && (rows_max.is_none() || prepared.columns.is_none())
            && memory.is_none()
            && self.hold(&prepared, params, &formats).await?
        {
            let state = State::Finished(None);
            self.portals.insert(name, Portal { generation, prepared, formats, state, memory })?;
            return Ok(Then::Continue);
        }
        self.release().await?;
        // Then there is nothing before it that its commit would end too.
        let alone = self.promised.is_none() && self.inlet.is_next(b'S');
        let mut interrupts = self.interrupts();
        if self.inlet.is_pipelined && matches!(state, State::Bound(_)) {
            self.sql_session.announce_pipelined();
        }
        let status_before = self.sql_session.transaction_status();
        let outcome = match state {
            State::Bound(params) => {
                if let Some(rows_max) = rows_max {
                    self.sql_session.announce_rows_max(&prepared.statement, rows_max);
                }
                let outcome = self.run_portal(&prepared, params, &mut interrupts, alone).await;
                let unlocked = self.sql_session.take_unlocked();
                match outcome? {
                    Outcome::Rows { columns, stream, tag } => {
                        check_plan_kept(&prepared, &columns)?;
                        let mut source = RowSource::new(columns, stream, tag);
                        source.unlocked = unlocked;
                        Ok(source)
                    }
                    other => Err(self.finish_without_rows(other, &mut interrupts).await?),
                }
            }
            State::Suspended(mut source) => {
                self.lock_rows(&mut source, rows_max, &mut interrupts).await?;
                Ok(source)
            }
            State::Finished(Some(tag)) => Err(tag),
            State::Finished(None) => {
                let message = format!("portal \"{name}\" cannot be run");
                return Err(Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message).into());
            }
        };
        let state = match outcome {
            Ok(mut source) => match self.send_rows(&mut source, &formats, rows_max, &mut interrupts).await? {
                Progress::Suspended => {
                    self.outlet.feed(&PortalSuspended::new())?;
                    State::Suspended(source)
                }
                Progress::Finished => {
                    self.complete(source.tag(), status_before)?;
                    State::Finished(source.tag_when_finished())
                }
            },
            Err(tag) => {
                let is_select = tag == "SELECT 0";
                self.complete(tag.clone(), status_before)?;
                State::Finished(is_select.then_some(tag))
            }
        };
        let memory = memory.filter(|_| matches!(state, State::Suspended(_)));
        // COMMIT and ROLLBACK close all portals, this one among them.
        let status = self.sql_session.transaction_status();
        match status_before != TransactionStatus::Idle && status == TransactionStatus::Idle {
            true => self.portals.clear(),
            false => self.portals.insert(name, Portal { generation, prepared, formats, state, memory })?,
        }
        Ok(Then::Continue)
    }

    async fn run_portal(
        &mut self,
        prepared: &Prepared,
        params: Vec<ScalarValue>,
        interrupts: &mut Interrupts,
        alone: bool,
    ) -> Result<Outcome, Failure> {
        if self.unnamed.as_ref().is_some_and(|unnamed| Arc::ptr_eq(&unnamed.statement.text, &prepared.statement.text)) {
            return Ok(as_described(self.run_unnamed(prepared, params, interrupts, alone).await?, prepared));
        }
        self.run(prepared, params, interrupts, alone).await
    }

    /// A cursor that SQL's DECLARE made is a portal too; its rows are text.
    async fn execute_cursor(&mut self, name: &str, rows_max: Option<u64>) -> Result<Then, Failure> {
        self.release().await?;
        let mut interrupts = self.interrupts();
        let fetched = self.sql_session.execute_cursor(name, rows_max);
        let Some(Outcome::Rows { columns, stream, .. }) = interrupts.watch(&mut self.inlet, fetched).await?? else {
            return Err(no_portal(name).into());
        };
        let formats = vec![Format::Text; columns.len()];
        let mut source = RowSource::new(columns, stream, Tag::Counted("SELECT".into()));
        self.send_rows(&mut source, &formats, None, &mut interrupts).await?;
        match rows_max.is_some_and(|max| source.sent_count() >= max) {
            true => self.outlet.feed(&PortalSuspended::new())?,
            false => self.outlet.feed(&CommandComplete::new(source.tag()))?,
        }
        Ok(Then::Continue)
    }

    /// Outside a block before and behind it: what the statement did is not committed yet.
    pub(super) fn complete(&mut self, tag: String, status_before: TransactionStatus) -> Result<()> {
        self.feed_notices()?;
        match (status_before, self.sql_session.transaction_status()) {
            (TransactionStatus::Idle, TransactionStatus::Idle) => {
                let mark = (self.outlet.flushes_count(), self.outlet.mark());
                self.promised.get_or_insert(mark);
            }
            // A COMMIT, also of what came before its BEGIN.
            (_, TransactionStatus::Idle) => self.promised = None,
            _ => {}
        }
        self.outlet.feed(&CommandComplete::new(tag))
    }

    /// Closing what does not exist is no error.
    pub(super) fn close(&mut self, target: &Target) -> Result<Then, Failure> {
        match target {
            Target::Statement(name) if name.is_empty() => self.unnamed = None,
            Target::Statement(name) => drop(self.sql_session.statements().remove(name)),
            Target::Portal(name) => {
                if self.portals.remove(name).is_none() {
                    self.sql_session.close_cursor(name);
                }
            }
        }
        self.outlet.feed(&CloseComplete::new())?;
        Ok(Then::Continue)
    }
}

/// The client was told the columns when the statement was described; a change since then would be misread.
pub(super) fn check_plan_kept(prepared: &Prepared, columns: &[OutputColumn]) -> Result<()> {
    match OutputColumn::are_alike(prepared.columns.as_deref().unwrap_or_default(), columns) {
        true => Ok(()),
        false => Err(Error::result_changed()),
    }
}
