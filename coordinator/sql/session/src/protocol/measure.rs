//! What a statement took and gave, for `/metrics`.

use crate::state::ServerState;
use futures::{Stream, StreamExt};
use proto::Result;
use proto::metrics::METRICS;
use resources::bytes_of;
use service::{Outcome, RowStream, Tag};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

/// A statement under way.
pub struct Measure {
    server: Arc<ServerState>,
    started: Duration,
}

impl Measure {
    pub fn start(server: &Arc<ServerState>) -> Measure {
        Measure { server: Arc::clone(server), started: server.clock.elapsed() }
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
