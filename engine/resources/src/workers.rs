//! Threads that compute queries, apart from those that keep the cluster alive: a process says hello to others, commits
//! and elects while all of these are busy.

use crate::abandon::Wanted;
use crate::unread::{Unread, bytes_of};
use arrow::array::RecordBatch;
use datafusion::execution::memory_pool::MemoryPool;
use futures::stream::BoxStream;
use futures::{FutureExt, Stream, StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use proto::{Clock, Error, Result, SqlState};
use std::future::Future;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::Pin;
use std::sync::Arc;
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
/// Going to another thread and back takes a good part of this.
const BRIEF: Duration = Duration::from_millis(1);

/// Ended when dropped, without waiting.
pub struct Workers {
    handle: Handle,
    runtime: Mutex<Option<Runtime>>,
}

impl Workers {
    /// `threads` compute; `readers` at most block on the disk at the same time.
    ///
    /// # Errors
    /// When the system gives no threads.
    pub fn new(threads: usize, readers: usize) -> io::Result<Workers> {
        Workers::named("query", threads, readers)
    }

    /// As [`Workers::new`], with this name for each thread.
    pub fn named(name: &str, threads: usize, readers: usize) -> io::Result<Workers> {
        let runtime = Builder::new_multi_thread()
            .worker_threads(threads.max(1))
            .max_blocking_threads(readers.max(1))
            .thread_name(name)
            .thread_stack_size(STACK_BYTES)
            .enable_all()
            .build()?;
        let handle = runtime.handle().clone();
        Ok(Workers { handle, runtime: Mutex::new(Some(runtime)) })
    }

    /// Runs until the returned task is dropped.
    pub fn start(&self, work: impl Future<Output = ()> + Send + 'static) -> Task {
        let wanted = Wanted::new();
        Task { running: Some(self.handle.spawn(wanted.scope(work))), _wanted: wanted }
    }

    /// As `start`, but the caller's thread does the work until it first waits or gives way, which must be soon.
    pub fn start_in_place(&self, work: impl Future<Output = ()> + Send + 'static) -> Task {
        if self.runtime.lock().is_none() {
            return self.start(work);
        }
        let wanted = Wanted::new();
        let mut work = Box::pin(wanted.scope(work));
        let running = match catch_unwind(AssertUnwindSafe(|| work.as_mut().now_or_never())) {
            Ok(Some(())) => None,
            Ok(None) => Some(self.handle.spawn(work)),
            Err(panic) => Some(self.handle.spawn(async move { resume_unwind(panic) })),
        };
        Task { running, _wanted: wanted }
    }

    /// Cuts everything off. Does not wait for threads that read from the disk.
    pub fn stop(&self) {
        if let Some(runtime) = self.runtime.lock().take() {
            runtime.shutdown_background();
        }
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
        if self.spent > BRIEF {
            let rows = std::mem::replace(&mut self.rows, stream::empty().boxed());
            self.rows = workers.carry(rows, &memory);
            self.workers = None;
            return self.rows.poll_next_unpin(context);
        }
        let started = self.clock.elapsed();
        let Brief { wanted, rows, .. } = &mut *self;
        let polled = wanted.sync_scope(|| rows.poll_next_unpin(context));
        let took = self.clock.elapsed().saturating_sub(started);
        self.spent += took;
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
    /// `None`: it has ended where it began.
    running: Option<JoinHandle<()>>,
    _wanted: Wanted,
}

impl Task {
    /// Why it is gone without having said how it ended; `None` when it came to its end.
    pub async fn cut_off(&mut self) -> Option<Error> {
        match self.running.as_mut()?.await {
            Ok(()) => None,
            Err(error) if error.is_panic() => Some(Error::internal("a query stopped on an internal error")),
            Err(_) => Some(Error::new(SqlState::ADMIN_SHUTDOWN, "the process that ran the query is shutting down")),
        }
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        self.running.iter().for_each(JoinHandle::abort);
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
    async fn work_leaves_the_thread_of_its_caller_when_it_first_gives_way() {
        let (workers, (seen, threads)) = (Workers::new(1, 1).unwrap(), std::sync::mpsc::channel());
        let mut task = workers.start_in_place(async move {
            for _ in 0..2 {
                seen.send(std::thread::current().name() == Some("query")).unwrap();
                tokio::task::yield_now().await;
            }
        });
        assert!(task.cut_off().await.is_none());
        assert_eq!(threads.try_iter().collect::<Vec<_>>(), [false, true]);
    }

    #[tokio::test]
    async fn work_in_place_is_cut_off_by_a_panic_and_by_a_stop() {
        let workers = Workers::new(1, 1).unwrap();
        let error = workers.start_in_place(async { panic!("on purpose") }).cut_off().await;
        assert_eq!(error.unwrap().code, SqlState::INTERNAL_ERROR);
        workers.stop();
        assert_eq!(workers.start_in_place(async {}).cut_off().await.unwrap().code, SqlState::ADMIN_SHUTDOWN);
    }
}
