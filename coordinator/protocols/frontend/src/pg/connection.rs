//! One client's conversation from the first ReadyForQuery to its end: reads a message, answers it, and decides what an
//! error means for what follows. Simple queries are here; `extended`, `pipeline`, `group`, `copy`, `rows` and `replication` add their parts.
//!
//! Invariants
//! - An answer that has not gone out when its implicit transaction fails to commit never does.
//! - Nothing is flushed while statements are held for a batch.
//! - Output is flushed at ReadyForQuery, Flush, an error, before waiting for COPY data, and when much has gathered; never per
//!   message.
//! - After an error in an extended message nothing is answered until Sync.
//! - Every error has passed through `SqlSession::fail` before the client learns of it.
//! - A client whose write has committed gets its answer or `08007`, never the `57P01` that tells it to try again.

use super::decoder::{Frame, Frontend, is_extended};
use super::encode::Format;
use super::extended::Portals;
use super::failure::{End, Failure};
use super::interrupts::{Interrupts, expiry};
use super::large::Reservation;
use super::pipeline::{Held, may_overtake};
use super::report::{Gravity, error_response, notice_response, ready_for_query, row_description};
use super::rows::{Progress, RowSource};
use super::wire::{Inlet, Outlet};
use datafusion::scalar::ScalarValue;
use pgwire::messages::response::{CommandComplete, EmptyQueryResponse, NotificationResponse};
use pgwire::messages::startup::ParameterStatus;
use proto::{Error, SqlState};
use service::cancel::{Running, unless_cancelled};
use service::{Inbox, Notice, Notification, Outcome, Prepared, SqlSession, Statement, TcpSettings, TransactionStatus};
use std::sync::Arc;
use tokio_util::sync::CancellationToken;

pub(super) struct Connection {
    pub(super) inlet: Inlet,
    pub(super) outlet: Outlet,
    pub(super) sql_session: Box<dyn SqlSession>,
    /// Ends this connection: the server's shutdown or `pg_terminate_backend`.
    pub(super) shutdown: CancellationToken,
    /// Ends it as soon as it is outside of a transaction. What the client has sent since is not run.
    pub(super) draining: CancellationToken,
    /// Fired by a cancel request that comes while the current message is worked on.
    pub(super) cancel: CancellationToken,
    /// What others notify this client of.
    inbox: Arc<Inbox>,
    /// The status in the last ReadyForQuery, as long as nothing has been asked since.
    rests: Option<TransactionStatus>,
    /// The settings that the socket was last given.
    tcp_settings: TcpSettings,
    running: Arc<Running>,
    message_bytes_max: usize,
    pub(super) unnamed: Option<Prepared>,
    pub(super) portals: Portals,
    pub(super) held: Vec<Held>,
    /// The message that is being answered is a query string with a single statement.
    pub(super) is_lone_query: bool,
    /// Where, after how many flushes, the first statement of an implicit transaction was answered that is not committed.
    pub(super) promised: Option<(u64, usize)>,
    /// Changes were committed since the last ReadyForQuery, as far as the session has been asked.
    has_committed: bool,
}

/// What follows an answered message.
pub(super) enum Then {
    Continue,
    Ready,
}

impl Connection {
    pub(super) fn new(
        inlet: Inlet,
        outlet: Outlet,
        mut sql_session: Box<dyn SqlSession>,
        shutdown: CancellationToken,
        running: Arc<Running>,
        message_bytes_max: usize,
    ) -> Connection {
        let inbox = Arc::<Inbox>::default();
        sql_session.allow_dictionaries();
        sql_session.deliver_to(inbox.clone());
        Connection {
            inlet,
            outlet,
            sql_session,
            shutdown,
            draining: CancellationToken::new(),
            cancel: CancellationToken::new(),
            inbox,
            rests: None,
            tcp_settings: TcpSettings::default(),
            running,
            message_bytes_max,
            unnamed: None,
            portals: Portals::default(),
            held: Vec::new(),
            is_lone_query: false,
            promised: None,
            has_committed: false,
        }
    }

    /// Serves the client until one of both ends it. The session is closed on return.
    pub(super) async fn serve(mut self) -> (Outlet, End) {
        let end = match self.converse().await {
            Ok(never) => match never {},
            Err(End::Fatal(error)) if error.code == SqlState::ADMIN_SHUTDOWN && self.has_committed() => {
                End::after_commit(error)
            }
            Err(end) => end,
        };
        self.drop_held();
        self.take_promises_back();
        // Streams first: they may hold what `close` wants to release.
        self.portals.clear();
        self.sql_session.close().await;
        (self.outlet, end)
    }

