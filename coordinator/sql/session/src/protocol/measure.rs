//! What a statement took and gave, for monitoring.

use crate::state::ServerState;
use futures::{Stream, StreamExt};
use pgcatalog::SlowQuery;
use proto::Result;
use proto::metrics::METRICS;
use resources::bytes_of;
use service::{Outcome, RowStream, Tag};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

/// Of statements that take so long, the latest so many are kept, with so much of their texts.
const SLOW_FROM: Duration = Duration::from_millis(100);
const SLOW_QUERIES_MAX: usize = 200;
const TEXT_BYTES_MAX: usize = 16 << 10;

/// A statement under way. It has ended when this is dropped, also by a cancel.
pub struct Measure {
    server: Arc<ServerState>,
    pid: i32,
    /// It has no passwords.
    text: Arc<str>,
    started: Duration,
}

impl Measure {
    pub fn start(server: &Arc<ServerState>, pid: i32, text: &Arc<str>) -> Measure {
        Measure { server: Arc::clone(server), pid, text: Arc::clone(text), started: server.clock.elapsed() }
    }

    fn elapsed(&self) -> Duration {
        self.server.clock.elapsed().saturating_sub(self.started)
    }

    /// Counts the statements of a batch, each with its share of the time.
    pub fn of_batch(self, tag: &str, count: u32) {
        let share = self.elapsed() / count;
        (0..count).for_each(|_| METRICS.statement(tag, share));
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
            || self.server.registry.with_session(self.pid, |it| (it.role_oid, it.user.clone(), it.database.clone()));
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
