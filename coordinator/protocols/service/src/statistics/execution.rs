//! Follows one statement to its end, which may be the last row of a stream or of a COPY. It counts the statement then, and notes
//! meanwhile when the statement waits for its client.

use super::{Counter, Key, SessionStatistics, SessionWait, Started, Totals, query_id};
use crate::{BatchSink, CopyFormat, CopySink, Outcome, OutputColumn, Tag};
use arrow::array::RecordBatch;
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{Stream, StreamExt};
use proto::Result;
use proto::cost::Account;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

/// A statement that has started. If it is dropped before it is finished, it has failed.
pub struct Execution {
    session: Arc<SessionStatistics>,
    statement: Started,
    /// It also pays for the rows that another task sends or receives.
    account: Account,
    started: Duration,
    has_ended: bool,
}

impl Execution {
    pub fn start(session: &Arc<SessionStatistics>, statement: Started) -> Execution {
        let (account, started) = (Account::current().unwrap_or_default(), session.server.clock.elapsed());
        Execution { session: Arc::clone(session), statement, account, started, has_ended: false }
    }

    /// It has done the work of these loads, each with its rows. They are counted in its place, and share its time and cost by rows.
    pub fn finish_as(mut self, parts: &[(String, u64)]) {
        let all_rows = parts.iter().map(|(_, rows)| rows).sum::<u64>();
        self.count(Some(Counter::Inserted), all_rows);
        let all = self.end(1, all_rows, self.elapsed());
        let Started { key, application, .. } = &self.statement;
        for (sql, rows) in parts {
            let share = *rows as f64 / all_rows.max(1) as f64;
            let part = Totals { rows: *rows, elapsed: all.elapsed.mul_f64(share), cost: all.cost.part(share), ..all };
            self.session.server.record(Key { query_id: query_id(sql), ..*key }, application, Some(sql), &part);
        }
    }

    /// The statement has succeeded with this command tag.
    pub fn finish_with(self, tag: &str) {
        self.finish_batch(1, tag);
    }

    /// It has succeeded `calls` times, and the tag counts the rows of all.
    pub fn finish_batch(mut self, calls: u64, tag: &str) {
        let rows = tag.rsplit_once(' ').and_then(|(_, count)| count.parse().ok()).unwrap_or(0);
        self.count(Counter::of_tag(tag), rows);
        self.finish(calls, rows, self.elapsed());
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
        self.session.wait.set(Some(SessionWait::CLIENT_READ));
        Receiving { sink, execution: self }
    }

    async fn write(&self, writing: BoxFuture<'_, Result<()>>) -> Result<()> {
        self.session.wait.set(None);
        self.account.clone().charging(writing).await?;
        self.session.wait.set(Some(SessionWait::CLIENT_READ));
        Ok(())
    }

    async fn end_writing(mut self, ending: BoxFuture<'static, Result<u64>>) -> Result<u64> {
        self.session.wait.set(None);
        let rows = self.account.clone().charging(ending).await?;
        self.count(Some(Counter::Inserted), rows);
        self.finish(1, rows, self.elapsed());
        Ok(rows)
    }

    fn elapsed(&self) -> Duration {
        self.session.server.clock.elapsed().saturating_sub(self.started)
    }

    fn count(&self, counter: Option<Counter>, rows: u64) {
        if let Some(counter) = counter {
            self.session.server.databases.add(self.statement.key.database_oid, counter, rows);
        }
    }

    /// The statement has succeeded `calls` times, with `rows` rows in all.
    fn finish(&mut self, calls: u64, rows: u64, elapsed: Duration) {
        let totals = self.end(calls, rows, elapsed);
        let Started { key, application, counted, .. } = &self.statement;
        self.session.server.record(*key, application, counted.as_deref(), &totals);
    }

    /// Takes its cost from the account. The caller records the result.
    fn end(&mut self, calls: u64, rows: u64, elapsed: Duration) -> Totals {
        self.has_ended = true;
        let since_us = self.session.server.clock.now_us() - self.elapsed().as_micros() as i64;
        let totals = Totals { calls, rows, elapsed, cost: self.account.take(), since_us };
        self.session.note_end(&self.statement, &totals);
        totals
    }
}

impl Drop for Execution {
    fn drop(&mut self) {
        if !self.has_ended {
            self.finish(0, 0, self.elapsed());
        }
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
        let Some(execution) = &mut this.execution else { return this.stream.poll_next_unpin(context) };
        execution.session.wait.set(None);
        let polled = execution.account.charge(|| this.stream.poll_next_unpin(context));
        match &polled {
            Poll::Pending => this.took = None,
            Poll::Ready(Some(Ok(item))) => {
                this.rows += (this.rows_of)(item);
                execution.count(this.counter, (this.rows_of)(item));
                this.took = Some(execution.elapsed());
                execution.session.wait.set(Some(SessionWait::CLIENT_WRITE));
            }
            Poll::Ready(Some(Err(_))) => this.execution = None,
            Poll::Ready(None) => {
                execution.finish(1, this.rows, execution.elapsed());
                this.execution = None;
            }
        }
        polled
    }
}

impl<T> Drop for Sending<T> {
    fn drop(&mut self) {
        if let (Some(execution), Some(took)) = (&mut self.execution, self.took) {
            execution.finish(1, self.rows, took);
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