    async fn converse(&mut self) -> Result<std::convert::Infallible, End> {
        self.ready().await?;
        let mut skip_to_sync = false;
        loop {
            let mut frame = self.next_frame().await?;
            let (kind, memory) = (frame.kind, frame.memory.take());
            match kind {
                // What a client still sends after its COPY failed.
                b'd' | b'c' | b'f' => continue,
                b'S' => skip_to_sync = false,
                b'X' => {}
                _ if skip_to_sync => continue,
                _ => {}
            }
            (self.cancel, self.is_lone_query) = (self.running.start(), false);
            let answered = match Frontend::decode(frame) {
                Ok(message) => self.answer(message, memory).await,
                Err(error) => Err(error.into()),
            };
            let answered = self.after_held(answered).await;
            self.running.end();
            match answered {
                Ok(Then::Continue) => {}
                Ok(Then::Ready) => self.ready().await?,
                Err(Failure::Statement(error)) => {
                    self.failed(&error).await?;
                    match is_extended(kind) {
                        // Some clients say Sync only when they have seen the error.
                        true => {
                            skip_to_sync = true;
                            self.flush().await?;
                        }
                        false => self.ready().await?,
                    }
                }
                Err(Failure::End(end)) => return Err(end),
            }
        }
    }

    /// A client that asks for nothing is told at once what it is notified of, and is disconnected at its idle timeout.
    async fn next_frame(&mut self) -> Result<Frame, End> {
        // Only the answer to this Sync tells the client of its commit.
        if self.inlet.has_sync() && self.has_committed() {
            return self.inlet.frame(self.message_bytes_max).await;
        }
        let rests = self.rests.take();
        let is_idle = rests == Some(TransactionStatus::Idle);
        let timeout = rests.and_then(|_| self.sql_session.idle_timeout());
        let mut expired = std::pin::pin!(expiry(timeout));
        let mut overdue = std::pin::pin!(expiry(self.sql_session.transaction_time_left().filter(|_| !is_idle)));
        loop {
            tokio::select! {
                biased;
                () = self.shutdown.cancelled() => return Err(End::shutdown()),
                () = self.draining.cancelled(), if is_idle => return Err(End::shutdown()),
                () = &mut overdue => return Err(End::transaction_timeout()),
                frame = self.inlet.frame(self.message_bytes_max) => return frame,
                () = &mut expired => return Err(if is_idle { End::idle() } else { End::idle_in_transaction() }),
                () = self.inbox.filled(), if is_idle => {}
            }
            self.feed_notifications()?;
            self.flush().await?;
        }
    }

    fn has_committed(&mut self) -> bool {
        self.has_committed |= self.sql_session.take_committed();
        self.has_committed
    }

    /// `memory` is that of the message.
    async fn answer(&mut self, message: Frontend, memory: Option<Reservation>) -> Result<Then, Failure> {
        if !may_overtake(&message) {
            self.release().await?;
        }
        match message {
            Frontend::Query { sql } => self.simple_query(&sql).await.map(|()| Then::Ready),
            Frontend::Parse { name, sql, param_types } => self.parse(name, &sql, &param_types).await,
            Frontend::Bind(bind) => self.bind(bind, memory).await,
            Frontend::Describe(target) => self.describe(&target),
            Frontend::Execute { portal, rows_max } => self.execute_portal(portal, rows_max).await,
            Frontend::Close(target) => self.close(&target),
            Frontend::Flush => {
                let mut interrupts = self.interrupts();
                interrupts.watch(&mut self.inlet, self.outlet.flush()).await??;
                Ok(Then::Continue)
            }
            Frontend::Sync => {
                self.end_group().await?;
                Ok(Then::Ready)
            }
            Frontend::Terminate => Err(End::Gone.into()),
            Frontend::FunctionCall => {
                Err(Error::unsupported("the function call protocol").hint("Call the function with SELECT.").into())
            }
            Frontend::CopyData(_) | Frontend::CopyDone | Frontend::CopyFail { .. } => Ok(Then::Continue),
        }
    }

    /// A statement that failed does so after those before it.
    async fn after_held(&mut self, answered: Result<Then, Failure>) -> Result<Then, Failure> {
        if let Err(Failure::Statement(_)) = &answered {
            self.release().await?;
        }
        answered
    }

