//! Follows one statement to its end, which may be the last row of a stream or of a COPY. It counts the statement if it
//! succeeds, and notes meanwhile when the statement waits for its client.

use super::{Counter, Key, StatementStatistics, query_id};
use crate::{BatchSink, CopyFormat, CopySink, Outcome, OutputColumn, Tag};
use arrow::array::RecordBatch;
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{Stream, StreamExt};
use parking_lot::Mutex;
use proto::Result;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

/// `wait_event_type` and `wait_event` of `pg_stat_activity`.
pub type WaitEvent = (&'static str, &'static str);

/// What a session's statement waits for, as far as the cluster does not know it. Clones share the value.
#[derive(Debug, Clone, Default)]
pub struct SessionWait(Arc<Mutex<Option<WaitEvent>>>);

impl SessionWait {
    pub const CLIENT_READ: WaitEvent = ("Client", "ClientRead");
    pub const CLIENT_WRITE: WaitEvent = ("Client", "ClientWrite");
    pub const QUEUE: WaitEvent = ("IPC", "QueryQueue");
    pub const SLEEP: WaitEvent = ("Timeout", "PgSleep");

    pub fn get(&self) -> Option<WaitEvent> {
        *self.0.lock()
    }

    pub fn set(&self, event: Option<WaitEvent>) {
        *self.0.lock() = event;
    }
}

/// A statement that has started. Dropping it counts nothing.
pub struct Execution {
    statistics: Arc<StatementStatistics>,
    key: Key,
    sql: Arc<str>,
    wait: SessionWait,
    started: Duration,
}

impl StatementStatistics {
    pub fn start(self: &Arc<Self>, key: Key, sql: Arc<str>, wait: SessionWait) -> Execution {
        Execution { statistics: Arc::clone(self), key, sql, wait, started: self.clock.elapsed() }
    }
}

impl Execution {
    /// The statement has succeeded `calls` times, with `rows` rows in all.
    pub fn finish(&self, calls: u64, rows: u64) {
        if calls > 0 {
            self.statistics.record(self.key, &self.sql, calls, rows, self.elapsed());
        }
    }

    fn count(&self, counter: Option<Counter>, rows: u64) {
        if let Some(counter) = counter {
            self.statistics.databases.add(self.key.database_oid, counter, rows);
        }
    }

    /// It has done the work of these loads, each with its rows. They are counted in its place, and share its time by rows.
    pub fn finish_as(&self, parts: &[(String, u64)]) {
        let (took, all_rows) = (self.elapsed(), parts.iter().map(|(_, rows)| rows).sum::<u64>().max(1));
        for (sql, rows) in parts {
            self.count(Some(Counter::Inserted), *rows);
            let key = Key { query_id: query_id(sql), ..self.key };
            self.statistics.record(key, sql, 1, *rows, took.mul_f64(*rows as f64 / all_rows as f64));
        }
    }

    /// The statement has succeeded with this command tag.
    pub fn finish_with(&self, tag: &str) {
        self.finish_batch(1, tag);
    }

    /// It has succeeded `calls` times, and the tag counts the rows of all.
    pub fn finish_batch(&self, calls: u64, tag: &str) {
        let rows = tag.rsplit_once(' ').and_then(|(_, count)| count.parse().ok()).unwrap_or(0);
        self.count(Counter::of_tag(tag), rows);
        self.finish(calls, rows);
    }

    /// The same outcome, which counts the statement when it ends.
    pub fn follow(self, outcome: Outcome) -> Outcome {
        match outcome {
            Outcome::Done { tag } => {
                self.finish_with(&tag);
                Outcome::Done { tag }
            }
            Outcome::Rows { columns, stream, tag } => {
                let (Tag::Bare(command) | Tag::Counted(command)) = &tag;
                let counter = Counter::of_tag(command);
                Outcome::Rows { columns, stream: self.sending(stream, counter, |batch| batch.num_rows() as u64), tag }
            }
            Outcome::CopyOut { columns_count, format, stream } => {
                Outcome::CopyOut { columns_count, format, stream: self.sending(stream, None, |block| block.rows_count) }
            }
            Outcome::CopyIn(sink) => Outcome::CopyIn(Box::new(self.receiving(sink))),
        }
    }

