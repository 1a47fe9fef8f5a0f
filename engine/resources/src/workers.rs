//! Threads that compute queries, apart from those that keep the cluster alive: a process says hello to others, commits
//! and elects while all of these are busy.

use crate::abandon::Wanted;
use crate::priority::{self, LowThreads, Usage};
use crate::unread::{Unread, bytes_of};
use arrow::array::RecordBatch;
use datafusion::execution::memory_pool::MemoryPool;
use futures::stream::BoxStream;
use futures::{Stream, StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use proto::{Clock, Error, Result, SqlState, cost, in_place, shutdown};
use std::cell::Cell;
use std::future::{Future, pending, poll_fn};
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

/// What a query gives.
pub type Rows = BoxStream<'static, Result<RecordBatch>>;

/// Plans may be hundreds of operators deep.
const STACK_BYTES: usize = 64 << 20;
/// Batches that may wait for whoever takes them, if they are small.
const BATCHES_AHEAD: usize = 2;

tokio::task_local! {
    /// It exists while `Brief` computes its rows in place.
    static MUST_MOVE: Cell<bool>;
}

/// Ended when dropped, without waiting.
pub struct Workers {
    handle: Handle,
    /// `None`: long work stays where it began.
    low: Option<Arc<LowThreads>>,
    /// Empty after `stop`.
    runtimes: Mutex<Vec<Runtime>>,
}

impl Workers {
    /// `threads` compute; `readers` at most block on the disk at the same time. Long queries have as many again, each of which
    /// lowers its priority with `set_nice`.
    ///
    /// # Errors
    /// When the system gives no threads.
    pub fn new(threads: usize, readers: usize, set_nice: fn(u8)) -> io::Result<Workers> {
        let mut workers = Workers::named("query", threads, readers)?;
        let runtime =
            builder("long query", threads, readers).on_thread_start(move || priority::lower(set_nice)).build()?;
        workers.low = Some(Arc::new(LowThreads { handle: runtime.handle().clone(), is_stopped: false.into() }));
        workers.runtimes.get_mut().push(runtime);
        Ok(workers)
    }

    /// As [`Workers::new`], with this name for each thread and the same priority for all work.
    pub fn named(name: &str, threads: usize, readers: usize) -> io::Result<Workers> {
        let runtime = builder(name, threads, readers).build()?;
        let handle = runtime.handle().clone();
        Ok(Workers { handle, low: None, runtimes: Mutex::new(vec![runtime]) })
    }

    /// Runs until the returned task is dropped. After `stop` the work does not begin, and the task is cut off.
    /// The caller's account pays for it.
    pub fn start(&self, work: impl Future<Output = ()> + Send + 'static) -> Task {
        let (wanted, work) = (Wanted::new(), cost::passed_on(Box::pin(work)));
        let running = match &self.low {
            _ if self.is_stopped() => self.handle.spawn(pending()),
            Some(low) => self.handle.spawn(Usage::new(low).run(Box::pin(wanted.scope(work)))),
            None => self.handle.spawn(wanted.scope(work)),
        };
        Task { running, _wanted: wanted }
    }

    /// As [`in_place::attempt`]. The tasks that the work spawns run here, at the caller's priority. `None` also after `stop`.
    pub fn attempt<T>(&self, work: impl FnOnce() -> T) -> Option<T> {
        (!self.is_stopped()).then_some(())?;
        let low = self.low.as_ref().filter(|_| priority::is_low());
        let _entered = low.map_or(&self.handle, |low| &low.handle).enter();
        in_place::attempt(work)
    }

    /// Cuts everything off. Does not wait for threads that read from the disk.
    pub fn stop(&self) {
        if let Some(low) = &self.low {
            low.is_stopped.store(true, Ordering::SeqCst);
        }
        self.runtimes.lock().drain(..).for_each(shutdown::in_background);
    }

    fn is_stopped(&self) -> bool {
        self.runtimes.lock().is_empty()
    }

    /// Computes rows here, for somebody who is elsewhere. Dropping the stream ends it.
    pub fn carry(&self, mut rows: Rows, memory: &Arc<dyn MemoryPool>) -> Rows {
        let (batches, received) = mpsc::channel(BATCHES_AHEAD);
        let unread = Unread::new(memory);
        let waiting = Arc::clone(&unread);
        let running = self.start(async move {
            while let Some(batch) = rows.next().await {
                if let Ok(batch) = &batch {
                    waiting.enter(bytes_of(batch)).await;
                }
                if batches.send(batch).await.is_err() {
                    break;
                }
            }
        });
        answer(received, running).inspect_ok(move |batch| unread.leave(bytes_of(batch))).boxed()
    }

    /// As `carry`, for rows that hardly take any computing: where they are asked for, and here only if that took long.
    pub fn carry_if_long(self: &Arc<Self>, rows: Rows, memory: &Arc<dyn MemoryPool>, clock: Arc<dyn Clock>) -> Rows {
        let workers = Some((Arc::clone(self), Arc::clone(memory)));
        Brief { rows, workers, spent: Duration::ZERO, clock, wanted: Wanted::new() }.boxed()
    }
}

fn builder(name: &str, threads: usize, readers: usize) -> Builder {
    let mut builder = Builder::new_multi_thread();
    builder
        .worker_threads(threads.max(1))
        .max_blocking_threads(readers.max(1))
        .thread_name(name)
        .thread_stack_size(STACK_BYTES)
        .enable_all();
    builder
}

/// Within the rows of [`Workers::carry_if_long`], it returns once they have moved to the workers. Elsewhere it does nothing.
pub async fn move_to_workers() {
    let moved = poll_fn(|context| match MUST_MOVE.try_with(|must_move| must_move.set(true)) {
        Ok(()) => {
            context.waker().wake_by_ref();
            Poll::Pending
        }
        Err(_) => Poll::Ready(()),
    });
    moved.await;
}

/// Rows that have not taken long so far.
struct Brief {
    wanted: Wanted,
    rows: Rows,
    /// `None`: these have them by now.
    workers: Option<(Arc<Workers>, Arc<dyn MemoryPool>)>,
    spent: Duration,
    clock: Arc<dyn Clock>,
}

impl Stream for Brief {
    type Item = Result<RecordBatch>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let Some((workers, memory)) = self.workers.clone() else { return self.rows.poll_next_unpin(context) };
        if self.spent > in_place::TIME_MAX.get() {
            let rows = std::mem::replace(&mut self.rows, stream::empty().boxed());
            self.rows = workers.carry(rows, &memory);
            self.workers = None;
            return self.rows.poll_next_unpin(context);
        }
        let started = self.clock.elapsed();
        let Brief { wanted, rows, .. } = &mut *self;
        let (polled, must_move) = MUST_MOVE.sync_scope(Cell::new(false), || {
            (wanted.sync_scope(|| rows.poll_next_unpin(context)), MUST_MOVE.with(Cell::get))
        });
        let took = self.clock.elapsed().saturating_sub(started);
        self.spent = if must_move { Duration::MAX } else { self.spent + took };
        polled
    }
}

