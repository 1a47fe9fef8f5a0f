//! Admission control for whole queries: only as many run as memory can finish, and the others wait in the order of their arrival.
//!
//! 1. A query takes one of a few *places*. These bound what no pool counts: the buffers of scans, and batches between operators.
//! 2. Nobody knows its memory in advance, so a `meter` watches it, here and on the nodes. If it gets *large* and does not fit beside
//!    the older queries, it drops its work and goes back into the queue. Waiting queries of the same shape learn their need from it.
//! 3. A query that has to wait gets a *trial*, which is enough for a short one to finish.
//! 4. While the whole process is short of memory, queries begin one at a time. If many results are unread too, large ones are refused.
//!
//! `core` has the rules, and this file applies them to a stream of rows.
//!
//! Invariants
//! - A waiting query holds nothing on any node, and a running one never waits here. So queues cannot block each other or a shuffle.
//! - A query counts only while its stream is polled. An idle cursor, a client that does not read, and a statement that waits for a lock
//!   or runs a nested statement all stop counting, and so cannot hold up a query that they wait for.
//! - Only a query without effects runs again, and only before its reader has got anything.
//! - Dropping the stream leaves the queue. Each entry has a reader, so the limits on clients bound the queue.

mod core;
mod meter;

pub use meter::{Meter, Meters};

use self::core::{Core, HELD_BYTES_MAX, Progress, Stage};
use crate::bytes_of;
use crate::workers::Rows;
use arrow::array::RecordBatch;
use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use proto::budget::Pressure;
use proto::metrics::METRICS;
use proto::{Clock, Error, MemoryShare, Result, SqlState};
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::timeout;

/// There is one place for so much query memory. A running query takes about half as much outside of the pools.
const PLACE_BYTES: usize = 16 << 20;
const PLACES_MIN: usize = 8;
const PLACES_MAX: usize = 256;
/// With a larger result, a query that has bypassed the queue counts like the others.
const SMALL_RESULT_BYTES_MAX: usize = 128 << 10;
/// How often a query shows that its reader still waits for it.
const TICK: Duration = Duration::from_millis(50);
/// Waiting queries take turns to look for idle ones. Each does at least once in so many ticks.
const WAITING_TICKS_MAX: usize = 20;

/// What the queue needs of a query beside its rows.
pub trait Query: Send + Sync + 'static {
    /// It is asked for only under load.
    fn profile(&self) -> Profile;

    /// The same rows from the start.
    fn restart(&mut self) -> impl Future<Output = Result<Rows>> + Send;

    /// Whether its reader may stop asking before the first row, to wait for a lock or run a nested statement.
    fn may_pause(&self) -> bool {
        false
    }

    /// For monitoring.
    fn note_waiting(&self, _is_waiting: bool) {}
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Profile {
    /// Hashes of its plan and of its parameters. Only speed depends on them.
    pub shape: u64,
    pub values: u64,
    /// It has no effects, and may be restarted.
    pub is_repeatable: bool,
}

pub struct Queue {
    core: Mutex<Core>,
    pool_bytes: usize,
    clock: Arc<dyn Clock>,
}

impl Queue {
    pub fn new(pool_bytes: usize, clock: Arc<dyn Clock>) -> Arc<Queue> {
        let places = (pool_bytes / PLACE_BYTES).clamp(PLACES_MIN, PLACES_MAX);
        Arc::new(Queue { core: Mutex::new(Core::new(places as u32, Pressure::now)), pool_bytes, clock })
    }

    /// For all runs of one query.
    pub fn meter(&self) -> Arc<Meter> {
        Meter::new(self.pool_bytes)
    }

    /// The `rows` of `query`, which must not begin before they are polled. One that `is_small`, going by its earlier runs, bypasses
    /// the queue unless it gets large.
    pub fn admit(self: &Arc<Self>, query: impl Query, rows: Rows, meter: &Meter, is_small: bool) -> Rows {
        let (queue, peaks) = (Arc::clone(self), meter.peaks());
        let turn = Turn { queue, id: None, wake: Arc::default(), peaks, progress: Progress::default() };
        stream::once(turn.run(query, rows, is_small)).try_flatten().boxed()
    }
}

/// One query's way through the queue.
struct Turn {
    queue: Arc<Queue>,
    /// `None` while it bypasses the queue.
    id: Option<u64>,
    wake: Arc<Notify>,
    peaks: watch::Receiver<MemoryShare>,
    progress: Progress,
}

enum Event {
    Rows(RecordBatch),
    End(Option<Error>),
    /// Time has passed, or the query has grown.
    Tick,
}

