//! The session as the wire talks to it: parse, prepare, execute, sync.

use super::block::{Ending, State};
use super::dispatch::{self, Plan, Typed};
use super::failover::Freshness;
use super::measure::Measure;
use super::parse_memory::{BLOCKING_BYTES_MIN, parse_counted, reserve};
use super::setting_statements::check_carried;
use super::statement_cache::{self, CacheKey, SharedPlan};
use super::{Session, dml, temporary};
use datafusion::scalar::ScalarValue;
use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt};
use gateway::failover::{explained, is_lease_lost, unless_ended};
use planner::{Memory, TextForm};
use proto::failpoint::has_bug;
use proto::{Error, Result, SqlState};
use resources::interrupt;
use service::{
    BatchSink, Gathered, Inbox, Notice, OfferRequest, OfferedRows, Outcome, OutputColumn, OwnSettings, Prepared,
    SqlSession, Statement, Statements, TcpSettings, TransactionStatus,
};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use syntax::Parsed;
use syntax::ast::FetchDirection;
use tokio_util::sync::CancellationToken;
use types::{PgType, TimeContext};

impl SqlSession for Session {
    fn ended(&self) -> CancellationToken {
        self.presence.ended.clone()
    }

    fn parse(&mut self, sql: &str) -> Result<Vec<Statement>> {
        let mut cache_key = statement_cache::look_up(self, sql);
        if let Some(cache_key) = cache_key.take_if(|cache_key| cache_key.any_shape().is_some()) {
            let text = sql.trim().trim_end_matches(';').into();
            return Ok(vec![Statement { text, interruptible: true, body: Some(Arc::new(cache_key)) }]);
        }
        let parsed = parse_counted(&self.server.engine, sql)?;
        for message in parsed.iter().flat_map(|parsed| &parsed.truncations) {
            self.notice(Notice { code: SqlState::new("42622"), ..Notice::notice(message) });
        }
        cache_key = cache_key.filter(|_| parsed.len() == 1);
        let statements = parsed.into_iter().map(|parsed| Statement {
            text: syntax::without_passwords(&parsed.text).into(),
            interruptible: dispatch::is_interruptible(&parsed.statement),
            body: Some(match cache_key.take() {
                Some(cache_key) => Arc::new(Cacheable { parsed: Arc::new(parsed), cache_key }),
                None => Arc::new(parsed),
            }),
        });
        Ok(statements.collect())
    }