    /// Statement by statement, inside one implicit transaction that ends before the last one's CommandComplete.
    async fn simple_query(&mut self, sql: &str) -> Result<(), Failure> {
        self.unnamed = None;
        self.portals.remove("");
        if self.sql_session.replication().is_some()
            && let Some(tag) = Box::pin(self.replication_command(sql)).await?
        {
            self.end_group().await?;
            return Ok(self.outlet.feed(&CommandComplete::new(tag))?);
        }
        let statements = self.sql_session.parse(sql)?;
        let Some(last) = statements.len().checked_sub(1) else {
            self.end_group().await?;
            self.outlet.feed(&EmptyQueryResponse::new())?;
            return Ok(());
        };
        self.is_lone_query = last == 0;
        if last > 0 {
            self.sql_session.announce_script();
        }
        for (place, statement) in statements.iter().enumerate() {
            let tag = self.simple_statement(statement, last == 0).await?;
            if place == last {
                self.end_group().await?;
            }
            self.feed_notices()?;
            self.outlet.feed(&CommandComplete::new(tag))?;
        }
        Ok(())
    }

    /// Returns the command tag. `alone`: the query string has no other statement.
    async fn simple_statement(&mut self, statement: &Statement, alone: bool) -> Result<String, Failure> {
        let mut interrupts = self.interrupts();
        let prepared = interrupts.watch(&mut self.inlet, self.sql_session.prepare(statement, &[])).await??;
        if !prepared.params.is_empty() {
            return Err(Error::new(SqlState::UNDEFINED_PARAMETER, "there is no parameter $1").into());
        }
        self.sql_session.announce_pipelined();
        let outcome = self.run_unnamed(&prepared, Vec::new(), &mut interrupts, alone).await?;
        self.send_outcome(outcome, &mut interrupts).await
    }

    /// Sends all of it, as the simple protocol does. Returns the command tag.
    pub(super) async fn send_outcome(
        &mut self,
        outcome: Outcome,
        interrupts: &mut Interrupts,
    ) -> Result<String, Failure> {
        match outcome {
            Outcome::Rows { columns, stream, tag } => {
                self.outlet.feed(&row_description(&columns, |_| Format::Text.code()))?;
                let formats = vec![Format::Text; columns.len()];
                let mut source = RowSource::new(columns, stream, tag);
                let progress = self.send_rows(&mut source, &formats, None, interrupts).await?;
                assert!(progress == Progress::Finished, "rows without a limit are sent to their end");
                Ok(source.tag())
            }
            other => self.finish_without_rows(other, interrupts).await,
        }
    }

    /// Runs a statement. One that is alone in its implicit transaction, and has no rows, is committed on return.
    pub(super) async fn run(
        &mut self,
        prepared: &Prepared,
        params: Vec<ScalarValue>,
        interrupts: &mut Interrupts,
        alone: bool,
    ) -> Result<Outcome, Failure> {
        if alone && self.sql_session.transaction_status() == TransactionStatus::Idle {
            if self.sql_session.has_company(prepared)
                && let Some(outcome) = Box::pin(self.run_in_group(prepared, &params, interrupts)).await?
            {
                return Ok(outcome);
            }
            self.sql_session.announce_sync();
            let outcome = self.execute(prepared, params.clone(), interrupts).await?;
            if !matches!(outcome, Outcome::Done { .. }) || self.sql_session.sync_alone().await? {
                return Ok(outcome);
            }
        }
        self.execute(prepared, params, interrupts).await
    }

    /// Interrupted unless it must not be.
    async fn execute(
        &mut self,
        prepared: &Prepared,
        params: Vec<ScalarValue>,
        interrupts: &mut Interrupts,
    ) -> Result<Outcome, Failure> {
        let generation = self.sql_session.savepoint_generation();
        let was_in_block = self.sql_session.transaction_status() != TransactionStatus::Idle;
        let execution = self.sql_session.execute(prepared, params);
        let outcome = match prepared.statement.interruptible {
            true => interrupts.watch(&mut self.inlet, execution).await??,
            false => execution.await?,
        };
        let has_ended_block = was_in_block && self.sql_session.transaction_status() == TransactionStatus::Idle;
        if has_ended_block || self.sql_session.savepoint_generation() != generation {
            self.close_dead_portals();
        }
        self.follow_tcp_settings()?;
        self.feed_notices()?;
        Ok(outcome)
    }

