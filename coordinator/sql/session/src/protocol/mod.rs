//! The session as the wire talks to it: parse, prepare, execute, sync.
//!
//! `failover` repeats the `execution` of a statement that has lost its lease, and `measure` times it. `batch` runs pipelined writes together,
//! and `group` those of several sessions. `points` takes columns that come without a statement, and `console` and `replication` have what their clients need beyond SQL.

mod batch;
mod console;
mod execution;
mod failover;
mod group;
mod measure;
mod points;
mod replication;

use crate::kinds;
use crate::parse_memory::{parse_counted, reserve};
use crate::query::portal_locks::LimitedPortal;
use crate::query::{cursor_locks, endpoints};
use crate::session::Session;
use crate::state::{BlockState, Freshness, ServerState, check_carried};
use crate::statements::cache::{Cacheable, parsed_of};
use crate::statements::prepared;
use datafusion::scalar::ScalarValue;
use execution::placed;
use futures::future::BoxFuture;
use planner::{Memory, TextForm};
use proto::cost::Account;
use proto::serving::polled;
use proto::{Result, Shortcuts, SqlState};
use registry::failover::{is_lease_lost, unless_ended};
use service::{
    BatchSink, Inbox, Notice, OfferRequest, OfferedRows, Outcome, OutputColumn, OwnSettings, Prepared, SqlSession,
    Statement, Statements, TcpSettings, TransactionStatus, Unlocked,
};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use syntax::ast::{self, FetchDirection};
use tokio_util::sync::CancellationToken;
use types::{PgType, TimeContext};

impl SqlSession for Session {
    fn ended(&self) -> CancellationToken {
        self.client.presence.ended.clone()
    }

    fn parse(&mut self, sql: &str) -> Result<Vec<Statement>> {
        let mut cache_key = self.protocol.shared.cache.look_up(&self.txn, sql);
        if let Some(cache_key) = cache_key.take_if(|cache_key| cache_key.any_shape().is_some()) {
            let text = sql.trim().trim_end_matches(';').into();
            return Ok(vec![Statement { text, request: None, interruptible: true, body: Some(Arc::new(cache_key)) }]);
        }
        let parsed = parse_counted(&self.server.engine, sql)?;
        for message in parsed.iter().flat_map(|parsed| &parsed.truncations) {
            self.client.notice(&self.txn, Notice { code: SqlState::NAME_TOO_LONG, ..Notice::notice(message) });
        }
        cache_key = cache_key.filter(|_| parsed.len() == 1);
        let statements = parsed.into_iter().map(|parsed| Statement {
            text: syntax::without_passwords(&parsed.text).into(),
            request: None,
            interruptible: kinds::is_interruptible(&parsed.statement),
            body: Some(match cache_key.take() {
                Some(cache_key) => Arc::new(Cacheable { parsed: Arc::new(parsed), cache_key }),
                None => Arc::new(parsed),
            }),
        });
        Ok(statements.collect())
    }