    fn prepare<'a>(&'a mut self, statement: &'a Statement, param_types: &'a [u32]) -> BoxFuture<'a, Result<Prepared>> {
        self.failover.freshness = Freshness::Stale;
        boxed_for(self.reserve_for(statement), self.prepare_with_failover(statement, param_types))
    }

    fn renewed_type(&self, ty: &PgType) -> Option<PgType> {
        super::prepared::renewed_type(self, ty)
    }

    fn allow_dictionaries(&mut self) {
        self.client_texts = TextForm::Any;
    }

    fn announce_pipelined(&mut self) {
        if self.failover.freshness == Freshness::Prepared {
            self.failover.freshness = Freshness::Fresh;
        }
    }

    fn execute<'a>(&'a mut self, prepared: &'a Prepared, params: Vec<ScalarValue>) -> BoxFuture<'a, Result<Outcome>> {
        boxed_for(self.reserve_for(&prepared.statement), self.execute_with_failover(prepared, params))
    }

    fn publish_endpoints(&mut self, wanted: OfferRequest) -> BoxFuture<'_, Option<Vec<OfferedRows>>> {
        Box::pin(self.publish_endpoints(wanted))
    }

    fn ingest<'a>(
        &'a mut self,
        schema: Option<&'a str>,
        table: &'a str,
        columns: Vec<String>,
    ) -> BoxFuture<'a, Result<Box<dyn BatchSink>>> {
        Box::pin(self.open_columns(schema, table, columns))
    }

    fn points(&mut self) -> Result<&mut dyn service::PointTables> {
        Ok(self)
    }

    fn gather<'a>(
        &'a mut self,
        prepared: &'a Prepared,
        params: &'a [ScalarValue],
    ) -> BoxFuture<'a, Result<Option<Gathered>>> {
        Box::pin(async move {
            match dml::insert_batching::gather(self, prepared, params).await {
                // Without a transaction, it has found no lease.
                Err(error) if self.transaction.is_some() => Err(explained(&self.cluster, error).await),
                gathered => gathered,
            }
        })
    }

    fn write_gathered(&mut self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let cluster = Arc::clone(&self.cluster);
            unless_ended(&cluster, dml::insert_batching::write(self)).await.map_err(|error| self.placed(error))
        })
    }

    fn announce_sync(&mut self) {
        self.announce_alone();
    }

    fn sync_alone(&mut self) -> BoxFuture<'_, Result<bool>> {
        Box::pin(async move {
            let is_repeatable = self.failover.is_repeatable;
            let committed = match self.block.state {
                State::Implicit => self.end(Ending::Commit).await,
                State::Idle | State::Open | State::Failed => Ok(()),
            };
            match self.end_alone(committed) {
                Err(error) if is_repeatable && is_lease_lost(&error) => Ok(false),
                ended => ended,
            }
        })
    }

    fn sync(&mut self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            self.forget_alone();
            self.source = None;
            let ended = match self.block.state {
                State::Implicit => self.end(Ending::Commit).await,
                State::Idle | State::Open | State::Failed => Ok(()),
            };
            self.rest();
            ended
        })
    }

    fn fail(&mut self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.forget_alone();
            self.source = None;
            self.group = None;
            self.failover.freshness = Freshness::Stale;
            match self.block.state {
                State::Implicit => {
                    // Rolling back asks nothing of anyone: what is left behind on nodes is aborted in the background.
                    let _ = self.end(Ending::Rollback).await;
                }
                State::Open => {
                    self.block.fail();
                    // With savepoints a part of the transaction may be wanted still.
                    match &self.transaction {
                        Some(transaction) if self.block.has_savepoints() => transaction.lock().await.give_up_waiting(),
                        _ => self.abandon().await,
                    }
                }
                State::Idle | State::Failed => {}
            }
            if self.block.state == State::Idle && !has_bug("key-outlives-attempt") {
                self.use_up_key();
            }
            self.rest();
        })
    }

    fn take_committed(&mut self) -> bool {
        std::mem::take(&mut self.failover.may_have_committed)
    }

    fn transaction_status(&self) -> TransactionStatus {
        match self.block.state {
            State::Idle | State::Implicit => TransactionStatus::Idle,
            State::Open => TransactionStatus::Block,
            State::Failed => TransactionStatus::Failed,
        }
    }

    fn savepoint_generation(&self) -> u64 {
        self.block.savepoint_generation()
    }

    fn is_alive(&self, generation: u64) -> bool {
        self.block.is_alive(generation)
    }

    fn statements(&mut self) -> &mut Statements {
        &mut self.statements
    }

    fn execute_cursor<'a>(
        &'a mut self,
        name: &'a str,
        rows_max: Option<u64>,
    ) -> BoxFuture<'a, Result<Option<Outcome>>> {
        Box::pin(async move {
            if self.cursors.columns(name).is_none() {
                return Ok(None);
            }
            self.block.check_usable()?;
            let direction = FetchDirection::Forward(rows_max.unwrap_or(u64::MAX));
            self.cursors_to_read(name).fetch(name, direction).await.map(Some)
        })
    }

    fn own_settings(&self) -> OwnSettings {
        self.variables.all_own().clone()
    }

    fn replace_own_settings(&mut self, settings: &OwnSettings) -> Result<()> {
        if self.variables.all_own() != settings {
            let catalog = self.server.gateway.latest()?.catalog();
            check_carried(&catalog, &self.login_user, settings)?;
            self.variables.set_all_own(settings.clone());
            self.note_superuser(&catalog);
        }
        Ok(())
    }

    fn close_cursor(&mut self, name: &str) {
        // Closing what does not exist is no error on the wire.
        let _ = self.cursors.close(name);
    }

    fn cursor_columns(&self, name: &str) -> Option<Vec<OutputColumn>> {
        self.cursors.columns(name)
    }

    fn deliver_to(&mut self, inbox: Arc<Inbox>) {
        self.subscription.deliver_to(inbox);
    }

    fn take_notices(&mut self) -> Vec<Notice> {
        let late = std::mem::take(&mut *self.late_notices.lock());
        late.into_iter().for_each(|notice| self.notice(notice));
        std::mem::take(&mut self.notices)
    }

    fn take_parameter_changes(&mut self) -> Vec<(String, String)> {
        let changes = match &self.told {
            Some(told) => self.variables.reported_changes(told),
            None => self.variables.reported(),
        };
        if self.told.is_none() || !changes.is_empty() {
            self.told = Some(self.variables.clone());
        }
        changes
    }

    fn spool(&self) -> resources::Spool {
        Session::spool(self)
    }

    fn time_context(&self) -> TimeContext {
        // SET let no zone in that cannot be read.
        self.times().unwrap_or(TimeContext::UTC)
    }

    fn tcp_settings(&self) -> TcpSettings {
        self.variables.tcp_settings()
    }

    fn idle_timeout(&self) -> Option<Duration> {
        self.variables.idle_timeout(self.transaction_status() != TransactionStatus::Idle)
    }

    fn statement_timeout(&self) -> Option<Duration> {
        self.variables.statement_timeout()
    }

    fn close(&mut self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.abandon().await;
            temporary::end(self).await;
        })
    }
}

