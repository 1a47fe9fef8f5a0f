//! What a statement took and gave, for monitoring.

use super::Session;
use super::block::State;
use super::server::Shared;
use futures::{Stream, StreamExt};
use pgcatalog::SlowQuery;
use proto::Result;
use proto::metrics::METRICS;
use resources::bytes_of;
use service::statistics::Execution;
use service::{Outcome, RowStream, Tag};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use syntax::ast::Statement;

/// Of statements that take so long, the latest so many are kept, with so much of their texts.
const SLOW_FROM: Duration = Duration::from_millis(100);
const SLOW_QUERIES_MAX: usize = 200;
const TEXT_BYTES_MAX: usize = 16 << 10;

impl Session {
    /// For `pg_stat_statements`. As in PostgreSQL, an EXECUTE counts for its PREPARE.
    pub(super) fn start_command(&self, statement: &Statement, text: &Arc<str>) -> Option<Execution> {
        match statement {
            Statement::Prepare(_) | Statement::Deallocate(_) => None,
            Statement::Execute(execute) => {
                self.start_execution(&self.statements.get(&execute.name.folded()).ok()?.statement.text)
            }
            _ => self.start_execution(text),
        }
    }

    /// `None` for a role that is not committed yet, or has been dropped.
    pub(super) fn start_execution(&self, text: &Arc<str>) -> Option<Execution> {
        let catalog = self.cluster.catalog();
        let (role, database) = (catalog.role(self.current_user()).ok()?, catalog.database(&self.database).ok()?);
        Some(self.server.statistics.start(role.oid, database.oid, Arc::clone(text), self.presence.wait.clone()))
    }

    pub(super) fn note_activity(&self, text: &str) {
        self.server.gateway.with_session(self.presence.pid(), |activity| {
            text.clone_into(&mut activity.query);
            activity.query_started_us = self.server.clock.now_us();
            activity.transaction_started_us = Some(self.block.now_us);
            activity.state = "active";
            activity.state_changed_us = activity.query_started_us;
            activity.wait.set(None);
        });
    }

    pub(super) fn rest(&self) {
        self.server.gateway.with_session(self.presence.pid(), |activity| {
            activity.transaction_started_us = (self.block.state == State::Open).then_some(self.block.now_us);
            activity.state_changed_us = self.server.clock.now_us();
            self.variables.raw("application_name").clone_into(&mut activity.application_name);
            activity.state = match self.block.state {
                State::Idle | State::Implicit => "idle",
                State::Open => "idle in transaction",
                State::Failed => "idle in transaction (aborted)",
            };
        });
    }
}

/// A statement under way. It has ended when this is dropped, also by a cancel.
pub(super) struct Measure {
    server: Arc<Shared>,
    pid: i32,
    /// It has no passwords.
    text: Arc<str>,
    started: Duration,
}

impl Measure {
    pub fn start(server: &Arc<Shared>, pid: i32, text: &Arc<str>) -> Measure {
        Measure { server: Arc::clone(server), pid, text: Arc::clone(text), started: server.clock.elapsed() }
    }

    fn elapsed(&self) -> Duration {
        self.server.clock.elapsed().saturating_sub(self.started)
    }

    /// Counts the statement: at once, or when its last row is taken.
    pub fn of(self, outcome: Result<Outcome>) -> Result<Outcome> {
        match outcome {
            Ok(Outcome::Rows { columns, stream, tag }) => {
                let rows = MeasuredRows { stream, tag: tag.clone(), measure: Some(self) };
                return Ok(Outcome::Rows { columns, stream: rows.boxed(), tag });
            }
            Err(ref error) => METRICS.error(error.code.as_str()),
            Ok(Outcome::Done { ref tag }) => METRICS.statement(tag, self.elapsed()),
            Ok(_) => METRICS.statement("COPY", self.elapsed()),
        }
        outcome
    }
}

impl Drop for Measure {
    fn drop(&mut self) {
        let duration = self.elapsed();
        let who =
            || self.server.gateway.with_session(self.pid, |it| (it.role_oid, it.user.clone(), it.database.clone()));
        let Some((role_oid, user, database)) = (duration >= SLOW_FROM).then(who).flatten() else { return };
        let (text, mut slow) =
            (self.text[..self.text.floor_char_boundary(TEXT_BYTES_MAX)].into(), self.server.slow_queries.lock());
        slow.truncate(SLOW_QUERIES_MAX - 1);
        let started_us = self.server.clock.now_us() - duration.as_micros() as i64;
        slow.push_front((role_oid, SlowQuery { user, database, text, duration, started_us }));
    }
}

struct MeasuredRows {
    stream: RowStream,
    tag: Tag,
    /// `None` behind the last row.
    measure: Option<Measure>,
}

impl Stream for MeasuredRows {
    type Item = <RowStream as Stream>::Item;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let polled = self.stream.poll_next_unpin(context);
        match &polled {
            Poll::Ready(Some(Ok(batch))) => {
                METRICS.rows_sent.add(batch.num_rows() as u64);
                METRICS.bytes_sent.add(bytes_of(batch) as u64);
            }
            Poll::Ready(Some(Err(error))) => METRICS.error(error.code.as_str()),
            Poll::Ready(None) if let Some(measure) = self.measure.take() => {
                let (Tag::Bare(tag) | Tag::Counted(tag)) = &self.tag;
                METRICS.statement(tag, measure.elapsed());
            }
            _ => {}
        }
        polled
    }
}