    fn prepare<'a>(&'a mut self, statement: &'a Statement, param_types: &'a [u32]) -> BoxFuture<'a, Result<Prepared>> {
        if self.txn.failover.freshness == Freshness::Prepared {
            self.txn.failover.freshness = Freshness::Stale;
        }
        Box::pin(async move {
            let _memory = reserve_for(&self.server, statement)?;
            polled(pin!(self.prepare_with_failover(statement, param_types))).await
        })
    }

    fn renew_types(&mut self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            // The batch asks the leader when it runs, and finds out then if the lease has ended.
            if !self.protocol.batch.is_empty() {
                let _ = self.txn.cluster.sync().await;
                return Ok(());
            }
            self.txn.block.check_usable()?;
            self.txn.catch_up(&self.client, &mut self.writes).await?;
            self.txn.refresh().await?;
            self.txn.failover.freshness = Freshness::Prepared;
            Ok(())
        })
    }

    fn renewed_type(&self, ty: &PgType) -> Option<PgType> {
        prepared::renewed_type(&self.txn, ty)
    }

    fn set_author(&mut self, author: service::Author) {
        self.txn.author = author;
    }

    fn allow_dictionaries(&mut self) {
        self.protocol.texts = TextForm::Any;
    }

    fn announce_script(&mut self) {
        self.txn.is_in_script = true;
    }

    fn announce_pipelined(&mut self) {
        if self.txn.failover.freshness == Freshness::Prepared {
            self.txn.failover.freshness = Freshness::Fresh;
        }
    }

    fn announce_refreshed(&mut self) {
        self.txn.failover.freshness = Freshness::Fresh;
    }

    fn execute<'a>(&'a mut self, prepared: &'a Prepared, params: Vec<ScalarValue>) -> BoxFuture<'a, Result<Outcome>> {
        Box::pin(async move {
            let _memory = reserve_for(&self.server, &prepared.statement)?;
            // Jobs and rules have no client whose account could pay.
            let account = Account::current().unwrap_or_default();
            polled(pin!(account.charging(pin!(self.execute_with_failover(prepared, params))))).await
        })
    }

    fn end_copy(&mut self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            // The commit does not follow a trigger's statement at once.
            self.autocommit.forget();
            let cluster = Arc::clone(&self.txn.cluster);
            let ended = polled(pin!(unless_ended(&cluster, self.check_copied()))).await;
            ended.map_err(|error| placed(&self.txn, error))
        })
    }

    fn publish_endpoints(&mut self, wanted: OfferRequest) -> BoxFuture<'_, Option<Vec<OfferedRows>>> {
        Box::pin(async move { endpoints::publish(&self.txn, self.protocol.direct_rows.take()?, wanted).await })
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

    fn console(&mut self) -> Result<&mut dyn service::console::ConsoleSession> {
        Ok(self)
    }

    fn replication(&mut self) -> Option<&mut dyn service::ReplicationSession> {
        if self.client.is_replication { Some(self) } else { None }
    }

    fn gather(&mut self, prepared: &Prepared, params: &[ScalarValue]) -> bool {
        self.add_to_batch(prepared, params)
    }

    fn may_gather(&self, statement: &Statement) -> bool {
        self.protocol.batch.has_shape_of(statement)
    }

    fn run_gathered(&mut self) -> BoxFuture<'_, Result<Vec<Outcome>>> {
        Box::pin(async move { polled(pin!(self.run_batch())).await })
    }

    fn has_company(&mut self, prepared: &Prepared) -> bool {
        self.take_ticket(prepared)
    }

    fn execute_in_group<'a>(
        &'a mut self,
        prepared: &'a Prepared,
        params: &'a [ScalarValue],
        withdrawn: &'a CancellationToken,
    ) -> BoxFuture<'a, Result<Option<Outcome>>> {
        Box::pin(async move { polled(pin!(self.join_group(prepared, params, withdrawn))).await })
    }

    fn commit_load<'a>(&'a mut self, withdrawn: &'a CancellationToken) -> BoxFuture<'a, Result<bool>> {
        Box::pin(async move {
            let committed = polled(pin!(self.join_with_load(withdrawn))).await;
            if committed == Ok(true) {
                self.client.statistics.count_commit();
            }
            committed
        })
    }

    fn announce_sync(&mut self) {
        self.autocommit.announce(&self.txn);
    }

    fn sync_alone(&mut self) -> BoxFuture<'_, Result<bool>> {
        Box::pin(async move {
            let is_repeatable = self.txn.failover.is_repeatable;
            let committed = polled(pin!(self.commit_implicit())).await;
            let ended = match self.autocommit.end(committed) {
                Err(error) if is_repeatable && is_lease_lost(&error) => Ok(false),
                ended => ended,
            };
            self.client.statistics.count_commit();
            self.writes.computed = self.autocommit.computed.take().filter(|_| ended == Ok(false));
            ended
        })
    }

    fn sync(&mut self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let ended = polled(pin!(self.end_statements())).await;
            self.client.statistics.count_commit();
            ended
        })
    }

    fn fail(&mut self) -> BoxFuture<'_, ()> {
        Box::pin(self.fail_statement())
    }

    fn take_committed(&mut self) -> bool {
        std::mem::take(&mut self.txn.failover.may_have_committed)
    }

    fn transaction_status(&self) -> TransactionStatus {
        match self.txn.block.state {
            BlockState::Idle | BlockState::Implicit => TransactionStatus::Idle,
            BlockState::Open => TransactionStatus::Block,
            BlockState::Failed => TransactionStatus::Failed,
        }
    }

    fn savepoint_generation(&self) -> u64 {
        self.txn.block.savepoint_generation()
    }

    fn is_alive(&self, generation: u64) -> bool {
        self.txn.block.is_alive(generation)
    }

    fn statements(&mut self) -> &mut Statements {
        &mut self.client.statements
    }

    fn announce_rows_max(&mut self, statement: &Statement, rows_max: u64) {
        let locks = parsed_of(statement).is_some_and(
            |parsed| matches!(&parsed.statement, ast::Statement::Select(query) if !query.locks.is_empty()),
        );
        self.protocol.limited_portal = locks.then(|| LimitedPortal::new(statement, rows_max));
    }

    fn take_unlocked(&mut self) -> Option<Unlocked> {
        self.protocol.limited_portal = None;
        self.protocol.unlocked.take()
    }

    fn lock_until(&mut self, unlocked: Unlocked, position: u64) -> BoxFuture<'_, Result<Option<Unlocked>>> {
        Box::pin(async move {
            self.txn.block.check_usable()?;
            let cluster = Arc::clone(&self.txn.cluster);
            polled(pin!(unless_ended(&cluster, cursor_locks::lock_until(self, unlocked, position)))).await
        })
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
            self.txn.block.check_usable()?;
            let direction = FetchDirection::Forward(rows_max.unwrap_or(u64::MAX));
            cursor_locks::for_reading(self, name, direction).await?.fetch(name, direction).await.map(Some)
        })
    }

    fn own_settings(&self) -> OwnSettings {
        self.txn.variables.all_own().clone()
    }

    fn replace_own_settings(&mut self, settings: &OwnSettings) -> Result<()> {
        if self.txn.variables.all_own() != settings {
            let catalog = self.server.registry.latest()?.catalog();
            check_carried(&catalog, &self.txn.login_user, settings)?;
            self.txn.variables.set_all_own(settings.clone());
            self.txn.note_superuser(&catalog);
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
        self.client.subscription.deliver_to(inbox);
    }

    fn take_notices(&mut self) -> Vec<Notice> {
        let late = std::mem::take(&mut *self.client.late_notices.lock());
        late.into_iter().for_each(|notice| self.client.notice(&self.txn, notice));
        std::mem::take(&mut self.client.notices)
    }

    fn take_parameter_changes(&mut self) -> Vec<(String, String)> {
        let changes = match &self.protocol.told {
            Some(told) => self.txn.variables.reported_changes(told),
            None => self.txn.variables.reported(),
        };
        self.protocol.told = Some(self.txn.variables.clone());
        changes
    }

    fn spool(&self) -> resources::Spool {
        self.txn.spool()
    }

    fn shortcuts(&self) -> Shortcuts {
        self.txn.variables.shortcuts()
    }

    fn time_context(&self) -> TimeContext {
        // SET let no zone in that cannot be read.
        self.txn.times().unwrap_or(TimeContext::UTC)
    }

    fn tcp_settings(&self) -> TcpSettings {
        self.txn.variables.tcp_settings()
    }

    fn idle_timeout(&self) -> Option<Duration> {
        self.txn.variables.idle_timeout(self.transaction_status() != TransactionStatus::Idle)
    }

    fn transaction_time_left(&self) -> Option<Duration> {
        let timeout = self.txn.variables.transaction_timeout()?;
        let has_begun = self.txn.open.is_some() || self.transaction_status() != TransactionStatus::Idle;
        let spent_us = if has_begun { self.server.clock.now_us() - self.txn.block.now_us } else { 0 };
        Some(timeout.saturating_sub(Duration::from_micros(spent_us.try_into().unwrap_or(0))))
    }

    fn statement_timeout(&self) -> Option<Duration> {
        self.txn.variables.statement_timeout()
    }

    fn close(&mut self) -> BoxFuture<'_, ()> {
        Box::pin(self.clean_up())
    }
}

fn reserve_for(server: &ServerState, statement: &Statement) -> Result<Option<Memory>> {
    parsed_of(statement).map_or(Ok(None), |parsed| reserve(&parsed, &server.engine))
}