/// The body of a statement that the statement cache does not have yet, but may keep.
struct Cacheable {
    parsed: Arc<Parsed>,
    cache_key: CacheKey,
}

/// A statement as it was parsed; of one whose plan is shared, the one it was made of.
pub(super) fn parsed_of(statement: &Statement) -> Option<Arc<Parsed>> {
    match statement.body.clone()?.downcast::<Parsed>() {
        Ok(parsed) => Some(parsed),
        Err(body) => match body.downcast_ref::<Cacheable>() {
            Some(cacheable) => Some(Arc::clone(&cacheable.parsed)),
            None => body.downcast_ref::<CacheKey>()?.any_shape().map(|shape| shape.parsed.clone()),
        },
    }
}

/// A long statement needs its memory reserved. A very long one takes so long between two waits that other tasks must leave its thread.
fn boxed_for<'a, T: Send + 'a>(
    memory: Result<Option<Memory>>,
    work: impl Future<Output = Result<T>> + Send + 'a,
) -> BoxFuture<'a, Result<T>> {
    let work = Box::pin(work);
    match memory.transpose() {
        None => work,
        Some(memory) => Box::pin(async move {
            let memory = memory?;
            if memory.bytes() < BLOCKING_BYTES_MIN { work.await } else { interrupt::blocking_future(work).await }
        }),
    }
}

fn cache_key_of(statement: &Statement) -> Option<&CacheKey> {
    statement.body.as_ref()?.downcast_ref()
}

fn located(statement: &Statement, parsed: &Parsed, error: Error) -> Error {
    match cache_key_of(statement) {
        Some(cache_key) => cache_key.locate(&statement.text, error),
        None => parsed.locate(error),
    }
}

/// The statement itself, not the one its plan was made of.
fn parsed_anew(statement: &Statement, parsed: &Arc<Parsed>) -> Result<Arc<Parsed>> {
    match cache_key_of(statement) {
        None => Ok(parsed.clone()),
        Some(_) => {
            let parsed = syntax::parse(&statement.text)?.pop();
            parsed.map(Arc::new).ok_or_else(|| Error::internal("a statement that was read once is none any more"))
        }
    }
}

impl Session {
    /// The session has caught up.
    pub(super) async fn prepare_once(
        &mut self,
        statement: &Statement,
        parsed: &Arc<Parsed>,
        param_types: &[u32],
    ) -> Result<Prepared> {
        let started_here = self.block.state == State::Idle;
        self.enter();
        let declared = super::prepared::declared_types(self, param_types).await;
        // What may write has not written yet.
        let wrote = self.wrote.load(Ordering::Relaxed);
        let prepared = match self.shared(statement, parsed, &declared).await {
            Some(shared) => Ok(shared),
            None => {
                let parsed = parsed_anew(statement, parsed)?;
                let prepared = Box::pin(dispatch::prepare(self, &parsed, &Arc::default(), &declared)).await;
                prepared.map_err(|error| parsed.locate_bound(error))
            }
        };
        self.wrote.store(wrote, Ordering::Relaxed);
        if started_here && prepared.is_ok() {
            // Preparing reads the catalog and changes nothing: the transaction it needed ends with it.
            self.end(Ending::Commit).await?;
        }
        let prepared = prepared?;
        Ok(Prepared {
            statement: statement.clone(),
            params: prepared.params.into(),
            columns: prepared.columns.map(Into::into),
            made_us: self.server.clock.now_us(),
            body: Some(Arc::new(prepared.plan)),
        })
    }