    /// What a statement returned, where that is no rows. Returns the command tag.
    pub(super) async fn finish_without_rows(
        &mut self,
        outcome: Outcome,
        interrupts: &mut Interrupts,
    ) -> Result<String, Failure> {
        match outcome {
            Outcome::Done { tag } => Ok(tag),
            Outcome::CopyIn(sink) => self.copy_in(sink, interrupts).await,
            Outcome::CopyOut { columns_count, format, stream } => {
                self.copy_out(columns_count, format, stream, interrupts).await
            }
            Outcome::Rows { .. } => unreachable!("rows are sent by the caller"),
        }
    }

    /// The end of a query string or Sync: ends the implicit transaction. Portals do not outlive a transaction.
    async fn end_group(&mut self) -> Result<(), Failure> {
        self.portals.end_of_transaction(self.sql_session.transaction_status());
        let committed = self.sql_session.sync().await;
        match &committed {
            Ok(()) => self.promised = None,
            Err(_) => self.take_promises_back(),
        }
        Ok(committed?)
    }

    /// Statements of an implicit transaction are answered before it is committed. As far as their answers are still
    /// here, a client never sees those of one that was not: some take the first for the whole.
    fn take_promises_back(&mut self) {
        if let Some((flushes, mark)) = self.promised.take()
            && self.outlet.holds(flushes, mark)
        {
            self.outlet.take_back(mark);
        }
    }

    pub(super) fn interrupts(&self) -> Interrupts {
        Interrupts::start(self.shutdown.clone(), self.cancel.clone(), self.sql_session.statement_timeout())
            .ending_after(self.sql_session.transaction_time_left())
    }

    pub(super) async fn read_frame(&mut self, interrupts: &mut Interrupts) -> Result<Frame, Failure> {
        Ok(interrupts.guard(self.inlet.frame(self.message_bytes_max)).await??)
    }

    pub(super) fn feed_notices(&mut self) -> Result<(), Error> {
        let notices = self.sql_session.take_notices();
        notices.iter().try_for_each(|notice| self.outlet.feed(&notice_response(notice)))
    }

    async fn failed(&mut self, error: &Error) -> Result<(), End> {
        self.sql_session.fail().await;
        self.close_dead_portals();
        self.feed_notices()?;
        Ok(self.outlet.feed(&error_response(error, Gravity::Error))?)
    }

    fn close_dead_portals(&mut self) {
        let sql_session = &self.sql_session;
        self.portals.keep(|generation| sql_session.is_alive(generation));
    }

    /// Gives the socket the session's settings when they have changed, and warns the client if that fails.
    fn follow_tcp_settings(&mut self) -> Result<(), Error> {
        let settings = self.sql_session.tcp_settings();
        if std::mem::replace(&mut self.tcp_settings, settings) == settings {
            return Ok(());
        }
        let message = match self.inlet.tcp.as_mut().map(|tcp| tcp.set(&settings)) {
            Some(Ok(())) => return Ok(()),
            Some(Err(error)) => format!("the system refuses a value of tcp_keepalives_* or tcp_user_timeout: {error}"),
            None if settings == TcpSettings::default() => return Ok(()),
            None => "TCP settings cannot be applied to this connection".to_owned(),
        };
        self.outlet.feed(&notice_response(&Notice::warning(SqlState::FEATURE_NOT_SUPPORTED, message)))
    }

    async fn ready(&mut self) -> Result<(), End> {
        self.follow_tcp_settings()?;
        self.feed_notices()?;
        for (name, value) in self.sql_session.take_parameter_changes() {
            self.outlet.feed(&ParameterStatus::new(name, value))?;
        }
        let status = self.sql_session.transaction_status();
        self.rests = Some(status);
        if status == TransactionStatus::Idle {
            self.feed_notifications()?;
        }
        self.outlet.feed(&ready_for_query(status))?;
        self.sql_session.take_committed();
        self.has_committed = false;
        self.flush().await
    }

    fn feed_notifications(&mut self) -> Result<(), Error> {
        self.inbox.take().iter().try_for_each(|notification| {
            let Notification { channel, payload, pid } = &**notification;
            self.outlet.feed(&NotificationResponse::new(*pid, channel.clone(), payload.clone()))
        })
    }

    async fn flush(&mut self) -> Result<(), End> {
        let flushed = std::pin::pin!(self.outlet.flush());
        unless_cancelled(&self.shutdown, flushed).await.ok_or_else(End::shutdown)?
    }
}