impl Turn {
    async fn run(mut self, mut query: impl Query, mut rows: Rows, is_small: bool) -> Result<Rows> {
        if !is_small {
            self.enter(&query, false);
            self.wait(&query).await;
        }
        let mut held = Vec::new();
        loop {
            let end = match self.next(&mut rows).await {
                Event::Rows(batch) => {
                    held.push(Ok(batch));
                    None
                }
                Event::End(error) => Some(error),
                Event::Tick => None,
            };
            self.progress.is_out_of_memory = matches!(&end, Some(Some(error)) if error.code == SqlState::OUT_OF_MEMORY);
            let is_large = self.progress.peak > 0 || self.progress.is_out_of_memory;
            if is_large {
                self.progress.profile.get_or_insert_with(|| query.profile());
            }
            if self.id.is_none() && (is_large || self.progress.result_bytes > SMALL_RESULT_BYTES_MAX) {
                self.enter(&query, true);
            }
            let must_be_small = end.is_none() && !held.is_empty() && self.has_too_many_unread();
            if must_be_small && self.progress.result_bytes > HELD_BYTES_MAX {
                return Err(crate::unread::too_many());
            }
            self.progress.has_answered = match end {
                Some(_) => !self.progress.is_out_of_memory,
                None => !held.is_empty() && !must_be_small && !self.holds_rows_back(),
            };
            if self.report() {
                proto::mark!("retry: a query goes back into the queue");
                METRICS.queries_requeued.add(1);
                drop(rows);
                (held, self.progress.result_bytes) = (Vec::new(), 0);
                self.wait(&query).await;
                rows = Box::pin(query.restart()).await?;
            } else if let Some(error) = end {
                return Ok(stream::iter(held).chain(stream::iter(error.map(Err))).boxed());
            } else if self.progress.has_answered {
                return Ok(stream::iter(held).chain(self.rest(rows)).boxed());
            }
        }
    }

    fn enter(&mut self, query: &impl Query, has_bypassed: bool) {
        let (mut core, wake) = (self.queue.core.lock(), Arc::clone(&self.wake));
        let id = if has_bypassed || core.is_calm() {
            core.begin(has_bypassed, wake, self.queue.clock.elapsed())
        } else {
            drop(core);
            let profile = *self.progress.profile.insert(query.profile());
            core = self.queue.core.lock();
            core.enqueue(profile, wake)
        };
        if query.may_pause() {
            core.expect_pauses(id, self.queue.clock.elapsed());
        }
        self.id = Some(id);
    }

    async fn wait(&self, query: &impl Query) {
        while let Some(pause) = self.pause() {
            let _waiting = METRICS.queries_waiting.enter();
            let mut woken = pin!(timeout(pause, self.wake.notified()));
            let noted = poll_fn(|context| {
                let polled = woken.as_mut().poll(context);
                query.note_waiting(polled.is_pending());
                polled
            });
            noted.await.ok();
        }
    }

    /// When to look again, unless the query may run.
    fn pause(&self) -> Option<Duration> {
        let (mut core, id) = (self.queue.core.lock(), self.id?);
        if core.stage(id) == Stage::Waiting {
            core.schedule(self.queue.clock.elapsed());
        }
        let ticks = (core.entries_count() / PLACES_MIN).clamp(1, WAITING_TICKS_MAX);
        (core.stage(id) == Stage::Waiting).then(|| TICK * ticks as u32)
    }

    async fn next(&mut self, rows: &mut Rows) -> Event {
        let event = tokio::select! {
            biased;
            next = rows.next() => match next {
                Some(Ok(batch)) => Event::Rows(batch),
                last => Event::End(last.and_then(Result::err)),
            },
            Ok(()) = self.peaks.changed() => Event::Tick,
            () = async { tokio::time::sleep(TICK).await }, if self.id.is_some() => Event::Tick,
        };
        if let Event::Rows(batch) = &event {
            self.progress.result_bytes += bytes_of(batch);
        }
        self.progress.peak = self.peaks.borrow_and_update().0;
        event
    }

    fn has_too_many_unread(&self) -> bool {
        self.id.is_some() && self.queue.core.lock().has_too_many_unread(self.queue.clock.elapsed())
    }

    /// A trial could not end once its reader had rows.
    fn holds_rows_back(&self) -> bool {
        self.progress.profile.is_some_and(|profile| profile.is_repeatable)
            && self.id.is_some_and(|id| self.queue.core.lock().stage(id) == Stage::Trial)
    }

    /// Returns whether the query was put back into the queue.
    fn report(&self) -> bool {
        self.id.is_some_and(|id| self.queue.core.lock().report(id, self.progress, self.queue.clock.elapsed()))
    }

    fn rest(self, rows: Rows) -> Rows {
        if self.id.is_none() {
            return rows;
        }
        let rest = stream::try_unfold((rows, self), |(mut rows, mut turn)| async move {
            loop {
                let event = turn.next(&mut rows).await;
                turn.report();
                match event {
                    Event::Rows(batch) => return Ok(Some((batch, (rows, turn)))),
                    Event::End(error) => return error.map_or(Ok(None), Err),
                    Event::Tick => {}
                }
            }
        });
        rest.boxed()
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        if let Some(id) = self.id {
            self.queue.core.lock().leave(id, self.queue.clock.elapsed());
        }
    }
}

#[cfg(test)]
mod stream_tests;
#[cfg(test)]
mod tests;