    /// The session has caught up, and has entered the transaction.
    pub(super) async fn execute_once(
        &mut self,
        prepared: &Prepared,
        parsed: Arc<Parsed>,
        params: Vec<ScalarValue>,
    ) -> Result<Outcome> {
        if !dispatch::leaves_failed_block(&parsed.statement) {
            self.check_held_roles().await;
            // The rows of a COPY are still unchecked.
            self.check_staged().await?;
        }
        if !dispatch::leaves_failed_block(&parsed.statement) && !self.writes.fired.lock().is_empty() {
            // Of a COPY, which the session had no part in.
            Box::pin(write::run_deferred_checks(self, false)).await?;
        }
        self.source = None;
        self.block.queried |= dispatch::reads(&parsed.statement);
        self.note_activity(&prepared.statement.text);
        self.audit(&parsed.statement, &prepared.statement.text);
        assert!(self.group.is_none(), "what was gathered is written before anything else");
        let mut plan = prepared.body.as_ref().and_then(|body| body.downcast_ref::<Plan>());
        let (mut own, mut own_plan) = (parsed, None);
        if let Some(Plan::Shared(shape, _)) = plan
            && !shape.still_holds(self).await
        {
            // Its constants may have other types now.
            own = parsed_anew(&prepared.statement, &own)?;
            let typed = Box::pin(dispatch::prepare(self, &own, &Arc::default(), &[]))
                .await
                .map_err(|error| own.locate_bound(error))?;
            let told = prepared.columns.as_deref().unwrap_or_default();
            if !OutputColumn::are_alike(told, typed.columns.as_deref().unwrap_or_default()) {
                return Err(Error::result_changed());
            }
            plan = Some(own_plan.insert(typed.plan));
        } else if let Some(Plan::Write(_)) = plan
            && cache_key_of(&prepared.statement).is_some_and(|cache_key| !cache_key.is_parameterised())
        {
            // It was planned by itself, for its shape was not valid any more: then its values are its own, too.
            own = parsed_anew(&prepared.statement, &own)?;
        }
        let execution = self.start_command(&own.statement, &prepared.statement.text);
        let measure = Measure::start(&self.server, self.presence.pid(), &prepared.statement.text);
        let texts = self.client_texts;
        let outcome = dispatch::execute(self, &own, binder::Variables::NONE, plan, prepared, params, texts).await;
        let outcome = outcome.map_err(|error| located(&prepared.statement, &own, self.placed(error)));
        let outcome = match outcome {
            Ok(Outcome::Rows { columns, stream, tag }) => {
                let statement = prepared.statement.clone();
                let stream = stream.map_err(move |error| located(&statement, &own, error)).boxed();
                Ok(Outcome::Rows { columns, stream, tag })
            }
            other => other,
        };
        measure.of(outcome).map(|outcome| self.count(execution, outcome))
    }

    fn reserve_for(&self, statement: &Statement) -> Result<Option<Memory>> {
        parsed_of(statement).map_or(Ok(None), |parsed| reserve(&parsed, &self.server.engine))
    }

    /// The plan that statements of this shape share, with the values of this one.
    async fn shared(
        &mut self,
        statement: &Statement,
        parsed: &Arc<Parsed>,
        declared: &[Option<PgType>],
    ) -> Option<Typed> {
        let body = statement.body.as_ref()?;
        // The key does not fit a statement that was rewritten after parsing.
        let cacheable = body.downcast_ref::<Cacheable>().filter(|cacheable| Arc::ptr_eq(&cacheable.parsed, parsed));
        let cache_key = body.downcast_ref::<CacheKey>().or(cacheable.map(|cacheable| &cacheable.cache_key))?;
        // Types for parameters that it does not have.
        if !cache_key.is_parameterised() && !declared.is_empty() {
            return None;
        }
        let shape = match cache_key.shape(declared) {
            Some(shape) => shape.clone(),
            None => Box::pin(cache_key.learn(self, &*parsed_anew(statement, parsed).ok()?, declared)).await?,
        };
        if !cache_key.is_valid(self, &shape).await {
            return None;
        }
        let columns = shape.columns.as_deref().map(<[OutputColumn]>::to_vec);
        if cache_key.is_parameterised() {
            let plan = match &shape.plan {
                SharedPlan::Query(plan) => Plan::Query(plan.clone()),
                SharedPlan::Write(plan) => Plan::Write(plan.clone()),
            };
            return Some(Typed { params: shape.plan.params(), columns, plan });
        }
        let values = cache_key.values(&shape, &self.time_context())?;
        Some(Typed { params: Vec::new(), columns, plan: Plan::Shared(shape, values) })
    }

    /// Nodes name a unique key and its values. They know neither its table nor who may see the values.
    fn placed(&self, error: Error) -> Error {
        let error = self.block.hidden_keys.conceal(error);
        let Some(name) = error.violates().filter(|_| error.place.is_none()).map(str::to_owned) else { return error };
        let catalog = self.cluster.catalog();
        let mut having = catalog.tables().filter(|table| table.database == self.database && table.key(&name).is_some());
        match (having.next(), having.next()) {
            (Some(table), None) => error.of_table(&table.schema, &table.name, None),
            _ => error,
        }
    }

    /// A transaction begins, unless there is one.
    pub(super) fn enter(&mut self) {
        // The last statement may have been cancelled between two of its parts.
        self.parts = dml::WithParts::default();
        self.functions.begin();
        self.cursors.end_loops();
        self.writes.unstored.clear();
        self.writes.transition.clear();
        self.failover.is_repeatable = false;
        self.block.enter(&self.variables, self.server.clock.now_us());
    }
}