    pub fn follow_batches(self, sink: Box<dyn BatchSink>) -> Box<dyn BatchSink> {
        Box::new(self.receiving(sink))
    }

    fn sending<T: 'static>(
        self,
        stream: BoxStream<'static, Result<T>>,
        counter: Option<Counter>,
        rows_of: fn(&T) -> u64,
    ) -> BoxStream<'static, Result<T>> {
        Sending { stream, counter, rows_of, rows: 0, took: Some(self.elapsed()), execution: Some(self) }.boxed()
    }

    fn receiving<S>(self, sink: S) -> Receiving<S> {
        self.wait.set(Some(SessionWait::CLIENT_READ));
        Receiving { sink, execution: self }
    }

    fn elapsed(&self) -> Duration {
        self.statistics.clock.elapsed().saturating_sub(self.started)
    }

    async fn write(&self, writing: BoxFuture<'_, Result<()>>) -> Result<()> {
        self.wait.set(None);
        writing.await?;
        self.wait.set(Some(SessionWait::CLIENT_READ));
        Ok(())
    }

    async fn end_writing(self, ending: BoxFuture<'static, Result<u64>>) -> Result<u64> {
        self.wait.set(None);
        let rows = ending.await?;
        self.count(Some(Counter::Inserted), rows);
        self.finish(1, rows);
        Ok(rows)
    }
}

/// A result that the client closes early counts with the rows that it took.
struct Sending<T> {
    stream: BoxStream<'static, Result<T>>,
    /// Set for the rows of RETURNING.
    counter: Option<Counter>,
    rows_of: fn(&T) -> u64,
    rows: u64,
    /// Until the latest rows. `None` while more are awaited: a stream that is dropped then was cancelled.
    took: Option<Duration>,
    /// `None` after the end or an error.
    execution: Option<Execution>,
}

impl<T> Stream for Sending<T> {
    type Item = Result<T>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<T>>> {
        let this = self.get_mut();
        let Some(execution) = &this.execution else { return this.stream.poll_next_unpin(context) };
        execution.wait.set(None);
        let polled = this.stream.poll_next_unpin(context);
        match &polled {
            Poll::Pending => this.took = None,
            Poll::Ready(Some(Ok(item))) => {
                this.rows += (this.rows_of)(item);
                execution.count(this.counter, (this.rows_of)(item));
                this.took = Some(execution.elapsed());
                execution.wait.set(Some(SessionWait::CLIENT_WRITE));
            }
            Poll::Ready(Some(Err(_))) => this.execution = None,
            Poll::Ready(None) => {
                execution.finish(1, this.rows);
                this.execution = None;
            }
        }
        polled
    }
}

impl<T> Drop for Sending<T> {
    fn drop(&mut self) {
        if let (Some(execution), Some(took)) = (&self.execution, self.took) {
            execution.statistics.record(execution.key, &execution.sql, 1, self.rows, took);
        }
    }
}

struct Receiving<S> {
    sink: S,
    execution: Execution,
}

impl CopySink for Receiving<Box<dyn CopySink>> {
    fn columns_count(&self) -> usize {
        self.sink.columns_count()
    }

    fn format(&self) -> CopyFormat {
        self.sink.format()
    }

    fn write(&mut self, bytes: Bytes) -> BoxFuture<'_, Result<()>> {
        Box::pin(self.execution.write(self.sink.write(bytes)))
    }

    fn finish(self: Box<Self>) -> BoxFuture<'static, Result<u64>> {
        let Receiving { sink, execution } = *self;
        Box::pin(execution.end_writing(sink.finish()))
    }
}

impl BatchSink for Receiving<Box<dyn BatchSink>> {
    fn columns(&self) -> &[OutputColumn] {
        self.sink.columns()
    }

    fn write(&mut self, batch: RecordBatch) -> BoxFuture<'_, Result<()>> {
        Box::pin(self.execution.write(self.sink.write(batch)))
    }

    fn finish(self: Box<Self>) -> BoxFuture<'static, Result<u64>> {
        let Receiving { sink, execution } = *self;
        Box::pin(execution.end_writing(sink.finish()))
    }
}