impl Drop for Workers {
    fn drop(&mut self) {
        self.stop();
    }
}

/// Work under way; dropping it ends the work where it next waits.
pub struct Task {
    running: JoinHandle<()>,
    _wanted: Wanted,
}

impl Task {
    /// Why it is gone without having said how it ended; `None` when it came to its end.
    pub async fn cut_off(&mut self) -> Option<Error> {
        match (&mut self.running).await {
            Ok(()) => None,
            Err(error) if error.is_panic() => Some(Error::internal("a query stopped on an internal error")),
            Err(_) => Some(Error::new(SqlState::ADMIN_SHUTDOWN, "the process that ran the query is shutting down")),
        }
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        self.running.abort();
    }
}

/// A task that is cut off must not pass for one that came to its end.
fn answer(
    received: mpsc::Receiver<Result<RecordBatch>>,
    running: Task,
) -> impl Stream<Item = Result<RecordBatch>> + Send {
    stream::unfold(Some((received, running)), |state| async move {
        let (mut received, mut running) = state?;
        match received.recv().await {
            Some(Ok(batch)) => Some((Ok(batch), Some((received, running)))),
            Some(Err(error)) => Some((Err(error), None)),
            None => running.cut_off().await.map(|error| (Err(error), None)),
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_attempt_spawns_on_the_workers_and_does_not_begin_after_their_stop() {
        let workers = Workers::new(1, 1, |_| ()).unwrap();
        let task = workers.attempt(|| tokio::spawn(async { std::thread::current().name() == Some("query") }));
        assert!(task.unwrap().await.unwrap());
        workers.stop();
        assert_eq!(workers.attempt(|| ()), None);
    }

    #[tokio::test]
    async fn work_that_is_started_after_the_stop_is_cut_off() {
        let workers = Workers::new(1, 1, |_| ()).unwrap();
        workers.stop();
        assert_eq!(workers.start(async {}).cut_off().await.unwrap().code, SqlState::ADMIN_SHUTDOWN);
    }
}
